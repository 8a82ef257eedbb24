"""Test that a demo's captions state only what has happened: the moment of detection, and PD's view of the fault."""

from __future__ import annotations

from dataclasses import replace

from console.demo.captions import build_summary, describe_detection, describe_explanations
from console.model.fault_outcome import FaultOutcome
from console.model.view import Timer

LANE_TIMES = {"docker": 10.1, "probe": 10.4, "pd": 25.7, "workload": None}


def build_timer(reverted: float | None = None, **lanes: float | None) -> Timer:
    return Timer("kill tikv1", 10.0, 10.1, tuple({**LANE_TIMES, **lanes}.items()), reverted=reverted)


def test_the_moment_says_whether_pd_has_noticed() -> None:
    assert describe_detection(build_timer(pd=None)) == (
        "DETECTED after 0.1 s by the engine. PD has not noticed yet.",
        "0.1",
    )
    assert describe_detection(build_timer()).text.endswith("PD has not noticed yet."), "a sign in its data is no notice"
    assert describe_detection(replace(build_timer(), pd_noticed=29.0), "Look.").text == (
        "DETECTED after 0.1 s by the engine. PD noticed it after 19.0 s. Look."
    )


def test_the_moment_says_that_pd_cannot_notice_a_kind() -> None:
    caption = describe_detection(replace(build_timer(pd=None), pd_sees=False))
    assert caption.text == "DETECTED after 0.1 s by the engine. PD does not see this kind."


def test_the_last_caption_says_what_clients_suffered() -> None:
    outcome = FaultOutcome("kill tikv1", 0.1, 19.0, "clients stalled 12 s", True, False, False)
    assert build_summary(outcome, "kind ✓", "").text == (
        "kill tikv1: seen in 0.1 s, PD noticed after 19.0 s, clients stalled 12 s. Diagnosis: kind ✓."
    )


def test_an_explanation_that_changed_is_told() -> None:
    assert describe_explanations(["kill"]) == ""
    assert describe_explanations(["kill", "partition"]).startswith("The first explanation was kill.")
