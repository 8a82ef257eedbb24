"""Tickets as rows of the incidents screen, the findings of one incident, and the history of its ticket."""

from __future__ import annotations

from collections.abc import Sequence

from console.model.cluster import Cluster, name_vantage
from console.model.incident import Finding, Incident
from console.model.text import format_utc
from console.model.ticket import Ticket, TicketEntry, TicketState
from console.ui.formatting import format_clock, format_clock_tenths
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap
from console.ui.table import Cell, Column
from console.ui.widgets.listing import Listing, Row

TICKET_COLUMNS = (
    Column("state", "", 11, 100),
    Column("id", "TICKET", 10, 95),
    Column("component", "COMPONENT", 16, 95),
    Column("symptom", "SYMPTOM", 13, 80),
    Column("said", "DIAGNOSIS", 16, 70),
    Column("count", "COUNT", 5, 85, right=True),
    Column("severity", "SEVERITY", 8, 50),
    Column("last", "LAST (UTC)", 16, 75),
    Column("first", "FIRST (UTC)", 16, 30),
)
_STATE_CELLS: dict[TicketState, Cell] = {
    TicketState.OPEN: ("● open", "bad"),
    TicketState.DIAGNOSED: ("● diagnosed", "warn"),
    TicketState.ACKNOWLEDGED: ("◐ ack'd", "accent"),
    TicketState.HELD: ("■ held", "warn"),
    TicketState.RESOLVED: ("○ resolved", "dim"),
}
_SEVERITY_STYLES = {"critical": "bad", "warning": "warn"}
_LABEL_WIDTH = 12


def build_ticket_cells(ticket: Ticket) -> dict[str, Cell]:
    """Return the cells of one ticket."""
    return {
        "state": _STATE_CELLS[ticket.state],
        "id": (ticket.id, "t"),
        "component": (ticket.component, "strong"),
        "symptom": (ticket.symptom, "t"),
        "said": (ticket.diagnosis_summary or "—", "t" if ticket.diagnosis_summary else "dim"),
        "count": (str(ticket.count), "t"),
        "severity": (ticket.severity, _SEVERITY_STYLES.get(ticket.severity, "dim")),
        "last": (format_utc(ticket.last_wall)[:16], "dim"),
        "first": (format_utc(ticket.first_wall)[:16], "dim"),
    }


def build_summary_cell(ticket: Ticket | None) -> Cell:
    """Return a ticket as one cell, for the row of its incident."""
    if ticket is None:
        return ("—", "dim")
    repetitions = f" {ticket.count}×" if ticket.count > 1 else ""
    word, tone = str(_STATE_CELLS[ticket.state][0]), str(_STATE_CELLS[ticket.state][1])
    return (f"{ticket.id} {word.partition(' ')[2]}{repetitions}", tone)


def build_ticket_lines(ticket: Ticket, entries: Sequence[TicketEntry], columns: int, *, evidence: bool) -> list[Line]:
    """Return a ticket's diagnosis, related objects and history; with `evidence` also its evidence."""
    rows = [*_build_labelled_lines("evidence", "\n".join(ticket.evidence), columns)] if evidence else []
    rows += _build_labelled_lines("diagnosis", ticket.narrative, columns)
    rows += _build_labelled_lines("injected", ticket.injection, columns)
    rows += _build_labelled_lines("run", ticket.run, columns)
    rows += _build_labelled_lines("record", ticket.record, columns)
    for entry in entries:
        text = f"{entry.text or '—'}  ({entry.who})"
        head = line((f"{format_utc(entry.at_wall)[:19]} ", "dim"), (f"{entry.what:<13}", "info"))
        rows += _build_hanging_lines(head, text, columns)
    return rows


def _build_labelled_lines(label: str, text: str, columns: int) -> list[Line]:
    return [
        r
        for part in text.splitlines()
        for r in _build_hanging_lines(line((f"{label:<{_LABEL_WIDTH}}", "head")), part, columns)
    ]


def _build_hanging_lines(head: Line, text: str, columns: int) -> list[Line]:
    """Return a text beside its label, wrapped with a hanging indent."""
    parts = wrap(text, max(10, columns - measure_width(head)))
    return [
        line(*(head if n == 0 else pad(EMPTY_LINE, measure_width(head))), (part, "t")) for n, part in enumerate(parts)
    ]


class Findings(Listing):
    """The findings of all vantage points for one incident, and its ticket."""

    def __init__(self) -> None:
        super().__init__(id="findings")
        self.incidents: tuple[Incident, ...] = ()
        self.ticket: Ticket | None = None
        self.entries: tuple[TicketEntry, ...] = ()
        self._cluster = Cluster()

    def show_incidents(self, incidents: tuple[Incident, ...], ticket: Ticket | None, cluster: Cluster) -> None:
        """Show the findings of one incident, or of all withdrawn ones, and the ticket with its last known history."""
        if ticket is None or self.ticket is None or ticket.id != self.ticket.id:
            self.entries = ()
        self.incidents, self.ticket, self._cluster = incidents, ticket, cluster
        self.rebuild()

    def build_heading(self) -> Line:
        shown, ticket = self.incidents, self.ticket
        if not shown and ticket is not None:
            return line((f"Ticket {ticket.id} {ticket.component}", "title"))
        name = f" {shown[0].id} {shown[0].component}" if len(shown) == 1 else " of withdrawn incidents" if shown else ""
        return line((f"Findings{name}", "title"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.incidents and self.ticket is None:
            return [Row(EMPTY_LINE), Row(line(("The findings of the selected incident appear here.", "dim")))]
        ordered = sorted((f for i in self.incidents for f in i.findings), key=lambda f: f.seen)
        rows = [
            Row(r) for f in ordered for r in _build_finding(f, name_vantage(f.vantage.value, self._cluster), columns)
        ]
        if self.ticket is None:
            return rows
        ticket_lines = build_ticket_lines(self.ticket, self.entries, columns, evidence=not rows)
        head = [Row(EMPTY_LINE), Row(line((f"Ticket {self.ticket.id}, {self.ticket.state}", "strong")))] if rows else []
        return [*rows, *head, *(Row(r) for r in ticket_lines)]


def _build_finding(finding: Finding, vantage: str, columns: int) -> list[Line]:
    end = "open" if finding.cleared is None else f"until {format_clock(finding.cleared)}"
    head = line((f"{format_clock_tenths(finding.seen)} ", "dim"), (f"{vantage:<9}", "info"),
                (f"{finding.symptom:<18} ", "strong"))  # fmt: skip
    rows = wrap(f"{finding.text} ({end})", columns - measure_width(head))
    return [line(*(head if n == 0 else pad(EMPTY_LINE, measure_width(head))), (r, "t")) for n, r in enumerate(rows)]
