"""The incidents screen, which lists this session's incidents and the tickets from earlier sessions.

The selected incident's findings and ticket history are shown below the list.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from textual import on
from textual.app import ComposeResult
from textual.message import Message

from console.model.cluster import Cluster, format_source
from console.model.incidents.diagnosis import Diagnosis
from console.model.incidents.incident import DetectionSource, Incident
from console.model.incidents.ticket import Ticket, TicketAct, TicketState
from console.model.injections.fault_record import FaultRecord
from console.model.view import View
from console.ui.formatting import format_clock, format_seconds
from console.ui.keys import Where, build_bindings
from console.ui.messages import Notice, TicketActRequested, TicketsChanged
from console.ui.styled_text import EMPTY_LINE, Line, Span, get_plain_text, line, wrap
from console.ui.table import MINOR_COLUMN, Cell, Column, Grid, fit_column, fit_grid, normalize_cell
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row, ViewListing, filter_rows
from console.util.formatting import format_utc_minute, pluralize

from ..overlays.command import Prompt
from .base import ConsoleScreen
from .findings import Findings
from .kinds import LoadedScreen

TICKET_COLUMNS = (
    Column("state", "", width=11, keep=100),
    Column("id", "TICKET", width=10, keep=95),
    Column("component", "COMPONENT", width=16, keep=95),
    Column("symptom", "SYMPTOM", width=13, keep=80),
    Column("diagnosis", "DIAGNOSIS", width=16, keep=70),
    Column("count", "COUNT", width=5, keep=85, right=True),
    Column("severity", "SEVERITY", width=8, keep=50),
    Column("last", "LAST (UTC)", width=16, keep=75),
    Column("first", "FIRST (UTC)", width=16, keep=30),
)
_STATE_CELLS: dict[TicketState, Span] = {
    TicketState.OPEN: ("● open", "bad"),
    TicketState.DIAGNOSED: ("● diagnosed", "warn"),
    TicketState.ACKNOWLEDGED: ("◐ ack'd", "accent"),
    TicketState.HELD: ("■ held", "warn"),
    TicketState.RESOLVED: ("○ resolved", "dim"),
}
_SEVERITY_STYLES = {"critical": "bad", "warning": "warn"}
MAX_COLUMN_WIDTH = 20
TRANSIENT_KEY = "flickers"
NO_TICKET = "no ticket: withdrawn and info-level incidents do not create one"


def build_ticket_cells(ticket: Ticket) -> dict[str, Cell]:
    return {
        "state": _STATE_CELLS[ticket.state],
        "id": (ticket.id, "t"),
        "component": (ticket.place, "strong"),
        "symptom": (ticket.symptom, "t"),
        "diagnosis": (ticket.diagnosis_summary or "—", "t" if ticket.diagnosis_summary else "dim"),
        "count": (str(ticket.count), "t"),
        "severity": (ticket.severity, _SEVERITY_STYLES.get(ticket.severity, "dim")),
        "last": (format_utc_minute(ticket.last_wall), "dim"),
        "first": (format_utc_minute(ticket.first_wall), "dim"),
    }


def build_summary_cell(ticket: Ticket | None) -> Cell:
    """Summarize a ticket in one cell for its incident's row."""
    if ticket is None:
        return ("—", "dim")
    repetitions = f" {ticket.count}×" if ticket.count > 1 else ""
    state_text, tone = _STATE_CELLS[ticket.state]
    _glyph, _, label = state_text.partition(" ")
    return (f"{ticket.id} {label}{repetitions}", tone)


class NotePrompt(Prompt):
    def __init__(self, ticket: str) -> None:
        super().__init__()
        self.ticket = ticket

    def get_title(self) -> str:
        return f"Note on {self.ticket}"

    def build_rows(self, columns: int) -> list[Row]:
        text = "The note is saved with the ticket for future reference."
        return [Row(line((r, "t"))) for r in wrap(text, columns)]

    def build_footer(self) -> Line:
        return line(("enter", "key"), (" save", "dim"), (" · ", "faint"), ("esc", "key"), (" cancel", "dim"))

    async def accept(self) -> None:
        text = self.input.value.strip()
        if not text:
            self.host.post_message(Notice("note cannot be empty", "warn"))
            return
        self.close()
        self.host.post_message(TicketActRequested(self.ticket, TicketAct.NOTE, text))


