"""Draws event markers on a chart. Each marker is a glyph at the event's time, with a label next to it."""

from __future__ import annotations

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


def draw_mark(mark: str) -> Span:
    """Return the styled glyph for a marker."""
    return _CELL_BY_MARK.get(ChartMark.FAULT if mark.isdecimal() else mark, ("·", "info"))


def draw_marks(marks: Marks, axis: TimeAxis) -> list[Span]:
    """Return a row of marker glyphs and their labels.

    A label that does not fit beside its glyph is omitted, because it would suggest the wrong time anywhere else.
    """
    row = [BLANK_CELL] * axis.columns
    placed_marks = _place_marks(marks, axis)
    for column, mark in placed_marks:
        row[column] = draw_mark(mark)
    for column, mark in placed_marks:
        glyph, style = draw_mark(mark)
        gap = "" if mark.isdecimal() else " "
        for label in filter(None, (ChartMark.find_label(mark), _SHORT_LABEL_BY_MARK.get(mark))):
            if _try_label(row, column, (f"{glyph}{gap}{label}", style), column):
                break
            if _try_label(row, column, (f"{label}{gap}{glyph}", style), column - len(label + gap)):
                break
    return row


def _try_label(row: list[Span], column: int, label: Span, start: int) -> bool:
    """Write a label that starts or ends at its marker's column. Return False if it does not fit."""
    text, style = label
    stop = start + len(text)
    if start < 0 or stop > len(row):
        return False
    if start == column:
        needed_cells = row[column + 1 : stop + LABEL_MARGIN_COLUMNS]
    else:
        needed_cells = row[max(0, start - LABEL_MARGIN_COLUMNS) : column]
    is_anchor_free = row[column] in (BLANK_CELL, (text[column - start], style))
    if not is_anchor_free or any(cell != BLANK_CELL for cell in needed_cells):
        return False
    # Styled spaces, unlike blank cells, are not available to other labels.
    row[start:stop] = [(character, style) for character in text]
    return True


def _place_marks(marks: Marks, axis: TimeAxis) -> list[tuple[int, str]]:
    """Return (column, marker) for each visible marker, in time order. Colliding markers are shifted sideways."""
    visible_marks = [(t, mark) for t, mark in marks if axis.began <= t <= axis.ended]
    visible_marks.sort(key=lambda each: (each[0], _RANK_BY_MARK.get(each[1], 0)))
    columns = list[int]()
    kept_marks = list[tuple[float, str]]()
    for t, mark in visible_marks:
        column = max(axis.find_column(t), columns[-1] + 1 if columns else 0)
        if column - axis.find_column(t) <= MAX_SHIFT_COLUMNS:
            columns.append(column)
            kept_marks.append((t, mark))
    # If markers were shifted past the right edge, shift them and their predecessors back.
    placed_marks = list[tuple[int, str]]()
    limit = axis.columns - 1
    for column, (t, mark) in zip(reversed(columns), reversed(kept_marks), strict=True):
        if limit >= max(0, axis.find_column(t) - MAX_SHIFT_COLUMNS):
            placed_marks.append((min(column, limit), mark))
            limit = min(column, limit) - 1
    return placed_marks[::-1]
