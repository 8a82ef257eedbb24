"""Joins the measurements of consecutive workloads, because a cluster snapshot holds only the current one."""

from __future__ import annotations

from console.model.impact_periods import ImpactPeriod, Source
from console.model.traffic_history import TrafficHistory
from console.util.structs import replace

from .measurement import MAX_EXPIRED_PERIODS, ClientImpact
from .thresholds import HOLD_S, MAX_INTERVALS


def extend_history(history: TrafficHistory, impact: ClientImpact) -> TrafficHistory:
    """Append what was measured after `history.t`. What other sources say about the time before is ignored."""
    history = replace(history, t=impact.t, periods=_join_periods(history, impact))

    traffic = impact.traffic
    if traffic is None:
        return history
    had_sql_clients = traffic.source is Source.TIDB and traffic.span.seconds > 0
    if traffic.source.is_server_side and not had_sql_clients and traffic is not impact.shown:
        return history  # the read probes say more than these counters
    new_samples = [sample for sample in traffic.samples if not history.samples or sample.t > history.samples[-1].t]
    samples = (*history.samples[-MAX_INTERVALS:], *new_samples)
    baseline_ops = traffic.baseline_ops or history.baseline_ops
    return replace(history, source=traffic.source, baseline_ops=baseline_ops, samples=samples)


def _join_periods(history: TrafficHistory, impact: ClientImpact) -> tuple[ImpactPeriod, ...]:
    periods = [replace(period, is_ongoing=False) for period in history.periods[-MAX_EXPIRED_PERIODS:]]
    indexes = {(period.type, period.source, period.began): index for index, period in enumerate(periods)}
    for period in impact.periods:
        index = indexes.get((period.type, period.source, period.began))
        if index is not None:
            periods[index] = period  # the probes kept measuring it
        elif period.began >= history.t:
            periods.append(period)
        elif period.ended > history.t + HOLD_S:
            periods.append(replace(period, began=history.t))
    return tuple(periods)