def _fit_incident_table(cluster: Cluster, rows: Sequence[dict[str, Cell]], room: int) -> Grid:
    """Size the columns to their content. The detection times are shown together, if they fit with clear gaps."""

    def fit(key: str, title: str, *, keep: int, right: bool = False) -> Column:
        texts = [get_plain_text(normalize_cell(row[key])) for row in rows if key in row]
        return fit_column(Column(key, title, len(title), keep, right), texts, MAX_COLUMN_WIDTH)

    main_columns = [
        fit("state", "", keep=100),
        fit("id", "INCIDENT", keep=90),
        fit("component", "COMPONENT", keep=95),
        fit("ticket", "TICKET", keep=88),
        fit("diagnosis", "DIAGNOSIS", keep=85),
        fit("began", "BEGAN", keep=80, right=True),
        fit("ended", "ENDED", keep=MINOR_COLUMN - 2, right=True),
    ]
    source_columns = []
    for source in DetectionSource:
        title = "PD NOTICED" if source is DetectionSource.PD else format_source(source.value, cluster).upper()
        source_columns.append(fit(source.value, title, keep=MINOR_COLUMN - 1, right=True))
    table = fit_grid([*main_columns, *source_columns], room)
    if all(column in table.columns for column in source_columns):
        return table
    return fit_grid(main_columns, room)


def build_incident_cells(
    incident: Incident,
    diagnosis: Diagnosis | None = None,
    ticket: Ticket | None = None,
    record: FaultRecord | None = None,
) -> dict[str, Cell]:
    """Return the table cells for an incident.

    Detection times are measured from the injection if `record` has one, as on the dashboard, or else from the onset.
    """
    is_open = incident.ended is None
    began = incident.began
    ended_at = incident.ended
    detection_times: dict[str, float | None] = dict(incident.find_detection_times())
    # As on the dashboard, PD has noticed a fault when it reports it. Its metrics may show symptoms earlier.
    detection_times[DetectionSource.PD] = incident.filter_to_pd_reports().find_detection_times().get(DetectionSource.PD)
    if record is not None and record.injection and record.incident == incident.id:
        began = record.began
        if not is_open and len(record.incidents) == 1:
            ended_at = record.healthy or ended_at  # The ticket and the diagnosis use this time too.
        detection_times = {**dict(record.lanes), DetectionSource.PD: record.pd_noticed}

    state = ("● open", "bad") if is_open else ("○ ended", "dim")
    component = incident.component if incident.domain is None else incident.domain.selector
    summary = ("—", "dim") if diagnosis is None else (f"{diagnosis.fault} {100 * diagnosis.confidence:.0f}%", "t")
    ended = "—" if ended_at is None else format_clock(ended_at)
    values: dict[str, Cell] = {
        "state": state,
        "id": (incident.id, "t"),
        "component": (component, "strong"),
        "ticket": build_summary_cell(ticket),
        "diagnosis": summary,
        "began": (format_clock(began), "t"),
        "ended": (ended, "dim"),
    }
    for source in DetectionSource:
        t = detection_times.get(source.value)
        values[source.value] = ("—", "dim") if t is None else (format_seconds(t - began), "t")
    return values


def build_transient_cells(transients: Sequence[Incident]) -> dict[str, Cell]:
    """Return the cells of one row that summarizes all withdrawn incidents, which ended without being confirmed."""
    components = ", ".join(sorted({i.component for i in transients}))
    return {
        "state": ("· ended", "faint"),
        "id": (f"{len(transients)} alarms", "dim"),
        "component": (components, "dim"),
        "diagnosis": ("withdrawn", "dim"),
        "began": (format_clock(min(i.began for i in transients)), "dim"),
        "ended": (format_clock(max(i.ended or i.began for i in transients)), "dim"),
    }


