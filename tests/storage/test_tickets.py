"""Test ticket deduplication across consoles and recurrences, and operator actions on tickets.

`EXIT_SIGHTING` is an incident in "lab/1" with the component "tikv1" and the symptom "exited", beginning at time 1000.
Tickets are numbered T1, T2, ... in order of creation, and `count` is the number of occurrences.
"""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.model.incidents.ticket import TicketAct, TicketState
from console.storage import Database, tickets
from console.storage.tickets import TicketError
from console.util.structs import replace

from .builders import EXIT_SIGHTING


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    db = await Database.open_in(tmp_path)
    yield db
    await db.close()


async def list_events(db: Database, ticket: str) -> list[str]:
    return [entry.what for entry in await tickets.list_entries(db, ticket)]


async def test_incident_seen_by_two_consoles_gets_one_ticket(tmp_path: Path) -> None:
    first, second = await Database.open_in(tmp_path), await Database.open_in(tmp_path)
    assert await tickets.record_incident(first, "ann", EXIT_SIGHTING) == "T1"
    assert await tickets.record_incident(second, "bob", replace(EXIT_SIGHTING, began_wall=1000.4)) == "T1"

    await tickets.record_end(first, "ann", "T1", at_wall=1010.0, reason="well")
    await first.close()
    await tickets.record_end(second, "bob", "T1", at_wall=1011.0, reason="well")
    # The second console reports the incident again after it has ended.
    await tickets.record_incident(second, "bob", replace(EXIT_SIGHTING, began_wall=1000.4))

    (ticket,) = await tickets.list_tickets(second)
    assert ticket.count == 1
    assert ticket.state == TicketState.RESOLVED
    assert ticket.over_wall == 1010.0  # The first reported end wins.
    assert await list_events(second, "T1") == ["opened", "over"]
    await second.close()


async def test_recurring_error_reopens_its_ticket_and_another_gets_its_own(db: Database) -> None:
    await tickets.record_incident(db, "ann", EXIT_SIGHTING)
    await tickets.record_end(db, "ann", "T1", at_wall=1010.0, reason="well")

    assert await tickets.record_incident(db, "ann", replace(EXIT_SIGHTING, began_wall=2000.0, record="r2")) == "T1"
    (ticket,) = await tickets.list_tickets(db)
    assert ticket.count == 2
    assert ticket.state == TicketState.OPEN
    assert ticket.is_open is True
    assert ticket.record == "r2"
    assert ticket.first_wall == 1000.0

    # A different component, symptom or lab gets a new ticket.
    for other in (
        replace(EXIT_SIGHTING, component="tikv2"),
        replace(EXIT_SIGHTING, symptom="paused"),
        replace(EXIT_SIGHTING, lab="lab/2"),
    ):
        assert await tickets.record_incident(db, "ann", other) != "T1"
    assert len(await tickets.list_tickets(db)) == 4


async def test_a_held_ticket_stays_until_a_human_resolves_it(db: Database) -> None:
    await tickets.record_incident(db, "ann", EXIT_SIGHTING)
    await tickets.apply_act(db, "ann", "t1", TicketAct.HOLD, "look at the disk")  # IDs are case-insensitive.
    await tickets.record_end(db, "ann", "T1", at_wall=1010.0, reason="well")
    (ticket,) = await tickets.list_tickets(db, unresolved=True)
    assert ticket.state == TicketState.HELD
    assert ticket.is_open is False, "the incident has ended, although the ticket is unresolved"

    await tickets.apply_act(db, "ann", "T1", TicketAct.RESOLVE, text="")
    assert await tickets.list_tickets(db, unresolved=True) == []


async def test_diagnosis_updates_the_ticket_and_keeps_its_acknowledgement(db: Database) -> None:
    await tickets.record_incident(db, "ann", EXIT_SIGHTING)
    await tickets.record_diagnosis(db, "T1", "rules", {"fault": "kill"})
    assert (await tickets.list_tickets(db))[0].state is TicketState.DIAGNOSED

    await tickets.apply_act(db, "ann", "T1", TicketAct.ACK, text="")
    await tickets.record_diagnosis(db, "T1", "model", {"fault": "pause"})
    (ticket,) = await tickets.list_tickets(db)
    assert ticket.state == TicketState.ACKNOWLEDGED
    assert ticket.diagnosis_summary == "pause"


@pytest.mark.parametrize(
    ("ticket", "actions", "message"),
    [
        ("T9", [TicketAct.ACK], "ticket 'T9' not found"),
        ("T1", [TicketAct.NOTE], "a note must not be empty"),
        ("T1", [TicketAct.HOLD, TicketAct.HOLD], "T1 is already held"),
        ("T1", [TicketAct.RESOLVE, TicketAct.ACK], "T1 is resolved"),
    ],
)
async def test_invalid_ticket_action_is_refused_and_changes_nothing(
    db: Database, ticket: str, actions: list[TicketAct], message: str
) -> None:
    await tickets.record_incident(db, "ann", EXIT_SIGHTING)
    *valid_actions, invalid_action = actions
    for action in valid_actions:
        await tickets.apply_act(db, "ann", ticket, action, text="")
    tickets_before = await tickets.list_tickets(db)
    events_before = await list_events(db, "T1")

    with pytest.raises(TicketError, match=message):
        await tickets.apply_act(db, "ann", ticket, invalid_action, text="")

    assert await tickets.list_tickets(db) == tickets_before
    assert await list_events(db, "T1") == events_before


async def test_most_similar_tickets_come_first(db: Database) -> None:
    for other in (
        replace(EXIT_SIGHTING, symptom="paused"),  # T1: same component
        EXIT_SIGHTING,  # T2: same component and symptom
        replace(EXIT_SIGHTING, component="tikv3", symptom="silent"),  # T3: neither
    ):
        await tickets.record_incident(db, "ann", other)
    assert [ticket.id for ticket in await tickets.find_similar_tickets(db, "lab/1", "tikv1", "exited")] == ["T2", "T1"]
