"""Draws throughput and latency line charts. Throughput is scaled to its baseline, and drops are shaded."""

import math
from collections.abc import Callable, Mapping, Sequence
from itertools import groupby

from console.model.clients.workload import TrafficSample
from console.model.impact_periods import ImpactPeriod, Source
from console.ui.formatting import format_axis_number, round_to_two_digits
from console.ui.styled_text import Line, Span, merge_spans

from .chart_labels import label_near, label_periods
from .chart_marks import BLANK_CELL, draw_marks
from .chart_periods import AREA_STYLES, draw_band, find_columns, map_drops
from .chart_scale import Scale, Series, choose_scale, find_period_baseline, scale_to_reference
from .time_axis import Marks, TimeAxis, draw_ticks, scroll_time_axis

BLOCK_GLYPHS = " ▁▂▃▄▅▆▇█"
FLOOR_CELL: Span = ("▁", "curve")  # Drawn for a value that rounds to zero.
CLIPPED_CELL: Span = ("↑", "curve")  # Drawn for a value above the top row.
LATENCY_CELL: Span = ("░", "warn")  # Fills the area below the curve while latency is high.
MIN_MARK_ROW_ROWS = 3  # Shorter charts have no markers.
BURST_LABEL_ROWS = 3  # A burst's label stays this close to the top.
AXIS_WIDTH = 6  # Width of the y-axis labels and line.
PROBES_LABEL = "read probes"
MIN_PROBED_COLUMNS = 5  # A shorter gap in the traffic stays empty.
SPARKLINE_STEP_S = 2
POINT_LIFETIME_S = 12.0  # A point is extended until the next one, for at most this long.
# Curve glyphs, keyed by the cell sides that they connect: left, right, up and down.
_GLYPH_BY_SIDES = {
    "lr": "─", "ud": "│", "ld": "╮", "rd": "╭", "lu": "╯", "ru": "╰", "d": "╷", "lud": "┤", "rud": "├", "lru": "┴",
}  # fmt: skip
IntervalMeasure = Callable[[TrafficSample], float | None]
Points = Sequence[tuple[float, float]]  # (time, value) pairs, oldest first.
Levels = Sequence[int | None]  # Each column's level (see `_Plot`), or None if data is missing.


class _Plot:
    """The cells of a chart, addressed by level. Level 1 is the bottom row, and `top_level` is the top row.

    A value at level 0 has no row of its own, and is drawn as `FLOOR_CELL` at level 1.
    """

    def __init__(self, columns: int, top_level: int) -> None:
        self.top_level = top_level
        self.rows = [[BLANK_CELL] * columns for _ in range(top_level)]  # Top row first.

    def get_row(self, level: int) -> list[Span]:
        """Return the row at a level, to be changed in place."""
        return self.rows[self.top_level - level]

    def get_rows_down_from(self, level: int) -> list[list[Span]]:
        """Return the rows from a level down to the bottom, to be changed in place."""
        return self.rows[self.top_level - level :]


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


def draw_throughput_line(measurement: Series, periods: Sequence[ImpactPeriod], now: float, columns: int) -> Line:
    """Draw recent throughput as a sparkline, scaled from zero to the baseline.

    A throughput drop is drawn with the fill for its type of client impact instead of a bar.
    """
    axis = scroll_time_axis(measurement.samples, (), now, columns, columns * SPARKLINE_STEP_S)
    values = average_by_column(measurement.samples, axis)
    scale_max = _choose_reference(measurement, values)
    drops = map_drops(periods, axis)
    cells: list[Span] = []
    for column, value in enumerate(values):
        if column in drops:
            cells.append(AREA_STYLES[drops[column].type].fill)
        elif value is None:
            cells.append(("·", "faint"))
        else:
            cells.append((BLOCK_GLYPHS[1 + round(5 * min(1.0, value / scale_max))], "area"))
    return merge_spans(cells)


