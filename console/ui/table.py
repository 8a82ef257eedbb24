"""Lays out tables with aligned columns, dropping the least important columns when space is tight."""

from collections.abc import Mapping, Sequence
from functools import lru_cache

from msgspec import Struct

from console.util.structs import replace

from .styled_text import Line, Span, count_cells, cut, line, measure_width

Cell = Span | Line
MINOR_COLUMN = 60  # Columns with a lower `keep` are minor.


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
        spans: list[Span] = []
        gap = 0  # There is no gap before the first column.
        for column in self.columns:
            spans += _align_cell(values.get(column.key, ("", "t")), column.width, column.right, gap)
            gap = self.gap
        return tuple(spans)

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
    while len(kept_columns) > 1 and _measure_min_width(kept_columns) > room:
        kept_columns.remove(min(kept_columns, key=lambda column: column.keep))

    gap_count = len(kept_columns) - 1
    spare_width = room - sum(column.width for column in kept_columns)
    gap = max(1, min(max_gap, spare_width // max(1, gap_count)))
    extra_width = max(0, spare_width - gap * gap_count)
    for index, column in enumerate(kept_columns):
        if column.key == grows:
            kept_columns[index] = replace(column, width=column.width + extra_width)
    return Grid(tuple(kept_columns), gap)


def _measure_min_width(columns: Sequence[Column]) -> int:
    """Return the minimum width of a row with these columns.

    The gap is one cell, or two if any column's `keep` is below `MINOR_COLUMN`. As a result, such minor columns are
    dropped before the gaps are narrowed.
    """
    has_minor_column = any(column.keep < MINOR_COLUMN for column in columns)
    min_gap = 2 if has_minor_column else 1
    return sum(column.width for column in columns) + min_gap * (len(columns) - 1)


def fit_column(column: Column, texts: Sequence[str], limit: int) -> Column:
    """Widen the column to fit its longest text, up to `limit`."""
    width = max([column.width, *map(count_cells, texts)])
    return replace(column, width=min(limit, width))
