"""Summarizes the client impact of one scenario as metrics such as outage duration and recovery time."""

from __future__ import annotations

import statistics
from collections.abc import Sequence

from console.impact.attribution import FaultSpan, summarize_faults
from console.impact.measurement import ClientImpact
from console.impact.thresholds import (
    BASELINE_S,
    HOLD_S,
    MAX_TOLERATED_ERROR_SHARE,
    MIN_UNEXPLAINED_ERRORS,
    RECOVERED_SHARE,
)
from console.impact.words import summarize_impact
from console.model.application import Period
from console.model.cluster import Interval
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, clip_periods, measure_overlap, merge_periods
from console.model.impact_summary import ImpactSummary
from console.util.structs import replace

from .results import ScenarioMeasurement

CHART_LEAD_S = 10.0  # The chart starts this long before the injection.
FINAL_WINDOW_S = 10.0
MAX_RECURRENCE_GAP_S = 10.0  # Errors that are at most this far apart belong to one series.
MIN_RECURRENCE_S = 15.0  # A pool has replaced its stale connections by then, so a longer series is a disruption.


def measure_fault(
    impact: ClientImpact, fault: Period, baseline_ops: float | None, capacity: float, *, is_series: bool = False
) -> ScenarioMeasurement:
    """Measure the client impact while the fault was active.

    Args:
        fault: The period from the injection to the start of the revert, or to now.
        baseline_ops: The throughput before the injection.
        capacity: The fraction of servers that remain. If they are saturated, throughput only has to recover to this
            fraction of baseline.
        is_series: Whether the fault is a rolling restart. If so, the recovery time is the longest interruption.
    """
    summary = _summarize(impact, fault)
    periods = tuple(period for period in _list_workload_periods(summary) if period.began < fault.ended)
    during = replace(summary, periods=periods)
    samples = _list_samples(impact)
    fault_samples = [sample for sample in samples if fault.began < sample.t <= fault.ended]
    final_samples = [sample for sample in fault_samples if sample.t > fault.ended - FINAL_WINDOW_S]

    baseline_samples = [sample for sample in samples if fault.began - BASELINE_S < sample.t <= fault.began]

    # Service has recovered when the last stall, throughput shortfall or series of errors has ended.
    expected_share = _find_expected_share(capacity, baseline_samples, final_samples)
    required_ops = RECOVERED_SHARE * expected_share * (baseline_ops or 0.0)
    error_spans = _list_error_spans(during.periods)
    disruptions = merge_periods([*_list_disruptions(during.periods, samples, required_ops, impact.t), *error_spans])
    recovery_s = _find_recovery_s(disruptions, fault, is_series=is_series)
    is_failing = any(_is_still_failing(span, fault) for span in error_spans)
    if is_failing and not is_series:
        recovery_s = None

    final_ops = None
    if final_samples:
        final_ops = statistics.fmean(sample.ops for sample in final_samples)
    return ScenarioMeasurement(
        is_measured=_is_measured(impact, fault, fault_samples) and bool(baseline_ops),
        is_felt=bool(during.periods),
        outage_s=_find_longest(during, ImpactType.STALLED, fault),
        recovery_s=recovery_s,
        blocked_s=_find_longest(summary, ImpactType.BLOCKED, fault),
        reverted_s=fault.seconds,
        baseline_ops=baseline_ops,
        lowest_ops=min((sample.ops for sample in fault_samples), default=None),
        final_ops=final_ops,
        capacity=capacity,
        errors=during.errors,
        error_codes=during.error_codes,
        is_failing_at_end=is_failing,
        tool_down_s=sum(period.seconds for period in during.tool_downtimes),
    )


def add_rejoin(measurement: ScenarioMeasurement, impact: ClientImpact, fault: Period) -> ScenarioMeasurement:
    """Add the impact that began after the revert, and the samples for the chart."""
    summary = _summarize(impact, fault)
    periods = tuple(period for period in _list_workload_periods(summary) if period.began >= fault.ended)
    after = replace(summary, periods=periods)
    chart_samples = (sample for sample in _list_samples(impact) if sample.t >= fault.began - CHART_LEAD_S)
    stalls = after.select(ImpactType.STALLED)
    return replace(
        measurement,
        rejoin=summarize_impact(after, names_clients=False) if after.periods else "",
        rejoin_outage_s=max((period.seconds for period in stalls), default=0.0),
        samples=tuple((round(sample.t - fault.began, 1), round(sample.ops, 1)) for sample in chart_samples),
    )


def _summarize(impact: ClientImpact, fault: Period) -> ImpactSummary:
    fault_id = ""  # There is only one fault, so it needs no name.
    return summarize_faults(impact, [FaultSpan(fault_id, fault.began, is_exact=True)])[fault_id]


def _list_workload_periods(summary: ImpactSummary) -> list[ImpactPeriod]:
    """Return the impact periods observed by the workload, excluding those observed by read probes."""
    return [period for period in summary.periods if period.source is not Source.PROBES]


def _list_samples(impact: ClientImpact) -> Sequence[Interval]:
    return impact.traffic.samples if impact.traffic is not None else ()


