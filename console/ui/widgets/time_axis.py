"""The time axis of a chart: a fixed scrolling window or a whole session, with clock ticks."""

import math
from collections.abc import Sequence

from msgspec import Struct

from console.model.clients.workload import TrafficSample
from console.ui.formatting import format_clock
from console.ui.styled_text import Span

MIN_WINDOW_S = 60.0
MIN_TICK_COLUMNS = 14  # Minimum distance between ticks.
_ROUND_DURATIONS_S = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800)
_HOUR_S = 3600
_EDGE_MARGIN_S = 1e-6
Marks = Sequence[tuple[float, str]]  # (time, `ChartMark` or fault number) pairs.


class TimeAxis(Struct, frozen=True):
    """A time range, divided into columns."""

    began: float
    ended: float
    columns: int

    @property
    def step_s(self) -> float:
        """The seconds per column."""
        return (self.ended - self.began) / self.columns

    def find_column(self, t: float) -> int:
        """Return the column for a time.

        Times after the range map to the last column, and earlier times are negative.
        """
        return min(self.columns - 1, math.floor((t - self.began) / self.step_s))


def scroll_time_axis(
    intervals: Sequence[TrafficSample], marks: Marks, now: float, columns: int, min_window_s: float = MIN_WINDOW_S
) -> TimeAxis:
    """Return a fixed-scale window that fills up from the start of the session and then scrolls.

    The window moves by whole columns, so the curve keeps its shape. If intervals stop arriving, it follows `now`.
    """
    last = intervals[-1]
    newest = max(last.t, now - 2 * last.seconds, *(t for t, _ in marks))
    step_s = _round_up_duration(min_window_s / columns)
    first_column = max(0, math.ceil(newest / step_s) - columns)
    return TimeAxis(first_column * step_s, (first_column + columns) * step_s, columns)


def fit_time_axis(intervals: Sequence[TrafficSample], marks: Marks, columns: int) -> TimeAxis:
    """Return the axis from the first interval to the last interval or mark."""
    began = intervals[0].t - intervals[0].seconds
    return TimeAxis(began, max(began + 1, intervals[-1].t, *(t for t, _ in marks)), columns)


def end_column_at(axis: TimeAxis, t: float) -> TimeAxis:
    """Trim the start of an axis so that `t` is the last moment of its column, and what follows has its own columns."""
    remaining_s = axis.ended - t - _EDGE_MARGIN_S
    later_columns = math.ceil(remaining_s / axis.step_s)
    if not axis.columns / 2 <= later_columns < axis.columns:  # A later time would trim more than two columns.
        return axis
    return TimeAxis(axis.ended - axis.columns * remaining_s / later_columns, axis.ended, axis.columns)


def draw_ticks(axis: TimeAxis, values: Sequence[float | None]) -> list[Span]:
    """Draw the time axis with session clock labels at round times. The line is dashed where data is missing."""
    row: list[Span] = [("╌" if value is None else "─", "faint") for value in values]
    period_s = _round_up_duration(MIN_TICK_COLUMNS * axis.step_s)
    first_tick = math.ceil(max(0.0, axis.began) / period_s)
    for number in range(first_tick, math.ceil(axis.ended / period_s)):
        column = axis.find_column(number * period_s)
        tick = f"┴{format_clock(number * period_s)}"
        if column + len(tick) <= axis.columns:
            row[column : column + len(tick)] = [(character, "dim") for character in tick]
    return row


def _round_up_duration(seconds: float) -> int:
    for duration_s in _ROUND_DURATIONS_S:
        if duration_s >= seconds:
            return duration_s
    return _HOUR_S * math.ceil(seconds / _HOUR_S)
