"""Adds client impact to fault records, and updates their diagnosis text to match."""

from __future__ import annotations

import math
from collections.abc import Sequence

from console.diagnose.narrative import diagnose
from console.diagnose.pipeline import affects_clients
from console.impact.attribution import FaultSpan, ImpactSummary
from console.impact.lag import (
    find_cluster_return,
    list_cluster_outages,
)
from console.impact.periods import ImpactType, Source
from console.impact.thresholds import (
    MAX_APP_SILENCE_S,
)
from console.model.cluster import Cluster
from console.model.fault_catalogue import FAULTS
from console.model.fault_record import FaultRecord, RecordedIncident
from console.model.incident import Incident, Vantage
from console.util.structs import replace

from .attribution import ONSET_TOLERANCE_S


def build_spans(records: Sequence[FaultRecord]) -> dict[str, FaultSpan]:
    """Return the `FaultSpan` of each record, by key. Injected faults rank above those that were only observed."""
    spans = dict[str, FaultSpan]()
    for record in records:
        is_injected = bool(record.injections)
        is_felt = any(affects_clients(each.incident) for each in record.incidents)
        ended = _find_end(record, records)
        spans[record.key] = FaultSpan(record.key, record.began, ended, (is_injected, is_felt), is_exact=is_injected)
    return spans


def add_impact(
    record: FaultRecord, previous: FaultRecord | None, impact: ImpactSummary, cluster: Cluster
) -> FaultRecord:
    """Return the record with its client impact, and the milestones that depend on it."""
    if previous is not None and impact is previous.impact:
        cluster_recovered = previous.cluster_recovered
    else:
        cluster_recovered = _find_cluster_recovery(impact, cluster)
    # The header reports an impact sooner than a detector does.
    felt_at = cluster.t if record.is_active and impact.periods else None
    lanes = _merge_client_lane(record, previous, felt_at)
    return replace(record, impact=impact, cluster_recovered=cluster_recovered, lanes=lanes)


def _find_cluster_recovery(impact: ImpactSummary, cluster: Cluster) -> float | None:
    """Return when the cluster recovered during the app's last stall, if the app stayed down after that."""
    stalls = [period.span for period in impact.select(ImpactType.STALLED) if period.source is Source.APPLICATION]
    if not stalls:
        return None
    recovered = find_cluster_return(list_cluster_outages(cluster), stalls[-1])
    return recovered if stalls[-1].began < recovered < stalls[-1].ended - MAX_APP_SILENCE_S else None


def _find_end(record: FaultRecord, records: Sequence[FaultRecord]) -> float:
    """Return the end of a fault's recovery, or the start of the next injected fault if that comes first."""
    if record.is_active:
        return math.inf
    ended = record.began if record.ended is None else record.ended
    recovered = (
        math.inf if record.running else max(ended, *(each.incident.ended or 0.0 for each in record.incidents), 0)
    )
    if record.ended is None:
        return recovered
    later_starts = (other.began for other in records if other.injections and other.began > max(ended, record.began))
    return min(recovered, min(later_starts, default=math.inf))


def _merge_client_lane(
    record: FaultRecord, previous: FaultRecord | None, felt_at: float | None
) -> tuple[tuple[str, float | None], ...]:
    """Return the detection lanes, with the workload lane set to when client impact was first displayed."""
    if record.detected is None:
        return record.lanes
    lanes = dict(record.lanes)
    shown_at = None if previous is None else dict(previous.lanes).get(Vantage.WORKLOAD)
    times = (lanes[Vantage.WORKLOAD], shown_at, felt_at)
    lanes[Vantage.WORKLOAD] = min((t for t in times if t is not None), default=None)
    return tuple(lanes.items())


def reword_diagnoses(record: FaultRecord, cluster: Cluster) -> FaultRecord:
    """Regenerate the diagnosis text from the record's times and client impact. Causes and confidence are unchanged."""

    def reword(recorded: RecordedIncident, incident: Incident, impact: ImpactSummary) -> RecordedIncident:
        blind = recorded.diagnosis
        worded = diagnose(
            incident,
            cluster,
            blind.hypotheses,
            known_start=blind.onset if incident.began_before_session and blind.onset != incident.began else None,
            impact=impact,
        )
        diagnosis = replace(
            blind,
            narrative=worded.narrative,
            sections=worded.sections,
            stalled_s=worded.stalled_s,
            is_over=worded.is_over,
            ambiguity=worded.ambiguity,
        )
        return RecordedIncident(recorded.incident, diagnosis)

    return replace(
        record,
        incidents=tuple(reword(each, _apply_times(each.incident, record), record.impact) for each in record.incidents),
        side_effects=tuple(
            reword(each, each.incident, ImpactSummary(is_elsewhere=True)) for each in record.side_effects
        ),
    )


def _apply_times(incident: Incident, record: FaultRecord) -> Incident:
    """Replace an incident's estimated times with those of its injected fault.

    A time that the platform reported is kept if it is clearly a separate event, such as an OOM kill long after a memory
    limit was lowered, or a crash loop that ended before its revert.
    """
    if record.before or record.kind not in FAULTS or record.is_momentary:
        return incident
    is_stated = bool(incident.facts)
    is_other_onset = is_stated and abs(incident.began - record.began) > ONSET_TOLERANCE_S
    began = incident.began if is_other_onset else record.began
    reverted = record.reverted
    if reverted is None or any((fact.again or fact.seen) > reverted and fact.active for fact in incident.facts):
        return replace(incident, began=began)
    has_ended_first = is_stated and incident.cause_ended is not None and incident.cause_ended < reverted
    return replace(
        incident,
        began=began,
        cause_ended=incident.cause_ended if has_ended_first else reverted,
        ended=None if incident.ended is None else max(record.healthy or incident.ended, reverted),
    )
