"""Test which incidents become tickets, and what is added to a ticket later.

`build_diagnosed_incident` returns a confirmed kill of tikv1 that begins at 100s and ends at `over`.
It is critical, and has two findings: "refuses connections" from the probe, and an exit from Docker. Its diagnosis is
"it was killed" with 90% confidence, and advises "start it".
`session` is a ticket writer on an empty database at 110s. Its `update_tickets` runs one pass and returns all tickets.
Unix time is session time plus `WALL_OFFSET`, so 110s is 1970-01-01 02:48:30 UTC.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from console.model.cluster import Cluster
from console.model.fault import Injection, Target
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.incidents.diagnosis import Diagnosis, DiagnosisRun, DiagnosisStatus
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.incidents.ticket import Ticket, TicketState, identify_cause
from console.model.injections.fault_record import FaultRecord, RecordedIncident
from console.model.session.session_events import DiagnosisDone, FaultRemoved, Injected, Noted, RunEnded, SessionEvent
from console.model.view import Mode
from console.model.vocabulary import FaultType, Symptom
from console.monitor.diagnose.llm.bundle import build_bundle
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.impact.measurement import ImpactLog
from console.reports.kpi import DOWN_SYMPTOMS, list_outages
from console.session.fault_records.impact import align_ended_incidents
from console.session.fault_records.tracker import FaultTracker
from console.session.history import ticket_writer
from console.session.history.ticket_writer import MIN_HEALTHY_S, TicketWriter
from console.session.history.tickets import Tickets
from console.session.resources import SessionResources
from console.storage import Database, tickets
from console.storage.leases import CONSOLE_LEASE
from console.util.host_identity import read_boot_clock, read_boot_id
from console.util.structs import replace
from tests.session.incidents import WALL_OFFSET, build_diagnosed_incident
from tests.ui.parts import build_cluster as build_healthy_cluster

KILL_INJECTION = Injection("x1", "lab", "kill", (Target("tikv1", "c", "n", "s"),))


@dataclass
class TicketSession:
    """The parts of a session that the ticket writer needs."""

    db: Database
    now: float = 110.0
    incidents: list[DiagnosedIncident] = field(default_factory=list)
    reported: list[SessionEvent] = field(default_factory=list)

    actor: Any = None

    def __post_init__(self) -> None:
        clock = SimpleNamespace(now=lambda: self.now, wall=lambda: WALL_OFFSET + self.now, speed=1.0)
        parts = cast(
            SessionResources,
            SimpleNamespace(
                db=self.db, database=self.db, clock=clock, project="lab", mode=Mode.LIVE, embedded=False,
                actor=self.actor, recording=None, pipeline=SimpleNamespace(cluster=build_healthy_cluster()),
            ),
        )  # fmt: skip
        self.ticket_book = Tickets(self.db, "lab/1", "ann")
        self.writer = TicketWriter(
            parts, self.ticket_book, lambda: self.incidents, self.find_record, self.reported.append
        )

    def find_record(self, injection: str) -> FaultRecord | None:
        tracker = FaultTracker(ImpactLog())
        tracker.update([replace(KILL_INJECTION, called=99.9)], self.incidents, None, build_healthy_cluster())
        return tracker.find_record(injection)

    async def update_tickets(self, *events: SessionEvent) -> tuple[Ticket, ...]:
        for event in events:
            self.writer.take(event)
        await self.writer.write_tickets()
        return await self.ticket_book.list_tickets()


@pytest.fixture
async def session(tmp_path: Path) -> AsyncIterator[TicketSession]:
    db = await Database.open_in(tmp_path)
    yield TicketSession(db)
    await db.close()


def test_cause_is_the_strongest_fact_in_any_order() -> None:
    incident = build_diagnosed_incident().incident
    reversed_incident = replace(incident, findings=incident.findings[::-1])
    assert identify_cause(incident) == ("tikv1", "exited")
    assert identify_cause(reversed_incident) == ("tikv1", "exited")


def build_finding(symptom: Symptom, **fields: Any) -> Finding:
    return Finding(DetectionSource.PROBE, symptom, "tikv1", onset=100.0, seen=100.0, text="text", **fields)


def replace_incident(diagnosed: DiagnosedIncident, **fields: Any) -> DiagnosedIncident:
    return replace(diagnosed, incident=replace(diagnosed.incident, **fields))


@pytest.mark.parametrize(
    ("first", "second", "symptom"),
    [
        (build_finding(Symptom.COMMIT_WAITS), build_finding(Symptom.EVICTED, fault=FaultType.EVICTION), "evicted"),
        (
            build_finding(Symptom.STOPPING, fault=FaultType.STOP),
            build_finding(Symptom.EXITED, fault=FaultType.STOP),
            "exited",
        ),
        (build_finding(Symptom.FALLEN), build_finding(Symptom.CPU_LIMITED, fault=FaultType.CPU), "throttled"),
        (build_finding(Symptom.FALLEN), build_finding(Symptom.DELAYED), "slow"),
        (build_finding(Symptom.HEARTBEAT_LATE), build_finding(Symptom.PD_LOST, is_strong=False), "pd-lost"),
        (build_finding(Symptom.REFUSED, is_left_over=True), build_finding(Symptom.FAR), "far"),
    ],
    ids=[
        "a reported cause beats a symptom",
        "the exit beats the shutdown before it",
        "a CPU limit is stored as throttled",
        "a delay is stored as slow",
        "a lost PD connection is more specific than a late heartbeat",
        "a leftover finding is ignored",
    ],
)
def test_ticket_cause_uses_stored_symptom_names(first: Finding, second: Finding, symptom: str) -> None:
    assert identify_cause(
        Incident("i1", began=100.0, opened=100.0, findings=(first, second), components=("tikv1",))
    ) == ("tikv1", symptom)


@pytest.mark.parametrize("is_fatal", [True, False])
async def test_a_memory_limit_counts_as_downtime_if_it_kills(session: TicketSession, is_fatal: bool) -> None:
    """While a lowered limit is the only symptom, the ticket waits, because the process may still be OOM-killed."""
    limit = build_finding(Symptom.MEMORY_LIMITED, fault=FaultType.MEMORY)
    oom_exit = build_finding(Symptom.EXITED, fault=FaultType.MEMORY)
    session.incidents = [replace_incident(build_diagnosed_incident(), findings=(limit,))]
    assert await session.update_tickets() == ()

    findings = (limit, oom_exit) if is_fatal else (limit,)
    session.incidents = [replace_incident(session.incidents[0], findings=findings, ended=109.0)]
    (ticket,) = await session.update_tickets()
    assert (ticket.symptom in DOWN_SYMPTOMS) is is_fatal


async def test_the_same_fault_before_the_recovery_reopens_its_ticket(session: TicketSession) -> None:
    """The first incident ends when the second begins, and a late finding of it does not close the ticket again."""
    session.incidents = [build_diagnosed_incident()]
    await session.update_tickets()
    first = build_diagnosed_incident(over=106.0)
    second = replace_incident(build_diagnosed_incident("i2"), began=106.0)
    late = replace_incident(first, findings=(*first.incident.findings, build_finding(Symptom.LEADERS_LEFT)))
    for earlier in (first, late):
        session.incidents = [earlier, second]
        (ticket,) = await session.update_tickets()
        assert ticket.is_open is True
        assert ticket.count == 2
        assert ticket.incidents == ("i1", "i2")


def build_unlocated_incident(id_: str, began: float, ended: float | None = None) -> DiagnosedIncident:
    stalled = Finding(DetectionSource.WORKLOAD, Symptom.STALLED, "", began, began, "no requests complete")
    unknown = Diagnosis(
        "unknown", "cluster", confidence=0.3, narrative="clients stall", hypotheses=(), action="", severity="critical"
    )
    return DiagnosedIncident(Incident(id_, began, began, (stalled,), (), ended, is_confirmed=True), unknown)


async def test_incidents_with_an_unknown_component_never_share_a_ticket(session: TicketSession) -> None:
    session.incidents = [
        build_unlocated_incident("i1", began=10.0, ended=30.0),
        build_unlocated_incident("i2", began=60.0, ended=90.0),
    ]
    tickets = await session.update_tickets()
    assert sorted(ticket.incidents for ticket in tickets) == [("i1",), ("i2",)]


async def test_ticket_waits_for_component_and_accepts_it_late(session: TicketSession) -> None:
    session.incidents = [build_unlocated_incident("i1", began=100.0)]
    assert await session.update_tickets() == ()

    # The wait for a component times out.
    session.now = 100.0 + ticket_writer.LOCATE_S
    (unlocated,) = await session.update_tickets()
    assert unlocated.component == "cluster"

    session.incidents = [build_diagnosed_incident()]
    (located,) = await session.update_tickets()
    assert located.id == unlocated.id
    assert located.component == "tikv1"
    assert located.symptom == "exited"


async def test_the_same_symptom_reopens_only_the_ticket_of_the_same_fault(session: TicketSession) -> None:
    for number, fault in enumerate(("kill", "memory", "kill")):
        began = 20.0 * number
        diagnosed = replace_incident(build_diagnosed_incident(f"i{number}", over=began + 10), began=began)
        session.incidents.append(replace(diagnosed, diagnosis=replace(diagnosed.diagnosis, fault=fault)))
    by_fault = {ticket.diagnosis["fault"]: ticket.incidents for ticket in await session.update_tickets()}
    assert by_fault == {"kill": ("i0", "i2"), "memory": ("i1",)}


async def test_ticket_timestamps_narrative_and_clears_action_when_over(session: TicketSession) -> None:
    diagnosed = build_diagnosed_incident()
    session.incidents = [diagnosed]
    (ticket,) = await session.update_tickets()
    assert ticket.narrative == "it was killed (As of 02:48:30 UTC.)"
    assert ticket.action == "start it"

    session.incidents = [
        replace(diagnosed, diagnosis=replace(diagnosed.diagnosis, narrative="It is back.", is_over=True))
    ]
    (ticket,) = await session.update_tickets()
    assert ticket.is_open is True
    assert ticket.narrative == "It is back."
    assert ticket.action == ""


async def test_minor_incident_gets_no_ticket(session: TicketSession) -> None:
    session.incidents = [
        build_diagnosed_incident("a", is_confirmed=False),
        build_diagnosed_incident("b", severity="info"),
        build_diagnosed_incident("c", is_confirmed=False, over=101.0),
    ]
    assert await session.update_tickets() == ()


async def test_incident_confirmed_without_event_gets_ticket(
    session: TicketSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No event wakes the writer, so it must poll. The test times out if no ticket appears."""
    monkeypatch.setattr(ticket_writer, "BEAT_S", 0.01)
    session.incidents = [build_diagnosed_incident(is_confirmed=False)]
    task = asyncio.create_task(session.writer.run())
    await asyncio.sleep(0.05)
    session.incidents = [build_diagnosed_incident()]
    async with asyncio.timeout(10):
        while not await session.ticket_book.list_tickets():  # noqa: ASYNC110 - a database reports no changes
            await asyncio.sleep(0.01)
    task.cancel()


