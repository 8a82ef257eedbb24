"""Test that a demo's captions state only what has happened: the moment of detection, and PD's view of the fault."""

import pytest

from console.demo.captions import describe_detection, describe_diagnosis_change, summarize_demo
from console.model.consistency import Analysis, CheckState, Verdict
from console.model.injections.fault_record import FaultRecord
from console.monitor.impact.fault_outcome import FaultOutcome
from console.util.structs import replace

# When each source first showed a symptom of a fault that began at 10.0. The earliest is the console's detection.
DETECTION_TIMES = {"docker": 10.1, "probe": 10.4, "pd": 25.7, "workload": None}


def build_record(reverted: float | None = None, **lanes: float | None) -> FaultRecord:
    return FaultRecord("kill tikv1", began=10.0, lanes=tuple({**DETECTION_TIMES, **lanes}.items()), reverted=reverted)


def test_detection_caption_says_whether_pd_has_noticed() -> None:
    assert describe_detection(build_record(pd=None)) == (
        "The console detected the fault in 0.1s; PD, the control plane, has not noticed yet."
    )
    # PD's metrics show a symptom at 25.7, but only `pd_noticed` means that PD itself reported a problem.
    assert describe_detection(build_record(pd=25.7)).endswith("has not noticed yet.")
    assert describe_detection(replace(build_record(), pd_noticed=29.0)).endswith("control plane, took 19.0s.")


def test_detection_caption_says_when_fault_is_invisible_to_pd() -> None:
    assert describe_detection(replace(build_record(pd=None), pd_sees=False)).endswith("cannot see it.")


@pytest.mark.parametrize(
    ("check", "words"),
    [
        (None, "consistency not checked"),
        (CheckState("c"), "consistency not checked"),  # no verdict yet
        (CheckState("c", analysis=Analysis(Verdict.VALID)), "no data lost or corrupted"),
        (CheckState("c", analysis=Analysis(Verdict.VIOLATED)), "consistency violation found"),
        (
            CheckState("c", analysis=Analysis(Verdict.VIOLATED), was_stale=True),
            "the check caught the deliberate stale reads",
        ),
    ],
)
def test_final_caption_summarizes_client_impact_and_consistency(check: CheckState | None, words: str) -> None:
    outcome = FaultOutcome(
        "kill tikv1",
        detected_s=0.1,
        pd_noticed_s=19.0,
        clients="clients stalled 12s",
        is_injected=True,
        is_in_force=False,
        began_before_session=False,
    )
    assert summarize_demo(outcome, check) == f"Fault detected in 0.1s; clients stalled 12s; {words}."


def test_changed_diagnosis_is_reported() -> None:
    """The argument lists the successive diagnoses of one fault."""
    assert describe_diagnosis_change(["kill"]) == ""
    assert describe_diagnosis_change(["kill", "partition"]).startswith("The console first suspected kill,")
