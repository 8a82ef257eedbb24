"""Rates the severity of a diagnosed incident by its impact on clients and data."""

from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.fault_types import LOAD_FAULTS
from console.model.health.cluster_level import is_host_busy
from console.model.impact_periods import Source
from console.model.incidents.diagnosis import MIN_STATED_CONFIDENCE, Hypothesis
from console.model.incidents.incident import Incident
from console.model.vocabulary import FaultType, Symptom, Trait
from console.monitor.detect.symptoms import MOMENT_S, SYMPTOMS, EvidenceStrength

from .rules import is_stop_unsettled


def evaluate_severity(
    best_hypothesis: Hypothesis, incident: Incident, cluster: Cluster, impact: ImpactSummary, baseline: str
) -> str:
    """Return the severity based on the impact on clients and data.

    Args:
        baseline: The fault type's default severity, used if client impact was not measured.
    """
    is_stalled = incident.ended is None and any(each.symptom is Symptom.STALLED for each in incident.findings)
    if is_stalled and cluster.workload.outages.ongoing is not None:  # even if it began under another incident
        return "critical"
    if any(each.symptom is Symptom.APP_DOWN for each in incident.findings):
        return "critical"
    if _is_harmless(best_hypothesis, incident, cluster):
        return "info"
    if best_hypothesis.fault in (FaultType.INCONSISTENCY, FaultType.QUORUM_LOSS):
        return "critical"
    if impact.stalled_s:
        has_stall_symptom = any(finding.symptom.has(Trait.STALL) for finding in incident.findings)
        if has_stall_symptom or impact.source is Source.TIDB:
            return "critical"
    if any(finding.is_strong and finding.symptom.has(Trait.CLIENT_IMPACT) for finding in incident.findings):
        return "warning"

    # With no sign of client impact, a fault stays critical only if the impact could not be measured.
    is_too_early = cluster.t - incident.began < MOMENT_S and not incident.began_before_session
    is_unmeasured = impact.stalled_s is None and not is_too_early
    if baseline == "critical" and not is_unmeasured:
        return "warning"
    return baseline


def _is_harmless(best_hypothesis: Hypothesis, incident: Incident, cluster: Cluster) -> bool:
    """Return whether an incident needs no attention.

    This covers an unconfirmed symptom, a stop that may be a restart, extra load with no client impact, and unexplained
    slowness on a busy host.
    """
    if not incident.is_confirmed:
        return True
    has_client_symptom = any(finding.symptom.has(Trait.CLIENT_IMPACT) for finding in incident.findings)
    if best_hypothesis.fault in LOAD_FAULTS and not has_client_symptom:
        return True
    if is_stop_unsettled(incident, cluster.t):
        return True

    strong_symptoms = {finding.symptom for finding in incident.findings if finding.is_strong}
    for symptom in strong_symptoms:
        is_mere_slowness = SYMPTOMS[symptom].strength is EvidenceStrength.SHARED_EFFECT and not symptom.has(Trait.STALL)
        if not is_mere_slowness or symptom.has(Trait.SQL):
            return False
    is_uncertain = best_hypothesis.symptom_confidence < MIN_STATED_CONFIDENCE
    is_unexplained = best_hypothesis.fault == FaultType.UNKNOWN or is_uncertain
    return is_unexplained and is_host_busy(cluster)
