"""Splits a period of client impact in two, and divides its metrics between the parts."""

from collections.abc import Sequence
from statistics import fmean, median

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.clients.workload import TrafficSample
from console.model.impact_periods import ImpactPeriod, Source, clip_periods
from console.model.sql.error_codes import count_errors, sum_error_codes
from console.util.structs import replace

from .thresholds import MAX_BRIDGED_S


def split_period(period: ImpactPeriod, t: float, impact: ClientImpact) -> tuple[ImpactPeriod, ImpactPeriod]:
    """Return the parts of a period before and after time `t`.

    An error belongs to the later part unless a sample shows that it occurred before `t`.
    """
    samples = _list_samples(period, impact)
    earlier_samples = [sample for sample in samples if sample.t <= t]
    earlier = replace(_clip(period, Period(period.began, t), samples), is_ongoing=False)
    later = replace(_clip(period, Period(t, period.ended), samples), is_continuation=True)
    if period.tool_failure is not None:  # Its errors are those that made the tool exit.
        return earlier, replace(later, errors=0, error_codes=())

    earlier_errors = min(period.errors, _count_errors(earlier_samples))
    if samples and samples[0].t - period.began > MAX_BRIDGED_S:  # The oldest samples have been discarded.
        earlier_errors = max(0, period.errors - _count_errors(samples[len(earlier_samples) :]))
    return (
        _assign_errors(earlier, earlier_errors, earlier_samples),
        _assign_errors(later, period.errors - earlier_errors, samples[len(earlier_samples) :]),
    )


def _count_errors(samples: Sequence[TrafficSample]) -> int:
    return sum(max(sample.errors, count_errors(sample.error_codes)) for sample in samples)


def _list_samples(period: ImpactPeriod, impact: ClientImpact) -> list[TrafficSample]:
    traffic = impact.traffic
    if traffic is None or traffic.source is not period.source:
        return []
    return [each for each in traffic.samples if period.began < each.t and each.t - each.seconds < period.ended]


def _clip(period: ImpactPeriod, span: Period, samples: Sequence[TrafficSample]) -> ImpactPeriod:
    part = replace(period, began=span.began, ended=span.ended, gaps=tuple(clip_periods(period.gaps, span)))
    inside = [each for each in samples if span.began <= each.t - each.seconds < each.t <= span.ended]
    if not inside or period.source is Source.APPLICATION:  # An app's periods measure availability, not probe rate.
        return part
    mean_ops = fmean([each.ops for each in inside], weights=[each.seconds for each in inside])
    latencies_ms = [each.mean_us / 1000 for each in inside if each.mean_us is not None]
    return replace(part, mean_ops=mean_ops, latency_ms=median(latencies_ms) if latencies_ms else None)


def _assign_errors(period: ImpactPeriod, errors: int, samples: Sequence[TrafficSample]) -> ImpactPeriod:
    error_codes = sum_error_codes((sample.error_codes for sample in samples), total=errors)
    return replace(period, errors=errors, error_codes=error_codes)
