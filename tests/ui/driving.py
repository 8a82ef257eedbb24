"""Helpers for UI tests that start the app on a fake session, press keys, supply views and read the screen."""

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
from console.ui.app_options import DisplayOptions, HostServices
from console.ui.overlays.base import Overlay
from console.ui.screens.base import ConsoleScreen
from console.ui.widgets.bars import NoticeBar
from console.ui.widgets.board import Board

from .fake_session import FakeSession

SCREEN_SIZE = (120, 40)
MAX_PAUSES = 8  # the queues never drain if the app has exited or a test is blocking a handler
Selector = str | type[Board]  # a CSS selector or a widget class
_CHARACTERS = {
    "colon": ":", "slash": "/", "space": " ", "question_mark": "?", "enter": "\r", "tab": "\t", "minus": "-",
}  # fmt: skip


class Driver:
    """Controls an app under test.

    Get a driver from `open_app`. Use `press` and `type_text` for input and `show` to supply a new view, then assert on
    `screen_text`, `read_text` or the calls recorded by `session`.
    """

    def __init__(self, app: ConsoleApp, pilot: Pilot[int], session: FakeSession) -> None:
        self.app = app
        self.pilot = pilot
        self.session = session

    async def press(self, *keys: str) -> None:
        """Press the keys in order, waiting for each to be fully handled."""
        for key in keys:
            character = _CHARACTERS.get(key, key if len(key) == 1 else None)
            self.app.post_message(events.Key(key, character))
            await self._drain()
        await self.wait_until_idle()

    async def _drain(self) -> None:
        """Wait until all message queues stay empty for several event loop iterations."""
        quiet = 0
        while quiet < 5:
            await asyncio.sleep(0)
            quiet = 0 if self._has_messages() else quiet + 1

    def is_overlay(self, kind: type[Overlay]) -> bool:
        """Return whether the open dialog is an instance of `kind`."""
        return isinstance(self.overlay, kind)

    def is_screen(self, kind: type[ConsoleScreen]) -> bool:
        """Return whether the current screen is an instance of `kind`."""
        return isinstance(self.app.screen, kind)

    async def type_text(self, text: str) -> None:
        """Insert text into the focused input in one step, because simulating individual keys is slow."""
        line = self.app.focused
        assert isinstance(line, Input)
        line.insert_text_at_cursor(text)
        await self.wait_until_idle()

    async def run_command(self, command: str) -> None:
        """Open the `:` prompt, type the command and press enter."""
        await self.press("colon")
        await self.type_text(command)
        await self.press("enter")

    async def wait_until_idle(self) -> None:
        """Wait until no messages are queued. This takes several pauses, because each layout can post resize events."""
        await self.pilot.pause()
        for _ in range(MAX_PAUSES):
            await self.pilot.pause()
            if not self._has_messages() and not any(screen._layout_required for screen in self.app.screen_stack[-1:]):
                return

    def _has_messages(self) -> bool:
        return any(not pump._message_queue.empty() for pump in (self.app, *self.app._registry))

    async def show(self, view: View) -> None:
        """Set the session's view and wait for the app to display it."""
        self.session.set(view)
        self.app.tick()
        await self.wait_until_idle()

    @property
    def overlay(self) -> Any:
        """The open dialog."""
        return self.app.current.overlay

    @property
    def notice(self) -> str:
        """The notice above the key hints."""
        return self.app.current.query_one(NoticeBar).notice

    def read_text(self, selector: Selector = Board) -> str:
        """Return the text of the visible boards that match `selector`."""
        found = self.app.current.query(selector if isinstance(selector, str) else selector.__name__)
        return "\n".join(read_board(b) for b in found if isinstance(b, Board) and b.size.height)

    @property
    def screen_text(self) -> str:
        """The full screen as plain text, as a terminal would display it."""
        width, height = self.app.size
        strips = self.app.current._compositor.render_strips()
        return "\n".join(strip.text[:width] for strip in strips[:height])


def _skip_picture(compositor: Compositor, **_: object) -> None:
    """Skip rendering, because there is no terminal and `screen_text` renders on demand."""
    compositor._dirty_regions.clear()


@asynccontextmanager
async def open_app(
    session: FakeSession | None = None, *, size: tuple[int, int] = SCREEN_SIZE, view: View | None = None, **options: Any
) -> AsyncIterator[Driver]:
    """Start the app and yield its driver once it is connected and idle."""
    session = session or FakeSession()
    if view is not None:
        session.shown = view
    display, services = (
        group(**{name: options.pop(name) for name in group.__struct_fields__ if name in options})
        for group in (DisplayOptions, HostServices)
    )
    app = ConsoleApp(session, theme=options.pop("theme", "chaos"), display=display, services=services, **options)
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
                assert driver.screen_text  # check that the final screen renders


@asynccontextmanager
async def open_failing_app(session: FakeSession | None = None, **options: Any) -> AsyncIterator[Driver]:
    """Like `open_app`, but expect an error whose message contains "broke".

    The app survives such an error, but it is raised again on exit, which would fail a test that uses `open_app`.
    """
    with pytest.raises(Exception, match="broke") as raised:
        async with open_app(session, **options) as driver:
            yield driver
    assert not isinstance(raised.value, AssertionError)


def read_board(board: Board) -> str:
    """Return a board's text without styles."""
    return "\n".join("".join(text for text, _ in row) for row in board.rows_shown)
