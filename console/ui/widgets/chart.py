"""Draw the throughput as a chart of text. Its scale is the usual rate, and what is missing of that is red."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from itertools import groupby

from msgspec import Struct

from console.model.client_stats import MIN_NORMAL_SHARE
from console.model.cluster import Interval
from console.model.throughput_series import Loss, ThroughputSeries
from console.model.view import ChartMark
from console.ui.formatting import format_axis_number, format_clock, round_to_two_digits
from console.ui.styled_text import Line, Span, merge_spans
from console.util.formatting import format_duration

BLOCK_GLYPHS = " ▁▂▃▄▅▆▇█"
MARK_STYLES = {"fault": "act", "detected": "warn", "reverted": "info", "recovered": "info"}
MARK_GLYPHS = {"fault": "◆", "detected": "▲", "reverted": "●", "recovered": "●"}
LOSS_CELL: Span = ("░", "area-zero")
CATCH_UP_CELL: Span = ("↑", "area-peak")
CATCH_UP_LABEL = "catch-up"
LABEL_STYLE = "chip-bad"
_BLANK: Span = (" ", "t")
MIN_WORD_ROWS = 6  # in a lower chart the marks stand on the axis, without their words
AXIS_WIDTH = 6  # cells of the scale at the left, including its line
CHART_REACH_S = 120.0
SPARKLINE_STEP_S = 2
POINT_LIFETIME_S = 12.0  # a point is drawn until the next one, but at most for so long
IntervalMeasure = Callable[[Interval], float | None]
Points = Sequence[tuple[float, float]]  # time and value, oldest first
Marks = Sequence[tuple[float, str]]  # time, and a key of `MARK_GLYPHS` or the number of a fault


class TimeAxis(Struct, frozen=True):
    """The time that so many columns show."""

    began: float
    ended: float
    columns: int

    @property
    def step_s(self) -> float:
        """The seconds of a column."""
        return (self.ended - self.began) / self.columns

    def find_column(self, t: float) -> int:
        """Return the column of a time. One that is newer than the data is in the last; an older one is below zero."""
        return min(self.columns - 1, math.floor((t - self.began) / self.step_s))


def fit_time_axis(intervals: Sequence[Interval], now: float, columns: int, reach_s: float = CHART_REACH_S) -> TimeAxis:
    """Return an axis that the intervals fill, however few they are. It goes on to `now` once they have stopped."""
    last = intervals[-1]
    ended_at = max(last.t, now - 2 * last.seconds)
    began = max(intervals[0].t - intervals[0].seconds, ended_at - reach_s)
    return TimeAxis(min(began, ended_at - 1), ended_at, columns)


def draw_sparkline(values: Sequence[float | None]) -> str:
    """Draw one cell for each value between the lowest and the highest.

    A missing value is a gap; equal values are a line.
    """
    known_values = [v for v in values if v is not None]
    if not known_values:
        return ""
    low = min(known_values)
    span = max(known_values) - min(known_values)
    level = []
    for value in values:
        if value is None:
            level.append(" ")
        else:
            level.append(BLOCK_GLYPHS[1 + round(7 * (value - low) / span)] if span else BLOCK_GLYPHS[4])
    return "".join(level)


def draw_throughput_line(series: ThroughputSeries, now: float, columns: int) -> Line:
    """Draw the last throughput in one row, from zero to the usual rate; a loss has another glyph and colour."""
    axis = fit_time_axis(series.intervals, now, columns, columns * SPARKLINE_STEP_S)
    values = fill_columns(series.intervals, axis)
    top = _choose_top(series, values)
    lost_columns = {column for loss in series.losses for column in _find_columns(loss, axis)}
    cells: list[Span] = []
    for column, value in enumerate(values):
        if value is None:
            cells.append(("·", "faint"))
        elif column in lost_columns:
            cells.append(LOSS_CELL)
        else:
            cells.append((BLOCK_GLYPHS[1 + round(5 * min(1.0, value / top))], "area"))
    return merge_spans(cells)


def read_ops(interval: Interval) -> float:
    """Return the operations per second of an interval."""
    return interval.ops


def read_mean_ms(interval: Interval) -> float | None:
    """Return the mean latency of an interval in milliseconds, or None."""
    return None if interval.mean_us is None else interval.mean_us / 1000


def fill_columns(
    intervals: Sequence[Interval], axis: TimeAxis, measure: IntervalMeasure = read_ops
) -> list[float | None]:
    """Return the mean value of each column, or None where no interval covers it."""
    step_s = axis.step_s
    sums = [0.0] * axis.columns
    covered_s = [0.0] * axis.columns
    for n in reversed(range(len(intervals))):
        interval = intervals[n]
        ended_at = interval.t
        if ended_at <= axis.began:
            break
        began = ended_at - interval.seconds
        if n and began - intervals[n - 1].t < interval.seconds:  # a report that comes a little late leaves no gap
            began = intervals[n - 1].t
        value = measure(interval)
        if value is None:
            continue
        for column in range(max(0, axis.find_column(began)), axis.find_column(ended_at) + 1):
            column_start = axis.began + column * step_s
            cover = max(0.0, min(ended_at, column_start + step_s) - max(began, column_start))
            sums[column] += value * cover
            covered_s[column] += cover
    return [total / seconds if seconds > step_s / 5 else None for total, seconds in zip(sums, covered_s, strict=True)]


def is_catching_up(ops: float, baseline_ops: float | None) -> bool:
    """Return whether a rate is as far above the usual one as a loss is below it."""
    return baseline_ops is not None and 0 < baseline_ops < MIN_NORMAL_SHARE * ops


def draw_chart(series: ThroughputSeries, marks: Marks, axis: TimeAxis, rows: int) -> list[Line]:
    """Draw `rows` lines: the words of the marks where there is room, the area, and the time axis."""
    stems = _place_marks(marks, axis)
    has_words = rows >= MIN_WORD_ROWS
    height = rows - (2 if has_words else 1)
    if height < 1:
        return []
    values = fill_columns(series.intervals, axis)
    top = _choose_top(series, values)
    canvas = _draw_area(values, top, height)
    for column, value in enumerate(values):
        if value is not None and is_catching_up(value, series.baseline_ops):
            canvas[0][column] = CATCH_UP_CELL
    for loss in series.losses:
        _fill_loss(canvas, _find_columns(loss, axis))
    for loss in reversed(series.losses):  # where room is short, the latest loss has its label
        _label_loss(canvas, loss, _find_columns(loss, axis), is_present=loss is series.present_loss)
    canvas[0] = _label_catch_ups(canvas[0])
    lines = [((" " * AXIS_WIDTH, "t"), *merge_spans(_draw_mark_words(stems, axis.columns)))] if has_words else []
    unit = "%" if series.is_by_reads else ""
    lines += _add_scale(canvas, format_axis_number(top) + unit)
    return [*lines, _draw_axis(axis, values, () if has_words else stems)]


def draw_latencies(intervals: Sequence[Interval], points: Points, axis: TimeAxis, rows: int) -> list[Line]:
    """Draw the mean latency as an area, and the points as a line over it."""
    values = fill_columns(intervals, axis, read_mean_ms)
    levels = _find_point_levels(points, axis)
    highest = max((value for value in (*values, *levels) if value is not None), default=0.0)
    top = _round_up_scale(highest)
    canvas = _draw_area(values, top, rows - 1)
    for column, level in enumerate(levels):
        if level is not None:
            canvas[max(0, len(canvas) - 1 - int(level / top * len(canvas)))][column] = ("━", "info")
    return [*_add_scale(canvas, format_axis_number(top)), _draw_axis(axis, values, ())]


def _choose_top(series: ThroughputSeries, values: Sequence[float | None]) -> float:
    """Return the rate at the top of the scale: the usual one, or the highest while none is known."""
    highest = max((value for value in values if value is not None), default=0.0)
    return round_to_two_digits(series.baseline_ops or highest) or 1.0


def _round_up_scale(value: float) -> float:
    """Return the next of 1, 2, 5, 10, 20 and so on, so that the scale seldom changes."""
    base = 10.0 ** math.floor(math.log10(max(1.0, value)))
    return next(step * base for step in (1, 2, 5, 10) if step * base >= value)


def _find_point_levels(points: Points, axis: TimeAxis) -> list[float | None]:
    """Return a value for each column: that of the latest point, as long as it is valid."""
    levels: list[float | None] = [None] * axis.columns
    for t, value in points:
        for column in range(max(0, axis.find_column(t)), axis.find_column(t + POINT_LIFETIME_S) + 1):
            levels[column] = value
    return levels


def _draw_area(values: Sequence[float | None], top: float, height: int) -> list[list[Span]]:
    """Return the cells of the filled area, top row first. In halves of a cell, a steady rate stands still."""
    halves = [max(1, round(2 * height * value / top)) if value else 0 for value in values]
    cells = (_BLANK, ("▄", "area"), ("█", "area"))
    return [[cells[max(0, min(2, level - 2 * y))] for level in halves] for y in reversed(range(height))]


def _find_columns(loss: Loss, axis: TimeAxis) -> range:
    """Return the columns of a loss that are still in sight; the shortest has one."""
    first = axis.find_column(loss.began + axis.step_s / 2)
    last = max(first, axis.find_column(loss.ended - axis.step_s / 2))
    return range(max(0, first), last + 1)


def _fill_loss(canvas: list[list[Span]], columns: range) -> None:
    for column in columns:
        canvas[0][column] = LOSS_CELL
        for row in canvas:
            if row[column] == _BLANK:
                row[column] = LOSS_CELL


def _label_catch_ups(top_row: Sequence[Span]) -> list[Span]:
    """Return the top row of the chart with a word in each run of arrows that has room for it."""
    label_spans = list[Span]()
    for cell, group in groupby(top_row):
        width = len(list(group))
        if cell == CATCH_UP_CELL and width > len(CATCH_UP_LABEL):
            glyph, style = cell
            label_spans += [(character, style) for character in CATCH_UP_LABEL.center(width, glyph)]
        else:
            label_spans += [cell] * width
    return label_spans


def _label_loss(canvas: list[list[Span]], loss: Loss, columns: range, *, is_present: bool) -> None:
    """Write the length of a loss on it, or beside it where it is too narrow, but never over a label or another loss."""
    if not columns:
        return
    stall = loss.stall
    is_stall = bool(stall.present_s) or stall.has_happened
    stalled_s = stall.present_s if is_present and stall.present_s else stall.longest_s
    seconds = format_duration(stalled_s if is_stall else loss.ended - loss.began)
    text = f" {'stalled' if is_stall else 'slowed'} {seconds} "
    if len(seconds) < len(columns) < len(text):
        text = seconds.center(min(len(columns), len(seconds) + 2))
    depth = max(sum(row[column] == LOSS_CELL for row in canvas) for column in columns)
    middle = max(0, depth - 1) // 2
    is_inside = len(text) <= len(columns)
    centred_start = columns.start + (len(columns) - len(text)) // 2
    starts = (centred_start,) if is_inside else (columns.start - len(text), columns.stop)
    for left in starts:
        if left < 0 or left + len(text) > len(canvas[0]):
            continue
        if not is_inside and LOSS_CELL in canvas[0][left : left + len(text)]:
            continue
        for row in sorted(range(len(canvas)), key=lambda y: abs(y - middle)):
            if all(style != LABEL_STYLE for _, style in canvas[row][max(0, left - 1) : left + len(text) + 1]):
                canvas[row][left : left + len(text)] = [(character, LABEL_STYLE) for character in text]
                return


def _place_marks(marks: Marks, axis: TimeAxis) -> list[tuple[int, str]]:
    """Return column and label of the visible marks. Those of the same moment stand side by side, in their order."""
    stems = list[tuple[int, str]]()
    limit = axis.columns
    for t, label in sorted((mark for mark in marks if axis.began <= mark[0]), reverse=True):
        limit = min(limit - 1, axis.find_column(t))
        if limit >= 0:
            stems.insert(0, (limit, label))
    return stems


def _draw_mark_words(stems: Sequence[tuple[int, str]], width: int) -> list[Span]:
    """Return a row with a glyph for every mark, and its word beside it where there is room."""
    row = [_BLANK] * width
    for column, label in stems:
        row[column] = _draw_mark(label)
    for column, mark in stems:
        label = ChartMark.find_label(mark)
        starts = (column + 1,) if label.isdecimal() else (column + 2, column - 1 - len(label))
        for left in starts:
            beside = [n for n in range(left - 1, left + len(label) + 1) if 0 <= n < width and n != column]
            if left >= 0 and left + len(label) <= width and all(row[n] == _BLANK for n in beside):
                row[left : left + len(label)] = [(character, row[column][1]) for character in label]
                break
    return row


def _draw_mark(label: str) -> Span:
    if label.isdecimal():
        label = ChartMark.FAULT
    return (MARK_GLYPHS.get(label, "·"), MARK_STYLES.get(label, "info"))


def _add_scale(canvas: Sequence[Sequence[Span]], top: str) -> list[Line]:
    """Return the rows with the scale at their left."""
    first: Line = ((top.rjust(AXIS_WIDTH - 2), "dim"), (" ┤", "faint"))
    other_line: Line = ((" " * (AXIS_WIDTH - 1) + "│", "faint"),)
    return [(other_line if y else first) + merge_spans(row) for y, row in enumerate(canvas)]


def _draw_axis(axis: TimeAxis, values: Sequence[float | None], stems: Sequence[tuple[int, str]]) -> Line:
    """Return the zero line with the time at its left end. It is dotted where data are missing."""
    row: list[Span] = [("╌" if value is None else "─", "faint") for value in values]
    for column, label in stems:
        row[column] = _draw_mark(label)
    began = format_clock(axis.began)
    for left, text in ((0, began), (axis.columns - len("now"), "now")):
        if not any(left <= column < left + len(text) for column, _ in stems):
            row[left : left + len(text)] = [(character, "dim") for character in text]
    return (("0".rjust(AXIS_WIDTH - 2), "dim"), (" └", "faint"), *merge_spans(row))
