"""The `Platform` implementation for bare processes, with its fault types and `doctor` checks."""

import asyncio
from collections.abc import Mapping
from typing import Any

from console.faults.cross_platform import process
from console.faults.cross_platform.builtin_load import NEEDS_BUILTIN_LOAD
from console.faults.cross_platform.process import SignalPlan, SignalUndo
from console.faults.kind import FaultKind, InjectionSpec, add_host_name
from console.faults.lab import Lab, build_tls
from console.faults.pd.control import CONTROL_PLANE_KINDS
from console.faults.pd.placement import PLACEMENT_KINDS
from console.faults.platform import DoctorCheck, LabSelector, Platform
from console.faults.route_check import check_routes
from console.faults.scratch.kinds import DESTRUCTIVE_KINDS
from console.faults.scratch.record import NAME_PATTERN
from console.faults.version_check import check_versions
from console.model.exit_codes import ExitCode
from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.platform import LOCAL_SCHEME, TIUP_SCHEME, OpenError, PlatformError, is_process_address
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.settings import Settings

from .faults.host_fault import HOST_NEEDS, HostFault, check_need, check_needs, require_same_process
from .faults.limits import LIMIT_KINDS
from .faults.network import NETWORK_KINDS, find_match_obstacle
from .faults.scale_out import ProcessScaleOut
from .faults.syncs import SYNC_KINDS
from .lab import ProcessLab
from .local.lab import LocalLab
from .local.local_choice import find_local_lab
from .scratch.scratch_host import ProcessScratchHost
from .scratch.scratch_lab import ScratchLab
from .shell import Shell
from .tiup.lab import TiupLab
from .tiup.topology import find_cluster_folder

LAST_GRACE_S = 5


class _ProcessHooks(process.SignalHooks):
    """Signal hooks for bare processes, which delegate to `ProcessLab` so that it can restart the process later."""

    async def check_availability(self, lab: Lab) -> Availability:
        lab = _as_process_lab(lab)
        return await check_needs(lab, ("root",)) if lab.needs_root else Availability(ok=True)

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec, *, ends_process: bool) -> SignalPlan:
        return await _as_process_lab(lab).plan_signal(target, spec, ends_process=ends_process)

    async def prepare_signal(self, lab: Lab, undo: SignalUndo) -> None:
        await require_same_process(_as_process_lab(lab), undo)
        await _as_process_lab(lab).begin_signal(undo)

    async def prepare_revert(self, lab: Lab, undo: SignalUndo, *, ends_process: bool) -> None:
        _as_process_lab(lab).keep_pre_fault_server(undo)
        if ends_process:
            await _finish_stop(_as_process_lab(lab), undo)

    def prepare_checks(self, lab: Lab, undo: SignalUndo) -> None:
        _as_process_lab(lab).restore_server(undo)

    async def clear_up(self, lab: Lab, undo: SignalUndo) -> None:
        await _as_process_lab(lab).end_signal(undo)


async def _finish_stop(lab: ProcessLab, undo: SignalUndo) -> None:
    """Finish stopping a process that is still shutting down.

    Otherwise, it would exit after the revert and stay down.
    """
    facts = await lab.inspect_instance(undo["container"])
    if facts is not None and facts.stopping and facts.started_at == undo["started_at"]:
        await lab.stop(facts.id, LAST_GRACE_S)


def _as_process_lab(lab: Lab) -> ProcessLab:
    assert isinstance(lab, ProcessLab)
    return lab


def _build_signal_kind(
    fault_type: FaultType, base: type[process.ProcessKind], mechanism: str, **texts: str
) -> process.ProcessKind:
    return base(FAULTS[fault_type].with_mechanism(mechanism, **texts), ProcessLab.platform, _ProcessHooks())


_STOP_MECHANISM = "SIGTERM, then SIGKILL after a timeout"
_SIGNAL_KINDS = (
    _build_signal_kind(
        FaultType.KILL,
        process.Kill,
        "SIGKILL, with supervisor restarts suspended",
        signs=(
            "process exits, connections refused; requests to its leaders stall until the election, 10-20s by "
            "default; PD reports it after 10-20s"
        ),
    ),
    _build_signal_kind(FaultType.STOP, process.Stop, _STOP_MECHANISM),
    _build_signal_kind(FaultType.PAUSE, process.Pause, "SIGSTOP"),
    _build_signal_kind(FaultType.RESTART, process.Restart, f"{_STOP_MECHANISM}, then the same command again"),
    _build_signal_kind(
        FaultType.CRASH_LOOP,
        process.CrashLoop,
        "repeated SIGKILL and restart",
        signs="several crashes in a minute; PD state flaps or stays Disconnected",
    ),
    _build_signal_kind(
        FaultType.LONG_ABSENCE, process.Kill, "a low raft-log-gc-count-limit on the other stores, then SIGKILL"
    ),
    _build_signal_kind(FaultType.QUORUM_LOSS, process.Pause, "SIGSTOP to a majority of PD members"),
    _build_signal_kind(
        FaultType.ROLLING_RESTART,
        process.RollingRestart,
        "restart one target at a time, waiting for leaders to return",
    ),
)
_NO_CLIENT = "it requires clients that the console manages"
_NO_QDISC = "it requires a qdisc, which would affect other processes on the host"
MISSING_KINDS: Mapping[str, str] = {
    **dict.fromkeys((FaultType.OVERLOAD, FaultType.HOT_KEYS, FaultType.CLIENT_PAUSED), NEEDS_BUILTIN_LOAD),
    **dict.fromkeys((FaultType.ISOLATE_CLIENTS, FaultType.CORRUPT_RECORD), _NO_CLIENT),
    **dict.fromkeys((FaultType.REORDER, FaultType.DUPLICATE, FaultType.CORRUPT, FaultType.BANDWIDTH), _NO_QDISC),
    FaultType.DNS: "the resolver is shared host-wide",
    FaultType.CLOCK_SKEW: "the clock is shared host-wide",
    FaultType.DISK_FULL: "the disk is shared host-wide",
    FaultType.CPU_STRESS: "CPU cores are shared host-wide; try cpu",
    FaultType.DUPLICATE_STORE: "it requires a helper container",
}
_HOST_KINDS: tuple[HostFault[Any], ...] = (*NETWORK_KINDS, *LIMIT_KINDS, *SYNC_KINDS)
KINDS: tuple[FaultKind[Any, Any], ...] = (
    *_SIGNAL_KINDS,
    *_HOST_KINDS,
    *CONTROL_PLANE_KINDS,
    *PLACEMENT_KINDS,
    *DESTRUCTIVE_KINDS,
    ProcessScaleOut(),
)


