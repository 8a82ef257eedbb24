"""Test that faults injected by another process reach the recording, UI and event sinks.

Each test writes to `session.other_journal` as the other process would. `session.actor.refresh()` polls the journal.
"""

import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest import mock

import pytest

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.model.cluster import Cluster
from console.model.fault import Injection, InjectionEvent, InjectionState, Target
from console.model.observation import LAB, Observation
from console.model.session.session_events import Injected, RevertBegun, SessionEvent
from console.monitor.impact.measurement import ImpactLog
from console.monitor.observe.clock import Clock
from console.monitor.observe.record import read_record
from console.platforms.docker.lab import DockerLab
from console.session.diagnosis.diagnoser import Diagnoser
from console.session.fault_records.rendering import list_marks
from console.session.fault_records.tracker import FaultTracker
from console.session.history.flight_recorder import Recording
from console.session.operations import Operations
from console.session.resources import SessionResources
from console.session.sinks import RecordSink, Sinks
from console.storage import Database
from console.storage.journal import Journal
from console.util.structs import replace

LAB_ID = "engine/lab"
NOW = 100.0  # session clock


class StoppedClock(Clock):
    def now(self) -> float:
        return NOW


class EventSink:
    """A sink that keeps its events."""

    def __init__(self) -> None:
        self.events: list[SessionEvent] = []

    def take(self, event: SessionEvent) -> None:
        self.events.append(event)


@dataclass
class LocalSession:
    """The parts of a running session that are needed here, and the journal as another process has it open."""

    operations: Operations
    actor: Actor
    other_journal: Journal
    recording: Recording
    reported: EventSink
    tracker: FaultTracker

    def update_records(self) -> None:
        self.tracker.update(self.actor.injections, diagnosed=(), run=None, cluster=Cluster())

    def list_recorded(self) -> list[Observation]:
        self.recording.close()
        return list(read_record(self.recording.path).observations)


@pytest.fixture
async def session(tmp_path: Path) -> AsyncIterator[LocalSession]:
    own_db, other_db = [await Database.open_in(tmp_path) for _ in range(2)]
    lab = cast(DockerLab, SimpleNamespace(id=LAB_ID, platform="docker", own_platform=None))
    actor = Actor(lab, own_db, Policy("tester", "console a"), clock=lambda: NOW)
    recording = Recording(tmp_path / "records", "lab", {"started_at": "x"}, megabytes=1)
    reported = EventSink()
    tracker = FaultTracker(ImpactLog())
    components = SimpleNamespace(
        actor=actor,
        clock=StoppedClock(),
        pipeline=SimpleNamespace(cluster=Cluster(), evaluated=()),
    )
    operations = Operations(
        cast(SessionResources, components),
        tracker,
        Diagnoser(clock=lambda: NOW, changed=lambda: None, ended=lambda _: None),
        consistency=None,
        builtin_load=SimpleNamespace(listeners=[]),
        emit=Sinks(tracker, reported, RecordSink(recording)).emit,
        changed=lambda: None,
    )
    operations.list_faults()  # also subscribes to the actor's changes
    yield LocalSession(operations, actor, Journal(other_db, LAB_ID), recording, reported, tracker)
    await own_db.close()
    await other_db.close()


def build_injection(began_ago: float = 5.0, **more: Any) -> Injection:
    target = Target("tikv1", "c" * 64, "lab-tikv1-1", "2026-01-01T00:00:00Z")
    began = time.time() - began_ago
    return Injection(
        "x1", LAB_ID, "kill", (target,), undo={"container": "c"}, owner="console b", began_wall=began,
        expires_wall=began + 300, **more,
    )  # fmt: skip


async def test_foreign_injection_starts_the_timer_and_its_revert_stops_it(session: LocalSession) -> None:
    injection = build_injection(began_ago=3600.0, state=InjectionState.VERIFIED)
    await session.other_journal.begin(replace(injection, expires_wall=time.time() + 300))
    await session.actor.refresh()
    session.update_records()

    record = session.tracker.records[-1]
    assert record is not None
    assert record.title == "kill tikv1"
    assert record.before is True  # The fault is an hour old, and the session only 100s.
    assert record.running is True

    await session.other_journal.transition(injection, InjectionEvent.REVERT_BEGAN)
    await session.other_journal.transition(injection, InjectionEvent.RECOVERED)
    await session.actor.refresh()
    session.update_records()
    (record,) = session.tracker.records
    assert not record.running
    assert record.reverted == record.ended <= record.verified <= NOW


