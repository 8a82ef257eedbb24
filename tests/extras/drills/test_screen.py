"""Test the drill screen: question, clock, hints, and a form that gives the answer as typed text would.

`w` opens the screen. The sample drill in `fakes.build_drilling()` has 214s left and one revealed hint.
"""

import pytest

from console.model.view import DrillEntry
from console.util.structs import replace
from tests.ui import fakes, screen_data
from tests.ui.driving import open_app


@pytest.mark.thorough
async def test_form_submits_answer() -> None:
    async with open_app(view=fakes.build_drilling()) as driver:
        await driver.press("w")
        assert "03:34 left" in driver.read_text("#drill")
        assert "Hint 1" in driver.read_text("#drill")

        # Fill in the fault type (by prefix), component, onset and evidence.
        for text in ("paus", "tikv1", "10 s", "it is silent; and paused"):
            await driver.press("enter")
            await driver.type_text(text)
            await driver.press("enter")
        assert "pause" in driver.read_text("#drill-form")

        # Skip the action field and submit. ";" separates fields, so the one in the evidence becomes ",".
        await driver.press("j", "enter")
        assert driver.session.list_calls("answer") == [("pause tikv1; since 10 s; evidence it is silent, and paused",)]

        # Ask for a hint, which the session API calls `next_chapter`.
        await driver.press("space")
        assert len(driver.session.list_calls("next_chapter")) == 1


@pytest.mark.thorough
async def test_footer_shows_hint_key() -> None:
    async with open_app(view=fakes.build_drilling()) as driver:
        assert "space hint" in driver.read_text("Footer")


@pytest.mark.thorough
async def test_ended_drill_shows_its_lesson() -> None:
    ended_sheet = replace(
        screen_data.DRILL_SHEET,
        points=80,
        parts=("kind: right", "hints: 1, 10 points each"),
        learned="Resume it.",
        ends=None,
    )
    async with open_app(view=replace(fakes.build_drilling(), drill=ended_sheet)) as driver:
        await driver.press("w")
        for expected in ("80 points", "kind: right", "Resume it."):
            assert expected in driver.read_text("#drill")
        assert "The drill has ended." in driver.read_text("#drill-form")


@pytest.mark.thorough
async def test_without_a_drill_the_screen_lists_them_and_enter_starts_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """A drill needs its own session, so the app records the choice and quits."""
    entries = (DrillEntry("frozen", "A store is silent", "basics", 80), DrillEntry("full", "Full", "basics"))
    async with open_app() as driver:
        chosen_on_quit: list[str] = []
        monkeypatch.setattr(driver.app, "_read_drills", lambda: entries)
        monkeypatch.setattr(driver.app.operator, "quit", lambda: chosen_on_quit.append(driver.app.chosen_drill))
        await driver.press("w")
        while "A store is silent" not in driver.read_text("#drill-form"):
            await driver.wait_until_idle()
        await driver.press("down", "enter")

        assert chosen_on_quit == ["full"]
