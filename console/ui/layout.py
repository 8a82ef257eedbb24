"""Lays out the dashboard panes and the timeline.

The layout depends on the terminal size, the demo chapter and whether there are several SQL apps, never on faults.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import NamedTuple

from textual.geometry import NULL_OFFSET, NULL_SPACING, Region, Size
from textual.layout import ArrangeResult, Layout, WidgetPlacement
from textual.widget import Widget

from console.model.view import ChapterFocus

# Minimum screen sizes as (columns, rows). On a wide screen, every pane has a border. On a compact screen, only the map,
# chart and diagnosis do. On smaller screens, only the focused pane is expanded.
WIDE_SCREEN = (100, 30)
COMPACT_SCREEN = (72, 20)
MIN_OPEN_ROWS = 5  # With fewer rows, an expanded pane shows less than its one-line summary.
MIN_MAP_COLUMNS = 48  # Fits three boxes.
# Pairs of (timer height, minimum combined height of the timer and diagnosis panes). The first pair fits all timings,
# and the second fits six.
TIMER_ROWS = ((10, 23), (8, 15))
LOW_TIMER_ROWS = 5
DIAGNOSIS_CHAPTER_ROWS = 4  # Reserved for the diagnosis in its demo chapter.
MIN_BOTTOM_ROWS = 4
# The heights down to which the map gives rows to the chart. On a wide screen, it keeps its TiDB boxes.
MIN_COMPACT_MAP_ROWS = 8
MIN_WIDE_MAP_ROWS = 15
COMPACT_CHECKLIST_COLUMNS = 40
WIDE_CHECKLIST_COLUMNS = 46
MIN_TIMELINE_ROWS = 19  # Minimum height at which the compact layout shows the timeline.
MIN_APPS_COLUMNS = 40  # Fits every column of the table.
NOWHERE = Region()


class AppsForm(Enum):
    """How much space the Apps pane needs. It takes that space from the chart."""

    ABSENT = auto()
    LINE = auto()
    TABLE = auto()


class Places(NamedTuple):
    """The screen regions of the panes, in pane number order, followed by the timeline."""

    topology: Region
    throughput: Region
    faults: Region
    timer: Region
    diagnosis: Region
    apps: Region
    timeline: Region


class LayoutInput(NamedTuple):
    """The operator's layout choices: the expanded pane and whether it is in full screen."""

    open_pane: int = 0
    zoomed: bool = False
    has_checklist: bool = False  # A test's checklist replaces the Faults pane.
    focus: ChapterFocus | None = None  # The pane that a demo chapter is about gets more rows.
    apps_form: AppsForm = AppsForm.ABSENT


def has_size(screen: tuple[int, int], least: tuple[int, int]) -> bool:
    """Return whether `screen` is at least as large as `least`. Both are (columns, rows)."""
    return screen[0] >= least[0] and screen[1] >= least[1]


def arrange_zoomed(columns: int, rows: int, open_pane: int) -> Places:
    """Give one pane the whole area. The other panes get zero rows."""
    heights = [rows if pane == open_pane else 0 for pane in range(len(Places._fields))]
    return Places(*(Region(0, 0, columns, height) for height in heights))


def arrange_accordion(columns: int, rows: int, open_pane: int, *, has_apps: bool = False) -> Places:
    """Expand one pane and collapse the others to one line each. If space is too tight, collapse all panes."""
    heights = [int(has_apps or name != "apps") for name in Places._fields]
    spare = rows - sum(heights)
    if spare < 0:
        heights[-1] = 0  # Hide the timeline.
    elif spare + 1 >= MIN_OPEN_ROWS:
        heights[open_pane] += spare
    else:
        heights[-1] += min(1, spare)  # The timeline can use a second row.
    return Places(*(Region(0, sum(heights[:n]), columns, height) for n, height in enumerate(heights)))


def arrange_compact(columns: int, rows: int, focus: ChapterFocus | None) -> Places:
    """Place the map beside the diagnosis, with the chart below them.

    The Faults pane, the Detection and impact pane and, if there is space, the timeline get one line each.
    """
    is_about_chart = focus is ChapterFocus.THROUGHPUT
    timeline_rows = 1 if rows >= MIN_TIMELINE_ROWS and not is_about_chart else 0  # A demo caption takes this row.
    framed_rows = rows - 2 - timeline_rows
    chart_rows = max(MIN_OPEN_ROWS, round(framed_rows * 0.37))
    if is_about_chart:
        chart_rows = max(chart_rows, min(round(framed_rows * 0.55), framed_rows - MIN_COMPACT_MAP_ROWS))
    top_rows = framed_rows - chart_rows
    left_columns = max(MIN_MAP_COLUMNS, round(columns * 0.55))
    return Places(
        topology=Region(0, 0, left_columns, top_rows),
        diagnosis=Region(left_columns, 0, columns - left_columns, top_rows),
        throughput=Region(0, top_rows, columns, chart_rows),
        faults=Region(0, framed_rows, columns, 1),
        timer=Region(0, framed_rows + 1, columns, 1),
        apps=NOWHERE,
        timeline=Region(0, framed_rows + 2, columns, timeline_rows),
    )


