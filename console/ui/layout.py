"""The places of the five panes and the timeline. They depend only on the size of the terminal, never on a fault."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from textual.geometry import NULL_OFFSET, NULL_SPACING, Region, Size
from textual.layout import ArrangeResult, Layout, WidgetPlacement
from textual.widget import Widget

# The size of the whole screen from which every pane has a frame, and that from which the map, the chart and the
# diagnosis have one. In a smaller screen only the pane with the focus is open.
WIDE_SCREEN = (100, 30)
COMPACT_SCREEN = (72, 20)
MIN_OPEN_ROWS = 5  # of an open pane: with fewer, a pane shows less than its one-line summary
MIN_MAP_COLUMNS = 48  # for three boxes
# The rows of the timer with all its lanes, and with the six first ones, each with the rows that it needs with the
# diagnosis.
TIMER_ROWS = ((10, 23), (8, 15))
LOW_TIMER_ROWS = 5
MIN_TIMELINE_ROWS = 19  # of a compact layout


class Places(NamedTuple):
    """The regions of the panes in the order of their numbers, and that of the timeline."""

    topology: Region
    throughput: Region
    faults: Region
    timer: Region
    diagnosis: Region
    timeline: Region


class LayoutInput(NamedTuple):
    """What the operator has chosen."""

    open_pane: int = 0
    zoomed: bool = False


def has_size(screen: tuple[int, int], least: tuple[int, int]) -> bool:
    """Return whether a screen of (columns, rows) is at least of a size."""
    return screen[0] >= least[0] and screen[1] >= least[1]


def arrange_zoomed(columns: int, rows: int, open_pane: int) -> Places:
    """Return the places for one pane over the whole area; the others get no rows."""
    return Places(*(Region(0, 0, columns, rows if n == open_pane else 0) for n in range(len(Places._fields))))


def arrange_accordion(columns: int, rows: int, open_pane: int) -> Places:
    """Return the places for one open pane and one line for each other; without room, each gets one line."""
    heights = [1] * len(Places._fields)
    spare = rows - sum(heights)
    if spare < 0:
        heights[-1] = 0
    elif spare + 1 >= MIN_OPEN_ROWS:
        heights[open_pane] += spare
    else:
        heights[-1] += min(1, spare)
    return Places(*(Region(0, sum(heights[:n]), columns, height) for n, height in enumerate(heights)))


def arrange_compact(columns: int, rows: int) -> Places:
    """Return the map beside the diagnosis, the chart under them, and one line each for faults, timer and timeline."""
    timeline = 1 if rows >= MIN_TIMELINE_ROWS else 0  # the caption of a demo takes its line
    framed_rows = rows - 2 - timeline
    chart = max(MIN_OPEN_ROWS, round(framed_rows * 0.37))
    top = framed_rows - chart
    left_columns = max(MIN_MAP_COLUMNS, round(columns * 0.55))
    return Places(
        topology=Region(0, 0, left_columns, top),
        diagnosis=Region(left_columns, 0, columns - left_columns, top),
        throughput=Region(0, top, columns, chart),
        faults=Region(0, framed_rows, columns, 1),
        timer=Region(0, framed_rows + 1, columns, 1),
        timeline=Region(0, framed_rows + 2, columns, timeline),
    )


def arrange_wide(columns: int, rows: int) -> Places:
    """Return the map beside timer and diagnosis, the chart under them, and the faults beside the timeline."""
    bottom = max(4, round(rows * 0.2))
    chart = max(6, round(rows * 0.27))
    top = rows - chart - bottom
    timer = next((height for height, least_top in TIMER_ROWS if top >= least_top), LOW_TIMER_ROWS)
    left_columns = round(columns * 0.52)
    right = columns - left_columns
    return Places(
        topology=Region(0, 0, left_columns, top),
        timer=Region(left_columns, 0, right, timer),
        diagnosis=Region(left_columns, timer, right, top - timer),
        throughput=Region(0, top, columns, chart),
        faults=Region(0, top + chart, left_columns, bottom),
        timeline=Region(left_columns, top + chart, right, bottom),
    )


def choose_places(screen: tuple[int, int], rows: int, layout_input: LayoutInput) -> Places:
    """Return the places in a screen of (columns, rows) that has so many rows for them."""
    columns = screen[0]
    if layout_input.zoomed:
        return arrange_zoomed(columns, rows, layout_input.open_pane)
    if has_size(screen, WIDE_SCREEN):
        return arrange_wide(columns, rows)
    if has_size(screen, COMPACT_SCREEN):
        return arrange_compact(columns, rows)
    return arrange_accordion(columns, rows, layout_input.open_pane)


class PaneLayout(Layout):
    """The Textual layout for the panes and the timeline; it calls `read_input` at every layout."""

    name = "panes"

    def __init__(self, read_input: Callable[[], LayoutInput]) -> None:
        self._read_input = read_input

    def arrange(
        self,
        parent: Widget,
        children: list[Widget],
        size: Size,
        greedy: bool = True,  # noqa: ARG002  (Textual's signature)
    ) -> ArrangeResult:
        """Return the placements of the children, which are in the order of `Places`."""
        places = choose_places((size.width, parent.screen.size.height), size.height, self._read_input())
        return [
            WidgetPlacement(region, NULL_OFFSET, NULL_SPACING, widget)
            for region, widget in zip(places, children, strict=False)
        ]
