"""What clients got over time: the series of the chart, its usual level, and the stretches below that."""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import groupby, takewhile
from statistics import median

from msgspec import Struct

from console.util.structs import replace

from .application import PROBES_PER_S, ApplicationState
from .application_stats import list_outages, measure_silence
from .client_stats import (
    BASELINE_INTERVALS,
    MAX_STALLED_SHARE,
    MIN_NORMAL_SHARE,
    MIN_RESUMED_SHARE,
    MIN_STALL_S,
    RECENT_INTERVALS,
    Stall,
    build_client_stats,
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
# Hysteresis, in shares of the baseline. During an incident, a slowdown begins at `MIN_NORMAL_SHARE`.
MAX_UNEXPLAINED_SHARE = 0.5  # without an incident it begins only here, because throughput is noisy
MIN_RECOVERED_SHARE = 0.8  # it ends above this
MIN_HOLD_S = 3.5  # a change must last this long to count: four intervals of about a second
# Detection confirms a slowdown within this time. A moderate drop that outlasts it unconfirmed is a change of load.
MAX_UNEXPLAINED_S = 15.0


class Loss(Struct, frozen=True):
    """A stretch of time in which clients got less than usual."""

    began: float
    ended: float  # the end of its latest low interval
    stall: Stall


class ThroughputSeries(Struct, frozen=True):
    """The throughput over time, by the best source on clients."""

    intervals: Sequence[Interval] = ()
    baseline_ops: float | None = None  # None until enough was counted outside of incidents
    losses: tuple[Loss, ...] = ()
    present_loss: Loss | None = None  # the last of the losses, until its end is confirmed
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
    present_loss = None
    for run in _split_into_runs(marked_intervals):
        calm = [interval.ops for interval, is_in_incident in run if not is_in_incident][-BASELINE_INTERVALS:]
        baseline_ops = median(calm) if len(calm) >= RECENT_INTERVALS else None
        if not cluster.workload.by_stores:
            run_losses, is_open = _find_losses(run, baseline_ops or 0.0)
            losses += run_losses
            present_loss = run_losses[-1] if is_open and _is_counting(cluster) else None
    return ThroughputSeries(intervals, baseline_ops, tuple(losses), present_loss)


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


def _find_losses(run: Sequence[MarkedInterval], baseline_ops: float) -> tuple[list[Loss], bool]:
    """Return the losses of one run of a client, and whether the last one is still open.

    A loss opens once throughput has been low for longer than `MIN_STALL_S`. It closes after `MIN_HOLD_S`
    above the higher exit threshold, so a rate that hovers around a threshold is one loss. A stall is not held open: it
    closes with the first such interval.
    """
    intervals = [interval for interval, _ in run]
    times_in_outage = {interval.t for outage in find_outages(intervals, baseline_ops) for interval in outage}
    spans = list[range]()  # the indexes of each loss
    is_open = False
    start = 0  # the index at which the present loss began, or the next one may begin
    normal_at = intervals[0].t  # when throughput was last normal
    for index, (interval, is_in_incident) in enumerate(run):
        if interval.ops > MIN_RECOVERED_SHARE * baseline_ops:
            normal_at = interval.t
        share = _choose_threshold(interval.t - normal_at, is_open=is_open, is_in_incident=is_in_incident)
        if interval.ops <= share * baseline_ops or interval.t in times_in_outage:
            if is_open:
                spans[-1] = range(start, index + 1)
            elif interval.t - intervals[start].t + intervals[start].seconds > MIN_STALL_S:
                spans.append(range(start, index + 1))
                is_open = True
            continue
        if is_open:
            last_low_t = intervals[spans[-1][-1]].t
            has_stalled = any(0 <= last_low_t - t < MIN_HOLD_S for t in times_in_outage)
            is_open = not has_stalled and interval.t - last_low_t < MIN_HOLD_S
        if not is_open:
            start = index + 1
    return [_build_loss(intervals, span, baseline_ops) for span in spans], is_open


def _choose_threshold(low_for_s: float, *, is_open: bool, is_in_incident: bool) -> float:
    """Return the share of the baseline at or below which an interval belongs to a loss."""
    if not is_in_incident and low_for_s > MAX_UNEXPLAINED_S:
        return MIN_RESUMED_SHARE
    if is_open:
        return MIN_RECOVERED_SHARE
    return MIN_NORMAL_SHARE if is_in_incident else MAX_UNEXPLAINED_SHARE


def _build_loss(intervals: Sequence[Interval], span: range, baseline_ops: float) -> Loss:
    first = intervals[span[0]]
    # The interval after the loss tells whether the client has resumed.
    measured = intervals[span.start : span.stop + 1]
    stall = measure_load_stall(measured, baseline_ops)
    if stall.has_happened and span.stop == len(intervals):
        stall = _extend_stall(stall, measured, baseline_ops)
    return Loss(first.t - first.seconds, intervals[span[-1]].t, stall)


def _extend_stall(stall: Stall, intervals: Sequence[Interval], baseline_ops: float) -> Stall:
    """Keep a stall present through a brief trickle: during elections a few requests pass before clients resume."""
    trickle = list(takewhile(lambda each: each.ops > MAX_STALLED_SHARE * baseline_ops, reversed(intervals)))
    has_resumed = any(interval.ops >= MIN_RESUMED_SHARE * baseline_ops for interval in trickle)
    trickle_s = sum(interval.seconds for interval in trickle)
    if not 0 < trickle_s < MIN_HOLD_S or has_resumed:
        return stall
    before_trickle = measure_load_stall(intervals[: -len(trickle)], baseline_ops)
    return replace(stall, present_s=before_trickle.present_s + trickle_s)


def is_lagging(cluster: Cluster, series: ThroughputSeries, since: float) -> bool:
    """Return whether clients have high latency, compared with the time before `since`.

    The state changes only after the intervals of `MIN_HOLD_S` agree. The intervals of a loss do not count: the
    requests that waited it out say nothing about the present.
    """
    stats = build_client_stats(cluster, since, None)
    source = stats.reads if series.is_by_reads else stats.load
    if source is None or (cluster.workload.by_stores and not series.is_by_reads):
        return False
    start = max(since, series.losses[-1].ended) if series.losses else since
    newest_first = takewhile(lambda each: each.t > start, reversed(series.intervals))
    for is_slow, streak in groupby(newest_first, lambda each: source.waits.is_slow((each.mean_us or 0) / 1000)):
        if sum(interval.seconds for interval in streak) >= MIN_HOLD_S:
            return is_slow
    return False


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
