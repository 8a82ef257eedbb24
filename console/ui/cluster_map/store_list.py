"""Draws the store list inside a zone or host box. Each row shows a store's name and its status or leader count."""

from collections.abc import Sequence

from console.ui.styled_text import Line, cut, line, measure_width, pad

from .canvas import Canvas
from .nodes import WELL_GLYPH, ListedStore

MAX_ROW_WIDTH = 32
MIN_PADDED_WIDTH = 14  # Narrower boxes have no margin.
MIN_GLYPH_WIDTH = 12  # In narrower rows, only unhealthy stores get a glyph.


def draw_store_list(canvas: Canvas, stores: Sequence[ListedStore], columns: range, rows: range) -> None:
    """Draw the stores in an area, which must have at least one row per store."""
    width = min(MAX_ROW_WIDTH, len(columns) - 2) if len(columns) >= MIN_PADDED_WIDTH else len(columns)
    left = columns.start + (len(columns) - width) // 2
    pitch = 2 if len(rows) >= 2 * len(stores) else 1
    title_width = max(measure_width(store.title) for store in stores)
    for y, store in zip(rows[::pitch], stores, strict=False):
        canvas.write(left, y, *_fit_row(store, title_width, width), name=store.name)


def _fit_row(store: ListedStore, title_width: int, width: int) -> Line:
    """Return the most detailed row that fits.

    If space is tight, an unhealthy store keeps its glyph, while a healthy store drops it to show the leader count.
    """
    heads = [line(store.glyph, " ", *pad(store.title, title_width))]
    if store.glyph != WELL_GLYPH:
        heads.append(line(store.glyph, " ", *store.title))
    elif width < MIN_GLYPH_WIDTH:
        heads = [store.title]
    else:
        heads.append(store.title)
    for head in heads:
        for status in store.statuses:
            if measure_width(head) + measure_width(status) < width:
                return (*pad(head, width - measure_width(status)), *status)
    return cut(heads[-1], width)
