"""Test the drill screen: question, clock, hints, and a form that gives the answer as typed text would."""

from __future__ import annotations

import pytest

from console.model.view import DrillEntry
from console.util.structs import replace
from tests.ui import fakes, screen_data
from tests.ui.driving import open_app


@pytest.mark.thorough
async def test_form_submits_answer() -> None:
    async with open_app(view=fakes.build_drilling()) as d:
        await d.press("w")
        assert "03:34 left" in d.read_text("#drill")
        assert "Hint 1" in d.read_text("#drill")
        for text in ("paus", "tikv1", "10 s", "it is silent; and paused"):
            await d.press("enter")
            await d.type_text(text)
            await d.press("enter")
        assert "pause" in d.read_text("#drill-form")
        await d.press("j", "enter")
        assert d.session.list_calls("answer") == [("pause tikv1; since 10 s; evidence it is silent, and paused",)]
        await d.press("space")
        assert len(d.session.list_calls("next_chapter")) == 1


async def test_footer_shows_hint_key() -> None:
    async with open_app(view=fakes.build_drilling()) as d:
        assert "space hint" in d.read_text("Footer")


async def test_ended_drill_shows_its_lesson() -> None:
    over = replace(
        screen_data.DRILL_SHEET,
        points=80,
        parts=("kind: right", "hints: 1, 10 points each"),
        learned="Resume it.",
        ends=None,
    )
    async with open_app(view=replace(fakes.build_drilling(), drill=over)) as d:
        await d.press("w")
        for said in ("80 points", "kind: right", "Resume it."):
            assert said in d.read_text("#drill")
        assert "The drill has ended." in d.read_text("#drill-form")


async def test_without_a_drill_the_screen_lists_them_and_enter_starts_one(monkeypatch: pytest.MonkeyPatch) -> None:
    entries = (DrillEntry("frozen", "A store is silent", "basics", 80), DrillEntry("full", "Full", "basics"))
    async with open_app() as d:
        closed: list[str] = []
        monkeypatch.setattr(d.app, "_read_drills", lambda: entries)
        monkeypatch.setattr(d.app.operator, "quit", lambda: closed.append(d.app.chosen_drill))
        await d.press("w")
        while "A store is silent" not in d.read_text("#drill-form"):
            await d.wait_until_idle()
        await d.press("down", "enter")
        assert closed == ["full"]
