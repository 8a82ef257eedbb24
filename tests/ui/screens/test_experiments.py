"""Test the experiments screen: list, preview, confirmation, live progress and read-only mode.

The e key opens the screen. It lists domain-n-1 (one store is killed), which is selected, and domain-n-2.
The "#course" pane describes the selected experiment or its run.
"""

import pytest

from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app


@pytest.mark.thorough
async def test_running_experiment_requires_second_enter() -> None:
    async with open_app(size=(120, 40)) as ui:
        await ui.press("e")
        text = ui.read_text("#experiments")
        assert "domain-n-1" in text
        assert "domain-n-2" in text
        assert "When any one store is killed" in ui.read_text("#course")

        await ui.press("enter")
        assert not ui.session.list_calls("run_experiment")
        assert "enter again runs domain-n-1" in ui.notice

        await ui.press("enter")
        assert ui.session.list_calls("run_experiment") == [("domain-n-1",)]


@pytest.mark.thorough
async def test_moving_the_cursor_cancels_the_confirmation() -> None:
    async with open_app(size=(120, 40)) as ui:
        await ui.press("e", "enter", "j", "enter")
        assert not ui.session.list_calls("run_experiment")
        await ui.press("enter")
        assert ui.session.list_calls("run_experiment") == [("domain-n-2",)]


@pytest.mark.thorough
async def test_read_only_cannot_run_experiment() -> None:
    async with open_app(size=(120, 40), view=fakes.build_read_only()) as ui:
        await ui.press("e", "enter", "enter")
        assert not ui.session.list_calls("run_experiment")
        assert "READ-ONLY" in ui.notice


@pytest.mark.thorough
async def test_ended_run_shows_its_result() -> None:
    """The sample run of domain-n-1 kept 96% of its throughput, but took 130s to recover."""
    async with open_app(size=(120, 40), view=fakes.build_ended_experiment()) as ui:
        await ui.press("e")
        text = ui.read_text("#course")
        for expected in ("kill on tikv1", "✖ recovery < 120s", " FAIL "):
            assert expected in text

        await ui.press("j")
        assert " FAIL " not in ui.read_text("#course"), "the verdict belongs to the previous experiment"


@pytest.mark.thorough
async def test_the_filter_and_the_kill_switch_work_here() -> None:
    async with open_app(size=(120, 40)) as ui:
        await ui.press("e", "slash")
        await ui.type_text("n-2")
        await ui.press("enter")
        assert "domain-n-1 " not in ui.read_text("#experiments")

        await ui.press("ctrl+r")
        assert ui.session.list_calls("revert_all")


@pytest.mark.thorough
async def test_leaving_the_screen_cancels_the_confirmation() -> None:
    """A leftover "enter again" notice would mislead, because enter does something else on the dashboard."""
    async with open_app(size=(120, 40)) as ui:
        await ui.press("e", "enter")
        assert "enter again runs" in ui.notice

        await ui.press("escape")
        assert "enter again" not in ui.notice


@pytest.mark.thorough
async def test_cursor_stays_visible_after_filter() -> None:
    async with open_app(size=(80, 12)) as ui:
        await ui.press("e", "slash", *"n-2", "enter", "escape")  # Apply a filter, then clear it.
        assert "▸domain-n-2" in ui.read_text("#experiments").replace("▸ ", "▸")


@pytest.mark.thorough
async def test_run_is_full_screen_with_chart_and_time_left() -> None:
    """The sample run has 22s left in its fault phase, so there is no rollback to confirm yet."""
    async with open_app(size=(80, 24), view=fakes.build_running_experiment()) as ui:
        await ui.press("e")
        assert "domain-n-2" not in ui.screen_text
        for text in ("fault 00:22 left", "Throughput", "BASELINE"):
            assert text in ui.screen_text

        await ui.press("enter", "escape")
        assert not ui.session.list_calls("confirm_rollback")
        assert "domain-n-2" in ui.screen_text


@pytest.mark.thorough
async def test_enter_confirms_the_rollback_of_a_run_that_has_ended() -> None:
    ended = fakes.build_ended_experiment()
    async with open_app(size=(80, 24), view=fakes.build_running_experiment()) as ui:
        await ui.press("e")
        await ui.show(replace(ended, experiment=replace(ended.experiment, awaits_confirmation=True)))
        assert "confirm rollback" not in ui.screen_text, "the sign-off is optional, so only the help lists it"

        await ui.press("enter")
        assert ui.session.list_calls("confirm_rollback") == [()]
