"""Ticket storage. Every change to a ticket is recorded in its history.

An incident reopens an earlier ticket only if the component, the symptom and the diagnosed fault all match. Several
consoles on one lab can see the same incident: the first to write it creates or reopens the ticket, and the others
update it.
"""

import asyncio
import json
import os
import time
from collections.abc import Mapping, Sequence
from sqlite3 import Connection, Row
from typing import Any, NamedTuple

from msgspec import Struct

from console.model.incidents.diagnosis import SEVERITIES
from console.model.incidents.ticket import WHOLE_CLUSTER, Ticket, TicketAct, TicketEntry, TicketEvent, TicketState
from console.util.data_folder import find_moved
from console.util.safe_output import clean_line, clean_structure
from console.util.structs import replace

from .database import Database

SAME_MOMENT_S = 2.0  # tolerance, since consoles observe the same start or end at slightly different times
MAX_TEXT_CHARS = 2000  # maximum length of a note
MAX_CANDIDATES = 50  # earlier tickets with the same component and symptom
_STATE_AFTER = {
    TicketAct.ACK: TicketState.ACKNOWLEDGED,
    TicketAct.HOLD: TicketState.HELD,
    TicketAct.RESOLVE: TicketState.RESOLVED,
}
_UNSTORED_FIELDS = ("incidents", "is_record_expired")
ISSUE_ENTRY = "issue"  # history entry that holds the issue URL


class TicketError(Exception):
    """The requested ticket change is not possible."""


def build_no_ticket_error(name: str) -> TicketError:
    return TicketError(f"ticket {clean_line(name, 40)!r} not found; see `chaos-console tickets list --all`")


class IncidentSnapshot(Struct, frozen=True):
    """An incident as one console sees it. `mode` and `project` identify the cluster. Times are Unix seconds.

    Attributes:
        ticket: The ticket that this console already wrote for the incident, if any.
        is_located: False while the failing component is unknown. Such an incident never reopens a ticket.
    """

    lab: str
    project: str
    mode: str
    component: str
    symptom: str
    severity: str
    began_wall: float
    now_wall: float
    evidence: Sequence[str]
    diagnosis: Mapping[str, object]
    record: str = ""
    ticket: str = ""
    is_located: bool = True


class _TicketDetails(NamedTuple):
    """The ticket columns that are replaced together, so that they never mix data from different consoles."""

    evidence: str  # JSON
    diagnosis: str  # JSON
    record: str  # the path of that console's recording


async def record_incident(db: Database, actor: str, s: IncidentSnapshot) -> str:
    """Write an incident to its ticket and return the ticket ID. Raises StorageError.

    A new cause opens a new ticket. A known cause adds an occurrence to the existing ticket, or updates it if the
    incident is still ongoing.
    """
    details = _TicketDetails(
        evidence=json.dumps(clean_structure(list(s.evidence))),
        diagnosis=json.dumps(clean_structure(dict(s.diagnosis))),
        record=s.record,
    )

    def write_incident(connection: Connection) -> str:
        old = _find_matching_ticket(connection, s)
        if old is None:
            return _open_ticket(connection, actor, s, details)
        _update_ticket(connection, actor, old, s, details)
        return str(old["id"])

    return await db.transact(write_incident)


def _update_ticket(
    connection: Connection, actor: str, old: Row, snapshot: IncidentSnapshot, details: _TicketDetails
) -> None:
    if old["component"] == WHOLE_CLUSTER and snapshot.is_located:
        connection.execute(
            "UPDATE tickets SET component = ?, symptom = ? WHERE id = ?",
            (snapshot.component, snapshot.symptom, old["id"]),
        )

    if _is_next_occurrence(old, snapshot.began_wall):
        _add_occurrence(connection, actor, old, snapshot)
        severity = snapshot.severity
    else:
        severity = max(snapshot.severity, old["severity"], key=SEVERITIES.index)
        if not _supersedes_details(snapshot, old):
            details = _TicketDetails(old["evidence"], old["diagnosis"], old["record"])

    connection.execute(
        "UPDATE tickets SET last_wall = max(last_wall, ?), severity = ?, evidence = ?, diagnosis = ?, record = ?"
        " WHERE id = ?",
        (snapshot.now_wall, severity, details.evidence, details.diagnosis, details.record, old["id"]),
    )


