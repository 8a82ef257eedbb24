"""Converts the data of each source to samples. The time between samples counts as unmeasured.

The fold already builds a `TrafficSample` from load tools, the check and server counters. For the app and the probes,
the console sets the request rate and knows exactly when requests were not served. Their samples therefore show only
availability: `AVAILABLE_OPS` or zero.
"""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import pairwise
from statistics import median_low

from console.model.application import ApplicationState, Period
from console.model.clients.reads import ReadRound
from console.model.clients.workload import TrafficSample
from console.model.impact_periods import Source, clip_periods, merge_periods
from console.util.structs import replace

from .thresholds import (
    GAP_SHARE,
    MAX_APP_SILENCE_S,
    MAX_JITTER_S,
    MAX_MISSING_SAMPLES,
    MIN_MISSED_S,
    MIN_STEADY_OPS,
    STEADY_S,
)

AVAILABLE_OPS = 100.0
INSTANT_S = 0.001  # the duration of a sample that represents one failed probe
_MAX_REPORT_PERIODS = 2.5  # a longer sample spans at least two missing reports
_MAX_SCRAPE_PERIODS = 6.0  # scrapes are less regular than reports, because the sum waits for the slowest server


def is_steady_traffic(intervals: Sequence[TrafficSample]) -> bool:
    """Return whether the latest server-side samples have enough traffic to measure an outage."""
    recent = [interval.ops for interval in intervals if interval.t > intervals[-1].t - STEADY_S]
    return bool(recent) and median_low(recent) >= MIN_STEADY_OPS


def select_reports(intervals: Sequence[TrafficSample], start: int, source: Source) -> list[TrafficSample]:
    """Return the intervals from index `start` on, without those that span missing ones and show no stall throughout.

    A cumulative counter gives only the mean for that time, in which a client that catches up can hide an outage.
    """
    if not source.is_conclusive:
        return list(intervals[start:])
    max_periods = _MAX_SCRAPE_PERIODS if source.is_server_side else _MAX_REPORT_PERIODS
    kept = list(intervals[start:2])
    for index in range(max(2, start), len(intervals)):
        older, previous, interval = intervals[index - 2 : index + 1]
        is_average = interval.seconds - interval.idle_s > max_periods * max(1.0, older.seconds, previous.seconds)
        if not is_average or interval.ops <= GAP_SHARE * previous.ops or interval.errors > interval.count:
            kept.append(interval)
    return kept


def convert_intervals(intervals: Sequence[TrafficSample], source: Source) -> list[TrafficSample]:
    """Convert a workload's intervals to samples.

    The counters of the stores are shifted earlier by the mean scrape delay. Reports can arrive late and in bursts, so
    each is shifted earlier until it does not overlap the next. A report that starts with a long idle time is split into
    an idle sample and an active one.
    """
    if source is Source.STORES:
        lags = [interval.t - interval.scraped_at for interval in intervals if interval.scraped_at is not None]
        lag_s = sum(lags) / len(lags) if lags else 0.0
        return [replace(interval, t=interval.t - lag_s) for interval in intervals]
    samples = list[TrafficSample]()
    latest_end = math.inf
    for interval in reversed(intervals):
        overlaps_next = interval.t > latest_end + INSTANT_S
        sample = replace(interval, t=latest_end) if overlaps_next else interval
        latest_end = sample.t - sample.seconds
        active_s = sample.seconds - sample.idle_s
        if sample.idle_s > MIN_MISSED_S and active_s > 0:
            samples.append(replace(sample, seconds=active_s, ops=sample.count / active_s, idle_s=0.0))
            samples.append(_build_sample(Period(latest_end, sample.t - active_s), ops=0.0))
        else:
            samples.append(sample)
    return samples[::-1]