async def test_ticket_follows_its_incident_until_it_ends(session: TicketSession) -> None:
    session.incidents = [build_diagnosed_incident()]
    (ticket,) = await session.update_tickets()
    assert ticket.state == TicketState.OPEN
    assert ticket.incidents[-1] == "i1"
    assert ticket.severity == "critical"
    assert ticket.began_wall == WALL_OFFSET + 100.0
    assert ticket.evidence[0] == "+0.0s probe: refuses connections"

    session.incidents = [build_diagnosed_incident(over=105.0)]
    (ticket,) = await session.update_tickets()
    assert ticket.state == TicketState.RESOLVED
    assert ticket.over_wall == WALL_OFFSET + 105.0


async def test_resolved_ticket_is_updated_when_the_client_impact_ends(session: TicketSession) -> None:
    ended = build_diagnosed_incident(over=105.0)
    for is_ongoing, narrative in ((True, "Clients are seeing high latency."), (False, "Clients saw high latency.")):
        period = ImpactPeriod(ImpactType.HIGH_LATENCY, Source.CLIENT, began=104.0, ended=109.0, is_ongoing=is_ongoing)
        diagnosis = replace(ended.diagnosis, narrative=narrative)
        session.incidents = [replace(ended, diagnosis=diagnosis, impact=replace(ended.impact, periods=(period,)))]
        (ticket,) = await session.update_tickets()

        assert ticket.narrative == narrative
        assert ticket.state == TicketState.RESOLVED
        assert ticket.count == 1