class IncidentList(ViewListing):
    """Lists this session's incidents, newest first, followed by tickets from earlier sessions."""

    BINDINGS = build_bindings(Where.INCIDENTS)
    title = "Incidents"

    @dataclass(eq=False)
    class ActRequested(Message):
        """A request to change the selected ticket."""

        act: TicketAct

    def __init__(self) -> None:
        super().__init__(id="incidents")
        self.tickets_loaded = False  # Whether the first ticket request has completed.
        self.tickets: tuple[Ticket, ...] = ()
        self.problem = ""  # Why the tickets could not be loaded.
        self._shows_detection_times = False

    @property
    def earlier_tickets(self) -> tuple[Ticket, ...]:
        session_ids = {i.id for i in self.view.incidents}
        return tuple(t for t in self.tickets if session_ids.isdisjoint(t.incidents))

    def find_ticket(self, key: str) -> Ticket | None:
        """Return the ticket for a row key, which is an incident ID or a ticket ID."""
        for ticket in self.tickets:
            if key == ticket.id or key in ticket.incidents:
                return ticket
        return None

    def build_footer(self) -> Line:
        return line(("seconds from BEGAN to detection", "dim")) if self._shows_detection_times else EMPTY_LINE

    def build_status(self) -> Line:
        confirmed = [i for i in self.view.incidents if not i.is_transient]
        open_count = sum(i.ended is None for i in confirmed)
        ticket_text = f", {pluralize(len(self.tickets), 'ticket')}" if self.tickets else ""
        return line((f"{pluralize(len(confirmed), 'incident')}, {open_count} open{ticket_text}", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        rows = [*self._build_incident_rows(columns), *self._build_ticket_rows(columns)]
        max_height = self.app.size.height // 2 - 2
        self.styles.height = max(5, min(len(rows) + 2, max_height))  # The border takes two rows.
        return rows

    def _build_incident_rows(self, columns: int) -> list[Row]:
        newest_first = sorted(self.view.incidents, key=lambda i: -i.began)
        if not newest_first:
            self._shows_detection_times = False
            return [Row(line(("No incidents.", "dim")))]
        cells_by_key = {i.id: self._build_cells(i) for i in newest_first if not i.is_transient}
        if transients := [i for i in newest_first if i.is_transient]:
            cells_by_key[TRANSIENT_KEY] = build_transient_cells(transients)
        table = _fit_incident_table(self.view.cluster, list(cells_by_key.values()), columns)
        self._shows_detection_times = any(column.key == DetectionSource.PD for column in table.columns)
        shown_rows = [Row(table.build_row(cells), key) for key, cells in cells_by_key.items()]
        return [Row(table.build_header()), *filter_rows(shown_rows, self.filter_text)]

    def _build_cells(self, incident: Incident) -> dict[str, Cell]:
        diagnosis = self.view.verdicts.get(incident.id)
        return build_incident_cells(
            incident, diagnosis, self.find_ticket(incident.id), self.view.find_record(incident.id)
        )

    def _build_ticket_rows(self, columns: int) -> list[Row]:
        if self.problem:
            return [Row(EMPTY_LINE), Row(line((self.problem, "dim")))]
        if not self.earlier_tickets:
            return []
        table = fit_grid(TICKET_COLUMNS, columns)
        shown_rows = [Row(table.build_row(build_ticket_cells(t)), t.id) for t in self.earlier_tickets]
        return [
            Row(EMPTY_LINE),
            Row(line(("Past tickets for this cluster", "strong"))),
            Row(table.build_header()),
            *filter_rows(shown_rows, self.filter_text),
        ]

    def action_acknowledge(self) -> None:
        self.post_message(self.ActRequested(TicketAct.ACK))

    def action_hold_ticket(self) -> None:
        self.post_message(self.ActRequested(TicketAct.HOLD))

    def action_resolve(self) -> None:
        self.post_message(self.ActRequested(TicketAct.RESOLVE))

    def action_postmortem(self) -> None:
        self.post_message(self.ActRequested(TicketAct.POSTMORTEM))

    async def action_note_ticket(self) -> None:
        """Open the note prompt directly, so that it is ready before the next key arrives."""
        ticket = self.find_ticket(self.cursor)
        if ticket is not None and isinstance(self.screen, ConsoleScreen):
            await self.screen.open_overlay(NotePrompt(ticket.id))
        else:
            self.post_message(self.ActRequested(TicketAct.NOTE))


class IncidentsScreen(LoadedScreen):
    """The incidents screen (`i`). Loads tickets on opening, after a ticket changes, and every two seconds."""

    CSS_PATH = find_style_sheets("incidents")
    BINDINGS = build_bindings(Where.PAIR)
    MAIN_LIST = IncidentList
    PLACES = (Where.INCIDENTS, Where.PAIR, Where.OVER, Where.SCREEN)

    def compose_body(self) -> ComposeResult:
        yield IncidentList().data_bind(ConsoleScreen.view)
        yield Findings()

    def watch_view(self, old: View, new: View) -> None:
        super().watch_view(old, new)
        self.call_after_refresh(self._show_selected)

    @property
    def ticket_id(self) -> str:
        ticket = self.query_one(IncidentList).find_ticket(self.query_one(IncidentList).cursor)
        return ticket.id if ticket is not None else ""

    async def _load_data(self) -> None:
        session = self.console.session
        if session is None:
            return
        self._show_tickets(await session.lookups.tickets.list_tickets())
        findings = self.query_one(Findings)
        if findings.ticket is not None:
            history = await session.lookups.tickets.read_history(findings.ticket.id)
            if history != findings.entries:
                findings.entries = history
                findings.rebuild()

    def _show_problem(self, problem: str) -> None:
        self._show_tickets((), problem)

    def _show_tickets(self, tickets: tuple[Ticket, ...], problem: str = "") -> None:
        listing = self.query_one(IncidentList)
        listing.tickets_loaded = True
        if (tickets, problem) != (listing.tickets, listing.problem):
            listing.tickets = tickets
            listing.problem = problem
            listing.rebuild()
        wanted_ticket = listing.find_ticket(self.initial_row)
        if wanted_ticket is not None:
            for key in (*reversed(wanted_ticket.incidents), wanted_ticket.id):
                if listing.select_row(key):
                    self.initial_row = ""
                    break
        self._show_selected()

    def action_diagnose(self) -> None:
        key = self.query_one(IncidentList).cursor or ""
        is_incident = any(incident.id == key for incident in self.view.incidents)
        self.console.operator.diagnose(key if is_incident else "")

    def set_filter(self, wanted: str) -> None:
        super().set_filter(wanted)
        self._show_selected()

    def _show_selected(self) -> None:
        if not self.is_mounted or not self.query(IncidentList):
            return
        listing = self.query_one(IncidentList)
        key = listing.cursor
        if key == TRANSIENT_KEY:
            selected = tuple(incident for incident in self.view.incidents if incident.is_transient)
        else:
            selected = tuple(incident for incident in self.view.incidents if incident.id == key)
        self.query_one(Findings).show_incidents(selected, listing.find_ticket(key), self.view)

    @on(TicketsChanged)
    def _reload_tickets(self) -> None:
        self.start_loading()

    @on(IncidentList.ActRequested)
    async def _handle_act(self, message: IncidentList.ActRequested) -> None:
        message.stop()
        if self.query_one(IncidentList).tickets_loaded:
            await self._act_on_ticket(message)
        else:  # The key arrived before the tickets were loaded.
            self.run_worker(self._load_and_act(message), name="early act", group="early act")

    async def _load_and_act(self, message: IncidentList.ActRequested) -> None:
        await self._load_or_explain()
        await self._act_on_ticket(message)

    async def _act_on_ticket(self, message: IncidentList.ActRequested) -> None:
        """Prompt for a note, or forward the request to the app. Show a notice if the row has no ticket."""
        listing = self.query_one(IncidentList)
        ticket = listing.find_ticket(listing.cursor)
        if ticket is None:
            self.console.show_notice(listing.problem or NO_TICKET, "warn")
        elif message.act is TicketAct.NOTE:
            await self.open_overlay(NotePrompt(ticket.id))
        else:
            self.post_message(TicketActRequested(ticket.id, message.act))

    @on(Listing.Moved)
    def _handle_move(self) -> None:
        self._show_selected()
        self.start_loading()

    @on(Listing.Chosen)
    def _open_chosen(self, message: Listing.Chosen) -> None:
        matches = [incident for incident in self.view.incidents if incident.id == message.key]
        if not matches:
            self.query_one(Findings).focus()
        elif matches[0].components:
            self.console.show_details(matches[0].components[0])
        else:
            self.console.show_notice("this incident has no single component", "info")
