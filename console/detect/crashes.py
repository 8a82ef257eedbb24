"""Finds server exits that no injected fault explains. Any such crash fails an experiment or consistency check."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from console.model.cluster import Cluster
from console.model.crash import CRASH_SIGNALS, Crash, CrashLog, EndReason
from console.model.fault import Injection
from console.model.fault_catalogue import FAULTS
from console.model.incident import Finding, Incident
from console.model.vocabulary import FaultWord, Symptom
from console.tikv.server_ends import list_wordless_ends

from .symptoms import MOMENT_S, ORDERLY_ENDS

ALL_SERVERS = "*"


class OrderedEnd(NamedTuple):
    """A time window in which a fault is expected to terminate a component's process."""

    component: str
    since: float
    until: float
    revert_began: float = math.inf  # a process started after this time is not expected to exit
    expected_crashes: tuple[str, ...] = ()  # if set, only crashes with one of these messages are expected


def list_ordered_ends(injection: Injection, since: float, until: float = math.inf) -> list[OrderedEnd]:
    """Return the exit windows for an injection, or an empty list if the fault leaves processes running."""
    fault = FAULTS.get(injection.kind)
    if fault is None:
        return []
    if fault.destroys_data:
        return [OrderedEnd(ALL_SERVERS, since, until)]
    if not fault.ends_process and not fault.expected_crashes:
        return []
    return [
        OrderedEnd(target.service, since, until, expected_crashes=fault.expected_crashes)
        for target in injection.targets
    ]


def list_crashes(
    cluster: Cluster,
    incidents: Iterable[Incident],
    since: float,
    ordered_ends: Sequence[OrderedEnd],
    *,
    allows_kills: bool,
) -> tuple[Crash, ...]:
    """Return the unexpected crashes from `since` onward, oldest first.

    An exit with a crash log counts unless a fault expects that message, as with a hung disk. An exit without a log
    counts if it is outside `ordered_ends`, or was caused by a crash signal such as SIGSEGV.

    Args:
        allows_kills: Treat a SIGKILL of unknown origin as a manually injected fault instead of a crash.
    """
    self_ends = [end for end in ordered_ends if end.expected_crashes]
    ordered_ends = [end for end in ordered_ends if not end.expected_crashes]
    crashes = [crash for crash in cluster.crashes if crash.t >= since and not _is_expected(crash, self_ends)]
    for component, t, end in list_wordless_ends(cluster, incidents):
        if t < since or end.fault in ORDERLY_ENDS or (allows_kills and end.fault is FaultWord.KILL):
            continue
        if end.value in CRASH_SIGNALS or not _is_ordered(component, t, ordered_ends, cluster):
            crashes.append(Crash(component, t, CrashLog(_describe_exit_without_log(end))))
    return tuple(sorted(crashes, key=lambda crash: crash.t))


def _is_expected(crash: Crash, self_ends: Sequence[OrderedEnd]) -> bool:
    return any(
        end.component == crash.component
        and end.since <= crash.t <= end.until + MOMENT_S
        and any(message in crash.log.message for message in end.expected_crashes)
        for end in self_ends
    )


def _is_ordered(component: str, t: float, ordered_ends: Sequence[OrderedEnd], cluster: Cluster) -> bool:
    starts = (e.t for e in cluster.events if e.service == component and e.action == "start" and e.t < t)
    started = max(starts, default=-math.inf)
    return any(
        end.component in (component, ALL_SERVERS)
        and end.since - MOMENT_S <= t <= end.until
        and started < end.revert_began
        for end in ordered_ends
    )


def _describe_exit_without_log(end: Finding) -> str:
    if end.fault is FaultWord.MEMORY:
        return "it was OOM-killed"
    return f"it {EndReason.find_label(end.other)}, not caused by an injected fault"


def list_incident_crashes(incident: Incident, cluster: Cluster) -> list[Crash]:
    """Return the crashes with a crash log that belong to an incident."""
    crashes = []
    for finding in incident.findings:
        if finding.symptom is Symptom.CRASHED:
            latest = finding.again or finding.seen
            crashes += [
                c for c in cluster.crashes if c.component == finding.component and finding.onset <= c.t <= latest
            ]
    return crashes
