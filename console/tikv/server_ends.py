"""Classifies server exits using crash logs and incident findings."""

from collections.abc import Iterable, Iterator

from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES
from console.model.crash import Crash, CrashLog, EndReason
from console.model.fault_types import FAULTS
from console.model.incidents.incident import Finding, Incident
from console.model.vocabulary import FaultType, Symptom

from .names import find_role

_SILENT_ENDS = (EndReason.SILENT, EndReason.EXITED, EndReason.REMOVED)


def is_silent_end(finding: Finding) -> bool:
    """Return whether a finding reports an exit with no exit code or log message, which could be a kill or a crash."""
    return finding.symptom is Symptom.EXITED and finding.fault is FaultType.KILL and finding.other in _SILENT_ENDS


def list_seen_crashes(cluster: Cluster, incidents: Iterable[Incident]) -> list[Crash]:
    """Return all crashes confirmed by a crash log or an exit code, oldest first."""
    by_code = [
        Crash(component, t, CrashLog(f"it {end.other}"))
        for component, t, end in list_unlogged_exits(cluster, incidents)
        if end.fault is FaultType.CRASH
    ]
    return sorted([*cluster.crashes, *by_code], key=lambda crash: crash.t)


def list_possible_crashes(cluster: Cluster, incidents: Iterable[Incident]) -> list[str]:
    """Return the servers that exited without an exit code or log message, and so may have crashed."""
    ends = list_unlogged_exits(cluster, incidents)
    return list(dict.fromkeys(component for component, _, end in ends if is_silent_end(end)))


def is_ending_fault(kind: str) -> bool:
    """Return whether a fault type terminates processes."""
    if kind not in FAULTS:
        return False
    fault = FAULTS[kind]
    return fault.ends_process or fault.destroys_data


def list_unlogged_exits(cluster: Cluster, incidents: Iterable[Incident]) -> Iterator[tuple[str, float, Finding]]:
    """Yield the component, time and finding of each server exit that left no crash log."""
    for incident in incidents:
        reported_components = {f.component for f in incident.findings if f.symptom is Symptom.CRASHED}
        for end in incident.facts:
            if end.symptom is not Symptom.EXITED or end.component is None or end.component in reported_components:
                continue
            if find_role(cluster, end.component) in SERVER_ROLES:
                # A recurring finding has the name and exit code of its latest occurrence.
                yield end.component, end.onset if end.again is None else end.again, end