class ProcessPlatform(Platform[ProcessLab]):
    """The platform for local processes and `tiup cluster` deployments."""

    scratch_host = ProcessScratchHost()

    def __init__(self) -> None:
        super().__init__(KINDS, MISSING_KINDS)

    async def has_traces(self, lab: ProcessLab, injection_id: str, kind: str, target: InstanceFacts) -> bool:
        """Check every host, because a network fault also has rules on the hosts that connect to its target."""
        return any([await lab.get_shell(host).has_timer(injection_id) for host in lab.hosts])

    def owns(self, address: str) -> bool:
        return is_process_address(address)

    def open_lab(self, lab_id: str, address: str, project: str, settings: Settings) -> ProcessLab:
        if address.startswith(LOCAL_SCHEME):
            name = address.removeprefix(LOCAL_SCHEME)  # a scratch lab name or a cluster ID
            if NAME_PATTERN.fullmatch(name):
                return ScratchLab(name)
            return LocalLab(name, project, build_tls(settings))
        return TiupLab(find_cluster_folder(address.removeprefix(TIUP_SCHEME)), settings)

    async def find_lab(self, selector: LabSelector) -> ProcessLab:
        lab = await self._choose_lab(selector.address, selector.settings)
        try:
            await lab.connect()
        except PlatformError:
            await lab.disconnect()
            raise
        return lab

    async def _choose_lab(self, address: str, settings: Settings) -> ProcessLab:
        if address.startswith(LOCAL_SCHEME):
            return await find_local_lab(address.removeprefix(LOCAL_SCHEME), build_tls(settings))
        try:
            return self.open_lab("", address, "", settings)
        except PlatformError as error:
            raise OpenError(str(error), ExitCode.USAGE) from error

    async def check_setup(self, address: str, settings: Settings) -> list[DoctorCheck]:
        lab = await self._choose_lab(address, settings)
        try:
            checks_by_host = await asyncio.gather(
                *(_check_host(lab.shells[host], lab.needs_root) for host in lab.hosts)
            )
            checks = await _check_cluster(lab)
            for host_checks in checks_by_host:
                checks += host_checks
            return checks
        finally:
            await lab.disconnect()


async def _check_cluster(lab: ProcessLab) -> list[DoctorCheck]:
    try:
        instances = await lab.list_reachable()
    except PlatformError as error:
        return [DoctorCheck("cluster", ok=False, message=str(error))]
    names = ", ".join(_describe_instance(facts) for facts in instances)
    routes, _ = await asyncio.gather(check_routes(instances), lab.wait_for_cluster_id())
    if not lab.cluster_id:
        message = f"the cluster of {names} has no known ID: {lab.id_failure}"
        return [DoctorCheck("cluster", ok=False, message=message), *routes]
    consent = "faults are allowed" if lab.is_allowed else "the console is observe-only"
    return [
        DoctorCheck("cluster", ok=True, message=f"the cluster {lab.cluster_id} has {names}"),
        *(DoctorCheck("cluster", None, note) for note in lab.list_notes()),
        *routes,
        *await check_versions(lab),
        DoctorCheck("consent", lab.is_allowed or None, consent, f"chaos-console allow {lab.cli_option}"),
    ]


def _describe_instance(facts: InstanceFacts) -> str:
    return facts.service if facts.running else f"{facts.service} ({facts.state_text})"


async def _check_host(shell: Shell, needs_root: bool) -> list[DoctorCheck]:
    """Check each host requirement. An unmet requirement fails `doctor` only if all faults depend on it."""
    checks = []
    try:
        await shell.run(":")  # a no-op, to test the connection
        for need in HOST_NEEDS:
            result = add_host_name(await check_need(shell, need), shell.host)
            checks.append(_describe_need(shell, need, result, needs_root))
            if need == "root" and not result.ok:
                break
            if need == "nftables" and result.ok and (obstacle := await find_match_obstacle(shell)):
                message = f"{shell.title} allows network faults only if it runs a single server: {obstacle}"
                checks.append(DoctorCheck("cgroup", None, message))
    except PlatformError as error:
        checks.append(DoctorCheck("ssh", ok=False, message=str(error)))
    return checks


def _describe_need(shell: Shell, need: str, availability: Availability, needs_root: bool) -> DoctorCheck:
    if availability.ok:
        return DoctorCheck(need, ok=True, message=f"{shell.title} {HOST_NEEDS[need].present}")
    if need == "root" and needs_root:
        return DoctorCheck(
            need,
            ok=False,
            message=f"{availability.reason}, so server faults are unavailable there",
            remedy=availability.remedy,
        )
    faults = ", ".join(kind.spec.kind for kind in _HOST_KINDS if need in kind.needs)
    return DoctorCheck(need, None, f"{availability.reason}, which rules out {faults}", availability.remedy)
