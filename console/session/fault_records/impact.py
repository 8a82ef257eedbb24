"""Adds client impact to fault records, and updates their diagnosis text to match."""

import math
from collections import defaultdict
from collections.abc import Sequence

from console.model.clients.client_impact import ClientImpact
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault_types import FAULTS
from console.model.health.membership import list_components
from console.model.impact_periods import ImpactType, Source
from console.model.incidents.incident import DetectionSource, Incident
from console.model.injections.fault_record import FaultRecord, RecordedIncident
from console.monitor.diagnose.narrative import diagnose
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.diagnose.sql.diagnosis import apply_explanation
from console.monitor.impact.attribution import FaultSpan
from console.monitor.impact.lag import (
    find_cluster_return,
    list_cluster_outages,
)
from console.monitor.impact.measurement import affects_clients
from console.monitor.impact.thresholds import (
    MAX_APP_SILENCE_S,
)
from console.util.structs import replace

from .attribution import ONSET_TOLERANCE_S

_SESSION_START = 0.0  # on the session clock
_OPEN_END = math.inf  # the end of a `FaultSpan` that is still in progress


def build_spans(records: Sequence[FaultRecord], cluster: Cluster) -> dict[str, FaultSpan]:
    """Return the `FaultSpan` of each record, by key.

    When client impact is attributed to spans, injected faults take precedence over those that were only observed.
    """
    pd_members = set(list_components(cluster, Role.PD))
    spans = dict[str, FaultSpan]()
    for record in records:
        is_injected = bool(record.injections)
        has_client_symptoms = any(affects_clients(each.incident) for each in record.incidents)
        rank = (is_injected, has_client_symptoms)
        ended = _find_span_end(record, records)
        affects_pd = not pd_members.isdisjoint(_list_targets(record))
        spans[record.key] = FaultSpan(
            record.key, record.began, ended, rank, is_exact=is_injected, affects_pd=affects_pd
        )
    return spans


def _list_targets(record: FaultRecord) -> list[str]:
    """Return the targets of an injected fault, or the failing components of an observed one."""
    if record.injections:
        return [target.service for injection in record.injections for target in injection.targets]
    return [name for each in record.incidents for name in each.incident.components]


def add_impact(
    record: FaultRecord, previous: FaultRecord | None, impact: ImpactSummary, cluster: Cluster, measured: ClientImpact
) -> FaultRecord:
    """Return the record with its client impact, and the milestones that depend on it."""
    if previous is not None and impact is previous.impact:
        cluster_recovered = previous.cluster_recovered
    else:
        cluster_recovered = _find_cluster_recovery(impact, cluster, measured)

    # The header shows client impact before a detector reports it, so that counts as a detection.
    impact_shown_at = cluster.t if record.is_active and impact.periods else None
    lanes = _merge_client_lane(record, previous, impact_shown_at)
    return replace(record, impact=impact, cluster_recovered=cluster_recovered, lanes=lanes)


def _find_cluster_recovery(impact: ImpactSummary, cluster: Cluster, measured: ClientImpact) -> float | None:
    """Return when the cluster recovered during the app's last stall, if the app stayed down after that."""
    stalls = [period.span for period in impact.select(ImpactType.STALLED) if period.source is Source.APPLICATION]
    if not stalls:
        return None
    last_stall = stalls[-1]
    recovered = find_cluster_return(list_cluster_outages(cluster, measured), last_stall)
    if last_stall.began < recovered < last_stall.ended - MAX_APP_SILENCE_S:
        return recovered
    return None


def _find_span_end(record: FaultRecord, records: Sequence[FaultRecord]) -> float:
    """Return the end of a fault's recovery, or the start of the next injected fault if that comes first."""
    if record.is_active:
        return _OPEN_END
    recovered = _find_recovery_end(record)
    if record.ended is None:  # an observed fault whose cause was not seen to end
        return recovered

    fault_ended = max(record.ended, record.began)
    later_starts = [other.began for other in records if other.injections and other.began > fault_ended]
    return min([recovered, *later_starts])


def _find_recovery_end(record: FaultRecord) -> float:
    """Return when an inactive fault and all its incidents had ended."""
    if record.running:
        return _OPEN_END
    fault_ended = record.began if record.ended is None else record.ended
    incident_ends = [each.incident.ended for each in record.incidents if each.incident.ended is not None]
    return max(_SESSION_START, fault_ended, *incident_ends)


