"""Lays out tables with aligned columns, dropping the least important columns when space is tight."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache

from msgspec import Struct

from console.util.structs import replace

from .styled_text import Line, Span, count_cells, cut, line, measure_width

Cell = Span | Line
MINOR_COLUMN = 60


def normalize_cell(cell: Cell) -> Line:
    """Convert a cell, which may be a span or a line, to a line."""
    return (cell,) if cell and isinstance(cell[0], str) else cell


class Column(Struct, frozen=True):
    """A table column. `width` is its minimum width, a lower `keep` is dropped sooner, and `right` right-aligns it."""

    key: str
    title: str
    width: int
    keep: int = 100
    right: bool = False


class Grid(Struct, frozen=True):
    """The columns that fit, and the gap between them."""

    columns: tuple[Column, ...]
    gap: int

    def build_header(self) -> Line:
        """Return the line of column titles."""
        return self.build_row({c.key: (c.title, "head") for c in self.columns})

    def build_row(self, values: Mapping[str, Cell]) -> Line:
        """Build a row from cells keyed by column. Missing cells are left blank."""
        out: list[Span] = []
        for n, column in enumerate(self.columns):
            out += _align_cell(values.get(column.key, ("", "t")), column.width, column.right, self.gap if n else 0)
        return tuple(out)

    @property
    def width(self) -> int:
        """The width of a row in cells."""
        return sum(c.width for c in self.columns) + self.gap * max(0, len(self.columns) - 1)


@lru_cache(maxsize=2048)  # Most cells repeat from one frame to the next.
def _align_cell(cell: Cell, width: int, right: bool, gap: int) -> Line:
    text = cut(normalize_cell(cell), width)
    space = " " * (width - measure_width(text))
    return line(" " * gap + space, *text) if right else line(" " * gap, *text, space)


def fit_grid(columns: Sequence[Column], room: int, max_gap: int = 3, *, grows: str = "") -> Grid:
    """Choose the columns that fit in `room` cells, dropping those with the lowest `keep` first.

    Args:
        grows: The key of the column that takes the remaining space.
    """
    kept_columns = list(columns)
    while (
        len(kept_columns) > 1
        and sum(c.width for c in kept_columns) + (len(kept_columns) - 1) * _find_min_gap(kept_columns) > room
    ):
        kept_columns.remove(min(kept_columns, key=lambda c: c.keep))
    gaps = max(1, len(kept_columns) - 1)
    spare = room - sum(c.width for c in kept_columns)
    gap = max(1, min(max_gap, spare // gaps))
    spare_columns = max(0, spare - gap * (len(kept_columns) - 1))
    return Grid(tuple(replace(c, width=c.width + spare_columns) if c.key == grows else c for c in kept_columns), gap)


def _find_min_gap(columns: Sequence[Column]) -> int:
    """Return the minimum column gap. Minor columns are kept only if a two-cell gap still fits."""
    return 2 if min(c.keep for c in columns) < MINOR_COLUMN else 1


def fit_column(column: Column, texts: Sequence[str], limit: int) -> Column:
    """Widen the column to fit its longest text, up to `limit`."""
    return replace(column, width=min(limit, max([column.width, *(count_cells(t) for t in texts)])))
