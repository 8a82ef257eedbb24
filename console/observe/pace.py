"""Controls polling intervals and schedules probe requests.

`PERIODS` defines each poll's interval at each poll rate. Small clusters use these intervals unchanged. In larger
clusters, they are stretched to keep the total request rate constant. Unhealthy processes are polled at the full rate,
unless there are many of them, which suggests that the console itself is overloaded.
"""

from __future__ import annotations

import asyncio
import math
import random
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from enum import Enum, auto
from typing import Any, NamedTuple

from console.util.own_process import BEAT_S

from .clock import Clock
from .request_queue import RequestQueue

FULL_PACE_PROCESSES = 24  # up to this many processes are polled at the `PERIODS` intervals
SLOW_ANSWER_MS = 50.0  # a response from the same host or network takes a few milliseconds
MIN_SLOWDOWN = 3.0  # a slow response takes this multiple of the process's baseline
BASELINE_ANSWERS = 40  # number of responses in the moving average
QUEUED_ANSWER_S = 0.25  # responses queued behind a metrics scrape arrive within this time
CALM_AFTER_ANSWERS = 100  # consecutive unchanged responses, across all processes, before slowing down

# Responses per process, about 12s worth, needed to learn a baseline before polling can slow down.
LEARNING_ANSWERS = 120


class PollRate(Enum):
    """The polling level. Any failed or slow response immediately restores `FULL` for all polls."""

    FULL = auto()  # something changed recently
    STEADY = auto()  # a process is unhealthy, but nothing is changing
    CALM = auto()  # all processes have been healthy for a while
    IDLE = auto()  # healthy, and the user is idle


