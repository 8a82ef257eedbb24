"""Queries past injections in the journal for their timing, and links them to the tickets that they caused."""

import json
import math
import time
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from itertools import accumulate

from msgspec import Struct

from console.model.fault import ENDED_CONDITION
from console.model.fault_types import LOAD_FAULTS
from console.model.incidents.ticket import WHOLE_CLUSTER, Ticket
from console.model.injections.user_command import COMMAND

from . import tickets
from .database import Database
from .leases import TICKET_LEASE_PREFIX, has_living_holder

MAX_INJECTIONS = 500
MAX_AFTERMATH_S = 30.0  # symptoms can persist this long after a revert
MAX_CLOCK_ERROR_S = 2.0
SIMULATED_PLACES = ("simulated", "served")  # ticket lab prefixes of simulated clusters, which have no stable ID
LINKING_ACTOR = "another process"
REVERTED_REASON = "its injected fault was completely reverted; no console watched the recovery"


class StepTimes(Struct, frozen=True):
    """The durations of an injection's phases in seconds. None means that the phase never completed."""

    injected_s: float | None  # from the journal entry until the effect was verified
    reverted_s: float | None  # from the start of the revert until it was verified


async def list_step_times(db: Database) -> list[StepTimes]:
    """Return the phase durations of the latest injections, newest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT MIN(at_wall) AS began,"
        " MIN(CASE WHEN state = 'verified' THEN at_wall END) AS verified,"
        " MIN(CASE WHEN state = 'reverting' THEN at_wall END) AS reverting,"
        " MAX(CASE WHEN state = 'reverted' THEN at_wall END) AS reverted"
        " FROM steps GROUP BY injection ORDER BY began DESC LIMIT ?",
        (MAX_INJECTIONS,),
    )
    return [
        StepTimes(_subtract(row["verified"], row["began"]), _subtract(row["reverted"], row["reverting"]))
        for row in rows
    ]


async def count_used_kinds(db: Database) -> int:
    """Return the number of distinct fault types ever injected. Raises StorageError."""
    rows = await db.fetch_rows("SELECT COUNT(DISTINCT kind) FROM injections")
    return int(rows[0][0])


def _subtract(end: float | None, begin: float | None) -> float | None:
    return None if end is None or begin is None else max(0.0, end - begin)


class FaultTime(Struct, frozen=True):
    """The period during which an injection may have affected the cluster.

    Times are Unix seconds. If the injection has ended, `ended_wall` is the time of its last journaled state change.
    Otherwise, it is the time at which the injection expires.
    """

    id: str
    kind: str
    lab: str
    components: frozenset[str]
    began_wall: float
    ended_wall: float
    is_over: bool = False  # fully reverted, or ended by the removal of its instance

    def explains(self, lab: str, component: str, began_wall: float) -> bool:
        """Return whether this injection may have caused an incident, judging by its lab, components and start time.

        `component` is a comma-separated list of names.
        """
        named_components = set(component.split(","))
        is_within = self.began_wall - MAX_CLOCK_ERROR_S <= began_wall <= self.ended_wall + MAX_AFTERMATH_S
        is_cluster_wide = WHOLE_CLUSTER in named_components or self.kind in (*LOAD_FAULTS, COMMAND)
        is_affected = is_cluster_wide or bool(named_components & self.components)
        return self.is_of_lab(lab) and is_within and is_affected

    def is_of_lab(self, lab: str) -> bool:
        """Return whether a ticket's lab is this injection's lab. Simulated clusters are matched by project name."""
        if lab == self.lab:
            return True
        prefix, _, project = lab.partition("/")
        return prefix in SIMULATED_PLACES and project == self.lab.rpartition("/")[2]

    def __str__(self) -> str:
        return f"{self.kind} on {','.join(sorted(self.components))} ({self.id})"


async def list_fault_times(db: Database, since: float, until: float = math.inf) -> list[FaultTime]:
    """Return the injections that may have had an effect in a period (Unix seconds), oldest first.

    Raises StorageError.
    """
    rows = await db.fetch_rows(
        "SELECT i.id, i.kind, i.lab, i.targets, i.began_wall, i.expires_wall,"  # noqa: S608 - a constant
        f" (SELECT MAX(at_wall) FROM steps WHERE injection = i.id AND i.{ENDED_CONDITION})"
        " AS ended FROM injections i WHERE i.began_wall < ? AND coalesce(ended, i.expires_wall) >= ?"
        " ORDER BY i.began_wall, i.id",
        (until, since - MAX_AFTERMATH_S),
    )
    return [
        FaultTime(
            id=row["id"],
            kind=row["kind"],
            lab=row["lab"],
            components=_parse_services(row["targets"]),
            began_wall=row["began_wall"],
            ended_wall=row["ended"] or row["expires_wall"],
            is_over=row["ended"] is not None,
        )
        for row in rows
    ]


class FaultIndex:
    """Finds the injection that explains an incident, by examining only the injections around its start."""

    def __init__(self, faults: Iterable[FaultTime]) -> None:
        self._faults = sorted(faults, key=lambda fault: fault.began_wall)
        self._starts = [fault.began_wall - MAX_CLOCK_ERROR_S for fault in self._faults]
        self._latest_ends = list(accumulate((fault.ended_wall + MAX_AFTERMATH_S for fault in self._faults), max))

    def find(self, lab: str, component: str, began_wall: float) -> FaultTime | None:
        """Return the newest injection that explains an incident, or None."""
        nearby = self._faults[bisect_left(self._latest_ends, began_wall) : bisect_right(self._starts, began_wall)]
        return next((fault for fault in reversed(nearby) if fault.explains(lab, component, began_wall)), None)


async def _find_causes(db: Database, candidates: Sequence[Ticket]) -> list[tuple[Ticket, FaultTime | None]]:
    if not candidates:
        return []
    faults = FaultIndex(await list_fault_times(db, min(ticket.began_wall for ticket in candidates)))
    return [(ticket, faults.find(ticket.lab, ticket.component, ticket.began_wall)) for ticket in candidates]


def _parse_services(text: str) -> frozenset[str]:
    try:
        return frozenset(str(target["service"]) for target in json.loads(text))
    except ValueError, TypeError, KeyError:
        return frozenset()


async def link_to_faults(db: Database, candidates: Sequence[Ticket]) -> list[tuple[Ticket, FaultTime]]:
    """Link tickets to the finished injections that explain them, and return the pairs. Raises StorageError."""
    pairs = []
    for ticket, fault in await _find_causes(db, candidates):
        if fault is not None and fault.is_over:  # Skip active faults, because the game master may be hiding one.
            pairs.append((ticket, fault))

    for ticket, fault in pairs:
        if not ticket.injection:
            await tickets.link_ticket(db, LINKING_ACTOR, ticket.id, injection=str(fault))
    return pairs


async def list_injected_ids(db: Database, candidates: Sequence[Ticket]) -> set[str]:
    """Return the IDs of the tickets caused by an injection, including an active one. Raises StorageError."""
    return {ticket.id for ticket, fault in await _find_causes(db, candidates) if ticket.injection or fault}


async def end_reverted_tickets(db: Database) -> None:
    """Resolve the tickets whose faults have been fully reverted.

    A ticket stays open if it was updated after the revert, or if a running console is tracking the lab's tickets and
    will observe the actual recovery. Raises StorageError.
    """
    for ticket, fault in await link_to_faults(db, await tickets.list_tickets(db, unresolved=True)):
        if ticket.last_wall <= fault.ended_wall and not await has_living_holder(db, ticket.lab, TICKET_LEASE_PREFIX):
            await tickets.record_end(db, LINKING_ACTOR, ticket.id, fault.ended_wall, REVERTED_REASON)


async def end_drill_tickets(db: Database, record: str, drill: str) -> None:
    """Link a drill's tickets to the drill and resolve them. Raises StorageError.

    Drill faults are not in the journal, so the tickets are matched by their recording.

    Args:
        record: The path of the drill's recording.
    """
    for ticket in await tickets.list_tickets(db):
        if ticket.record == record:
            await tickets.link_ticket(db, "drill", ticket.id, injection=ticket.injection or f"the drill {drill}")
            await tickets.record_end(db, "drill", ticket.id, time.time(), "the drill closed its simulated cluster")
