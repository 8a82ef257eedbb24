"""The reports screen, which lists local runs above the selected report or a comparison of two runs."""

from __future__ import annotations

import heapq
from collections.abc import Sequence
from itertools import chain, pairwise, zip_longest

from textual import on
from textual.app import ComposeResult

from console.model.checklist import Checklist
from console.model.experiment import shorten_status
from console.model.listed_rows import Comparison, ComparisonRow, ReportEntry
from console.model.session_api import UnavailableError
from console.ui.formatting import format_count
from console.ui.keys import Where, build_bindings
from console.ui.markdown import render_markdown
from console.ui.messages import Notice
from console.ui.panes.run_progress import STATUS_TONES
from console.ui.result_lines import STYLE_BY_STATUS
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap
from console.ui.table import Cell, Column, Grid, fit_column, fit_grid
from console.ui.themes import find_style_sheets
from console.ui.widgets.chart import BLOCK_GLYPHS
from console.ui.widgets.listing import Listing, Row, filter_rows
from console.util.formatting import format_utc_minute, pluralize

from .kinds import LoadedScreen
from .results import draw_overview

MAX_NAME_WIDTH = 30
PLOT_LABEL_WIDTH = 9
_STYLE_BY_CHANGE = {True: "ok", False: "bad", None: "dim"}
REPORT_COLUMNS = (
    Column("mark", "", width=1, keep=100),
    Column("when", "START (UTC)", width=16, keep=90),
    Column("status", "STATUS", width=14, keep=100),
    Column("rollback", "ROLLBACK", width=8, keep=85),
    Column("detected", "DETECT", width=8, keep=70, right=True),
    Column("recovered", "RECOVER", width=8, keep=65, right=True),
    Column("mode", "MODE", width=9, keep=50),
    Column("experiment", "NAME", width=30, keep=95),
)
_STYLE_BY_ROLLBACK = {"COMPLETE": "ok", "PARTIAL": "warn", "FAILED": "bad"}


def build_comparison(comparison: Comparison, columns: int) -> list[Line]:
    """Render a comparison of two runs: the verdict, throughput plots and a table of metrics."""
    verdict = [line((text, "t")) for text in wrap(comparison.verdict, columns) if text]
    rows = sorted(comparison.rows, key=lambda row: row.is_detail)
    return [*verdict, *_draw_plots(comparison, columns), EMPTY_LINE, *_build_table(rows, columns)]


def _draw_plots(comparison: Comparison, columns: int) -> list[Line]:
    """Draw one throughput sparkline per run, on a shared scale. A dot marks a missing value."""
    measured_values = [value for value in chain.from_iterable(comparison.series) if value is not None]
    peak = max(measured_values, default=0.0)
    room = max(10, columns - PLOT_LABEL_WIDTH)
    rows = [line((f"throughput (full block = {format_count(peak)} ops/s)", "dim"))]
    for name, series in (("first", comparison.series[0]), ("second", comparison.series[1])):
        plot = "".join(_choose_block(value, peak) for value in shrink_series(series, room))
        rows.append(line(*pad(line((name, "head")), PLOT_LABEL_WIDTH), (plot or "not stored with this run", "area")))
    return rows


def _choose_block(value: float | None, peak: float) -> str:
    if value is None:
        return "·"
    if peak and value > 0:
        eighths = max(1, round(8 * value / peak))
        return BLOCK_GLYPHS[eighths]
    return "_"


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