def arrange_wide(columns: int, rows: int, focus: ChapterFocus | None) -> Places:
    """Place the map beside the timer and diagnosis, the chart below, then the faults beside the timeline."""
    bottom_rows = max(MIN_BOTTOM_ROWS, round(rows * 0.2))
    top_rows = rows - max(6, round(rows * 0.27)) - bottom_rows
    if focus not in (None, ChapterFocus.FAULTS):  # A demo has few faults, and its captions report the events.
        bottom_rows = max(MIN_BOTTOM_ROWS, round(rows * 0.12))
    if focus is ChapterFocus.THROUGHPUT:
        top_rows = min(top_rows, max(MIN_WIDE_MAP_ROWS, round(rows * 0.42)))
    chart_rows = rows - top_rows - bottom_rows
    timer_rows = _choose_timer_rows(top_rows, focus)
    left_columns = round(columns * 0.52)
    right_columns = columns - left_columns
    return Places(
        topology=Region(0, 0, left_columns, top_rows),
        timer=Region(left_columns, 0, right_columns, timer_rows),
        diagnosis=Region(left_columns, timer_rows, right_columns, top_rows - timer_rows),
        throughput=Region(0, top_rows, columns, chart_rows),
        faults=Region(0, top_rows + chart_rows, left_columns, bottom_rows),
        apps=NOWHERE,
        timeline=Region(left_columns, top_rows + chart_rows, right_columns, bottom_rows),
    )


def _add_wide_checklist(places: Places) -> Places:
    """Place the checklist beside the chart and the timeline."""
    checklist, rest = places.throughput.union(places.timeline).split_vertical(WIDE_CHECKLIST_COLUMNS)
    chart, timeline = rest.split_horizontal(places.throughput.height)
    return places._replace(faults=checklist, throughput=chart, timeline=timeline)


def _add_compact_checklist(places: Places) -> Places:
    """Place the checklist beside the chart. They also take the lines of the Faults pane and the timeline."""
    framed, timer = places.throughput.union(places.timeline).split_horizontal(-1)
    checklist, chart = framed.split_vertical(COMPACT_CHECKLIST_COLUMNS)
    return places._replace(faults=checklist, throughput=chart, timer=timer, timeline=timer._replace(height=0))


def _add_apps_table(places: Places) -> Places:
    """Place the apps beside the chart, aligned with the diagnosis if that is wide enough."""
    chart, apps = places.throughput.split_vertical(-max(MIN_APPS_COLUMNS, places.diagnosis.width))
    return places._replace(throughput=chart, apps=apps)


def _add_wide_apps_line(places: Places) -> Places:
    chart, apps = places.throughput.split_horizontal(-1)
    return places._replace(throughput=chart, apps=apps)


def _add_compact_apps_line(places: Places) -> Places:
    """Place the apps after the other collapsed panes, which move up. A checklist shrinks with the chart."""
    shrink_by_row = (0, 0, 1, 0)
    move_up = (0, -1)
    has_checklist = places.faults.y == places.throughput.y
    return places._replace(
        throughput=places.throughput.shrink(shrink_by_row),
        faults=places.faults.shrink(shrink_by_row) if has_checklist else places.faults.translate(move_up),
        timer=places.timer.translate(move_up),
        apps=places.timer,
    )


def _choose_timer_rows(shared_rows: int, focus: ChapterFocus | None) -> int:
    """Return the height of the Detection and impact pane, given the total rows for it and the Diagnosis pane."""
    if focus is ChapterFocus.DIAGNOSIS:
        shared_rows -= DIAGNOSIS_CHAPTER_ROWS
    for timer_rows, min_shared_rows in TIMER_ROWS:
        if shared_rows >= min_shared_rows:
            return timer_rows
    return LOW_TIMER_ROWS


def choose_places(screen: tuple[int, int], rows: int, layout_input: LayoutInput) -> Places:
    """Choose a layout for a screen of (columns, rows), of which `rows` are available for panes."""
    columns = screen[0]
    has_apps = layout_input.apps_form is not AppsForm.ABSENT
    if layout_input.zoomed:
        return arrange_zoomed(columns, rows, layout_input.open_pane)
    if has_size(screen, WIDE_SCREEN):
        places = arrange_wide(columns, rows, layout_input.focus)
        add_checklist = _add_wide_checklist
        add_apps_line = _add_wide_apps_line
    elif has_size(screen, COMPACT_SCREEN):
        places = arrange_compact(columns, rows, layout_input.focus)
        add_checklist = _add_compact_checklist
        add_apps_line = _add_compact_apps_line
    else:
        return arrange_accordion(columns, rows, layout_input.open_pane, has_apps=has_apps)

    if layout_input.has_checklist:
        places = add_checklist(places)
    elif layout_input.apps_form is AppsForm.TABLE:
        return _add_apps_table(places)
    return add_apps_line(places) if has_apps else places


class PaneLayout(Layout):
    """The Textual layout for the panes and the timeline. Calls `read_input` on every layout pass."""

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
        """Place the children, which must be in the same order as the fields of `Places`."""
        places = choose_places((size.width, parent.screen.size.height), size.height, self._read_input())
        return [
            WidgetPlacement(region, NULL_OFFSET, NULL_SPACING, widget)
            for region, widget in zip(places, children, strict=False)
        ]
