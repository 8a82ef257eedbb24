"""Runs a copy of a target container with the same image and network, but no volumes or restart policy.

The copy carries helper labels so that any revert can find it.
"""

from collections.abc import Mapping
from typing import Any

from console.faults.kind import InjectionSpec, MarkedUndo, build_undo
from console.model.component import Role
from console.model.labs.lab_sizing import IDLE_STORE_BYTES, STORE_LIMIT_BYTES, estimate_lab_memory
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.engine import EngineError
from console.tikv.address import is_ip_address
from console.util.quantity import format_size

from ..lab import DockerLab
from ..preflight import MEMORY_REMEDY, build_budget
from ..source import reduce_stats
from .helper import EXTRA_LIFETIME_S, build_helper_name, build_labels

_RESOLVER_KEYS = ("ExtraHosts", "Dns", "DnsSearch", "DnsOptions")  # may be required to resolve PD's address


class SecondContainerUndo(MarkedUndo):
    """The revert plan of a fault that runs a copy of its target."""

    image: str
    entrypoint: list[str]
    command: list[str]
    env: list[str]
    network: str
    resolver: dict[str, list[str]]  # the target's name resolution settings
    seconds: float  # how long the container is needed


class SecondStoreUndo(SecondContainerUndo):
    memory: int  # the limit in bytes


async def plan_store(lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> SecondStoreUndo:
    """Plan a store with the target's memory limit.

    Raises EngineError if the engine has too little memory, because the kernel could then OOM-kill any store.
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


def _choose_network(target: InstanceFacts, spec: InjectionSpec) -> str:
    """Return the target's network that the most instances of the cluster are on."""
    return max(sorted(target.networks), key=lambda name: sum(name in other.networks for other in spec.others))


async def plan_container(lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> SecondContainerUndo:
    """Copy the target's image, command, environment and network settings into a plan. Raises EngineError."""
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
        "network": _choose_network(target, spec),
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
    labels: Mapping[str, str] = frozendict(),
    published: Mapping[str, str] = frozendict(),
) -> None:
    """Create and start the container. Raises EngineError.

    Args:
        memory: The memory limit in bytes, including swap.
        host: A network alias or a static IP address for the container.
        labels: Additional labels.
        published: The host IP for each port to publish. The engine chooses the host port.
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
    """Return the container's `State` from the engine, which includes `Running` and `ExitCode`."""
    return dict((await lab.engine.inspect(build_helper_name(undo["id"], role))).get("State") or {})
