"""Summarizes the client impact of one scenario as metrics such as outage duration and recovery time."""

import statistics
from collections.abc import Sequence

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.clients.workload import TrafficSample
from console.model.impact_periods import ImpactType, clip_periods, measure_overlap, measure_slow_tail, merge_periods
from console.model.sql.error_codes import count_errors, sum_error_codes
from console.monitor.impact.attribution import summarize_span
from console.monitor.impact.impact_text import summarize_impact
from console.monitor.impact.recovery import (
    Bounds,
    find_longest_s,
    list_client_periods,
    list_client_samples,
    list_unmeasured,
    measure_service,
)
from console.monitor.impact.reference_rates import select_baseline
from console.monitor.impact.thresholds import BASELINE_S, MIN_MISSED_S, RECOVERED_SHARE, UNEXPLAINED_SHARE
from console.util.structs import replace

from .results import ScenarioMeasurement

FINAL_WINDOW_S = 10.0
_UNMEASURED_TYPES = (ImpactType.UNKNOWN, ImpactType.NO_TRAFFIC)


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
    samples = list_client_samples(impact)
    fault_samples = [sample for sample in samples if fault.began < sample.t <= fault.ended]
    final_samples = [sample for sample in fault_samples if sample.t > fault.ended - FINAL_WINDOW_S]
    baseline_samples = select_baseline(samples, Period(fault.began - BASELINE_S, fault.began), impact.load_changes)
    expected_share = _find_expected_share(capacity, baseline_samples, final_samples)
    service = measure_service(impact, fault, RECOVERED_SHARE * expected_share * (baseline_ops or 0.0))

    periods = list_client_periods(impact, fault)
    downtimes = [period for period in periods if period.tool_failure is not None]
    stalls = [period for period in periods if period.type is ImpactType.STALLED]
    longest_stall = max(stalls, key=lambda period: period.seconds, default=None)
    return ScenarioMeasurement(
        has_impact=any(period.type not in _UNMEASURED_TYPES for period in periods),
        outage=service.outage if fault_samples else Bounds(0.0, fault.seconds),
        slow_tail_s=measure_slow_tail(longest_stall, periods, until=fault.ended),
        failover=service.interruption if is_series else service.recovery,
        recovery_s=service.interruption.at_most_s if is_series else service.resumed_s,
        blocked_s=_find_longest_block_s(impact, fault),
        max_blocked_s=_find_longest_possible_block_s(impact, fault),
        failure_s=max(service.failure_s, 0.0 if is_series else service.failed_until_s),
        probe_stall_s=_find_longest_probe_stall_s(impact, fault),
        unmeasured_s=sum(span.seconds for span in service.unmeasured),
        reverted_s=fault.seconds,
        baseline_ops=baseline_ops,
        lowest_ops=min((sample.ops for sample in fault_samples), default=None),
        final_ops=statistics.fmean(sample.ops for sample in final_samples) if final_samples else None,
        capacity=capacity,
        errors=service.errors,
        all_errors=_count_all_errors(impact, fault, service.errors),
        error_codes=service.error_codes,
        is_failing_at_end=service.is_failing_at_end,
        tool_down_s=sum(measure_overlap(period.span, fault) for period in downtimes),
        tool_failure=next((period.tool_failure.summary for period in periods if period.tool_failure), ""),
    )


def revise_stall(measurement: ScenarioMeasurement, impact: ClientImpact, fault: Period) -> ScenarioMeasurement:
    """Measure the stall again after the rejoin, because later samples can move its end. A replay shows that duration.

    A longer stall replaces the whole measurement. A shorter one leaves the recovery time alone, so no verdict improves.
    """
    samples = list_client_samples(impact)
    if not samples or samples[0].t > fault.began:  # They were discarded during a long rejoin.
        return measurement
    revised = measure_fault(impact, fault, measurement.baseline_ops, measurement.capacity)
    if revised.outage.at_least_s > measurement.outage.at_least_s + MIN_MISSED_S and measurement.recovery_s is not None:
        return revised
    return replace(measurement, outage=revised.outage, slow_tail_s=revised.slow_tail_s, all_errors=revised.all_errors)


def add_rejoin(
    measurement: ScenarioMeasurement, impact: ClientImpact, fault: Period, *, is_finished: bool = True
) -> ScenarioMeasurement:
    """Add the impact since the revert.

    Args:
        is_finished: Whether the rejoin was observed to its end. If not, its durations have no upper bound.
    """
    window = Period(fault.ended, impact.t)
    service = measure_service(impact, window, UNEXPLAINED_SHARE * (measurement.baseline_ops or 0.0))
    periods = tuple(period for period in list_client_periods(impact, window) if period.began >= window.began)
    summary = replace(summarize_span(impact, fault.began, None), periods=periods)
    settled = [sample.ops for sample in list_client_samples(impact) if sample.t > impact.t - FINAL_WINDOW_S]
    return replace(
        measurement,
        failure_s=max(measurement.failure_s, service.failure_s),
        probe_stall_s=max(measurement.probe_stall_s, _find_longest_probe_stall_s(impact, window)),
        settled_ops=statistics.fmean(settled) if settled and window.seconds >= FINAL_WINDOW_S else None,
        all_errors=measurement.all_errors + _count_all_errors(impact, window, service.errors),
        rejoin_blocked_s=_find_longest_block_s(impact, window),
        max_blocked_s=max(measurement.max_blocked_s, _find_longest_possible_block_s(impact, window)),
        rejoin=summarize_impact(summary, names_clients=False) if periods else "",
        rejoin_outage=service.outage if is_finished else Bounds(service.outage.at_least_s),
        rejoin_interruption=service.interruption if is_finished else Bounds(service.interruption.at_least_s),
    )


