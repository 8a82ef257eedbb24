"""Diagnoses a quorum loss that took several failures. `rules.py` covers the servers that failed together."""

from __future__ import annotations

from collections.abc import Iterable

from console.model.cluster import Cluster
from console.model.component import natural_sort_key
from console.model.health.cluster_level import find_lost_majority
from console.model.health.component_health import Condition, evaluate_components
from console.model.incidents.diagnosis import Hypothesis
from console.model.incidents.incident import Incident
from console.model.vocabulary import FaultType, Symptom
from console.monitor.detect.fusion_rules import AFTERMATH_S
from console.monitor.detect.symptoms import MOMENT_S
from console.util.formatting import join_words
from console.util.structs import replace

from .rules import MAX_HYPOTHESES, build_quorum_loss
from .severity import MIN_CERTAIN_CONFIDENCE


def lead_with_quorum_loss(
    hypotheses: tuple[Hypothesis, ...], incident: Incident, incidents: Iterable[Incident], cluster: Cluster
) -> tuple[Hypothesis, ...]:
    """Put a quorum loss first if this incident is the last of the failures that have caused it.

    The earlier incidents keep their own diagnoses.
    """
    role = find_lost_majority(cluster) if incident.is_confirmed and incident.cause_ended is None else None
    if role is None or hypotheses[0].fault == FaultType.QUORUM_LOSS:
        return hypotheses
    if any(each.active and each.symptom is Symptom.PATCHY for each in incident.findings):
        return hypotheses  # A server that responds now and then still votes.
    voters = evaluate_components(cluster, role)
    lost = {health.name for health in voters if health.condition is Condition.LOST}
    failures = [each for each in incidents if each.cause_ended is None and not lost.isdisjoint(each.components)]
    failures = [each for each in failures if not _has_returned(each, cluster)]
    failures.sort(key=lambda each: each.began)
    if len(failures) < 2 or failures[-1].id != incident.id:
        return hypotheses

    best = hypotheses[0]
    confidence = max(best.confidence, MIN_CERTAIN_CONFIDENCE)  # It is observed, even if its cause is uncertain.
    quorum_loss = build_quorum_loss(role, len(lost), len(voters), confidence, best.supporting)
    quorum_loss = replace(quorum_loss, locations=tuple(dict.fromkeys(map(_name_location, failures))))
    individual = hypotheses[1:] if len(incident.components) > 1 else hypotheses[:1]
    return (quorum_loss, *individual)[:MAX_HYPOTHESES]


def has_outlasted_quorum_loss(incident: Incident, incidents: Iterable[Incident], cluster: Cluster) -> bool:
    """Return whether the earlier failures are long over, or barely overlapped this one, which continues."""
    if incident.cause_ended is not None or find_lost_majority(cluster) is not None:
        return False
    ends = (each.cause_ended or cluster.t for each in incidents if each.began < incident.began)
    returned_at = max(ends, default=incident.began)
    return returned_at - incident.began <= MOMENT_S or cluster.t - returned_at > AFTERMATH_S


def _has_returned(incident: Incident, cluster: Cluster) -> bool:
    """Return whether its servers respond again, which PD reports only with their next heartbeat."""
    probes = map(cluster.get_port_probe, incident.components)
    return all(probe.reach.answered and (probe.missed_at or 0.0) > incident.began for probe in probes)


def _name_location(incident: Incident) -> str:
    if incident.domain is not None:
        return incident.domain.title
    return join_words(sorted(incident.components, key=natural_sort_key))
