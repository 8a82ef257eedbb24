"""The pace of requests: how often each poll is sent, and how many processes share the console's time.

`PERIODS` has a line for each poll, by poll rate. A few processes are asked as it says. Beyond that the total number of
requests per second stays the same, so that a large cluster costs the console little more than a small one. A process
that does not answer well is asked as if it were alone; if there are many of them, the console itself may be short of
time, so they share the limit too.
"""

from __future__ import annotations

import asyncio
import heapq
import math
import random
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from enum import Enum, auto
from itertools import count
from typing import Any, NamedTuple

from console.util.own_process import BEAT_S

from .clock import Clock

# A queue for requests that are due together, which are sent one after the other.
# Simultaneous answers delay each other, and a separate wake-up for each request would cost more than the request.

MAX_WAIT_S = 0.01  # after this time the next request is sent, even if the last one is not answered
MAX_DELAY_S = 0.125  # of a request, however many unanswered ones are before it
TIMER_STEP_S = 0.002  # uvloop counts in milliseconds: a timer for less would be set again and again without a pause
Turn = int


class _Caller(NamedTuple):
    """A caller that waits for its turn. Callers are ordered by when they are due, and then by their arrival."""

    due: float
    turn: Turn
    called: asyncio.Future[bool]  # True for its own turn, False if everybody is woken


class RequestQueue:
    """The waiting callers. One request is in progress at a time, or more if answers take longer than `MAX_WAIT_S`."""

    def __init__(self) -> None:
        self._waiting: list[_Caller] = []  # a heap
        self._numbers = count(1)
        self._asking: Turn = 0  # the turn in progress that others wait for; 0: none
        self._timer: asyncio.TimerHandle | None = None

    async def wait_for_turn(self, due: float) -> Turn | None:
        """Wait until `due`, a time of the event loop, and until no other request is in progress.

        Returns a turn, which the caller must end with `end_turn`, or None if everybody was woken.
        """
        number = next(self._numbers)
        turn: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        heapq.heappush(self._waiting, _Caller(due, number, turn))
        if not self._asking and self._waiting[0].turn == number:
            self._wake_next()
        try:
            return number if await turn else None
        except asyncio.CancelledError:
            self.end_turn(number)  # the turn may have begun at the same moment
            raise

    def end_turn(self, turn: Turn) -> None:
        """End a turn, with or without a response, so that the next caller can begin."""
        if self._asking == turn:
            self._wake_next()

    def wake_all(self) -> None:
        """Wake every waiting caller."""
        waiters = self._waiting
        self._waiting = []
        for caller in waiters:
            if not caller.called.done():
                caller.called.set_result(False)

    def _wake_next(self) -> None:
        """Wake the caller that is due longest, or set a timer for the next one."""
        loop = asyncio.get_running_loop()
        self._asking = 0
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        while self._waiting and self._waiting[0].called.done():
            heapq.heappop(self._waiting)
        if not self._waiting:
            return
        due, turn, called = self._waiting[0]
        if due > loop.time() + TIMER_STEP_S:
            self._timer = loop.call_at(due, self._wake_next)
            return
        heapq.heappop(self._waiting)
        self._asking = turn
        self._timer = loop.call_at(min(loop.time() + MAX_WAIT_S, due + MAX_DELAY_S), self._wake_next)
        called.set_result(True)


FULL_PACE_PROCESSES = 24  # so many processes at most are each asked as `PERIODS` says
SLOW_ANSWER_MS = 50.0  # a response from the same host or network takes a few milliseconds
MIN_SLOWDOWN = 3.0  # a slow answer takes so many times the usual time of its process
BASELINE_ANSWERS = 40  # the usual time is averaged over so many answers
QUEUED_ANSWER_S = 0.25  # answers that waited for a page of metrics arrive within this time after it
CALM_AFTER_ANSWERS = 100  # expected answers in a row, from all processes together, after which there is no news

# Answers of each process before the first calm, twelve seconds of them: a slow one is known only beside usual ones.
LEARNING_ANSWERS = 120


