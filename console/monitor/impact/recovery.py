"""Decides when service was disrupted during a time window, for the dashboard and for every kind of test.

A disruption is a stall, a lasting throughput shortfall, a series of errors or a hung request. Clients have recovered
when the last disruption of the failover has ended. Unmeasured time is neither a disruption nor service, so each
duration has a lower and an upper bound.
"""

import math
import statistics
from bisect import bisect_right
from collections.abc import Collection, Iterable, Sequence
from operator import attrgetter
from typing import NamedTuple

from msgspec import Struct

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.clients.workload import TrafficSample
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, clip_periods, measure_overlap, merge_periods
from console.model.sql.error_codes import ErrorCodes, count_errors, sum_error_codes

from .thresholds import (
    FAILOVER_S,
    HOLD_S,
    IMMEDIATE_ONSET_S,
    MAX_ERROR_GAP_S,
    MAX_RECURRENCE_GAP_S,
    MAX_TOLERATED_ERROR_SHARE,
    MIN_MISSED_S,
    MIN_RECURRENCE_S,
    MIN_UNEXPLAINED_ERRORS,
    OUTAGE_S,
)

_LOSS_TYPES = (ImpactType.STALLED, ImpactType.DEGRADED, ImpactType.NO_TRAFFIC, ImpactType.BLOCKED)


class Bounds(NamedTuple):
    """A duration that is known only within limits."""

    at_least_s: float = 0.0  # If service was normal whenever it was not measured.
    at_most_s: float = math.inf  # If it was disrupted then. Infinite if no recovery was observed.


class _Errors(NamedTuple):
    """The failed requests in one report."""

    span: Period
    total: int
    codes: ErrorCodes


class ServiceRecord(Struct, frozen=True, kw_only=True):
    """What a workload experienced during a window. All periods are clipped to it."""

    window: Period
    stalls: list[Period]
    served: list[Period]  # The brief recoveries within the stalls.
    disruptions: list[Period]  # Includes the stalls.
    failures: list[Period]  # The disruptions that no slowdown explains: errors, and seconds without any completion.
    unmeasured: list[Period]
    silences: list[Period]  # The unmeasured periods, each extended to the client's nearest completed requests.
    lost: list[Period]  # The unmeasured periods that no restart of the tool explains.
    possible_disruptions: list[Period]  # The unmeasured periods, and the errors that may form a series with them.
    errors: int
    error_codes: ErrorCodes
    is_failing_at_end: bool

    @property
    def outage(self) -> Bounds:
        """The longest stall."""
        return _find_longest(self.stalls, self.silences, MIN_MISSED_S, excluded=self.served)

    @property
    def interruption(self) -> Bounds:
        """The longest series of disruptions without stable service between them."""
        return _find_longest(self.disruptions, self.possible_disruptions, MAX_RECURRENCE_GAP_S)

    @property
    def failure_s(self) -> float:
        """The longest series of failures without stable service between them."""
        return find_longest_s(merge_periods(self.failures, MAX_RECURRENCE_GAP_S))

    @property
    def failed_until_s(self) -> float:
        """The time from the start of the window until the last failure that is too long to be noise."""
        failures = merge_periods(self.failures, MIN_MISSED_S)
        return self._find_end_s(span for span in failures if span.seconds > OUTAGE_S)

    @property
    def recovery(self) -> Bounds:
        """The time from the start of the window until the last disruption ended."""
        measured_s = self._find_end_s(self.disruptions)
        possible_s = max(measured_s, self._find_end_s(self.possible_disruptions))
        is_open = self.is_failing_at_end or possible_s >= self.window.seconds - HOLD_S
        return Bounds(measured_s, math.inf if is_open else possible_s)

    @property
    def resumed_s(self) -> float | None:
        """The time until service was seen to be back, or None if it was not.

        Unlike the upper bound of `recovery`, this ignores a restart of the tool between two periods of normal service.
        """
        if math.isinf(self.recovery.at_most_s):
            return None
        latest_start = self.window.began + max(self.recovery.at_least_s, IMMEDIATE_ONSET_S)
        spans = merge_periods([*self.disruptions, *self.unmeasured], MIN_MISSED_S)
        return self._find_end_s([*self.lost, *(span for span in spans if span.began <= latest_start)])

    def _find_end_s(self, spans: Iterable[Period]) -> float:
        return max((span.ended - self.window.began for span in spans), default=0.0)


