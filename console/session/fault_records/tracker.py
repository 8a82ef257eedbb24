"""Keeps the fault records of a session up to date.

A record passes through these stages:

1. *Running*: its fault is active, or one of its incidents is open. It is rebuilt on every update.
2. *Ended*: it is still rebuilt, because late effects may be attributed to it. Its client impact is reused once *final*.
3. *Closed*: nothing has changed for `CLOSE_AFTER_S`, or the actor no longer lists its injections. It is kept as it is.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from console.model.clients.client_impact import ClientImpact
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.consistency import CHECKED_COMPONENT
from console.model.fault import Injection, Outcome, group_by_request
from console.model.impact_periods import ImpactType
from console.model.incidents.diagnosis import DiagnosisRun
from console.model.incidents.incident import Incident
from console.model.injections.fault_record import FaultRecord, RecordedIncident, list_injected_spans
from console.model.servers.regions import RegionList
from console.model.session.session_events import FaultRemoved, Injected, RevertBegun, Reverted, SessionEvent
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.impact.attribution import FaultSpan, is_settled, summarize_faults
from console.monitor.impact.measurement import ImpactLog
from console.session.diagnosis.diagnosis_policy import SETTLE_S
from console.tikv.names import find_role
from console.util.structs import replace

from .attribution import MAX_RESPONSE_DELAY_S, is_response, is_side_effect, list_components, list_own_incidents
from .impact import add_impact, build_spans, reword_diagnoses
from .injected_fault import InjectedFault, InjectionTimes
from .milestones import add_diagnosis_time, add_healthy_time, build_injected_record, build_observed_record

MAX_AGE_S = 1.0  # The records are rebuilt after this time even if no input has changed, because they state durations.
CLOSE_AFTER_S = MAX_RESPONSE_DELAY_S + 30.0  # a record without a change for this long is not rebuilt


class _UpdateInputs(NamedTuple):
    """Everything that the records depend on. An update with equal inputs is skipped."""

    injections: Sequence[Injection]
    diagnosed: Sequence[DiagnosedIncident]
    run: DiagnosisRun | None
    latest_samples: tuple[object, ...]
    region_list: RegionList
    diagnosable_count: int  # incidents that are old enough to be diagnosed


class FaultTracker:
    """Maintains a record for each injection request from any process, and for each unattributed incident.

    The tracker is a sink, because revert times are available only from session events.
    """

    def __init__(self, impact_log: ImpactLog) -> None:
        self.records: tuple[FaultRecord, ...] = ()  # oldest first
        self._impact_log = impact_log
        self._times: dict[str, InjectionTimes] = {}  # by injection
        self._inputs: _UpdateInputs | None = None  # of the last update
        self._updated_at = -math.inf
        self._built: dict[str, tuple[object, FaultRecord]] = {}  # the last `build_injected_record` call, by key

    @property
    def latest_injected(self) -> FaultRecord | None:
        """The record of the latest injected fault; without one, the latest record."""
        injected = [record for record in self.records if record.injections]
        candidates = injected or self.records
        return candidates[-1] if candidates else None

    def find_record(self, injection: str) -> FaultRecord | None:
        for record in self.records:
            if any(each.id == injection for each in record.injections):
                return record
        return None

    def take(self, event: SessionEvent) -> None:
        """Record injection and revert times. A repeated revert, by any process, does not change them."""
        match event:
            case Injected() if event.elsewhere:
                self._set_times(event.injection.id, InjectionTimes(external_began=event.began))
            case RevertBegun():
                for injection in event.injections:
                    times = self._get_times(injection.id)
                    if times.revert_began is None:
                        self._set_times(injection.id, replace(times, revert_began=event.t))
            case FaultRemoved():
                times = self._get_times(event.injection.id)
                if times.removed is None:
                    self._set_times(event.injection.id, replace(times, removed=event.t, verified=event.verified))
            case Reverted(t, result) if result.outcome is Outcome.COMPLETE:
                times = self._get_times(result.injection)
                self._set_times(result.injection, replace(times, verified=times.verified or t))
            case _:
                return

    def _get_times(self, injection: str) -> InjectionTimes:
        return self._times.get(injection, InjectionTimes())

    def _set_times(self, injection: str, times: InjectionTimes) -> None:
        self._times[injection] = times
        self._inputs = None  # forces the next update

    def update(
        self,
        injections: Sequence[Injection],
        diagnosed: Sequence[DiagnosedIncident],
        run: DiagnosisRun | None,
        cluster: Cluster,
    ) -> None:
        """Rebuild the records that can still change. This is cheap while the inputs are the same."""
        # The newest sample stands for each series.
        samples = (cluster.workload.intervals[-1:], cluster.reads.rounds[-1:], cluster.application)
        stall = self._impact_log.latest.find_ongoing(ImpactType.STALLED)  # It also ends when its samples stop.
        diagnosable_count = sum(cluster.t - each.incident.opened >= SETTLE_S for each in diagnosed)
        inputs = _UpdateInputs(injections, diagnosed, run, (*samples, stall), cluster.region_list, diagnosable_count)
        if inputs == self._inputs and 0 <= cluster.t - self._updated_at < MAX_AGE_S:
            return
        self._inputs = inputs
        self._updated_at = cluster.t
        records = self._rebuild_records(injections, diagnosed, run, cluster)
        if records != self.records:  # otherwise keep the old tuple, which the timeline compares by identity
            self.records = records

    def _rebuild_records(
        self,
        injections: Sequence[Injection],
        diagnosed: Sequence[DiagnosedIncident],
        run: DiagnosisRun | None,
        cluster: Cluster,
    ) -> tuple[FaultRecord, ...]:
        previous = {record.key: record for record in self.records}
        faults = list(self._list_faults(injections))
        closed = _find_closed(self.records, faults, diagnosed, cluster.t)
        closed_incidents = set[str]()
        for record in closed.values():
            closed_incidents.update(incident.id for incident in _list_all_incidents(record))

        attributed_records = _attribute_incidents(
            [fault for fault in faults if fault.first.id not in closed],
            [each for each in diagnosed if each.incident.id not in closed_incidents],
            previous,
            partial(self._build_record, cluster),
        )
        self._built = {key: call for key, call in self._built.items() if key not in closed}
        records = list(closed.values())
        if attributed_records:
            all_records = [*records, *attributed_records]
            self._impact_log.injected = list_injected_spans(all_records)
            impact = self._impact_log.update(cluster, [each.incident for each in diagnosed])
            summaries = _summarize_impacts(attributed_records, build_spans(all_records, cluster), previous, impact)
            for record in attributed_records:
                before = previous.get(record.key)
                with_impact = add_impact(record, before, summaries[record.key], cluster, impact)
                records.append(_complete_record(with_impact, before, run, cluster))
        return tuple(sorted(records, key=lambda record: record.began))

    def _build_record(self, cluster: Cluster, fault: InjectedFault, own: list[DiagnosedIncident]) -> FaultRecord:
        """Build an injected fault's record, or reuse the last one if its inputs are the same."""
        inputs = fault, own, [find_role(cluster, injection.component) for injection in fault.injections]
        call = self._built.get(fault.first.id)
        if call is None or call[0] != inputs:
            call = self._built[fault.first.id] = inputs, build_injected_record(fault, own, cluster)
        return call[1]

    def _list_faults(self, injections: Sequence[Injection]) -> Iterator[InjectedFault]:
        """Yield the requests that have at least one started injection, oldest first."""
        for request in group_by_request(injections):
            times = {injection.id: self._get_times(injection.id) for injection in request}
            dated = [_date_injection(injection, times[injection.id]) for injection in request]
            dated.sort(key=_get_call_time)
            if dated[0].called is not None:
                yield InjectedFault(tuple(dated), times)


