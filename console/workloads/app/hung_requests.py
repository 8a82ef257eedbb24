"""Keeps a few timed-out probes open, to measure how long the app lets a request hang."""

import asyncio
from collections.abc import Coroutine
from functools import partial
from typing import Any

from console.model.application import Period, ProbeResult
from console.monitor.impact.thresholds import MIN_HUNG_S
from console.monitor.observe.clock import Clock

MAX_HUNG_REQUESTS = 3  # each holds a connection or one of the `MAX_CHECKS` slots


class HungRequests:
    """Tracks requests that are still pending after their probe timed out.

    A pool without timeouts can look healthy while a server hangs: one request blocks forever, and the next ones open
    new connections. Closing the probe's connection would hide this, and many frameworks would then cancel the query.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._sent_at: dict[asyncio.Task[ProbeResult], float] = {}
        self._ended: list[Period] = []
        self._is_closed = False

    @property
    def oldest_age_s(self) -> float:
        """The age of the oldest pending request, or 0 if there is none."""
        now = self._clock.now()
        return now - min(self._sent_at.values(), default=now)

    def take_ended(self) -> list[Period]:
        """Return the hung requests that have got a response since the last call."""
        ended = self._ended
        self._ended = []
        return ended

    def _note_response(self, sent_at: float, task: asyncio.Task[ProbeResult]) -> None:
        period = Period(sent_at, self._clock.now())
        if not task.cancelled() and period.seconds >= MIN_HUNG_S:
            self._ended.append(period)

    async def send(self, request: Coroutine[Any, Any, ProbeResult]) -> ProbeResult:
        """Return the result of a request. If the caller times out, the request continues in the background."""
        sent_at = self._clock.now()
        task = asyncio.create_task(request)
        task.add_done_callback(partial(self._note_response, sent_at))
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            if self._is_closed or len(self._sent_at) >= MAX_HUNG_REQUESTS:
                task.cancel()
            else:
                self._sent_at[task] = sent_at
                task.add_done_callback(self._sent_at.pop)
            raise

    async def close(self) -> None:
        """Cancel the hung requests and stop tracking new ones."""
        self._is_closed = True
        tasks = list(self._sent_at)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
