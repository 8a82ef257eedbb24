"""Decides which incident an injected fault has caused, for the detection timer, the verdict and the tickets."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from console.diagnose.pipeline import JudgedIncident
from console.model.fault import Injection
from console.model.incident import Finding, Incident
from console.model.vocabulary import LOAD_FAULTS, list_valid_components

from .game_master import HIDDEN_NAME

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
    is_anywhere = injection.kind in LOAD_FAULTS or injection.component == HIDDEN_NAME
    return None if is_anywhere else list_valid_components(injection.kind, injection.component)


def find_judged_incident(injection: Injection, zero: float, judged: Sequence[JudgedIncident]) -> JudgedIncident | None:
    """Return the incident of an injection made at `zero`, with its diagnosis."""
    matched = match_incident(zero, list_affected_components(injection), [j.incident for j in judged])
    return next((j for j in judged if j.incident is matched), None)


def list_effect_times(zero: float, finding: Finding) -> list[float]:
    """Return the detection times of a finding that can be an effect of a fault injected at `zero`."""
    times = [finding.seen] if _can_be_effect(zero, finding.seen, finding.onset) else []
    return times + ([finding.again] if finding.again is not None and finding.again >= zero else [])


def _can_be_effect(zero: float, seen: float, onset: float) -> bool:
    return seen >= zero - CLOCK_TOLERANCE_S and onset >= zero - ONSET_TOLERANCE_S
