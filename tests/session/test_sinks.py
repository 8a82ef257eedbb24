"""Test that every sink receives all events of a session, even if another sink fails."""

import logging
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from console.model.experiment import Run, Status
from console.model.fault import Injection, InjectionState, Outcome, Refusal, Revert, Target
from console.model.incidents.diagnosis import DiagnosisRun, DiagnosisStatus
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.observation import LAB
from console.model.session.session_events import (
    DiagnosisDone,
    FaultRemoved,
    IncidentChange,
    IncidentChanged,
    Injected,
    Noted,
    Refused,
    RevertBegun,
    Reverted,
    RunEnded,
    SessionEvent,
)
from console.model.vocabulary import Symptom
from console.monitor.observe.record import read_record
from console.session.history.flight_recorder import Recording
from console.session.sinks import IncidentChanges, LogSink, RecordSink, Sinks
from console.util.structs import replace

TARGET = Target("tikv1", "c", "n", "s")
KILL_INJECTION = Injection("x1", "lab", "kill", (TARGET,), state=InjectionState.VERIFIED)
LATENCY_INJECTION = Injection("x2", "lab", "latency", (TARGET,), {"delay": 50.0}, state=InjectionState.VERIFIED)
KILL_REVERT = Revert("x1", "kill", "tikv1", Outcome.COMPLETE, "put back")
NOTE_EVENT = Noted(1.0, "console", "so it is", "info")


@dataclass
class ListeningSink:
    """A sink that keeps its events."""

    reported: list[SessionEvent] = field(default_factory=list)

    def take(self, event: SessionEvent) -> None:
        self.reported.append(event)


class BrokenSink:
    """A sink that fails at every event."""

    def take(self, event: SessionEvent) -> None:
        raise RuntimeError(f"cannot take {type(event).__name__}")


@pytest.fixture
def logged(caplog: pytest.LogCaptureFixture) -> Iterator[pytest.LogCaptureFixture]:
    caplog.set_level(logging.INFO, logger="console.session.sinks")
    return caplog  # type: ignore[return-value] # one value, as pytest hands it on


def test_failing_sink_does_not_stop_the_others(logged: pytest.LogCaptureFixture) -> None:
    before, after = ListeningSink(), ListeningSink()
    sinks = Sinks(before, BrokenSink())
    sinks.add_sink(after)
    for event in (NOTE_EVENT, Reverted(2.0, KILL_REVERT)):
        sinks.emit(event)

    assert before.reported == after.reported == [NOTE_EVENT, Reverted(2.0, KILL_REVERT)]
    (log_record,) = logged.records  # The failure is logged once, not for every event.
    assert "sink BrokenSink failed" in log_record.getMessage()
    assert log_record.exc_info is not None


def test_log_has_a_line_for_each_action(logged: pytest.LogCaptureFixture) -> None:
    run = DiagnosisRun("i1", "rules", DiagnosisStatus.DONE, started=1.0)
    ended = cast(Run, SimpleNamespace(id="r1", status=Status.CONFIRMED, rollback=Outcome.COMPLETE))
    events: list[SessionEvent] = [
        IncidentChanged(1.0, IncidentChange.OPENED, build_incident()),
        Injected(t=1.0, began=0.9, injection=KILL_INJECTION, shown=KILL_INJECTION),
        Refused(1.0, "kill", "tikv2", Refusal("BLAST_RADIUS", "one is enough")),
        RevertBegun(t=2.0, injections=[KILL_INJECTION], reason="duration expired"),
        RevertBegun(t=2.0, injections=[], reason="quit"),  # not logged: nothing to revert
        FaultRemoved(t=2.0, injection=KILL_INJECTION),  # not logged: `Reverted` has the result
        Reverted(3.0, KILL_REVERT),
        DiagnosisDone(t=3.0, run=run),
        RunEnded(t=4.0, run=ended),
        NOTE_EVENT,  # not logged: only informational
        replace(NOTE_EVENT, tone="bad"),
    ]
    for event in events:
        LogSink().take(event)

    assert [(r.levelname, r.getMessage()) for r in logged.records] == [
        ("INFO", "incident i1 opened: tikv1"),
        ("INFO", "injected x1: kill on tikv1"),
        ("INFO", "refused kill on tikv2: BLAST_RADIUS one is enough"),
        ("INFO", "reverting x1: duration expired"),
        ("INFO", "reverted x1: COMPLETE, put back"),
        ("INFO", "diagnosis of i1 by rules: done"),
        ("INFO", "run r1: HYPOTHESIS_CONFIRMED, rollback COMPLETE"),
        ("WARNING", "console: so it is"),
    ]


def test_record_has_each_action_with_its_time(tmp_path: Path) -> None:
    """An injection and a revert each get a row for their start and their end. Notes and `Reverted` results get none."""
    recording = Recording(tmp_path, "lab", {"started_at": "x"}, megabytes=1)
    sink = RecordSink(recording)
    for event in (
        # A fault is secret if the user is shown something other than what was injected.
        Injected(t=10.4, began=10.0, injection=LATENCY_INJECTION, shown=KILL_INJECTION),
        NOTE_EVENT,
        RevertBegun(t=20.0, injections=[LATENCY_INJECTION, KILL_INJECTION], reason="quit"),
        FaultRemoved(t=20.5, injection=LATENCY_INJECTION),
        Reverted(23.0, KILL_REVERT),
    ):
        sink.take(event)
    recording.close()
    rows = [(obs.t, obs.src, obs.kind, obs.data) for obs in read_record(recording.path).observations]
    latency: dict[str, Any] = {"kind": "latency", "target": "tikv1", "id": "x2", "params": {"delay": 50.0}}
    kill = {"kind": "kill", "target": "tikv1", "id": "x1"}

    assert rows == [
        (10.0, LAB, "inject", {**latency, "secret": True}),
        (10.4, LAB, "injected", latency),
        (20.0, LAB, "revert", latency),
        (20.0, LAB, "revert", kill),
        (20.5, LAB, "reverted", latency),
    ]


def build_incident(*seen: DetectionSource, ended: float | None = None) -> Incident:
    """Build an incident with one finding from each source in `seen`, or from the probe by default."""
    findings = tuple(
        Finding(v, Symptom.REFUSED, "tikv1", onset=1.0, seen=1.0, text="text") for v in seen or (DetectionSource.PROBE,)
    )
    return Incident("i1", began=1.0, opened=1.0, findings=findings, components=("tikv1",), ended=ended)


def test_incident_is_emitted_only_when_it_changes() -> None:
    changes = IncidentChanges()

    def list_changes(*incidents: Incident) -> list[IncidentChange]:
        return [c.change for c in changes.find_changes(5.0, incidents)]

    assert list_changes(build_incident()) == [IncidentChange.OPENED]
    assert list_changes(build_incident()) == []
    assert list_changes(build_incident(DetectionSource.PROBE, DetectionSource.PD)) == [IncidentChange.UPDATED]
    assert list_changes(build_incident(DetectionSource.PROBE, DetectionSource.PD, ended=9.0)) == [IncidentChange.OVER]
    assert list_changes(build_incident(DetectionSource.PROBE, DetectionSource.PD)) == [IncidentChange.REOPENED]


def test_incident_that_ended_unseen_is_emitted_as_ended() -> None:
    (change,) = IncidentChanges().find_changes(5.0, [build_incident(ended=4.0)])
    assert change.t == 5.0
    assert change.change == IncidentChange.OVER
    assert change.incident.id == "i1"
