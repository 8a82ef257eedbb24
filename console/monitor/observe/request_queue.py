"""Sends requests that are due at the same time one after another.

Simultaneous responses delay each other, and a separate timer for each request would cost more than the request.
"""

import asyncio
import heapq
from itertools import count
from typing import NamedTuple

MAX_WAIT_S = 0.01  # send the next request after this long, even without a response
MAX_DELAY_S = 0.125  # maximum queueing delay of a request
TIMER_STEP_S = 0.002  # uvloop timers have 1ms resolution, so shorter ones would busy-loop
TurnId = int  # identifies one turn, which is the right to send one request


class _Caller(NamedTuple):
    """A queued caller. Callers sort by due time, then by arrival."""

    due: float
    turn_id: TurnId
    granted: asyncio.Future[bool]  # True when its turn starts, False after `wake_all`


class RequestQueue:
    """Serializes requests. They overlap only if a response takes longer than `MAX_WAIT_S`."""

    def __init__(self) -> None:
        self._waiting: list[_Caller] = []  # a heap
        self._turn_ids = count(1)
        self._current_turn_id: TurnId | None = None  # None while no request is in progress
        self._timer: asyncio.TimerHandle | None = None

    async def wait_for_turn(self, due: float) -> TurnId | None:
        """Wait until event loop time `due`, and until no other request is in progress.

        Returns a turn ID that the caller must pass to `end_turn`, or None if `wake_all` was called.
        """
        turn_id = next(self._turn_ids)
        granted: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        heapq.heappush(self._waiting, _Caller(due, turn_id, granted))
        if self._current_turn_id is None and self._waiting[0].turn_id == turn_id:
            self._wake_next()
        try:
            return turn_id if await granted else None
        except asyncio.CancelledError:
            self.end_turn(turn_id)  # the turn may have begun at the same moment
            raise

    def end_turn(self, turn_id: TurnId) -> None:
        """End a turn, with or without a response, so that the next caller can begin."""
        if self._current_turn_id == turn_id:
            self._wake_next()

    def wake_all(self) -> None:
        waiters = self._waiting
        self._waiting = []
        for caller in waiters:
            if not caller.granted.done():
                caller.granted.set_result(False)

    def _wake_next(self) -> None:
        """Wake the most overdue caller, or set a timer for the next one."""
        loop = asyncio.get_running_loop()
        self._current_turn_id = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        while self._waiting and self._waiting[0].granted.done():
            heapq.heappop(self._waiting)
        if not self._waiting:
            return
        due, turn_id, granted = self._waiting[0]
        if due > loop.time() + TIMER_STEP_S:
            self._timer = loop.call_at(due, self._wake_next)
            return
        heapq.heappop(self._waiting)
        self._current_turn_id = turn_id
        self._timer = loop.call_at(min(loop.time() + MAX_WAIT_S, due + MAX_DELAY_S), self._wake_next)
        granted.set_result(True)