def read_ops(interval: TrafficSample) -> float:
    """Return the operations per second of an interval."""
    return interval.ops


def read_mean_ms(interval: TrafficSample) -> float | None:
    """Return the mean latency of an interval in milliseconds, or None."""
    return None if interval.mean_us is None else interval.mean_us / 1000


def average_by_column(
    intervals: Sequence[TrafficSample], axis: TimeAxis, measure: IntervalMeasure = read_ops
) -> list[float | None]:
    """Return the mean value of each column, or None where no interval covers it."""
    if not intervals:
        return [None] * axis.columns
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
        column = max(0, int((began - axis.began) / step_s))
        while column < axis.columns and (column_start := axis.began + column * step_s) < ended_at:
            overlap_s = max(0.0, min(ended_at, column_start + step_s) - max(began, column_start))
            sums[column] += value * overlap_s
            covered_s[column] += overlap_s
            column += 1

    min_covered_s = step_s / 5  # A column with less data is drawn as a gap.
    means: list[float | None] = []
    for total, seconds in zip(sums, covered_s, strict=True):
        means.append(total / seconds if seconds > min_covered_s else None)
    return means


def draw_chart(
    measurement: Series,
    periods: Sequence[ImpactPeriod],
    marks: Marks,
    axis: TimeAxis,
    rows: int,
    *,
    probes: Sequence[TrafficSample] = (),
    subject: str = "",
) -> list[Line]:
    """Draw a throughput chart in `rows` lines: event markers, the curve with impact periods, and the time axis.

    Args:
        probes: Read probe samples, which are drawn dashed where there is no traffic, with 100% at the baseline.
        subject: Whose throughput it is, if other durations on screen have other subjects.
    """
    has_mark_row = rows >= MIN_MARK_ROW_ROWS
    top_level = rows - (2 if has_mark_row else 1)
    if top_level < 1:
        return []

    values = average_by_column(measurement.samples, axis)
    scale = choose_scale(measurement, values, axis, top_level)
    drops = map_drops(periods, axis)
    percents = average_by_column(probes, axis)
    probed_gaps = _find_probed_gaps(values, percents, drops)
    for gap in probed_gaps:
        for column in gap:
            values[column] = (percents[column] or 0.0) / 100 * scale.reference_ops
    plot = _draw_shaded_curve(measurement, values, drops, scale)
    clipped_ops = _mark_clipped(plot, values, scale)
    cell_rows = [draw_marks(marks, axis), *plot.rows] if has_mark_row else plot.rows
    axis_row = draw_band(draw_ticks(axis, values), periods, axis)

    label_periods(cell_rows, axis_row, periods, axis, subject)
    if clipped_ops:
        peak_column = max(clipped_ops, key=clipped_ops.__getitem__)
        peak = format_axis_number(round_to_two_digits(clipped_ops[peak_column]))
        label_near(plot.rows[:BURST_LABEL_ROWS], f"peak {peak}", peak_column)
    for gap in probed_gaps:
        _mark_probed(plot, gap, scale)

    unit = "%" if measurement.source is Source.PROBES else ""
    return _add_axes(cell_rows, _label_levels(scale, unit), axis_row)


def _find_probed_gaps(
    values: Sequence[float | None], percents: Sequence[float | None], drops: Mapping[int, ImpactPeriod]
) -> list[list[int]]:
    """Return the runs of columns in which only the read probes measured anything."""

    def is_probed(column: int) -> bool:
        has_client_drop = column in drops and drops[column].source is not Source.PROBES
        return values[column] is None and percents[column] is not None and not has_client_drop

    gaps = [list(columns) for is_gap, columns in groupby(range(len(values)), is_probed) if is_gap]
    return [gap for gap in gaps if len(gap) >= MIN_PROBED_COLUMNS]