def _get_call_time(injection: Injection) -> float:
    """Return an injection's start time as a sort key. Injections that have not started yet sort last."""
    return math.inf if injection.called is None else injection.called


def _date_injection(injection: Injection, times: InjectionTimes) -> Injection:
    """Fill in the start time (`called`) of an injection made by another process."""
    return injection if times.external_began is None else replace(injection, called=times.external_began)


def _summarize_impacts(
    records: Sequence[FaultRecord],
    spans: Mapping[str, FaultSpan],
    previous: Mapping[str, FaultRecord],
    impact: ClientImpact,
) -> dict[str, ImpactSummary]:
    """Return the client impact of each record, by key. `spans` includes closed records, which keep their impact."""
    final_impacts = dict[str, ImpactSummary]()
    for record in records:
        before = previous.get(record.key)
        if before is not None and not before.running and is_settled(before.impact, spans[record.key], impact):
            final_impacts[record.key] = before.impact
    changing_spans = [spans[record.key] for record in records if record.key not in final_impacts]
    return final_impacts | summarize_faults(impact, changing_spans, rivals=list(spans.values()))


def _complete_record(
    record: FaultRecord, before: FaultRecord | None, run: DiagnosisRun | None, cluster: Cluster
) -> FaultRecord:
    """Return the record with its remaining milestones, and the diagnoses that use them."""
    record = add_healthy_time(add_diagnosis_time(record, before, run, cluster.t))
    if before is not None and not record.running and _has_same_facts(record, before):
        return before  # the current cluster state is irrelevant to a fault that has ended
    return reword_diagnoses(record, cluster)


def _has_same_facts(record: FaultRecord, other: FaultRecord) -> bool:
    """Return whether two records differ at most in their diagnoses."""
    without_diagnoses = replace(record, incidents=other.incidents, side_effects=other.side_effects)
    return without_diagnoses == other and _list_all_incidents(record) == _list_all_incidents(other)


def _list_all_incidents(record: FaultRecord) -> list[Incident]:
    return [each.incident for each in (*record.incidents, *record.side_effects)]


