"""The services screen, which shows whether each integration is up or down, and for how long."""

from textual.app import ComposeResult

from console.model.session.listed_rows import ServiceState, ServiceStatus
from console.ui.keys import Where, build_bindings
from console.ui.styled_text import EMPTY_LINE, Line, line
from console.ui.table import Cell, Column, fit_grid
from console.ui.widgets.listing import Listing, Row, filter_rows
from console.util.formatting import format_duration, pluralize

from .kinds import LoadedScreen

SERVICE_COLUMNS = (
    Column("standing", "STATE", width=16, keep=100),
    Column("name", "SERVICE", width=11, keep=95),
    Column("since", "DURATION", width=8, keep=80, right=True),
    Column("detail", "DETAILS", width=30, keep=60),
)
_STATE_CELLS: dict[ServiceState, Cell] = {
    ServiceState.UP: ("● up", "ok"),
    ServiceState.DOWN: ("✖ down", "bad"),
    ServiceState.ABSENT: ("· not configured", "faint"),
}


def _build_cells(service: ServiceStatus) -> dict[str, Cell]:
    name_style = "dim" if service.standing is ServiceState.ABSENT else "strong"
    detail_style = "bad" if service.standing is ServiceState.DOWN else "dim"
    duration = "" if service.for_s is None else format_duration(service.for_s)
    return {
        "standing": _STATE_CELLS[service.standing],
        "name": (service.name, name_style),
        "since": (duration, "t"),
        "detail": (service.detail, detail_style),
    }


class ServiceList(Listing):
    BINDINGS = build_bindings(Where.SERVICES)
    title = "Services"

    def __init__(self) -> None:
        super().__init__(id="services")
        self.services: tuple[ServiceStatus, ...] = ()
        self.awaiting_answer = True

    def build_status(self) -> Line:
        down_count = sum(s.standing is ServiceState.DOWN for s in self.services)
        up_count = sum(s.standing is ServiceState.UP for s in self.services)
        return line(
            (f"{up_count} up", "dim"), (f", {pluralize(down_count, 'service')} down" if down_count else "", "bad")
        )

    def build_footer(self) -> Line:
        has_absent = any(s.standing is ServiceState.ABSENT for s in self.services)
        return line(("see docs/reference/configuration.md for configuration" if has_absent else "", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.services:
            message = "Checking services…" if self.awaiting_answer else "A replay has no services."
            return [Row(EMPTY_LINE), Row(line((message, "dim")))]
        table = fit_grid(SERVICE_COLUMNS, columns, grows="detail")
        rows = [Row(table.build_row(_build_cells(s)), s.name) for s in self.services]
        return [Row(table.build_header()), *filter_rows(rows, self.filter_text)]

    def action_reload(self) -> None:
        screen = self.screen
        assert isinstance(screen, ServicesScreen), "it stands on no other"
        screen.start_loading()


class ServicesScreen(LoadedScreen):
    """The services screen (`o`). Checks the services on opening and every 15 seconds."""

    RELOAD_PERIOD_S = 15.0
    MAIN_LIST = ServiceList
    PLACES = (Where.SERVICES, Where.OVER, Where.SCREEN)

    def compose_body(self) -> ComposeResult:
        yield ServiceList()

    async def _load_data(self) -> None:
        session = self.console.session
        listing = self.query_one(ServiceList)
        if session is not None:
            listing.services = await session.lookups.check_services()
            listing.awaiting_answer = False
            listing.rebuild()
