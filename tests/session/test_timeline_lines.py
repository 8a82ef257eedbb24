"""Test that the timeline reports each event of a fault promptly, in one short line.

`play` runs its steps on the simulator, where a number means seconds to wait, and returns one view per second.
"""

import re

import pytest

from tests.ui.playing import play


@pytest.mark.thorough
def test_kill_is_one_line_followed_by_its_effects() -> None:
    view = play(4, "kill tikv1", 26)[-1]
    reported = [event.text for event in view.timeline if event.t > view.latest_record.began]
    assert view.active
    assert reported[0] == "tikv1 exited with code 137"
    assert sorted(reported[1:3]) == ["clients stalled", "diagnosed: kill on tikv1"]
    # The rest are PD's reactions and the recovery of the clients.
    assert {text.split()[0] for text in reported[3:]} == {"PD", "PD:", "clients"}, reported
    assert max(map(len, reported)) <= 46, "each line must fit beside the faults pane at 120 columns"


@pytest.mark.longest
def test_long_injection_is_listed_once_from_its_start() -> None:
    """A crash loop takes several kills to inject. It still gets one line, which states its maximum duration."""
    views = play(4, "crash-loop tikv1", 30)
    for view in (view for view in views if view.latest_record is not None):
        assert sum(event.text.startswith("crash-loop on tikv1") for event in view.timeline) == 1
    assert any("for up to" in event.text for event in views[-1].timeline)


@pytest.mark.longest
def test_brief_recovery_does_not_duplicate_stall_event() -> None:
    for view in play(4, "crash-loop tikv1", 45):
        stalls = [each for each in view.impact.periods if each.type == "stalled"]
        assert sum(event.text == "clients stalled" for event in view.timeline) <= len(stalls)


@pytest.mark.thorough
def test_losing_the_pd_leader_is_one_event_and_explains_why_rawkv_continues() -> None:
    views = play("kill pd-leader", 20, "revert", 10)

    # The failover must not also be reported as "source pd unavailable".
    assert not [event.text for view in views for event in view.timeline if event.text.startswith("source ")]
    late_in_fault = views[18]
    assert "RawKV requests do not need TSO. RawKV clients are unaffected" in late_in_fault.diagnosis.text
    # While the killed member is down, the diagnosis never calls it the leader.
    assert not any("is the current PD leader" in view.diagnosis.text for view in views[:22] if view.diagnosis)


@pytest.mark.thorough
def test_late_detection_of_client_impact_is_noted_at_its_onset() -> None:
    """A slowdown takes seconds to confirm. Its line is dated at the onset and states the delay."""
    texts = [event.text for event in play("bandwidth tikv0", 20)[-1].timeline if event.text.startswith("clients")]
    assert re.fullmatch(r"clients \w+ \(detected \ds later\)", texts[0])
