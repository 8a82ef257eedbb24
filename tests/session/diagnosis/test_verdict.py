"""Test how a diagnosis is scored once the fault is revealed.

By default, the fault is a pause of tikv1 at 5s. Some fault types are correctly diagnosed as another type with the same
symptoms, which `find_answer_word` returns: corrupt packets are dropped, so they show as loss.
"""

import asyncio

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.cluster import Cluster
from console.model.fault import Injection, InjectionRequest, Target
from console.model.incidents.correct_diagnosis import find_answer_word
from console.model.incidents.diagnosis import Diagnosis, Hypothesis
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.vocabulary import Symptom
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.impact.measurement import ImpactLog
from console.session.diagnosis.verdict import score_diagnosis
from console.session.fault_records.events import describe_result
from console.session.fault_records.tracker import FaultTracker
from console.util.structs import replace
from tests.faults.fixtures import KINDS

INJECTED_AT = 5.0


def build_diagnosis(fault: str, onset: float | None = None) -> Diagnosis:
    return Diagnosis(fault, "tikv1", confidence=0.9, narrative="", hypotheses=(), action="", onset=onset)


@pytest.mark.parametrize("kind", KINDS)
def test_every_kind_can_be_diagnosed_correctly(kind: str) -> None:
    injections = [build_injection(kind)]
    correct = score_diagnosis(build_diagnosis(find_answer_word(kind)), injections, INJECTED_AT)
    unknown = score_diagnosis(build_diagnosis("unknown"), injections, INJECTED_AT)
    assert correct.is_kind_correct
    assert not unknown.is_kind_correct


@pytest.mark.parametrize(
    ("diagnosis", "kind", "marks", "description"),
    [
        (
            build_diagnosis("pause", onset=5.3),
            "pause",
            "type ✓ component ✓ onset 0.3s off",
            "pause on tikv1, as diagnosed",
        ),
        (
            build_diagnosis("loss"),
            "corrupt",
            "type ✓ (shows as loss) component ✓",
            "corrupt (shows as loss) on tikv1, as diagnosed",
        ),
        (build_diagnosis("loss"), "kill", "type ✗ component ✓", "kill on tikv1; not diagnosed correctly"),
    ],
    ids=["exact", "same symptoms", "wrong type"],
)
def test_score_formats_marks_and_description(diagnosis, kind, marks, description) -> None:
    score = score_diagnosis(diagnosis, [build_injection(kind)], INJECTED_AT)
    assert score.format_marks() == marks
    assert score.describe_outcome() == description


def build_injection(kind: str = "pause") -> Injection:
    return Injection(
        "x1", "lab", kind, (Target("tikv1", "c1", "lab-tikv1-1", "2026-11-20T12:00:00Z"),), called=INJECTED_AT
    )


def build_diagnosed_incident(
    fault: str, component: str | None = "tikv1", began: float = 5.2, seen: float = 6.5
) -> DiagnosedIncident:
    finding = Finding(DetectionSource.PROBE, Symptom.SILENT, component, began, seen, "silent")
    components = () if component is None else (component,)
    return DiagnosedIncident(
        Incident("i1", began, seen, (finding,), components),
        replace(build_diagnosis(fault, onset=began), hypotheses=(Hypothesis(fault, "tikv1", confidence=0.9),)),
    )


def score_injection(injection: Injection, diagnosed: list[DiagnosedIncident]) -> tuple[str, str]:
    """Return the result line and its tone."""
    tracker = FaultTracker(ImpactLog())
    tracker.update([injection], diagnosed, None, Cluster())
    return describe_result(tracker.latest_injected)


def test_result_uses_the_incident_on_the_target() -> None:
    unrelated = build_diagnosed_incident("kill", "tikv2")
    on_target = build_diagnosed_incident("pause", "tikv1", seen=INJECTED_AT + 1.5)
    line, tone = score_injection(build_injection("pause"), [unrelated, on_target])
    assert line == "detected in 1.5s, correctly diagnosed"
    assert tone == "good"


def test_misdiagnosis_is_a_warning() -> None:
    _, tone = score_injection(build_injection(), [build_diagnosed_incident("loss")])
    assert tone == "warn"


@pytest.mark.parametrize(
    "others",
    [[], [build_diagnosed_incident("kill", "tikv2")], [build_diagnosed_incident("pause", began=1.0, seen=2.0)]],
    ids=["no incident", "incident on another store", "incident before the injection"],
)
def test_missed_fault_is_reported(others: list[DiagnosedIncident]) -> None:
    line, tone = score_injection(build_injection(), others)
    assert line.startswith("missed: pause tikv1")
    assert tone == "warn"
    _, tone = score_injection(build_injection("duplicate"), others)
    assert tone == "info", "missing a fault that has no symptoms is not a warning"


def test_fault_injected_through_one_member_is_scored_for_pd() -> None:
    """Stopping the schedulers through pd1 affects all of PD, so "pd" is the correct component."""
    stopped = replace(
        build_injection("scheduling-stopped"), targets=(Target("pd1", "c1", "lab-pd1-1", "2026-11-20T12:00:00Z"),)
    )
    incident = build_diagnosed_incident("scheduling-stopped", "pd")
    incident = replace(incident, diagnosis=replace(incident.diagnosis, component="pd"))

    line, _ = score_injection(stopped, [incident])
    assert line.endswith("correctly diagnosed")

    # A kill affects only its target, so the same incident does not match it.
    line, _ = score_injection(replace(stopped, kind="kill"), [incident])
    assert line.startswith("missed")


@pytest.mark.parametrize(("seen", "result"), [(INJECTED_AT + 1.5, "detected in 1.5s"), (INJECTED_AT - 1.1, "missed")])
def test_onset_may_precede_injection_but_detection_may_not(seen: float, result: str) -> None:
    """An onset is an estimate and may be 3s early. A detection may be only 1s early, to allow for clock skew."""
    incident = build_diagnosed_incident("pause", began=INJECTED_AT - 1.8, seen=seen)
    line, _ = score_injection(build_injection(), [incident])
    assert line.startswith(result)


@pytest.mark.thorough
def test_overlapping_faults_score_diagnosis_against_its_own_fault() -> None:
    """The current diagnosis is about the pause, which is more severe than the newer CPU limit."""

    async def reveal_pause() -> str:
        async with open_virtual_session(seed=2, limit=2) as session:
            for kind, target in (("pause", "tikv1"), ("cpu", "pd1")):
                await asyncio.sleep(10)
                await session.operations.inject(InjectionRequest(kind, target))
            await asyncio.sleep(5)

            # Reverting the CPU limit does not score the diagnosis; reverting the pause does.
            await session.operations.revert(session.view().injections[1].id)
            assert session.diagnoser.run is not None
            assert session.diagnoser.run.score is None
            await session.operations.revert(session.view().injections[0].id)
            return session.diagnoser.run.score.format_marks()

    assert run_in_virtual_time(reveal_pause()).startswith("type ✓ component ✓")
