"""Test the failure modes screen: showing evidence for the selected mode, and rerunning it with Enter."""

import pytest

from tests.ui.driving import open_app


@pytest.mark.thorough
async def test_screen_shows_evidence_and_reruns_trials() -> None:
    """The mock session has three modes. The second, store-paused, failed because it was misdiagnosed as a kill."""
    async with open_app() as driver:
        await driver.press("M")  # Open the screen.
        await driver.press("j")  # Select the second mode.
        assert "1 defended, 1 failed, 1 untested" in driver.read_text("#trial")
        assert "diagnosed kill tikv0, expected pause tikv0" in driver.read_text("#trial-text")

        await driver.press("enter", "a")  # Run the selected mode, then all modes.
        assert driver.session.list_calls("trial") == [("store-paused",), ("all",)]