def _find_expected_share(capacity: float, baseline: Sequence[Interval], final: Sequence[Interval]) -> float:
    """Return the fraction of the baseline throughput that the remaining servers should deliver.

    Saturation lowers the throughput by as much as it raises the latency. A drop at unchanged latency means that some
    clients are stuck on the failed server, which the lost capacity does not excuse.
    """
    baseline_ms = _find_median_latency_ms(baseline)
    final_ms = _find_median_latency_ms(final)
    if not baseline_ms or not final_ms:
        return capacity
    return max(capacity, min(1.0, baseline_ms / final_ms))


def _find_median_latency_ms(samples: Sequence[Interval]) -> float | None:
    latencies_ms = []
    for sample in samples:
        if sample.count and sample.percentile is not None:
            latencies_ms.append(sample.percentile[1])
        elif sample.count and sample.mean_us is not None:
            latencies_ms.append(sample.mean_us / 1000)
    return statistics.median(latencies_ms) if latencies_ms else None


def _list_disruptions(
    periods: Sequence[ImpactPeriod], samples: Sequence[Interval], required_ops: float, now: float
) -> list[Period]:
    """Return the periods of disrupted service: stalls, and throughput below `required_ops`."""
    disruptions = []
    for period in periods:
        if period.type in (ImpactType.STALLED, ImpactType.NO_TRAFFIC):
            disruptions.append(Period(period.began, now) if period.is_ongoing else period.span)
        elif period.type is ImpactType.DEGRADED:
            disruptions += _list_shortfalls(period, samples, required_ops)
    return disruptions


def _list_shortfalls(period: ImpactPeriod, samples: Sequence[Interval], required_ops: float) -> list[Period]:
    """Return the intervals of a slowdown that are below `required_ops`, averaging neighbors to filter out noise."""
    inside = [sample for sample in samples if period.began < sample.t <= period.ended]
    shortfalls = []
    for sample in inside:
        nearby_ops = statistics.fmean(other.ops for other in inside if abs(other.t - sample.t) <= HOLD_S / 2)
        if max(sample.ops, nearby_ops) < required_ops:
            shortfalls.append(Period(sample.t - sample.seconds, sample.t))
    return shortfalls


def _list_error_spans(periods: Sequence[ImpactPeriod]) -> list[Period]:
    """Return the periods in which errors were frequent, or kept recurring at any rate."""
    failing = [period for period in periods if period.type is ImpactType.FAILING]
    spans = [period.span for period in failing if _has_many_errors(period)]

    all_series: list[list[ImpactPeriod]] = []
    for period in failing:
        if all_series and period.began - all_series[-1][-1].ended <= MAX_RECURRENCE_GAP_S:
            all_series[-1].append(period)
        else:
            all_series.append([period])
    for series in all_series:
        span = Period(series[0].began, series[-1].ended)
        if span.seconds >= MIN_RECURRENCE_S and sum(period.errors for period in series) >= MIN_UNEXPLAINED_ERRORS:
            spans.append(span)
    return spans


def _is_still_failing(errors: Period, fault: Period) -> bool:
    """Return whether the fault ended too soon after these errors to show that they had stopped."""
    quiet_s = MAX_RECURRENCE_GAP_S if errors.seconds >= MIN_RECURRENCE_S else HOLD_S
    return errors.ended >= fault.ended - quiet_s


def _has_many_errors(period: ImpactPeriod) -> bool:
    """Return whether a period has enough errors to be a disruption. A few stale pooled connections do not count."""
    if period.errors < MIN_UNEXPLAINED_ERRORS:
        return False
    return period.errors >= MAX_TOLERATED_ERROR_SHARE * (period.baseline_ops or 0.0) * period.seconds


def _find_recovery_s(disruptions: Sequence[Period], fault: Period, *, is_series: bool) -> float | None:
    """Return the seconds until the last disruption ended, or None if it lasted until the revert."""
    if not disruptions:
        return 0.0
    if is_series:
        return max(period.seconds for period in disruptions)
    if disruptions[-1].ended >= fault.ended - HOLD_S:
        return None
    return disruptions[-1].ended - fault.began


def _find_longest(summary: ImpactSummary, impact_type: ImpactType, fault: Period) -> float:
    spans = clip_periods((period.span for period in summary.select(impact_type)), fault)
    return max((span.seconds for span in spans), default=0.0)


def _is_measured(impact: ClientImpact, fault: Period, fault_samples: Sequence[Interval]) -> bool:
    gaps = (period.span for period in impact.periods if period.type is ImpactType.UNKNOWN)
    return bool(fault_samples) and sum(measure_overlap(gap, fault) for gap in gaps) <= HOLD_S


def add_worst_restart(series: ScenarioMeasurement, restarts: Sequence[ScenarioMeasurement]) -> ScenarioMeasurement:
    """Return the measurement of a rolling restart, updated with the worst durations of its individual restarts.

    A long rolling restart outlasts the retained samples, so the overall measurement can miss its early restarts.
    """
    measurements = [series, *restarts]
    return replace(
        series,
        outage_s=max(measurement.outage_s for measurement in measurements),
        recovery_s=max(measurement.recovery_s or 0.0 for measurement in measurements),
        blocked_s=max(measurement.blocked_s for measurement in measurements),
    )
