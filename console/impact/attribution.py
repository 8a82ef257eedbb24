"""Assigns each period of client impact to one fault, and summarizes the impact of each fault."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence

from msgspec import Struct

from console.model.application import Period
from console.model.error_codes import ErrorCodes, sum_error_codes
from console.util.structs import replace

from .measurement import ClientImpact, Measurement
from .periods import ImpactPeriod, ImpactType, Source, measure_overlap
from .thresholds import (
    DEGRADED_SHARE,
    HOLD_S,
    IMMEDIATE_ONSET_S,
    MAX_DETECTION_LAG_S,
    MAX_MISSING_SAMPLES,
    MAX_RETURN_S,
    MIN_RESUMED_S,
    ONSET_TOLERANCE_S,
)


class FaultSpan(Struct, frozen=True):
    """A fault or incident that periods can be assigned to."""

    key: str
    began: float
    ended: float = math.inf  # when recovery finished
    rank: tuple[bool, ...] = ()  # a higher rank wins regardless of timing; for example, injected outranks observed
    is_exact: bool = False  # `began` is the injection time, so the impact cannot start earlier

    @property
    def span(self) -> Period:
        return Period(self.began, self.ended)


class ImpactSummary(Struct, frozen=True):
    """The client impact of one fault."""

    source: Source | None = None  # the best source that covers the fault; None if nothing was measured
    periods: tuple[ImpactPeriod, ...] = ()  # the periods assigned to this fault, oldest first
    is_complete: bool = False  # the source covers the whole fault, so having no periods means no impact
    is_shared: bool = False  # a period overlaps another injected fault, which may have contributed
    is_elsewhere: bool = False  # the fault has no periods but overlaps those of another fault
    is_stalled_elsewhere: bool = False  # the fault is active during an ongoing stall assigned to another fault
    recovered: float | None = None  # when clients returned to normal, even if delayed by another fault
    latest_ops: float | None = None  # the current throughput, while the fault is active
    baseline_ops: float | None = None
    has_tidb: bool = False

    def select(self, impact_type: ImpactType) -> list[ImpactPeriod]:
        """Return the periods of the given type."""
        return [period for period in self.periods if period.type is impact_type]

    def find_longest(self, impact_type: ImpactType) -> ImpactPeriod | None:
        """Return the longest period of the given type."""
        return max(self.select(impact_type), key=lambda period: period.seconds, default=None)

    @property
    def is_ongoing(self) -> bool:
        """Whether clients were affected and have not recovered yet."""
        return bool(self.periods) and self.recovered is None

    @property
    def stalled_s(self) -> float | None:
        """The duration of the longest stall, 0 if there was none, or None if unknown."""
        if (stall := self.find_longest(ImpactType.STALLED)) is not None:
            return stall.seconds
        is_known = self.is_complete and not self.select(ImpactType.NO_TRAFFIC)
        return 0.0 if is_known else None

    @property
    def blocked_s(self) -> float:
        """The duration of the longest period in which transactions were blocked."""
        return max((period.seconds for period in self.select(ImpactType.BLOCKED)), default=0.0)

    @property
    def errors(self) -> int:
        """The number of requests that failed."""
        return sum(period.errors for period in self._list_failing())

    @property
    def error_codes(self) -> ErrorCodes:
        """The failed requests by MySQL error code, most frequent first. Empty if no error had a code."""
        return sum_error_codes((period.error_codes for period in self._list_failing()), total=self.errors)

    def _list_failing(self) -> list[ImpactPeriod]:
        return [*self.select(ImpactType.FAILING), *self.tool_downtimes]

    @property
    def tool_downtimes(self) -> list[ImpactPeriod]:
        """The periods in which the user's load tool was down. These do not count as cluster outages."""
        return [period for period in self.periods if period.tool_failure is not None]

    @property
    def missed_operations(self) -> float | None:
        """The number of operations that clients could not run, or None if the source does not count operations."""
        if self.source in (None, Source.PROBES, Source.APPLICATION):
            return None
        return sum(period.missed_operations for period in self.periods if period.source is not Source.PROBES)


def summarize_faults(
    impact: ClientImpact,
    faults: Sequence[FaultSpan],
    *,
    rivals: Sequence[FaultSpan] = (),
    periods: Sequence[ImpactPeriod] | None = None,
) -> dict[str, ImpactSummary]:
    """Return the summary of each fault, by key. Each period is assigned to at most one fault.

    Args:
        rivals: All faults that a period can be assigned to, including those with a final summary. Defaults to `faults`.
        periods: The periods to use instead of those in `impact`, so that expired ones can be included.
    """
    rivals = rivals or faults
    earliest = min((fault.began for fault in faults), default=math.inf)
    owned = list[tuple[ImpactPeriod, FaultSpan]]()
    for period in impact.periods if periods is None else periods:
        is_relevant = period.type is not ImpactType.UNKNOWN and period.ended > earliest
        if is_relevant and (owner := find_owner(period, rivals)) is not None:
            owned.append((period, owner))
    return {fault.key: _summarize_fault(fault, rivals, impact, owned) for fault in faults}


def summarize_span(impact: ClientImpact, began: float, ended: float | None = None) -> ImpactSummary:
    """Return the summary of a single fault, ignoring all others."""
    return summarize_faults(impact, [FaultSpan("", began, math.inf if ended is None else ended)])[""]