class Poll(Enum):
    PUBLISHED_PORT = auto()  # for a process that is also probed directly; when calm, the two alternate
    ONLY_PORT = auto()  # the published port of a process that cannot be probed directly
    OWN_ADDRESS = auto()
    STORE_METRICS = auto()
    SQL_METRICS = auto()  # while any TiDB server has clients; frequent enough to time an outage
    PD_MEMBER = auto()  # a PD member's local view of the leader and etcd
    PD_STORES = auto()  # stores, members and health; in multiples of the configured poll interval
    PD_DETAILS = auto()  # region checks, operators and config; in multiples of the poll interval
    INSTANCES = auto()
    STATISTICS = auto()
    TICK = auto()  # measures the console's event loop lag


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
    """Adapts the polling rate for a group of processes.

    Probes run through `repeat` and pass each result to `note_response`. Polling slows while nothing changes, and
    returns to the full rate on the first failed or slow response.

    Args:
        count_processes: Returns the current number of processes.
        is_crowded: Returns whether the cluster is so large that listing stores delays other responses. Slow responses
            are then ignored.
    """

    def __init__(self, count_processes: Callable[[], int], is_crowded: Callable[[], bool] = lambda: False) -> None:
        self._count_processes = count_processes
        self._is_crowded = is_crowded
        self._unhealthy: set[str] = set()
        self._response_count = 0
        self._unchanged_count = 0  # consecutive responses with no change in health
        # By process: the moving average of the response time, and its sample count.
        self._baseline_ms: dict[str, tuple[float, int]] = {}
        self._queue = RequestQueue()
        self._operator_idle = False
        self.last_statement_at = -math.inf  # session time at which any TiDB server last showed a client's statement
        self._delayed_until: dict[str, float] = {}  # monotonic, by process

    async def repeat(
        self, clock: Clock, period_s: Callable[[], float], once: Callable[[], Awaitable[None]], offset_s: float = 0.0
    ) -> None:
        """Call `once` periodically, like `supervised_source.repeat_every`, but queued behind other callers.

        Queueing keeps simultaneous responses from delaying each other. The first call is immediate. Each later call
        waits for its turn in the `RequestQueue`.

        Args:
            offset_s: Shifts the calls within the period. At the idle poll rate, it is doubled, like the periods.
        """
        turn_id = None
        while True:
            began = clock.now()
            try:
                await once()
            finally:
                if turn_id is not None:
                    self._queue.end_turn(turn_id)

            turn_id = None
            while turn_id is None:  # after `wake_all`, the poll rate has changed, so compute the due time again
                current_offset_s = 2 * offset_s if self.poll_rate is PollRate.IDLE else offset_s
                due = clock.get_next_due(began, period_s(), current_offset_s)
                due_on_loop = asyncio.get_running_loop().time() + clock.to_real_seconds(due - clock.now())
                turn_id = await self._queue.wait_for_turn(due_on_loop)

    def note_response(self, name: str, response: Mapping[str, Any]) -> None:
        """Record a process's latest response, given in recording format."""
        self._response_count += 1
        is_healthy = response.get("status") == 200
        was_healthy = name not in self._unhealthy
        if is_healthy:
            self._unhealthy.discard(name)
        else:
            self._unhealthy.add(name)
        stays_healthy = is_healthy and was_healthy
        is_slow = stays_healthy and self._is_slow(name, float(response.get("rtt_ms", 0.0)))
        if is_healthy != was_healthy or is_slow:
            self.resume_full_pace()
        else:
            self._unchanged_count += 1

    @contextmanager
    def expect_delay(self, name: str) -> Iterator[None]:
        """Ignore slow responses from a process while the console is keeping it busy. Failures still count.

        TiKV's status port is single-threaded, and a metrics scrape takes 100ms or more.
        """
        self._delayed_until[name] = math.inf
        try:
            yield
        finally:
            self._delayed_until[name] = time.monotonic() + QUEUED_ANSWER_S

    def _is_slow(self, name: str, rtt_ms: float) -> bool:
        """Return whether a response is slow both in absolute terms and relative to the process's baseline."""
        if self._is_crowded() or time.monotonic() < self._delayed_until.get(name, 0.0):
            return False
        baseline, count = self._baseline_ms.get(name, (rtt_ms, 0))
        count = min(count + 1, BASELINE_ANSWERS)  # start with a plain average, because the first response is slow
        self._baseline_ms[name] = baseline + (rtt_ms - baseline) / count, count
        return rtt_ms >= max(SLOW_ANSWER_MS, MIN_SLOWDOWN * baseline)

    def resume_full_pace(self) -> None:
        """Return to the full polling rate and wake all queued callers."""
        if self.poll_rate is not PollRate.FULL:
            self._queue.wake_all()
        self._unchanged_count = 0

    def set_operator_idle(self, idle: bool) -> None:
        """Set whether the user is idle. When the user returns, wake the callers that were on idle intervals."""
        if self.poll_rate is PollRate.IDLE and not idle:
            self._queue.wake_all()
        self._operator_idle = idle

    @property
    def unhealthy(self) -> Collection[str]:
        """The processes whose last request failed."""
        return self._unhealthy

    @property
    def poll_rate(self) -> PollRate:
        is_learning = self._response_count < LEARNING_ANSWERS * min(self._count_processes(), FULL_PACE_PROCESSES)
        if is_learning or self._unchanged_count < CALM_AFTER_ANSWERS:
            return PollRate.FULL
        if self._unhealthy:
            return PollRate.STEADY
        return PollRate.IDLE if self._operator_idle else PollRate.CALM

    def get_period(self, poll: Poll, *, share: float = 1.0, unit_s: float = 1.0) -> float:
        """Return the current interval for a poll, in seconds.

        Args:
            share: The stretch factor from `get_share`. The result is never shorter than the full-rate interval
                multiplied by this factor.
            unit_s: The base interval in seconds, for polls whose entries in `PERIODS` are multiples of a base interval.
        """
        periods = PERIODS[poll]
        full_s = periods.full * unit_s * share
        chosen_period = {PollRate.STEADY: periods.steady, PollRate.CALM: periods.calm, PollRate.IDLE: periods.idle}
        return max(full_s, unit_s * chosen_period.get(self.poll_rate, 0.0))

    def get_share(self, name: str = "") -> float:
        """Return the factor, at least 1, by which a process's polling interval is stretched.

        The total request rate is limited, so each process is polled less often in a large cluster. Unhealthy processes
        have a separate limit, so their factor depends only on how many processes are unhealthy.
        """
        sharing_count = len(self._unhealthy) if name in self._unhealthy else self._count_processes()
        return max(1.0, sharing_count / FULL_PACE_PROCESSES)

    def choose_first_delay(self, poll: Poll) -> float:
        """Return a random delay for a process's first request, to spread out the load from many new processes."""
        spread_s = PERIODS[poll].full * (self.get_share() - 1.0)
        return random.uniform(0, spread_s) // BEAT_S * BEAT_S  # align to `BEAT_S` so that tasks wake up together


class _FixedPace(Pace):
    """A pace for a single process that is always polled at the full rate."""

    async def repeat(
        self, clock: Clock, period_s: Callable[[], float], once: Callable[[], Awaitable[None]], offset_s: float = 0.0
    ) -> None:
        """Call `once` periodically, without queueing behind other callers."""
        await Pace(self._count_processes).repeat(clock, period_s, once, offset_s)

    def note_response(self, name: str, response: Mapping[str, Any]) -> None:
        """Ignore the response."""


FIXED_PACE = _FixedPace(lambda: 1)
