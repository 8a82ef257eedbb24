"""How the servers of a cluster have ended, as their crash logs and the findings of incidents tell it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES
from console.model.crash import Crash, CrashLog, EndReason
from console.model.fault_catalogue import FAULTS
from console.model.incident import Finding, Incident
from console.model.vocabulary import FaultWord, Symptom

from .names import find_role


def is_silent_end(finding: Finding) -> bool:
    """Return whether a process has ended of which neither the system nor its log tells how: a kill, or a crash."""
    return finding.symptom is Symptom.EXITED and finding.fault is FaultWord.KILL and finding.other == EndReason.SILENT


def list_seen_crashes(cluster: Cluster, incidents: Iterable[Incident]) -> list[Crash]:
    """Return every crash that a crash log or an exit code show, oldest first."""
    by_code = [
        Crash(component, t, CrashLog(f"it {end.other}"))
        for component, t, end in list_wordless_ends(cluster, incidents)
        if end.fault is FaultWord.CRASH
    ]
    return sorted([*cluster.crashes, *by_code], key=lambda crash: crash.t)


def list_possible_crashes(cluster: Cluster, incidents: Iterable[Incident]) -> list[str]:
    """Return the servers that have ended without a shutdown, and of which nothing tells how."""
    ends = list_wordless_ends(cluster, incidents)
    return list(dict.fromkeys(component for component, _, end in ends if is_silent_end(end)))


def is_ending_fault(kind: str) -> bool:
    """Return whether a kind of fault ends processes."""
    return kind in FAULTS and (FAULTS[kind].ends_process or FAULTS[kind].destroys_data)


def list_wordless_ends(cluster: Cluster, incidents: Iterable[Incident]) -> Iterator[tuple[str, float, Finding]]:
    """Yield the component, the time and the finding of each end of a server that left no crash log."""
    for incident in incidents:
        reported_components = {f.component for f in incident.findings if f.symptom is Symptom.CRASHED}
        for end in incident.facts:
            if end.symptom is not Symptom.EXITED or end.component is None or end.component in reported_components:
                continue
            if find_role(cluster, end.component) in SERVER_ROLES:
                # A finding that came again has the name and the exit code of its latest time.
                yield end.component, end.onset if end.again is None else end.again, end