def _add_occurrence(connection: Connection, actor: str, old: Row, snapshot: IncidentSnapshot) -> None:
    """Count a new occurrence of a ticket, and reopen the ticket if it was resolved."""
    if old["state"] == TicketState.RESOLVED:
        state = TicketState.OPEN
        event = TicketEvent.REOPENED
    else:
        state = TicketState(old["state"])
        event = TicketEvent.RECURRED
    connection.execute(
        "UPDATE tickets SET count = count + 1, began_wall = ?, over_wall = NULL, state = ?, severity = ?,"
        " injection = '', run = '' WHERE id = ?",
        (snapshot.began_wall, state, snapshot.severity, old["id"]),
    )
    _add_entry(connection, old["id"], actor, event, f"occurrence {old['count'] + 1}", at_wall=snapshot.began_wall)


def _supersedes_details(snapshot: IncidentSnapshot, ticket: Row) -> bool:
    """Return whether a snapshot should replace the ticket's evidence, diagnosis and recording path.

    It should if it is from the same recording as the ticket, or has at least as much evidence.
    """
    is_same_recording = snapshot.record != "" and snapshot.record == ticket["record"]
    return is_same_recording or len(snapshot.evidence) >= len(json.loads(ticket["evidence"]))


def _is_next_occurrence(ticket: Row, began_wall: float) -> bool:
    """Return whether an incident that began at `began_wall` is a new occurrence of a ticket.

    False means that the incident is the occurrence that the ticket already records, which another console may have
    reported.
    """
    if ticket["over_wall"] is None:
        return False
    return bool(began_wall > max(ticket["began_wall"] + SAME_MOMENT_S, ticket["over_wall"] - SAME_MOMENT_S))


async def record_end(db: Database, actor: str, ticket: str, at_wall: float, reason: str) -> None:
    """Record the end of an incident, and resolve its ticket unless it is on hold. Raises StorageError."""

    def write_end(connection: Connection) -> None:
        old = _find_row(connection, ticket)
        if old is None or old["over_wall"] is not None:
            return  # another console has already recorded the end
        is_held = old["state"] == TicketState.HELD
        connection.execute(
            "UPDATE tickets SET over_wall = ?, last_wall = max(last_wall, ?), state = ? WHERE id = ?",
            (at_wall, at_wall, old["state"] if is_held else TicketState.RESOLVED, ticket),
        )
        _add_entry(
            connection,
            ticket,
            actor,
            entry_kind=TicketEvent.ENDED,
            text=f"{reason}; held" if is_held else reason,
            at_wall=at_wall,
        )

    await db.transact(write_end)


async def record_diagnosis(db: Database, ticket: str, author: str, diagnosis: Mapping[str, object]) -> None:
    """Record a diagnosis that was requested for a ticket. Raises StorageError."""

    def write_diagnosis(connection: Connection) -> None:
        old = _find_row(connection, ticket)
        if old is None:
            return
        state = TicketState.DIAGNOSED if old["state"] == TicketState.OPEN else old["state"]
        connection.execute(
            "UPDATE tickets SET state = ?, diagnosis = ? WHERE id = ?",
            (state, json.dumps(clean_structure(dict(diagnosis))), ticket),
        )
        narrative = f"{diagnosis.get('fault')} on {diagnosis.get('component')}: {diagnosis.get('narrative')}"
        _add_entry(connection, ticket, author, TicketEvent.DIAGNOSED, narrative)

    await db.transact(write_diagnosis)


