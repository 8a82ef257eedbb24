"""Test that the timeline tells a fault in one short line for each event, as it happens."""

from __future__ import annotations

import re

import pytest

from console.impact.cluster_status import build_cluster_status
from tests.ui.playing import play


@pytest.mark.thorough
def test_a_death_is_one_line_and_its_effects_follow_while_the_fault_lasts() -> None:
    view = play(4, "kill tikv1", 26)[-1]
    reported = [event.text for event in view.timeline if event.t > view.latest_record.began]
    assert view.active
    assert reported[0] == "tikv1 exited with code 137"
    assert sorted(reported[1:3]) == ["clients stalled", "diagnosed: kill on tikv1"]
    assert {text.split()[0] for text in reported[3:]} == {"PD", "PD:", "clients"}, reported
    assert max(map(len, reported)) <= 46, "the room beside pane 3 at 120 columns"


@pytest.mark.thorough
def test_a_long_injection_has_its_line_from_its_beginning_and_has_it_once() -> None:
    views = play(4, "crash-loop tikv1", 30)
    for view in (view for view in views if view.latest_record is not None):
        assert sum(event.text.startswith("crash-loop on tikv1") for event in view.timeline) == 1
    assert any("for up to" in event.text for event in views[-1].timeline)


@pytest.mark.thorough
def test_a_stall_that_goes_on_after_a_short_return_is_one_stall() -> None:
    for view in play(4, "crash-loop tikv1", 45):
        stalls = [each for each in build_cluster_status(view).client_impact.periods if each.type == "stalled"]
        assert sum(event.text == "clients stalled" for event in view.timeline) <= len(stalls)


@pytest.mark.thorough
def test_losing_the_pd_leader_is_one_event_and_explains_why_rawkv_continues() -> None:
    views = play("kill pd-leader", 20, "revert", 10)
    assert not [event.text for view in views for event in view.timeline if event.text.startswith("source ")]
    assert "RawKV requests do not need TSO. RawKV clients are unaffected" in views[18].diagnosis.text
    assert not any("is the current PD leader" in view.diagnosis.text for view in views[:22] if view.diagnosis)


@pytest.mark.thorough
def test_late_detection_of_client_impact_is_noted_at_its_onset() -> None:
    texts = [event.text for event in play("loss tikv0", 20)[-1].timeline if event.text.startswith("clients")]
    assert re.fullmatch(r"clients \w+ \(detected \ds later\)", texts[0])
