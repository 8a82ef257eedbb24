"""A comparison of two runs as lines: the throughput of both on one scale, then every difference."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from console.model.listed_rows import Comparison, ComparisonRow
from console.ui.formatting import format_count
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap
from console.ui.table import Column, Grid, fit_column, fit_grid
from console.ui.widgets.chart import BLOCK_GLYPHS

MAX_NAME_WIDTH = 30
_STYLE_BY_CHANGE = {True: "ok", False: "bad", None: "dim"}


def build_comparison(comparison: Comparison, columns: int) -> list[Line]:
    """Return the whole comparison."""
    return [*_draw_plots(comparison, columns), EMPTY_LINE, *_build_table(comparison.rows, columns)]


def _draw_plots(comparison: Comparison, columns: int) -> list[Line]:
    """Return one row for each run. The blocks are shares of the highest value of both; a dot is a missing value."""
    measured = [v for series in comparison.series for v in series if v is not None]
    top = max(measured, default=0.0)
    room = max(10, columns - 9)
    rows = [line((f"throughput; a full block is {format_count(top)} ops/s", "dim"))]
    for name, series in (("first", comparison.series[0]), ("second", comparison.series[1])):
        cells = "".join(_choose_block(v, top) for v in shrink_series(series, room)) or "not stored with this run"
        rows.append(line(*pad(line((name, "head")), 9), (cells, "area")))
    return rows


def _choose_block(value: float | None, top: float) -> str:
    return "·" if value is None else BLOCK_GLYPHS[max(1, round(8 * value / top))] if top and value > 0 else "_"


def shrink_series(series: Sequence[float | None], room: int) -> list[float | None]:
    """Shrink a series to at most `room` values. The lowest value of each part stays, so that no dip is lost."""
    if len(series) <= room:
        return list(series)
    edges = [n * len(series) // room for n in range(room + 1)]
    parts = (series[a:b] for a, b in pairwise(edges))
    return [min((v for v in part if v is not None), default=None) for part in parts]


def _build_table(rows: Sequence[ComparisonRow], columns: int) -> list[Line]:
    names = fit_column(Column("name", "", 16, 100), [r.name for r in rows], MAX_NAME_WIDTH)
    room = max(12, (columns - names.width - 4) // 3 - 1)
    table = fit_grid(
        (names, Column("first", "FIRST", room, 95), Column("second", "SECOND", room, 95),
         Column("difference", "SECOND - FIRST", min(room, 22), 90)), columns, 2,
    )  # fmt: skip
    return [table.build_header(), *(one for row in rows for one in _build_row(row, table))]


def _build_row(row: ComparisonRow, table: Grid) -> list[Line]:
    arrow = {True: " better", False: " worse", None: ""}[row.better]
    texts = {"name": row.name, "first": row.first, "second": row.second, "difference": row.difference + arrow}
    tones = {"name": "head", "difference": _STYLE_BY_CHANGE[row.better]}
    parts = {c.key: wrap(texts[c.key], c.width) or [""] for c in table.columns}
    height = max(len(p) for p in parts.values())
    lines = (
        table.build_row({key: (p[y] if y < len(p) else "", tones.get(key, "t")) for key, p in parts.items()})
        for y in range(height)
    )
    return [one for one in lines if measure_width(one)]