def measure_service(
    impact: ClientImpact, window: Period, required_ops: float = 0.0, source: Source = Source.CLIENT
) -> ServiceRecord:
    """Return what the clients of a source experienced. A slowdown is a disruption while it is below `required_ops`."""
    samples = list_client_samples(impact, source)
    if (
        source is Source.CLIENT
        and samples
        and window.began < samples[-1].t < window.ended <= samples[-1].t + samples[-1].seconds + HOLD_S
    ):
        window = Period(window.began, samples[-1].t)  # The next report is not due yet.
    periods = list_client_periods(impact, window, source)
    stalls = [span for period in periods if period.type is ImpactType.STALLED for span in period.observed]
    errors = _list_errors(periods, samples, window)
    error_spans = _list_error_spans(periods, errors)
    disruptions = [*error_spans, *_list_losses(periods, samples, required_ops)]
    gaps = [gap for period in periods for gap in period.gaps if gap.seconds >= HOLD_S]
    gaps += [period.span for period in periods if _is_tool_blocked(period)]

    bridged = clip_periods((span for period in periods for span in period.unmeasured), window)
    unmeasured = merge_periods([*list_unmeasured(samples, window), *bridged])
    doubtful = [gap for gap in unmeasured if not _is_quick_rerun(gap, periods, disruptions)]
    chains = merge_periods([*doubtful, *(each.span for each in errors)], MAX_RECURRENCE_GAP_S)
    possible_disruptions = [chain for chain in chains if any(measure_overlap(chain, gap) for gap in doubtful)]
    restarts = [period.span for period in periods if period.tool_failure is not None]
    baseline_ops = None if impact.traffic is None else impact.traffic.baseline_ops
    error_count = sum(each.total for each in errors)
    return ServiceRecord(
        window=window,
        stalls=clip_periods(stalls, window),
        served=clip_periods((span for period in periods for span in period.served), window),
        disruptions=clip_periods(disruptions, window),
        failures=clip_periods([*gaps, *error_spans], window),
        unmeasured=unmeasured,
        silences=clip_periods((_extend_to_completions(gap, samples, baseline_ops) for gap in unmeasured), window),
        lost=[gap for gap in unmeasured if not any(measure_overlap(gap, restart) for restart in restarts)],
        possible_disruptions=clip_periods(possible_disruptions, window),
        errors=error_count,
        error_codes=sum_error_codes((each.codes for each in errors), total=error_count),
        is_failing_at_end=any(_is_still_failing(span, window) for span in error_spans),
    )


def find_recovery(periods: Sequence[ImpactPeriod], impact: ClientImpact, fault_began: float) -> float:
    """Return when the failover's last disruption ended, or the time of the latest sample if it has not.

    A disruption that begins after `FAILOVER_S`, and follows stable service, is separate impact. A test reverts its
    fault before that can happen. If nothing was disrupted, the milder impact counts instead, such as high latency.
    Unmeasured time during the failover may hide a disruption, so the recovery is never placed before it.
    """
    samples = list_client_samples(impact)
    disruptions = _list_error_spans(periods, _list_errors(periods, samples, Period(fault_began, math.inf)))
    disruptions += [period.span for period in periods if period.type in _LOSS_TYPES]

    first, *later = sorted(disruptions or [period.span for period in periods])
    ended = first.ended
    holes = _list_holes(impact, {period.source for period in periods})
    for span in sorted([*later, *holes, *_list_hangs(samples, since=fault_began)]):
        if span.began > max(ended + MAX_RECURRENCE_GAP_S, fault_began + FAILOVER_S):
            break
        ended = max(ended, span.ended)
    return ended


