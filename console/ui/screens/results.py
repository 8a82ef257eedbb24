"""The result screen: a task's verdict, rows and advice, and one page for each row."""

from textual.app import ComposeResult
from textual.containers import Horizontal

from console.model.results.checklist import Checklist
from console.model.session.tasks import TEST_RUNNING
from console.model.view import ChartMark, View
from console.ui.keys import Key, Where, build_bindings
from console.ui.layout import COMPACT_SCREEN, has_size
from console.ui.panes.base import Pane
from console.ui.panes.check_line import describe_check
from console.ui.panes.throughput import ThroughputChart
from console.ui.panes.topology import Topology
from console.ui.results.result_lines import (
    draw_banner,
    draw_conclusion,
    draw_notes,
    draw_open_checks,
    draw_row_page,
    draw_throughput,
    stack,
)
from console.ui.results.result_table import choose_row_style, draw_rows
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, wrap_after
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Row
from console.ui.widgets.text_listing import TextListing
from console.ui.wrapped_table import fold_lines
from console.util.formatting import format_utc_minute, pluralize
from console.util.structs import replace

from .base import ConsoleScreen

SUMMARY_PAGE = ""
MIN_TABLE_ROWS = 4
MIN_LARGE_HEIGHT = 30  # From this height on, the table leaves room for the selected row's chart.
SELECTION_ROWS = 13


class TestedTopology(Topology, can_focus=False):
    """The map of a background task's cluster."""

    def build_status(self) -> Line:
        return EMPTY_LINE  # The dashboard's keys do not apply here.


class TestedChart(ThroughputChart, can_focus=False):
    has_latency_chart = False

    def validate_view(self, view: View) -> View:
        """Leave the recovery to the verdict, because throughput can return while a request still hangs."""
        return replace(view, marks=tuple((t, mark) for t, mark in view.marks if mark != ChartMark.RECOVERED))

    def build_footer(self) -> Line:
        check = self.view.cluster.consistency
        return super().build_footer() if check is None else describe_check(check, self.body_width - 2)[0]