async def link_ticket(db: Database, actor: str, ticket: str, *, injection: str = "", run: str = "") -> None:
    """Link a ticket to a related injection or run. Raises StorageError."""

    def write_link(connection: Connection) -> None:
        old = _find_row(connection, ticket)
        is_linked = old is not None and old["injection"] == injection  # a console and `revert` may both link it
        if injection and not is_linked:
            _add_entry(connection, ticket, actor, TicketEvent.INJECTED, injection)
        connection.execute(
            "UPDATE tickets SET injection = CASE WHEN ? = '' THEN injection ELSE ? END,"
            " run = CASE WHEN ? = '' THEN run ELSE ? END WHERE id = ?",
            (injection, injection, run, run, ticket),
        )

    await db.transact(write_link)


async def record_escalation(db: Database, actor: str, ticket: str, route: str, minutes: float) -> None:
    """Record that an unacknowledged ticket was escalated to another route. Raises StorageError."""
    message = f"to {route}: unacknowledged for {minutes:g}min"
    await db.transact(lambda connection: _add_entry(connection, ticket, actor, "escalated", message))


async def record_issue(db: Database, actor: str, ticket: str, url: str) -> None:
    """Record that an issue was opened for a ticket. Raises StorageError."""
    await db.transact(lambda connection: _add_entry(connection, ticket, actor, ISSUE_ENTRY, url))


async def apply_act(db: Database, actor: str, ticket: str, act: TicketAct, text: str) -> Ticket:
    """Apply a user action to a ticket, and return the updated ticket. Raises TicketError or StorageError."""
    text = clean_line(text.strip(), MAX_TEXT_CHARS)

    def change_state(connection: Connection) -> Row | None:
        old = _find_row(connection, ticket)
        if old is None:
            raise build_no_ticket_error(ticket)
        if act is TicketAct.NOTE and not text:
            raise TicketError("a note must not be empty")
        state = _STATE_AFTER.get(act)
        if state is not None:
            if old["state"] == state:
                raise TicketError(f"{old['id']} is already {state}")
            if old["state"] == TicketState.RESOLVED and act is TicketAct.ACK:
                raise TicketError(f"{old['id']} is resolved; it reopens automatically if the problem recurs")
            connection.execute("UPDATE tickets SET state = ? WHERE id = ?", (state, old["id"]))
        _add_entry(connection, old["id"], actor, act.value if state is None else state.value, text)
        return _find_row(connection, old["id"])

    result = await db.transact(change_state)
    assert result is not None, "the ticket was found in the same transaction"
    return parse_ticket(result)


async def list_tickets(db: Database, lab: str = "", *, unresolved: bool = False, most: int = 500) -> list[Ticket]:
    """Return the tickets of one lab or all labs, unresolved first and then newest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM tickets WHERE (? = '' OR lab = ?) AND (? = 0 OR state != 'resolved')"
        " ORDER BY state = 'resolved', last_wall DESC, number DESC LIMIT ?",
        (lab, lab, int(unresolved), most),
    )
    return await _parse_with_expiry(db, rows)


async def list_ongoing_tickets(db: Database, lab: str, before_wall: float) -> list[Ticket]:
    """Return the tickets with an ongoing incident that were last updated before `before_wall`. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM tickets WHERE lab = ? AND over_wall IS NULL AND last_wall < ?", (lab, before_wall)
    )
    return [parse_ticket(row) for row in rows]


async def find_ticket(db: Database, ticket: str) -> Ticket | None:
    """Return a ticket by its case-insensitive ID, or None. Raises StorageError."""
    rows = await db.fetch_rows("SELECT * FROM tickets WHERE id = ?", (ticket.strip().upper(),))
    return next(iter(await _parse_with_expiry(db, rows)), None)


async def list_entries(db: Database, ticket: str) -> list[TicketEntry]:
    """Return a ticket's history, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT at_wall, who, what, text FROM ticket_entries WHERE ticket = ? ORDER BY seq", (ticket,)
    )
    return [TicketEntry(*row) for row in rows]


async def find_similar_tickets(db: Database, lab: str, component: str, symptom: str, limit: int = 5) -> list[Ticket]:
    """Return tickets of this lab with the same symptom or component, most similar first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM tickets WHERE lab = ? AND (component = ? OR symptom = ?)"
        " ORDER BY (component = ?) + (symptom = ?) DESC, last_wall DESC LIMIT ?",
        (lab, component, symptom, component, symptom, limit),
    )
    return [parse_ticket(row) for row in rows]