def _list_holes(impact: ClientImpact, sources: Collection[Source]) -> list[Period]:
    periods = [period for each in (impact.traffic, impact.probes) if each is not None for period in each.periods]
    return [period.span for period in periods if period.type is ImpactType.UNKNOWN and period.source in sources]


def _list_hangs(samples: Sequence[TrafficSample], since: float) -> list[Period]:
    return [Period(each.t - each.seconds, each.t) for each in _select_after(samples, since) if each.hung]


def _select_after(samples: Sequence[TrafficSample], t: float) -> Sequence[TrafficSample]:
    return samples[bisect_right(samples, t, key=attrgetter("t")) :]


def list_client_samples(impact: ClientImpact, source: Source = Source.CLIENT) -> Sequence[TrafficSample]:
    """Return the samples of a source. Those of any other are no substitute."""
    traffic = impact.traffic
    return traffic.samples if traffic is not None and traffic.source is source else ()


def list_client_periods(impact: ClientImpact, window: Period, source: Source = Source.CLIENT) -> list[ImpactPeriod]:
    """Return the impact periods of a source that overlap the window."""
    return [each for each in impact.periods if each.source is source and measure_overlap(each.span, window)]


def list_unmeasured(samples: Sequence[TrafficSample], window: Period) -> list[Period]:
    """Return the parts of the window that no sample covers, and that are long enough to hide a stall."""
    gaps = []
    covered_until = -math.inf
    for sample in samples[max(0, bisect_right(samples, window.began, key=attrgetter("t")) - 1) :]:
        if sample.t - sample.seconds - covered_until > MIN_MISSED_S:
            gaps.append(Period(covered_until, sample.t - sample.seconds))
        covered_until = sample.t
    gaps.append(Period(covered_until, math.inf))
    return clip_periods(gaps, window)


def _extend_to_completions(gap: Period, samples: Sequence[TrafficSample], baseline_ops: float | None) -> Period:
    """Return the longest time without a completed request that can contain an unmeasured period.

    A restarted tool has a new series of reports, in which a few empty ones are too short to count as a stall. As for a
    stall, the reports at both ends add the time that their missing work would have taken.
    """

    def measure_missed_s(sample: TrafficSample) -> float:
        return sample.seconds * max(0.0, 1 - sample.ops / (baseline_ops or math.inf))

    before = next((each for each in reversed(samples) if each.t <= gap.began and each.ops), None)
    after = next((each for each in _select_after(samples, gap.ended) if each.ops), None)
    began = gap.began if before is None else before.t - measure_missed_s(before)
    ended = math.inf if after is None else after.t - after.seconds + measure_missed_s(after)
    return Period(min(gap.began, began), max(gap.ended, ended))


def find_longest_s(spans: Iterable[Period]) -> float:
    """Return the duration of the longest period, or 0 if there is none."""
    return max((span.seconds for span in spans), default=0.0)


def _is_quick_rerun(gap: Period, periods: Sequence[ImpactPeriod], disruptions: Sequence[Period]) -> bool:
    """Return whether the tool finished normally and ran again promptly, with normal service before and after."""
    nearby = Period(gap.began - MIN_MISSED_S, gap.ended + MIN_MISSED_S)
    if gap.seconds > HOLD_S or any(measure_overlap(span, nearby) for span in disruptions):
        return False
    failures = [period.tool_failure for period in periods if measure_overlap(period.span, gap)]
    return any(failure is not None and failure.is_finished for failure in failures)


def _find_longest(
    measured: Sequence[Period], possible: Sequence[Period], max_gap_s: float, excluded: Sequence[Period] = ()
) -> Bounds:
    def measure_longest(spans: Sequence[Period]) -> float:
        merged = merge_periods(spans, max_gap_s)
        lengths = (span.seconds - sum(measure_overlap(span, each) for each in excluded) for span in merged)
        return max(lengths, default=0.0)

    return Bounds(measure_longest(measured), measure_longest([*measured, *possible]))


