"""Test the advisor UI: answers stream in, Esc cancels, and only Enter runs a proposed command."""

from __future__ import annotations

import asyncio

import pytest

from console.ui.overlays.preview import PreviewForm
from tests.ui import fakes
from tests.ui.driving import Driver, open_app
from tests.ui.fake_session import FakeSession


async def ask_question(d: Driver, words: str) -> None:
    await d.press("Q")
    await d.type_text(words)
    await d.press("enter")


@pytest.mark.thorough
async def test_enter_runs_a_proposed_command_through_its_preview() -> None:
    async with open_app(view=fakes.build_detected()) as d:
        await ask_question(d, "@review what is wrong?")
        assert d.session.list_calls("ask") == [("what is wrong?", "review", "")]
        assert "tikv1 has been paused" in d.read_text("#advice")
        assert ":inject pause tikv1 60" in d.read_text("#proposals")
        assert d.session.list_calls("inject") == []
        await d.press("j", "enter")
        assert d.is_overlay(PreviewForm)
        assert d.session.list_calls("inject") == []


async def test_esc_cancels_and_keeps_the_partial_answer() -> None:
    async with open_app(FakeSession(hold=asyncio.Event())) as d:
        await ask_question(d, "what is wrong?")
        assert "writing…" in d.read_text("#advice")
        await d.press("escape")
        assert "canceled" in d.read_text("#advice")
        assert "pause on tikv1" in d.read_text("#advice")
        await d.press("escape")
        assert not d.app.screen.query("#advice")


@pytest.mark.thorough
async def test_question_belongs_to_the_selected_ticket() -> None:
    async with open_app(view=fakes.build_detected()) as d:
        await d.press("i")
        await ask_question(d, "has it happened before?")
        await ask_question(d, "and when?")
        assert [ticket for _, _, ticket in d.session.list_calls("ask")] == ["T3", "T3"]
