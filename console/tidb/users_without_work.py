"""Decides whether a SQL user that has errors, but no work in the summary, is an app that is down."""

import math
from collections.abc import Sequence
from typing import NamedTuple

from console.model.sql.app_traffic import SLOW_POLL_S
from console.monitor.impact.thresholds import ERROR_RATE_RATIO, OUTAGE_S

from .app_names import MIN_APP_REQUESTS
from .app_queries import SYSTEM_DATABASES, Category, ServerCounters

MAX_SCRAPE_GAP_S = 70.0  # Exporters are scraped at least once a minute.
MIN_MONITORING_S = 3  # An app's pool reads its metadata in less time.
STANDING_ERROR_S = 3600
MIN_STANDING_RATE = 1 / 60  # errors per second; fewer cannot have been continuous
_MONITOR_CATEGORIES = (Category.MONITORING, Category.POLL, Category.CHECK)


class _HeldErrors(NamedTuple):
    total: int
    first_at: float
    last_at: float


class UsersWithoutWork:
    """Such a user is an app, with two exceptions that both rest on what it keeps doing.

    A monitor keeps reading system tables without selecting an app's database, and some of its queries fail on TiDB.
    A forgotten client has had the same error at the same rate for over an hour.
    """

    def __init__(self) -> None:
        self._t = 0.0
        self._served_at: dict[str, float] = {}  # by user; too few statements for an app
        self._held: dict[tuple[str, str], _HeldErrors] = {}  # by user and code; too few for an app
        self._last_seen: dict[str, int] = {}  # by user, on the servers' clocks
        self._monitored_at: dict[str, float] = {}  # by user

    def learn(self, t: float, servers: Sequence[ServerCounters]) -> None:
        """Note which users have monitored the cluster since the last poll."""
        self._t = t
        self._held = {key: held for key, held in self._held.items() if t - held.last_at <= OUTAGE_S}
        self._served_at = {user: at for user, at in self._served_at.items() if t - at <= MAX_SCRAPE_GAP_S}
        last_seen = dict[str, int]()
        for server in servers:
            for ((user, database), category), totals in server.statements.items():
                is_outside_apps = category is Category.CHECK or not database or database in SYSTEM_DATABASES
                is_repeated = totals.last_seen - totals.first_seen >= MIN_MONITORING_S or user in self._monitored_at
                if category in _MONITOR_CATEGORIES and is_outside_apps and is_repeated:
                    last_seen[user] = max(last_seen.get(user, 0), totals.last_seen)
        self._monitored_at = {user: at for user, at in self._monitored_at.items() if t - at <= MAX_SCRAPE_GAP_S}
        self._monitored_at |= {user: t for user, seen in last_seen.items() if seen != self._last_seen.get(user)}
        self._last_seen = last_seen

    def note_success(self, user: str) -> None:
        self._served_at[user] = self._t

    def measure_silence(self, user: str) -> float:
        """Return the seconds since `note_success`. No outage of the user can have begun earlier."""
        return self._t - self._served_at.get(user, -math.inf)

    def hold_errors(self, key: tuple[str, str], count: int, seconds: float) -> None:
        """Keep the errors of a round that lasted `seconds`, in case more follow and make the user an app."""
        total, first_at, _ = self._held.get(key, (0, self._t - seconds, 0.0))
        if total < MIN_APP_REQUESTS:
            self._held[key] = _HeldErrors(total + count, first_at, self._t)

    def take_errors(self, key: tuple[str, str]) -> tuple[int, float]:
        """Return the number of held errors, and for how long the user has had nothing but errors."""
        total, first_at, _ = self._held.pop(key, (0, self._t, 0.0))
        return total, min(self._t - first_at, self.measure_silence(key[0]))

    def is_failing_app(
        self, servers: Sequence[ServerCounters], key: tuple[str, str], *, is_known: bool, rate: float = 0.0
    ) -> bool:
        """Return whether the errors of a user and code are those of an app.

        Args:
            is_known: The user has been an app before.
            rate: The errors per second in the latest round.
        """
        if key[0] in self._monitored_at:
            return False
        errors = [server.errors[key] for server in servers if key in server.errors]
        total = sum(each.total for each in errors)
        span_s = max((each.span_s for each in errors), default=0)
        usual_rate = total / max(span_s, 1)
        max_rate = ERROR_RATE_RATIO * usual_rate + 2 / SLOW_POLL_S  # A round can be too short for even one.
        is_forgotten = span_s > STANDING_ERROR_S and usual_rate >= MIN_STANDING_RATE and rate <= max_rate
        return is_known or (total >= MIN_APP_REQUESTS and not is_forgotten)
