"""Checks the stalls in TiDB's metrics against the exact counts of the SQL apps.

On a busy host, late scrapes can make the total rate fall to zero while an app is served in every poll.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from itertools import takewhile
from operator import attrgetter

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, measure_overlap
from console.model.sql.app_traffic import SLOW_POLL_S
from console.util.structs import replace

from .thresholds import CAUGHT_UP_SHARE, GAP_SHARE, MAX_JITTER_S


def correct_total_stalls(periods: Sequence[ImpactPeriod], apps: Collection[ClientImpact]) -> Iterator[ImpactPeriod]:
    """Yield the periods. A stall in which the apps were served throughout is at most a slowdown."""
    for period in periods:
        is_inferred = period.type is ImpactType.STALLED and period.source is Source.TIDB and period.tried is None
        baseline_ops = period.baseline_ops or 0.0
        min_ops = _measure_min_rate(period, baseline_ops, apps) if is_inferred and baseline_ops else 0.0
        mean_ops = max(period.mean_ops, min_ops)
        if min_ops <= GAP_SHARE * baseline_ops:
            yield period
        elif mean_ops <= CAUGHT_UP_SHARE * baseline_ops:
            yield replace(period, type=ImpactType.DEGRADED, mean_ops=mean_ops, gaps=(), served=())


def _measure_min_rate(stall: ImpactPeriod, baseline_ops: float, apps: Collection[ClientImpact]) -> float:
    """Return the lowest rate of successes that the polls prove during a stall, or 0 if some of it was not counted."""
    successes_by_poll = _count_successes(stall.span, apps)
    uncounted_s = stall.span.seconds - sum(measure_overlap(poll, stall.span) for poll in successes_by_poll)
    if uncounted_s > (SLOW_POLL_S if stall.is_ongoing else MAX_JITTER_S):
        return 0.0
    inside = [poll for poll in successes_by_poll if stall.began <= poll.began and poll.ended <= stall.ended]
    if inside:
        return min(successes_by_poll[poll] / poll.seconds for poll in inside)

    # The stall is shorter than two polls. Assume that their remaining time was served at the baseline rate.
    rates = []
    for poll, successes in successes_by_poll.items():
        inside_s = measure_overlap(poll, stall.span)
        outside_s = poll.seconds - inside_s
        if inside_s > outside_s:
            rates.append((successes - baseline_ops * outside_s) / inside_s)
    return min(rates, default=0.0)


def _count_successes(span: Period, apps: Collection[ClientImpact]) -> Counter[Period]:
    """Return the successes of all apps in each poll that overlaps the span."""
    successes = Counter[Period]()
    for app in apps:
        samples = () if app.traffic is None else app.traffic.samples
        later = samples[bisect_right(samples, span.began, key=attrgetter("t")) :]
        for sample in takewhile(lambda each: each.t - each.seconds < span.ended, later):
            successes[Period(sample.t - sample.seconds, sample.t)] += sample.count
    return successes
