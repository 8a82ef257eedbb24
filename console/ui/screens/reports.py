"""The reports screen, which lists local runs above the selected report or a comparison of two runs."""

import heapq
from collections.abc import Sequence
from itertools import chain, pairwise

from textual import on
from textual.app import ComposeResult

from console.model.experiment import find_check_status
from console.model.fault import Outcome
from console.model.results.checklist import Checklist
from console.model.session.listed_rows import Comparison, ReportEntry
from console.model.session.session_api import UnavailableError
from console.model.view import View
from console.ui.formatting import format_count
from console.ui.keys import Where, build_bindings
from console.ui.markdown import render_markdown
from console.ui.messages import Notice
from console.ui.results.result_lines import draw_result, stack
from console.ui.results.result_table import STYLE_BY_STATUS, draw_sparkline
from console.ui.styled_text import EMPTY_LINE, Line, line, pad, wrap
from console.ui.table import Cell, Column, fit_grid
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row, filter_rows
from console.ui.widgets.text_listing import TextListing
from console.ui.wrapped_table import draw_table
from console.util.formatting import format_utc_minute, pluralize

from .kinds import LoadedScreen

PLOT_LABEL_WIDTH = 10
_STYLE_BY_CHANGE = {True: "ok", False: "bad", None: "dim"}
REPORT_COLUMNS = (
    Column("mark", "", width=1, keep=100),
    Column("when", "START (UTC)", width=16, keep=90),
    Column("status", "VERDICT", width=14, keep=100),
    Column("experiment", "NAME", width=30, keep=95),
    Column("mode", "MODE", width=9, keep=85),
    Column("why", "RESULT", width=36, keep=50),
)


def build_comparison(comparison: Comparison, columns: int) -> list[Line]:
    """Render a comparison of two runs: the verdict, throughput plots and a table of metrics."""
    verdict = [line((text, "t")) for text in wrap(comparison.verdict, columns) if text]
    return [*verdict, *_draw_plots(comparison, columns), EMPTY_LINE, *_build_table(comparison, columns)]


def _draw_plots(comparison: Comparison, columns: int) -> list[Line]:
    """Draw one throughput sparkline per run, on a shared scale. A dot marks a missing value."""
    measured_values = [value for value in chain.from_iterable(comparison.series) if value is not None]
    peak = max(measured_values, default=0.0)
    room = max(10, columns - PLOT_LABEL_WIDTH)
    rows = [line((f"throughput (peak {format_count(peak)} ops/s)", "dim"))]
    for name, series in zip(comparison.names, comparison.series, strict=True):
        plot = draw_sparkline(shrink_series(series, room), peak) or line("not stored with this run")
        rows.append(line(*pad(line((name, "head")), PLOT_LABEL_WIDTH), *plot))
    return rows


