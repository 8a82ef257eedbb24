"""A second container beside a target: same image and network, but no volume and no restart policy.

It carries the labels of a helper, by which every revert finds it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from console.faults.kind import InjectionSpec, MarkedUndo, build_undo
from console.model.cluster import EMPTY_MAPPING
from console.model.component import Role
from console.model.lab_sizing import IDLE_STORE_BYTES, STORE_LIMIT_BYTES, estimate_lab_memory
from console.observe.instance_facts import InstanceFacts
from console.platforms.docker.engine import EngineError
from console.tikv.address import is_ip_address
from console.util.quantity import format_size

from ..lab import DockerLab
from ..preflight import MEMORY_REMEDY, build_budget
from ..source import reduce_stats
from .helper import EXTRA_LIFETIME_S, build_helper_name, build_labels

_RESOLVER_KEYS = ("ExtraHosts", "Dns", "DnsSearch", "DnsOptions")  # the target may find PD by these alone


class SecondContainerUndo(MarkedUndo):
    """The plan of a fault that runs a copy of its target."""

    image: str
    entrypoint: list[str]
    command: list[str]
    env: list[str]
    network: str
    resolver: dict[str, list[str]]  # the engine's settings for names
    seconds: float  # for which the container is needed


class SecondStoreUndo(SecondContainerUndo):
    """The plan of a fault that runs an additional store."""

    memory: int  # the limit in bytes


async def plan_store(lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> SecondStoreUndo:
    """Plan a store with the target's memory limit.

    Raises EngineError if it does not fit the engine, because the kernel could then kill any of the stores.
    """
    container = await plan_container(lab, target, spec)
    stores = sum(c.role is Role.STORE and c.host == target.host and c.running for c in await lab.list_instances())
    sample = (await lab.engine.read_stats([target.id])).get(target.id, {})
    need_bytes = estimate_lab_memory(stores + 1, min(reduce_stats(sample)["mem"], IDLE_STORE_BYTES))
    total_bytes = build_budget(await lab.engine.read_info()).host_bytes
    if 0 < total_bytes < need_bytes:
        need = f"{stores + 1} stores need about {format_size(need_bytes)} of memory"
        raise EngineError(f"{need}, and the Docker engine has {format_size(total_bytes)}; {MEMORY_REMEDY}")
    return {**container, "memory": target.limits.get("Memory") or STORE_LIMIT_BYTES}


async def plan_container(lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> SecondContainerUndo:
    """Return what the container is made of. Raises EngineError."""
    if not target.networks:
        raise EngineError(
            f"{target.service} has no dedicated network namespace, so a second container cannot use its ports"
        )
    inspection = await lab.engine.inspect(target.id)
    config = inspection.get("Config") or {}
    host = inspection.get("HostConfig") or {}
    return {
        **build_undo(target),
        "id": spec.id,
        "image": config.get("Image") or inspection.get("Image", ""),
        "entrypoint": list(config.get("Entrypoint") or []),
        "command": list(config.get("Cmd") or []),
        "env": list(config.get("Env") or []),
        "network": sorted(target.networks)[0],
        "resolver": {key: host[key] for key in _RESOLVER_KEYS if host.get(key)},
        "seconds": spec.duration_s + EXTRA_LIFETIME_S,
    }


async def start_container(
    lab: DockerLab,
    undo: SecondContainerUndo,
    role: str,
    memory: int,
    *,
    host: str = "",
    labels: Mapping[str, str] = EMPTY_MAPPING,
    published: Mapping[str, str] = EMPTY_MAPPING,
) -> None:
    """Create and start the container. Raises EngineError.

    Args:
        memory: Its limit in bytes, swap included.
        host: A further name on its network, or its fixed IP address there.
        labels: Further labels.
        published: For each port that is to be published, the host's address. The engine chooses the number.
    """
    name = build_helper_name(undo["id"], role)
    body: dict[str, Any] = {
        "Entrypoint": undo["entrypoint"],
        "Env": undo["env"],
        "Labels": {**build_labels(lab, undo["id"], float(undo["seconds"])), **labels},
        "HostConfig": {
            **undo["resolver"],
            "NetworkMode": undo["network"],
            "Memory": memory,
            "MemorySwap": memory,
            "RestartPolicy": {"Name": "no"},
            "LogConfig": {"Type": "json-file", "Config": {"max-size": "256k", "max-file": "1"}},
        },
    }
    if published:
        body["ExposedPorts"] = {port: {} for port in published}
        body["HostConfig"]["PortBindings"] = {port: [{"HostIp": ip, "HostPort": ""}] for port, ip in published.items()}
    if host:
        endpoint = {"IPAMConfig": {"IPv4Address": host}} if is_ip_address(host) else {"Aliases": [host]}
        body["NetworkingConfig"] = {"EndpointsConfig": {undo["network"]: endpoint}}
    await lab.engine.create(name, undo["image"], undo["command"], body)
    await lab.engine.start(name)


async def read_state(lab: DockerLab, undo: SecondContainerUndo, role: str) -> dict[str, Any]:
    """Return the container's state as the engine reports it: `Running`, `ExitCode`."""
    return dict((await lab.engine.inspect(build_helper_name(undo["id"], role))).get("State") or {})
