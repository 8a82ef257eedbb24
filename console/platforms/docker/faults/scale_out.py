"""A store that joins and leaves, as a container of the target's image. Its data lies in that container's own layer."""

from __future__ import annotations

import itertools
import re
import shlex
from collections.abc import Mapping
from functools import partial
from typing import Any, cast

from console.faults.fault_catalogue import FAULTS
from console.faults.kind import Order
from console.faults.scale_out import JoinUndo, ScaleOut, plan_join, take_out_store
from console.model.component import Role
from console.model.vocabulary import FaultWord
from console.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.platforms.docker.engine import EngineError
from console.tikv.address import STORE_PORT
from console.tikv.last_words import find_last_words

from ..lab import DockerLab
from . import second_container
from .data import STORE_MEMORY_BYTES
from .helper import build_helper_name

STORE_ROLE = "store"
ADDRESS_LABEL = "chaos-console.store-address"  # by which a sweep takes the store out of PD without a journal
CONFIG_VARIABLE = "CHAOS_CONSOLE_TIKV_TOML"
CONFIG_FILE = "/tmp/chaos-console.toml"  # noqa: S108 - in the container
LOG_LINES = 40
_PROGRAM_PATTERN = re.compile(r"[\w./-]*tikv-server\b")


class ContainerJoinUndo(JoinUndo, second_container.SecondContainerUndo):
    """The plan of a store that joins as a container."""


class ContainerScaleOut(ScaleOut[DockerLab, ContainerJoinUndo]):
    """The new store gets the next free name, such as `tikv3`, on the target's network."""

    spec = FAULTS[FaultWord.SCALE_OUT].done_by("a container of the store's image, with an empty folder")

    async def plan(self, lab: DockerLab, target: InstanceFacts, order: Order) -> ContainerJoinUndo:
        if lab.pd.tls.scheme != "http":
            raise EngineError("the cluster uses TLS, and no certificate names the new store")
        if len(lab.hosts) > 1:
            raise EngineError("the stores on other engines could not reach a new one by its name")
        container = await second_container.plan_container(lab, target, order)
        program = _PROGRAM_PATTERN.search(" ".join((*container["entrypoint"], *container["command"])))
        if program is None:
            raise EngineError(f"the command of {target.service} names no tikv-server")
        name = await _choose_name(lab, order)
        join = await plan_join(lab, target, order, f"{name}:{STORE_PORT}")
        status_port = Role.STORE.traits.port
        words = (
            program[0],
            f"--addr=0.0.0.0:{STORE_PORT}",
            f"--advertise-addr={join['address']}",
            f"--status-addr=0.0.0.0:{status_port}",
            f"--advertise-status-addr={name}:{status_port}",
            f"--pd-endpoints={join['pd']}",
            "--data-dir=/data",
            f"--config={CONFIG_FILE}",
        )
        container["entrypoint"] = ["/bin/sh", "-c"]
        container["command"] = [f'printf %s "${CONFIG_VARIABLE}" >{CONFIG_FILE} && exec {shlex.join(words)}']
        container["env"] = [*container["env"], f"{CONFIG_VARIABLE}={join['config']}"]
        return cast("ContainerJoinUndo", {**container, **join})

    async def start_store(self, lab: DockerLab, undo: ContainerJoinUndo) -> None:
        name, _, _ = undo["address"].partition(":")
        labels = {ADDRESS_LABEL: undo["address"]}
        await second_container.start_container(lab, undo, STORE_ROLE, STORE_MEMORY_BYTES, alias=name, labels=labels)

    async def stop_store(self, lab: DockerLab, undo: ContainerJoinUndo) -> None:
        await lab.engine.remove(build_helper_name(undo["id"], STORE_ROLE))

    async def describe_end(self, lab: DockerLab, undo: ContainerJoinUndo) -> str | None:
        if not await self.is_store_left(lab, undo):
            return "its container was removed"
        state = await second_container.read_state(lab, undo, STORE_ROLE)
        if state.get("Running"):
            return None
        log = await lab.engine.read_log_tail(build_helper_name(undo["id"], STORE_ROLE), LOG_LINES)
        words = find_last_words(log.splitlines())
        return words.summary if words else f"it exited with code {state.get('ExitCode')}"

    async def is_store_left(self, lab: DockerLab, undo: ContainerJoinUndo) -> bool:
        return bool(await lab.engine.list_containers({HELPER_LABEL: undo["id"]}))


async def remove_helper(lab: DockerLab, row: Mapping[str, Any]) -> None:
    """Remove a helper that the engine lists. A store among them leaves PD first. Raises PlatformError."""
    remove = partial(lab.engine.remove, str(row["Id"]))
    if address := (row.get("Labels") or {}).get(ADDRESS_LABEL):
        await take_out_store(lab, str(address), remove)
    else:
        await remove()


async def _choose_name(lab: DockerLab, order: Order) -> str:
    taken = {instance.service for instance in order.others}
    taken |= {str(row["addr"]).partition(":")[0] for row in await lab.pd_queries.list_stores()}
    names = (f"{Role.STORE.traits.family}{number}" for number in itertools.count(1))
    return next(name for name in names if name not in taken)
