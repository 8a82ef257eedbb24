"""The positions of the five panes: two columns, an accordion with one open pane, or one pane over the whole screen."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from textual.geometry import NULL_OFFSET, NULL_SPACING, Region, Size
from textual.layout import ArrangeResult, Layout, WidgetPlacement
from textual.widget import Widget

# The size of the whole screen from which the wide layout is used.
WIDE_COLUMNS = 100
WIDE_ROWS = 30
MIN_OPEN_ROWS = 5  # of an open pane: with fewer, a pane shows less than its one-line summary
FAULTS_PANE = 2
DIAGNOSIS_PANE = 4
MIN_PLOT_ROWS = 7


class LayoutInput(NamedTuple):
    """The input of the layout besides the size: the open pane, the zoom, and the rows that Topology would fill."""

    open_pane: int = 0
    zoomed: bool = False
    topology_rows: int = 14
    fault_rows: int = 0  # those that the live faults fill while something happens, else 0
    has_diagnosis: bool = False


def is_wide(screen: tuple[int, int]) -> bool:
    """Return whether a screen of (columns, rows) has room for two columns of panes."""
    return screen[0] >= WIDE_COLUMNS and screen[1] >= WIDE_ROWS


def choose_strip_height(rows: int) -> int:
    """Return the height of the event strip for a screen of so many rows."""
    if rows < 30:
        return 2
    if rows < 40:
        return 4
    if rows < 48:
        return 5
    return 6 if rows < 60 else 8


def can_open_pane(rows: int) -> bool:
    """Return whether an accordion of so many rows has room for an open pane."""
    return rows - 4 >= MIN_OPEN_ROWS


def arrange_zoomed(columns: int, rows: int, open_pane: int) -> list[Region]:
    """Return the regions for one pane over the whole area; the others get no rows."""
    return [Region(0, 0, columns, rows if n == open_pane else 0) for n in range(5)]


def arrange_accordion(columns: int, rows: int, open_pane: int, has_diagnosis: bool = False) -> list[Region]:
    """Return the regions for one open pane and one line for each other; without room, each gets one line.

    A diagnosis gets a second line for its first sentence.
    """
    heights = [1] * 5
    if has_diagnosis and can_open_pane(rows - 1):
        heights[DIAGNOSIS_PANE] = 2
    if can_open_pane(rows):
        heights[open_pane] += rows - sum(heights)
    return [Region(0, sum(heights[:n]), columns, height) for n, height in enumerate(heights)]


def arrange_columns(columns: int, rows: int, topology: int) -> list[Region]:
    """Return the regions with Topology over Faults at the left, and Throughput, Detection timer, Diagnosis at the
    right."""
    left, right = _split_columns(columns)
    top = max(8, min(topology, round(rows * 0.6), rows - 8))
    timer = 8 if rows < 36 else 11
    plot = max(7, min(18, round(rows * 0.31)))
    if rows - plot - timer < 7:
        plot = max(5, rows - timer - 7)
    return [
        Region(0, 0, left, top),
        Region(left, 0, right, plot),
        Region(0, top, left, rows - top),
        Region(left, plot, right, timer),
        Region(left, plot + timer, right, rows - plot - timer),
    ]


def arrange_for_fault(columns: int, rows: int, layout_input: LayoutInput) -> list[Region]:
    """Return the regions while something happens: Throughput takes the place of the catalogue, and Diagnosis gains its
    rows. Faults has its catalogue again while it has the focus."""
    left, right = _split_columns(columns)
    faults = min(layout_input.fault_rows, rows // 4)
    top = max(5, min(layout_input.topology_rows, rows - faults - max(MIN_PLOT_ROWS, rows // 3)))
    if layout_input.open_pane == FAULTS_PANE:
        faults = max(faults, rows - top - MIN_PLOT_ROWS)
    timer = 8 if rows < 30 else 11
    return [
        Region(0, 0, left, top),
        Region(0, top, left, rows - top - faults),
        Region(0, rows - faults, left, faults),
        Region(left, 0, right, timer),
        Region(left, timer, right, rows - timer),
    ]


def _split_columns(columns: int) -> tuple[int, int]:
    left = round(columns * (0.54 if columns < 180 else 0.52))
    return left, columns - left


class PaneLayout(Layout):
    """The Textual layout for the five panes; it calls `read_input` at every layout."""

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
        """Return the placements of the five panes, in their order."""
        layout_input = self._read_input()
        if layout_input.zoomed:
            regions = arrange_zoomed(size.width, size.height, layout_input.open_pane)
        elif not is_wide(parent.screen.size):
            regions = arrange_accordion(size.width, size.height, layout_input.open_pane, layout_input.has_diagnosis)
        elif layout_input.fault_rows:
            regions = arrange_for_fault(size.width, size.height, layout_input)
        else:
            regions = arrange_columns(size.width, size.height, layout_input.topology_rows)
        return [
            WidgetPlacement(region, NULL_OFFSET, NULL_SPACING, widget)
            for region, widget in zip(regions, children, strict=False)
        ]
