"""Decides when SQL monitoring logs in, and which queries it runs, so that it adds as little load as possible."""

import math

from console.model.sql.app_traffic import AppRound
from console.model.sql.sql_causes import LOCK_ERRORS, find_error_group
from console.model.sql.sql_evidence import InspectionTopic, SqlMetric, SqlRates
from console.monitor.impact.thresholds import MIN_CLIENT_OPS

LOGIN_PERIOD_S = 60.0  # A successful login resets the account's count of failed logins, which weakens its lockout.
MIN_LOGIN_PERIOD_S = 10.0  # when only the traffic changes
RETRY_DELAYS_S = (0.0, 0.0, 3.0, 6.0, 12.0)  # Three failures confirm an outage. The last delay bounds a late recovery.
INSPECTION_PERIOD_S = 10.0  # doubles with each inspection of an incident
MAX_INSPECTION_PERIOD_S = 60.0
MIN_INSPECTION_PERIOD_S = 3.0  # when the metrics call for a query that the incident has not had


class LoginSchedule:
    """Logs in once a minute, and sooner if the login may now fail or the last one did."""

    def __init__(self) -> None:
        self._last_at = -math.inf
        self._delay_s = 0.0
        self._failures = 0  # consecutive
        self._max_connections = 0.0  # the most at which a login has worked
        self._max_successes = 0.0  # statements per second, since the last login

    def request_login(self) -> None:
        """Make a login due, because the endpoint was down and may have changed."""
        self._delay_s = 0.0

    def is_due(self, now: float, rates: SqlRates | None) -> bool:
        elapsed_s = now - self._last_at
        if elapsed_s >= self._delay_s:
            return True
        if rates is None or self._failures:
            return False
        # TiDB's metrics do not count connections that `max_connections` rejects.
        if rates.connections > self._max_connections:
            return True
        self._max_successes = max(self._max_successes, rates.successes)
        has_traffic_fallen = self._max_successes >= MIN_CLIENT_OPS and rates.successes < self._max_successes / 2
        return has_traffic_fallen and elapsed_s >= MIN_LOGIN_PERIOD_S

    def note_login(self, now: float, rates: SqlRates | None, *, has_failed: bool, has_problem: bool) -> None:
        """Schedule the next login.

        Args:
            has_failed: The server did not complete the login, which indicates an outage.
            has_problem: The credentials are missing or unusable.
        """
        self._last_at = now
        self._max_successes = 0.0
        if has_failed or has_problem:
            delays_s = (*RETRY_DELAYS_S, LOGIN_PERIOD_S) if has_problem else RETRY_DELAYS_S
            self._delay_s = delays_s[min(self._failures, len(delays_s) - 1)]
            self._failures += 1
            return
        self._failures = 0
        self._delay_s = LOGIN_PERIOD_S
        if rates is not None:
            self._max_connections = max(self._max_connections, rates.connections)


class InspectionSchedule:
    """Inspects an incident when it opens, and then less and less often."""

    def __init__(self) -> None:
        self._last_at = -math.inf
        self._delay_s = 0.0
        self._incident: str | None = None
        self._topics = frozenset[InspectionTopic]()  # those inspected during the incident

    def is_due(self, now: float, incident: str, topics: frozenset[InspectionTopic]) -> bool:
        is_new = incident != self._incident or not topics <= self._topics
        return now - self._last_at >= (MIN_INSPECTION_PERIOD_S if is_new else self._delay_s)

    def note_inspection(self, now: float, incident: str, topics: frozenset[InspectionTopic]) -> None:
        self._last_at = now
        if incident == self._incident:
            self._delay_s = min(2 * self._delay_s, MAX_INSPECTION_PERIOD_S)
            self._topics |= topics
        else:
            self._incident = incident
            self._delay_s = INSPECTION_PERIOD_S
            self._topics = topics


def choose_topics(rates: SqlRates | None, apps: AppRound) -> frozenset[InspectionTopic]:
    """Return the topics that could explain TiDB's metrics. Lock waits cost the most, because every store is queried."""
    topics = set[InspectionTopic]()
    if any(counts.waiting for counts in apps.apps.values()):
        topics |= {InspectionTopic.STATEMENTS, InspectionTopic.LOCKS}
    if rates is None:
        return frozenset(topics)
    if rates.in_flight:
        topics |= {InspectionTopic.STATEMENTS, InspectionTopic.DDL}
    if rates.get(SqlMetric.ERRORS):
        topics.add(InspectionTopic.DDL)
    error_groups = [find_error_group(code) for code, _ in rates.list_by_label(SqlMetric.ERRORS_BY_CODE)]
    if rates.get(SqlMetric.LOCK_WAITS) or LOCK_ERRORS in error_groups:
        topics.add(InspectionTopic.LOCKS)
    return frozenset(topics)
