"""The `Platform` implementation for Docker, and the fault types that it supports."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any

from console.faults.cross_platform.process import SignalHooks, SignalPlan, build_process_kinds
from console.faults.kind import FaultKind, InjectionSpec
from console.faults.lab import Lab
from console.faults.network_watch import NetworkWatch
from console.faults.pd.control import CONTROL_PLANE_KINDS
from console.faults.pd.placement import PLACEMENT_KINDS
from console.faults.platform import DoctorCheck, LabSelector, Orphan, Platform, Sweep
from console.faults.route_check import check_routes
from console.faults.scratch.kinds import DESTRUCTIVE_KINDS
from console.faults.version_check import check_versions
from console.model.platform import NoClusterError, OpenError, PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.settings import Settings
from console.tikv.tls import TlsError
from console.util.structs import replace

from . import search
from .address import is_engine_address
from .engine import Engine, EngineError, find_endpoints
from .engine.project import ComposeProject
from .faults import drift, orphans
from .faults.data import DATA_KINDS
from .faults.interface_state import require_plain_namespace
from .faults.network import Partition
from .faults.overload import WORKLOAD_KINDS
from .faults.resource import RESOURCE_KINDS
from .faults.scale_out import ContainerScaleOut
from .faults.shaping import SHAPING_KINDS
from .faults.syncs import SYNC_KINDS
from .lab import DockerLab
from .ping import PingSource
from .scratch_host import DockerScratchHost
lazy from .checks import check_engines

_PROCESS_MECHANISMS = {
    FaultType.KILL: "docker kill (SIGKILL)",
    FaultType.STOP: "docker stop (SIGTERM, then SIGKILL after a timeout)",
    FaultType.PAUSE: "docker pause (freezer)",
    FaultType.RESTART: "docker restart (SIGTERM, then SIGKILL after a timeout)",
    FaultType.CRASH_LOOP: "repeated docker kill and docker start",
    FaultType.LONG_ABSENCE: "a low raft-log-gc-count-limit on the other stores, then docker kill",
    FaultType.CLIENT_PAUSED: "docker pause on the load generator",
    FaultType.QUORUM_LOSS: "docker pause on a majority of PD members",
    FaultType.ROLLING_RESTART: ("docker restart, one target at a time, waiting for leaders and clients to recover"),
}
MISSING_KINDS: Mapping[str, str] = {
    FaultType.CLOCK_SKEW: "containers share the host clock; use Chaos Mesh on Kubernetes"
}


class _ContainerHooks(SignalHooks):
    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec, *, ends_process: bool) -> SignalPlan:
        if ends_process and isinstance(lab, DockerLab):  # The in-process simulator has no engine.
            await require_plain_namespace(lab, target, spec.id)
        return {}


KINDS: tuple[FaultKind[Any, Any], ...] = (
    *build_process_kinds(DockerLab.platform, _PROCESS_MECHANISMS, _ContainerHooks()),
    Partition(),
    *SHAPING_KINDS,
    *RESOURCE_KINDS,
    *SYNC_KINDS,
    *CONTROL_PLANE_KINDS,
    *PLACEMENT_KINDS,
    *DESTRUCTIVE_KINDS,
    ContainerScaleOut(),
    *WORKLOAD_KINDS,
    *DATA_KINDS,
)


class DockerPlatform(Platform[DockerLab]):
    """The platform for Docker, and for Podman through its Docker-compatible API."""

    scratch_host = DockerScratchHost()

    def __init__(self) -> None:
        super().__init__(KINDS, MISSING_KINDS)

    def owns(self, address: str) -> bool:
        return is_engine_address(address)

    async def find_lab(self, selector: LabSelector) -> DockerLab:
        return await search.find_lab(selector)

    def open_simulated(self, lab_id: str, address: str, project: str) -> DockerLab:
        hint = " (the simulator is short of CPU time)"
        engines = [Engine(replace(endpoint, timeout_hint=hint)) for endpoint in find_endpoints(address)]
        lab = DockerLab(lab_id, ComposeProject(project, engines))
        lab.timeout_hint = hint
        return lab

    async def check_setup(self, address: str, settings: Settings) -> list[DoctorCheck]:
        checks = await check_engines(address, settings)
        with contextlib.suppress(NoClusterError, OpenError, PlatformError, TlsError):  # A cluster is not required.
            lab = await self.find_lab(LabSelector(address, settings=settings))
            try:
                checks += await check_routes(await lab.list_instances())
                checks += await check_versions(lab)
            finally:
                await lab.disconnect()
        return checks

    def preload_reverts(self, address: str) -> None:
        from .engine.sdk import load_ssh_support

        super().preload_reverts(address)
        if "ssh://" in address:
            load_ssh_support()

    def open_lab(self, lab_id: str, address: str, project: str, settings: Settings) -> DockerLab:
        return DockerLab.create_from_settings(lab_id, map(Engine, find_endpoints(address)), project, settings)

    async def sweep(self, lab: DockerLab, live_ids: Collection[str], containers: Collection[str]) -> Sweep:
        return await _request_hosts(lab, lambda here: orphans.sweep(here, live_ids, containers))

    async def sweep_helpers(self, lab: DockerLab, live_ids: Collection[str]) -> Sweep:
        return await _request_hosts(lab, lambda here: orphans.sweep_helpers(here, live_ids))

    async def measure_network(self, lab: DockerLab, watch: NetworkWatch) -> None:
        async with asyncio.TaskGroup() as group:
            for host in lab.hosts:
                group.create_task(PingSource(lab.at_host(host), watch).run())

    async def find_orphans(self, lab: DockerLab, live_ids: Collection[str], containers: Collection[str]) -> Sweep:
        async def look(host_lab: DockerLab) -> Sweep:
            return [(o, "") for o in await orphans.list_orphans(host_lab, live_ids, containers)]

        return await _request_hosts(lab, look)

    async def has_traces(self, lab: DockerLab, injection_id: str, kind: str, target: InstanceFacts) -> bool:
        if kind == FaultType.DISK_SLOW:  # A cgroup limit carries no tag.
            return True
        return await orphans.has_traces(lab.at_host(target.host), injection_id, target)

    async def find_drift(self, lab: DockerLab) -> list[str]:
        return await drift.find_drift(lab)


async def _request_hosts(lab: DockerLab, send_request: Callable[[DockerLab], Awaitable[Sweep]]) -> Sweep:
    """Call `send_request` for every host to find or remove orphaned fault resources, and combine the results.

    Unreachable hosts are reported in the result. Raises EngineError if all hosts are unreachable.
    """
    responses = await asyncio.gather(*(send_request(lab.at_host(h)) for h in lab.hosts), return_exceptions=True)
    swept: Sweep = []
    for host, response in zip(lab.hosts, responses, strict=True):
        if isinstance(response, BaseException):
            if not isinstance(response, EngineError) or len(responses) == 1:
                raise response
            swept.append((Orphan("unseen", "", f"the host {host}", unchecked_reason=str(response)), str(response)))
        else:
            swept += response
    errors = [response for response in responses if isinstance(response, EngineError)]
    if len(errors) == len(responses):
        raise errors[0]
    return swept
