"""Learns the normal activity of SQL clients, without letting an outage become normal."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from statistics import fmean, median

from console.impact.thresholds import MIN_CLIENT_OPS
from console.model.sql_evidence import SqlMetric, SqlRates
from console.util.structs import replace

PENDING_WINDOWS = 8  # These are not learned yet, because they may show the start of an outage.
MIN_WINDOWS = 5
PERIOD_WINDOWS = 20
MAX_PERIODS = 90  # At one window per second, this is half an hour.
IDLE_WINDOWS = 30  # After this many, the next client may be a different workload.


class SqlBaseline:
    """Averages healthy windows into periods. The normal activity is their median, so a slow decline cannot move it.

    Attributes:
        normal: None until there has been some traffic.
        recent: The last few healthy windows, which follow changes in traffic.
    """

    def __init__(self) -> None:
        self._pending = deque[SqlRates]()
        self._recent = deque[SqlRates](maxlen=PENDING_WINDOWS)
        self._windows: list[SqlRates] = []
        self.periods = deque[SqlRates](maxlen=MAX_PERIODS)
        self._idle_windows = 0
        self.normal: SqlRates | None = None

    @property
    def recent(self) -> SqlRates:
        newer = list(self._pending)[: PENDING_WINDOWS // 2] or self._recent
        return min(
            _combine(self._recent, fmean), _combine(newer, fmean), key=lambda each: each.get(SqlMetric.STATEMENTS)
        )

    def discard_pending(self) -> None:
        self._pending.clear()

    def add_healthy(self, rates: SqlRates) -> None:
        self._pending.append(rates)
        if len(self._pending) <= PENDING_WINDOWS:
            return
        window = self._pending.popleft()
        self._recent.append(window)
        if window.get(SqlMetric.STATEMENTS) >= MIN_CLIENT_OPS:
            self._idle_windows = 0
            self._learn(window)
        elif not window.min_in_flight:
            self._idle_windows += 1
            if self._idle_windows == IDLE_WINDOWS:
                self.forget()

    def _learn(self, window: SqlRates) -> None:
        self._windows.append(window)
        if len(self._windows) == (PERIOD_WINDOWS if self.periods else MIN_WINDOWS):
            self.periods.append(_combine(self._windows, fmean))
            self._windows = []
            self.normal = _combine(self.periods, median)

    def forget(self) -> None:
        self.periods.clear()
        self._windows = []
        self.normal = None


def _combine(windows: Sequence[SqlRates], average: Callable[[Iterable[float]], float]) -> SqlRates:
    names = {name for each in windows for name in each.rates}
    return replace(
        windows[-1],
        rates={name: average(each.get(name) for each in windows) for name in sorted(names)},
        in_flight=average(each.in_flight for each in windows),
        min_in_flight=average(each.min_in_flight for each in windows),
        max_in_flight=average(each.max_in_flight for each in windows),
    )
