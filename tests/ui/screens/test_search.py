"""Test the search screen, and that enter opens each result on the matching screen.

For any query, the fake session returns four results, starting with ticket T1, a report and audit row 17.
The report's run began on 2025-11-20 at 10:00. The full text of each result is "all of NAME".
"""

import pytest

from tests.ui import fakes
from tests.ui.driving import Driver, open_app
from tests.ui.fake_session import FakeSession

pytestmark = pytest.mark.thorough


async def search_for(ui: Driver, words: str) -> None:
    await ui.press("ctrl+f")
    await ui.type_text(words)
    await ui.press("enter")


@pytest.mark.parametrize(("row", "selector", "shown"), [(0, "#incidents", "T1"), (1, "#reports", "2025-11-20 10:00")])
async def test_enter_opens_the_result(row: int, selector: str, shown: str) -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await search_for(ui, "was killed")
        assert ui.session.list_calls("find") == [("was killed",)]
        assert "4 results" in ui.read_text("#found")
        assert "all of T1" in ui.read_text("#found-text")

        await ui.press(*["j"] * row, "enter")
        selected_row = next(line for line in ui.read_text(selector).splitlines() if "▸" in line)
        assert selected_row.find(shown) > 0

        await ui.press("escape")
        assert "4 results" in ui.read_text("#found")


async def test_result_without_its_own_screen_is_shown_inline() -> None:
    async with open_app() as ui:
        await search_for(ui, "kill")
        await ui.press("j", "j", "enter")  # the audit row
        assert ui.app.focused is not None
        assert ui.app.focused.id == "found-text"
        assert "all of 17" in ui.read_text("#found-text")

        await ui.press("escape", "escape")
        assert not ui.app.screen.query("#found")


async def test_empty_and_unavailable_search_are_reported() -> None:
    for session, message in (
        (FakeSession(found=()), "No results."),
        (FakeSession(unavailable="the disk is gone"), "the disk is gone"),
    ):
        async with open_app(session) as ui:
            await search_for(ui, "x")
            assert message in ui.read_text("#found")
            await ui.press("enter")  # This must not fail without a result.