async def test_foreign_revert_is_dated_from_the_journal_without_its_verification(session: LocalSession) -> None:
    injection = build_injection(began_ago=30.0, state=InjectionState.VERIFIED)
    await session.other_journal.begin(injection)
    await session.actor.refresh()
    with mock.patch("console.storage.journal.time", SimpleNamespace(time=lambda: injection.began_wall + 18)):
        await session.other_journal.transition(injection, InjectionEvent.REVERT_BEGAN)
    with mock.patch("console.storage.journal.time", SimpleNamespace(time=lambda: injection.began_wall + 29)):
        await session.other_journal.transition(injection, InjectionEvent.RECOVERED)
    # NOW is 30s after the injection, so the revert began 12s ago and was verified 1s ago.
    session.operations._resources.clock.wall = lambda: injection.began_wall + 30
    await session.actor.refresh()
    session.update_records()

    (record,) = session.tracker.records
    assert record.reverted == pytest.approx(NOW - 12)
    assert record.verified == pytest.approx(NOW - 1)


async def test_foreign_injection_and_its_revert_are_in_the_flight_record(session: LocalSession) -> None:
    injection = build_injection(state=InjectionState.APPLIED)
    await session.other_journal.begin(injection)
    await session.actor.refresh()
    await session.other_journal.transition(injection, InjectionEvent.EFFECT_FOUND)
    await session.actor.refresh()

    # The watchdog reverts the fault. Polling twice must not duplicate any event.
    await session.other_journal.transition(
        injection, InjectionEvent.REVERT_BEGAN, "its console exited, so the watchdog reverts it"
    )
    await session.other_journal.transition(injection, InjectionEvent.RECOVERED, "put back")
    await session.actor.refresh()
    await session.actor.refresh()

    (begun,) = [e for e in session.reported.events if isinstance(e, RevertBegun)]
    assert begun.reason == "its console exited, so the watchdog reverts it"
    observations = session.list_recorded()
    # The recording has one row for the start of each action, and one for its completion.
    assert sorted((o.src, o.kind) for o in observations) == [
        (LAB, k) for k in ("inject", "injected", "revert", "reverted")
    ]
    assert {obs.data["id"] for obs in observations} == {"x1"}
    assert all(obs.data["kind"] == "kill" and obs.data["target"] == "tikv1" for obs in observations)


async def test_foreign_injection_is_dated_from_its_start(session: LocalSession) -> None:
    """The journal poll may discover the fault up to one interval later."""
    await session.other_journal.begin(build_injection(began_ago=5.0))
    await session.actor.refresh()
    (reported,) = [e for e in session.reported.events if isinstance(e, Injected)]
    assert reported.elsewhere
    assert reported.t == NOW
    assert reported.began < NOW - 4.9

    session.update_records()
    assert list_marks(session.tracker.records) == ((reported.began, "fault"),)


async def test_injection_ended_before_the_session_is_ignored(session: LocalSession) -> None:
    await session.other_journal.begin(build_injection(state=InjectionState.REVERTED))
    await session.actor.refresh()
    await session.actor.refresh()
    assert session.reported.events == []
    assert session.actor.injections == ()


CALL_EVENTS = (InjectionEvent.CALL_BEGAN, InjectionEvent.CALL_ANSWERED)


@pytest.mark.parametrize(
    ("kind", "events", "titles"),
    [
        ("restart", (*CALL_EVENTS, InjectionEvent.ENDED_ITSELF), ["restart tikv1"]),
        ("pause", (*CALL_EVENTS, InjectionEvent.REVERT_BEGAN, InjectionEvent.RECOVERED), ["pause tikv1"]),
        ("pause", (InjectionEvent.WITHDRAWN,), []),
    ],
    ids=["one-shot", "short", "never applied"],
)
async def test_injection_between_two_journal_reads_is_reported_once(
    session: LocalSession, kind, events, titles
) -> None:
    await session.actor.refresh()
    injection = replace(build_injection(began_ago=1.0), kind=kind)
    await session.other_journal.begin(injection)
    for event in events:
        injection = await session.other_journal.transition(injection, event)
    await session.actor.refresh()
    await session.actor.refresh()
    session.update_records()

    ended_records = [record for record in session.tracker.records if record.is_external and not record.running]
    injected_events = [event for event in session.reported.events if isinstance(event, Injected)]

    assert [record.title for record in ended_records] == titles
    assert len(injected_events) == len(titles)
    assert not session.actor.live


async def test_stuck_injection_is_still_live(session: LocalSession) -> None:
    """A revert after which the target does not recover is PARTIAL, and is not recorded as a revert."""
    injection = build_injection()
    await session.other_journal.begin(injection)
    await session.actor.refresh()
    await session.other_journal.transition(injection, InjectionEvent.NOT_RECOVERED, "its port stays silent")
    await session.actor.refresh()

    assert [i.state for i in session.actor.live] == [InjectionState.PARTIAL]
    assert [obs.kind for obs in session.list_recorded()] == ["inject", "injected"]
