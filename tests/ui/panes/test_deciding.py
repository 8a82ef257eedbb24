"""Test that conflicting hypotheses show their deciding test, and that `enter` runs it."""

import pytest

from console.model.incidents.diagnosis import Ambiguity
from console.model.view import View
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app


def build_contradicting_view() -> View:
    view = fakes.build_diagnosed()
    assert view.diagnosis is not None
    assert view.diagnosis.diagnosis is not None
    ambiguity = Ambiguity(
        between=("pause on tikv1", "partition on tikv1"),
        component="tikv1",
        test="does its own address answer a SYN?",
        probe="port",  # With a probe, the console can run the test itself.
    )
    found = replace(view.diagnosis.diagnosis, ambiguity=ambiguity)
    return replace(view, diagnosis=replace(view.diagnosis, diagnosis=found))


@pytest.mark.thorough
async def test_the_deciding_test_is_shown_and_enter_runs_it() -> None:
    async with open_app(size=(120, 40), view=build_contradicting_view()) as ui:
        await ui.press("5", "z")  # Zoom the diagnosis pane.
        text = ui.read_text("#diagnosis")
        for expected in ("pause on tikv1 or partition on tikv1?", "does its own address answer", "runs this"):
            assert expected in text

        await ui.press("enter")
        assert ui.session.list_calls("decide") == [()]
        assert "tikv1 is paused" in ui.notice  # the fake session's test result


@pytest.mark.thorough
async def test_decide_command_works_from_anywhere() -> None:
    async with open_app(size=(80, 24), view=build_contradicting_view()) as ui:
        await ui.run_command("decide")
        assert ui.session.list_calls("decide") == [()]
