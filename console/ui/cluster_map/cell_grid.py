"""Lays out the cells inside a map box, using the largest style that fits: tiles, spaced glyphs or plain glyphs."""

import math
from collections.abc import Sequence
from typing import NamedTuple

from console.ui.styled_text import Span

from .canvas import LINE_STYLE, Canvas
from .nodes import EMPTY_CELL, FOLLOWER_CELL


class CellSize(NamedTuple):
    """The size of a cell and the gap between cells."""

    columns: int
    rows: int
    gap_columns: int = 0
    gap_rows: int = 0


CELL_SIZES = (  # Largest first.
    CellSize(13, 7, 1),
    CellSize(9, 5, 1),
    CellSize(7, 3, 1),
    CellSize(5, 3),
    CellSize(1, 1, 2, 1),
    CellSize(1, 1, 1),
    CellSize(1, 1),
)


class CellGrid(NamedTuple):
    size: CellSize
    in_row: int
    lines: int  # Number of cell rows.

    @property
    def columns(self) -> int:
        """The grid width in terminal columns."""
        return self.in_row * (self.size.columns + self.size.gap_columns) - self.size.gap_columns

    @property
    def rows(self) -> int:
        """The grid height in terminal rows."""
        return self.lines * (self.size.rows + self.size.gap_rows) - self.size.gap_rows


def fit_grid(count: int, columns: int, rows: int) -> CellGrid | None:
    """Return the grid with the largest cell size that fits `count` cells, or None if no size fits."""
    for size in CELL_SIZES:
        most_in_row = (columns + size.gap_columns) // (size.columns + size.gap_columns)
        if most_in_row >= min(count, 2):  # A single column would look like a list.
            lines = math.ceil(count / most_in_row)
            grid = CellGrid(size, math.ceil(count / lines), lines)
            if grid.rows <= rows:
                return grid
    return None


def draw_cells(canvas: Canvas, cells: Sequence[Span], columns: range, rows: range) -> None:
    """Draw cells centered in an area. Nothing is drawn if they do not fit."""
    grid = fit_grid(len(cells), len(columns), len(rows)) if cells else None
    if grid is None:
        return
    size = grid.size
    left = columns.start + (len(columns) - grid.columns) // 2
    top = rows.start + (len(rows) - grid.rows) // 2
    for number, cell in enumerate(cells):
        line, place = divmod(number, grid.in_row)
        x = left + place * (size.columns + size.gap_columns)
        y = top + line * (size.rows + size.gap_rows)
        if size.rows > 1 and cell != EMPTY_CELL:
            _draw_tile(canvas, x, y, size, LINE_STYLE if cell == FOLLOWER_CELL else cell[1])
        canvas.write(x + size.columns // 2, y + size.rows // 2, cell)


def _draw_tile(canvas: Canvas, left: int, top: int, size: CellSize, style: str) -> None:
    inner_width = size.columns - 2
    rows = [f"┌{'─' * inner_width}┐", *[f"│{' ' * inner_width}│"] * (size.rows - 2), f"└{'─' * inner_width}┘"]
    for y, row in enumerate(rows, top):
        canvas.write(left, y, (row, style))
