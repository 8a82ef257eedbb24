"""Draws client impact periods on a chart, each with a fill and at most one label."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from console.impact.words import label_period
from console.model.impact_periods import ImpactPeriod, ImpactType
from console.ui.styled_text import Span

from .time_axis import TimeAxis

Canvas = Sequence[list[Span]]  # Rows of cells, top row first.


class PeriodStyle(NamedTuple):
    """The fill and label style for a type of impact period."""

    fill: Span
    label_style: str


# These impact types shade the area between the curve and the baseline.
AREA_STYLES = {
    ImpactType.STALLED: PeriodStyle(("▒", "area-zero"), "chip-bad"),
    ImpactType.DEGRADED: PeriodStyle(("░", "warn"), "chip-warn"),
    ImpactType.NO_TRAFFIC: PeriodStyle(("░", "dim"), "chip-warn"),
}
# These impact types do not affect the curve, so they are drawn as a band on the time axis. Later types are drawn on
# top.
BAND_STYLES = {
    ImpactType.HIGH_LATENCY: PeriodStyle(("━", "warn"), "chip-warn"),
    ImpactType.FAILING: PeriodStyle(("▀", "warn"), "chip-warn"),
    ImpactType.BLOCKED: PeriodStyle(("▀", "bad"), "chip-bad"),
}
_SHORT_WORDS = {"transactions blocked": "txns blocked"}
MAX_BAND_LABEL_COLUMNS = 22  # A label that another one displaces by more than this is omitted.
_LABEL_STYLES = ("chip-bad", "chip-warn")


def find_columns(period: ImpactPeriod, axis: TimeAxis) -> range:
    """Return the visible columns of a period. Even a very short period gets one column."""
    first = axis.find_column(period.began + axis.step_s / 2)
    last = max(first, axis.find_column(period.ended - axis.step_s / 2))
    return range(max(0, first), last + 1)


def map_fills(periods: Iterable[ImpactPeriod], axis: TimeAxis) -> dict[int, Span]:
    """Return the fill for each column with a throughput drop. A stall takes precedence where periods overlap."""
    losses = [period for period in periods if period.type in AREA_STYLES]
    losses.sort(key=lambda period: period.type is ImpactType.STALLED)
    fills = {}
    for period in losses:
        for column in find_columns(period, axis):
            fills[column] = AREA_STYLES[period.type].fill
    return fills


def label_areas(canvas: Canvas, periods: Sequence[ImpactPeriod], axis: TimeAxis) -> None:
    """Label the shaded areas. If space is tight, stalls and later periods take priority."""
    losses = [period for period in reversed(periods) if period.type in AREA_STYLES]
    for period in sorted(losses, key=lambda period: period.type is not ImpactType.STALLED):
        _place_label(canvas, period, find_columns(period, axis), AREA_STYLES[period.type])


def draw_band(axis_row: Sequence[Span], periods: Sequence[ImpactPeriod], axis: TimeAxis) -> list[Span]:
    """Return the cells of the time axis with a band for errors, blocked transactions and high latency."""
    row = list(axis_row)
    banded = []
    for impact_type in BAND_STYLES:
        banded += [period for period in periods if period.type is impact_type]
    for period in banded:
        for column in find_columns(period, axis):
            row[column] = BAND_STYLES[period.type].fill
    # Blocked transactions matter most, and later periods more than earlier ones.
    for period in sorted(banded, key=lambda period: (period.type is not ImpactType.BLOCKED, -period.began)):
        _label_band(row, period, find_columns(period, axis))
    return _remove_cut_ticks(row, axis_row)


def _label_band(row: list[Span], period: ImpactPeriod, columns: range) -> None:
    """Write a period's label on its band on the time axis, or after the band if it does not fit.

    A label before the band would suggest an earlier start. If another label is in the way, this one is moved past it,
    or omitted if that is too far from the band.
    """
    if not columns:
        return
    text = f" {label_period(period)} "
    if len(text) > len(columns):
        text = f" {_shorten_label(label_period(period))} "
    start = columns.stop
    if len(text) <= len(columns):
        start = columns.start + (len(columns) - len(text)) // 2
    start = min(start, len(row) - len(text))
    while start < len(row) and _touches_label(row, range(start, start + len(text))):
        start += 1
    follows_band = start <= columns.stop + MAX_BAND_LABEL_COLUMNS
    if start >= 0 and start + len(text) <= len(row) and follows_band:
        row[start : start + len(text)] = [(character, BAND_STYLES[period.type].label_style) for character in text]


def _shorten_label(label: str) -> str:
    for words, short_words in _SHORT_WORDS.items():
        label = label.replace(words, short_words)
    return label


def _remove_cut_ticks(row: list[Span], axis_row: Sequence[Span]) -> list[Span]:
    """Remove the remains of tick labels that the band partially covers."""
    for start, (glyph, tick_style) in enumerate(axis_row):
        if glyph != "┴":
            continue
        stop = start  # The label extends for as long as the style stays the same.
        while stop < len(axis_row) and axis_row[stop][1] == tick_style:
            stop += 1
        if row[start:stop] == axis_row[start:stop]:
            continue
        for column in range(start, stop):
            if row[column] == axis_row[column]:
                row[column] = ("─", "faint")
    return row


def _place_label(canvas: Canvas, period: ImpactPeriod, columns: range, style: PeriodStyle) -> None:
    """Write a label inside its period, or else beside it, without covering another label or period."""
    if not columns or not canvas:
        return
    fill_depth = max(_count_cells_in_column(canvas, column, style.fill) for column in columns)
    middle = max(0, fill_depth - 1) // 2
    row_order = sorted(range(len(canvas)), key=lambda y: abs(y - middle))  # Nearest to the middle of the fill first.
    rows = [canvas[y] for y in row_order]
    for text, start in _list_placements(period, columns):
        for row in rows:
            if _has_room(row, range(start, start + len(text)), columns):
                row[start : start + len(text)] = [(character, style.label_style) for character in text]
                return


def _count_cells_in_column(canvas: Canvas, column: int, cell: Span) -> int:
    return sum(row[column] == cell for row in canvas)


def _list_placements(period: ImpactPeriod, columns: range) -> list[tuple[str, int]]:
    """Return candidate (text, start column) placements for a label, best first."""
    label = label_period(period)

    placements = []

    def add_centered(text: str) -> None:
        if len(text) <= len(columns):
            placements.append((text, columns.start + (len(columns) - len(text)) // 2))

    padded = f" {label} "
    for text in (padded, label):
        add_centered(text)
    placements.append((padded, columns.stop))  # To the right of the period.
    placements.append((padded, columns.start - len(padded)))  # To its left.
    _, _, duration = label.rpartition(" ")
    add_centered(duration)
    return placements


def _has_room(row: Sequence[Span], wanted: range, own_columns: range) -> bool:
    if wanted.start < 0 or wanted.stop > len(row):
        return False
    if _touches_label(row, wanted):
        return False
    foreign_fills = [style.fill for style in AREA_STYLES.values()]
    return all(row[column] not in foreign_fills for column in wanted if column not in own_columns)


def _touches_label(row: Sequence[Span], wanted: range) -> bool:
    return any(style in _LABEL_STYLES for _, style in row[max(0, wanted.start - 1) : wanted.stop + 1])
