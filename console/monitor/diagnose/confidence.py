"""The one rule that decides whether a cause is stated with confidence.

A cause is stated once it is established and its lookalikes are ruled out, by the conditions in its `Signature`. Facts
from the platform or PD are established immediately. A stated cause does not have to meet the conditions again, because
a later missed probe does not undo them. `may_replace` decides when it gives way to another.
"""

from collections.abc import Iterator

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.component_health import MAX_EVENT_DELAY_S
from console.model.health.membership import list_components
from console.model.incidents.diagnosis import Hypothesis
from console.model.incidents.incident import Finding, Incident
from console.model.vocabulary import FaultType

from .evidence import Evidence, list_findings
from .signatures import Clue, Signature

SURE_CONFIDENCE = 0.9  # a cause with this confidence is final


def is_established(signature: Signature, evidence: Evidence, incident: Incident, cluster: Cluster) -> bool:
    """Return whether a cause has direct evidence and no contradiction, and has lasted while others were healthy."""
    clues = evidence.firm_clues
    healthy_since = max([incident.began, *_list_failure_times(signature, evidence.component, cluster)])
    return (
        not clues.isdisjoint(signature.proven_by)
        and clues.isdisjoint(signature.contradicted_by)
        and _find_evidence_end(signature, evidence, incident) - healthy_since >= signature.min_duration_s
        and not _awaits_platform(evidence, incident, cluster)
    )


def find_lookalike(signature: Signature, evidence: Evidence, incident: Incident, *, is_fact: bool) -> FaultType | None:
    """Return the first fault that begins like this one, and that the evidence does not rule out yet."""
    for lookalike in signature.lookalikes:
        if is_fact and not lookalike.applies_to_facts:
            continue
        is_possible = lookalike.only_with is None or lookalike.only_with in evidence.clues
        if not is_possible or not evidence.firm_clues.isdisjoint(lookalike.ruled_out_by):
            continue
        wait_s = lookalike.shows_within_s
        if wait_s is None or _measure_unbroken_evidence(signature, evidence, incident) < wait_s:
            return lookalike.fault
    return None


def may_replace(shown: Hypothesis, best: Hypothesis, *, is_overlapped: bool) -> bool:
    """Return whether the best hypothesis of a new ranking replaces the one that is shown.

    It normally does. However, later symptoms may come from an unrelated fault, so a diagnosis that is sure, or that
    another fault overlaps, gives way only to one that is as good.
    """
    is_sure = shown.confidence >= SURE_CONFIDENCE
    if shown.fault == FaultType.UNKNOWN or not (is_sure or is_overlapped):
        return True
    if is_sure:
        return (best.fault, best.component) == (shown.fault, shown.component) and best.confidence >= SURE_CONFIDENCE
    return best.fault != FaultType.UNKNOWN and best.confidence >= shown.confidence


def _list_proofs(signature: Signature, evidence: Evidence, incident: Incident) -> list[Finding]:
    return [each for each in list_findings(incident, evidence.component) if each.symptom in signature.proven_by]


def _measure_unbroken_evidence(signature: Signature, evidence: Evidence, incident: Incident) -> float:
    """Return for how many seconds the latest occurrence of the direct evidence has lasted."""
    end = incident.began + evidence.elapsed
    proofs = _list_proofs(signature, evidence, incident)
    durations = (min(end, each.cleared or end) - (each.again or each.onset) for each in proofs)
    return max(durations, default=evidence.elapsed)


def _find_evidence_end(signature: Signature, evidence: Evidence, incident: Incident) -> float:
    """Return when the direct evidence was last seen. Other symptoms can keep an incident open for longer."""
    end = incident.began + evidence.elapsed
    proofs = _list_proofs(signature, evidence, incident)
    return min(end, max((each.cleared or end for each in proofs), default=end))


def _list_failure_times(signature: Signature, target: str, cluster: Cluster) -> Iterator[float]:
    """Yield when each server that must be healthy last missed a probe. For PD, a leader change counts too."""
    servers = {
        "target": [target],
        "pd": list_components(cluster, Role.PD),
        "other-stores": [name for name in cluster.stores if name != target],
    }
    yield from (cluster.get_port_probe(name).missed_at or 0.0 for key in signature.healthy for name in servers[key])
    if "pd" in signature.healthy:
        yield from (cluster.leader_changed or 0.0, cluster.pd_resumed or 0.0)


def _awaits_platform(evidence: Evidence, incident: Incident, cluster: Cluster) -> bool:
    """Return whether the platform may be about to report an exit, which would replace any inferred cause."""
    instance = cluster.instances.get(evidence.component)
    if instance is not None and instance.state == "exited":
        return True
    is_polled = not cluster.sparse and not cluster.traits.is_proxied  # Kubernetes lists its pods only on a change.
    is_outdated = is_polled and cluster.listed_at < incident.began + MAX_EVENT_DELAY_S
    return is_outdated and Clue.ALIVE_BUT_REFUSED in evidence.clues
