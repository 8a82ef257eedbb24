"""Controls polling intervals and schedules probe requests.

`PERIODS` defines each poll's interval at each poll rate. Small clusters use these intervals unchanged. In larger
clusters, they are stretched to keep the total request rate constant. Only a suspect process is probed more often,
and all polls slow down while most processes are slow.
"""

import asyncio
import math
import random
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from enum import Enum, IntEnum, auto
from typing import Any, NamedTuple

from console.model.servers.state import MISSES_UNTIL_LOST
from console.tikv.deadlines import Deadlines
from console.util.own_process import BEAT_S

from .clock import Clock
from .probe import is_answered, is_timeout
from .request_queue import RequestQueue

FULL_PACE_PROCESSES = 24  # up to this many processes are polled at the `PERIODS` intervals
QUEUED_ANSWER_S = 0.25  # responses queued behind a metrics scrape arrive within this time
CALM_AFTER_ANSWERS = 100  # responses, across all processes, for which a change speeds up the cluster-wide polls
SUSPECT_ANSWERS = 12  # a process's own responses, for which a slow or failed one speeds up its probes
LOSS_SUSPECT_ANSWERS = 72  # after a retransmission; mild loss needs samples throughout its detector's 12s window
LOSS_COMPARISON_ANSWERS = 24  # per process; the others must fill that window too, to show loss on the console's link

# Responses per process, about 12s worth, needed to learn a baseline before polling can slow down.
LEARNING_ANSWERS = 120


class PollRate(IntEnum):
    """The polling level of the cluster-wide polls, or of one process's probes. It indexes `Periods`."""

    FULL = 0  # something changed recently
    STEADY = auto()  # a process is down, but nothing is changing
    CALM = auto()  # healthy for a while
    IDLE = auto()  # healthy, and the user is idle
    BACKOFF = auto()  # most processes are slow


class Poll(Enum):
    PUBLISHED_PORT = auto()  # for a process that is also probed directly; when calm, the two alternate
    ONLY_PORT = auto()  # the published port of a process that cannot be probed directly
    OWN_ADDRESS = auto()
    ROUND_ROBIN = auto()  # the next few stores of a very large cluster
    STORE_METRICS = auto()
    SQL_METRICS = auto()  # while any TiDB server has clients; frequent enough to time an outage
    PD_MEMBER = auto()  # a PD member's local view of the leader and etcd
    PD_STORES = auto()  # stores, members and health; in multiples of the configured poll interval
    PD_DETAILS = auto()  # region checks, operators and config; in multiples of the poll interval
    INSTANCES = auto()
    STATISTICS = auto()
    SSH_HOST = auto()  # instances and statistics from a script, which starts a dozen processes
    TICK = auto()  # measures the console's event loop lag


class Periods(NamedTuple):
    """The seconds between two requests, by poll rate."""

    full: float
    steady: float
    calm: float
    idle: float
    backoff: float


# A change of rate can stretch one interval by half. Evidence expires after 15s, and stale sources abort a fault at 20s.
PERIODS: dict[Poll, Periods] = {
    Poll.PUBLISHED_PORT: Periods(0.25, 0.5, 1.0, 2.0, 2.0),
    Poll.ONLY_PORT: Periods(0.25, 0.25, 0.5, 2.0, 3.0),
    Poll.OWN_ADDRESS: Periods(0.5, 1.0, 1.0, 2.0, 2.0),
    Poll.ROUND_ROBIN: Periods(0.25, 0.25, 0.25, 0.5, 0.5),
    Poll.STORE_METRICS: Periods(5.0, 5.0, 5.0, 10.0, 10.0),
    Poll.SQL_METRICS: Periods(1.0, 1.0, 1.0, 2.0, 2.0),
    Poll.PD_MEMBER: Periods(0.5, 1.0, 2.0, 4.0, 4.0),
    Poll.PD_STORES: Periods(1, 1, 2, 4, 4),
    Poll.PD_DETAILS: Periods(2.5, 2.5, 2.5, 5, 5),
    Poll.INSTANCES: Periods(2.0, 2.0, 4.0, 8.0, 8.0),
    Poll.STATISTICS: Periods(2.0, 2.0, 4.0, 8.0, 8.0),
    Poll.SSH_HOST: Periods(1.0, 1.0, 2.0, 8.0, 8.0),
    Poll.TICK: Periods(0.25, 0.25, 0.25, 0.5, 0.5),
}


