"""Diagnoses a quorum loss, whether its servers failed together or one after another."""

from collections.abc import Iterable
from itertools import chain

from console.model.cluster import Cluster
from console.model.component import VOTING_ROLES, Role, natural_sort_key
from console.model.health.cluster_level import find_lost_majority
from console.model.health.component_health import ComponentHealth, Condition, evaluate_components
from console.model.health.quorum import count_tolerated_losses
from console.model.incidents.diagnosis import MIN_STATED_CONFIDENCE, Hypothesis
from console.model.incidents.incident import Incident
from console.model.vocabulary import FaultType, Symptom
from console.monitor.detect.fusion_rules import AFTERMATH_S
from console.monitor.detect.symptoms import MOMENT_S
from console.util.formatting import join_words

from .evidence import list_findings
from .rules import MAX_HYPOTHESES, OUTAGE_FAULTS
from .signatures import load_signatures


def lead_with_quorum_loss(
    hypotheses: tuple[Hypothesis, ...], incident: Incident, incidents: Iterable[Incident], cluster: Cluster
) -> tuple[Hypothesis, ...]:
    """Put a quorum loss first if this incident is the last of the failures that have caused it.

    The earlier incidents keep their own diagnoses.
    """
    best = hypotheses[0]
    if best.fault == FaultType.QUORUM_LOSS or not (incident.is_confirmed or incident.facts):
        return hypotheses
    earlier = [each for each in incidents if each.began < incident.began and _is_ongoing(each, cluster)]
    for role in reversed(VOTING_ROLES):  # stores before PD, as in the header
        voters = evaluate_components(cluster, role)
        lost = {health.name for health in voters if health.condition is Condition.LOST}
        down = {health.name for health in voters if _is_down(health, incident, best)}
        failures = [each for each in earlier if down and incident.cause_ended is None and lost & {*each.components}]
        if failures:  # Separate failures must overlap.
            down = lost.intersection(chain(down, *(each.components for each in failures)))
        # Replica placement is unknown here, so it takes a majority of the stores.
        tolerated = count_tolerated_losses(len(voters)) if role is Role.PD else len(voters) // 2
        if len(down) <= max(tolerated, 1):  # A sole server keeps its own diagnosis.
            continue
        failures.sort(key=lambda each: each.began)
        quorum_loss = Hypothesis(
            FaultType.QUORUM_LOSS,
            role.traits.family,
            max(best.symptom_confidence, MIN_STATED_CONFIDENCE),  # It is observed, even if its cause is uncertain.
            supporting=(f"{len(down)} of {len(voters)} are down", *best.supporting),
            test=load_signatures()[FaultType.QUORUM_LOSS].confirm,
            locations=tuple(dict.fromkeys(map(_name_location, (*failures, incident)))) if failures else (),
        )
        individual = hypotheses[1:] if len(incident.components) > 1 else hypotheses[:1]
        return (quorum_loss, *individual)[:MAX_HYPOTHESES]
    return hypotheses


def _is_down(health: ComponentHealth, incident: Incident, cause: Hypothesis) -> bool:
    """Return whether an incident has taken a server out of its quorum, and not just out of the console's reach."""
    if health.name not in incident.components:
        return False
    findings = [each for each in list_findings(incident, health.name) if each.component]
    if cause.fault in OUTAGE_FAULTS:
        return any(each.is_fact or (each.active and each.is_strong and health.doubt is None) for each in findings)
    is_patchy = any(each.active and each.symptom is Symptom.PATCHY for each in findings)  # It still votes.
    return health.condition is Condition.LOST and incident.cause_ended is None and not is_patchy


def has_outlasted_quorum_loss(incident: Incident, incidents: Iterable[Incident], cluster: Cluster) -> bool:
    """Return whether the earlier failures are long over, or barely overlapped this one, which continues."""
    if incident.cause_ended is not None or find_lost_majority(cluster) is not None:
        return False
    ends = (each.cause_ended or cluster.t for each in incidents if each.began < incident.began)
    returned_at = max(ends, default=incident.began)
    return returned_at - incident.began <= MOMENT_S or cluster.t - returned_at > AFTERMATH_S


def _is_ongoing(incident: Incident, cluster: Cluster) -> bool:
    """Return False once its servers respond again, which PD reports only with their next heartbeat."""
    probes = map(cluster.get_port_probe, incident.components)
    has_returned = all(probe.reach.answered and (probe.missed_at or 0.0) > incident.began for probe in probes)
    return incident.cause_ended is None and not has_returned


def _name_location(incident: Incident) -> str:
    if incident.domain is not None:
        return incident.domain.title
    return join_words(sorted(incident.components, key=natural_sort_key))