def convert_application(application: ApplicationState, since: float) -> list[TrafficSample]:
    """Convert the app's probes after a time to samples. A failure is recorded at the time its probe was sent."""
    if application.last_pass is None:
        return []
    stalls = [stall for stall in application.stalls if stall.ended > since]
    if application.t - application.last_pass > MAX_APP_SILENCE_S:
        stalls.append(Period(application.last_pass, application.t))
    failures = Counter(application.failures)  # by time
    stall_starts = [stall.began for stall in stalls]
    began = min(application.last_pass, *application.passes[:1], *stall_starts, *failures)

    # Each failure gets its own instantaneous sample, which ends at the time of the failure.
    cuts = []
    for t in failures:
        cuts += [t - INSTANT_S, t]
    samples = _build_availability(Period(began - 1.0, application.t), stalls, cuts)
    for index, sample in enumerate(samples):
        if sample.t in failures:
            samples[index] = replace(sample, errors=failures[sample.t])
    return samples


def convert_read_probes(rounds: Sequence[ReadRound]) -> list[TrafficSample]:
    """Convert the read probes to samples. A sample is unavailable if any probed region is unavailable."""
    waits = [Period(each.t - each.waited_s, each.t) for each in rounds if each.is_stall]
    return _convert_waits(rounds, waits)


def convert_tso_probe(rounds: Sequence[ReadRound]) -> list[TrafficSample]:
    """Convert the TSO probe results to samples. A sample is unavailable while PD issues no timestamps."""
    waits = [Period(each.t - (each.timestamp_waited_s or 0.0), each.t) for each in rounds if each.is_timestamp_stall]
    probed_rounds = [each for each in rounds if each.timestamp_waited_s is not None]
    return _convert_waits(probed_rounds, waits)


def convert_read_latencies(rounds: Sequence[ReadRound]) -> list[TrafficSample]:
    """Return one sample per round of read probes, with the percentage of available regions and the slowest read."""
    samples = list[TrafficSample]()
    for each in rounds:
        slowest_ms = each.slowest_ms
        mean_us = None if slowest_ms is None else 1000 * slowest_ms
        samples.append(
            TrafficSample(each.t, each.seconds, len(each.served), each.serving_percent, mean_us, errors=0, p99_us=None)
        )
    return samples


def _is_interrupted(last: ReadRound, following: ReadRound) -> bool:
    """Return whether the time between two rounds is unmeasured. During a stall, one missing round is enough."""
    if last.is_stall or last.is_timestamp_stall:
        return following.t - last.t > following.seconds + MAX_JITTER_S
    return following.t - last.t > MAX_MISSING_SAMPLES * following.seconds


def _convert_waits(rounds: Sequence[ReadRound], waits: Sequence[Period]) -> list[TrafficSample]:
    if not rounds:
        return []
    breaks = [(last, each) for last, each in pairwise(rounds) if _is_interrupted(last, each)]
    starts = [rounds[0].t, *(each.t for _, each in breaks)]  # a first round shows availability only at its end
    ends = [*(last.t for last, _ in breaks), rounds[-1].t]
    measured = map(Period, starts, ends, strict=True)
    stalls = merge_periods(waits)
    samples = list[TrafficSample]()
    for span in merge_periods([*measured, *stalls]):
        samples += _build_availability(span, stalls)
    return samples


def _build_availability(span: Period, stalls: Sequence[Period], cuts: Iterable[float] = ()) -> list[TrafficSample]:
    """Return samples that cover a span, split at the stall boundaries and at the given times."""
    stalls = clip_periods(stalls, span)
    times = {span.began, span.ended}
    for stall in stalls:
        times.update((stall.began, stall.ended))
    times.update(t for t in cuts if span.began < t < span.ended)

    samples = list[TrafficSample]()
    for began, ended in pairwise(sorted(times)):
        while stalls and stalls[0].ended <= began:
            del stalls[0]
        is_stalled = bool(stalls) and stalls[0].began <= began
        samples.append(_build_sample(Period(began, ended), ops=0.0 if is_stalled else AVAILABLE_OPS))
    return samples


def _build_sample(span: Period, ops: float) -> TrafficSample:
    return TrafficSample(span.ended, span.seconds, round(ops * span.seconds), ops, mean_us=None, errors=0, p99_us=None)
