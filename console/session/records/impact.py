"""Assigns each period of client impact to one fault, and words the fault's diagnoses with the record's figures."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence

from console.diagnose.narrative import diagnose
from console.model.application import Period
from console.model.application_stats import MIN_STALL_S, find_cluster_return, list_cluster_outages
from console.model.client_impact import APP_SUBJECT, ImpactPeriod, ImpactType, apply_periods, list_impact_periods
from console.model.client_stats import build_client_stats
from console.model.cluster import Cluster
from console.model.fault_catalogue import FAULTS
from console.model.fault_record import FaultRecord, RecordedIncident
from console.model.incident import Incident, Vantage
from console.model.throughput_series import ThroughputSeries, is_lagging
from console.util.structs import replace

from .attribution import ONSET_TOLERANCE_S

SAMPLE_TOLERANCE_S = 2.0  # a period is dated from the last sample before it
MAX_SAMPLE_DELAY_S = 10.0  # after this time, no sample can extend a period that has ended


class ImpactAssignment:
    """The periods of client impact in the cluster's samples, each with the one fault that it belongs to.

    A period belongs to a fault during which it began. Among several, it goes to the latest one whose incident has a
    client symptom, and an injected fault takes precedence over one that was only observed.

    Args:
        unfelt: The incidents whose diagnosis attributes the client impact to another incident.
    """

    def __init__(
        self, records: Sequence[FaultRecord], cluster: Cluster, series: ThroughputSeries, unfelt: Collection[str]
    ) -> None:
        self._cluster = cluster
        self._series = series
        self._ends = {record.key: _find_end(record, records) for record in records}
        self._periods = list[tuple[ImpactPeriod, str]]()
        for period in list_impact_periods(cluster, series):
            candidates = (
                record
                for record in records
                if record.began - SAMPLE_TOLERANCE_S <= period.began < self._ends[record.key]
                and record.began < period.ended
            )
            owner = max(
                candidates,
                key=lambda record: (bool(record.injections), record.incident not in unfelt, record.began),
                default=None,
            )
            self._periods.append((period, "" if owner is None else owner.key))

    def add_impact(self, record: FaultRecord, previous: FaultRecord | None) -> FaultRecord:
        """Return the record with its client impact. The cluster keeps samples for minutes only, so an impact that has
        settled is taken from the previous record."""
        end = self._ends[record.key]
        if previous is not None and self._has_settled(previous, end):
            return replace(
                record,
                clients=previous.clients,
                impact=previous.impact,
                cluster_recovered=previous.cluster_recovered,
                is_felt_elsewhere=previous.is_felt_elsewhere,
                lanes=_merge_client_lane(record, previous),
            )
        impact = [*self._list_expired(previous), *(_clip(p, record) for p, key in self._periods if key == record.key)]
        others = [
            period
            for period, key in self._periods
            if key not in ("", record.key) and period.began < end and record.began + SAMPLE_TOLERANCE_S < period.ended
        ]
        stats = build_client_stats(self._cluster, record.began, None if end == math.inf else end)
        record = replace(
            record,
            clients=apply_periods(stats, impact, self._series),
            impact=tuple(impact),
            cluster_recovered=self._find_cluster_recovery(impact),
            is_felt_elsewhere=bool(others) and not impact,
            is_lagging=end == math.inf and is_lagging(self._cluster, self._series, record.began),
        )
        # The header reports an impact sooner than a detector does.
        is_felt = record.is_active and (bool(impact) or record.is_lagging)
        return replace(record, lanes=_merge_client_lane(record, previous, self._cluster.t if is_felt else None))

    def _has_settled(self, previous: FaultRecord, end: float) -> bool:
        is_ongoing = any(period.is_ongoing for period in previous.impact)
        return not is_ongoing and max(end, previous.clients_recovered or 0.0) + MAX_SAMPLE_DELAY_S < self._cluster.t

    def _list_expired(self, previous: FaultRecord | None) -> list[ImpactPeriod]:
        """Return the earlier periods of a long fault, whose samples the cluster has dropped."""
        if previous is None or not self._series.intervals:
            return []
        return [period for period in previous.impact if period.ended < self._series.intervals[0].t]

    def _find_cluster_recovery(self, impact: Sequence[ImpactPeriod]) -> float | None:
        """Return when the cluster recovered during the app's last stall, if the app stayed down after that."""
        stalls = [period for period in impact if period.type is ImpactType.STALL and period.subject == APP_SUBJECT]
        if not stalls:
            return None
        stall = Period(stalls[-1].began, stalls[-1].ended)
        recovered = find_cluster_return(list_cluster_outages(self._cluster), stall)
        return recovered if stall.began < recovered < stall.ended - MIN_STALL_S else None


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


def _clip(period: ImpactPeriod, record: FaultRecord) -> ImpactPeriod:
    return replace(period, began=max(period.began, record.began)) if record.injections else period


def _merge_client_lane(
    record: FaultRecord, previous: FaultRecord | None, felt_at: float | None = None
) -> tuple[tuple[str, float | None], ...]:
    """Return the lanes with the earliest time at which the screen showed a client impact."""
    if record.detected is None:
        return record.lanes
    lanes = dict(record.lanes)
    shown_at = None if previous is None else dict(previous.lanes).get(Vantage.WORKLOAD)
    times = (lanes[Vantage.WORKLOAD], shown_at, felt_at)
    lanes[Vantage.WORKLOAD] = min((t for t in times if t is not None), default=None)
    return tuple(lanes.items())


def reword_diagnoses(record: FaultRecord, cluster: Cluster) -> FaultRecord:
    """Return the record with its own durations and client impact in the narratives. No cause or confidence changes."""

    def reword(recorded: RecordedIncident, incident: Incident, *, is_felt_elsewhere: bool) -> RecordedIncident:
        blind = recorded.diagnosis
        worded = diagnose(
            incident,
            cluster,
            blind.hypotheses,
            known_start=blind.onset if incident.began_before_session and blind.onset != incident.began else None,
            is_felt_elsewhere=is_felt_elsewhere,
            stats=record.clients,
        )
        diagnosis = replace(
            blind,
            narrative=worded.narrative,
            stalled_s=worded.stalled_s,
            is_over=worded.is_over,
            ambiguity=worded.ambiguity,
        )
        return RecordedIncident(recorded.incident, diagnosis)

    return replace(
        record,
        incidents=tuple(
            reword(each, _apply_times(each.incident, record), is_felt_elsewhere=record.is_felt_elsewhere)
            for each in record.incidents
        ),
        side_effects=tuple(reword(each, each.incident, is_felt_elsewhere=True) for each in record.side_effects),
    )


def _apply_times(incident: Incident, record: FaultRecord) -> Incident:
    """Return the incident with the times of its injected fault in place of the estimates.

    A time that the platform stated remains if it is clearly another event, such as an OOM kill long after a memory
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