def shrink_series(series: Sequence[float | None], room: int) -> list[float | None]:
    """Downsample a series to at most `room` values. Each bucket keeps its minimum so that dips stay visible."""
    if len(series) <= room:
        return list(series)
    edges = [n * len(series) // room for n in range(room + 1)]
    minimums = []
    for start, end in pairwise(edges):
        known_values = [value for value in series[start:end] if value is not None]
        minimums.append(min(known_values, default=None))
    return minimums


def _build_table(comparison: Comparison, columns: int) -> list[Line]:
    first, second = comparison.names
    table = [[line((title.upper(), "head")) for title in ("", first, second, f"{second} - {first}")]]
    for row in sorted(comparison.rows, key=lambda row: row.is_detail):
        difference = row.difference + {True: " better", False: " worse", None: ""}[row.better]
        table.append(
            [line((row.name, "head")), *map(line, row.labels), line((difference, _STYLE_BY_CHANGE[row.better]))]
        )
    return draw_table(table, columns, wrapped=range(4))


def _build_test_entry(test: Checklist) -> ReportEntry:
    return ReportEntry(
        id=test.id,
        experiment=test.title or f"{test.heading} {test.project}",
        status=test.verdict,
        rollback=test.rollback.value if test.rows else "",
        why="" if test.summary is None else test.summary.reason,
        mode=test.mode,
        began_wall=test.began_wall,
        took_s=0.0,
    )


def _build_cells(entry: ReportEntry, marked: bool, test: Checklist | None) -> dict[str, Cell]:
    verdict = (entry.status, "warn")
    if entry.rollback in (Outcome.PARTIAL, Outcome.FAILED):
        verdict = (f"REVERT {entry.rollback}", "bad")
    elif test is not None and test.summary is not None:
        verdict = (test.verdict, STYLE_BY_STATUS[test.summary.status])
    elif status := find_check_status(entry.status):
        verdict = (status.label, STYLE_BY_STATUS[status])
    return {
        "mark": ("●" if marked else " ", "accent"),
        "when": (format_utc_minute(entry.began_wall), "dim"),
        "status": verdict,
        "experiment": (entry.experiment, "strong"),
        "mode": (entry.mode, "dim"),
        "why": (entry.why, "t"),
    }


class ReportList(Listing):
    """Lists the runs, newest first."""

    BINDINGS = build_bindings(Where.REPORTS)
    title = "Results"

    class MarkRequested(Notice):
        """Posted when the operator marks a run with `m`."""

    def __init__(self) -> None:
        super().__init__(id="reports")
        self.shown_count = 0  # Number of rows that match the filter.
        self.entries: tuple[ReportEntry, ...] = ()
        self.tests: dict[str, Checklist] = {}  # The entries that are tests, by ID.
        self.marked: tuple[str, ...] = ()
        self.problem = "Loading…"

    def build_status(self) -> Line:
        count_text = f"{self.shown_count} of " if self.filter_text else ""
        return line((f"{count_text}{pluralize(len(self.entries), 'result')}", "dim"))

    def build_footer(self) -> Line:
        if len(self.marked) != 1:
            return EMPTY_LINE
        return line(("m", "key"), (" on another run compares the two", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.entries:
            message = self.problem or "No results yet. On the dashboard, n starts a task and e an experiment."
            return [Row(EMPTY_LINE), Row(line((message, "dim")))]
        table = fit_grid(REPORT_COLUMNS, columns, grows="why")
        rows = []
        for entry in self.entries:
            cells = _build_cells(entry, entry.id in self.marked, self.tests.get(entry.id))
            rows.append(Row(table.build_row(cells), entry.id))
        matching_rows = filter_rows(rows, self.filter_text)
        self.shown_count = len(matching_rows)
        if not matching_rows:
            return [Row(line(("no row matches the filter", "dim")))]
        return [Row(table.build_header()), *matching_rows]

    def action_mark(self) -> None:
        self.post_message(self.MarkRequested(self.cursor))


class ReportText(TextListing):
    """Shows a report or a comparison of two runs."""

    def __init__(self) -> None:
        super().__init__(id="reading")
        self.lines: tuple[str, ...] = ()
        self.comparison: Comparison | None = None
        self.test: Checklist | None = None
        self.subject = ""

    def show_report(
        self, subject: str, lines: tuple[str, ...], comparison: Comparison | None, test: Checklist | None = None
    ) -> None:
        """Show a report or comparison, scrolling to the top if the subject has changed."""
        if (subject, lines, comparison) == (self.subject, self.lines, self.comparison):
            return
        if subject != self.subject:
            self.first_row = 0
        self.subject = subject
        self.lines = lines
        self.comparison = comparison
        self.test = test
        self.rebuild()

    def build_heading(self) -> Line:
        if (comparison := self.comparison) is not None:  # Name the runs in column order, not marking order.
            return line(("Comparison", "title"), (f" {comparison.first.id} and {comparison.second.id}", "dim"))
        return line(("Result", "title"), (f" {self.subject}" if self.subject else "", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if self.comparison is not None:
            return [Row(r) for r in build_comparison(self.comparison, columns)]
        result = [] if self.test is None else draw_result(self.test, columns, self.body_height)
        return [Row(r) for r in stack(result, render_markdown("\n".join(self.lines), columns))]


class ReportsScreen(LoadedScreen):
    """The reports screen (`R`). Loads runs on opening, when the selection changes, and every two seconds."""

    CSS_PATH = find_style_sheets("reports")
    BINDINGS = build_bindings(Where.PAIR)
    HAS_STATUS = True  # The check bar would describe another run than the report.
    MAIN_LIST = ReportList
    PLACES = (Where.REPORTS, Where.PAIR, Where.OVER, Where.SCREEN)

    def compose_body(self) -> ComposeResult:
        yield ReportList()
        yield ReportText()

    def find_subject(self) -> View | str:
        return "Results"

    def set_filter(self, wanted: str) -> None:
        super().set_filter(wanted)
        self.start_loading()

    async def _load_data(self) -> None:
        session = self.console.session
        listing = self.query_one(ReportList)
        report_text = self.query_one(ReportText)
        if session is None:
            listing.problem = "Not connected yet. Results load once connected."
            listing.rebuild()
            return
        reports = session.lookups.reports
        runs = await reports.list_runs()
        listing.tests = {test.id: test for test in await reports.list_tests()}
        if not listing.filter_text:  # A task's runs are listed only when the user looks for them.
            child_runs = {run for test in listing.tests.values() for row in test.rows for run in row.runs}
            child_runs -= {self.initial_row, listing.cursor, *listing.marked}
            runs = tuple(run for run in runs if run.id not in child_runs)
        tests = sorted(map(_build_test_entry, listing.tests.values()), key=lambda entry: -entry.began_wall)
        self._show_entries(tuple(heapq.merge(runs, tests, key=lambda entry: -entry.began_wall)))
        if self.initial_row and listing.select_row(self.initial_row):
            self.initial_row = ""
        subject = " and ".join(listing.marked)
        if len(listing.marked) == 2:
            if report_text.comparison is not None and report_text.subject == subject:
                return  # Finished runs never change.
            try:
                report_text.show_report(subject, (), await reports.compare(*listing.marked))
            except UnavailableError as error:
                report_text.show_report(subject, (str(error),), None)
        elif listing.cursor in listing.tests:
            report_text.show_report(listing.cursor, (), None, listing.tests[listing.cursor])
        else:
            run_id = listing.cursor
            lines = await reports.read_report(run_id) if run_id else ()
            report_text.show_report(run_id, lines, None, await reports.read_result(run_id) if run_id else None)

    def _show_problem(self, problem: str) -> None:
        self._show_entries((), problem)
        self.query_one(ReportText).show_report("", (), None)

    def _show_entries(self, entries: tuple[ReportEntry, ...], problem: str = "") -> None:
        listing = self.query_one(ReportList)
        if (entries, problem) != (listing.entries, listing.problem) or not entries:
            listing.entries = entries
            listing.problem = problem
            listing.styles.height = max(5, min(len(entries) + 3, self.app.size.height * 2 // 5))
            listing.rebuild()

    @on(Listing.Moved)
    def _load_selected(self) -> None:
        self.start_loading()

    @on(Listing.Chosen)
    def _open_selected(self) -> None:
        """Open a test's results, or focus the report text so that it can be scrolled."""
        listing = self.query_one(ReportList)
        if listing.cursor in listing.tests:
            self.console.show_results(listing.tests[listing.cursor])
        else:
            self.query_one(ReportText).focus()

    @on(ReportList.MarkRequested)
    def _toggle_mark(self, message: ReportList.MarkRequested) -> None:
        """Toggle a run's mark. At most two runs can be marked, so a third replaces the older one."""
        message.stop()
        listing = self.query_one(ReportList)
        run = message.text
        if not run:
            return
        if run in listing.tests:
            self.console.show_notice("only experiment runs can be compared", "info")
        elif run in listing.marked:
            listing.marked = tuple(other for other in listing.marked if other != run)
        elif listing.marked:
            listing.marked = (listing.marked[-1], run)
        else:
            listing.marked = (run,)
        listing.rebuild()
        self.start_loading()

    def go_back(self) -> None:
        """Undo one step: return focus to the list, clear the marks, clear the filter, or close the screen."""
        listing = self.query_one(ReportList)
        if self.query_one(ReportText).has_focus:
            listing.focus()
        elif listing.marked:
            listing.marked = ()
            listing.rebuild()
            self.start_loading()
        else:
            super().go_back()
