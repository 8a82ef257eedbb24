"""Anomaly detection for time series, which compares recent values with a rolling median."""

from collections import deque
from statistics import median

from msgspec import Struct

NEW_NORMAL_S = 600.0  # an anomaly that lasts this long becomes the new baseline
REFRESHES_PER_WINDOW = 10  # the median changes slowly, so it is not recomputed for every value


class Tuning(Struct, frozen=True):
    """The anomaly thresholds for one series.

    A value deviates if it exceeds `ratio` times the baseline and differs from it by at least `least`. A ratio below 1
    detects drops instead. An anomaly starts after `run` consecutive deviations, and ends when most of the last `run`
    values are normal. The baseline is the median of the last `window` values, and requires at least `warm_up` values.
    """

    ratio: float
    least: float = 0.0
    run: int = 1
    warm_up: int = 3
    window: int = 24
    adapts: bool = False  # accept an anomaly as the new baseline after `NEW_NORMAL_S`

    def deviates(self, value: float, expected: float, factor: float = 1.0) -> bool:
        """Return whether a value deviates from the expected one. `factor` scales the threshold ratio."""
        if abs(value - expected) < self.least:
            return False
        limit = expected * self.ratio * factor
        return value > limit if self.ratio > 1 else value < limit


class Baseline:
    """Tracks the baseline of one series and detects anomalies.

    Call `add_value` for each sample. Learning pauses during an anomaly, so `expected` keeps its earlier value.
    """

    def __init__(self, tuning: Tuning) -> None:
        self._tuning = tuning
        self._past: deque[float] = deque(maxlen=tuning.window)
        self._recent: deque[tuple[float, float]] = deque(maxlen=tuning.run)  # time, value
        self._learned_count = 0
        self.expected: float | None = None
        self.is_unusual = False
        self.since = 0.0  # time of the first value in the current state

    @property
    def values(self) -> list[float]:
        """The latest `run` values, oldest first."""
        return [value for _, value in self._recent]

    @property
    def latest_at(self) -> float:
        return self._recent[-1][0]

    @property
    def level(self) -> float:
        """The median of the latest values that deviate."""
        return median([value for value in self.values if self.deviates(value)] or self.values)

    @property
    def is_extreme(self) -> bool:
        """Whether all recent values deviate by the ratio squared, which is more than a busy host can explain."""
        return all(self.deviates(value, self._tuning.ratio) for value in self.values)

    def deviates(self, value: float, factor: float = 1.0) -> bool:
        """Return whether a value deviates from the baseline, or False if there is none yet."""
        return self.expected is not None and self._tuning.deviates(value, self.expected, factor)

    def add_value(self, t: float, value: float, *, learn: bool = True) -> bool:
        """Add a sample and return whether the series is now anomalous."""
        self._recent.append((t, value))
        if self.is_unusual and self._tuning.adapts and t - self.since > NEW_NORMAL_S:
            self._past.clear()
            self.expected = None
        ordinary = [sample_time for sample_time, earlier_value in self._recent if not self.deviates(earlier_value)]
        if self.is_unusual and 2 * len(ordinary) > len(self._recent):
            self.is_unusual = False
            self.since = ordinary[0]
        elif not self.is_unusual and not ordinary and len(self._recent) == self._tuning.run:
            self.is_unusual = True
            self.since = self._recent[0][0]
        if learn and not self.is_unusual:
            self._learn_value(value)
        return self.is_unusual

    def _learn_value(self, value: float) -> None:
        self._past.append(value)
        self._learned_count += 1
        is_due = self.expected is None or self._learned_count * REFRESHES_PER_WINDOW >= len(self._past)
        if is_due and len(self._past) >= self._tuning.warm_up:
            self.expected = median(self._past)
            self._learned_count = 0