async def test_ticket_of_an_injected_fault_has_the_times_of_its_record(session: TicketSession) -> None:
    estimated = build_diagnosed_incident(over=105.0)
    for narrative in ("It was down for 7s.", "It was down for 8s."):
        shown = RecordedIncident(estimated.incident, replace(estimated.diagnosis, narrative=narrative))
        record = FaultRecord("kill tikv1", began=99.5, injections=(KILL_INJECTION,), incidents=(shown,), reverted=107.0)
        session.incidents = align_ended_incidents([estimated], [record])
        (ticket,) = await session.update_tickets()

        assert ticket.narrative == narrative
        assert ticket.count == 1
        assert ticket.over_wall - ticket.began_wall == 7.5  # from the injection at 99.5s to the revert at 107s


def test_incidents_that_share_a_fault_keep_their_own_times() -> None:
    diagnosed = [build_diagnosed_incident("i1", over=105.0), build_diagnosed_incident("i2", over=109.0)]
    shown = tuple(RecordedIncident(each.incident, each.diagnosis) for each in diagnosed)
    record = FaultRecord("kill tikv1", began=99.5, injections=(KILL_INJECTION,), incidents=shown, reverted=120.0)
    assert align_ended_incidents(diagnosed, [record]) == diagnosed


@pytest.mark.parametrize("fault_starts", [(99.5, 103.0), (103.0,)], ids=["two faults", "an older incident"])
def test_incident_with_another_cause_keeps_its_own_times(fault_starts: tuple[float, ...]) -> None:
    """An incident takes a fault's times only if it has just that fault, and did not open (at 100s) before it."""
    diagnosed = build_diagnosed_incident(over=105.0)
    shown = (RecordedIncident(diagnosed.incident, diagnosed.diagnosis),)
    records = [FaultRecord("kill tikv1", began, (KILL_INJECTION,), shown, reverted=120.0) for began in fault_starts]
    assert align_ended_incidents([diagnosed], records) == [diagnosed]


