"""Test that an unacknowledged ticket escalates once to the next person on call, who also gets its resolution."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.extras.watch.alerts.alert import Alert
from console.extras.watch.alerts.other_causes import Escalation
from console.extras.watch.alerts.outbox import Outbox
from console.extras.watch.alerts.register import AlertRegister
from console.extras.watch.alerts.router import AlertRouter
from console.model.ticket import TicketAct
from console.settings import AlertRoute
from console.storage import Database, tickets

INCIDENT_START = time.time()  # an incident of long ago would not be reported


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    opened = await Database.open_in(tmp_path)
    yield opened
    await opened.close()


async def open_ticket(db: Database, component: str = "tikv1") -> str:
    diagnosis = {"fault": "kill", "narrative": f"{component} was killed.", "action": "start it"}
    snapshot = tickets.IncidentSnapshot(
        "lab", "p", "LIVE", component, "exited", "critical", INCIDENT_START, INCIDENT_START, ["gone"], diagnosis
    )
    return await tickets.record_incident(db, "watch", snapshot)


class OnCallChain:
    """A lead who is alerted after ten minutes, and a manager after thirty."""

    def __init__(self, db: Database, home: Path) -> None:
        self.now = INCIDENT_START
        self.reported = list[tuple[str, str, str]]()
        routes = [
            AlertRoute("lead", "to-lead", unacknowledged=10),
            AlertRoute("manager", "to-manager", unacknowledged=30),
        ]
        register = AlertRegister(home, "lab")

        def record_alert(to: str, alert: Alert) -> None:
            self.reported.append((to, alert.phase.value, alert.title))

        self.router = AlertRouter(routes, Outbox(home), record_alert, register)
        wall = lambda: self.now  # noqa: E731
        self.escalation = Escalation(db, "lab", "watch", routes, self.router, register, wall)

    async def escalate_at(self, minutes: float) -> list[tuple[str, str, str]]:
        """Return the (address, phase, title) of each alert sent `minutes` into the incident."""
        self.now = INCIDENT_START + minutes * 60
        self.reported = []
        await self.escalation.escalate_due()
        while self.router.outbox.list_alerts("lead") + self.router.outbox.list_alerts("manager"):
            await self.router.deliver_due()
        return self.reported


async def test_unacknowledged_alert_escalates(db: Database, tmp_path: Path) -> None:
    ticket = await open_ticket(db)
    chain = OnCallChain(db, tmp_path)
    assert await chain.escalate_at(9) == []
    assert await chain.escalate_at(11) == [("to-lead", "began", f"{ticket} not acknowledged for 10min: kill of tikv1")]
    assert await chain.escalate_at(12) == []
    restarted = OnCallChain(db, tmp_path)  # the process was killed, and another one continues
    assert await restarted.escalate_at(13) == []
    assert [to for to, _, _ in await restarted.escalate_at(31)] == ["to-manager"]
    assert [e.text for e in await tickets.list_entries(db, ticket) if e.what == "escalated"] == [
        "to lead: unacknowledged for 10min",
        "to manager: unacknowledged for 30min",
    ]
    await tickets.record_end(db, "watch", ticket, restarted.now, "well again")
    assert {(to, phase) for to, phase, _ in await restarted.escalate_at(32)} == {
        ("to-lead", "over"),
        ("to-manager", "over"),
    }
    assert await restarted.escalate_at(33) == []


async def test_acknowledged_alert_does_not_escalate(db: Database, tmp_path: Path) -> None:
    ticket = await open_ticket(db)
    chain = OnCallChain(db, tmp_path)
    await tickets.apply_act(db, "ann", ticket, TicketAct.ACK, "")
    assert await chain.escalate_at(60) == []
