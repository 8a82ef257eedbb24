"""Reads the tickets that matter for a reporting period, together with their histories."""

import json
from collections import defaultdict

from console.model.incidents.ticket import Ticket, TicketEntry, TicketEvent

from .database import Database
from .tickets import parse_ticket


async def list_histories(
    db: Database, since: float, until: float, mode: str, *, includes_injected: bool = False
) -> list[tuple[Ticket, list[TicketEntry]]]:
    """Return the tickets that are unresolved, ongoing, or whose history overlaps a period in Unix seconds.

    By default, a resolved ticket whose only occurrence was injected is omitted. The order is that of `list_tickets`,
    and each history is complete. Raises StorageError.
    """
    sql = (
        "SELECT * FROM tickets WHERE mode = ? AND (state != 'resolved' OR over_wall IS NULL OR id IN"
        " (SELECT ticket FROM ticket_entries GROUP BY ticket HAVING max(at_wall) >= ? AND min(at_wall) < ?"
        " AND (? OR NOT max(what = ?) OR max(what IN (?, ?)))))"
        " ORDER BY state = 'resolved', last_wall DESC, number DESC"
    )
    values = (mode, since, until, includes_injected, TicketEvent.INJECTED, TicketEvent.RECURRED, TicketEvent.REOPENED)
    tickets = [parse_ticket(row) for row in await db.fetch_rows(sql, values)]
    entries = defaultdict[str, list[TicketEntry]](list)
    for ticket_id, *entry in await db.fetch_rows(
        "SELECT ticket, at_wall, who, what, text FROM ticket_entries"
        " WHERE ticket IN (SELECT value FROM json_each(?)) ORDER BY ticket, seq",
        (json.dumps([ticket.id for ticket in tickets]),),
    ):
        entries[ticket_id].append(TicketEntry(*entry))
    return [(ticket, entries[ticket.id]) for ticket in tickets]


async def count_tickets(db: Database, mode: str) -> int:
    """Return the number of tickets of one cluster mode. Raises StorageError."""
    return int((await db.fetch_rows("SELECT COUNT(*) FROM tickets WHERE mode = ?", (mode,)))[0][0])
