"""`scale-out` on Docker. The new store runs the target's image and keeps its data in the container's writable layer."""

import re
import shlex
from collections.abc import Mapping
from functools import partial
from typing import Any, NotRequired, cast

from console.faults.cross_platform.scale_out import (
    JoinUndo,
    ScaleOut,
    StoreIdentity,
    has_label,
    plan_join,
    take_out_store,
)
from console.faults.kind import InjectionSpec
from console.model.component import Role
from console.model.fault_types import FAULTS
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.platforms.docker.engine import EngineError
from console.tikv.address import STORE_PORT, get_host
from console.tikv.command_line import find_bound_port
from console.tikv.crash_log import find_crash_log
from console.util.input.shapes import read_list, read_mapping

from ..fixed_addresses import find_free_address, find_own_address, list_advertised_ips
from ..lab import ADDRESS_LABEL, DockerLab
from . import second_container
from .helper import build_helper_name

STORE_ROLE = "store"
LABELLED_LABEL = "chaos-console.store-is-labelled"  # lets the orphan sweep identify the store without a journal
CONFIG_VARIABLE = "CHAOS_CONSOLE_TIKV_TOML"
CONFIG_FILE = "/tmp/chaos-console.toml"  # noqa: S108 - in the container
LOG_LINES = 40
_PROGRAM_PATTERN = re.compile(r"[\w./-]*tikv-server\b")


class ContainerJoinUndo(JoinUndo, second_container.SecondStoreUndo):
    published: NotRequired[dict[str, str]]  # host IP by port, if the target publishes its client port


class ContainerScaleOut(ScaleOut[DockerLab, ContainerJoinUndo]):
    """Adds a store with the next free name, such as `tikv3`, on the target's network.

    In a scratch lab with static addresses, the store gets the next free address instead, so that clients on the host
    can reach it.
    """

    spec = FAULTS[FaultType.SCALE_OUT].with_mechanism("a new container with the store's image and no data")

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> ContainerJoinUndo:
        if lab.pd.tls.scheme != "http":
            raise EngineError("the cluster uses TLS, and no certificate covers the new store")
        if len(lab.hosts) > 1:
            raise EngineError("stores on other engines could not resolve the new store's name")
        container = await second_container.plan_store(lab, target, spec)
        program = _PROGRAM_PATTERN.search(" ".join((*container["entrypoint"], *container["command"])))
        if program is None:
            raise EngineError(f"{target.service}'s command does not include tikv-server")
        host = await _choose_host(lab, target, spec, container["network"])
        join = await plan_join(lab, target, spec, f"{host}:{STORE_PORT}")
        status_port = Role.STORE.traits.port
        words = (
            program[0],
            f"--addr=0.0.0.0:{STORE_PORT}",
            f"--advertise-addr={join['address']}",
            f"--status-addr=0.0.0.0:{status_port}",
            f"--advertise-status-addr={host}:{status_port}",
            f"--pd-endpoints={join['pd']}",
            "--data-dir=/data",
            f"--config={CONFIG_FILE}",
        )
        container["entrypoint"] = ["/bin/sh", "-c"]
        container["command"] = [f'printf %s "${CONFIG_VARIABLE}" >{CONFIG_FILE} && exec {shlex.join(words)}']
        container["env"] = [*container["env"], f"{CONFIG_VARIABLE}={join['config']}"]
        return cast("ContainerJoinUndo", {**container, **join, "published": await _plan_published(lab, target)})

    async def start_store(self, lab: DockerLab, undo: ContainerJoinUndo) -> None:
        host = get_host(undo["address"])
        labels = {ADDRESS_LABEL: undo["address"]}
        if has_label(undo):
            labels[LABELLED_LABEL] = "true"
        await second_container.start_container(
            lab, undo, STORE_ROLE, undo["memory"], host=host, labels=labels, published=undo.get("published", {})
        )

    async def stop_store(self, lab: DockerLab, undo: ContainerJoinUndo) -> None:
        await lab.engine.remove(build_helper_name(undo["id"], STORE_ROLE))

    async def describe_end(self, lab: DockerLab, undo: ContainerJoinUndo) -> str | None:
        if not await self.is_store_left(lab, undo):
            return "its container was removed"
        state = await second_container.read_state(lab, undo, STORE_ROLE)
        if state.get("Running"):
            return None
        if state.get("OOMKilled"):
            return f"it was OOM-killed (exit code {state.get('ExitCode')}); give the Docker engine more memory"
        log = await lab.engine.read_log_tail(build_helper_name(undo["id"], STORE_ROLE), LOG_LINES)
        words = find_crash_log(log.splitlines())
        return words.summary if words else f"it exited with code {state.get('ExitCode')}"

    async def read_launch_time(self, lab: DockerLab, undo: ContainerJoinUndo) -> float | None:
        return await _read_start(lab, build_helper_name(undo["id"], STORE_ROLE))

    async def is_store_left(self, lab: DockerLab, undo: ContainerJoinUndo) -> bool:
        return bool(await lab.engine.list_containers({HELPER_LABEL: undo["id"]}))


async def remove_helper(lab: DockerLab, row: Mapping[str, Any]) -> None:
    """Remove a helper container. If it runs a store, remove the store from PD first. Raises PlatformError."""
    remove = partial(lab.engine.remove, str(row["Id"]))
    labels = read_mapping(row.get("Labels"))
    if ADDRESS_LABEL not in labels:
        await remove()
        return
    identity = StoreIdentity(
        injection=str(labels.get(HELPER_LABEL)),
        address=str(labels[ADDRESS_LABEL]),
        is_labelled=LABELLED_LABEL in labels,
        launched_s=await _read_start(lab, str(row["Id"])),
    )
    await take_out_store(lab, identity, remove)


async def _read_start(lab: DockerLab, container: str) -> float | None:
    facts = await lab.compose.inspect_container(container, lab.engine)
    return facts.started_s if facts else None


async def _plan_published(lab: DockerLab, target: InstanceFacts) -> dict[str, str]:
    """Map the new store's port to the host IP on which the target publishes its own, or return an empty mapping.

    The console must be able to reach the new store, because it may come to lead regions that hold the console's keys.
    """
    port = find_bound_port(target.command, "--addr") or STORE_PORT
    ports = read_mapping(read_mapping((await lab.engine.inspect(target.id)).get("NetworkSettings")).get("Ports"))
    bindings = read_list(ports.get(f"{port}/tcp"))
    return {f"{STORE_PORT}/tcp": str(read_mapping(bindings[0]).get("HostIp", ""))} if bindings else {}


async def _choose_host(lab: DockerLab, target: InstanceFacts, spec: InjectionSpec, network: str) -> str:
    taken_hosts = {get_host(str(row["addr"])) for row in await lab.pd_queries.list_stores()}
    for instance in (target, *spec.others):
        taken_hosts |= {instance.service, *list_advertised_ips(instance)}
    if await find_own_address(lab.engine, network, target):
        if address := await find_free_address(lab.engine, network, taken_hosts):
            return address
        raise EngineError(f"the network {network} has no static IP address available for a new store")
    family = Role.STORE.traits.family
    number = 1
    while f"{family}{number}" in taken_hosts:
        number += 1
    return f"{family}{number}"