def _find_matching_ticket(connection: Connection, snapshot: IncidentSnapshot) -> Row | None:
    """Return the ticket that already covers the incident, or else the newest one with the same cause."""
    if snapshot.ticket:
        return _find_row(connection, snapshot.ticket)
    candidates: list[Row] = connection.execute(
        "SELECT * FROM tickets WHERE lab = ? AND component = ? AND symptom = ? ORDER BY number DESC LIMIT ?",
        (snapshot.lab, snapshot.component, snapshot.symptom, MAX_CANDIDATES),
    ).fetchall()
    for ticket in candidates:
        if not _is_next_occurrence(ticket, snapshot.began_wall):
            return ticket
    if not snapshot.is_located:
        return None
    for ticket in candidates:
        if json.loads(ticket["diagnosis"]).get("fault") == snapshot.diagnosis.get("fault"):
            return ticket
    return None


def _find_row(connection: Connection, ticket: str) -> Row | None:
    row: Row | None = connection.execute("SELECT * FROM tickets WHERE id = ?", (ticket.strip().upper(),)).fetchone()
    return row


def _open_ticket(connection: Connection, actor: str, snapshot: IncidentSnapshot, details: _TicketDetails) -> str:
    number = connection.execute("SELECT COALESCE(max(number), 0) + 1 FROM tickets").fetchone()[0]
    ticket_id = f"T{number}"
    values = (
        ticket_id,
        number,
        snapshot.lab,
        snapshot.project,
        snapshot.mode,
        snapshot.component,
        snapshot.symptom,
        snapshot.severity,
        TicketState.OPEN,
        1,  # count
        snapshot.began_wall,  # first_wall
        snapshot.now_wall,  # last_wall
        snapshot.began_wall,
        None,  # over_wall
        details.evidence,
        details.diagnosis,
        details.record,
        "",  # injection
        "",  # run
    )
    marks = ", ".join("?" * len(values))
    connection.execute(f"INSERT INTO tickets VALUES ({marks})", values)  # noqa: S608 - question marks
    _add_entry(
        connection,
        ticket_id,
        actor,
        entry_kind=TicketEvent.OPENED,
        text=f"{snapshot.component}: {snapshot.symptom}",
        at_wall=snapshot.began_wall,
    )
    return ticket_id


def _add_entry(
    connection: Connection, ticket: str, actor: str, entry_kind: str, text: str, at_wall: float | None = None
) -> None:
    connection.execute(
        "INSERT INTO ticket_entries SELECT NULL, ?, COALESCE(max(seq), 0) + 1, ?, ?, ?, ? FROM ticket_entries"
        " WHERE ticket = ?",
        (
            ticket,
            time.time() if at_wall is None else at_wall,
            actor,
            entry_kind,
            clean_line(text, MAX_TEXT_CHARS),
            ticket,
        ),
    )


async def _parse_with_expiry(db: Database, rows: Sequence[Row]) -> list[Ticket]:
    def list_expired() -> set[str]:
        paths = {row["record"]: find_moved(row["record"], db.path.parent) for row in rows if row["record"]}
        return {record for record, path in paths.items() if not (os.path.exists(path) or os.path.exists(f"{path}.gz"))}

    expired = await asyncio.to_thread(list_expired) if any(row["record"] for row in rows) else ()
    return [replace(parse_ticket(row), is_record_expired=row["record"] in expired) for row in rows]


def parse_ticket(row: Row) -> Ticket:
    values: dict[str, Any] = {name: row[name] for name in Ticket.__struct_fields__ if name not in _UNSTORED_FIELDS}
    values["evidence"] = tuple(json.loads(values["evidence"]))
    values["diagnosis"] = json.loads(values["diagnosis"])
    values["state"] = TicketState(values["state"])
    return Ticket(**values)
