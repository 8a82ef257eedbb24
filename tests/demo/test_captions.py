"""Test that a demo's captions state only what has happened: the moment of detection, and PD's view of the fault."""

from __future__ import annotations

from dataclasses import replace

import pytest

from console.demo.captions import build_summary, describe_detection, describe_explanations
from console.diagnose.pipeline import JudgedIncident
from console.model.diagnosis import Diagnosis
from console.model.incident import Finding, Incident, Vantage
from console.model.view import Timer
from console.model.vocabulary import Symptom
from console.session.detection_timer import fill_lanes

LANE_TIMES = {"docker": 10.1, "probe": 10.4, "pd": 25.7, "workload": None}


def build_timer(reverted: float | None = None, **lanes: float | None) -> Timer:
    return Timer("kill tikv1", 10.0, 10.1, tuple({**LANE_TIMES, **lanes}.items()), reverted=reverted)


def build_pd_finding(symptom: Symptom, seen: float) -> Finding:
    return Finding(Vantage.PD, symptom, "tikv1", seen, seen, "text")


def test_the_moment_says_whether_pd_has_noticed() -> None:
    assert describe_detection(build_timer(pd=None)) == (
        "DETECTED after 0.1 s by the engine. PD has not noticed yet.",
        "0.1",
    )
    assert describe_detection(build_timer(), "Look.").text == (
        "DETECTED after 0.1 s by the engine. PD's own figures showed it 15.6 s later. Look."
    )
    assert describe_detection(build_timer(docker=None, probe=None)).text == "DETECTED after 15.7 s by PD's own figures."


def test_the_moment_says_that_pd_cannot_notice_a_kind() -> None:
    caption = describe_detection(replace(build_timer(pd=None), pd_sees=False))
    assert caption.text == "DETECTED after 0.1 s by the engine. PD does not see this kind."


@pytest.mark.parametrize(
    ("findings", "reverted", "believed"),
    [
        # PD's figures show the age of a heartbeat, while PD still calls the store Up
        (
            [(Symptom.HEARTBEAT_LATE, 25.7), (Symptom.DISCONNECTED, 29.0)],
            60.0,
            "PD reported the cluster as healthy for 19 s.",
        ),
        ([(Symptom.HEARTBEAT_LATE, 25.7)], 60.0, "PD reported the cluster as healthy until the end."),
        ([(Symptom.DISCONNECTED, 61.0)], 60.0, "PD reported the cluster as healthy until the end."),
    ],
)
def test_the_last_card_says_how_long_pd_called_it_well(
    findings: list[tuple[Symptom, float]], reverted: float, believed: str
) -> None:
    incident = Incident("i1", 10.0, 10.1, tuple(build_pd_finding(*f) for f in findings), ("tikv1",))
    judged = JudgedIncident(incident, Diagnosis("kill", "tikv1", 0.9, "", (), ""))
    noticed = fill_lanes(build_timer(reverted), judged).pd_noticed
    card = build_summary(replace(build_timer(reverted), pd_noticed=noticed), "kind ✓", "")
    assert card.text == (
        "kill tikv1: the engine 0.1 s, a probe 0.4 s, the clients never, PD's own figures 15.7 s. "
        f"{believed} Diagnosis: kind ✓."
    )


def test_an_explanation_that_changed_is_told() -> None:
    assert describe_explanations(["kill"]) == ""
    assert describe_explanations(["kill", "partition"]).startswith("The first explanation was kill.")
