"""Test the order in which incidents are diagnosed, and when a streaming diagnosis may be interrupted."""

from pathlib import Path
from typing import Any

import pytest

from console.model.incidents.diagnosis import Diagnosis, DiagnosisRun, DiagnosisStatus
from console.model.incidents.incident import Incident
from console.model.view import ComponentDetails
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.session.diagnosis.diagnosis_policy import DiagnosisPolicy
from console.settings import Settings


class FakePipeline:
    def __init__(self, *diagnosed: DiagnosedIncident) -> None:
        self.diagnosed = diagnosed


class FakeDiagnoser:
    """Records the incidents that it is asked to diagnose. `run` is the current diagnosis."""

    def __init__(self, run: DiagnosisRun | None = None) -> None:
        self.run = run
        self.diagnosed_ids = list[str]()

    @property
    def streaming(self) -> bool:
        return self.run is not None and self.run.status is DiagnosisStatus.STREAMING

    def answer_by_rules(self, diagnosed: DiagnosedIncident, note: str = "") -> None:
        self.diagnosed_ids.append(diagnosed.incident.id)

    def revise_answer(self, diagnosed: DiagnosedIncident) -> None:
        return


def build_diagnosed_incident(
    incident: str, component: str, ended: float | None = None, severity: str = "warning"
) -> DiagnosedIncident:
    diagnosis = Diagnosis("pause", component, confidence=0.9, narrative="", hypotheses=(), action="", severity=severity)
    return DiagnosedIncident(
        Incident(incident, began=1.0, opened=1.0, findings=(), components=(component,), ended=ended, cause_ended=ended),
        diagnosis,
    )


async def inspect_nothing(component: str) -> ComponentDetails:
    return ComponentDetails(component, "", ())


def create_policy(pipeline: FakePipeline, diagnoser: FakeDiagnoser) -> DiagnosisPolicy:
    policy: Any = DiagnosisPolicy(Settings(), pipeline, diagnoser, inspect_nothing, Path())  # type: ignore[arg-type] # mocks
    return policy  # type: ignore[no-any-return] # it is one


def poll_new_incident_ids(policy: DiagnosisPolicy, now: float) -> list[str]:
    """Let the policy diagnose what is due, and return the incidents that it considered for the first time."""
    return [diagnosed.incident.id for diagnosed in policy.follow_incidents(now)]


@pytest.fixture(autouse=True)
def _no_key(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without an API key, every diagnosis is rule-based."""
    monkeypatch.delenv("ANTHROPIC_API_KEY", raising=False)


THREE_INCIDENTS = (
    build_diagnosed_incident("i1", "tikv1"),
    build_diagnosed_incident("i2", "tikv2"),
    build_diagnosed_incident("i3", "pd0", ended=9.0),
)


@pytest.mark.parametrize(
    ("requested_id", "expected_ids"),
    [("i1", ["i1"]), ("i3", ["i3"]), ("", ["i2"])],
    ids=["older incident requested", "ended incident requested", "none requested"],
)
def test_diagnose_defaults_to_newest_open_incident(requested_id: str, expected_ids: list[str]) -> None:
    diagnoser = FakeDiagnoser()
    create_policy(FakePipeline(*THREE_INCIDENTS), diagnoser).diagnose_now(requested_id)
    assert diagnoser.diagnosed_ids == expected_ids


def test_unknown_incident_is_not_diagnosed() -> None:
    diagnoser = FakeDiagnoser()
    message = create_policy(FakePipeline(*THREE_INCIDENTS), diagnoser).diagnose_now("i9")
    assert diagnoser.diagnosed_ids == []
    assert "unknown incident i9 (available: i1, i2, i3)" in message


def test_new_incident_does_not_interrupt_streaming_diagnosis() -> None:
    streaming_run = DiagnosisRun("i1", "a-model", DiagnosisStatus.STREAMING, started=1.0)
    diagnoser = FakeDiagnoser(streaming_run)
    pipeline = FakePipeline(build_diagnosed_incident("i1", "tikv1"))
    policy = create_policy(pipeline, diagnoser)
    policy.diagnose_now("i1")
    diagnoser.diagnosed_ids.clear()

    # A critical incident opens while the first diagnosis is streaming.
    pipeline.diagnosed += (build_diagnosed_incident("i2", "tikv2", severity="critical"),)
    assert poll_new_incident_ids(policy, now=10.0) == []
    assert diagnoser.diagnosed_ids == []

    # The first diagnosis finishes.
    diagnoser.run = DiagnosisRun("i1", "a-model", DiagnosisStatus.DONE, started=1.0)
    assert poll_new_incident_ids(policy, now=11.0) == ["i2"]
    assert diagnoser.diagnosed_ids == ["i2"]


def test_diagnosis_of_ended_incident_does_not_block_new_one() -> None:
    diagnoser = FakeDiagnoser(DiagnosisRun("i1", "a-model", DiagnosisStatus.STREAMING, started=1.0))
    pipeline = FakePipeline(build_diagnosed_incident("i1", "tikv1", ended=5.0), build_diagnosed_incident("i2", "tikv2"))
    create_policy(pipeline, diagnoser).follow_incidents(10.0)
    assert diagnoser.diagnosed_ids == ["i2"]


def test_worst_open_incident_is_shown_and_then_the_next() -> None:
    """A newer incident, which is often a minor one, does not replace the most important on the screen."""
    diagnoser = FakeDiagnoser()
    pipeline = FakePipeline(build_diagnosed_incident("i1", "tikv1", severity="critical"))
    policy = create_policy(pipeline, diagnoser)
    assert poll_new_incident_ids(policy, now=10.0) == ["i1"]

    # A less severe incident opens.
    diagnoser.run = DiagnosisRun("i1", "rules", DiagnosisStatus.DONE, started=2.0)
    pipeline.diagnosed = (*pipeline.diagnosed, build_diagnosed_incident("i2", "pd0"))
    assert poll_new_incident_ids(policy, now=11.0) == ["i2"]
    assert diagnoser.diagnosed_ids == ["i1"]

    # The critical incident ends.
    pipeline.diagnosed = (
        build_diagnosed_incident("i1", "tikv1", ended=12.0, severity="critical"),
        pipeline.diagnosed[1],
    )
    assert poll_new_incident_ids(policy, now=13.0) == []
    assert diagnoser.diagnosed_ids == ["i1", "i2"]
