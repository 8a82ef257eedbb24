"""`DockerLab`, the `Lab` implementation for a Compose project on one or more Docker engines."""

from __future__ import annotations

import asyncio
import copy
import re
import time
from collections.abc import AsyncIterator, Iterable
from datetime import datetime
from typing import Any

from console.faults.lab import Lab, Machine, build_tls
from console.faults.scratch.record import ScratchRecord, read_record
from console.model.crash import LoggedEnd
from console.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.observe.instance_source import SourceSink
from console.settings import Settings
from console.tikv.address import name_by_address
from console.tikv.tls import NO_TLS, TlsAccess
from console.util.finite_number import parse_int
from console.util.structs import replace

from . import crash_log
from .engine import Engine, EngineEndpoint, EngineError, parse_container
from .engine.endpoint import format_addresses
from .engine.project import ComponentMap, ComposeProject
from .fixed_addresses import find_own_address
from .source import DockerSource

CLOCK_CACHE_S = 60.0
LAB_LABEL = "chaos-console.lab"
ADDRESS_LABEL = "chaos-console.store-address"  # set on the container of a store added by `scale-out`
# The parts of a container's configuration that a fault may change.
_REVERTED_LIMITS = (
    "Memory",
    "MemorySwap",
    "NanoCpus",
    "CpuQuota",
    "CpuPeriod",
    "CpuShares",
    "BlkioWeight",
    "PidsLimit",
)


def build_component_map(settings: Settings) -> ComponentMap:
    """Build the role and address mappings from the settings."""
    return ComponentMap(settings.map.roles, settings.map.addresses)


