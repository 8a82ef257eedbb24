"""Test the failure modes screen: showing evidence for the selected mode, and rerunning it with Enter."""

from __future__ import annotations

from tests.ui.driving import open_app


async def test_screen_lists_modes_with_evidence_and_trend() -> None:
    async with open_app() as d:
        await d.press("M")
        await d.press("j")
        assert "1 defended, 1 failed, 1 untested" in d.read_text("#trial")
        assert "diagnosed kill tikv0, expected pause tikv0" in d.read_text("#trial-text")
        await d.press("enter", "a")
        assert d.session.list_calls("trial") == [("store-paused",), ("all",)]