def _count_all_errors(impact: ClientImpact, window: Period, impact_errors: int) -> int:
    """Count every failed request. Only `impact_errors` has those that crashed a load tool before it reported them."""
    samples = (sample for sample in list_client_samples(impact) if window.began < sample.t <= window.ended)
    return max(impact_errors, sum(max(sample.errors, count_errors(sample.error_codes)) for sample in samples))


def _find_longest_block_s(impact: ClientImpact, window: Period) -> float:
    blocks = (span for period in impact.periods if period.type is ImpactType.BLOCKED for span in period.observed)
    return find_longest_s(clip_periods(blocks, window))


def _find_longest_possible_block_s(impact: ClientImpact, window: Period) -> float:
    """Return the longest TSO outage, including the adjacent time in which the probes did not report."""
    blocks = [period.span for period in impact.periods if period.type is ImpactType.BLOCKED]
    holes = list_unmeasured(() if impact.probes is None else impact.probes.samples, window)
    chains = clip_periods(merge_periods([*blocks, *holes], MIN_MISSED_S), window)
    return find_longest_s(chain for chain in chains if any(measure_overlap(chain, block) for block in blocks))


def _find_longest_probe_stall_s(impact: ClientImpact, window: Period) -> float:
    periods = () if impact.probes is None else impact.probes.periods
    return find_longest_s(clip_periods((each.span for each in periods if each.type is ImpactType.STALLED), window))


def _find_expected_share(capacity: float, baseline: Sequence[TrafficSample], final: Sequence[TrafficSample]) -> float:
    """Return the fraction of the baseline throughput that the remaining servers should deliver.

    Saturation lowers the throughput by as much as it raises the latency. A drop at unchanged latency means that some
    clients are stuck on the failed server, which the lost capacity does not excuse.
    """
    baseline_ms = _find_median_latency_ms(baseline)
    final_ms = _find_median_latency_ms(final)
    if not baseline_ms or not final_ms:
        return capacity
    return max(capacity, min(1.0, baseline_ms / final_ms))


def _find_median_latency_ms(samples: Sequence[TrafficSample]) -> float | None:
    latencies_ms = []
    for sample in samples:
        if sample.count and sample.percentile is not None:
            latencies_ms.append(sample.percentile[1])
        elif sample.count and sample.mean_us is not None:
            latencies_ms.append(sample.mean_us / 1000)
    return statistics.median(latencies_ms) if latencies_ms else None


def add_restart(series: ScenarioMeasurement, restart: ScenarioMeasurement) -> ScenarioMeasurement:
    """Add one restart to the measurement of a rolling restart, which can outlast the retained samples."""
    lowest_rates = [each.lowest_ops for each in (series, restart) if each.lowest_ops is not None]
    return replace(
        keep_longest(restart, series),
        has_impact=series.has_impact or restart.has_impact,
        unmeasured_s=series.unmeasured_s + restart.unmeasured_s,
        reverted_s=series.reverted_s + restart.reverted_s,
        lowest_ops=min(lowest_rates, default=None),
        errors=series.errors + restart.errors,
        all_errors=series.all_errors + restart.all_errors,
        error_codes=sum_error_codes([series.error_codes, restart.error_codes]),
        tool_down_s=series.tool_down_s + restart.tool_down_s,
        tool_failure=series.tool_failure or restart.tool_failure,
    )


def keep_longest(measurement: ScenarioMeasurement, other: ScenarioMeasurement) -> ScenarioMeasurement:
    """Replace each duration with that of another measurement if it is longer."""
    return replace(
        measurement,
        outage=_find_worst(measurement.outage, other.outage),
        failover=_find_worst(measurement.failover, other.failover),
        recovery_s=max(measurement.recovery_s or 0.0, other.recovery_s or 0.0),
        blocked_s=max(measurement.blocked_s, other.blocked_s),
        max_blocked_s=max(measurement.max_blocked_s, other.max_blocked_s),
        slow_tail_s=max(measurement, other, key=lambda each: each.outage_s).slow_tail_s,
        failure_s=max(measurement.failure_s, other.failure_s),
        probe_stall_s=max(measurement.probe_stall_s, other.probe_stall_s),
    )


def _find_worst(first: Bounds, second: Bounds) -> Bounds:
    return Bounds(max(first.at_least_s, second.at_least_s), max(first.at_most_s, second.at_most_s))
