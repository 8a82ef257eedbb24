"""Test that an unacknowledged ticket escalates once to the next person on call, who also gets its resolution."""

import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

import pytest

from console.extras.watch.alerts.alert import Alert
from console.extras.watch.alerts.other_causes import Escalation
from console.extras.watch.alerts.outbox import Outbox
from console.extras.watch.alerts.register import AlertRegister
from console.extras.watch.alerts.router import AlertRouter
from console.model.incidents.ticket import TicketAct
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
    return await tickets.record_incident(db, "watch", snapshot)  # "watch" is the author in the ticket's history.


class SentAlert(NamedTuple):
    to: str
    phase: str
    title: str


class OnCallChain:
    """A lead who is alerted after ten minutes, and a manager after thirty."""

    def __init__(self, db: Database, home: Path) -> None:
        self.now = INCIDENT_START
        self.reported = list[SentAlert]()
        routes = [
            AlertRoute("lead", "to-lead", unacknowledged=10),
            AlertRoute("manager", "to-manager", unacknowledged=30),
        ]
        register = AlertRegister(home, "lab")

        def record_alert(to: str, alert: Alert) -> None:
            self.reported.append(SentAlert(to, alert.phase.value, alert.title))

        self.router = AlertRouter(routes, Outbox(home), record_alert, register)
        wall = lambda: self.now  # noqa: E731
        self.escalation = Escalation(db, "lab", "watch", routes, self.router, register, wall)

    async def escalate_at(self, minutes: float) -> list[SentAlert]:
        """Return the alerts that are sent `minutes` into the incident."""
        self.now = INCIDENT_START + minutes * 60
        self.reported = []
        await self.escalation.escalate_due()
        while self.router.outbox.list_alerts("lead") + self.router.outbox.list_alerts("manager"):
            await self.router.deliver_due()
        return self.reported


async def test_unacknowledged_alert_escalates(db: Database, tmp_path: Path) -> None:
    ticket = await open_ticket(db)
    chain = OnCallChain(db, tmp_path)

    # The lead is alerted once.
    assert await chain.escalate_at(minutes=9) == []
    (alert,) = await chain.escalate_at(minutes=11)
    assert alert == SentAlert(to="to-lead", phase="began", title=f"{ticket} not acknowledged for 10min: kill of tikv1")
    assert await chain.escalate_at(minutes=12) == []

    # A restarted watch continues with the manager.
    restarted = OnCallChain(db, tmp_path)
    assert await restarted.escalate_at(minutes=13) == []
    (alert,) = await restarted.escalate_at(minutes=31)
    assert alert.to == "to-manager"
    assert [entry.text for entry in await tickets.list_entries(db, ticket) if entry.what == "escalated"] == [
        "to lead: unacknowledged for 10min",
        "to manager: unacknowledged for 30min",
    ]

    # Both get the resolution once.
    await tickets.record_end(db, "watch", ticket, restarted.now, "well again")
    resolutions = await restarted.escalate_at(minutes=32)
    assert {(alert.to, alert.phase) for alert in resolutions} == {("to-lead", "over"), ("to-manager", "over")}
    assert await restarted.escalate_at(minutes=33) == []


async def test_acknowledged_alert_does_not_escalate(db: Database, tmp_path: Path) -> None:
    ticket = await open_ticket(db)
    chain = OnCallChain(db, tmp_path)
    await tickets.apply_act(db, "ann", ticket, TicketAct.ACK, "")
    assert await chain.escalate_at(minutes=60) == []
