"""`DockerLab`, the `Lab` implementation for a Compose project on one or more Docker engines."""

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
from console.model.observation import name_engine_source
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.monitor.observe.instance_source import SourceSink
from console.settings import Settings
from console.tikv.address import name_by_address
from console.tikv.tls import NO_TLS, TlsAccess
from console.util.finite_number import parse_int
from console.util.structs import replace

from . import crash_log
from .engine import Engine, EngineEndpoint, EngineError, parse_container
from .engine.endpoint import TIMEOUT_HINT, format_addresses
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
    lists_stopped_instances = True
    timeout_hint = TIMEOUT_HINT

    def __init__(self, lab_id: str, compose: ComposeProject, tls: TlsAccess = NO_TLS) -> None:
        super().__init__(lab_id, compose.address, compose.full_name, tls)
        self.compose = compose
        self.host = next(iter(compose.engines)) if len(compose.engines) == 1 else ""
        self.timeout_factor = max((engine.timeout_factor for engine in compose.engines.values()), default=1.0)

    @staticmethod
    async def create(engines: Engine | Iterable[Engine], project: str, settings: Settings | None = None) -> DockerLab:
        """Create the lab for a project. Raises TlsError, or EngineError if the only engine does not respond.

        With one engine, the lab ID is based on the engine's identity. With several, some may be unreachable, so it is
        based on their addresses. The addresses are sorted, so that listing the engines in another order gives the same
        ID. The blast radius limit and the kill switch both depend on that ID.
        """
        engine_list = [engines] if isinstance(engines, Engine) else list(engines)
        if len(engine_list) == 1:
            identity = await engine_list[0].read_identity()
        else:
            endpoints = sorted((engine.where for engine in engine_list), key=lambda endpoint: endpoint.host)
            identity = format_addresses(endpoints)
        return DockerLab.create_from_settings(f"{identity}/{project}", engine_list, project, settings or Settings())

    @staticmethod
    def create_from_settings(lab_id: str, engines: Iterable[Engine], project: str, settings: Settings) -> DockerLab:
        """Create a lab with the component mappings and certificates from the settings. Raises TlsError."""
        return DockerLab(lab_id, ComposeProject(project, engines, build_component_map(settings)), build_tls(settings))

    @property
    def shares_console_host(self) -> bool:
        return not self.is_simulated and any(not engine.where.remote for engine in self.compose.engines.values())

    async def is_same_on_other_hosts(self) -> bool:
        engine, *others = self.compose.engines.values()
        if others:
            return await super().is_same_on_other_hosts()
        return self.id == f"{await engine.read_identity()}/{self.project}"

    @property
    def hosts(self) -> tuple[str, ...]:
        return tuple(self.compose.engines)

    def name_host_source(self, host: str) -> str:
        return name_engine_source(host)

    def describe_host(self, host: str) -> str:
        return self.compose.engines[host].where.label

    def at_host(self, host: str) -> DockerLab:
        if host == self.host or host not in self.compose.engines:
            return self
        lab = copy.copy(self)  # a shallow copy shares the request cache and connections
        lab.host = host
        return lab

    @property
    def engine(self) -> Engine:
        return self.compose.engines[self.host]

    async def read_clock_lead(self, host: str) -> float:
        return await self.request_once(f"clock of {host}", lambda: self._measure_clock_lead(host), CLOCK_CACHE_S)

    async def _measure_clock_lead(self, host: str) -> float:
        requested_at = time.time()
        info = await self.compose.engines[host].read_info()
        engine_time = _parse_time(str(info.get("SystemTime", "")))
        if engine_time is None:
            return 0.0
        request_midpoint = (requested_at + time.time()) / 2
        return engine_time - request_midpoint

    async def find_scratch(self) -> ScratchRecord | None:
        """Return the scratch lab record, or None. The record must list the ID of one of this lab's containers."""
        record = read_record(self.project)
        if record is None:
            return None
        containers = await self.list_instances()
        if any(container.id in record.instances for container in containers):
            return record
        return None

    async def find_added_store(self, address: str) -> InstanceFacts | None:
        for engine in self.compose.engines.values():
            for row in await engine.list_containers({ADDRESS_LABEL: address, LAB_LABEL: self.id}):
                if (facts := await self.compose.inspect_container(str(row["Id"]), engine)) is not None:
                    return replace(facts, service=name_by_address(address))
        return None

    async def count_cores(self) -> int | None:
        info = await self.request_once(f"info of {self.host}", self.engine.read_info)
        return parse_int(info.get("NCPU"))

    async def list_instances(self) -> list[InstanceFacts]:
        return await self.compose.list_containers()

    async def list_reachable(self) -> list[InstanceFacts]:
        return await self.compose.list_containers(skip_unreachable=True)

    async def inspect_instance(self, container: str) -> InstanceFacts | None:
        return await self.compose.inspect_container(container, self.compose.engines.get(self.host))

    def find_control(self, container: str) -> Engine:
        # A container that no engine has listed, such as a helper, is assumed to be on this view's host.
        if not self.compose.has_listed(container) and self.host in self.compose.engines:
            return self.engine
        return self.compose.find_engine(container)

    async def observe(self, sink: SourceSink) -> None:
        await DockerSource(self.compose, sink.directory, sink.clock, sink.emit, sink.pace).run()

    async def describe_instance(self, container: str) -> tuple[InstanceFacts, dict[str, Any]]:
        inspection = await self.compose.inspect_raw(container)
        return parse_container(inspection, EngineEndpoint("", "")), inspection

    async def repair_instance(self, repair: str, container: InstanceFacts) -> str:
        if repair == "connect":
            return await self._connect_container(self.find_control(container.id), container)
        return await super().repair_instance(repair, container)

    async def _connect_container(self, engine: Engine, container: InstanceFacts) -> str:
        """Connect a container to the networks of its peers, with its service alias and static address."""
        peer_networks: set[str] = set()
        for peer in await self.list_instances():
            if peer.id != container.id and peer.host == container.host:
                peer_networks.update(peer.networks)
        missing = sorted(peer_networks - set(container.networks))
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
        errors = []
        for engine, info in zip(engines, responses, strict=True):
            if isinstance(info, dict):
                name = engine.where.host or str(info.get("Name") or engine.where.url)
                machines.append(Machine(name, _parse_time(str(info.get("SystemTime", "")))))
            elif isinstance(info, EngineError):
                errors.append(info)
            else:
                raise info
        if not machines:
            raise errors[0]
        return machines

    async def take_snapshot(self) -> dict[str, Any]:
        helpers = []
        for engine in self.compose.engines.values():
            helpers += await engine.list_containers({HELPER_LABEL: None, LAB_LABEL: None})
        snapshot: dict[str, Any] = {"helpers": sorted(str(row["Id"]) for row in helpers)}
        for container in await self.list_instances():
            snapshot[container.service] = _build_container_snapshot(await self.compose.inspect_raw(container.id))
        return snapshot

    async def disconnect(self) -> None:
        await self.close()
        await self.compose.close()


def _build_container_snapshot(inspection: dict[str, Any]) -> dict[str, Any]:
    """Reduce an inspect response to the parts that a fault may change."""
    state = inspection.get("State") or {}
    host_config = inspection.get("HostConfig") or {}
    network_settings = inspection.get("NetworkSettings") or {}
    networks = {}
    for name, endpoint in (network_settings.get("Networks") or {}).items():
        networks[name] = (endpoint.get("IPAddress"), sorted(endpoint.get("Aliases") or ()))
    return {
        "container": inspection.get("Id"),
        "state": {key: state.get(key) for key in ("Status", "Paused", "StartedAt", "Pid")},
        "limits": {key: host_config.get(key) for key in _REVERTED_LIMITS},
        "restart": host_config.get("RestartPolicy"),
        "networks": networks,
    }


def _parse_time(text: str) -> float | None:
    """Convert an engine timestamp to Unix seconds, dropping the nanoseconds that Python cannot parse."""
    with_microseconds = re.sub(r"(\.\d{6})\d*", r"\1", text)
    try:
        return datetime.fromisoformat(with_microseconds.replace("Z", "+00:00")).timestamp()
    except ValueError:
        return None