def _list_losses(
    periods: Sequence[ImpactPeriod], samples: Sequence[TrafficSample], required_ops: float
) -> list[Period]:
    """Return the times at which throughput was below `required_ops`."""
    losses = []
    for period in periods:
        if period.type is ImpactType.STALLED:
            losses += period.observed
        elif period.type is ImpactType.DEGRADED:
            losses += _list_shortfalls(period, samples, required_ops)
        elif _is_tool_blocked(period):
            losses.append(period.span)
    return losses


def _is_tool_blocked(period: ImpactPeriod) -> bool:
    """Return whether the database kept the restarted load tool from completing any request."""
    return period.tool_failure is not None and period.errors > 0 and period.seconds >= MIN_RECURRENCE_S


def _list_shortfalls(period: ImpactPeriod, samples: Sequence[TrafficSample], required_ops: float) -> list[Period]:
    """Return the intervals of a slowdown that are below `required_ops`, averaging neighbors to filter out noise."""
    inside = [sample for sample in _select_after(samples, period.began) if sample.t <= period.ended]
    shortfalls = []
    for sample in inside:
        nearby_ops = statistics.fmean(other.ops for other in inside if abs(other.t - sample.t) <= HOLD_S / 2)
        if max(sample.ops, nearby_ops) < required_ops:
            shortfalls.append(Period(sample.t - sample.seconds, sample.t))
    return shortfalls


def _list_errors(periods: Sequence[ImpactPeriod], samples: Sequence[TrafficSample], window: Period) -> list[_Errors]:
    """Return the reports with more errors than the baseline, and the errors that crashed the tool, oldest first."""
    errors = []
    for period in periods:
        if period.type is ImpactType.FAILING and period.source is not Source.CLIENT:
            errors.append(_Errors(period.span, period.errors, period.error_codes))
        elif period.type is ImpactType.FAILING:
            for sample in _select_after(samples, period.began):
                if sample.t <= period.ended:
                    total = max(sample.errors, count_errors(sample.error_codes))
                    errors.append(_Errors(Period(sample.t - sample.seconds, sample.t), total, sample.error_codes))
        elif period.tool_failure is not None:
            crash = Period(period.began, min(period.ended, period.began + MIN_MISSED_S))
            errors.append(_Errors(crash, period.errors, period.error_codes))
    return sorted(each for each in errors if each.total and window.began < each.span.ended <= window.ended)


def _list_error_spans(periods: Sequence[ImpactPeriod], errors: Sequence[_Errors]) -> list[Period]:
    baseline_ops = max((period.baseline_ops or 0.0 for period in periods), default=0.0)
    if any(period.source is Source.APPLICATION for period in periods):  # It has too few probes to tell a rate.
        return [each.span for each in errors if each.total >= MIN_UNEXPLAINED_ERRORS]
    return [*_list_error_bursts(errors, baseline_ops), *_list_error_series(errors)]


def _list_error_bursts(errors: Sequence[_Errors], baseline_ops: float) -> list[Period]:
    """Return the periods in which errors were frequent. A few stale pooled connections do not count."""
    bursts = []
    for index, first in enumerate(errors):
        total = 0
        for last in errors[index:]:
            if last.span.began - first.span.ended >= MAX_ERROR_GAP_S:
                break
            total += last.total
            span = Period(first.span.began, last.span.ended)
            if total >= max(MIN_UNEXPLAINED_ERRORS, MAX_TOLERATED_ERROR_SHARE * baseline_ops * span.seconds):
                bursts.append(span)
    return bursts


def _list_error_series(errors: Sequence[_Errors]) -> list[Period]:
    """Return the periods in which errors kept recurring, at any rate."""
    series = []
    for span in merge_periods((each.span for each in errors), MAX_RECURRENCE_GAP_S):
        total = sum(each.total for each in errors if measure_overlap(each.span, span))
        if span.seconds >= MIN_RECURRENCE_S and total >= MIN_UNEXPLAINED_ERRORS:
            series.append(span)
    return series


def _is_still_failing(errors: Period, window: Period) -> bool:
    """Return whether the window ended too soon after these errors to show that they had stopped."""
    quiet_s = MAX_RECURRENCE_GAP_S if errors.seconds >= MIN_RECURRENCE_S else HOLD_S
    return errors.ended >= window.ended - quiet_s