class DockerLab(Lab):
    """A Compose project on one or more engines.

    Each fault runs on a single host. `at_host` returns a view of the lab whose `engine` is that host's engine.
    """

    platform = "docker"
    can_execute = True

    def __init__(self, lab_id: str, compose: ComposeProject, tls: TlsAccess = NO_TLS) -> None:
        super().__init__(lab_id, compose.address, compose.full_name, tls)
        self.compose = compose
        self.host = next(iter(compose.engines)) if len(compose.engines) == 1 else ""

    @staticmethod
    async def create(engines: Engine | Iterable[Engine], project: str, settings: Settings | None = None) -> DockerLab:
        """Create the lab for a project. Raises TlsError, or EngineError if a single engine does not respond.

        With one engine, the lab ID is based on the engine's identity. With several, some may be unreachable, so it is
        based on their addresses. These are sorted so that the blast radius and the kill switch apply regardless of
        engine order.
        """
        several = [engines] if isinstance(engines, Engine) else list(engines)
        endpoints = sorted((engine.where for engine in several), key=lambda endpoint: endpoint.host)
        place = await several[0].read_identity() if len(several) == 1 else format_addresses(endpoints)
        return DockerLab.create_from_settings(f"{place}/{project}", several, project, settings or Settings())

    @staticmethod
    def create_from_settings(lab_id: str, engines: Iterable[Engine], project: str, settings: Settings) -> DockerLab:
        """Create a lab with the component mappings and certificates from the settings. Raises TlsError."""
        return DockerLab(lab_id, ComposeProject(project, engines, build_component_map(settings)), build_tls(settings))

    @property
    def hosts(self) -> tuple[str, ...]:
        return tuple(self.compose.engines)

    def at_host(self, host: str) -> DockerLab:
        if host == self.host or host not in self.compose.engines:
            return self
        lab = copy.copy(self)  # a shallow copy shares the request cache and connections
        lab.host = host
        return lab

    @property
    def engine(self) -> Engine:
        """The engine of this host."""
        return self.compose.engines[self.host]

    async def read_clock_lead(self, host: str) -> float:
        return await self.request_once(f"clock of {host}", lambda: self._measure_clock_lead(host), CLOCK_CACHE_S)

    async def _measure_clock_lead(self, host: str) -> float:
        asked_at = time.time()
        info = await self.compose.engines[host].read_info()
        clock = _parse_time(str(info.get("SystemTime", "")))
        return 0.0 if clock is None else clock - (asked_at + time.time()) / 2

    async def find_scratch(self) -> ScratchRecord | None:
        """Return the scratch lab record, or None. The record must list the ID of one of this lab's containers."""
        record = read_record(self.project)
        if record is None or not any(c.id in record.instances for c in await self.list_instances()):
            return None
        return record

    async def find_added_store(self, address: str) -> InstanceFacts | None:
        for engine in self.compose.engines.values():
            for row in await engine.list_containers({ADDRESS_LABEL: address, LAB_LABEL: self.id}):
                if (facts := await self.compose.inspect_container(str(row["Id"]), engine)) is not None:
                    return replace(facts, service=name_by_address(address))
        return None

    async def count_cores(self) -> int | None:
        return parse_int((await self.request_once(f"info of {self.host}", self.engine.read_info)).get("NCPU"))

    async def list_instances(self) -> list[InstanceFacts]:
        return await self.compose.list_containers()

    async def list_reachable(self) -> list[InstanceFacts]:
        return await self.compose.list_containers(reachable=True)

    async def inspect_instance(self, container: str) -> InstanceFacts | None:
        return await self.compose.inspect_container(container, self.compose.engines.get(self.host))

    def find_control(self, container: str) -> Engine:
        is_known = self.compose.has_listed(container) or self.host not in self.compose.engines
        return self.compose.find_engine(container) if is_known else self.engine

    async def observe(self, sink: SourceSink) -> None:
        await DockerSource(self.compose, sink.directory, sink.clock, sink.emit, sink.pace).run()

    async def describe_instance(self, container: str) -> tuple[InstanceFacts, dict[str, Any]]:
        inspection = await self.compose.inspect(container)
        return parse_container(inspection, EngineEndpoint("", "")), inspection

    async def repair_instance(self, repair: str, container: InstanceFacts) -> str:
        if repair == "connect":
            return await self._connect_container(self.find_control(container.id), container)
        return await super().repair_instance(repair, container)

    async def _connect_container(self, engine: Engine, container: InstanceFacts) -> str:
        """Connect a container to the networks of its peers, with its service alias and static address."""
        neighbours = [c for c in await self.list_instances() if c.id != container.id and c.host == container.host]
        missing = sorted({n for c in neighbours for n in c.networks} - set(container.networks))
        for network in missing:
            address = await find_own_address(engine, network, container)
            await engine.connect(network, container.id, aliases=[container.service], ipv4_address=address)
        message = f"reconnected to {', '.join(missing)}" if missing else "already connected to all cluster networks"
        return f"connect {container.service}: {message}"

    async def read_log_tail(self, container: str, lines: int) -> str:
        return await self.find_control(container).read_log_tail(container, lines)

    async def read_crash_log(self, ended: InstanceFacts) -> LoggedEnd | None:
        engine = self.compose.engines.get(ended.host) or self.engine
        return await crash_log.read_crash_log(engine, ended)

    def follow_log(self, container: str, tail: int) -> AsyncIterator[str]:
        return self.find_control(container).follow_log(container, tail)

    async def execute(self, container: str, command: list[str]) -> tuple[int, str]:
        return await self.find_control(container).execute(container, command)

    async def list_machines(self) -> list[Machine]:
        engines = self.compose.engines.values()
        responses = await asyncio.gather(*(e.read_info() for e in engines), return_exceptions=True)
        machines = []
        for engine, info in zip(engines, responses, strict=True):
            if isinstance(info, dict):
                name = engine.where.host or str(info.get("Name") or engine.where.url)
                machines.append(Machine(name, _parse_time(str(info.get("SystemTime", "")))))
            elif not isinstance(info, EngineError):
                raise info
        if not machines:
            raise next(a for a in responses if isinstance(a, EngineError))
        return machines

    async def take_snapshot(self) -> dict[str, Any]:
        helpers = [r for e in self.compose.engines.values() for r in await e.list_containers({HELPER_LABEL: None})]
        snapshot: dict[str, Any] = {"helpers": sorted(str(r["Id"]) for r in helpers)}
        for container in await self.list_instances():
            raw = await self.compose.inspect(container.id)
            state = raw.get("State") or {}
            host = raw.get("HostConfig") or {}
            networks = (raw.get("NetworkSettings") or {}).get("Networks") or {}
            snapshot[container.service] = {
                "container": raw.get("Id"),
                "state": {k: state.get(k) for k in ("Status", "Paused", "StartedAt", "Pid")},
                "limits": {k: host.get(k) for k in _REVERTED_LIMITS},
                "restart": host.get("RestartPolicy"),
                "networks": {
                    n: (end.get("IPAddress"), sorted(end.get("Aliases") or ())) for n, end in networks.items()
                },
            }
        return snapshot

    async def disconnect(self) -> None:
        await self.close()
        await self.compose.close()


def _parse_time(text: str) -> float | None:
    """Convert an engine timestamp to Unix seconds, dropping the nanoseconds that Python cannot parse."""
    try:
        return datetime.fromisoformat(re.sub(r"(\.\d{6})\d*", r"\1", text).replace("Z", "+00:00")).timestamp()
    except ValueError:
        return None