def _build_table(rows: Sequence[ComparisonRow], columns: int) -> list[Line]:
    names = fit_column(Column("name", "", width=16, keep=100), [r.name for r in rows], MAX_NAME_WIDTH)
    room = max(12, (columns - names.width - 4) // 3 - 1)
    table = fit_grid(
        (
            names,
            Column("first", "FIRST", width=room, keep=95),
            Column("second", "SECOND", width=room, keep=95),
            Column("difference", "SECOND - FIRST", width=min(room, 22), keep=90),
        ),
        columns,
        max_gap=2,
    )
    lines = [table.build_header()]
    for row in rows:
        lines += _build_row(row, table)
    return lines


def _build_row(row: ComparisonRow, table: Grid) -> list[Line]:
    """Return the lines for one metric. It takes several if a cell has to wrap."""
    suffix = {True: " better", False: " worse", None: ""}[row.better]
    texts = {"name": row.name, "first": row.first, "second": row.second, "difference": row.difference + suffix}
    styles = {"name": "head", "first": "t", "second": "t", "difference": _STYLE_BY_CHANGE[row.better]}
    wrapped_cells = [wrap(texts[column.key], column.width) for column in table.columns]

    lines = []
    for parts in zip_longest(*wrapped_cells, fillvalue=""):
        cells = {column.key: (part, styles[column.key]) for column, part in zip(table.columns, parts, strict=True)}
        lines.append(table.build_row(cells))
    return [each for each in lines if measure_width(each)]


def _build_seconds(value: float | None) -> Cell:
    return ("—", "dim") if value is None else (f"{value:.1f}s", "t")


def _build_test_entry(test: Checklist) -> ReportEntry:
    return ReportEntry(
        id=test.id,
        experiment=f"{test.task.heading}: {test.project}",
        status=test.verdict,
        rollback=test.rollback.value if test.rows else "",
        why="",
        mode=test.mode,
        began_wall=test.began_wall,
        took_s=0.0,
    )


def _build_cells(entry: ReportEntry, marked: bool, test: Checklist | None) -> dict[str, Cell]:
    tone = STATUS_TONES.get(entry.status, "warn")
    if test is not None and test.summary is not None:
        tone = STYLE_BY_STATUS[test.summary.status]
    return {
        "mark": ("●" if marked else " ", "accent"),
        "when": (format_utc_minute(entry.began_wall), "dim"),
        "status": (shorten_status(entry.status), tone),
        "rollback": (entry.rollback, _STYLE_BY_ROLLBACK.get(entry.rollback, "dim")),
        "detected": _build_seconds(entry.detection_s),
        "recovered": _build_seconds(entry.recovery_s),
        "mode": (entry.mode, "dim"),
        "experiment": (entry.experiment, "strong"),
    }


class ReportList(Listing):
    """Lists the runs, newest first."""

    BINDINGS = build_bindings(Where.REPORTS)

    class MarkRequested(Notice):
        """Posted when the operator marks a run with `m`."""

    def __init__(self) -> None:
        super().__init__(id="reports")
        self.shown_count = 0  # Number of rows that match the filter.
        self.entries: tuple[ReportEntry, ...] = ()
        self.tests: dict[str, Checklist] = {}  # The entries that are tests, by ID.
        self.marked: tuple[str, ...] = ()
        self.problem = ""

    def build_heading(self) -> Line:
        return line(("Reports", "title-focus"), (f" /{self.filter_text}" if self.filter_text else "", "accent"))

    def build_status(self) -> Line:
        count_text = f"{self.shown_count} of " if self.filter_text else ""
        return line((f"{count_text}{pluralize(len(self.entries), 'run')}", "dim"))

    def build_footer(self) -> Line:
        if len(self.marked) != 1:
            return EMPTY_LINE
        return line(("m", "key"), (" on another run compares the two", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.entries:
            message = self.problem or "No tests or experiment runs yet. Try :cluster test, or press e."
            return [Row(EMPTY_LINE), Row(line((message, "dim")))]
        table = fit_grid(REPORT_COLUMNS, columns, grows="experiment")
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


class ReportText(Listing):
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
        return line(("Report", "title"), (f" {self.subject}" if self.subject else "", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if self.test is not None:
            return [Row(r) for r in draw_overview(self.test, columns)]
        if self.comparison is not None:
            return [Row(r) for r in build_comparison(self.comparison, columns)]
        return [Row(r) for r in render_markdown("\n".join(self.lines), columns)]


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

    def set_filter(self, wanted: str) -> None:
        super().set_filter(wanted)
        self.start_loading()

    async def _load_data(self) -> None:
        session = self.console.session
        listing = self.query_one(ReportList)
        report_text = self.query_one(ReportText)
        if session is None:
            listing.problem = "Not connected yet. Reports load once connected."
            listing.rebuild()
            return
        reports = session.lookups.reports
        runs = await reports.list_runs()
        listing.tests = {test.id: test for test in await reports.list_tests()}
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
            report_text.show_report(run_id, lines, None)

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
