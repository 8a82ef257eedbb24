"""What clients got over time: the series of the chart, its usual level, and the stretches below that."""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import groupby
from statistics import median

from msgspec import Struct

from .application import PROBES_PER_S, ApplicationState
from .application_stats import list_outages, measure_silence
from .client_stats import (
    BASELINE_INTERVALS,
    MIN_NORMAL_SHARE,
    MIN_RESUMED_SHARE,
    MIN_STALL_S,
    RECENT_INTERVALS,
    Stall,
    find_outages,
    find_read_outages,
    find_shown_round,
    measure_application_stall,
    measure_load_stall,
    measure_read_stall,
)
from .cluster import Cluster, Interval
from .incident import Incident
from .reads import ReadRound

ALL_REGIONS_PERCENT = 100.0


class Loss(Struct, frozen=True):
    """A stretch of time in which clients got less than usual."""

    began: float
    ended: float  # the end of its latest interval
    stall: Stall


class ThroughputSeries(Struct, frozen=True):
    """The throughput over time, by the best source on clients."""

    intervals: Sequence[Interval] = ()
    baseline_ops: float | None = None  # None until enough was counted outside of incidents
    losses: tuple[Loss, ...] = ()
    present_loss: Loss | None = None  # the last of the losses, if it still goes on
    is_by_reads: bool = False  # the rate of an interval is then the percentage of regions that served the console


def build_throughput_series(cluster: Cluster, incidents: Sequence[Incident]) -> ThroughputSeries:
    """Return the throughput over time. The servers' counters cannot tell a loss, so their series has none."""
    if find_shown_round(cluster) is not None:
        return _build_read_series(cluster.reads.rounds)
    intervals = cluster.workload.intervals
    if cluster.application is not None and cluster.workload.by_application:
        return _build_application_series(cluster.application, intervals)
    incident_periods = [(i.began, math.inf if i.ended is None else i.ended) for i in incidents if not i.flicker]
    # The times of an incident are known only to about an interval.
    marked_intervals = [
        (i, any(began - i.seconds < i.t <= end + i.seconds for began, end in incident_periods)) for i in intervals
    ]
    losses = list[Loss]()
    baseline_ops = None
    for run in _split_into_runs(marked_intervals):
        calm = [interval.ops for interval, is_in_incident in run if not is_in_incident][-BASELINE_INTERVALS:]
        baseline_ops = median(calm) if len(calm) >= RECENT_INTERVALS else None
        if not cluster.workload.by_stores:
            losses += _find_losses(run, baseline_ops or 0.0)
    is_present = bool(losses) and losses[-1].ended == intervals[-1].t and _is_counting(cluster)
    return ThroughputSeries(intervals, baseline_ops, tuple(losses), losses[-1] if is_present else None)


MarkedInterval = tuple[Interval, bool]  # with whether it lies in an incident


def _split_into_runs(marked_intervals: Sequence[MarkedInterval]) -> list[list[MarkedInterval]]:
    """Split the intervals where the load was off: the next one may have another rate."""
    runs = list[list[MarkedInterval]]()
    counted_until = -math.inf
    for interval, is_in_incident in marked_intervals:
        has_paused = interval.t - counted_until > RECENT_INTERVALS * interval.seconds
        if not runs or (has_paused and not is_in_incident):
            runs.append([])
        runs[-1].append((interval, is_in_incident))
        counted_until = interval.t
    return runs


def _find_losses(run: Sequence[MarkedInterval], baseline_ops: float) -> list[Loss]:
    """Return the losses of one run of a client. Without an incident only a deep fall counts: a rate may waver."""
    intervals = [interval for interval, _ in run]
    times_in_outage = {interval.t for outage in find_outages(intervals, baseline_ops) for interval in outage}

    def is_low(place: int) -> bool:
        interval, is_in_incident = run[place]
        share = MIN_NORMAL_SHARE if is_in_incident else MIN_RESUMED_SHARE
        return interval.ops <= share * baseline_ops or interval.t in times_in_outage

    losses = list[Loss]()
    for places in (list(group) for is_loss, group in groupby(range(len(run)), is_low) if is_loss):
        first = intervals[places[0]]
        # The interval after the loss tells whether the client has resumed.
        stall = measure_load_stall(intervals[places[0] : places[-1] + 2], baseline_ops)
        losses.append(Loss(first.t - first.seconds, intervals[places[-1]].t, stall))
    return [loss for loss in losses if loss.ended - loss.began > MIN_STALL_S]


def _is_counting(cluster: Cluster) -> bool:
    last = cluster.workload.intervals[-1]
    return not cluster.workload.finished and cluster.t - last.t <= RECENT_INTERVALS * last.seconds


def _build_application_series(application: ApplicationState, intervals: Sequence[Interval]) -> ThroughputSeries:
    losses = tuple(
        Loss(*outage, measure_application_stall(application, outage)) for outage in list_outages(application)
    )
    rates = [interval.ops for interval in intervals if interval.count][-BASELINE_INTERVALS:]
    # The console sets the rate, so only the late answers after a stall can exceed it.
    baseline_ops = min(max(rates), PROBES_PER_S) if len(rates) >= RECENT_INTERVALS else None
    return ThroughputSeries(intervals, baseline_ops, losses, losses[-1] if measure_silence(application) else None)


def _build_read_series(rounds: Sequence[ReadRound]) -> ThroughputSeries:
    outages = find_read_outages(rounds)
    losses = tuple(
        Loss(outage[0].t - outage[0].waited_s, outage[-1].t, measure_read_stall(outage)) for outage in outages
    )
    intervals = [_convert_round(result) for result in rounds]
    return ThroughputSeries(
        intervals, ALL_REGIONS_PERCENT, losses, losses[-1] if rounds[-1].is_stall else None, is_by_reads=True
    )


def _convert_round(result: ReadRound) -> Interval:
    return Interval(
        t=result.t,
        seconds=result.seconds,
        count=len(result.served),
        ops=result.serving_percent,
        mean_us=None if result.slowest_ms is None else 1000 * result.slowest_ms,
        errors=len(result.stalled),
        p99_us=None,
    )
