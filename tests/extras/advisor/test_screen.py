"""Test the advisor UI: answers stream in, Esc cancels, and only Enter runs a proposed command.

The mock session always answers "pause on tikv1 ... tikv1 has been paused ...", and proposes two commands:
`details tikv1`, then `inject pause tikv1 60`.
"""

import asyncio

import pytest

from console.ui.overlays.preview import PreviewForm
from tests.ui import fakes
from tests.ui.driving import Driver, open_app
from tests.ui.fake_session import FakeSession


async def ask_question(driver: Driver, question: str) -> None:
    await driver.press("Q")  # opens the advisor
    await driver.type_text(question)
    await driver.press("enter")


@pytest.mark.thorough
async def test_enter_runs_a_proposed_command_through_its_preview() -> None:
    async with open_app(view=fakes.build_detected()) as driver:
        await ask_question(driver, "@review what is wrong?")
        assert driver.session.list_calls("ask") == [("what is wrong?", "review", "")]  # question, mode, ticket
        assert "tikv1 has been paused" in driver.read_text("#advice")
        assert ":inject pause tikv1 60" in driver.read_text("#proposals")
        assert driver.session.list_calls("inject") == []

        await driver.press("j", "enter")  # Choose the second proposal.
        assert driver.is_overlay(PreviewForm)
        assert driver.session.list_calls("inject") == []


@pytest.mark.thorough
async def test_esc_cancels_and_keeps_the_partial_answer() -> None:
    async with open_app(FakeSession(hold=asyncio.Event())) as driver:  # The answer stalls after its first chunk.
        await ask_question(driver, "what is wrong?")
        assert "writing…" in driver.read_text("#advice")

        await driver.press("escape")
        assert "canceled" in driver.read_text("#advice")
        assert "pause on tikv1" in driver.read_text("#advice")

        await driver.press("escape")
        assert not driver.app.screen.query("#advice")


@pytest.mark.thorough
async def test_question_belongs_to_the_selected_ticket() -> None:
    async with open_app(view=fakes.build_detected()) as driver:
        await driver.press("i")  # opens the incident list, with the sample ticket T3 selected
        await ask_question(driver, "has it happened before?")
        await ask_question(driver, "and when?")
        assert [ticket for _, _, ticket in driver.session.list_calls("ask")] == ["T3", "T3"]
