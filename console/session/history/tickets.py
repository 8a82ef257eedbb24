"""Lists and updates a lab's tickets, and drafts postmortems. Tickets require a database."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

from console.model.incidents.ticket import Ticket, TicketAct, TicketEntry
from console.model.session.session_api import UnavailableError
from console.model.view import Mode
from console.monitor.observe.record import RecordError, read_record
from console.session.resources import SessionResources
from console.storage import Database, StorageError
from console.storage import tickets as stored
from console.storage.fault_times import SIMULATED_PLACES
from console.util.data_folder import claim_path, find_moved, make_private_folder, refuse_link
from console.util.structs import replace
lazy from console.reports.incident_report import IncidentReport, NotRecordedError, build_incident_report
lazy from console.reports.postmortem import PostmortemCase, build_postmortem

POSTMORTEM_FOLDER = "postmortems"
NO_TICKETS = "tickets require a database, which replays and --pd sessions do not have"


async def draft_postmortem(db: Database, ticket: str) -> tuple[Ticket, str]:
    """Return a ticket and its postmortem draft. Raises TicketError or StorageError."""
    stored_ticket = await stored.find_ticket(db, ticket)
    if stored_ticket is None:
        raise stored.build_no_ticket_error(ticket)
    history = await stored.list_entries(db, stored_ticket.id)
    try:
        incident = await asyncio.to_thread(_read_incident, stored_ticket, db.path.parent)
        case = PostmortemCase(stored_ticket, history, incident)
    except NotRecordedError as error:
        case = PostmortemCase(stored_ticket, history, None, str(error))
    return stored_ticket, build_postmortem(case)


async def write_postmortem(db: Database, who: str, ticket: str, to: Path | None = None) -> tuple[Ticket, Path]:
    """Write a postmortem draft to `to`, by default a new file, and record that in the ticket.

    Raises TicketError, StorageError or OSError.
    """
    found, text = await draft_postmortem(db, ticket)
    path = await asyncio.to_thread(_write_text, to, db.path.parent / POSTMORTEM_FOLDER, found.id, text)
    return await stored.apply_act(db, who, found.id, TicketAct.POSTMORTEM, str(path)), path


def _read_incident(ticket: Ticket, home: Path) -> IncidentReport:
    """Rebuild a ticket's incident from its recording. Raises NotRecordedError."""
    if not ticket.record:
        raise NotRecordedError("no recording is available")
    if ticket.is_record_expired:
        raise NotRecordedError("its recording has expired, or was deleted")
    try:
        record = read_record(find_moved(ticket.record, home))
    except (RecordError, OSError) as error:
        raise NotRecordedError(f"failed to read its recording: {error}") from error
    return build_incident_report(record, ticket.began_wall, ticket.over_wall, ticket.component.split(","))


def _write_text(to: Path | None, folder: Path, ticket: str, text: str) -> Path:
    timestamp = time.strftime("%Y%m%dT%H%M%S", time.gmtime())
    path = to or claim_path(make_private_folder(folder) / f"{ticket}-{timestamp}.md")
    refuse_link(path).write_text(text, encoding="utf-8")
    return path


class Tickets:
    """Lists and updates the tickets of a lab. Implements `TicketsApi`.

    Args:
        lab: The lab name under which the tickets are stored.
        who: The user to whom actions are attributed.
        audit: Called for every action.
        why_none: The message to show if there is no database.
    """

    def __init__(
        self,
        db: Database | None = None,
        lab: str = "",
        who: str = "",
        audit: Callable[..., Awaitable[None]] | None = None,
        why_none: str = NO_TICKETS,
    ) -> None:
        self._db = db
        self.lab = lab
        self.who = who
        self._audit = audit
        self._why_none = why_none
        self.incidents: dict[str, list[str]] = {}  # this session's incidents by ticket, oldest first

    @staticmethod
    def create(resources: SessionResources) -> Tickets:
        """Create the ticket store for a session's lab.

        Each simulated cluster has a new ID, so their tickets are stored under a shared name. A standalone
        `chaos-console sim` cluster, which outlives the console, uses a different shared name.
        """
        actor = resources.actor
        if actor is None:
            return Tickets()
        is_simulated = resources.mode is Mode.SIMULATED
        name = SIMULATED_PLACES[0] if resources.embedded else SIMULATED_PLACES[1]
        lab = f"{name}/{resources.project}" if is_simulated else actor.lab.id
        return Tickets(resources.db, lab, actor.policy.who, actor.record_action)

    async def list_tickets(self) -> tuple[Ticket, ...]:
        """Return the tickets, unresolved ones first, then the newest. Raises UnavailableError."""
        if self._db is None:
            raise UnavailableError(self._why_none)
        try:
            lab_tickets = await stored.list_tickets(self._db, self.lab)
        except StorageError as error:
            raise UnavailableError(str(error)) from error
        return tuple(replace(t, incidents=tuple(self.incidents.get(t.id, ()))) for t in lab_tickets)

    async def read_history(self, ticket: str) -> tuple[TicketEntry, ...]:
        """Return the history of a ticket; empty if it cannot be read, which `list_tickets` reports."""
        if self._db is None:
            return ()
        try:
            return tuple(await stored.list_entries(self._db, ticket))
        except StorageError:
            return ()

    async def act(self, ticket: str, what: TicketAct, text: str) -> tuple[str, str]:
        """Acknowledge, hold or resolve a ticket, add a note or draft its post-mortem; return a message and its tone."""
        if self._db is None:
            return self._why_none, "warn"
        try:
            if what is TicketAct.POSTMORTEM:
                updated_ticket, path = await write_postmortem(self._db, self.who, ticket)
                text = str(path)
            else:
                updated_ticket = await stored.apply_act(self._db, self.who, ticket, what, text)
        except (stored.TicketError, StorageError, OSError) as error:
            return str(error), "warn"
        if self._audit is not None:
            await self._audit("ticket", ticket=updated_ticket.id, act=what.value, text=text)
        return _describe_result(updated_ticket, what), "good"


def _describe_result(done: Ticket, what: TicketAct) -> str:
    if what is TicketAct.POSTMORTEM:
        return f"drafted post-mortem for {done.id}; see the last ticket entry for the path"
    return f"note added to {done.id}" if what is TicketAct.NOTE else f"{done.id} is {done.state.label}"
