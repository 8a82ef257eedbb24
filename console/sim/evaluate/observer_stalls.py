"""The stalls of the observer: all of it pauses now and then, as on any shared machine."""

from __future__ import annotations

from random import Random

MEAN_INTERVAL_S = 5400.0  # mean time between stalls
SHORT_STALL_S = (0.05, 0.6)
LONG_STALL_S = (0.6, 3.0)
LONG_STALL_SHARE = 0.35


class ObserverStalls:
    """The times when the observer does not run. They are drawn in advance, so that a question does not change them."""

    def __init__(self, chance: Random, on: bool) -> None:
        self._chance, self._on = chance, on
        self._from = self._to = -1.0
        self._forced: tuple[float, float] | None = None
        if on:
            self._draw_next(0.0)

    def _draw_next(self, after: float) -> None:
        self._from = after + self._chance.expovariate(1 / MEAN_INTERVAL_S)
        span = LONG_STALL_S if self._chance.random() < LONG_STALL_SHARE else SHORT_STALL_S
        self._to = self._from + self._chance.uniform(*span)

    def add_stall(self, start: float, seconds: float) -> None:
        """Add a stall at a known time, as part of a scenario."""
        self._forced = (start, start + seconds)

    def get_time_left(self, t: float) -> float:
        """Return the seconds until the observer runs again; 0 while it runs."""
        if self._forced and self._forced[0] <= t < self._forced[1]:
            return self._forced[1] - t
        if not self._on:
            return 0.0
        while t >= self._to:
            self._draw_next(self._to)
        return self._to - t if t >= self._from else 0.0
