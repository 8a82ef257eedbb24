"""Test the search screen, and that enter opens each result on the matching screen.

For any query, the fake session returns four results, starting with ticket T1, a report and audit row 17.
"""

from __future__ import annotations

import pytest

from . import fakes
from .driving import Driver, open_app
from .fake_session import FakeSession

pytestmark = pytest.mark.thorough


async def search_for(d: Driver, words: str) -> None:
    await d.press("ctrl+f")
    await d.type_text(words)
    await d.press("enter")


@pytest.mark.parametrize(("row", "selector", "shown"), [(0, "#incidents", "T1"), (1, "#reports", "2025-11-20 10:00")])
async def test_enter_opens_the_result(row: int, selector: str, shown: str) -> None:
    async with open_app(view=fakes.build_detected()) as d:
        await search_for(d, "was killed")
        assert d.session.list_calls("find") == [("was killed",)]
        assert "4 results" in d.read_text("#found")
        assert "all of T1" in d.read_text("#found-text")
        await d.press(*["j"] * row, "enter")
        assert next(r for r in d.read_text(selector).splitlines() if "▸" in r).find(shown) > 0
        await d.press("escape")
        assert "4 results" in d.read_text("#found")


async def test_result_without_its_own_screen_is_shown_inline() -> None:
    async with open_app() as d:
        await search_for(d, "kill")
        await d.press("j", "j", "enter")
        assert d.app.focused is not None
        assert d.app.focused.id == "found-text"
        assert "all of 17" in d.read_text("#found-text")
        await d.press("escape", "escape")
        assert not d.app.screen.query("#found")


async def test_empty_and_unavailable_search_are_reported() -> None:
    for session, message in (
        (FakeSession(found=()), "No results."),
        (FakeSession(unavailable="the disk is gone"), "the disk is gone"),
    ):
        async with open_app(session) as d:
            await search_for(d, "x")
            assert message in d.read_text("#found")
            await d.press("enter")