class Pace:
    """Adapts the polling rate for a group of processes.

    Probes run through `repeat` and pass each result to `note_response`. Polling slows while nothing changes. A slow
    response or a timeout speeds up only that process's probes. The cluster-wide polls of PD and the platform speed up
    when a process goes down or returns, because they report the consequences.

    Args:
        count_processes: Returns the current number of processes.
        is_crowded: Returns whether the cluster is so large that listing stores delays other responses. Slow responses
            are then ignored.
    """

    def __init__(self, count_processes: Callable[[], int], is_crowded: Callable[[], bool] = lambda: False) -> None:
        self._count_processes = count_processes
        self._is_crowded = is_crowded
        self.deadlines = Deadlines()
        self.wake_count = 0  # how often the intervals have shortened
        self._failures: dict[str, int] = {}  # consecutive failed requests, by unhealthy process
        self._down: set[str] = set()  # those with more than a single timeout
        self._suspects: dict[str, int] = {}  # remaining responses at the full rate, by process
        self._response_count = 0
        self._compared_until = 0  # the response count until which no process is probed at the idle rate
        self._unchanged_count = 0  # consecutive responses with no change in health
        self._queue = RequestQueue()
        self._operator_idle = False
        self.sql_clients_until = -math.inf  # session time until which the TiDB servers count as having clients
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
            due = math.inf
            while turn_id is None:  # after `wake_all`, the poll rate has changed, so compute the due time again
                current_offset_s = 2 * offset_s if self.poll_rate is PollRate.IDLE else offset_s
                due = min(due, clock.get_next_due(began, period_s(), current_offset_s))
                due_on_loop = asyncio.get_running_loop().time() + clock.to_real_seconds(due - clock.now())
                turn_id = await self._queue.wait_for_turn(due_on_loop)

    def note_response(self, name: str, response: Mapping[str, Any]) -> None:
        """Record a process's latest response, given in recording format."""
        self._response_count += 1
        self._unchanged_count += 1
        answers_left = self._suspects.pop(name, 0) - 1
        if answers_left > 0:
            self._suspects[name] = answers_left
        was_overloaded = self.deadlines.is_overloaded
        self._note_timing(name, response)
        self._note_health(name, response)
        if response.get("resent"):
            self.suspect(name, LOSS_SUSPECT_ANSWERS)
            process_count = min(self._count_processes(), FULL_PACE_PROCESSES)
            self._compared_until = self._response_count + LOSS_COMPARISON_ANSWERS * process_count
        if was_overloaded and not self.deadlines.is_overloaded:
            self._wake_all()

    def _note_timing(self, name: str, response: Mapping[str, Any]) -> None:
        if is_timeout(response):
            self.deadlines.record_timeout(name)
        elif not is_answered(response):
            self.deadlines.exclude(name)
        elif time.monotonic() >= self._delayed_until.get(name, 0.0):
            self.deadlines.record_response(name, response.get("rtt_ms", 0.0) / 1000)
            if self.deadlines.is_late(name) and not self._is_crowded():
                self.suspect(name)

    def _note_health(self, name: str, response: Mapping[str, Any]) -> None:
        earlier_failures = self._failures.pop(name, 0)
        has_failed = response.get("status") != 200
        if has_failed:
            self._failures[name] = earlier_failures + 1
        if has_failed != bool(earlier_failures):
            self.suspect(name)

        is_down = has_failed and (not is_timeout(response) or self._failures[name] >= MISSES_UNTIL_LOST)
        if is_down != (name in self._down):
            self.resume_full_pace()
            self._down ^= {name}

    def suspect(self, name: str, answers: int = SUSPECT_ANSWERS) -> None:
        """Probe one process at the full rate for at least this many responses."""
        if self.get_rate(name) not in (PollRate.FULL, PollRate.BACKOFF):
            self._wake_all()
        self._suspects[name] = max(answers, self._suspects.get(name, 0))

    def forget(self, name: str) -> None:
        """Stop counting a process that has left the cluster as unhealthy."""
        self._failures.pop(name, None)
        self._suspects.pop(name, None)
        self._down.discard(name)
        self.deadlines.exclude(name)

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

    def resume_full_pace(self) -> None:
        """Run the cluster-wide polls at the full rate for a while."""
        if self.poll_rate not in (PollRate.FULL, PollRate.BACKOFF):
            self._wake_all()
        self._unchanged_count = 0

    def set_operator_idle(self, idle: bool) -> None:
        """Set whether the user is idle. When the user returns, wake the callers that were on idle intervals."""
        if self._operator_idle and not idle:
            self._wake_all()
        self._operator_idle = idle

    def _wake_all(self) -> None:
        self.wake_count += 1
        self._queue.wake_all()

    @property
    def unhealthy(self) -> Collection[str]:
        """The processes whose last request failed."""
        return self._failures.keys()

    @property
    def poll_rate(self) -> PollRate:
        """The rate of the cluster-wide polls."""
        return self._choose_rate(has_changed=self._unchanged_count < CALM_AFTER_ANSWERS, is_down=bool(self._down))

    def get_rate(self, name: str) -> PollRate:
        """Return the rate of one process's probes."""
        is_learning = self._response_count < LEARNING_ANSWERS * min(self._count_processes(), FULL_PACE_PROCESSES)
        rate = self._choose_rate(has_changed=is_learning or name in self._suspects, is_down=name in self._down)
        return PollRate.CALM if rate is PollRate.IDLE and self._response_count < self._compared_until else rate

    def _choose_rate(self, *, has_changed: bool, is_down: bool) -> PollRate:
        if self.deadlines.is_overloaded:
            return PollRate.BACKOFF
        if has_changed:
            return PollRate.FULL
        if is_down:
            return PollRate.STEADY
        return PollRate.IDLE if self._operator_idle else PollRate.CALM

    def get_period(self, poll: Poll, name: str = "", *, share: float = 1.0, unit_s: float = 1.0) -> float:
        """Return the current interval for a poll, in seconds.

        Args:
            name: The process whose rate applies. Omit it for a cluster-wide poll.
            share: The stretch factor from `get_share`. The result is never shorter than the full-rate interval
                multiplied by this factor.
            unit_s: The base interval in seconds, for polls whose entries in `PERIODS` are multiples of a base interval.
        """
        periods = PERIODS[poll]
        rate = self.get_rate(name) if name else self.poll_rate
        return unit_s * max(periods.full * share, periods[rate])

    def get_share(self, name: str = "") -> float:
        """Return the factor, at least 1, by which a process's polling interval is stretched.

        The total request rate is limited, so each process is polled less often in a large cluster. Unhealthy processes
        have a separate limit, so their factor depends only on how many processes are unhealthy.
        """
        sharing_count = len(self._failures) if name in self._failures else self._count_processes()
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
