"""Decides which incidents belong to an injected fault, which are its side effects, and which are unrelated."""

import math
from collections.abc import Collection, Sequence

from console.model.fault import Injection
from console.model.incidents.correct_diagnosis import is_correct_diagnosis
from console.model.incidents.incident import Incident
from console.model.injections.fault_record import FaultRecord
from console.model.injections.user_command import COMMAND
from console.model.vocabulary import FaultType, Trait
from console.monitor.diagnose.confidence import SURE_CONFIDENCE
from console.monitor.diagnose.pipeline import DiagnosedIncident

from .injected_fault import InjectedFault, list_affected_components

CLOCK_TOLERANCE_S = 1.0  # a platform event can be timestamped slightly before the console's call
ONSET_TOLERANCE_S = 3.0  # usage is sampled every 2s, and a change is dated from the previous sample
MAX_RESPONSE_DELAY_S = 120.0  # how long after a fault an eviction or a snapshot is still attributed to it


def list_own_incidents(
    fault: InjectedFault, faults: Sequence[InjectedFault], diagnosed: Sequence[DiagnosedIncident]
) -> list[DiagnosedIncident]:
    """Return the incidents caused by a fault, oldest first. An incident can belong to several faults.

    Args:
        faults: All faults, including this one. They are needed because an incident that names no component is
            attributed to the latest fault that began before it.
    """
    own = list[DiagnosedIncident]()
    for each in diagnosed:
        incident = each.incident
        if incident.is_transient or is_response(incident):
            continue
        if not incident.components and _has_later_fault(fault, faults, incident):
            continue
        if any(_is_caused_by(each, injection, fault, is_first=not own) for injection in fault.injections):
            own.append(each)
    return own


def _has_later_fault(fault: InjectedFault, faults: Sequence[InjectedFault], incident: Incident) -> bool:
    active = (other for other in faults if other.ended is None or incident.began <= other.ended)
    return any(fault.began < other.began and _can_be_effect(other.began, incident) for other in active)


def _is_caused_by(diagnosed: DiagnosedIncident, injection: Injection, fault: InjectedFault, *, is_first: bool) -> bool:
    """Return whether an incident's timing and components match an injection.

    Args:
        is_first: Whether no incident has been attributed to the fault yet.
    """
    incident = diagnosed.incident
    if injection.called is None:
        return False
    if incident.ended is not None and incident.ended < injection.called - CLOCK_TOLERANCE_S:
        return False  # Its findings still record the later returns of their symptoms.
    end = fault.find_end(injection)
    if fault.is_momentary:
        end += ONSET_TOLERANCE_S
    if incident.began > end and _can_be_effect(injection.called, incident):  # the common case of a later fault
        return False
    components = list_affected_components(injection)
    # Another server's incident can include symptoms on the target, because they may be effects of its cause.
    if components and incident.components and components.isdisjoint(incident.components):
        return False
    is_correct = is_correct_diagnosis(diagnosed.diagnosis.fault, injection.kind)

    # An inferred onset can be several seconds early.
    is_found_later = is_correct and not incident.facts and injection.called <= incident.opened
    if not _can_be_effect(injection.called, incident) and not is_found_later:
        return _has_new_finding(incident, components or (), injection.called, end)

    if incident.began > end:
        return False

    # An injection with no effect must not claim a later failure whose cause the platform reported.
    is_later_fact = bool(incident.facts) and incident.began > injection.called + ONSET_TOLERANCE_S
    is_expected = is_first if injection.is_hidden or injection.kind == COMMAND else is_correct
    return is_expected or not is_later_fact


def _can_be_effect(called: float, incident: Incident) -> bool:
    return incident.opened >= called - CLOCK_TOLERANCE_S and incident.began >= called - ONSET_TOLERANCE_S


def _has_new_finding(incident: Incident, components: Collection[str], called: float, end: float) -> bool:
    """Return whether an older incident got a new finding on these components while the injection was active."""
    for finding in incident.findings:
        if finding.component not in components:
            continue
        is_new = called - CLOCK_TOLERANCE_S <= finding.seen and called - ONSET_TOLERANCE_S <= finding.onset <= end
        has_recurred = finding.again is not None and called <= finding.again <= end
        if is_new or has_recurred:
            return True
    return False


def is_response(incident: Incident) -> bool:
    """Return whether an incident is only the cluster's response to an earlier failure of the same store."""
    return bool(incident.facts) and all(finding.symptom.has(Trait.SIDE_EFFECT) for finding in incident.facts)


def is_side_effect(diagnosed: DiagnosedIncident, fault: InjectedFault, own: Sequence[DiagnosedIncident]) -> bool:
    """Return whether an incident that belongs to no fault can be a side effect of this one.

    There are two types of side effects: the cluster's reaction to the failure of a target (see `is_response`), and
    incidents that were inferred from symptoms during the fault or its recovery. An incident is unrelated if the
    platform reported it, or if it is diagnosed with high confidence on another component.
    """
    incident = diagnosed.incident
    if incident.began < fault.began - ONSET_TOLERANCE_S:
        return False

    recovered = find_latest_end([fault.ended, *(each.incident.ended for each in own)])
    is_on_target = not _list_targets(fault, own).isdisjoint(incident.components)
    if is_response(incident):
        return is_on_target and incident.began <= recovered + MAX_RESPONSE_DELAY_S
    if incident.facts or incident.began > recovered + CLOCK_TOLERANCE_S:
        return False

    diagnosis = diagnosed.diagnosis
    is_vague = diagnosis.fault == FaultType.UNKNOWN or diagnosis.confidence < SURE_CONFIDENCE
    return is_vague or is_on_target


def find_latest_end(ends: Sequence[float | None]) -> float:
    """Return the latest of these end times, or infinity if one is None because it has not been reached."""
    known_ends = [end for end in ends if end is not None]
    if len(known_ends) < len(ends):
        return math.inf
    return max(known_ends)


def list_components(record: FaultRecord) -> set[str]:
    """Return the components that a record's incidents name, not counting side effects."""
    components = set[str]()
    for each in record.incidents:
        components.update(each.incident.components)
    return components


def _list_targets(fault: InjectedFault, own: Sequence[DiagnosedIncident]) -> set[str]:
    """Return the components that a fault can affect, and those that its incidents name."""
    targets = set[str]()
    for injection in fault.injections:
        targets.update(list_affected_components(injection) or ())
    for diagnosed in own:
        targets.update(diagnosed.incident.components)
    return targets
