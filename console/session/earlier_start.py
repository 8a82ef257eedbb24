"""Finds when an incident began that was there before the session: in its ticket, or in the journal."""

from __future__ import annotations

from typing import TYPE_CHECKING

from console.model.incident import Incident
from console.model.ticket import identify_cause
from console.model.vocabulary import list_valid_components
from console.storage import StorageError, tickets
from console.storage.leases import CONSOLE_LEASE, find_holder

if TYPE_CHECKING:
    from .components import Components


async def find_earlier_start(components: Components, lab: str, incident: Incident) -> float | None:
    """Return the beginning in Unix seconds, or None. `lab`: that of the tickets.

    A ticket counts only while a console is open, which would have closed it if the incident had ended in between.
    """
    actor, db = components.actor, components.db
    if actor is None or db is None:
        return None
    opened_wall = components.clock.wall() - components.clock.now() / components.clock.speed
    for injection in reversed(actor.live):
        is_there = list_valid_components(injection.kind, injection.component).intersection(incident.components)
        if is_there and injection.began_wall <= opened_wall:
            return injection.began_wall
    try:
        console = await find_holder(db, actor.lab.id, CONSOLE_LEASE)
        ongoing = await tickets.list_ongoing_tickets(db, lab, components.clock.wall())
    except StorageError:
        return None
    if console is None or not console.alive or components.keeps_history:
        return None
    return max((t.began_wall for t in ongoing if t.component == identify_cause(incident)[0]), default=None)
