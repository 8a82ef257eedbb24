"""Draws the recent traffic of one SQL app in one line."""

import math
from collections.abc import Sequence
from dataclasses import dataclass

from console.model.clients.workload import AppLoads, TrafficSample
from console.model.sql.app_traffic import SLOW_POLL_S
from console.ui.styled_text import Line, Span, merge_spans
from console.ui.widgets.chart import BLOCK_GLYPHS
from console.ui.widgets.time_axis import MIN_WINDOW_S, TimeAxis

UNMEASURED_CELL: Span = ("·", "faint")
UNSERVED_CELL: Span = ("×", "bad")  # The app tried, and nothing succeeded.
IDLE_CELL: Span = (BLOCK_GLYPHS[1], "dim")
BAR_GLYPHS = BLOCK_GLYPHS[2:7]  # Taller bars would touch the row above.
MIN_MEASURED_SHARE = 0.5  # of a column's time


@dataclass(slots=True)
class _Column:
    measured_s: float = 0.0
    successes: float = 0.0
    has_failed_attempts: bool = False


def choose_axis(apps: AppLoads, t: float, columns: int) -> TimeAxis:
    """Return the axis of all sparklines. It scrolls by whole columns, so that they keep their shapes."""
    step_s = max(SLOW_POLL_S, math.ceil(MIN_WINDOW_S / columns))
    newest = apps.counted_at if apps.is_counted(t) else t
    ended = round(newest / step_s) * step_s  # The last column has at least half of its time behind it.
    return TimeAxis(ended - columns * step_s, ended, columns)


def draw_app_sparkline(intervals: Sequence[TrafficSample], axis: TimeAxis) -> Line:
    """Draw the rate of successful statements, scaled from zero to its peak."""
    columns = _split_into_columns(intervals, axis)
    min_measured_s = MIN_MEASURED_SHARE * axis.step_s
    rates = [each.successes / each.measured_s if each.measured_s >= min_measured_s else None for each in columns]
    peak = max(filter(None, rates), default=0.0)
    cells = []
    for column, rate in zip(columns, rates, strict=True):
        if rate is None:
            cells.append(UNMEASURED_CELL)
        elif rate:
            cells.append((BAR_GLYPHS[round(rate / peak * (len(BAR_GLYPHS) - 1))], "area"))
        else:
            cells.append(UNSERVED_CELL if column.has_failed_attempts else IDLE_CELL)
    return merge_spans(cells)


def _split_into_columns(intervals: Sequence[TrafficSample], axis: TimeAxis) -> list[_Column]:
    """Share each interval among the columns that it overlaps."""
    columns = [_Column() for _ in range(axis.columns)]
    step_s = axis.step_s
    for interval in reversed(intervals):
        ended = interval.t - axis.began
        if ended <= 0:
            break
        began = max(0.0, ended - interval.seconds)
        for index in range(int(began / step_s), min(axis.columns, math.ceil(ended / step_s))):
            overlap_s = min(ended, (index + 1) * step_s) - max(began, index * step_s)
            column = columns[index]
            column.measured_s += overlap_s
            column.successes += overlap_s * interval.ops
            column.has_failed_attempts |= bool(interval.errors or interval.sessions.waiting)
    return columns