async def test_reworded_narrative_keeps_a_model_diagnosis(session: TicketSession) -> None:
    ended = build_diagnosed_incident(over=105.0)
    session.incidents = [ended]
    run = DiagnosisRun("i1", "model-x", DiagnosisStatus.DONE, started=106.0, diagnosis=ended.diagnosis)
    await session.update_tickets(DiagnosisDone(t=107.0, run=run))
    session.incidents = [replace(ended, diagnosis=replace(ended.diagnosis, narrative="It was down for 8s."))]
    (ticket,) = await session.update_tickets()

    assert ticket.diagnosis["author"] == "model-x"


async def test_ticket_names_the_injection_only_after_the_reveal(session: TicketSession) -> None:
    """The fault is revealed by its revert, so that a ticket cannot give away a drill."""
    session.incidents = [build_diagnosed_incident()]
    (ticket,) = await session.update_tickets(
        Injected(t=100.0, began=99.9, injection=KILL_INJECTION, shown=KILL_INJECTION)
    )
    assert ticket.injection == ""
    (ticket,) = await session.update_tickets(FaultRemoved(t=108.0, injection=KILL_INJECTION))
    assert ticket.injection == "kill on tikv1 (x1)"


async def test_ticket_is_not_blamed_on_a_later_fault(session: TicketSession) -> None:
    """The fault adds a symptom to the incident, which had already begun for another reason."""
    earlier = replace_incident(build_diagnosed_incident(), began=40.0, opened=41.0)
    session.incidents = [earlier]
    await session.update_tickets(Injected(t=100.0, began=99.9, injection=KILL_INJECTION, shown=KILL_INJECTION))
    (ticket,) = await session.update_tickets(FaultRemoved(t=108.0, injection=KILL_INJECTION))

    assert session.find_record("x1").has_incident(earlier.incident.id)
    assert ticket.injection == ""
    history = ticket, await tickets.list_entries(session.db, ticket.id)
    assert [outage.ticket for outage in list_outages([history], until=WALL_OFFSET + 200)] == [ticket.id]


async def test_diagnosis_and_run_that_precede_ticket_are_linked(session: TicketSession) -> None:
    run = DiagnosisRun(
        "i1", "model-x", DiagnosisStatus.DONE, started=100.5, diagnosis=build_diagnosed_incident().diagnosis
    )
    ended = cast(Any, SimpleNamespace(id="r1", began_wall=WALL_OFFSET, ended_wall=WALL_OFFSET + 109.0))
    session.now = 100.5
    session.incidents = [build_diagnosed_incident()]

    assert await session.update_tickets(DiagnosisDone(t=100.6, run=run)) == (), "a ticket waits 1.5s for all sources"

    session.now = 110.0
    (ticket,) = await session.update_tickets(RunEnded(t=110.0, run=ended))
    assert ticket.state == TicketState.DIAGNOSED
    assert ticket.diagnosis["author"] == "model-x"
    assert ticket.run == "r1"


