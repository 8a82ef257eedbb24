"""Combines detection and rule-based diagnosis into the pipeline that sessions, `replay` and the evaluation use."""

import math

from msgspec import Struct

from console.model.clients.client_impact import ClientImpact
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.component import ROLE_BY_FAMILY, Role
from console.model.health.cluster_level import find_lost_majority
from console.model.health.membership import list_components
from console.model.impact_periods import ImpactType
from console.model.incidents.diagnosis import SEVERITIES, Diagnosis, Hypothesis
from console.model.incidents.incident import Incident
from console.model.observation import Observation
from console.model.servers.pd_endpoint import PdEndpoint
from console.model.vocabulary import FaultType, Trait
from console.monitor.detect import Detection
from console.monitor.impact.attribution import FaultSpan, is_settled, summarize_faults
from console.monitor.impact.measurement import ImpactLog, affects_clients, is_workload_replaced
from console.util.structs import replace

from .confidence import may_replace
from .narrative import diagnose
from .quorum_loss import has_outlasted_quorum_loss, lead_with_quorum_loss
from .rules import rank_hypotheses
from .sql.diagnosis import apply_explanation, choose_explanation


class DiagnosedIncident(Struct, frozen=True):
    """An incident with its current rule-based diagnosis and client impact."""

    incident: Incident
    diagnosis: Diagnosis
    impact: ImpactSummary = ImpactSummary()


IMPACT_LOG_PERIOD_S = 60.0  # between measurements with no incident, well before the cluster discards samples
EVALUATION_PERIOD_S = 1.0  # maximum time between evaluations while a diagnosis can still change
CROWD_SIZE = 50  # above this many open incidents, unchanged ones are rediagnosed less often


def rank_impact(diagnosed_incident: DiagnosedIncident) -> tuple[bool, bool]:
    """Return whether an incident is causing an outage now, and whether it is causing any client impact."""
    ongoing = {period.type for period in diagnosed_incident.impact.all_periods if period.is_ongoing}
    return ImpactType.STALLED in ongoing or ImpactType.BLOCKED in ongoing, bool(ongoing)


def rank_incident(
    diagnosed_incident: DiagnosedIncident,
) -> tuple[bool, bool, bool, tuple[bool, bool], bool, int, float]:
    """Return a sort key that ranks more important incidents higher.

    Incidents are compared by whether they are open, are confirmed, and have an active cause, in that order, and then by
    measured client impact, client symptoms, severity and confidence.
    """
    incident = diagnosed_incident.incident
    diagnosis = diagnosed_incident.diagnosis
    active_symptoms = [finding.symptom for finding in incident.findings if finding.cleared is None]
    has_client_impact = any(symptom.has(Trait.CLIENT_IMPACT) for symptom in active_symptoms)
    return (
        incident.ended is None,
        incident.is_confirmed,
        incident.cause_ended is None,
        rank_impact(diagnosed_incident),
        has_client_impact,
        SEVERITIES.index(diagnosis.severity),
        diagnosis.confidence,
    )


def can_displace(diagnosed_incident: DiagnosedIncident, shown_incident: DiagnosedIncident | None) -> bool:
    """Return whether an incident's diagnosis can replace the one being displayed.

    An incident that is only suspected can replace a confirmed incident only if the confirmed one has ended and the
    suspected one has an identified fault type.
    """
    if shown_incident is None or not _is_suspicion(diagnosed_incident) or _is_suspicion(shown_incident):
        return True
    return shown_incident.incident.ended is not None and diagnosed_incident.diagnosis.fault != FaultType.UNKNOWN


def _is_suspicion(diagnosed_incident: DiagnosedIncident) -> bool:
    """Return whether an incident is unconfirmed, or is both undiagnosed and harmless."""
    if not diagnosed_incident.incident.is_confirmed:
        return True
    diagnosis = diagnosed_incident.diagnosis
    return diagnosis.fault == FaultType.UNKNOWN and diagnosis.severity == "info"


