"""Escalation: open tickets that nobody has acknowledged after some minutes are sent to the routes that are configured
for it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from datetime import datetime

from console.model.text import clean_line
from console.model.ticket import Ticket, TicketState
from console.settings import AlertRoute
from console.storage import Database, StorageError, tickets

from .alert import Alert, Phase, build_text, should_send
from .courier import Courier
from .register import AlertRegister

LOG = logging.getLogger(__name__)
CHECK_PERIOD_S = 5.0
_KEY_PREFIX = "ticket/"  # followed by the ticket's id and the start of its present occurrence
_WAITING_STATES = (TicketState.OPEN, TicketState.DIAGNOSED)


class Escalation:
    """Escalates the tickets of one lab. `who`: the name for entries in their history; `injected`: lists the faults that
    are injected now; `wall`: returns Unix seconds."""

    def __init__(
        self,
        db: Database,
        lab: str,
        who: str,
        routes: Sequence[AlertRoute],
        courier: Courier,
        register: AlertRegister,
        wall: Callable[[], float],
        injected: Callable[[], Sequence[str]] = lambda: (),
    ) -> None:
        self._db, self._lab, self._who = db, lab, who
        self._routes = [r for r in routes if r.unacknowledged]
        self._courier, self._register, self._wall, self._injected = courier, register, wall, injected

    async def run(self) -> None:
        """Escalate until cancelled."""
        while self._routes:
            try:
                await self.escalate_due()
            except StorageError as error:
                LOG.warning("tickets cannot be read, so none is escalated: %s", error)
            await asyncio.sleep(CHECK_PERIOD_S)

    async def escalate_due(self) -> None:
        """Escalate the due tickets, and report the end of escalated ones. Raises StorageError."""
        waiting = await tickets.list_tickets(self._db, self._lab, unresolved=True)
        for ticket in waiting:
            if ticket.is_open and ticket.state in _WAITING_STATES:
                for route in self._routes:
                    await self._escalate_ticket(ticket, route)
        ongoing_keys = {_build_key(t) for t in waiting if t.is_open}
        for key, _ in self._register:
            if key.startswith(_KEY_PREFIX) and key not in ongoing_keys:
                await self._end_alert(key)

    async def _escalate_ticket(self, ticket: Ticket, route: AlertRoute) -> None:
        last_alert = self._register.get(_build_key(ticket))
        early = self._wall() - ticket.began_wall < route.unacknowledged * 60
        if early or (last_alert is not None and route.name in last_alert.routes):
            return
        minutes = f"{route.unacknowledged:g} min"
        advice = f"Do: {ticket.action}" if ticket.action else ""
        title = f"{ticket.id} not acknowledged for {minutes}: {_get_fault(ticket)} of {ticket.component}"
        acknowledge_hint = f"`chaos-console tickets ack {ticket.id}` tells the others that you are working on it."
        text = build_text(ticket.narrative, advice, acknowledge_hint, injected=self._injected())
        alert = _build_alert(ticket, Phase.BEGAN, title, text, self._wall())
        if should_send(route, alert, datetime.now().astimezone()):
            await asyncio.to_thread(self._courier.queue_for_route, route.name, alert)
            await tickets.record_escalation(self._db, self._who, ticket.id, route.name, route.unacknowledged)

    async def _end_alert(self, key: str) -> None:
        ticket = await tickets.find_ticket(self._db, key.removeprefix(_KEY_PREFIX).partition("/")[0])
        if ticket is None:
            self._register.end_incident(key)
            return
        title = f"ended: {ticket.id}, {_get_fault(ticket)} of {ticket.component}"
        over = _build_alert(ticket, Phase.OVER, title, f"It is {ticket.state.value}.", self._wall(), key)
        await asyncio.to_thread(self._courier.queue_alert, over)


def _build_key(ticket: Ticket) -> str:
    return f"{_KEY_PREFIX}{ticket.id}/{ticket.began_wall:.0f}"


def _get_fault(ticket: Ticket) -> str:
    return str(ticket.diagnosis.get("fault") or ticket.symptom)


def _build_alert(ticket: Ticket, phase: Phase, title: str, text: str, at: float, key: str = "") -> Alert:
    where = ticket.component
    return Alert(
        key or _build_key(ticket), phase, ticket.severity, _get_fault(ticket), where, clean_line(title, 200), text, at
    )
