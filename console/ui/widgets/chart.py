"""Draws throughput and latency line charts. Throughput is scaled to its baseline, and drops are shaded."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence

from console.impact.measurement import Measurement
from console.impact.periods import ImpactPeriod, Source
from console.impact.thresholds import DEGRADED_SHARE
from console.model.cluster import Interval
from console.ui.formatting import format_axis_number, round_to_two_digits
from console.ui.styled_text import Line, Span, merge_spans

from .chart_marks import BLANK_CELL, draw_marks
from .chart_periods import draw_band, label_areas, map_fills
from .time_axis import Marks, TimeAxis, draw_ticks, scroll_time_axis

BLOCK_GLYPHS = " ▁▂▃▄▅▆▇█"
FLOOR_CELL: Span = ("▁", "curve")  # Drawn for a value that rounds to zero.
MIN_MARK_ROW_ROWS = 6  # Shorter charts draw the markers in the headroom instead of a separate row.
BASELINE_HEIGHT_SHARE = 0.8  # The rest of the height is headroom.
AXIS_WIDTH = 6  # Width of the y-axis labels and line.
SPARKLINE_STEP_S = 2
POINT_LIFETIME_S = 12.0  # A point is extended until the next one, for at most this long.
# Curve glyphs, keyed by the cell sides that they connect: left, right, up and down.
_GLYPH_BY_SIDES = {
    "lr": "─", "ud": "│", "ld": "╮", "rd": "╭", "lu": "╯", "ru": "╰", "d": "╷", "lud": "┤", "rud": "├", "lru": "┴",
}  # fmt: skip
IntervalMeasure = Callable[[Interval], float | None]
Points = Sequence[tuple[float, float]]  # (time, value) pairs, oldest first.
Levels = Sequence[int | None]  # Each column's height in rows, or None if data is missing.


def draw_sparkline(values: Sequence[float | None]) -> str:
    """Draw one cell per value, scaled between the minimum and maximum.

    Missing values are drawn as gaps, and a constant series as a flat line.
    """
    known_values = [v for v in values if v is not None]
    if not known_values:
        return ""
    low = min(known_values)
    spread = max(known_values) - low
    glyphs = []
    for value in values:
        if value is None:
            glyphs.append(" ")
        elif spread:
            glyphs.append(BLOCK_GLYPHS[1 + round(7 * (value - low) / spread)])
        else:
            glyphs.append(BLOCK_GLYPHS[4])
    return "".join(glyphs)


def draw_throughput_line(shown: Measurement, periods: Sequence[ImpactPeriod], now: float, columns: int) -> Line:
    """Draw recent throughput as a sparkline from zero to the baseline. Drops use the fill of their impact period."""
    axis = scroll_time_axis(shown.samples, (), now, columns, columns * SPARKLINE_STEP_S)
    values = fill_columns(shown.samples, axis)
    top = _choose_reference(shown, values)
    fills = map_fills(periods, axis)
    cells: list[Span] = []
    for column, value in enumerate(values):
        if column in fills:
            cells.append(fills[column])
        elif value is None:
            cells.append(("·", "faint"))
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
    for index in reversed(range(len(intervals))):
        interval = intervals[index]
        ended_at = interval.t
        if ended_at <= axis.began:
            break
        began = ended_at - interval.seconds
        if index > 0:
            previous_end = intervals[index - 1].t
            if began - previous_end < interval.seconds:  # Do not leave a gap for a slightly late report.
                began = previous_end
        value = measure(interval)
        if value is None:
            continue
        for column in range(max(0, axis.find_column(began)), axis.find_column(ended_at) + 1):
            column_start = axis.began + column * step_s
            overlap_s = max(0.0, min(ended_at, column_start + step_s) - max(began, column_start))
            sums[column] += value * overlap_s
            covered_s[column] += overlap_s

    min_covered_s = step_s / 5  # A column with less data is drawn as a gap.
    means: list[float | None] = []
    for total, seconds in zip(sums, covered_s, strict=True):
        means.append(total / seconds if seconds > min_covered_s else None)
    return means


def is_catching_up(ops: float, baseline_ops: float | None) -> bool:
    """Return whether a rate is so far above the baseline that the baseline is less than `DEGRADED_SHARE` of it."""
    return baseline_ops is not None and 0 < baseline_ops < DEGRADED_SHARE * ops


def draw_chart(
    shown: Measurement, periods: Sequence[ImpactPeriod], marks: Marks, axis: TimeAxis, rows: int
) -> list[Line]:
    """Draw a throughput chart in `rows` lines: event markers, the curve with impact periods, and the time axis."""
    has_mark_row = rows >= MIN_MARK_ROW_ROWS
    height = rows - (2 if has_mark_row else 1)
    if height < 1:
        return []

    values = fill_columns(shown.samples, axis)
    reference = _choose_reference(shown, values)
    baseline_level = max(1, min(height - 1, round(BASELINE_HEIGHT_SHARE * height)))
    levels = _find_levels(values, reference / baseline_level, height)
    canvas = _draw_curve_with_fills(values, levels, map_fills(periods, axis), baseline_level, height)
    label_areas(canvas[height - baseline_level :], periods, axis)
    if has_mark_row:
        canvas.insert(0, draw_marks(marks, axis))
    elif height > baseline_level:
        canvas[0] = _overlay_row(canvas[0], draw_marks(marks, axis))

    unit = "%" if shown.source is Source.PROBES else ""
    scale = {baseline_level: format_axis_number(reference) + unit}
    if baseline_level % 2 == 0:
        scale[baseline_level // 2] = format_axis_number(reference / 2) + unit
    return _add_axes(canvas, scale, draw_band(draw_ticks(axis, values), periods, axis))


def draw_latencies(intervals: Sequence[Interval], points: Points, axis: TimeAxis, rows: int) -> list[Line]:
    """Draw the mean latency as a curve, with `points` overlaid as a heavy line."""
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


def _choose_reference(shown: Measurement, values: Sequence[float | None]) -> float:
    """Return the rate that sets the scale: the baseline, or the peak rate if there is no baseline yet."""
    highest = max((value for value in values if value is not None), default=0.0)
    return round_to_two_digits(shown.baseline_ops or highest) or 1.0


def _round_up_scale(value: float) -> float:
    """Round up to 1, 2, 5, 10, 20 and so on, so that the scale rarely changes."""
    base = 10.0 ** math.floor(math.log10(max(1.0, value)))
    for step in (1, 2, 5):
        if step * base >= value:
            return step * base
    return 10 * base


def _hold_points(points: Points, axis: TimeAxis, until: float) -> list[float | None]:
    """Return each column's most recent point value, or None if that point has expired."""
    values: list[float | None] = [None] * axis.columns
    for t, value in points:
        for column in range(max(0, axis.find_column(t)), axis.find_column(min(until, t + POINT_LIFETIME_S)) + 1):
            values[column] = value
    return values


