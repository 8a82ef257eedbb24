"""Test that a postmortem draft is saved in the data directory, never via a symlink, and linked from its ticket."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.model.incidents.ticket import TicketAct
from console.session.history.tickets import Tickets, draft_postmortem, write_postmortem
from console.storage import Database, tickets
from tests.storage.builders import EXIT_SIGHTING


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    """A database with one ticket, T1, whose recording does not exist. Ticket IDs are case-insensitive."""
    db = await Database.open_in(tmp_path)
    await tickets.record_incident(db, "ann", EXIT_SIGHTING)
    yield db
    await db.close()


async def test_postmortem_action_writes_the_file_and_the_ticket_has_its_path(db: Database, tmp_path: Path) -> None:
    message, tone = await Tickets(db, "lab/1", "ann").act("t1", TicketAct.POSTMORTEM, "")
    (path,) = (tmp_path / "postmortems").iterdir()
    assert message == "drafted post-mortem for T1; see the last ticket entry for the path"
    assert tone == "good"
    assert "its recording has expired" in path.read_text()

    last = (await tickets.list_entries(db, "T1"))[-1]
    assert last.what == "postmortem"
    assert last.text == str(path)

    _, draft = await draft_postmortem(db, "T1")
    body, _, _ = draft.partition("## Sources")
    assert "postmortem" not in body, "a new draft must not list the previous one as an event"


async def test_unwritable_postmortem_is_a_one_line_warning(db: Database, tmp_path: Path) -> None:
    (tmp_path / "postmortems").symlink_to(tmp_path)
    message, tone = await Tickets(db, "lab/1", "ann").act("t1", TicketAct.POSTMORTEM, "")
    assert tone == "warn"
    assert "symbolic link" in message


async def test_postmortem_of_an_unknown_ticket_is_an_error(db: Database) -> None:
    with pytest.raises(tickets.TicketError, match="ticket 'T9' not found"):
        await write_postmortem(db, "ann", "T9")
