"""Counts the changes of a session, and lets others wait for one."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable


class ChangeCounter:
    """`version` rises with every change, `news` only with events."""

    def __init__(self) -> None:
        self.version = self.news = 0
        self._changed = asyncio.Event()
        self._has_news = asyncio.Event()

    def note_change(self, *, news: bool = True) -> None:
        """Count a change and wake everyone who waits for one."""
        self.version += 1
        self._changed.set()
        if news:
            self.news += 1
            self._has_news.set()

    async def wait_for_news(self, seconds: float) -> None:
        """Wait for the next event, at most `seconds` of real time."""
        self._has_news.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._has_news.wait()

    def wake_waiting(self) -> None:
        """Let `wait_until` check its condition again, although nothing has changed here."""
        self._changed.set()

    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait until a condition is true; return False if it is still false after `seconds` of real time."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not condition():
                    self._changed.clear()
                    await self._changed.wait()
        return condition()
