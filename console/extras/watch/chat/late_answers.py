"""Late answers to a chat, which waits only three seconds: an answer that takes longer is delivered afterwards."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine

MAX_IMMEDIATE_S = 2.0


class LateAnswers:
    """The answers that are not finished yet. `max_immediate_s`: how long to wait before an answer is deferred."""

    def __init__(self, max_immediate_s: float = MAX_IMMEDIATE_S) -> None:
        self._max_immediate_s = max_immediate_s
        self._late_tasks: set[asyncio.Task[None]] = set()

    async def wait_or_defer(
        self, answer: Coroutine[None, None, str], deliver: Callable[[str], Awaitable[None]]
    ) -> str | None:
        """Return the answer, or None if it takes longer: then `deliver` is called with it."""
        work = asyncio.create_task(answer)
        done, _ = await asyncio.wait({work}, timeout=self._max_immediate_s)
        if done:
            return work.result()
        late = asyncio.create_task(_deliver_late(work, deliver))
        self._late_tasks.add(late)
        late.add_done_callback(self._late_tasks.discard)
        return None

    async def close(self) -> None:
        """Cancel the answers that are not finished."""
        for task in list(self._late_tasks):
            task.cancel()
        await asyncio.gather(*self._late_tasks, return_exceptions=True)


async def _deliver_late(work: asyncio.Task[str], deliver: Callable[[str], Awaitable[None]]) -> None:
    await deliver(await work)
