"""Draw throughput and latency as line charts. Throughput is scaled to its baseline, and what is lost of that is red."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from itertools import groupby

from console.model.client_stats import MIN_NORMAL_SHARE
from console.model.cluster import Interval
from console.model.throughput_series import Loss, ThroughputSeries
from console.ui.formatting import format_axis_number, round_to_two_digits
from console.ui.styled_text import Line, Span, merge_spans
from console.util.formatting import format_duration

from .chart_marks import BLANK_CELL, draw_annotations
from .time_axis import Marks, TimeAxis, draw_ticks, scroll_time_axis

BLOCK_GLYPHS = " ▁▂▃▄▅▆▇█"
FILL_CELL: Span = ("·", "area-fill")
FLOOR_CELL: Span = ("▁", "curve")  # a value that rounds to the zero line
LOSS_CELL: Span = ("░", "area-zero")
CATCH_UP_CELL: Span = ("↑", "curve")
CATCH_UP_LABEL = "catch-up"
LABEL_STYLE = "chip-bad"
MIN_MARK_ROW_ROWS = 6  # a lower chart has no row for the marks, and draws them in its headroom
BASELINE_HEIGHT_SHARE = 0.8  # the rest is headroom
AXIS_WIDTH = 6  # cells of the scale at the left, including its line
SPARKLINE_STEP_S = 2
POINT_LIFETIME_S = 12.0  # a point is drawn until the next one, but no longer than this
# The glyphs of the curve, by the sides of a cell that they connect: left, right, up and down.
_GLYPH_BY_SIDES = {
    "lr": "─", "ud": "│", "ld": "╮", "rd": "╭", "lu": "╯", "ru": "╰", "d": "╷", "lud": "┤", "rud": "├", "lru": "┴",
}  # fmt: skip
IntervalMeasure = Callable[[Interval], float | None]
Points = Sequence[tuple[float, float]]  # time and value, oldest first
Levels = Sequence[int | None]  # rows above the zero line for each column; None where data is missing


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
    axis = scroll_time_axis(series.intervals, (), now, columns, columns * SPARKLINE_STEP_S)
    values = fill_columns(series.intervals, axis)
    top = _choose_reference(series, values)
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
    """Draw `rows` lines: the marks, the curve with headroom above its baseline, and the time axis."""
    has_mark_row = rows >= MIN_MARK_ROW_ROWS
    height = rows - (2 if has_mark_row else 1)
    if height < 1:
        return []
    values = fill_columns(series.intervals, axis)
    reference = _choose_reference(series, values)
    baseline_level = max(1, min(height - 1, round(BASELINE_HEIGHT_SHARE * height)))
    levels = _find_levels(values, reference / baseline_level, height)
    canvas = _draw_curve_with_losses(series, values, levels, axis, baseline_level=baseline_level, height=height)
    annotations = draw_annotations(marks, axis, has_second_row=has_mark_row)
    covered_columns = _find_covered_columns(annotations[-1])
    for column, value in enumerate(values):
        if value is not None and levels[column] == height and is_catching_up(value, series.baseline_ops):
            is_under_label = column in covered_columns and height > 1
            canvas[1 if is_under_label else 0][column] = CATCH_UP_CELL
    if has_mark_row:
        canvas.insert(0, [BLANK_CELL] * axis.columns)
    for y, mark_row in enumerate(annotations):
        canvas[y] = _overlay_row(canvas[y], mark_row)
    canvas = [_label_catch_ups(row) for row in canvas]
    unit = "%" if series.is_by_reads else ""
    scale = {baseline_level: format_axis_number(reference) + unit}
    if baseline_level % 2 == 0:
        scale[baseline_level // 2] = format_axis_number(reference / 2) + unit
    return _add_axes(canvas, scale, draw_ticks(axis, values))


def draw_latencies(intervals: Sequence[Interval], points: Points, axis: TimeAxis, rows: int) -> list[Line]:
    """Draw the mean latency as a curve, and the points as a heavy line over it."""
    height = rows - 1
    values = fill_columns(intervals, axis, read_mean_ms)
    point_values = _hold_points(points, axis, intervals[-1].t)
    highest = max((value for value in (*values, *point_values) if value is not None), default=0.0)
    top = _round_up_scale(highest)
    canvas = _draw_curve(_find_levels(values, top / height, height), height)
    for column, level in enumerate(_find_levels(point_values, top / height, height)):
        if level is not None:
            canvas[height - max(1, level)][column] = ("━", "info")
    return _add_axes(canvas, {height: format_axis_number(top)}, draw_ticks(axis, values))


def _choose_reference(series: ThroughputSeries, values: Sequence[float | None]) -> float:
    """Return the rate that sets the scale: the baseline, or the highest rate while there is none."""
    highest = max((value for value in values if value is not None), default=0.0)
    return round_to_two_digits(series.baseline_ops or highest) or 1.0


def _round_up_scale(value: float) -> float:
    """Return the next of 1, 2, 5, 10, 20 and so on, so that the scale seldom changes."""
    base = 10.0 ** math.floor(math.log10(max(1.0, value)))
    return next(step * base for step in (1, 2, 5, 10) if step * base >= value)


def _hold_points(points: Points, axis: TimeAxis, until: float) -> list[float | None]:
    """Return a value for each column: that of the latest point, as long as it is valid."""
    values: list[float | None] = [None] * axis.columns
    for t, value in points:
        for column in range(max(0, axis.find_column(t)), axis.find_column(min(until, t + POINT_LIFETIME_S)) + 1):
            values[column] = value
    return values


def _find_levels(values: Sequence[float | None], value_per_row: float, height: int) -> list[int | None]:
    """Round values to rows, so that a steady rate is a flat line that needs no repaint."""
    return [None if value is None else min(height, round(value / value_per_row)) for value in values]


def _draw_curve(levels: Levels, height: int) -> list[list[Span]]:
    """Return the cells of a line over a faint fill, top row first.

    A step is drawn in the higher of its two columns, which leaves the full width of a dip to its red area.
    """
    canvas = [[BLANK_CELL] * len(levels) for _ in range(height)]
    for column, (before, level, after) in enumerate(zip((None, *levels), levels, (*levels[1:], None), strict=False)):
        if level is None:
            continue
        if level == 0:
            canvas[-1][column] = FLOOR_CELL
        left = level if before is None else min(level, before)
        right = level if after is None else min(level, after)
        lowest = min(left, right)
        for y in range(1, level + 1):
            if y < lowest:
                canvas[height - y][column] = FILL_CELL
            else:
                sides = "l" * (y == left) + "r" * (y == right) + "u" * (y < level) + "d" * (y > lowest)
                canvas[height - y][column] = (_GLYPH_BY_SIDES[sides], "curve")
    return canvas


def _draw_curve_with_losses(
    series: ThroughputSeries,
    values: Sequence[float | None],
    levels: Levels,
    axis: TimeAxis,
    *,
    baseline_level: int,
    height: int,
) -> list[list[Span]]:
    """Return the cells of the curve, with a red area between it and the baseline during each loss."""
    lost_columns = {column for loss in series.losses for column in _find_columns(loss, axis)}
    shown_levels = [  # Rounding must not hide a small loss.
        min(level, baseline_level - 1) if level is not None and column in lost_columns else level
        for column, level in enumerate(levels)
    ]
    canvas = _draw_curve(shown_levels, height)
    below_baseline = canvas[height - baseline_level :]
    for row in below_baseline:
        for column in lost_columns:
            if row[column] == BLANK_CELL or (row[column] == FLOOR_CELL and not values[column]):
                row[column] = LOSS_CELL
    for loss in reversed(series.losses):  # Where room is short, the latest loss keeps its label.
        _label_loss(below_baseline, loss, _find_columns(loss, axis), is_present=loss is series.present_loss)
    return canvas


def _find_columns(loss: Loss, axis: TimeAxis) -> range:
    """Return the columns of a loss that are still in sight; the shortest has one."""
    first = axis.find_column(loss.began + axis.step_s / 2)
    last = max(first, axis.find_column(loss.ended - axis.step_s / 2))
    return range(max(0, first), last + 1)


def _find_covered_columns(mark_row: Sequence[Span]) -> set[int]:
    return {column + offset for column, cell in enumerate(mark_row) if cell != BLANK_CELL for offset in (-1, 0, 1)}


def _overlay_row(row: Sequence[Span], mark_row: Sequence[Span]) -> list[Span]:
    """Return a row with annotations over it, and a blank cell on each side of them."""
    covered_columns = _find_covered_columns(mark_row)
    return [mark_row[column] if column in covered_columns else cell for column, cell in enumerate(row)]


def _label_catch_ups(row: Sequence[Span]) -> list[Span]:
    """Return a row of the chart with a word in each run of arrows that has room for it."""
    label_spans = list[Span]()
    for cell, group in groupby(row):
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
    if len(text.strip()) <= len(columns) < len(text):
        text = text.strip().center(len(columns))
    elif len(seconds) < len(columns) < len(text):
        text = seconds.center(min(len(columns), len(seconds) + 2))
    depth = max(sum(row[column] == LOSS_CELL for row in canvas) for column in columns)
    middle = max(0, depth - 1) // 2
    is_inside = len(text) <= len(columns)
    centred_start = columns.start + (len(columns) - len(text)) // 2
    starts = (centred_start,) if is_inside else (columns.stop, columns.start - len(text))
    for left in starts:
        if left < 0 or left + len(text) > len(canvas[0]):
            continue
        if not is_inside and LOSS_CELL in canvas[0][left : left + len(text)]:
            continue
        for row in sorted(range(len(canvas)), key=lambda y: abs(y - middle)):
            if all(style != LABEL_STYLE for _, style in canvas[row][max(0, left - 1) : left + len(text) + 1]):
                canvas[row][left : left + len(text)] = [(character, LABEL_STYLE) for character in text]
                return


def _add_axes(canvas: Sequence[Sequence[Span]], scale: Mapping[int, str], ticks: Sequence[Span]) -> list[Line]:
    """Return the rows with the scale, given as labels by level, at their left and the time axis below them."""
    lines = list[Line]()
    for level, row in zip(range(len(canvas), 0, -1), canvas, strict=True):
        label = scale.get(level, "")
        lines.append(((label.rjust(AXIS_WIDTH - 2), "dim"), (" ┤" if label else " │", "faint"), *merge_spans(row)))
    return [*lines, (("0".rjust(AXIS_WIDTH - 2), "dim"), (" └", "faint"), *merge_spans(ticks))]