async def test_unrequested_rule_diagnosis_is_not_stored_as_requested(session: TicketSession) -> None:
    """Only a model's or a requested diagnosis moves a ticket to DIAGNOSED."""
    session.incidents = [build_diagnosed_incident()]
    run = DiagnosisRun(
        "i1", "rules", DiagnosisStatus.DONE, started=100.5, diagnosis=build_diagnosed_incident().diagnosis
    )
    (ticket,) = await session.update_tickets(DiagnosisDone(t=100.6, run=run))
    assert ticket.state == TicketState.OPEN


async def test_open_tickets_of_a_dead_console_end_on_a_healthy_cluster(session: TicketSession) -> None:
    session.incidents = [build_diagnosed_incident()]
    await session.update_tickets()

    next_console = TicketSession(session.db, now=1000.0)  # has seen no incident for 1,000s
    (ticket,) = await next_console.update_tickets()

    assert ticket.is_open is False
    assert next_console.now > MIN_HEALTHY_S


async def test_running_console_ends_its_own_tickets(session: TicketSession) -> None:
    """The incident may not be visible from another console."""
    session.incidents = [build_diagnosed_incident()]
    await session.update_tickets()

    # A lease held by a live process shows that the first console is still running.
    live_pid = os.getppid()
    values = ("lab/1", CONSOLE_LEASE, "other", live_pid, read_boot_id(), read_boot_clock(), read_boot_clock() + 60)
    await session.db.execute("INSERT INTO leases VALUES (?, ?, ?, ?, ?, ?, ?)", values)

    other_console = TicketSession(session.db, now=1000.0, actor=SimpleNamespace(lab=SimpleNamespace(id="lab/1")))
    (ticket,) = await other_console.update_tickets()

    assert ticket.is_open is True


async def test_database_failure_is_reported_once_and_retried(session: TicketSession, tmp_path: Path) -> None:
    await session.db.close()
    session.incidents = [build_diagnosed_incident()]
    await session.writer.write_tickets()
    await session.writer.write_tickets()

    (note,) = session.reported
    assert isinstance(note, Noted)
    assert "failed to write tickets" in note.text

    reopened_db = await Database.open_in(tmp_path)
    later = TicketSession(reopened_db, incidents=session.incidents)
    assert len(await later.update_tickets()) == 1
    await reopened_db.close()


async def test_unexpected_error_is_reported_once_and_writer_continues(
    session: TicketSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    session.incidents = [build_diagnosed_incident()]
    with monkeypatch.context() as broken:
        broken.setattr(ticket_writer, "identify_cause", lambda _: 1 / 0)
        await session.writer.write_tickets()
        await session.writer.write_tickets()
    (note,) = session.reported

    assert isinstance(note, Noted)
    assert "ZeroDivisionError" in note.text
    assert len(await session.update_tickets()) == 1


async def test_diagnosis_gets_earlier_tickets_without_their_injections(session: TicketSession) -> None:
    session.incidents = [build_diagnosed_incident()]
    await session.update_tickets(
        Injected(t=100.0, began=99.9, injection=KILL_INJECTION, shown=KILL_INJECTION),
        FaultRemoved(t=108.0, injection=KILL_INJECTION),
    )
    session.incidents = [build_diagnosed_incident(over=105.0)]
    await session.update_tickets()

    # A later session sees the same failure, before and after it reopens the ticket.
    later_session = TicketSession(session.db, now=2000.0)
    history = await later_session.writer.describe_earlier_tickets(build_diagnosed_incident("i9"))

    assert history == (
        "tikv1 exited: seen 1 time, last 1970-01-01 02:48, lasted 5s the last time; diagnosed as kill 90%",
    )

    recurrence = replace_incident(build_diagnosed_incident("i9"), began=1990.0, opened=1990.0)
    later_session.incidents = [recurrence]
    await later_session.update_tickets()
    assert await later_session.writer.describe_earlier_tickets(recurrence) == (
        "tikv1 exited: occurrence 2 since 1970-01-01 02:48",
    )
    text = build_bundle(build_diagnosed_incident("i9").incident, Cluster(), (), history).text
    assert "EARLIER INCIDENTS LIKE IT" in text
    assert KILL_INJECTION.id not in text
