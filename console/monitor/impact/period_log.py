"""Keeps the periods of one source. Each moment is settled once, and only the time after that can be revised."""

import math
from collections.abc import Iterable, Sequence

from console.model.application import Period
from console.model.impact_periods import ImpactPeriod, clip_periods, merge_periods
from console.model.sql.error_codes import sum_error_codes
from console.util.structs import replace

from .classifier import sum_samples
from .stalls import Samples
from .thresholds import MAX_INTERVALS


class PeriodLog:
    """The settled periods of one source.

    A period that crosses `settled_until` consists of a settled part and a recent one. Each sample belongs to only one
    of them, so no total counts it twice, and a long outage costs no more than a short one.
    """

    def __init__(self) -> None:
        self.settled_until = -math.inf
        self._settled: tuple[ImpactPeriod, ...] = ()

    def add_recent(self, recent: Iterable[ImpactPeriod], samples: Samples = ()) -> tuple[ImpactPeriod, ...]:
        """Return the settled periods, continued with those found in `samples`. Nothing is stored."""
        until = self.settled_until
        periods = list(self._settled)
        for period in recent:
            if period.began > until:
                periods.append(period)
            elif period.ended > until:
                _continue(periods, _clip(period, Period(until, period.ended), samples))
        return tuple(periods)

    def settle(self, until: float, recent: Sequence[ImpactPeriod], samples: Samples = ()) -> None:
        """Store what the recent periods say about the time before `until`."""
        parts = [period.cut_off() for period in recent if period.ended <= until]
        for period in recent:
            if period.began < until < period.ended:
                part = _clip(period, Period(period.began, until), samples)
                parts.append(replace(part, is_ongoing=False, is_end_unknown=False))
        parts.sort(key=lambda period: period.began)
        self._settled = self.add_recent(parts, samples)[-MAX_INTERVALS:]
        self.settled_until = until


def _clip(period: ImpactPeriod, span: Period, samples: Samples) -> ImpactPeriod:
    gaps, served, unmeasured = (
        tuple(clip_periods(each, span)) for each in (period.gaps, period.served, period.unmeasured)
    )
    part = replace(period, began=span.began, ended=span.ended, gaps=gaps, served=served, unmeasured=unmeasured)
    return sum_samples(part, samples)


def _continue(periods: list[ImpactPeriod], part: ImpactPeriod) -> None:
    for index in reversed(range(len(periods))):
        earlier = periods[index]
        if earlier.type is part.type and earlier.ended == part.began and len(earlier.gaps) < MAX_INTERVALS:
            periods[index] = _join(earlier, part)
            return
    periods.append(part)


def _join(earlier: ImpactPeriod, later: ImpactPeriod) -> ImpactPeriod:
    def weigh(first: float, second: float) -> float:
        return first + (second - first) * later.span.seconds / (later.ended - earlier.began)

    latencies_ms = [each.latency_ms for each in (earlier, later) if each.latency_ms is not None]
    tried = [each.tried for each in (earlier, later) if each.tried is not None]
    errors = earlier.errors + later.errors
    return replace(
        earlier,
        ended=later.ended,
        is_ongoing=later.is_ongoing,
        is_end_unknown=later.is_end_unknown,
        tried=Period(tried[0].began, tried[-1].ended) if tried else None,
        mean_ops=weigh(earlier.mean_ops, later.mean_ops),
        latency_ms=weigh(latencies_ms[0], latencies_ms[-1]) if latencies_ms else None,
        errors=errors,
        error_codes=sum_error_codes([earlier.error_codes, later.error_codes], total=errors),
        gaps=tuple(merge_periods([*earlier.gaps, *later.gaps])),
        served=(*earlier.served, *later.served),
        unmeasured=tuple(merge_periods([*earlier.unmeasured, *later.unmeasured])),
    )