class PollRate(Enum):
    """How much there is to see. The first missing or slow answer brings back `FULL` for every poll."""

    FULL = auto()  # something happens, or happened a moment ago
    STEADY = auto()  # a process does not answer well, and that is no news any more
    CALM = auto()  # all processes have answered well for a while
    IDLE = auto()  # all is calm, and the operator is idle


class Poll(Enum):
    """The requests that are repeated."""

    PUBLISHED_PORT = auto()  # of a process that answers at its own address too: while all is calm, the two alternate
    ONLY_PORT = auto()  # the published port of a process that cannot be reached at its own address
    OWN_ADDRESS = auto()
    STORE_METRICS = auto()
    SQL_METRICS = auto()  # of a TiDB server while any has clients, often enough to time an outage
    PD_MEMBER = auto()  # what a PD member knows by itself: its leader and its etcd
    PD_STORES = auto()  # stores, members and their health; in polls, as the settings define them
    PD_DETAILS = auto()  # region checks, operators and configuration; in polls
    INSTANCES = auto()
    STATISTICS = auto()
    TICK = auto()  # to the console itself: how late its event loop is


class Periods(NamedTuple):
    """The seconds between two requests, by poll rate."""

    full: float
    steady: float
    calm: float
    idle: float


PERIODS: dict[Poll, Periods] = {
    Poll.PUBLISHED_PORT: Periods(0.25, 0.5, 1.0, 2.0),
    Poll.ONLY_PORT: Periods(0.25, 0.25, 0.25, 0.5),
    Poll.OWN_ADDRESS: Periods(0.5, 1.0, 1.0, 2.0),
    Poll.STORE_METRICS: Periods(5.0, 5.0, 5.0, 10.0),
    Poll.SQL_METRICS: Periods(1.0, 1.0, 1.0, 2.0),
    Poll.PD_MEMBER: Periods(0.5, 1.0, 2.0, 4.0),
    Poll.PD_STORES: Periods(1, 1, 2, 4),
    Poll.PD_DETAILS: Periods(2.5, 2.5, 2.5, 5),
    Poll.INSTANCES: Periods(2.0, 2.0, 4.0, 8.0),
    Poll.STATISTICS: Periods(2.0, 2.0, 4.0, 8.0),
    Poll.TICK: Periods(0.25, 0.25, 0.25, 0.5),
}


