"""The checklist of a running or finished test, which takes the place of the Faults pane."""

from console.model.checks import CheckStatus
from console.model.results.checklist import Checklist
from console.ui.keys import Where, build_bindings
from console.ui.results.result_table import STYLE_BY_STATUS, choose_row_style
from console.ui.styled_text import EMPTY_LINE, Line, line
from console.ui.table import Column, fit_column, fit_grid
from console.ui.widgets.listing import Row

from .base import Pane, build_empty_state

MAX_STATUS_WIDTH = 14


class ChecklistPane(Pane):
    """Lists each scenario with its figure, and its phase or verdict. The cursor follows the running scenario."""

    BINDINGS = build_bindings(Where.CHECKLIST)
    number = 3
    short_title = "Test"
    _followed = ""  # The row that was last selected automatically.

    def build_rows(self, columns: int) -> list[Row]:
        checklist = self.view.checklist
        if checklist is None:
            return []
        if not checklist.rows:
            text = checklist.latest_step if checklist.summary is None else checklist.summary.verdict
            return build_empty_state(columns, text)
        return _build_checklist_rows(checklist, columns)

    def watch_view(self) -> None:
        checklist = self.view.checklist
        if checklist is None:
            return
        self.title = checklist.heading
        super().watch_view()
        name = _choose_followed_row(checklist)
        if name != self._followed and self.select_row(name):
            self._followed = name

    def build_status(self) -> Line:
        checklist = self.view.checklist
        if checklist is None:
            return EMPTY_LINE
        if checklist.summary is None:
            return line((checklist.describe_progress(self.view.now), "act"))
        return line(
            (f" {checklist.verdict} ", f"chip-{STYLE_BY_STATUS[checklist.summary.status or CheckStatus.UNKNOWN]}")
        )

    def build_footer(self) -> Line:
        checklist = self.view.checklist
        if checklist is None or checklist.is_running:
            return EMPTY_LINE
        arm = line(("A", "key"), (" re-arm · ", "dim")) if self.view.disarmed else EMPTY_LINE
        return line(*arm, ("esc", "key"), (" close", "dim"))

    def build_summary(self) -> list[Line]:
        rows = () if self.view.checklist is None else self.view.checklist.rows
        running = [line(f"{row.name} ", (row.state, choose_row_style(row))) for row in rows if row.phase]
        return [self.build_status(), *running]


def _choose_followed_row(checklist: Checklist) -> str:
    """Return the running scenario or, after the test, the first failure."""
    for row in checklist.rows:
        if row.phase or (row.status is CheckStatus.FAIL and not checklist.is_running):
            return row.name
    return ""


def _build_checklist_rows(checklist: Checklist, columns: int) -> list[Row]:
    """Return the column headings and a selectable row for each scenario."""
    status = fit_column(Column("status", "STATUS", width=6), [row.state for row in checklist.rows], MAX_STATUS_WIDTH)
    figure = Column("figure", checklist.figure_title.upper(), width=len(checklist.figure_title), keep=90, right=True)
    name_room = max(1, columns - status.width - figure.width - 2)
    name = fit_column(Column("name", "SCENARIO", width=8), [row.name for row in checklist.rows], name_room)
    table = fit_grid((name, figure, status), columns)
    rows = [Row(table.build_header())]
    for row in checklist.rows:
        cells = {
            "name": (row.name, "t" if row.phase or row.status else "dim"),
            "figure": (row.figure, "t"),
            "status": (row.state, choose_row_style(row)),
        }
        rows.append(Row(table.build_row(cells), row.name))
    return rows