def _merge_client_lane(
    record: FaultRecord, previous: FaultRecord | None, impact_shown_at: float | None
) -> tuple[tuple[str, float | None], ...]:
    """Return the detection time of each source.

    The workload's time is moved back to when client impact was first displayed, if that was earlier.
    """
    if record.detected is None:
        return record.lanes
    lanes = dict(record.lanes)
    previous_time = None if previous is None else dict(previous.lanes).get(DetectionSource.WORKLOAD)
    times = (lanes[DetectionSource.WORKLOAD], previous_time, impact_shown_at)
    lanes[DetectionSource.WORKLOAD] = min((t for t in times if t is not None), default=None)
    return tuple(lanes.items())


def reword_diagnoses(record: FaultRecord, cluster: Cluster) -> FaultRecord:
    """Regenerate the diagnosis text from the record's times and client impact. Causes and confidence are unchanged."""
    incidents = tuple(
        _reword_diagnosis(each, _apply_times(each.incident, record), record.impact, cluster)
        for each in record.incidents
    )
    side_effects = tuple(
        _reword_diagnosis(each, each.incident, ImpactSummary(is_elsewhere=True), cluster)
        for each in record.side_effects
    )
    return replace(record, incidents=incidents, side_effects=side_effects)


def align_ended_incidents(
    diagnosed: Sequence[DiagnosedIncident], records: Sequence[FaultRecord]
) -> list[DiagnosedIncident]:
    """Give each ended incident of an injected fault the times, diagnosis and client impact that the dashboard shows.

    An incident keeps its own estimates unless one record describes exactly that incident.
    """
    records_by_incident = defaultdict[str, list[FaultRecord]](list)
    for record in records:
        for recorded in record.incidents:
            records_by_incident[recorded.incident.id].append(record)
    return [_align_incident(each, records_by_incident[each.incident.id]) for each in diagnosed]


def _align_incident(diagnosed: DiagnosedIncident, records: Sequence[FaultRecord]) -> DiagnosedIncident:
    incident = diagnosed.incident
    if incident.ended is None or len(records) != 1:
        return diagnosed
    (record,) = records
    if not record.injections or len(record.incidents) != 1 or incident.opened < record.began:
        return diagnosed
    return DiagnosedIncident(_apply_times(incident, record), record.incidents[0].diagnosis, record.impact)


def _reword_diagnosis(
    recorded: RecordedIncident, incident: Incident, impact: ImpactSummary, cluster: Cluster
) -> RecordedIncident:
    """Regenerate the text of one diagnosis. `incident` is the recorded incident with the times to use in that text."""
    original = recorded.diagnosis
    known_start = None
    if incident.began_before_session and original.onset != incident.began:
        known_start = original.onset
    reworded = diagnose(incident, cluster, original.fault_hypotheses, known_start=known_start, impact=impact)
    reworded = apply_explanation(reworded, original.sql, incident, impact)
    diagnosis = replace(
        original,
        narrative=reworded.narrative,
        sections=reworded.sections,
        stalled_s=reworded.stalled_s,
        is_over=reworded.is_over,
        ambiguity=reworded.ambiguity,
    )
    return RecordedIncident(recorded.incident, diagnosis)


def _apply_times(incident: Incident, record: FaultRecord) -> Incident:
    """Replace an incident's estimated times with those of its injected fault.

    A time that the platform reported is kept if it is clearly a separate event, such as an OOM kill long after a memory
    limit was lowered, or a crash loop that ended before its revert.
    """
    if record.before or record.kind not in FAULTS or record.is_momentary:
        return incident
    is_reported_by_platform = bool(incident.facts)

    has_separate_onset = is_reported_by_platform and abs(incident.began - record.began) > ONSET_TOLERANCE_S
    began = incident.began if has_separate_onset else record.began

    reverted = record.reverted
    if reverted is None or _is_failing_after(incident, reverted):
        return replace(incident, began=began)

    cause_ended = reverted
    if is_reported_by_platform and incident.cause_ended is not None:
        cause_ended = min(incident.cause_ended, reverted)
    ended = None
    if incident.ended is not None:
        ended = max(record.healthy or incident.ended, reverted)
    return replace(incident, began=began, cause_ended=cause_ended, ended=ended)


def _is_failing_after(incident: Incident, t: float) -> bool:
    """Return whether the platform reported a failure after time `t` that is still active."""
    for fact in incident.facts:
        last_seen = fact.again or fact.seen
        if fact.active and last_seen > t:
            return True
    return False
