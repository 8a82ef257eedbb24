"""Decides when the Throughput pane charts latency, because clients slowed down while their throughput held."""

from collections.abc import Sequence
from typing import NamedTuple

from console.model.clients.workload import TrafficSample
from console.model.impact_periods import ImpactPeriod, ImpactType
from console.model.view import View
from console.ui.widgets.chart_periods import AREA_STYLES

MAX_AGE_S = 60.0  # How long a rise stays on the chart after it has ended.
MIN_DROP_GAP_S = 30.0  # Any sooner after a throughput drop, high latency is a part of that drop's recovery.


class LatencyRise(NamedTuple):
    period: ImpactPeriod
    samples: Sequence[TrafficSample]  # From the source that measured the period.


def find_latency_rise(view: View) -> LatencyRise | None:
    """Return the latest high-latency period, unless it is old, or a throughput drop or a later fault matters more."""
    impact = view.impact
    rises = [each for each in impact.periods if each.type is ImpactType.HIGH_LATENCY and each.latency_ms]
    rise = max(rises, key=lambda period: period.ended, default=None)
    if rise is None or view.now - rise.ended > MAX_AGE_S:
        return None
    has_drop = any(each.type in AREA_STYLES and each.ended > rise.began - MIN_DROP_GAP_S for each in impact.periods)
    has_later_fault = not rise.is_ongoing and any(record.began > rise.ended for record in view.fault_records)
    if has_drop or has_later_fault or impact.shown is None or impact.shown.source is not rise.source:
        return None
    return LatencyRise(rise, impact.shown.samples)
