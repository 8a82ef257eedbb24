"""Learns the normal activity of SQL clients, without letting an outage become normal."""

import math
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from statistics import fmean, median

from console.model.sql.database_time import MAX_NORMAL_EXTRA, measure_background_time, measure_extra_time
from console.model.sql.sql_evidence import SqlMetric, SqlRates
from console.monitor.impact.thresholds import MIN_CLIENT_OPS
from console.util.structs import replace

PENDING_WINDOWS = 8  # These are not learned yet, because they may show the start of an outage.
MIN_WINDOWS = 5
PERIOD_WINDOWS = 20
MAX_PERIODS = 90  # At one window per second, this is half an hour.
BACKGROUND_WINDOWS = 120
NEW_WORKLOAD_RATIO = 2.0


class SqlBaseline:
    """Keeps two baselines, from one window of rates per second.

    Attributes:
        recent: The median of the last healthy windows. It follows the traffic, and includes background work.
        normal: The median of the periods without extra time, so that a gradual slowdown cannot move it.
        backgrounds: The sessions that background work has lately occupied, because a job pauses between statements.
    """

    def __init__(self) -> None:
        self.pending = deque[SqlRates]()
        self.windows = deque[SqlRates](maxlen=PERIOD_WINDOWS)
        self.periods = deque[SqlRates](maxlen=MAX_PERIODS)
        self.backgrounds = deque[float](maxlen=BACKGROUND_WINDOWS)
        self._period_windows: list[SqlRates] = []
        self.recent: SqlRates | None = None
        self.normal: SqlRates | None = None

    def add_healthy(self, rates: SqlRates) -> None:
        self.pending.append(rates)
        if len(self.pending) <= PENDING_WINDOWS:
            return
        window = self.pending.popleft()
        self.windows.append(window)
        self.backgrounds.append(measure_background_time(window))
        self.recent = _combine(list(self.windows)[-PENDING_WINDOWS:], median)
        if self.normal is None or measure_extra_time(window, self.normal) <= MAX_NORMAL_EXTRA:
            self._add_to_period(window)
        elif _is_new_workload(window, self.recent, self.normal):
            self.periods.clear()
            self._period_windows = []
            self.normal = None

    def _add_to_period(self, window: SqlRates) -> None:
        if window.get(SqlMetric.STATEMENTS) >= MIN_CLIENT_OPS:
            self._period_windows.append(window)
        if len(self._period_windows) == (PERIOD_WINDOWS if self.periods else MIN_WINDOWS):
            self.periods.append(_combine(self._period_windows, fmean))
            self._period_windows = []
            connections = min(each.connections for each in self.periods)  # without those of occasional clients
            self.normal = replace(_combine(self.periods, median), connections=connections)

    def measure_usual(self, measure: Callable[[SqlRates], float]) -> float:
        """Return the usual peak of a failure rate. Failures that grow slowly do not raise the oldest periods."""
        values = [measure(each) for each in self.periods or self.windows] or [math.inf]
        return min(max(values[:3]), max(values[-3:]))


def _is_new_workload(window: SqlRates, recent: SqlRates, normal: SqlRates) -> bool:
    """After an idle time or a surge, slower statements come from another workload."""
    has_started = recent.successes < MIN_CLIENT_OPS <= window.successes
    return has_started or recent.successes >= NEW_WORKLOAD_RATIO * normal.successes


def _combine(windows: Sequence[SqlRates], average: Callable[[Iterable[float]], float]) -> SqlRates:
    names = {name for each in windows for name in each.rates}
    return replace(
        windows[-1],
        rates={name: average(each.get(name) for each in windows) for name in sorted(names)},
        in_flight=average(each.in_flight for each in windows),
        min_in_flight=average(each.min_in_flight for each in windows),
        max_in_flight=average(each.max_in_flight for each in windows),
        connections=average(each.connections for each in windows),
    )
