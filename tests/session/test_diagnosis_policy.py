"""Test the order in which incidents are diagnosed, and when a streaming diagnosis may be interrupted."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from console.diagnose.pipeline import DiagnosedIncident
from console.model.diagnosis import Diagnosis, DiagnosisRun, DiagnosisStatus
from console.model.incident import Incident
from console.model.view import ComponentDetails
from console.session.diagnosis_policy import DiagnosisPolicy
from console.settings import DiagnoseSettings


class FakePipeline:
    def __init__(self, *diagnosed: DiagnosedIncident) -> None:
        self.diagnosed = diagnosed


class Diagnoser:
    """A fake diagnoser that notes its questions; `run` is the answer in progress."""

    def __init__(self, run: DiagnosisRun | None = None) -> None:
        self.run, self.asked = run, list[str]()

    @property
    def streaming(self) -> bool:
        return self.run is not None and self.run.status is DiagnosisStatus.STREAMING

    def answer_by_rules(self, diagnosed: DiagnosedIncident, note: str = "") -> None:
        self.asked.append(diagnosed.incident.id)

    def revise_answer(self, diagnosed: DiagnosedIncident) -> None:
        return


def build_diagnosed_incident(
    incident: str, component: str, over: float | None = None, severity: str = "warning"
) -> DiagnosedIncident:
    diagnosis = Diagnosis("pause", component, 0.9, "", (), "", severity=severity)
    return DiagnosedIncident(Incident(incident, 1.0, 1.0, (), (component,), over, cause_ended=over), diagnosis)


async def inspect_nothing(component: str) -> ComponentDetails:
    return ComponentDetails(component, "", ())


def create_policy(watch: FakePipeline, diagnoser: Diagnoser) -> DiagnosisPolicy:
    made: Any = DiagnosisPolicy(DiagnoseSettings(), watch, diagnoser, inspect_nothing, Path())  # type: ignore[arg-type] # mocks
    return made  # type: ignore[no-any-return] # it is one


@pytest.fixture(autouse=True)
def _no_key(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ANTHROPIC_API_KEY", raising=False)


@pytest.mark.parametrize(
    ("asked", "answered"),
    [("i1", ["i1"]), ("i3", ["i3"]), ("", ["i2"]), ("i9", [])],
)
def test_diagnose_defaults_to_newest_open_incident(asked: str, answered: list[str]) -> None:
    diagnoser = Diagnoser()
    watch = FakePipeline(
        build_diagnosed_incident("i1", "tikv1"),
        build_diagnosed_incident("i2", "tikv2"),
        build_diagnosed_incident("i3", "pd0", over=9.0),
    )
    said = create_policy(watch, diagnoser).diagnose_now(asked)
    assert diagnoser.asked == answered
    assert answered or "unknown incident i9 (available: i1, i2, i3)" in said


def test_new_incident_does_not_interrupt_streaming_diagnosis() -> None:
    writing = DiagnosisRun("i1", "a-model", DiagnosisStatus.STREAMING, 1.0)
    diagnoser = Diagnoser(writing)
    watch = FakePipeline(build_diagnosed_incident("i1", "tikv1"))
    asking = create_policy(watch, diagnoser)
    asking.diagnose_now("i1")
    diagnoser.asked.clear()
    watch.diagnosed += (build_diagnosed_incident("i2", "tikv2", severity="critical"),)
    assert asking.follow_incidents(10.0) == []
    assert diagnoser.asked == []
    diagnoser.run = DiagnosisRun("i1", "a-model", DiagnosisStatus.DONE, 1.0)
    assert [j.incident.id for j in asking.follow_incidents(11.0)] == ["i2"]
    assert diagnoser.asked == ["i2"]


def test_diagnosis_of_ended_incident_does_not_block_new_one() -> None:
    diagnoser = Diagnoser(DiagnosisRun("i1", "a-model", DiagnosisStatus.STREAMING, 1.0))
    watch = FakePipeline(build_diagnosed_incident("i1", "tikv1", over=5.0), build_diagnosed_incident("i2", "tikv2"))
    create_policy(watch, diagnoser).follow_incidents(10.0)
    assert diagnoser.asked == ["i2"]


def test_worst_open_incident_is_shown_and_then_the_next() -> None:
    """A newer incident, which is often a minor one, does not replace the most important on the screen."""
    diagnoser, watch = Diagnoser(), FakePipeline(build_diagnosed_incident("i1", "tikv1", severity="critical"))
    follows = create_policy(watch, diagnoser)
    assert [j.incident.id for j in follows.follow_incidents(10.0)] == ["i1"]
    diagnoser.run = DiagnosisRun("i1", "rules", DiagnosisStatus.DONE, 2.0)
    watch.diagnosed = (*watch.diagnosed, build_diagnosed_incident("i2", "pd0"))
    assert [j.incident.id for j in follows.follow_incidents(11.0)] == ["i2"]
    assert diagnoser.asked == ["i1"]
    watch.diagnosed = (build_diagnosed_incident("i1", "tikv1", over=12.0, severity="critical"), watch.diagnosed[1])
    assert follows.follow_incidents(13.0) == []
    assert diagnoser.asked == ["i1", "i2"]
