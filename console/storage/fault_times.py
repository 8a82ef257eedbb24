"""Past injections by the journal: when which component had one, how long its steps took, and the tickets it caused."""

from __future__ import annotations

import json
import math
import time
from collections.abc import Sequence

from msgspec import Struct

from console.model.fault_catalogue import LOAD_FAULTS
from console.model.ticket import WHOLE_CLUSTER, Ticket

from . import tickets
from .database import Database
from .leases import TICKET_LEASE_PREFIX, has_living_holder

MAX_INJECTIONS = 500
MAX_AFTERMATH_S = 30.0  # a cluster shows a fault for a while after its revert
MAX_CLOCK_ERROR_S = 2.0
SIMULATED_PLACES = ("simulated", "served")  # of tickets, beside the project: such a cluster has no lasting id
LINKING_ACTOR = "another process"
REVERTED_REASON = "its injected fault was completely reverted; no console watched the recovery"


class StepTimes(Struct, frozen=True):
    """Seconds of one injection. None: it never came so far."""

    injected_s: float | None  # from its entry in the journal until its effect was read back
    reverted_s: float | None  # from the order to revert until that was verified


async def list_step_times(db: Database) -> list[StepTimes]:
    """Return the times of the newest injections, newest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT MIN(at_wall) AS began,"
        " MIN(CASE WHEN state = 'verified' THEN at_wall END) AS verified,"
        " MIN(CASE WHEN state = 'reverting' THEN at_wall END) AS reverting,"
        " MAX(CASE WHEN state = 'reverted' THEN at_wall END) AS reverted"
        " FROM steps GROUP BY injection ORDER BY began DESC LIMIT ?",
        (MAX_INJECTIONS,),
    )
    return [StepTimes(_subtract(r["verified"], r["began"]), _subtract(r["reverted"], r["reverting"])) for r in rows]


async def count_used_kinds(db: Database) -> int:
    """Return how many kinds of faults were ever injected. Raises StorageError."""
    rows = await db.fetch_rows("SELECT COUNT(DISTINCT kind) FROM injections")
    return int(rows[0][0])


def _subtract(end: float | None, begin: float | None) -> float | None:
    return None if end is None or begin is None else max(0.0, end - begin)


class FaultTime(Struct, frozen=True):
    """The time in which one injection was live.

    Times are Unix seconds; `ended_wall` is that of its latest step, or its expiry.
    """

    id: str
    kind: str
    lab: str
    components: frozenset[str]
    began_wall: float
    ended_wall: float
    is_over: bool = False  # completely reverted, or gone with its instance

    def explains(self, lab: str, component: str, began_wall: float) -> bool:
        """Return whether an incident that began then, on these components, is an effect of this injection."""
        named_components = set(component.split(","))
        is_within = self.began_wall - MAX_CLOCK_ERROR_S <= began_wall <= self.ended_wall + MAX_AFTERMATH_S
        is_reached = (
            WHOLE_CLUSTER in named_components or self.kind in LOAD_FAULTS or bool(named_components & self.components)
        )
        return self.is_of_lab(lab) and is_within and is_reached

    def is_of_lab(self, lab: str) -> bool:
        """Return whether a ticket's lab is this injection's: those of simulated clusters only have the project's name
        in common."""
        place, _, project = lab.partition("/")
        return lab == self.lab or (place in SIMULATED_PLACES and project == self.lab.rpartition("/")[2])

    def __str__(self) -> str:
        return f"{self.kind} on {','.join(sorted(self.components))} ({self.id})"


async def list_fault_times(db: Database, until: float) -> list[FaultTime]:
    """Return all injections that began before a moment (Unix seconds), oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT i.id, i.kind, i.lab, i.targets, i.began_wall, i.expires_wall,"
        " (SELECT MAX(at_wall) FROM steps WHERE injection = i.id AND i.state IN ('reverted', 'gone-with-target'))"
        " AS ended FROM injections i WHERE i.began_wall < ? ORDER BY i.began_wall, i.id",
        (until,),
    )
    return [
        FaultTime(
            id=r["id"],
            kind=r["kind"],
            lab=r["lab"],
            components=_parse_services(r["targets"]),
            began_wall=r["began_wall"],
            ended_wall=r["ended"] or r["expires_wall"],
            is_over=r["ended"] is not None,
        )
        for r in rows
    ]


def find_fault(times: Sequence[FaultTime], lab: str, component: str, began_wall: float) -> FaultTime | None:
    """Return the newest injection that explains an incident, or None."""
    return next((t for t in reversed(times) if t.explains(lab, component, began_wall)), None)


def _parse_services(text: str) -> frozenset[str]:
    try:
        return frozenset(str(target["service"]) for target in json.loads(text))
    except (ValueError, TypeError, KeyError):
        return frozenset()


async def link_to_faults(db: Database, candidates: Sequence[Ticket]) -> list[tuple[Ticket, FaultTime]]:
    """Name its injection on each ticket that one explains, and return these pairs. Raises StorageError."""
    faults = await list_fault_times(db, math.inf) if candidates else []
    pairs = [(t, fault) for t in candidates if (fault := find_fault(faults, t.lab, t.component, t.began_wall))]
    # A fault that is still in effect may be the game master's secret.
    pairs = [(ticket, fault) for ticket, fault in pairs if fault.is_over]
    for ticket, fault in pairs:
        if not ticket.injection:
            await tickets.link_ticket(db, LINKING_ACTOR, ticket.id, injection=str(fault))
    return pairs


async def list_injected_ids(db: Database, candidates: Sequence[Ticket]) -> set[str]:
    """Return the ids of the tickets that an injection caused, also one that is still in effect. Raises StorageError."""
    faults = await list_fault_times(db, math.inf) if candidates else []
    return {t.id for t in candidates if t.injection or find_fault(faults, t.lab, t.component, t.began_wall)}


async def end_reverted_tickets(db: Database) -> None:
    """End the tickets of faults that were completely reverted.

    A ticket stays open if it was written after the revert, or if a console that writes the lab's tickets runs and will
    see the true end. Raises StorageError.
    """
    for ticket, fault in await link_to_faults(db, await tickets.list_tickets(db, unresolved=True)):
        if ticket.last_wall <= fault.ended_wall and not await has_living_holder(db, ticket.lab, TICKET_LEASE_PREFIX):
            await tickets.record_end(db, LINKING_ACTOR, ticket.id, fault.ended_wall, REVERTED_REASON)


async def end_drill_tickets(db: Database, record: str, drill: str) -> None:
    """Mark and end the tickets of a drill, whose faults are in no journal. Raises StorageError.

    Args:
        record: The path of its flight record.
    """
    for ticket in await tickets.list_tickets(db):
        if ticket.record == record:
            await tickets.link_ticket(db, "drill", ticket.id, injection=ticket.injection or f"the drill {drill}")
            await tickets.record_end(db, "drill", ticket.id, time.time(), "the drill closed its simulated cluster")