def _find_closed(
    records: Sequence[FaultRecord], faults: Sequence[InjectedFault], diagnosed: Sequence[DiagnosedIncident], now: float
) -> dict[str, FaultRecord]:
    """Return the records that can no longer change, by key."""
    open_ids = {each.incident.id for each in diagnosed if each.incident.ended is None}
    fault_by_key = {fault.first.id: fault for fault in faults}
    closed = dict[str, FaultRecord]()
    for record in records:
        fault = fault_by_key.get(record.key)
        is_unlisted = bool(record.injections) and fault is None  # The actor no longer lists its injections.
        if is_unlisted or not _can_change(record, fault, open_ids, now):
            closed[record.key] = record
    return closed


def _can_change(record: FaultRecord, fault: InjectedFault | None, open_ids: set[str], now: float) -> bool:
    if record.running or record.impact.is_ongoing:
        return True
    incidents = _list_all_incidents(record)
    if any(incident.ended is None or incident.id in open_ids for incident in incidents):
        return True
    if fault is not None and any(injection.state.live for injection in fault.injections):
        return True
    changed_at = max([record.ended or record.began, *(incident.ended or 0.0 for incident in incidents)])
    return now - changed_at < CLOSE_AFTER_S


class _Attribution(NamedTuple):
    """An injected fault and the incidents that it caused."""

    fault: InjectedFault
    incidents: list[DiagnosedIncident]


@dataclass
class _Draft:
    """A record that can still gain side effects."""

    record: FaultRecord
    attribution: _Attribution | None  # None if the fault was observed rather than injected


def _attribute_incidents(
    faults: Sequence[InjectedFault],
    diagnosed: Sequence[DiagnosedIncident],
    previous: Mapping[str, FaultRecord],
    build_record: Callable[[InjectedFault, list[DiagnosedIncident]], FaultRecord],
) -> list[FaultRecord]:
    """Return a record for each fault, in order, followed by one for each confirmed incident that belongs to none."""
    attributions = [_Attribution(fault, list_own_incidents(fault, faults, diagnosed)) for fault in faults]
    drafts = list[_Draft]()
    attributed_ids = set[str]()
    for index, attribution in enumerate(attributions):
        fault, own = attribution
        attributed_ids.update(each.incident.id for each in own)
        reassigned_ids = _list_reassigned(fault, later=attributions[index + 1 :])
        incidents = _keep_shown_incidents(own, previous.get(fault.first.id), diagnosed, reassigned_ids)
        record = build_record(fault, incidents)
        open_ids = {each.incident.id for each in incidents if each.incident.ended is None}
        drafts.append(_Draft(replace(record, running=record.is_active or bool(open_ids - reassigned_ids)), attribution))

    for each in diagnosed:
        incident = each.incident
        is_confirmed = incident.is_confirmed
        # A consistency violation is not a server failure; the check that found it reports it.
        if incident.id in attributed_ids or not is_confirmed or incident.component == CHECKED_COMPONENT:
            continue
        cause = _find_cause(each, drafts)
        if cause is None:
            drafts.append(_Draft(build_observed_record(each), attribution=None))
        else:
            side_effects = (*cause.record.side_effects, RecordedIncident(incident, each.diagnosis))
            cause.record = replace(cause.record, side_effects=side_effects)
    return [draft.record for draft in drafts]


def _list_reassigned(fault: InjectedFault, later: Sequence[_Attribution]) -> set[str]:
    """Return the IDs of the incidents that belong to faults injected after this one had ended."""
    incident_ids = set[str]()
    for other in later:
        if fault.ended is not None and fault.ended <= other.fault.began:
            incident_ids.update(each.incident.id for each in other.incidents)
    return incident_ids


def _find_cause(diagnosed: DiagnosedIncident, drafts: Sequence[_Draft]) -> _Draft | None:
    """Return the latest draft record of which this incident can be a side effect, preferring injected faults."""
    for draft in reversed(drafts):
        attribution = draft.attribution
        if attribution is not None and is_side_effect(diagnosed, attribution.fault, attribution.incidents):
            return draft
    if is_response(diagnosed.incident):
        for draft in reversed(drafts):
            if draft.attribution is None and list_components(draft.record).intersection(diagnosed.incident.components):
                return draft
    return None


def _keep_shown_incidents(
    own: Sequence[DiagnosedIncident],
    before: FaultRecord | None,
    diagnosed: Sequence[DiagnosedIncident],
    reassigned_ids: set[str],
) -> list[DiagnosedIncident]:
    """Return a fault's incidents, including any that were already displayed for it.

    An incident that ended unconfirmed still counts as a detection. An incident in `reassigned_ids`, which now belongs
    to a later fault, keeps the state in which it was last displayed.
    """
    shown = {} if before is None else {each.incident.id: each for each in before.incidents}
    unconfirmed = [each for each in diagnosed if each.incident.is_transient and each.incident.id in shown]
    incidents = list[DiagnosedIncident]()
    for each in (*own, *unconfirmed):
        if each.incident.id not in reassigned_ids:
            incidents.append(each)
        elif (kept := shown.get(each.incident.id)) is not None:
            incidents.append(DiagnosedIncident(kept.incident, kept.diagnosis))
    return incidents
