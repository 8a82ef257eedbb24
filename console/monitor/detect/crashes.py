"""Finds server exits that no injected fault explains. Any such crash fails an experiment or consistency check."""

import math
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from console.model.cluster import Cluster
from console.model.crash import CRASH_SIGNALS, Crash, CrashLog, EndReason
from console.model.fault import Injection
from console.model.fault_types import FAULTS
from console.model.incidents.incident import Finding, Incident
from console.model.vocabulary import FaultType, Symptom
from console.tikv.server_ends import list_unlogged_exits

from .symptoms import MOMENT_S, ORDERLY_ENDS, is_failure_code

ALL_SERVERS = "*"


class ExpectedExit(NamedTuple):
    """A time window in which a fault is expected to terminate a component's process."""

    component: str
    since: float
    until: float
    revert_began: float = math.inf  # a process started after this time is not expected to exit
    expected_crashes: tuple[str, ...] = ()  # if set, only crashes with one of these messages are expected
    allows_failures: bool = True  # if False, an OOM kill or an exit with an error code is not expected


def list_expected_exits(injection: Injection, since: float, until: float = math.inf) -> list[ExpectedExit]:
    """Return the time windows in which an injection is expected to make server processes exit.

    The list is empty if the fault leaves processes running.
    """
    fault = FAULTS.get(injection.kind)
    if fault is None:
        return []
    if fault.destroys_data:
        return [ExpectedExit(ALL_SERVERS, since, until)]
    if not fault.ends_process and not fault.expected_crashes:
        return []
    return [
        ExpectedExit(target.service, since, until, expected_crashes=fault.expected_crashes)
        for target in injection.targets
    ]


def list_crashes(
    cluster: Cluster,
    incidents: Iterable[Incident],
    since: float,
    expected_exits: Sequence[ExpectedExit],
    *,
    allows_kills: bool,
) -> tuple[Crash, ...]:
    """Return the unexpected crashes from `since` onward, oldest first.

    An exit with a crash log counts unless a fault expects that message, as with a hung disk. An exit without a log
    counts if it is outside `expected_exits`, or was caused by a crash signal such as SIGSEGV.

    Args:
        allows_kills: Treat a SIGKILL of unknown origin as a manually injected fault instead of a crash.
    """
    crash_windows = [window for window in expected_exits if window.expected_crashes]
    exit_windows = [window for window in expected_exits if not window.expected_crashes]

    crashes = [crash for crash in cluster.crashes if crash.t >= since and not _is_expected_crash(crash, crash_windows)]
    for component, t, end in list_unlogged_exits(cluster, incidents):
        if t < since or end.fault in ORDERLY_ENDS:
            continue
        if allows_kills and end.fault is FaultType.KILL:
            continue
        has_failed = end.fault is FaultType.MEMORY or is_failure_code(end.value)
        windows = [window for window in exit_windows if window.allows_failures or not has_failed]
        if end.value in CRASH_SIGNALS or not _is_expected_exit(component, t, windows, cluster):
            crashes.append(Crash(component, t, CrashLog(_describe_exit_without_log(end))))
    return tuple(sorted(crashes, key=lambda crash: crash.t))


def _is_expected_crash(crash: Crash, windows: Sequence[ExpectedExit]) -> bool:
    for window in windows:
        is_in_window = window.component == crash.component and window.since <= crash.t <= window.until + MOMENT_S
        if is_in_window and any(message in crash.log.message for message in window.expected_crashes):
            return True
    return False


def _is_expected_exit(component: str, t: float, windows: Sequence[ExpectedExit], cluster: Cluster) -> bool:
    started_at = -math.inf
    for event in cluster.events:
        if event.service == component and event.action == "start" and event.t < t:
            started_at = max(started_at, event.t)

    for window in windows:
        is_in_window = window.component in (component, ALL_SERVERS) and window.since - MOMENT_S <= t <= window.until
        if is_in_window and started_at < window.revert_began:
            return True
    return False


def _describe_exit_without_log(end: Finding) -> str:
    if end.fault is FaultType.MEMORY:
        return "it was OOM-killed"
    return f"it {EndReason.find_label(end.other)}, not caused by an injected fault"


def list_incident_crashes(incident: Incident, cluster: Cluster) -> list[Crash]:
    """Return the crashes with a crash log that belong to an incident."""
    crashes = []
    for finding in incident.findings:
        if finding.symptom is not Symptom.CRASHED:
            continue
        last_seen = finding.again or finding.seen
        for crash in cluster.crashes:
            if crash.component == finding.component and finding.onset <= crash.t <= last_seen:
                crashes.append(crash)
    return crashes
