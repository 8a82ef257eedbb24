"""Tickets as rows of the incidents screen, and the history of one ticket."""

from __future__ import annotations

from collections.abc import Sequence

from console.model.text import format_utc
from console.model.ticket import Ticket, TicketEntry, TicketState
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap
from console.ui.table import Cell, Column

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