class Pace:
    """The pace that a group of processes shares.

    Args:
        number: Returns how many they are at the moment.
        is_crowded: Returns whether the cluster is so large that each list of its stores delays other answers. Only a
            missing answer is news then.
    """

    def __init__(self, number: Callable[[], int], is_crowded: Callable[[], bool] = lambda: False) -> None:
        self._number = number
        self._is_crowded = is_crowded
        self._unhealthy: set[str] = set()
        self._answers = 0
        self._expected = 0  # answers in a row that were as good or as bad as before
        self._baseline_ms: dict[
            str, tuple[float, int]
        ] = {}  # moving average of each process's responses, and their number
        self._turns = RequestQueue()
        self._operator_idle = False
        self.last_statement_at = -math.inf  # session time at which any TiDB server last showed a client's statement
        self._delayed_until: dict[str, float] = {}  # monotonic, by process

    async def repeat(
        self, clock: Clock, period_s: Callable[[], float], once: Callable[[], Awaitable[None]], offset_s: float = 0.0
    ) -> None:
        """Call `once` for ever, as `supervised_source.repeat_every` does, but never at the same moment as others:
        simultaneous answers delay each other.
        """
        turn = None
        while True:
            began = clock.now()
            try:
                await once()
            finally:
                if turn is not None:
                    self._turns.end_turn(turn)
                    turn = None
            while turn is None:
                due = clock.get_next_due(began, period_s(), offset_s * (2 if self.poll_rate is PollRate.IDLE else 1))
                turn = await self._turns.wait_for_turn(
                    asyncio.get_running_loop().time() + clock.to_real_seconds(due - clock.now())
                )

    def note_response(self, name: str, response: Mapping[str, Any]) -> None:
        """Record the last response of a process, in the form of the flight record."""
        self._answers += 1
        is_well = response.get("status") == 200
        was_well = name not in self._unhealthy
        if is_well:
            self._unhealthy.discard(name)
        else:
            self._unhealthy.add(name)
        if is_well != was_well or (is_well and self._is_slow(name, float(response.get("rtt_ms", 0.0)))):
            self.resume_full_pace()
        else:
            self._expected += 1

    @contextmanager
    def expect_delay(self, name: str) -> Iterator[None]:
        """Take slow answers of a process for no news while the console keeps it busy; missing ones still are.

        TiKV's status port has one thread, which needs 100 ms and more for the page of metrics.
        """
        self._delayed_until[name] = math.inf
        try:
            yield
        finally:
            self._delayed_until[name] = time.monotonic() + QUEUED_ANSWER_S

    def _is_slow(self, name: str, rtt_ms: float) -> bool:
        """Return whether a response is slow, also for its process: on a busy machine all are slow."""
        if self._is_crowded() or time.monotonic() < self._delayed_until.get(name, 0.0):
            return False
        baseline, count = self._baseline_ms.get(name, (rtt_ms, 0))
        count = min(count + 1, BASELINE_ANSWERS)  # a plain average at first, as the first response of all is a slow one
        self._baseline_ms[name] = baseline + (rtt_ms - baseline) / count, count
        return rtt_ms >= max(SLOW_ANSWER_MS, MIN_SLOWDOWN * baseline)

    def resume_full_pace(self) -> None:
        """Return to the full pace for a while, and wake everybody who waits for a turn: something has happened."""
        if self.poll_rate is not PollRate.FULL:
            self._turns.wake_all()
        self._expected = 0

    def set_operator_idle(self, idle: bool) -> None:
        """Set whether the operator is idle. When that ends, everybody who waits longer because of it is woken."""
        if self.poll_rate is PollRate.IDLE and not idle:
            self._turns.wake_all()
        self._operator_idle = idle

    @property
    def unhealthy(self) -> Collection[str]:
        """The processes whose last response was bad or missing."""
        return self._unhealthy

    @property
    def poll_rate(self) -> PollRate:
        """The present poll rate."""
        is_learning = self._answers < LEARNING_ANSWERS * min(self._number(), FULL_PACE_PROCESSES)
        if is_learning or self._expected < CALM_AFTER_ANSWERS:
            return PollRate.FULL
        if self._unhealthy:
            return PollRate.STEADY
        return PollRate.IDLE if self._operator_idle else PollRate.CALM

    def get_period(self, poll: Poll, *, share: float = 1.0, unit_s: float = 1.0) -> float:
        """Return the seconds between two requests.

        Args:
            share: See `get_share`; where the process of a poll shares with others, the period is never shorter than
                that.
            unit_s: Of a poll whose periods are in polls.
        """
        periods = PERIODS[poll]
        full_s = periods.full * unit_s * share
        chosen_period = {PollRate.STEADY: periods.steady, PollRate.CALM: periods.calm, PollRate.IDLE: periods.idle}
        return max(full_s, unit_s * chosen_period.get(self.poll_rate, 0.0))

    def get_share(self, name: str = "") -> float:
        """Return by which factor the requests to a process come later, because many processes share the limit."""
        sharing_count = len(self._unhealthy) if name in self._unhealthy else self._number()
        return max(1.0, sharing_count / FULL_PACE_PROCESSES)

    def choose_first_delay(self, poll: Poll) -> float:
        """Return a random delay for a process's first request, so that many new processes are not asked at once."""
        spread_s = PERIODS[poll].full * (self.get_share() - 1.0)
        return random.uniform(0, spread_s) // BEAT_S * BEAT_S  # a multiple of the beat, so that they wake together


class _FixedPace(Pace):
    """The pace of a process that shares with nobody and is always asked at the full pace."""

    async def repeat(
        self, clock: Clock, period_s: Callable[[], float], once: Callable[[], Awaitable[None]], offset_s: float = 0.0
    ) -> None:
        """Call `once` for ever, without waiting for any other caller."""
        await Pace(self._number).repeat(clock, period_s, once, offset_s)

    def note_response(self, name: str, response: Mapping[str, Any]) -> None:
        """Ignore the response."""


FIXED_PACE = _FixedPace(lambda: 1)
