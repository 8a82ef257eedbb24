"""The one rule that decides whether an inferred cause is stated with confidence, or only as "most likely".

Facts from the platform or PD need no rule. Every other cause declares its conditions in its `Signature`.
"""

from __future__ import annotations

from collections.abc import Iterator

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.component_health import MAX_EVENT_DELAY_S
from console.model.health.membership import list_components
from console.model.incidents.incident import Incident

from .evidence import Evidence, list_findings
from .signatures import Clue, Signature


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


def _find_evidence_end(signature: Signature, evidence: Evidence, incident: Incident) -> float:
    """Return when the direct evidence was last seen. Other symptoms can keep an incident open for longer."""
    end = incident.began + evidence.elapsed
    proofs = (each for each in list_findings(incident, evidence.component) if each.symptom in signature.proven_by)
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
