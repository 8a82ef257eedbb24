"""Counts session changes and lets tasks wait for them."""

import asyncio
import contextlib
from collections.abc import Callable


class ChangeCounter:
    """Change counters for a session. `version` increases on every change, and `news` only on events."""

    def __init__(self) -> None:
        self.version = self.news = 0
        self._changed = asyncio.Event()
        self._has_news = asyncio.Event()

    def note_change(self, *, news: bool = True) -> None:
        """Record a change and wake the waiting tasks."""
        self.version += 1
        self._changed.set()
        if news:
            self.news += 1
            self._has_news.set()

    async def wait_for_news(self, seconds: float) -> None:
        """Wait for the next event, or for `seconds` of wall-clock time."""
        self._has_news.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._has_news.wait()

    def wake_waiting(self) -> None:
        """Make `wait_until` recheck its condition without recording a change."""
        self._changed.set()

    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait until a condition is true; return False if it is still false after `seconds` of real time."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not condition():
                    self._changed.clear()
                    await self._changed.wait()
        return condition()
