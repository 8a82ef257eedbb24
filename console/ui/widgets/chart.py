"""Draw large digits and the throughput plot as text; in the plot a gap, a zero and a dip look different."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import groupby

from console.model.cluster import Interval
from console.ui.formatting import format_axis_number
from console.ui.styled_text import Line, Span, count_cells

# the three rows of each character, five half-block pixels high
_DIGIT_SHAPES = {
    "0": ("█▀█", "█ █", "▀▀▀"),
    "1": ("▀█ ", " █ ", "▀▀▀"),
    "2": ("▀▀█", "█▀▀", "▀▀▀"),
    "3": ("▀▀█", " ▀█", "▀▀▀"),
    "4": ("█ █", "▀▀█", "  ▀"),
    "5": ("█▀▀", "▀▀█", "▀▀▀"),
    "6": ("█▀▀", "█▀█", "▀▀▀"),
    "7": ("▀▀█", "  █", "  ▀"),
    "8": ("█▀█", "█▀█", "▀▀▀"),
    "9": ("█▀█", "▀▀█", "▀▀▀"),
    "k": ("█ ▄", "██ ", "▀ ▀"),
    "M": ("█▄█", "█▀█", "▀ ▀"),
    "-": ("   ", "▀▀▀", "   "),
    ":": ("▄", "▄", " "),
    ".": (" ", " ", "▀"),
    ",": (" ", " ", " "),  # a gap, because a comma of half blocks looks like a point
    " ": ("   ", "   ", "   "),
}
BLOCK_GLYPHS = " ▁▂▃▄▅▆▇█"
MARK_STYLES = {"fault": "bad", "detected": "warn", "reverted": "ok", "recovered": "ok"}
MARK_GLYPHS = {"fault": "◆", "detected": "▲", "reverted": "●", "recovered": "●"}
IntervalMeasure = Callable[[Interval], float | None]
_SCALE_STEPS = (1, 1.2, 1.5, 2, 3, 4, 5, 6, 8, 10)
MIN_WORD_ROWS = 4  # rows; in a lower plot the words of the marks would hide the data
MAX_DUE_S = 2.0  # a client that reports less often leaves the end of the plot empty
AXIS_WIDTH = 6  # cells of the scale at the left, including its line
PLOT_REACH_S = 90.0
SPARKLINE_STEP_S = 2
POINT_LIFETIME_S = 12.0  # a point is drawn until the next one, but at most for so long
Points = Sequence[tuple[float, float]]  # time and value, oldest first


@lru_cache(maxsize=32)
def draw_large_digits(text: str, style: str) -> tuple[Line, Line, Line]:
    """Return three lines that show the text in large digits; characters without a shape are left out."""
    shapes = [_DIGIT_SHAPES[ch] for ch in text if ch in _DIGIT_SHAPES]
    rows = (" ".join(shape[n] for shape in shapes) for n in range(3))
    top, middle, bottom = (((row, style),) for row in rows)
    return (top, middle, bottom)


def draw_sparkline(values: Sequence[float | None]) -> str:
    """Draw one cell for each value between the lowest and the highest.

    A missing value is a gap; equal values are a line.
    """
    known = [v for v in values if v is not None]
    if not known:
        return ""
    low = min(known)
    span = max(known) - min(known)
    level = []
    for value in values:
        if value is None:
            level.append(" ")
        else:
            level.append(BLOCK_GLYPHS[1 + round(7 * (value - low) / span)] if span else BLOCK_GLYPHS[4])
    return "".join(level)


def draw_throughput_line(intervals: Sequence[Interval], now: float, columns: int) -> Line:
    """Draw the last throughput in one row, from zero; a column in which nothing was served has another colour."""
    values = fill_columns(intervals, now, columns, SPARKLINE_STEP_S)
    top = max((v for v in values if v is not None), default=0.0)
    cells: list[Span] = []
    for value in values:
        if value is None:
            cells.append(("·", "faint"))
        elif value:
            cells.append((BLOCK_GLYPHS[1 + round(5 * value / top)], "area"))
        else:
            cells.append(("_", "area-zero"))
    return _merge_spans(cells)


def round_up_scale(value: float) -> float:
    """Return the next round number, so that the scale seldom changes."""
    if value <= 10:
        return 10.0
    base = 10.0 ** math.floor(math.log10(value))
    return next(step * base for step in _SCALE_STEPS if step * base >= value * 0.999)


def choose_column_seconds(columns: int, reach_s: float = PLOT_REACH_S) -> int:
    """Return the whole seconds for one column, so that the plot shows at least `reach_s` seconds where it can."""
    return max(1, min(4 if reach_s <= PLOT_REACH_S else 10, math.ceil(reach_s / max(1, columns))))


def find_right_end(intervals: Sequence[Interval], now: float, step: int) -> int:
    """Return the end of the newest column in seconds. A column that no summary can cover yet would flicker."""
    due = min(MAX_DUE_S, intervals[-1].seconds) if intervals else 0.0
    return (math.floor((now - due) / step) + 1) * step


def read_ops(interval: Interval) -> float:
    """Return the operations per second of an interval."""
    return interval.ops


def read_mean_ms(interval: Interval) -> float | None:
    """Return the mean latency of an interval in milliseconds, or None."""
    return None if interval.mean_us is None else interval.mean_us / 1000


def fill_columns(
    intervals: Sequence[Interval], now: float, columns: int, step: int, measure: IntervalMeasure = read_ops
) -> list[float | None]:
    """Return one value for each column, newest last, or None where no interval covers it.

    Columns begin at multiples of `step`.
    """
    end = find_right_end(intervals, now, step)
    start = end - columns * step
    sums = [0.0] * columns
    seen = [0.0] * columns
    for interval in reversed(intervals):
        if interval.t <= start:
            break
        value = measure(interval)
        began = interval.t - interval.seconds
        if value is None:
            continue
        for n in range(max(0, int((began - start) // step)), min(columns, int((interval.t - start) // step) + 1)):
            left = start + n * step
            cover = min(interval.t, left + step) - max(began, left)
            if cover > 0:
                sums[n] += value * cover
                seen[n] += cover
    least = min(0.2, step / 2)
    return [sums[n] / seen[n] if seen[n] > least else None for n in range(columns)]


def draw_plot(
    intervals: Sequence[Interval],
    marks: Sequence[tuple[float, str]],
    now: float,
    columns: int,
    rows: int,
    measure: IntervalMeasure = read_ops,
    *,
    points: Points = (),
    reach_s: float = PLOT_REACH_S,
) -> list[Line]:
    """Draw `rows` lines of `columns` cells: plot, axis and time scale.

    Columns with failed operations have another colour; `points` are a line over the area; the words of the marks have
    their own row where there is room.
    """
    width = columns - AXIS_WIDTH
    height = rows - 2
    if width < 8 or height < 1:
        return []
    step = choose_column_seconds(width, reach_s)
    end = find_right_end(intervals, now, step)
    values = fill_columns(intervals, now, width, step, measure)
    failed: list[float | None] = [None] * width
    if any(i.errors for i in intervals):
        failed = fill_columns(intervals, now, width, step, lambda i: float(i.errors))
    over = _find_point_levels(points, end, width, step)
    top = round_up_scale(max([v for v in (*values, *over) if v is not None], default=0.0))
    stems = _place_marks(marks, end, width, step)
    words = (
        [(" " * AXIS_WIDTH, "t"), *_merge_spans(_draw_mark_words(stems, width))]
        if stems and height > MIN_WORD_ROWS
        else []
    )
    height -= bool(words)
    canvas = _draw_area(values, ["area-zero" if errors else "area" for errors in failed], top, height)
    _draw_line(canvas, over, top)
    for column, label in stems:
        for row in canvas:
            row[column] = ("│", MARK_STYLES.get(label, "info"))
    out = [tuple(words)] if words else []
    out += [_draw_scale(y, height, top) + _merge_spans(row) for y, row in enumerate(canvas)]
    out.append(_draw_axis(values, stems))
    out.append(_draw_time_scale(width, step))
    return out


def _find_point_levels(points: Points, end: int, wide: int, step: int) -> list[float | None]:
    """Return a value for each column: the highest of its points, otherwise the last earlier one while it is valid."""
    out: list[float | None] = [None] * wide
    start = end - wide * step
    last = None
    n = 0
    for column in range(wide):
        until = start + (column + 1) * step
        here = None
        while n < len(points) and points[n][0] < until:
            last = points[n]
            here = last[1] if here is None else max(here, last[1])
            n += 1
        held = last is not None and until - last[0] <= POINT_LIFETIME_S
        if here is not None and held:
            out[column] = here
        elif held and last is not None:
            out[column] = last[1]
        else:
            out[column] = None
    return out


def _draw_line(canvas: list[list[Span]], levels: Sequence[float | None], top: float) -> None:
    high = len(canvas)
    for column, level in enumerate(levels):
        if level is not None:
            canvas[max(0, min(high - 1, high - 1 - int(level / top * high)))][column] = ("━", "info")


def _draw_area(values: Sequence[float | None], styles: Sequence[str], top: float, high: int) -> list[list[Span]]:
    """Return the cells of the filled area, top row first."""
    levels = [round(value / top * high * 8) or 1 if value else 0 for value in values]  # above zero always shows
    glyphs = {
        level: [BLOCK_GLYPHS[max(0, min(8, level - 8 * y))] for y in reversed(range(high))] for level in set(levels)
    }
    return [[(glyphs[level][y], style) for level, style in zip(levels, styles, strict=True)] for y in range(high)]


def _place_marks(marks: Sequence[tuple[float, str]], end: int, wide: int, step: int) -> list[tuple[int, str]]:
    """Return column and label of the visible marks; a mark that is newer than the data is in the last column."""
    start = end - wide * step
    taken = set[int]()
    out = []
    for t, label in sorted(m for m in marks if start <= m[0]):
        column = min(wide - 1, int((t - start) // step))
        while column in taken and column + 1 < wide:  # keep a fault and its detection in the same second apart
            column += 1
        taken.add(column)
        out.append((column, label))
    return out


def _draw_mark_words(stems: Sequence[tuple[int, str]], wide: int) -> list[Span]:
    """Return a row with a glyph for every mark, and its word beside it where there is room."""
    row: list[Span] = [(" ", "t")] * wide
    for column, label in stems:
        row[column] = (MARK_GLYPHS.get(label, "·"), MARK_STYLES.get(label, "info"))
    for column, label in stems:
        size = count_cells(label)
        style = MARK_STYLES.get(label, "info")
        for left in (column + 2, column - 1 - size):
            beside = [n for n in range(left - 1, left + size + 1) if 0 <= n < wide and n != column]
            if left >= 0 and left + size <= wide and all(row[n][0] == " " for n in beside):
                row[left : left + size] = [(ch, style) for ch in label]
                break
    return row


def _draw_scale(y: int, high: int, top: float) -> Line:
    """Return the scale at the left of a row, with a number in some rows."""
    middle = high // 2 if high >= 4 and high % 2 == 0 else None
    if y == 0:
        return ((format_axis_number(top).rjust(AXIS_WIDTH - 2), "dim"), (" ┤", "faint"))
    if y == middle:
        return ((format_axis_number(top / 2).rjust(AXIS_WIDTH - 2), "dim"), (" ┤", "faint"))
    return ((" " * (AXIS_WIDTH - 2), "dim"), (" │", "faint"))


def _draw_axis(values: Sequence[float | None], stems: Sequence[tuple[int, str]]) -> Line:
    """Return the zero line: thin for data, heavy for zero throughput, dotted where data are missing."""
    row: list[Span] = []
    for value in values:
        if value is None:
            row.append(("╌", "faint"))
        else:
            row.append(("━", "area-zero") if value < 0.5 else ("─", "faint"))
    for column, label in stems:
        row[column] = ("┴", MARK_STYLES.get(label, "info"))
    return (("0".rjust(AXIS_WIDTH - 2), "dim"), (" └", "faint"), *_merge_spans(row))


def _draw_time_scale(wide: int, step: int) -> Line:
    """Return the time scale, from the oldest column to now."""
    left = f"−{wide * step} s"
    middle = f"−{wide * step // 2} s"
    room = wide - len(left) - len("now")
    at = wide - wide // 2 - len(middle) // 2
    if at <= len(left) + 2 or at + len(middle) + 5 > wide:
        return ((" " * AXIS_WIDTH + left + " " * room + "now", "dim"),)
    row = left.ljust(at) + middle
    return ((" " * AXIS_WIDTH + row + "now".rjust(wide - len(row)), "dim"),)


def _merge_spans(row: Sequence[Span]) -> Line:
    """Join neighbouring cells of the same style into spans."""
    return tuple(("".join(text for text, _ in group), style) for style, group in groupby(row, key=lambda s: s[1]))
