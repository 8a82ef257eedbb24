"""Draws event markers on a chart. Each marker is a glyph at the event's time, with a label next to it.

A marker is usually a `ChartMark` value. In a summary of several faults, it can be a fault number, such as `◆2`.
"""

from typing import NamedTuple

from console.model.view import ChartMark
from console.ui.styled_text import Span

from .time_axis import Marks, TimeAxis

BLANK_CELL: Span = (" ", "t")
# Simultaneous markers are drawn in this order.
_CELL_BY_MARK: dict[str, Span] = {
    ChartMark.FAULT: ("◆", "act"),
    ChartMark.DETECTED: ("▲", "warn"),
    ChartMark.REVERTED: ("●", "info"),
    ChartMark.CLUSTER_RECOVERED: ("■", "ok"),
    ChartMark.RECOVERED: ("✓", "ok"),
}
_SHORT_LABEL_BY_MARK: dict[str, str] = {ChartMark.CLUSTER_RECOVERED: "cluster up"}
_RANK_BY_MARK = {mark: rank for rank, mark in enumerate(_CELL_BY_MARK)}
MAX_SHIFT_COLUMNS = len(_CELL_BY_MARK) - 1  # Enough to fit all markers of one fault side by side.
LABEL_MARGIN_COLUMNS = 2  # Minimum distance from other content. A label is one column from its own glyph.


class _PlacedMark(NamedTuple):
    mark: str
    time_column: int  # The column of the event's time.
    column: int  # The column where the glyph is drawn.


def _is_fault_number(mark: str) -> bool:
    return mark.isdecimal()


def draw_mark(mark: str) -> Span:
    """Return the styled glyph for a marker."""
    return _CELL_BY_MARK.get(ChartMark.FAULT if _is_fault_number(mark) else mark, ("·", "info"))


def draw_marks(marks: Marks, axis: TimeAxis) -> list[Span]:
    """Return a row of marker glyphs and their labels.

    A label that does not fit beside its glyph is omitted, because it would suggest the wrong time anywhere else.
    """
    row = [BLANK_CELL] * axis.columns
    placed_marks = _place_marks(marks, axis)
    for placed in placed_marks:
        row[placed.column] = draw_mark(placed.mark)
    for placed in placed_marks:
        _write_label(row, placed.column, placed.mark)
    return row


def _write_label(row: list[Span], column: int, mark: str) -> None:
    """Write the longest label that fits, preferably to the right of the glyph at `column`."""
    _, style = draw_mark(mark)
    gap = "" if _is_fault_number(mark) else " "
    for label in filter(None, (ChartMark.find_label(mark), _SHORT_LABEL_BY_MARK.get(mark))):
        width = len(gap + label)
        # The spaces of a label are styled, so unlike blank cells they are not available to other labels.
        start = column + 1
        stop = start + width
        if stop <= len(row) and _is_blank(row[start : stop + LABEL_MARGIN_COLUMNS]):
            row[start:stop] = [(character, style) for character in gap + label]
            return

        start = column - width
        if start >= 0 and _is_blank(row[max(0, start - LABEL_MARGIN_COLUMNS) : column]):
            row[start:column] = [(character, style) for character in label + gap]
            return


def _is_blank(cells: list[Span]) -> bool:
    return all(cell == BLANK_CELL for cell in cells)


def _place_marks(marks: Marks, axis: TimeAxis) -> list[_PlacedMark]:
    """Give each visible marker its own column, in time order. A marker that would shift too far is omitted."""
    visible_marks = [(t, mark) for t, mark in marks if axis.began <= t <= axis.ended]
    visible_marks.sort(key=lambda each: (each[0], _RANK_BY_MARK.get(each[1], 0)))
    return _shift_left_of_edge(_shift_right_on_collision(visible_marks, axis), axis)


def _shift_right_on_collision(marks: Marks, axis: TimeAxis) -> list[_PlacedMark]:
    placed_marks = []
    first_free_column = 0
    for t, mark in marks:
        time_column = axis.find_column(t)
        column = max(time_column, first_free_column)
        if column - time_column <= MAX_SHIFT_COLUMNS:
            placed_marks.append(_PlacedMark(mark, time_column, column))
            first_free_column = column + 1
    return placed_marks


def _shift_left_of_edge(placed_marks: list[_PlacedMark], axis: TimeAxis) -> list[_PlacedMark]:
    """Move markers that are beyond the right edge back into the chart, pushing earlier markers left to make room.

    A marker is omitted if it would end up more than `MAX_SHIFT_COLUMNS` to the left of its actual time.
    """
    fitted_marks = []
    last_free_column = axis.columns - 1
    for placed in reversed(placed_marks):
        leftmost_allowed = max(0, placed.time_column - MAX_SHIFT_COLUMNS)
        if last_free_column >= leftmost_allowed:
            column = min(placed.column, last_free_column)
            fitted_marks.append(placed._replace(column=column))
            last_free_column = column - 1
    return fitted_marks[::-1]