def _find_levels(values: Sequence[float | None], value_per_row: float, height: int) -> list[int | None]:
    """Round values to rows, so that a steady rate is a flat line that needs no repaint."""
    return [None if value is None else min(height, round(value / value_per_row)) for value in values]


def _draw_curve(levels: Levels, height: int) -> list[list[Span]]:
    """Return the cells of a curve, top row first.

    A step is drawn in the higher of its two columns, which leaves the full width of a dip for shading.
    """
    canvas = [[BLANK_CELL] * len(levels) for _ in range(height)]
    for column, level in enumerate(levels):
        if level is None:
            continue
        if level == 0:
            canvas[-1][column] = FLOOR_CELL
        before = levels[column - 1] if column > 0 else None
        after = levels[column + 1] if column + 1 < len(levels) else None
        # The levels at which the curve enters and leaves this column.
        left = level if before is None else min(level, before)
        right = level if after is None else min(level, after)
        lowest = min(left, right)
        for y in range(max(1, lowest), level + 1):
            glyph = _choose_curve_glyph(left=y == left, right=y == right, up=y < level, down=y > lowest)
            canvas[height - y][column] = (glyph, "curve")
    return canvas


def _choose_curve_glyph(*, left: bool, right: bool, up: bool, down: bool) -> str:
    """Return the glyph that connects the given sides of a cell."""
    sides = ""
    if left:
        sides += "l"
    if right:
        sides += "r"
    if up:
        sides += "u"
    if down:
        sides += "d"
    return _GLYPH_BY_SIDES[sides]


def _draw_curve_with_fills(
    values: Sequence[float | None], levels: Levels, fills: Mapping[int, Span], baseline_level: int, height: int
) -> list[list[Span]]:
    """Return the cells of a curve, shading the given columns between the curve and the baseline."""
    shown_levels = list(levels)
    for column in fills:
        if (level := levels[column]) is not None:
            shown_levels[column] = min(level, baseline_level - 1)  # Rounding must not hide a small drop.
    canvas = _draw_curve(shown_levels, height)
    for column, fill in fills.items():
        for row in canvas[height - baseline_level :]:
            is_empty_floor = row[column] == FLOOR_CELL and not values[column]
            if row[column] != BLANK_CELL and not is_empty_floor:
                break
            row[column] = fill
    return canvas


def _overlay_row(row: Sequence[Span], mark_row: Sequence[Span]) -> list[Span]:
    """Overlay the markers on a row, with one blank cell on each side."""
    covered = set[int]()
    for column, cell in enumerate(mark_row):
        if cell != BLANK_CELL:
            covered.update((column - 1, column, column + 1))
    return [mark_row[column] if column in covered else cell for column, cell in enumerate(row)]


def _add_axes(canvas: Sequence[Sequence[Span]], scale: Mapping[int, str], ticks: Sequence[Span]) -> list[Line]:
    """Add the y-axis on the left and the time axis below. `scale` maps row levels to labels."""
    lines = list[Line]()
    for level, row in zip(range(len(canvas), 0, -1), canvas, strict=True):
        label = scale.get(level, "")
        lines.append(((label.rjust(AXIS_WIDTH - 2), "dim"), (" ┤" if label else " │", "faint"), *merge_spans(row)))
    return [*lines, (("0".rjust(AXIS_WIDTH - 2), "dim"), (" └", "faint"), *merge_spans(ticks))]
