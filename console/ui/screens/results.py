"""The results of one test: its summary, and each scenario's verdict, chart and next step."""

from __future__ import annotations

from textual.app import ComposeResult

from console.model.checklist import Checklist, ChecklistRow, ScenarioChart
from console.model.view import View
from console.ui.keys import Where, build_bindings
from console.ui.result_lines import build_checklist_rows, draw_facts, draw_summary
from console.ui.styled_text import EMPTY_LINE, Line, line
from console.ui.themes import find_style_sheets
from console.ui.widgets.chart import AXIS_WIDTH, draw_chart
from console.ui.widgets.listing import Listing, Row
from console.ui.widgets.time_axis import fit_time_axis
from console.util.formatting import format_utc_minute

from .base import ConsoleScreen

MIN_CHART_ROWS = 8
MAX_CHART_ROWS = 20
MIN_CHART_COLUMNS = 20
SUMMARY_PAGE = ""


def draw_overview(checklist: Checklist, columns: int) -> list[Line]:
    """Draw the overall result above the list of scenarios."""
    summary = [line(("The test is still running.", "dim"))]
    if checklist.summary is not None:
        summary = draw_summary(checklist.summary, columns)
    table = [row.line for row in build_checklist_rows(checklist, columns)]
    return [*summary, EMPTY_LINE, *table, EMPTY_LINE, *draw_facts(checklist.notes, columns, "dim")]


def _draw_scenario(row: ChecklistRow, columns: int, height: int) -> list[Line]:
    if row.summary is None:
        lines = draw_facts([("Status", row.state), ("Outage", row.outage or "not measured")], columns)
    else:
        lines = draw_summary(row.summary, columns)
    if row.details:
        lines += draw_facts([("Details", "\n".join(row.details))], columns, "dim")
    if row.chart is not None and row.chart.rates and columns >= MIN_CHART_COLUMNS:
        lines += [EMPTY_LINE, line(("Client throughput (ops/s)", "head"))]
        lines += _draw_chart(row.chart, columns, min(MAX_CHART_ROWS, max(MIN_CHART_ROWS, height - len(lines))))
    return lines


def _draw_chart(chart: ScenarioChart, columns: int, rows: int) -> list[Line]:
    axis = fit_time_axis(chart.samples, chart.marks, columns - AXIS_WIDTH)
    return draw_chart(chart, chart.periods, chart.marks, axis, rows)


class ResultPages(Listing):
    """Shows one page of a test: the summary, or the scenario that `page` names."""

    def __init__(self, checklist: Checklist, page: str) -> None:
        super().__init__()
        self.checklist = checklist
        self.page = page

    def turn_page(self, step: int) -> None:
        pages = [SUMMARY_PAGE, *(row.name for row in self.checklist.rows)]
        self.page = pages[(pages.index(self.page) + step) % len(pages)]
        self.first_row = 0
        self.rebuild()

    def build_heading(self) -> Line:
        row = self.checklist.find_row(self.page)
        target = f" on {row.target}" if row is not None and row.target else ""
        return line((self.checklist.task.heading, "title-focus"), (f" {self.page or 'summary'}", "strong"), target)

    def build_status(self) -> Line:
        names = [row.name for row in self.checklist.rows]
        return line((f"{names.index(self.page) + 1} of {len(names)}", "dim")) if self.page else EMPTY_LINE

    def build_footer(self) -> Line:
        checklist = self.checklist
        return line((f"{checklist.mode} {checklist.project} · {format_utc_minute(checklist.began_wall)} UTC", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        row = self.checklist.find_row(self.page)
        if row is None:
            return [Row(each) for each in draw_overview(self.checklist, columns)]
        return [Row(each) for each in _draw_scenario(row, columns, self.body_height)]


class ResultsScreen(ConsoleScreen):
    """Pages through a running, finished or stored test."""

    CSS_PATH = find_style_sheets("tasks")
    BINDINGS = [*build_bindings(Where.RESULTS), *build_bindings(Where.FAILED_TEST)]
    HAS_STATUS = True  # The check bar would describe another scenario than the page.
    MAIN_LIST = ResultPages
    PLACES = (Where.RESULTS, Where.FAILED_TEST, Where.OVER, Where.SCREEN, Where.LIST)

    def __init__(self, checklist: Checklist, scenario: str = SUMMARY_PAGE) -> None:
        super().__init__()
        self._pages = ResultPages(checklist, scenario if checklist.find_row(scenario) else SUMMARY_PAGE)

    def compose_body(self) -> ComposeResult:
        yield self._pages

    @property
    def checklist(self) -> Checklist:
        return self._pages.checklist

    def watch_view(self, old: View, new: View) -> None:
        latest = new.checklist
        if latest is not None and latest.id == self.checklist.id and latest is not self.checklist:
            self._pages.checklist = latest
            self._pages.rebuild()
        super().watch_view(old, new)

    def action_page(self, step: int) -> None:
        self._pages.turn_page(step)
