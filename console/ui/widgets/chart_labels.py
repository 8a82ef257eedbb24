"""Labels the impact periods and clipped bursts of a chart without changing what the chart shows.

A label has a background only inside its own period, where it cannot make the period look longer. Anywhere else, it is
plain text with an arrow. It never covers the curve, the time axis or other text, and is omitted if there is no room.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from console.model.impact_periods import ImpactPeriod, ImpactType
from console.monitor.impact.impact_text import label_period
from console.ui.styled_text import Span

from .chart_marks import BLANK_CELL, LABEL_MARGIN_COLUMNS
from .chart_periods import AREA_STYLES, BAND_STYLES, PeriodStyle, find_columns
from .time_axis import TimeAxis

Canvas = Sequence[list[Span]]  # Rows of cells, top row first.
MIN_WIDE_COLUMNS = 80
MAX_NARROW_LABELS = 2
_AREA_FILLS = tuple(style.fill for style in AREA_STYLES.values())
_OUTAGE_TYPES = (ImpactType.STALLED, ImpactType.BLOCKED)


class _Placement(NamedTuple):
    """A possible position for a label."""

    row: list[Span]
    start: int
    text: str
    style: str
    coverable_cells: Collection[Span] = (BLANK_CELL,)

    @property
    def stop(self) -> int:
        return self.start + len(self.text)

    def has_room(self) -> bool:
        if self.start < 0 or self.stop > len(self.row):
            return False
        if any(cell not in self.coverable_cells for cell in self.row[self.start : self.stop]):
            return False
        if BLANK_CELL not in self.coverable_cells:  # Its background sets it apart from adjacent text.
            return True
        surroundings = self.row[max(0, self.start - LABEL_MARGIN_COLUMNS) : self.stop + LABEL_MARGIN_COLUMNS]
        return not any(map(_is_text, surroundings))


def label_periods(
    canvas: Canvas, axis_row: list[Span], periods: Sequence[ImpactPeriod], axis: TimeAxis, subject: str = ""
) -> None:
    """Label the shaded areas and the bands. If space is tight, outages and later periods take priority."""
    visible = [period for period in periods if period.type is not ImpactType.UNKNOWN and find_columns(period, axis)]
    limit = MAX_NARROW_LABELS if axis.columns < MIN_WIDE_COLUMNS else None
    for period in sorted(visible, key=_rank_period)[:limit]:
        columns = find_columns(period, axis)
        label = label_period(period)
        if period.type in AREA_STYLES:
            is_named = bool(subject) and period.type is not ImpactType.NO_TRAFFIC
            style = AREA_STYLES[period.type]
            _write_first(
                _place_area_label(
                    canvas, f"{subject} {label}" if is_named else label, columns, style, may_shorten=not is_named
                )
            )
        else:
            _write_first(_place_band_label(canvas, axis_row, label, columns, BAND_STYLES[period.type]))


def label_near(canvas: Canvas, label: str, column: int) -> None:
    """Write a label as close as possible to a column, in the first row that has room."""
    _write_first(_place_near(canvas, f" {label} ", column))


def _rank_period(period: ImpactPeriod) -> tuple[bool, bool, float]:
    return period.type not in _OUTAGE_TYPES, period.type in BAND_STYLES, -period.began


def _is_text(cell: Span) -> bool:
    _, style = cell
    return cell != BLANK_CELL and cell not in _AREA_FILLS and style != "curve"


def _write_first(placements: Iterator[_Placement]) -> None:
    for placement in placements:
        if placement.has_room():
            placement.row[placement.start : placement.stop] = [(glyph, placement.style) for glyph in placement.text]
            return


def _place_area_label(
    canvas: Canvas, label: str, columns: range, style: PeriodStyle, *, may_shorten: bool
) -> Iterator[_Placement]:
    """Yield positions inside the area, then beside it, and finally inside it for the duration alone."""
    filled = [y for y, row in enumerate(canvas) if style.fill in row[columns.start : columns.stop]]
    middle = filled[(len(filled) - 1) // 2] if filled else len(canvas) - 1
    first_row = min(filled, default=middle)
    rows = [canvas[y] for y in sorted(range(first_row, len(canvas)), key=lambda y: abs(y - middle))]
    yield from _place_inside(rows, f" {label} ", columns, style)
    yield from _place_inside(rows, label, columns, style)
    # The curve takes one column on each side of the area.
    for row in rows:
        yield _Placement(row, columns.stop + 1, f"← {label}", style.tone)
    text = f"{label} →"
    for row in rows:
        yield _Placement(row, columns.start - 1 - len(text), text, style.tone)
    if may_shorten:
        yield from _place_inside(rows, label.rpartition(" ")[2], columns, style)


def _place_band_label(
    canvas: Canvas, axis_row: list[Span], label: str, columns: range, style: PeriodStyle
) -> Iterator[_Placement]:
    """Yield positions inside the band, then above it with an arrow that points at it."""
    short_label = label.replace("transactions", "txns")
    for text in (f" {label} ", f" {short_label} ", short_label):
        yield from _place_inside([axis_row], text, columns, style)

    uncovered_columns = [column for column in columns if axis_row[column] == style.fill]
    for y in reversed(range(len(canvas))):
        # The top row of a shaded area stays intact, because it shows how long the drop lasted.
        row_above = canvas[y - 1] if y else [BLANK_CELL] * len(axis_row)
        for column in uncovered_columns or columns:
            for start, text in ((column, f"↓ {short_label}"), (column - len(short_label) - 1, f"{short_label} ↓")):
                placement = _Placement(canvas[y], start, text, style.tone, (BLANK_CELL, *_AREA_FILLS))
                if not _covers_top_of_area(placement, row_above):
                    yield placement
    yield from _place_inside([axis_row], label.removeprefix("transactions "), columns, style)


def _covers_top_of_area(placement: _Placement, row_above: Sequence[Span]) -> bool:
    for column in range(max(0, placement.start), min(len(row_above), placement.stop)):
        _, style_above = row_above[column]
        is_shaded_above = row_above[column] in _AREA_FILLS or style_above.startswith("chip-")
        if placement.row[column] in _AREA_FILLS and not is_shaded_above:
            return True
    return False


def _place_inside(rows: Canvas, text: str, columns: range, style: PeriodStyle) -> Iterator[_Placement]:
    if len(text) <= len(columns):
        start = columns.start + (len(columns) - len(text)) // 2
        for row in rows:
            yield _Placement(row, start, text, f"chip-{style.tone}", (style.fill,))


def _place_near(canvas: Canvas, label: str, column: int) -> Iterator[_Placement]:
    centered_start = column - len(label) // 2
    for row in canvas:
        for shift in sorted(range(-len(label), len(label) + 1), key=abs):
            yield _Placement(row, centered_start + shift, label, "dim")
