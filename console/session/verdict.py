"""Matches incidents with injected faults: which one a fault caused, when it began, and whether it was diagnosed."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from console.diagnose.pipeline import DiagnosedIncident
from console.model.correct_diagnosis import is_correct_diagnosis, is_usually_invisible, list_valid_components
from console.model.diagnosis import Diagnosis, DiagnosisScore
from console.model.fault import Injection, Revert
from console.model.fault_catalogue import LOAD_FAULTS, PD_WIDE_FAULTS
from console.model.incident import Finding, Incident
from console.model.ticket import identify_cause
from console.model.vocabulary import FaultWord
from console.storage import StorageError, tickets
from console.storage.leases import CONSOLE_LEASE, find_holder

from .resources import SessionResources

CLOCK_TOLERANCE_S = 1.0  # the time of an engine event may lie a little before the console's own call
ONSET_TOLERANCE_S = (
    3.0  # usage is read every two seconds: a change between two readings is dated from the first of them
)


def match_incident(zero: float, components: Collection[str] | None, incidents: Sequence[Incident]) -> Incident | None:
    """Return the incident of a fault that was injected at `zero`, by the first rule that finds one:

    1. the first incident since then at one of the `components`; at any component if they are None, for a secret fault;
    2. the first incident since then without a component;
    3. the newest older incident that the fault joined: one of its findings is at the components and was made, or made
       again, since then.

    An incident that ended without being sure is never the one."""
    candidates = [i for i in incidents if not i.flicker]
    since = [i for i in candidates if _can_be_effect(zero, i.opened, i.began)]
    for incident in since:
        if incident.components and (components is None or set(components) & set(incident.components)):
            return incident
    for incident in since:
        if not incident.components:
            return incident
    for incident in reversed(candidates):
        if any(f.component in (components or ()) and list_effect_times(zero, f) for f in incident.findings):
            return incident
    return None


def list_affected_components(injection: Injection) -> set[str] | None:
    """Return the components at which an injection may show; None for additional load and for a secret fault."""
    is_anywhere = injection.kind in LOAD_FAULTS or injection.is_hidden
    return None if is_anywhere else list_valid_components(injection.kind, injection.component)


def find_diagnosed_incident(
    injection: Injection, zero: float, diagnosed: Sequence[DiagnosedIncident]
) -> DiagnosedIncident | None:
    """Return the incident of an injection made at `zero`, with its diagnosis."""
    matched_incident = match_incident(zero, list_affected_components(injection), [j.incident for j in diagnosed])
    return next((j for j in diagnosed if j.incident is matched_incident), None)


def list_effect_times(zero: float, finding: Finding) -> list[float]:
    """Return the detection times of a finding that can be an effect of a fault injected at `zero`."""
    times = [finding.seen] if _can_be_effect(zero, finding.seen, finding.onset) else []
    return times + ([finding.again] if finding.again is not None and finding.again >= zero else [])


def _can_be_effect(zero: float, seen: float, onset: float) -> bool:
    return seen >= zero - CLOCK_TOLERANCE_S and onset >= zero - ONSET_TOLERANCE_S


async def find_earlier_start(resources: SessionResources, lab: str, incident: Incident) -> float | None:
    """Return the beginning in Unix seconds, or None.

    A ticket counts only while a console is open, which would have closed it if the incident had ended in between.

    Args:
        lab: That of the tickets.
    """
    actor = resources.actor
    db = resources.db
    if actor is None or db is None:
        return None
    opened_wall = resources.clock.wall() - resources.clock.now() / resources.clock.speed
    for injection in reversed(actor.live):
        is_there = list_valid_components(injection.kind, injection.component).intersection(incident.components)
        if is_there and injection.began_wall <= opened_wall:
            return injection.began_wall
    try:
        console = await find_holder(db, actor.lab.id, CONSOLE_LEASE)
        ongoing_tickets = await tickets.list_ongoing_tickets(db, lab, resources.clock.wall())
    except StorageError:
        return None
    if console is None or not console.alive or resources.keeps_history:
        return None
    return max((t.began_wall for t in ongoing_tickets if t.component == identify_cause(incident)[0]), default=None)


def score_diagnosis(diagnosis: Diagnosis, revert: Revert, zero: float) -> DiagnosisScore:
    """Compare a diagnosis with the injected fault.

    Args:
        zero: The time of the injection on the session clock.
    """
    return DiagnosisScore(
        kind=revert.kind,
        component=revert.component,
        is_kind_correct=is_correct_diagnosis(diagnosis.fault, revert.kind),
        is_component_correct=_is_component_correct(diagnosis, revert),
        onset_error_s=None if diagnosis.onset is None else abs(diagnosis.onset - zero),
    )


def score_injection(injection: Injection, revert: Revert, diagnosed: Sequence[DiagnosedIncident]) -> tuple[str, str]:
    """Return one line on how an injection was detected and diagnosed, and its tone."""
    if injection.called is None:
        return "", "info"
    zero = injection.called
    diagnosed_incident = find_diagnosed_incident(injection, zero, diagnosed)
    if diagnosed_incident is None:
        if is_usually_invisible(revert.kind):
            return f"{revert.kind} on {revert.component} was not detected: it usually has no visible effect", "info"
        if revert.kind == FaultWord.DNS:
            return f"dns on {revert.component} was not detected: it only affects new DNS lookups", "info"
        return f"missed: {revert.kind} on {revert.component} was not detected by any source", "warn"
    diagnosis = diagnosed_incident.diagnosis
    incident = diagnosed_incident.incident
    first = max(zero, incident.opened, min(t for f in incident.findings for t in list_effect_times(zero, f))) - zero
    correct = is_correct_diagnosis(diagnosis.fault, revert.kind) and _is_component_correct(diagnosis, revert)
    description = f"{diagnosis.fault} on {diagnosis.component}"
    if correct:
        return f"detected in {first:.1f}s, correctly diagnosed as {description}", "good"
    return f"detected in {first:.1f}s, but diagnosed as {description}", "warn"


def _is_component_correct(diagnosis: Diagnosis, revert: Revert) -> bool:
    """Return whether the component is right. Each step of a rolling restart has an incident of its own."""
    over_all = revert.kind == FaultWord.ROLLING_RESTART and diagnosis.component in revert.component.split(",")
    of_pd = revert.kind in PD_WIDE_FAULTS and diagnosis.component == "pd"
    return diagnosis.component == revert.component or of_pd or over_all
