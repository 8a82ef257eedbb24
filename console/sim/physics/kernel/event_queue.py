"""Discrete-event primitives: the event queue, timers, pending operations and lazily evaluated counters."""

import heapq
from collections.abc import Awaitable, Callable, Coroutine, Generator
from itertools import count
from typing import Any, cast

from msgspec import Struct


class Meter:
    """A counter that increases continuously at a given rate per second."""

    __slots__ = ("_updated_at", "_value", "rate")

    def __init__(self, at: float = 0.0, rate: float = 0.0) -> None:
        self._updated_at = at
        self._value = 0.0
        self.rate = rate

    def set_rate(self, now: float, rate: float) -> None:
        """Set the rate per second, effective from `now`."""
        self._value += self.rate * (now - self._updated_at)
        self._updated_at = now
        self.rate = rate

    def add(self, amount: float) -> None:
        self._value += amount

    def get_value(self, now: float) -> float:
        """Return the value at `now`, which must not be earlier than the last rate change."""
        return self._value + self.rate * (now - self._updated_at)

    def reset(self, now: float) -> None:
        """Set the value and rate to zero, as on a process restart."""
        self._value = 0.0
        self._updated_at = now
        self.rate = 0.0


class Meters:
    """Named counters, created on first use."""

    __slots__ = ("_meters",)

    def __init__(self) -> None:
        self._meters: dict[str, Meter] = {}

    def __getitem__(self, name: str) -> Meter:
        meter = self._meters.get(name)
        if meter is None:
            meter = self._meters[name] = Meter()
        return meter

    def reset(self, now: float) -> None:
        for meter in self._meters.values():
            meter.reset(now)

    def stop(self, now: float) -> None:
        """Stop all counters and keep their values."""
        for meter in self._meters.values():
            meter.set_rate(now, 0.0)


Action = Callable[[], None]


class SimTimer(Struct, eq=False):
    """A handle for a scheduled event, which can be canceled."""

    when: float
    action: Action | None

    def cancel(self) -> None:
        """Cancel the event. Has no effect if it has already run or been canceled."""
        self.action = None

    @property
    def pending(self) -> bool:
        """Whether the event has neither run nor been canceled."""
        return self.action is not None


class SimTimeline:
    """A discrete-event scheduler. Times are in seconds since the simulation started."""

    def __init__(self) -> None:
        self.now = 0.0
        self._heap: list[tuple[float, int, SimTimer]] = []
        self._order = count()

    def call_at(self, due_time: float, action: Action) -> SimTimer:
        """Run `action` at `due_time`, or now if `due_time` has passed."""
        timer = SimTimer(due_time if due_time > self.now else self.now, action)
        heapq.heappush(self._heap, (timer.when, next(self._order), timer))
        return timer

    def call_later(self, delay: float, action: Action) -> SimTimer:
        """Run `action` in `delay` seconds."""
        return self.call_at(self.now + delay, action)

    def get_next_time(self) -> float | None:
        while self._heap and not self._heap[0][2].pending:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def advance(self, end_time: float) -> None:
        """Run all events up to and including `end_time`. Time never moves backward."""
        while self._heap and self._heap[0][0] <= end_time:
            due_at, _, timer = heapq.heappop(self._heap)
            if (action := timer.action) is not None:
                timer.action = None
                self.now = due_at
                action()
        self.now = max(self.now, end_time)


class TimelineWait(Struct):
    """An awaitable that suspends a coroutine of the model for `seconds` of simulated time."""

    seconds: float

    def __await__(self) -> Generator[TimelineWait]:
        yield self


async def run_on_event_loop[T](
    work: Coroutine[Any, Any, T], advance_world: Callable[[], object], sleep: Callable[[float], Awaitable[None]]
) -> T:
    """Run a coroutine that awaits `TimelineWait` from an asyncio task, and return its result."""
    try:
        while True:
            advance_world()
            await sleep(work.send(None).seconds)
    except StopIteration as end:
        return cast("T", end.value)
    finally:
        work.close()


class SimOperation:
    """A future-like handle for an operation that takes simulated time."""

    __slots__ = ("_listeners", "done", "value")

    def __init__(self) -> None:
        self.done = False
        self.value = 0
        self._listeners: list[Action] = []

    def finish(self, value: int = 0) -> None:
        """Complete the operation with an optional exit code, and run its callbacks. Later calls are ignored."""
        if self.done:
            return
        self.done = True
        self.value = value
        waiters = self._listeners
        self._listeners = []
        for action in waiters:
            action()

    def on_done(self, action: Action) -> None:
        """Run `action` on completion, or immediately if the operation is already complete."""
        if self.done:
            action()
        else:
            self._listeners.append(action)