def is_settled(summary: ImpactSummary, fault: FaultSpan, impact: ClientImpact) -> bool:
    """Return whether a summary is final. The caller must then keep it, because old samples are discarded."""
    if impact.t < fault.ended or summary.is_ongoing:
        return False
    measurement = impact.probes if summary.source is Source.PROBES else impact.traffic
    has_samples = (
        measurement is not None and measurement.source is summary.source and measurement.span.began < fault.ended
    )
    is_old = impact.t > max(fault.ended, summary.recovered or 0.0) + MAX_RETURN_S
    return is_old or (summary.source is not None and not has_samples)


def find_owner(period: ImpactPeriod, faults: Iterable[FaultSpan]) -> FaultSpan | None:
    """Return the fault that best explains a period, or None if no fault overlaps it.

    Faults that began before the period are preferred, and among those the highest `rank` wins. Ties go to a fault that
    began just before the period, and then to the fault with the largest overlap.
    """

    def score(fault: FaultSpan) -> tuple[object, ...]:
        delay_s = period.began - fault.began
        has_onset = delay_s >= -ONSET_TOLERANCE_S
        if has_onset and delay_s <= IMMEDIATE_ONSET_S:
            return has_onset, fault.rank, True, -abs(delay_s), fault.began
        return has_onset, fault.rank, False, round(measure_overlap(period.span, fault.span)), fault.began

    candidates = list[FaultSpan]()
    for fault in faults:
        # The onset of an incident is an estimate, which can be much later than the first stalled write.
        earliest = fault.began - (ONSET_TOLERANCE_S if fault.is_exact else MAX_DETECTION_LAG_S)
        if earliest <= period.began < fault.ended and fault.began < period.ended:
            candidates.append(fault)
    return max(candidates, key=score, default=None)


def _summarize_fault(
    fault: FaultSpan, faults: Sequence[FaultSpan], impact: ClientImpact, owned: Sequence[tuple[ImpactPeriod, FaultSpan]]
) -> ImpactSummary:
    own = [period for period, owner in owned if owner is fault]
    if fault.is_exact:
        own = [replace(period, began=max(period.began, fault.began)) for period in own]
    # Ignore periods that end just as the fault begins.
    affected = Period(fault.began + ONSET_TOLERANCE_S, fault.ended)
    has_foreign = any(each not in own and measure_overlap(each.span, affected) for each in _list_impact(impact))
    is_stalled = any(each.type is ImpactType.STALLED and each.is_ongoing for each in impact.periods)
    is_elsewhere = has_foreign and not own
    rivals = [other for other in faults if other is not fault and other.is_exact] if own else []
    measurement = _choose_measurement(impact, fault, own)
    is_present = measurement is not None and measurement is impact.shown and fault.ended == math.inf
    return ImpactSummary(
        source=None if measurement is None else measurement.source,
        periods=tuple(own),
        is_complete=measurement is not None and _covers(measurement, fault, impact),
        is_shared=any(measure_overlap(each.span, other.span) > HOLD_S for each in own for other in rivals),
        is_elsewhere=is_elsewhere,
        is_stalled_elsewhere=is_elsewhere and is_stalled and fault.ended == math.inf,
        recovered=_find_recovery(own, impact),
        has_tidb=impact.has_tidb,
        latest_ops=measurement.latest.ops if measurement and is_present else None,
        baseline_ops=measurement.baseline_ops if measurement and is_present else None,
    )


def _list_impact(impact: ClientImpact) -> list[ImpactPeriod]:
    return [period for period in impact.periods if period.type is not ImpactType.UNKNOWN]


def _choose_measurement(impact: ClientImpact, fault: FaultSpan, own: Sequence[ImpactPeriod]) -> Measurement | None:
    traffic = impact.traffic
    if traffic is not None:
        is_used = any(period.source is traffic.source for period in own)
        is_current = impact.is_traffic_live and fault.ended == math.inf
        if is_used or (
            traffic.source is not Source.STORES and (is_current or measure_overlap(traffic.span, fault.span))
        ):
            return traffic
    if impact.probes is not None and measure_overlap(impact.probes.span, fault.span):
        return impact.probes
    return None


def _covers(measurement: Measurement, fault: FaultSpan, impact: ClientImpact) -> bool:
    """Return whether a source has a baseline from before the fault and samples for its whole duration so far."""
    if measurement.source is Source.STORES:
        return False
    slack_s = MAX_MISSING_SAMPLES * measurement.latest.seconds
    end = min(fault.ended, impact.t)
    has_samples = measurement.span.ended >= max(end - slack_s, min(end, fault.began + MIN_RESUMED_S))
    holes = (each.span for each in measurement.periods if each.type is ImpactType.UNKNOWN)
    has_hole = any(measure_overlap(hole, fault.span) for hole in holes)
    return measurement.span.began <= fault.began + ONSET_TOLERANCE_S and has_samples and not has_hole


def _find_recovery(own: Sequence[ImpactPeriod], impact: ClientImpact) -> float | None:
    """Return when these periods and any directly following ones ended, or None if one is still ongoing."""
    if not own or any(period.is_ongoing for period in own):
        return None
    ended = max(period.ended for period in own)
    for period in _list_impact(impact):
        if period.began <= ended + HOLD_S and period.ended > ended:
            if period.is_ongoing:
                return None
            ended = period.ended
    latest = impact.shown.latest if impact.shown is not None else None
    if latest is not None and latest.share <= DEGRADED_SHARE and latest.began - ended < HOLD_S:
        return None  # a slowdown may be about to follow
    return ended
