"""Drive the app in tests: start it on a session, press keys, show it a view, and read the screen."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from unittest.mock import patch

import pytest
from textual import events
from textual._compositor import Compositor
from textual.pilot import Pilot
from textual.widgets import Input

from console.model.view import View
from console.ui.app import ConsoleApp
from console.ui.overlays.base import Overlay
from console.ui.screens.base import ConsoleScreen
from console.ui.widgets.bars import Footer
from console.ui.widgets.board import Board

from .fake_session import FakeSession

SCREEN_SIZE = (120, 40)
MAX_PAUSES = 8  # an app that has ended, or whose handler a test holds back, never empties its queues
Selector = str | type[Board]  # defined outside the driver, which has a method named `type`
_CHARACTERS = {
    "colon": ":", "slash": "/", "space": " ", "question_mark": "?", "enter": "\r", "tab": "\t", "minus": "-",
}  # fmt: skip


class Driver:
    """An app under test and its session."""

    def __init__(self, app: ConsoleApp, pilot: Pilot[int], session: FakeSession) -> None:
        self.app = app
        self.pilot = pilot
        self.session = session

    async def press(self, *keys: str) -> None:
        """Press keys, each after all effects of the one before it have been handled."""
        for key in keys:
            character = _CHARACTERS.get(key, key if len(key) == 1 else None)
            self.app.post_message(events.Key(key, character))
            await self._drain()
        await self.wait_until_idle()

    async def _drain(self) -> None:
        """Wait until every message queue has been empty for a few turns of the event loop."""
        quiet = 0
        while quiet < 5:
            await asyncio.sleep(0)
            quiet = 0 if self._has_messages() else quiet + 1

    def is_overlay(self, kind: type[Overlay]) -> bool:
        """Return whether the open dialog is of this kind."""
        return isinstance(self.overlay, kind)

    def is_screen(self, kind: type[ConsoleScreen]) -> bool:
        """Return whether the current screen is of this kind."""
        return isinstance(self.app.screen, kind)

    async def type_text(self, text: str) -> None:
        """Type into the focused input line, as one paste because single keys are slow to simulate."""
        line = self.app.focused
        assert isinstance(line, Input)
        line.insert_text_at_cursor(text)
        await self.wait_until_idle()

    async def wait_until_idle(self) -> None:
        """Wait until no message is queued. A pause ends with a layout, whose new sizes are messages again."""
        await self.pilot.pause()
        for _ in range(MAX_PAUSES):
            await self.pilot.pause()
            if not self._has_messages() and not any(screen._layout_required for screen in self.app.screen_stack[-1:]):
                return

    def _has_messages(self) -> bool:
        return any(not pump._message_queue.empty() for pump in (self.app, *self.app._registry))

    async def show(self, view: View) -> None:
        """Let a new view arrive."""
        self.session.set(view)
        self.app.tick()
        await self.wait_until_idle()

    @property
    def overlay(self) -> Any:
        """The open dialog."""
        return self.app.current.overlay

    @property
    def notice(self) -> str:
        """The notice in the place of the keys."""
        return self.app.current.query_one(Footer).notice

    def read_text(self, selector: Selector = Board) -> str:
        """Return the text on these boards."""
        found = self.app.current.query(selector if isinstance(selector, str) else selector.__name__)
        return "\n".join(read_board(b) for b in found if isinstance(b, Board) and b.size.height)

    @property
    def screen_text(self) -> str:
        """The whole screen as the terminal would show it, line by line."""
        width, height = self.app.size
        strips = self.app.current._compositor.render_strips()
        return "\n".join(strip.text[:width] for strip in strips[:height])


def _skip_picture(compositor: Compositor, **_: object) -> None:
    """Draw nothing: there is no terminal, and `screen_text` draws the screen when a test looks at it."""
    compositor._dirty_regions.clear()


@asynccontextmanager
async def open_app(
    session: FakeSession | None = None, *, size: tuple[int, int] = SCREEN_SIZE, view: View | None = None, **options: Any
) -> AsyncIterator[Driver]:
    """Yield the driver of a running app that is connected and drawn."""
    session = session or FakeSession()
    if view is not None:
        session.shown = view
    app = ConsoleApp(session, theme=options.pop("theme", "chaos"), **options)
    with patch.object(Compositor, "render_update", _skip_picture):
        async with app.run_test(size=size) as pilot:
            driver = Driver(app, pilot, session)
            for _ in range(50):
                await pilot.pause()
                if app.connected:
                    break
            await driver.wait_until_idle()
            yield driver
            if app.is_running:
                assert driver.screen_text  # whatever a test leaves on the screen can be drawn


@asynccontextmanager
async def open_failing_app(session: FakeSession | None = None, **options: Any) -> AsyncIterator[Driver]:
    """Yield an app in which something "broke". The app outlives that error, but every other test would fail of it."""
    with pytest.raises(Exception, match="broke") as raised:
        async with open_app(session, **options) as driver:
            yield driver
    assert not isinstance(raised.value, AssertionError)


def read_board(board: Board) -> str:
    """Return the text on a widget, without styles."""
    return "\n".join("".join(text for text, _ in row) for row in board.rows_shown)
