"""The `partition` fault, which disconnects a container from all its networks."""

import shlex
from collections.abc import Mapping
from typing import Any, TypedDict

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    InstanceUndo,
    NoEffectError,
    build_undo,
    check_running,
    find_lost_effect,
    require_instance,
)
from console.model.fault_types import FAULTS
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.engine import EngineError

from ..lab import DockerLab
from .interface_state import find_fragile_setting
from .shaping import FirewallPartition, ShapingUndo


class Endpoint(TypedDict):
    """A container's aliases, links and addresses on one network."""

    aliases: list[str]
    links: list[str]
    ipv4: str | None  # None if dynamically assigned
    ipv6: str | None
    driver_opt: dict[str, str] | None


class PartitionUndo(InstanceUndo):
    networks: dict[str, Endpoint]  # by network name


class Partition(FaultKind[DockerLab, Any]):
    """Disconnects the container from all its networks. The revert restores its aliases and addresses.

    A container with settings that a reconnect would lose stays connected, and its packets are dropped instead.
    """

    spec = FAULTS[FaultType.PARTITION].with_mechanism("docker network disconnect from all its networks")

    def get_domain_variant(self) -> FirewallPartition:
        return FirewallPartition()

    def get_planned_variant(self, undo: Mapping[str, Any]) -> FaultKind[DockerLab, Any]:
        return FirewallPartition() if "words" in undo else self

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> PartitionUndo | ShapingUndo:
        if setting := await find_fragile_setting(lab, target, spec.id):
            return await _plan_with_firewall(lab, target, spec, setting)
        # Podman does not report which addresses are static, and assigns a new one on reconnect unless one is given.
        keeps_address = await lab.engine.is_podman()
        networks = {name: _read_endpoint(target, settings, keeps_address) for name, settings in target.networks.items()}
        return {**build_undo(target), "networks": networks}

    async def apply(self, lab: DockerLab, undo: PartitionUndo) -> None:
        for network in undo["networks"]:
            await lab.engine.disconnect(network, undo["container"])

    async def check_effect(self, lab: DockerLab, undo: PartitionUndo) -> str:
        facts = await require_instance(lab, undo)
        still_connected = sorted(set(facts.networks) & set(undo["networks"]))
        if still_connected:
            raise NoEffectError(f"{facts.service} is still on {', '.join(still_connected)}")
        return f"{facts.service} has no network"

    async def find_end(self, lab: DockerLab, undo: PartitionUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: DockerLab, undo: PartitionUndo) -> None:
        facts = await require_instance(lab, undo)
        last_error: EngineError | None = None
        for name, endpoint in undo["networks"].items():
            present = facts.networks.get(name)
            if present is not None and not _list_missing(present, endpoint):
                continue
            try:
                if present is not None:  # reconnected manually without its alias or address
                    await lab.engine.disconnect(name, facts.id)
                await lab.engine.connect(name, facts.id, **_build_connect_arguments(endpoint))
            except EngineError as error:
                if "already exists" not in str(error):
                    last_error = error  # a missing network must not stop the container from joining the others
        if last_error is not None:
            raise last_error

    async def verify(self, lab: DockerLab, undo: PartitionUndo) -> list[Check]:
        facts = await require_instance(lab, undo)
        checks = []
        for name, endpoint in undo["networks"].items():
            present = facts.networks.get(name)
            missing_parts = _list_missing(present, endpoint) if present is not None else ["the network itself"]
            if missing_parts:
                message = f"{facts.service} lacks {', '.join(missing_parts)} on {name}"
                checks.append(Check(ok=False, message=message, final=False))
            else:
                checks.append(Check(ok=True, message=f"{facts.service} is on {name} with its aliases", final=True))
        if facts.started_at != undo["started_at"] and not facts.running:
            return [*checks, Check(ok=True, message=f"{facts.service} is {facts.state_text} (external cause)")]
        return [*checks, *await check_running(lab, undo)]

    def describe_revert(self, undo: PartitionUndo) -> str:
        lines = []
        for name, endpoint in undo["networks"].items():
            options = []
            for alias in endpoint["aliases"]:
                options += ["--alias", alias]
            if endpoint["ipv4"]:
                options += ["--ip", endpoint["ipv4"]]
            lines.append(shlex.join(["docker", "network", "connect", *options, name, undo["name"]]))
        return "; ".join(lines)


async def _plan_with_firewall(lab: DockerLab, target: InstanceFacts, spec: InjectionSpec, setting: str) -> ShapingUndo:
    kind = FirewallPartition()
    availability = await kind.check_availability(lab)
    if not availability.ok:
        obstacle = "; ".join(filter(None, (availability.reason, availability.remedy)))
        raise EngineError(f"{target.service} would lose its {setting} on reconnect and needs iptables, but {obstacle}")
    return await kind.plan(lab, target, spec)


def _read_endpoint(target: InstanceFacts, endpoint: Mapping[str, Any], keeps_address: bool) -> Endpoint:
    """Return the container's settings on a network, without the short ID that the engine adds as an alias.

    Args:
        keeps_address: Treat the current address as static.
    """
    aliases = [alias for alias in endpoint.get("Aliases") or () if alias and not target.id.startswith(alias)]
    static_addresses = endpoint.get("IPAMConfig") or {}
    ipv4 = static_addresses.get("IPv4Address")
    ipv6 = static_addresses.get("IPv6Address")
    if keeps_address:
        ipv4 = ipv4 or endpoint.get("IPAddress")
        ipv6 = ipv6 or endpoint.get("GlobalIPv6Address")
    return {
        "aliases": aliases,
        "links": list(endpoint.get("Links") or ()),
        "ipv4": ipv4 or None,
        "ipv6": ipv6 or None,
        "driver_opt": endpoint.get("DriverOpts") or None,
    }


def _build_connect_arguments(endpoint: Endpoint) -> dict[str, Any]:
    options = {
        "aliases": endpoint["aliases"],
        "ipv4_address": endpoint["ipv4"],
        "ipv6_address": endpoint["ipv6"],
        "driver_opt": endpoint["driver_opt"],
        "links": [tuple(link.split(":", 1)) for link in endpoint["links"]] or None,
    }
    return {k: v for k, v in options.items() if v}


def _list_missing(present: Mapping[str, Any], endpoint: Endpoint) -> list[str]:
    """Describe the aliases and the address of `endpoint` that the container's present network settings lack."""
    present_aliases = set(present.get("Aliases") or ())
    missing_parts = [f"alias {alias}" for alias in endpoint["aliases"] if alias not in present_aliases]
    address = (present.get("IPAMConfig") or {}).get("IPv4Address") or present.get("IPAddress")
    if endpoint["ipv4"] and address != endpoint["ipv4"]:
        missing_parts.append(f"address {endpoint['ipv4']}")
    return missing_parts
