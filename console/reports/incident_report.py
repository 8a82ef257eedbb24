"""Evaluates a flight record anew, and reports one incident: who detected it and when, its diagnosis, and its effect."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from statistics import median

from msgspec import Struct

from console.cluster import fold
from console.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.model.application import APPLICATION
from console.model.client_stats import ClientStats, build_client_stats
from console.model.cluster import Cluster, Interval, name_vantage
from console.model.diagnosis import Diagnosis
from console.model.incident import Finding, Vantage
from console.model.observation import CONSOLE, DOCKER, LAB, OWN_LOAD, YCSB, Observation
from console.model.reads import READER
from console.model.ticket import WHOLE_CLUSTER
from console.observe.record import FlightRecord
from console.observe.record_truth import list_injections

_PROBE_KINDS = ("status", "direct", "tcp", "ping", "metrics", "sql-metrics")
BASELINE_S = 60.0  # before the incident began
MAX_RECOVERY_S = 120.0  # the longest time for clients to return to their usual throughput
RECOVERED_SHARE = 0.9  # of the usual throughput
SAME_INCIDENT_S = 30.0  # the times of a ticket and of its record differ by less


def find_vantage(obs: Observation) -> Vantage | None:
    """Return the vantage point of an observation; None if it has none (the injector, the console)."""
    if obs.src == DOCKER:
        return Vantage.DOCKER
    if obs.src in (YCSB, OWN_LOAD, READER, APPLICATION):
        return Vantage.WORKLOAD
    if obs.src in (LAB, CONSOLE):
        return None
    return Vantage.PROBE if obs.kind in _PROBE_KINDS else Vantage.PD


def _ignore_time(t: float) -> None:
    del t


def evaluate_record(
    record: FlightRecord,
    *,
    blind: bool = False,
    without: Iterable[str] = (),
    passed: Callable[[float], None] = _ignore_time,
    until: float | None = None,
) -> DiagnosisPipeline:
    """Run detection and rules over a record, or over its beginning up to `until` (seconds of the record).

    They never see the injector's observations. `passed` is called with the time of each observation.
    """
    hidden = set(without)
    pipeline = DiagnosisPipeline(blind=blind, sparse=record.sparse)
    for obs in record.observations:
        if until is not None and obs.t > until:
            break
        if obs.src == LAB or find_vantage(obs) in hidden:
            continue
        if not record.has_ticks:
            pipeline.advance(obs.t)
        pipeline.feed(obs)
        passed(obs.t)
    if not record.has_ticks:
        pipeline.advance(record.duration if until is None else min(until, record.duration))
    return pipeline


class ClientImpact(Struct, frozen=True):
    """The effect on clients."""

    baseline_ops: float  # median operations/s of the minute before
    lost: float  # operations missing against that rate until it was reached again
    lowest_ops: float  # during the incident
    reduced_s: float  # how long the rate was below nine tenths of the usual
    errors: int  # failed operations

    @property
    def outage_s(self) -> float:
        """The duration of a complete outage with the same loss, in seconds."""
        return self.lost / self.baseline_ops if self.baseline_ops else 0.0


class IncidentReport(Struct, frozen=True):
    """The report of an incident."""

    began_wall: float  # Unix seconds
    lasted_s: float | None
    detected: tuple[tuple[str, float], ...]  # the same by vantage point; `impact` None: no client was measured
    findings: tuple[tuple[float, Finding], ...]  # with their detection times, in seconds after the beginning
    diagnosis: Diagnosis
    impact: ClientImpact | None
    injector: tuple[tuple[float, str], ...] = ()  # the injector's own records of that time, with the same times
    stats: ClientStats = ClientStats()
    platform: str = DOCKER  # the name of the platform's vantage point


class NotRecordedError(Exception):
    """No flight record shows the incident; the message says why."""


def build_incident_report(
    record: FlightRecord, began_wall: float, over_wall: float | None, components: Sequence[str]
) -> IncidentReport:
    """Return the report of the incident of these components with these times (Unix seconds; None: still open).

    Raises NotRecordedError.
    """
    started = _read_start_time(record)
    if started is None:
        raise NotRecordedError("the recording has no start time")
    began = began_wall - started
    if not -SAME_INCIDENT_S <= began <= record.duration + SAME_INCIDENT_S:
        raise NotRecordedError("the recording covers a different time range")
    pipeline = evaluate_record(record, until=None if over_wall is None else over_wall - started + MAX_RECOVERY_S)
    nearest = min(
        _find_candidates(pipeline.diagnosed, components), key=lambda j: abs(j.incident.began - began), default=None
    )
    if nearest is None or abs(nearest.incident.began - began) > SAME_INCIDENT_S:
        raise NotRecordedError("reanalyzing the recording found no such incident")
    incident = nearest.incident
    return IncidentReport(
        began_wall=started + incident.began,
        lasted_s=None if incident.ended is None else incident.ended - incident.began,
        detected=tuple(
            sorted(((v, t - incident.began) for v, t in incident.find_detection_times().items()), key=lambda d: d[1])
        ),
        findings=tuple(sorted(((f.seen - incident.began, f) for f in incident.findings), key=lambda f: f[0])),
        diagnosis=nearest.diagnosis,
        impact=measure_impact(list_client_intervals(record), incident.began, incident.ended),
        injector=tuple(_list_injector_acts(record, incident.began, incident.ended)),
        stats=build_client_stats(pipeline.cluster, incident.began, incident.ended),
        platform=name_vantage(DOCKER, pipeline.cluster),
    )


def _list_injector_acts(record: FlightRecord, began: float, ended_at: float | None) -> Iterator[tuple[float, str]]:
    for injection in list_injections(record.observations):
        if began - SAME_INCIDENT_S <= injection.began <= (ended_at or record.duration):
            description = (
                f"{injection.fault or injection.command or 'something'} on {injection.target or 'the cluster'}"
            )
            yield injection.began - began, f"{description}: injected"
            if injection.ended is not None:
                yield injection.ended - began, f"{description}: reverted"


def _find_candidates(
    diagnosed_incidents: Iterable[DiagnosedIncident], components: Sequence[str]
) -> list[DiagnosedIncident]:
    anywhere = WHOLE_CLUSTER in components
    return [
        j
        for j in diagnosed_incidents
        if not j.incident.flicker and (anywhere or set(j.incident.components) & set(components))
    ]


def _read_start_time(record: FlightRecord) -> float | None:
    try:
        return datetime.fromisoformat(str(record.header.get("started_at"))).timestamp()
    except ValueError:
        return None


def list_client_intervals(record: FlightRecord) -> list[Interval]:
    """Return all intervals that the client reported, including those that a `Cluster` no longer keeps."""
    cluster = Cluster(sparse=record.sparse)
    intervals = list[Interval]()
    for obs in heapq.merge(record.iterate_source(YCSB), record.iterate_source(OWN_LOAD), key=lambda obs: obs.t):
        cluster = fold(cluster, obs)
        newest = cluster.workload.intervals[-1:]
        if newest and intervals[-1:] != [*newest]:
            intervals += newest
    return intervals


def measure_impact(intervals: Sequence[Interval], began: float, ended_at: float | None) -> ClientImpact | None:
    """Measure the effect from the client's own intervals (seconds on one clock); None if there are too few before the
    incident to know the usual rate.

    A time without any report of the client counts as a time without operations.
    """
    before = [i.ops for i in intervals if began - BASELINE_S <= i.t <= began]
    if len(before) < 2 or not median(before):
        return None
    baseline = median(before)
    lost_ops = 0.0
    reduced_s = 0.0
    errors = 0
    lowest = baseline
    last = began
    for i in (i for i in intervals if i.t > began):
        silent = max(0.0, i.t - i.seconds - last)
        if silent > i.seconds / 2:
            lost_ops = lost_ops + baseline * silent
            reduced_s = reduced_s + silent
            lowest = 0.0
        last = i.t
        seconds = min(i.seconds, i.t - began)
        is_recovered = i.ops >= RECOVERED_SHARE * baseline
        if is_recovered and ended_at is not None and i.t >= ended_at:
            break
        if not is_recovered:
            lost_ops = lost_ops + (baseline - i.ops) * seconds
            reduced_s = reduced_s + seconds
            lowest = min(lowest, i.ops)
        errors += i.errors
        if ended_at is not None and i.t > ended_at + MAX_RECOVERY_S:
            break
    return ClientImpact(baseline, lost_ops, lowest, reduced_s, errors)