def _mark_probed(plot: _Plot, gap: Sequence[int], scale: Scale) -> None:
    """Dim and label a part of the curve, so that it is not taken for traffic."""
    if len(gap) >= len(PROBES_LABEL):
        label_near(plot.get_rows_down_from(scale.reference_level - 1), PROBES_LABEL, gap[len(gap) // 2])
    for row in plot.rows:
        for column in gap:
            glyph, style = row[column]
            if style == "curve":
                row[column] = (glyph.replace("─", "╌"), "dim")


def draw_latencies(intervals: Sequence[TrafficSample], points: Points, axis: TimeAxis, rows: int) -> list[Line]:
    """Draw the mean latency as a curve, with `points` overlaid as a heavy line."""
    top_level = rows - 1
    values = average_by_column(intervals, axis, read_mean_ms)
    point_values = _hold_points(points, axis, intervals[-1].t)
    highest = max((value for value in (*values, *point_values) if value is not None), default=0.0)
    scale_max = _round_up_scale(highest)
    plot = _draw_curve(_find_levels(values, scale_max / top_level, top_level), top_level)
    for column, level in enumerate(_find_levels(point_values, scale_max / top_level, top_level)):
        if level is not None:
            plot.get_row(max(1, level))[column] = ("━", "info")
    return _add_axes(plot.rows, {top_level: format_axis_number(scale_max)}, draw_ticks(axis, values))


def draw_latency_rise(
    intervals: Sequence[TrafficSample],
    rise: ImpactPeriod,
    periods: Sequence[ImpactPeriod],
    marks: Marks,
    axis: TimeAxis,
    rows: int,
) -> list[Line]:
    """Draw the mean latency in `rows` lines, with the same markers and bands as a throughput chart.

    The scale is that of the high-latency period `rise`, so that a spike or an earlier stall cannot flatten it.
    """
    has_mark_row = rows >= MIN_MARK_ROW_ROWS
    top_level = rows - (2 if has_mark_row else 1)
    if top_level < 1:
        return []

    values = average_by_column(intervals, axis, read_mean_ms)
    scale = scale_to_reference(rise.latency_ms or 0.0, top_level)
    levels = _find_levels(values, scale.ops_per_level, top_level)
    plot = _draw_curve(levels, top_level)
    _mark_clipped(plot, values, scale)
    for column in find_columns(rise, axis):
        for row in plot.get_rows_down_from(levels[column] or 0):
            if row[column] == BLANK_CELL:
                row[column] = LATENCY_CELL
    cell_rows = [draw_marks(marks, axis), *plot.rows] if has_mark_row else plot.rows
    axis_row = draw_band(draw_ticks(axis, values), periods, axis)
    label_periods(cell_rows, axis_row, [period for period in periods if period.type not in AREA_STYLES], axis)
    return _add_axes(cell_rows, _label_levels(scale), axis_row)


def _label_levels(scale: Scale, unit: str = "") -> dict[int, str]:
    return {level: format_axis_number(level * scale.ops_per_level) + unit for level in scale.list_labeled_levels()}


def _choose_reference(measurement: Series, values: Sequence[float | None]) -> float:
    """Return the rate that sets a sparkline's scale: the baseline, or the peak rate if there is no baseline yet."""
    highest = max((value for value in values if value is not None), default=0.0)
    return round_to_two_digits(measurement.baseline_ops or highest) or 1.0


def _round_up_scale(value: float) -> float:
    """Round up to 1, 2, 5, 10, 20 and so on, so that the scale rarely changes."""
    base = 10.0 ** math.floor(math.log10(max(1.0, value)))
    for step in (1, 2, 5):
        if step * base >= value:
            return step * base
    return 10 * base


def _hold_points(points: Points, axis: TimeAxis, until: float) -> list[float | None]:
    """Return the most recent value for each column, or None if that value is older than `POINT_LIFETIME_S`."""
    values: list[float | None] = [None] * axis.columns
    for t, value in points:
        for column in range(max(0, axis.find_column(t)), axis.find_column(min(until, t + POINT_LIFETIME_S)) + 1):
            values[column] = value
    return values


def _find_levels(values: Sequence[float | None], value_per_level: float, top_level: int) -> list[int | None]:
    """Round each value to a chart row (level). A nearly steady rate then becomes a flat line that needs no redraw."""
    return [None if value is None else min(top_level, round(value / value_per_level)) for value in values]


def _draw_curve(levels: Levels, top_level: int) -> _Plot:
    """Draw a curve through the levels.

    Where two adjacent columns differ, the vertical line is drawn in the column with the higher value. This leaves the
    full width of a dip free for shading.
    """
    plot = _Plot(len(levels), top_level)
    for column, level in enumerate(levels):
        if level is None:
            continue
        if level == 0:
            plot.get_row(1)[column] = FLOOR_CELL
        before = levels[column - 1] if column > 0 else None
        after = levels[column + 1] if column + 1 < len(levels) else None
        # The levels at which the curve enters and leaves this column.
        left = level if before is None else min(level, before)
        right = level if after is None else min(level, after)
        lowest = min(left, right)
        for cell_level in range(max(1, lowest), level + 1):
            glyph = _choose_curve_glyph(
                left=cell_level == left, right=cell_level == right, up=cell_level < level, down=cell_level > lowest
            )
            plot.get_row(cell_level)[column] = (glyph, "curve")
    return plot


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


def _draw_shaded_curve(
    measurement: Series, values: Sequence[float | None], drops: Mapping[int, ImpactPeriod], scale: Scale
) -> _Plot:
    """Draw a curve, shading each drop between the curve and the baseline at that time."""
    levels = _find_levels(values, scale.ops_per_level, scale.top_level)
    baseline_levels = {column: _find_baseline_level(measurement, period, scale) for column, period in drops.items()}
    for column, baseline_level in baseline_levels.items():
        if (level := levels[column]) is not None and not drops[column].has_hung:
            levels[column] = min(level, baseline_level - 1)  # Rounding must not hide a small drop.
    plot = _draw_curve(levels, scale.top_level)
    for column, period in drops.items():
        for row in plot.get_rows_down_from(baseline_levels[column]):  # Shade downward until the curve is reached.
            is_only_row = baseline_levels[column] == 1
            can_shade_floor = row[column] == FLOOR_CELL and (is_only_row or not values[column])
            if row[column] == BLANK_CELL or can_shade_floor:
                row[column] = AREA_STYLES[period.type].fill
            else:
                break
    return plot


def _find_baseline_level(measurement: Series, period: ImpactPeriod, scale: Scale) -> int:
    baseline_ops = find_period_baseline(measurement, period)
    if not baseline_ops:
        return scale.reference_level
    return max(1, min(scale.top_level, scale.find_level(baseline_ops)))


def _mark_clipped(plot: _Plot, values: Sequence[float | None], scale: Scale) -> dict[int, float]:
    """Mark the curve where it exceeds the scale, and return those values by column."""
    top_row = plot.get_row(plot.top_level)
    clipped_ops = {}
    for column, ops in enumerate(values):
        _, style = top_row[column]
        if ops is not None and style == "curve" and scale.find_level(ops) > plot.top_level:
            top_row[column] = CLIPPED_CELL
            clipped_ops[column] = ops
    return clipped_ops


def _add_axes(rows: Sequence[Sequence[Span]], label_by_level: Mapping[int, str], ticks: Sequence[Span]) -> list[Line]:
    """Add the y-axis on the left and the time axis below."""
    lines = list[Line]()
    for level, row in zip(range(len(rows), 0, -1), rows, strict=True):
        label = label_by_level.get(level, "")
        lines.append(((label.rjust(AXIS_WIDTH - 2), "dim"), (" ┤" if label else " │", "faint"), *merge_spans(row)))
    return [*lines, (("0".rjust(AXIS_WIDTH - 2), "dim"), (" └", "faint"), *merge_spans(ticks))]