class DiagnosisPipeline:
    """Turns observations into a cluster snapshot and diagnosed incidents.

    Each live session, replay or evaluation creates its own. It takes the time from its input, so the same observations
    give the same result. An incident is diagnosed again whenever it changes::

        pipeline = DiagnosisPipeline()
        for observation in observations:
            pipeline.feed(observation)
        faults = [each.diagnosis.fault for each in pipeline.diagnosed]
    """

    def __init__(self, *, blind: bool = False, sparse: bool = False) -> None:
        self.detection = Detection(blind=blind, sparse=sparse)
        self.impact_log = ImpactLog()
        self._diagnosed_incidents: dict[str, DiagnosedIncident] = {}
        self._open_count = 0  # as of the last evaluation
        self._unsettled = set[str]()  # incidents that have ended, but whose client impact can still change
        self._measured_at = 0.0
        self._evaluated_at = -1.0
        self._all_evaluated_at = -1.0  # when unchanged open incidents were last rediagnosed
        self._spans: list[FaultSpan] = []
        self._span_inputs: object = None
        self._known_starts: dict[str, float] = {}
        self._last_samples: tuple[object, ...] = ()  # identifies the client samples of the last evaluation

    @property
    def cluster(self) -> Cluster:
        return self.detection.cluster

    @property
    def diagnosed(self) -> tuple[DiagnosedIncident, ...]:
        """All incidents with their diagnoses, oldest first."""
        return tuple(self._diagnosed_incidents.values())

    def measure_impact(self) -> ClientImpact:
        """Return the client impact since the first observation."""
        self._measured_at = self.cluster.t
        return self.impact_log.update(self.cluster, self.detection.incidents)

    def feed(self, obs: Observation) -> bool:
        """Process one observation; return whether an incident or its diagnosis changed."""
        before = self.detection.cluster
        has_changed = self.detection.feed(obs)
        if is_workload_replaced(before, self.detection.cluster):
            self.impact_log.update(before, self.detection.incidents)
        return self._evaluate_incidents(has_changed)

    def advance(self, t: float) -> bool:
        """Advance time to `t`, and return whether an incident or its diagnosis changed."""
        has_changed = self.detection.advance(t)
        return self._evaluate_incidents(has_changed)

    def set_pd_endpoint(self, endpoint: PdEndpoint) -> None:
        """Set the endpoint that the commands in later diagnoses use."""
        if endpoint != self.cluster.pd_endpoint:
            self.detection.cluster = replace(self.cluster, pd_endpoint=endpoint)

    def set_known_start(self, incident: str, t: float) -> None:
        """Set the start time of an incident that predates the session. `t` is negative."""
        self._known_starts[incident] = t
        self._evaluate_incidents(changed=True)

    def _evaluate_incidents(self, changed: bool) -> bool:
        """Update the diagnoses if an incident changed or an update is due. Return whether anything changed."""
        cluster = self.detection.cluster
        now = cluster.t
        # Reevaluate on each new interval or read round, so that open incidents match the header.
        samples = (cluster.workload.last_summary, *cluster.reads.rounds[-1:])
        is_due = now - self._evaluated_at >= EVALUATION_PERIOD_S or samples != self._last_samples
        needs_refresh = is_due and bool(self._open_count or self._unsettled)
        if not changed and not needs_refresh:
            if now - self._measured_at >= IMPACT_LOG_PERIOD_S:
                self.measure_impact()
            return False

        self._evaluated_at = now
        self._last_samples = samples
        has_changed = self._drop_merged_incidents()
        has_changed |= self._update_diagnoses()
        self._open_count = sum(each.incident.ended is None for each in self._diagnosed_incidents.values())
        return has_changed

    def _drop_merged_incidents(self) -> bool:
        """Drop the incidents that were merged into another one, and return whether there were any."""
        current_ids = {incident.id for incident in self.detection.incidents}
        merged_ids = [incident_id for incident_id in self._diagnosed_incidents if incident_id not in current_ids]
        for merged_id in merged_ids:
            del self._diagnosed_incidents[merged_id]
        return bool(merged_ids)

    def _update_diagnoses(self) -> bool:
        """Diagnose new, changed and open incidents, and return whether an incident or its diagnosis changed."""
        # With many open incidents, rediagnose unchanged ones less often to save CPU time.
        elapsed_s = self.cluster.t - self._all_evaluated_at
        is_full_pass = elapsed_s >= self._open_count / CROWD_SIZE or self._open_count <= CROWD_SIZE
        if is_full_pass:
            self._all_evaluated_at = self.cluster.t

        has_changed = False
        impacts = self._summarize_impacts()
        for incident in self.detection.incidents:
            previous = self._diagnosed_incidents.get(incident.id)
            impact = impacts[incident.id]
            is_open_and_due = incident.ended is None and is_full_pass
            if previous is None or previous.incident is not incident or is_open_and_due:
                hypotheses = self._rank_hypotheses(incident, previous)
                hypotheses = lead_with_quorum_loss(hypotheses, incident, self.detection.incidents, self.cluster)
            elif incident.ended is not None and impact != previous.impact:
                hypotheses = previous.diagnosis.fault_hypotheses  # only the client impact needs rewording
            else:
                continue
            start = self._known_starts.get(incident.id)
            diagnosis = diagnose(incident, self.cluster, hypotheses, known_start=start, impact=impact)
            previous_explanation = None if previous is None else previous.diagnosis.sql
            explanation = choose_explanation(incident, self.cluster, hypotheses[0], previous_explanation)
            diagnosis = apply_explanation(diagnosis, explanation, incident, impact)
            has_changed |= previous is None or (incident, diagnosis) != (previous.incident, previous.diagnosis)
            self._diagnosed_incidents[incident.id] = DiagnosedIncident(incident, diagnosis, impact)
        return has_changed

    def _summarize_impacts(self) -> dict[str, ImpactSummary]:
        """Return the client impact of each incident, and record which ones can still change."""
        now = self.cluster.t
        impact = self.measure_impact()
        pd_members = set(list_components(self.cluster, Role.PD))
        if (self.detection.incidents, pd_members) != self._span_inputs:
            self._span_inputs = self.detection.incidents, pd_members
            self._spans = [_build_span(incident, pd_members) for incident in self.detection.incidents]
        spans = self._spans
        summaries = dict[str, ImpactSummary]()
        for span in spans:
            previous = self._diagnosed_incidents.get(span.key)
            if previous is not None and is_settled(previous.impact, span, impact):
                summaries[span.key] = previous.impact
        unsettled = [span for span in spans if span.key not in summaries]
        self._unsettled = {span.key for span in unsettled if span.ended <= now}
        return summaries | summarize_faults(impact, unsettled, rivals=spans)

    def _rank_hypotheses(self, incident: Incident, previous_result: DiagnosedIncident | None) -> tuple[Hypothesis, ...]:
        """Rank an incident's hypotheses again, or keep the previous ranking.

        The cluster's later state may reflect unrelated faults. An inferred diagnosis is therefore kept if its cause has
        ended and there is no new evidence. Otherwise `may_replace` decides. A quorum loss remains the diagnosis after
        quorum is back, unless this failure has outlasted it.
        """
        if previous_result is not None and any(each.locations for each in previous_result.diagnosis.hypotheses):
            roles = (Role.STORE, ROLE_BY_FAMILY.get(previous_result.diagnosis.component, Role.STORE))
            is_current = incident.cause_ended is None and find_lost_majority(self.cluster) in roles
            is_kept = not is_current or self._has_later_overlap(incident)
            if is_kept and not has_outlasted_quorum_loss(incident, self.detection.incidents, self.cluster):
                return previous_result.diagnosis.hypotheses
            previous_result = None
        if previous_result is None or incident.facts or previous_result.incident.components != incident.components:
            return rank_hypotheses(incident, self.cluster, blind=self.detection.blind)

        before = previous_result.diagnosis
        if before.sql is not None:
            return rank_hypotheses(incident, self.cluster, blind=self.detection.blind)
        is_over = previous_result.incident.cause_ended is not None and incident.cause_ended is not None
        if incident.cause_ended is not None and before.fault == FaultType.QUORUM_LOSS:
            return before.hypotheses
        if is_over and _list_evidence(incident) == _list_evidence(previous_result.incident):
            return before.hypotheses

        hypotheses = rank_hypotheses(incident, self.cluster, blind=self.detection.blind, stated=before.confident_cause)
        shown = Hypothesis(before.fault, before.component, before.confidence)
        is_replaced = may_replace(shown, hypotheses[0], is_overlapped=self._has_later_overlap(incident))
        return hypotheses if is_replaced else before.hypotheses

    def _has_later_overlap(self, incident: Incident) -> bool:
        ended = math.inf if incident.ended is None else incident.ended
        return any(other.is_confirmed and incident.began < other.began < ended for other in self.detection.incidents)


def _build_span(incident: Incident, pd_members: set[str]) -> FaultSpan:
    """Return an incident's span for attributing client impact.

    Its rank prefers incidents that are open or confirmed, and then those with a client symptom.
    """
    ended = math.inf if incident.ended is None else incident.ended
    rank = (not incident.is_transient, affects_clients(incident))
    return FaultSpan(
        incident.id, incident.began, ended, rank, affects_pd=not pd_members.isdisjoint(incident.components)
    )


def _list_evidence(incident: Incident) -> tuple[bool, set[object]]:
    """Return what the ranking depends on, in a form that can be compared between two versions of an incident."""
    findings = (finding for finding in incident.findings if not finding.is_aftermath)
    return incident.is_confirmed, {(finding.key, finding.times, finding.is_strong) for finding in findings}
