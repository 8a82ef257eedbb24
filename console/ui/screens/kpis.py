"""The KPI screen, which shows each KPI with its target and trend over a time window."""

from textual.app import ComposeResult

from console.model.session.listed_rows import Kpi, KpiResult
from console.model.session.session_api import UnavailableError
from console.ui.keys import Where, build_bindings
from console.ui.styled_text import EMPTY_LINE, Line, line
from console.ui.table import Cell, Column, fit_grid
from console.ui.themes import find_style_sheets
from console.ui.widgets.chart import draw_sparkline
from console.ui.widgets.listing import Listing, Row, filter_rows
from console.util.formatting import pluralize

from .kinds import LoadedScreen

WINDOW_DAYS = (1, 7, 30, 90)
KPI_COLUMNS = (
    Column("result", "", width=7, keep=100),
    Column("name", "KPI", width=28, keep=100),
    Column("value", "VALUE", width=11, keep=100, right=True),
    Column("target", "TARGET", width=10, keep=80, right=True),
    Column("course", "TREND", width=14, keep=90),
    Column("n", "SAMPLE", width=18, keep=50),
)
_STYLE_BY_RESULT = {KpiResult.PASS: "ok", KpiResult.FAIL: "bad", KpiResult.NO_DATA: "dim", KpiResult.COUNT: "dim"}


def _build_cells(kpi: Kpi) -> dict[str, Cell]:
    tone = _STYLE_BY_RESULT[kpi.result]
    return {
        "result": (kpi.result.label, tone),
        "name": (kpi.label, "strong"),
        "value": (kpi.value_text or "—", tone),
        "target": (kpi.target, "dim"),
        "course": (draw_sparkline(kpi.course), "accent"),
        "n": (kpi.n, "dim"),
    }


class KpiList(Listing):
    def __init__(self) -> None:
        super().__init__(id="kpis")
        self.days = 7
        self.kpis: tuple[Kpi, ...] = ()
        self.problem = "loading…"

    def build_heading(self) -> Line:
        last = "the last day" if self.days == 1 else f"the last {self.days} days"
        return line(
            ("KPIs", "title-focus"),
            (f" for {last}", "dim"),
            (f" /{self.filter_text}" if self.filter_text else "", "accent"),
        )

    def build_status(self) -> Line:
        missed_count = sum(k.result is KpiResult.FAIL for k in self.kpis)
        return (
            line((f"{pluralize(missed_count, 'target')} missed", "bad"))
            if missed_count
            else line(("no target missed", "dim"))
        )

    def build_footer(self) -> Line:
        return line(("injected faults do not count as outages; trends run from oldest to newest", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.kpis:
            return [Row(EMPTY_LINE), Row(line((self.problem, "dim")))]
        table = fit_grid(KPI_COLUMNS, columns)
        return [
            Row(table.build_header()),
            *filter_rows((Row(table.build_row(_build_cells(k)), k.name) for k in self.kpis), self.filter_text),
        ]


class KpisScreen(LoadedScreen):
    RELOAD_PERIOD_S = 30.0
    CSS_PATH = find_style_sheets("audit")
    BINDINGS = build_bindings(Where.KPIS)
    MAIN_LIST = KpiList
    PLACES = (Where.KPIS, Where.OVER, Where.SCREEN)

    def compose_body(self) -> ComposeResult:
        yield KpiList()

    def action_window(self, step: int) -> None:
        """Switch to a longer or shorter time window."""
        listing = self.query_one(KpiList)
        index = max(0, min(len(WINDOW_DAYS) - 1, WINDOW_DAYS.index(listing.days) + step))
        listing.days = WINDOW_DAYS[index]
        listing.rebuild()
        self.start_loading()

    async def _load_data(self) -> None:
        session = self.console.session
        if session is None:
            raise UnavailableError("Not connected yet.")
        listing = self.query_one(KpiList)
        listing.kpis = await session.lookups.figures.list_kpis(listing.days)
        listing.problem = "No data yet."
        listing.rebuild()

    def _show_problem(self, problem: str) -> None:
        listing = self.query_one(KpiList)
        listing.kpis = ()
        listing.problem = problem
        listing.rebuild()
