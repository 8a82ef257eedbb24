"""Test that closed screens and dialogs are freed. Each holds a view, with the history at the time it was open."""

import asyncio
import gc
from weakref import WeakSet

import pytest

from . import fakes
from .driving import open_app

MAX_COLLECTIONS = 50


@pytest.mark.thorough
@pytest.mark.parametrize("key", ["enter", "i", "t", "r", "L", "f", "colon", "question_mark"])
async def test_closed_widgets_are_freed(key: str) -> None:
    async with open_app(view=fakes.build_diagnosed()) as ui:
        dashboard = set(ui.app.screen.walk_children(with_self=True))
        await ui.press(key)
        opened = WeakSet(set(ui.app.screen.walk_children(with_self=True)) - dashboard)
        assert opened

        await ui.press("escape", key, "escape")  # Textual keeps the last closed widgets until the next layout.
        await ui.show(fakes.build_detected())
        for _ in range(MAX_COLLECTIONS):
            gc.collect()
            if not opened:
                break
            await asyncio.sleep(0.2)  # A pending timer refers to the screen that started it.
        assert list(opened) == []


@pytest.mark.thorough
async def test_rendered_lines_of_a_closed_dialog_are_freed() -> None:
    async with open_app() as ui:
        await ui.press("f")
        dialog = ui.overlay
        dialog.render_lines(dialog.size.region)
        assert dialog._styles_cache._cache

        await ui.press("escape")
        assert not dialog._styles_cache._cache
