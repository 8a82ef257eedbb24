"""Separates the downtime of the user's load tool from cluster outages.

While the tool is down, no requests are sent, so zero throughput does not indicate a cluster problem. That time becomes
a `NO_TRAFFIC` period that names the tool's failure, and is never classified as a stall.
"""

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter

from console.model.clients.workload import TrafficSample
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, measure_overlap
from console.model.load_tool import ToolDowntime
from console.model.sql.error_codes import count_errors
from console.util.structs import replace

from .thresholds import MIN_MISSED_S


def add_downtimes(
    periods: Sequence[ImpactPeriod], downtimes: Sequence[ToolDowntime], samples: Sequence[TrafficSample], now: float
) -> list[ImpactPeriod]:
    """Add a period for each downtime, replacing the unmeasured time that it explains."""
    combined = list(periods)
    for downtime in downtimes:
        if downtime.began < samples[0].t:
            continue
        down = _build_period(downtime, samples, now)
        remaining = []
        for period in combined:
            remaining += _subtract(period, down)
        combined = [*remaining, down]
    return combined


def _build_period(downtime: ToolDowntime, samples: Sequence[TrafficSample], now: float) -> ImpactPeriod:
    index = bisect_right(samples, downtime.began, key=attrgetter("t"))
    before = samples[index - 1]
    after = samples[index] if index < len(samples) else None
    # The report interrupted by the failure is lost. If it covered a long time, that time remains unknown.
    began = before.t if downtime.began - before.t <= MIN_MISSED_S else downtime.began
    ended = now if downtime.ended is None else downtime.ended
    if after is not None:
        ended = min(ended, max(downtime.began, after.t - after.seconds))
    return ImpactPeriod(
        type=ImpactType.NO_TRAFFIC,
        source=Source.CLIENT,
        began=began,
        ended=ended,
        is_ongoing=downtime.ended is None,
        errors=count_errors(downtime.error_codes),
        error_codes=downtime.error_codes,
        tool_failure=downtime.failure,
    )


def _subtract(period: ImpactPeriod, down: ImpactPeriod) -> list[ImpactPeriod]:
    """Return the parts of an unmeasured period outside of a downtime. Other periods are returned unchanged."""
    if period.type is not ImpactType.UNKNOWN or not measure_overlap(period.span, down.span):
        return [period]
    parts = (replace(period, ended=down.began), replace(period, began=down.ended))
    return [part for part in parts if part.seconds > MIN_MISSED_S]
