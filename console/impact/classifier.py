"""Classifies the samples of any source into periods of client impact."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from itertools import dropwhile, pairwise
from statistics import median

from console.model.application import Period
from console.model.error_codes import count_errors, sum_error_codes
from console.util.structs import replace

from .baseline import RatedSample
from .periods import ImpactPeriod, ImpactType, Source
from .stalls import Samples, find_stalls
from .thresholds import (
    DEGRADED_SHARE,
    ERROR_RATE_RATIO,
    HIGH_LATENCY_MARGIN_MS,
    HIGH_LATENCY_RATIO,
    HOLD_S,
    MAX_ERROR_GAP_S,
    MIN_MISSED_S,
    MIN_MISSED_SIGMAS,
    MIN_UNEXPLAINED_ERRORS,
    RECOVERED_SHARE,
    UNEXPLAINED_SHARE,
)


def classify_samples(
    runs: Sequence[Samples], source: Source, probe_stalls: Sequence[Period] = ()
) -> list[ImpactPeriod]:
    """Return the periods of impact, oldest first. Periods that have not ended by the last sample are ongoing.

    Args:
        runs: The result of `rate_samples`. The time between two runs is classified as unknown.
    """
    periods = list[ImpactPeriod]()
    for run in runs:
        found = _classify_run(run, source, probe_stalls)
        if run is not runs[-1]:
            found = [replace(period, is_ongoing=False) for period in found]
        periods += found
    for earlier, later in pairwise(runs):
        periods.append(ImpactPeriod(ImpactType.UNKNOWN, source, earlier[-1].ended, later[0].began))
    return sorted(periods, key=lambda period: period.began)


def _classify_run(samples: Samples, source: Source, probe_stalls: Sequence[Period]) -> list[ImpactPeriod]:
    """Find stalls first, then slowdowns between them, then high latency in the rest. Errors can overlap any type."""
    now = samples[-1].ended
    periods = list[ImpactPeriod]()
    for stall in find_stalls(samples, probe_stalls):
        period = _build_period(ImpactType.STALLED, source, samples, stall.span)
        periods.append(replace(period, gaps=stall.gaps, is_ongoing=stall.span.ended >= now))

    for part, limits in list(_split_around(samples, periods)):
        for group in _group_samples(part, lambda sample: sample.share <= RECOVERED_SHARE, HOLD_S):
            if _is_slowdown(group):
                # A sample at the edge of a stall belongs to neither period, so extend the slowdown over it.
                began = limits.began if group[0] is part[0] else group[0].began
                ended = limits.ended if group[-1] is part[-1] else group[-1].ended
                period = _build_period(ImpactType.DEGRADED, source, group, Period(began, ended))
                periods.append(replace(period, is_ongoing=limits.ended >= now and now - ended < HOLD_S))

    for part, limits in list(_split_around(samples, periods)):
        # Skip the first sample after a stall. Its latency comes from requests that waited during the stall.
        settled = part if part[0] is samples[0] else part[1:]
        for streak in _group_samples(settled, _has_high_latency, HOLD_S):
            group = list(dropwhile(lambda sample: not sample.is_in_fault, streak))
            if len(group) > 1 and sum(each.seconds for each in group if _has_high_latency(each)) >= HOLD_S:
                period = _build_period(ImpactType.HIGH_LATENCY, source, group)
                periods.append(replace(period, is_ongoing=limits.ended >= now and now - period.ended < HOLD_S))

    for group in _group_samples(samples, _has_excess_errors, MAX_ERROR_GAP_S):
        period = _build_period(ImpactType.FAILING, source, group)
        if period.errors >= MIN_UNEXPLAINED_ERRORS or any(each.is_in_fault for each in group):
            periods.append(replace(period, is_ongoing=now - period.ended < MAX_ERROR_GAP_S))
    return periods


def _split_around(samples: Samples, periods: Sequence[ImpactPeriod]) -> Iterator[tuple[Samples, Period]]:
    """Yield each group of samples that lies entirely between the periods, with the bounds of that gap."""
    edges = [t for period in sorted(periods, key=lambda period: period.began) for t in period.span]
    times = [samples[0].began, *edges, samples[-1].ended]
    index = 0
    for limits in map(Period, times[::2], times[1::2]):
        part = list[RatedSample]()
        while index < len(samples) and samples[index].ended <= limits.ended:
            if samples[index].began >= limits.began:
                part.append(samples[index])
            index += 1
        if part:
            yield part, limits


def _group_samples(samples: Samples, is_member: Callable[[RatedSample], bool], max_gap_s: float) -> Iterator[Samples]:
    """Yield groups of matching samples, including any interruptions shorter than `max_gap_s`."""
    members = [index for index, sample in enumerate(samples) if is_member(sample)]
    start = 0
    for position, index in enumerate(members):
        is_last = position + 1 == len(members)
        if is_last or samples[members[position + 1]].began - samples[index].ended >= max_gap_s:
            yield samples[members[start] : index + 1]
            start = position + 1


def _is_slowdown(samples: Samples) -> bool:
    """Return whether throughput stayed low enough, for long enough, that random noise cannot explain it."""
    seconds = 0.0
    missed_s = 0.0
    for sample in samples:
        seconds += sample.seconds
        missed_s += sample.seconds * (1 - sample.share)
        if missed_s <= 0:
            seconds = missed_s = 0.0
        if missed_s < MIN_MISSED_S or not sample.baseline.ops:
            continue
        max_share = DEGRADED_SHARE if sample.is_in_fault else UNEXPLAINED_SHARE
        noise_s = MIN_MISSED_SIGMAS * math.sqrt(seconds / sample.baseline.ops)
        if 1 - missed_s / seconds <= max_share and missed_s >= noise_s:
            return True
    return False


def _has_high_latency(sample: RatedSample) -> bool:
    baseline_ms = sample.baseline.latency_ms
    if sample.latency_ms is None or baseline_ms is None:
        return False
    return sample.latency_ms > max(HIGH_LATENCY_RATIO * baseline_ms, baseline_ms + HIGH_LATENCY_MARGIN_MS)


def _has_excess_errors(sample: RatedSample) -> bool:
    if not sample.failures:
        return False
    if sample.baseline.errors_per_s is None:
        return not sample.ops
    expected = sample.baseline.errors_per_s * sample.seconds
    return sample.failures > ERROR_RATE_RATIO * expected + MIN_MISSED_SIGMAS * math.sqrt(expected)


def _build_period(
    impact_type: ImpactType, source: Source, samples: Samples, span: Period | None = None
) -> ImpactPeriod:
    """Build a period from the metrics of the samples within `span`, which defaults to the span of all samples."""
    span = span or Period(samples[0].began, samples[-1].ended)
    touched = [each for each in samples if each.began < span.ended and span.began < each.ended]
    inside = [each for each in touched if span.began <= each.began and each.ended <= span.ended]
    latencies = [each.latency_ms for each in inside if each.latency_ms is not None]
    operations = sum(each.ops * each.seconds for each in inside)
    errors = sum(each.errors for each in touched)
    error_codes = sum_error_codes((each.error_codes for each in touched), total=errors)
    return ImpactPeriod(
        type=impact_type,
        source=source,
        began=span.began,
        ended=span.ended,
        baseline_ops=touched[0].baseline.ops,
        mean_ops=operations / sum(each.seconds for each in inside) if inside else 0.0,
        errors=max(errors, count_errors(error_codes)),
        error_codes=error_codes,
        baseline_ms=touched[0].baseline.latency_ms,
        latency_ms=median(latencies) if latencies else None,
    )
