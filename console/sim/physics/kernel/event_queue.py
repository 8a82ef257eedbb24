"""Simulated time: the queue of events, and counters that are calculated when they are read."""

from __future__ import annotations

import heapq
from collections.abc import Callable
from itertools import count


class Meter:
    """A counter that grows at a set rate. Times in seconds, values in the counter's own unit."""

    __slots__ = ("_updated_at", "_value", "rate")

    def __init__(self, at: float = 0.0, rate: float = 0.0) -> None:
        self._updated_at = at
        self._value = 0.0
        self.rate = rate

    def set_rate(self, now: float, rate: float) -> None:
        """Grow at `rate` per second from `now` on."""
        self._value += self.rate * (now - self._updated_at)
        self._updated_at = now
        self.rate = rate

    def add(self, amount: float) -> None:
        """Add `amount` at once."""
        self._value += amount

    def get_value(self, now: float) -> float:
        """Return the count at `now`, which must not lie before the last change."""
        return self._value + self.rate * (now - self._updated_at)

    def reset(self, now: float) -> None:
        """Set the counter to zero and stop it, as a restart of its process does."""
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
        """Set all counters to zero."""
        for meter in self._meters.values():
            meter.reset(now)

    def stop(self, now: float) -> None:
        """Stop all counters and keep their values."""
        for meter in self._meters.values():
            meter.set_rate(now, 0.0)


Action = Callable[[], None]


class SimTimer:
    """A future event. `cancel` prevents it."""

    __slots__ = ("action", "when")

    def __init__(self, due_time: float, action: Action) -> None:
        self.when = due_time
        self.action: Action | None = action

    def cancel(self) -> None:
        """Cancel the event. Idempotent; an event that has happened is already cancelled."""
        self.action = None

    @property
    def pending(self) -> bool:
        """Whether the event has neither happened nor been cancelled."""
        return self.action is not None


class SimTimeline:
    """Discrete-event time, in seconds since the world began."""

    def __init__(self) -> None:
        self.now = 0.0
        self._heap: list[tuple[float, int, SimTimer]] = []
        self._order = count()

    def call_at(self, due_time: float, action: Action) -> SimTimer:
        """Run `action` at `due_time`, or now if `due_time` has passed."""
        timer = SimTimer(max(due_time, self.now), action)
        heapq.heappush(self._heap, (timer.when, next(self._order), timer))
        return timer

    def call_later(self, delay: float, action: Action) -> SimTimer:
        """Run `action` in `delay` seconds."""
        return self.call_at(self.now + delay, action)

    def get_next_time(self) -> float | None:
        """Return the time of the next event, or None."""
        while self._heap and not self._heap[0][2].pending:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def advance(self, end_time: float) -> None:
        """Run every event up to and including `end_time`. Time never goes back."""
        while (due_at := self.get_next_time()) is not None and due_at <= end_time:
            timer = heapq.heappop(self._heap)[2]
            action = timer.action
            timer.action = None
            self.now = due_at
            if action is not None:
                action()
        self.now = max(self.now, end_time)


class SimOperation:
    """An operation under way in the world. Others can wait for its end."""

    __slots__ = ("_listeners", "done", "value")

    def __init__(self) -> None:
        self.done = False
        self.value = 0
        self._listeners: list[Action] = []

    def finish(self, value: int = 0) -> None:
        """End the operation, once. `value` is an exit code where there is one."""
        if self.done:
            return
        self.done = True
        self.value = value
        waiters = self._listeners
        self._listeners = []
        for action in waiters:
            action()

    def on_done(self, action: Action) -> None:
        """Run `action` at the end, or now if the operation has ended."""
        if self.done:
            action()
        else:
            self._listeners.append(action)