class ResultPages(TextListing):
    """Shows the summary, or the row that `page` names. A long table scrolls on its own, so the advice stays visible."""

    def __init__(self, checklist: Checklist, page: str) -> None:
        super().__init__()
        self.checklist = checklist
        self.page = self.cursor = page

    @property
    def names(self) -> list[str]:
        return [row.name for row in self.checklist.ranked_rows]

    def show_page(self, page: str) -> None:
        self.cursor = page or self.page
        self.page = page
        self.first_row = 0
        self.rebuild()

    def show_update(self, checklist: Checklist) -> None:
        """Follow the running row, and select the first failure at the end."""
        self.checklist = checklist
        running = next((row.name for row in checklist.rows if row.phase), self.cursor)
        self.cursor = running if checklist.is_running else ""
        self.page = self.page if checklist.find_row(self.page) else SUMMARY_PAGE
        self.first_row = 0
        self.rebuild()

    def move_cursor(self, rows: int) -> None:
        """Move through the table, and scroll the page beyond its last row."""
        names = self.names
        if self.page or self.first_row or self.cursor not in names or (rows > 0 and self.cursor == names[-1]):
            self.scroll_rows(rows)
        else:
            self.cursor = names[max(0, min(len(names) - 1, names.index(self.cursor) + rows))]
            self.rebuild()

    def action_top(self) -> None:
        self.first_row = 0
        self.move_cursor(-len(self.names))
        self.rebuild()

    def action_bottom(self) -> None:
        self.move_cursor(len(self.names) + len(self._all_rows))  # The table may hide some of its rows.

    def redraw_for_cursor(self) -> None:
        self.rebuild()

    def _may_hide_cursor(self, _widget_height: int) -> bool:
        return False  # The table always includes the selected row.

    def build_heading(self) -> Line:
        row = self.checklist.find_row(self.page)
        target = f" on {row.target}" if row is not None and row.target else ""
        return line((self.checklist.heading, "title-focus"), (f" {self.page}".rstrip(), "strong"), target)

    def build_status(self) -> Line:
        return line((f"{self.names.index(self.page) + 1} of {len(self.names)}", "dim")) if self.page else EMPTY_LINE

    def build_footer(self) -> Line:
        checklist = self.checklist
        cluster = "on its own cluster" if checklist.is_background else checklist.project
        return line((f"{checklist.mode} {cluster} · {format_utc_minute(checklist.began_wall)} UTC", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        result = self.checklist
        if (row := result.find_row(self.page)) is not None:
            if not result.is_running:  # The summary page has the advice.
                row = replace(row, advice=())
            return [Row(each) for each in draw_row_page(row, columns, self.body_height, result.setup)]
        if self.cursor not in self.names:
            self.cursor = next(iter(self.names), "")

        banner = draw_banner(result, columns)
        if result.is_running:
            return [*map(Row, banner), *self._build_table(columns, self.body_height - len(banner))]
        conclusion = [EMPTY_LINE, *fold_lines(draw_conclusion(result, columns), columns)]
        notes = fold_lines(draw_notes(result, columns), columns)
        room = self.body_height - len(banner) - len(conclusion) - 1
        selection_rows = SELECTION_ROWS if self.body_height >= MIN_LARGE_HEIGHT else 0
        table = self._build_table(columns, room - len(notes) - 1 - selection_rows)
        rest = stack(conclusion, self._draw_selection(columns, room - len(table) - 1, len(notes) + 1), notes)
        return [*map(Row, banner), Row(), *table, *map(Row, rest)]

    def _build_table(self, columns: int, height: int) -> list[Row]:
        """Return the header and as many rows as fit, up to the selected one."""
        header, *groups = draw_rows(self.checklist, columns) or [[]]
        rows = []
        for name, lines in zip(self.names, groups, strict=False):
            rows += [Row(lines[0], name), *map(Row, lines[1:])]
        count = max(1 if self.checklist.is_running else MIN_TABLE_ROWS, height - len(header) - 1)
        if len(rows) > count + 1:
            selected = next((index for index, row in enumerate(rows) if row.key == self.cursor), 0)
            first = max(0, selected + 1 - count)
            hidden = {"↑": rows[:first], "↓": rows[first + count :]}
            hints = [f"  {arrow} {sum(bool(row.key) for row in each)} more" for arrow, each in hidden.items() if each]
            rows = [*rows[first : first + count], Row(line(("".join(hints), "dim")))]
        return [*map(Row, header), *rows]

    def _draw_selection(self, columns: int, height: int, note_rows: int) -> list[Line]:
        """Draw the selected row's explanation, which takes priority over the notes, and its chart, which does not."""
        row = self.checklist.find_row(self.cursor)
        if row is None or not row.reason:
            return []
        name = line((f"{row.name}  ", choose_row_style(row) if row.status else "strong"))
        reason = self.checklist.find_reason(row)
        title = wrap_after(name, reason, columns - measure_width(name)) if reason else [name]
        title += draw_open_checks(row, columns)
        chart = draw_throughput(row.chart, columns, height - len(title) - note_rows)
        return title + chart if len(title) <= height else []


class ResultsScreen(ConsoleScreen):
    """Shows a running, finished or stored task."""

    CSS_PATH = find_style_sheets("tasks")
    BINDINGS = [*build_bindings(Where.RESULTS), *build_bindings(Where.TEST)]
    HAS_FILTER = False
    HAS_STATUS = True  # The check bar would describe another scenario than the page.
    MAIN_LIST = ResultPages
    PLACES = (Where.TEST, Where.RESULTS, Where.OVER, Where.SCREEN, Where.LIST)

    def __init__(self, checklist: Checklist, scenario: str = SUMMARY_PAGE) -> None:
        super().__init__()
        self._pages = ResultPages(checklist, scenario if checklist.find_row(scenario) else SUMMARY_PAGE)
        self._tested = Horizontal(TestedTopology(), TestedChart(), id="tested")
        self._first_page = self._pages.page

    def compose_body(self) -> ComposeResult:
        yield self._tested
        yield self._pages

    def find_subject(self) -> View | str | None:
        latest = self.view.checklist
        if latest is None or latest.id != self.checklist.id or self.view.playback is not None:
            return self.checklist.heading
        return (self.view.task_view or latest.heading) if latest.is_background else None

    def _show_tested_cluster(self) -> None:
        subject = self.find_subject()
        has_room = has_size(self.app.size, COMPACT_SCREEN) and not self._pages.page
        self._tested.display = isinstance(subject, View) and has_room
        if isinstance(subject, View):
            for pane in self.query(Pane):
                pane.view = replace(subject, is_presented=True, read_only=True)  # No selection or key hints.

    @property
    def _can_close(self) -> bool:
        return not (self.checklist.is_running and self.view.is_hidden_by_task)

    def footer_keys(self) -> list[tuple[Key, bool]]:
        can_go_back = self._can_close or bool(self._pages.page)
        return [(key, enabled) for key, enabled in super().footer_keys() if can_go_back or key.id != "back"]

    @property
    def checklist(self) -> Checklist:
        return self._pages.checklist

    def watch_view(self, old: View, new: View) -> None:
        latest = new.checklist
        if latest is not None and latest.id == self.checklist.id and latest != self.checklist:
            self._pages.show_update(latest)
        self._show_tested_cluster()
        super().watch_view(old, new)

    def _list_commands(self) -> list[str]:
        row = self.checklist.find_row(self._pages.page)
        summary = self.checklist.summary if row is None else row.summarize()
        return [] if summary is None else summary.list_commands()

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        if action == "copy":
            return bool(self._list_commands())
        if action == "choose":
            return bool(self.checklist.rows) and not self._pages.page
        return super().check_action(action, parameters)

    def _show_page(self, page: str) -> None:
        self._pages.show_page(page)
        self._show_tested_cluster()
        self.refresh_chrome()

    def go_back(self) -> None:
        if self._pages.page and not self._first_page:
            self._show_page(SUMMARY_PAGE)
        elif self._can_close:
            self.close()
        else:
            self.console.show_notice(TEST_RUNNING)

    def action_page(self, step: int) -> None:
        pages = [SUMMARY_PAGE, *self._pages.names]
        self._show_page(pages[(pages.index(self._pages.page) + step) % len(pages)])

    def action_choose(self) -> None:
        self._show_page(self._pages.cursor)

    def action_copy(self) -> None:
        commands = self._list_commands()
        self.console.copy_text("\n".join(commands), pluralize(len(commands), "command"))
