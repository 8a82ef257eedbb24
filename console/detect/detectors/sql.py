"""Detects failing SQL clients from the server side, so that the console need not run the clients.

Each symptom needs positive evidence. Lower traffic alone is none, because clients also finish and go idle.
"""

from __future__ import annotations

import math
from collections import defaultdict, deque
from statistics import median

from console.detect.ledger import Detector, Ledger
from console.detect.sql_baseline import SqlBaseline
from console.impact.thresholds import (
    DEGRADED_SHARE,
    ERROR_RATE_RATIO,
    MIN_CLIENT_OPS,
)
from console.model.cluster import Cluster
from console.model.database_time import (
    list_statement_types,
    measure_extra_time,
    measure_latency,
    measure_lock_time,
    measure_timely_share,
)
from console.model.sql_causes import OTHER_ERRORS, ErrorGroup, find_error_group
from console.model.sql_evidence import WINDOW_S, SqlEvidence, SqlMetric, SqlRates
from console.model.vocabulary import Symptom

EVALUATION_PERIOD_S = 0.9
CLEAR_AFTER_S = 5.0
MIN_FAILED_ROUNDS = 3  # of the recent rounds, if the failures are intermittent
MIN_ENDPOINT_DOWN_S = 4.0

MIN_ERROR_RATE = 0.7  # per second
# The fraction of statements that must fail:
MIN_ABNORMAL_SHARE = 0.02  # with errors that are never normal
MIN_INCREASED_SHARE = 0.1  # if the errors are new
MIN_TYPE_SHARE = 0.4  # of one statement type, if the errors are new
MIN_OUTAGE_SHARE = 0.8  # if they are routine, or their normal rate is unknown

# Extra database time, in sessions. A batch job adds one for each of its connections.
MAX_NORMAL_EXTRA = 0.5
MIN_HARMFUL_EXTRA = 1.5  # if other statements are late, or if it is spent on locks or quotas; half of it if both
UNHARMED_SHARE = 0.92  # of the timely statements
MAX_BATCH_EXTRA = 10.0
MIN_SLOW_LATENCY_S = 0.1
MIN_STUCK_LATENCY_S = 10.0  # Without a baseline, statements must take this long.
SUSTAINED_S = 4.5  # A single slow second stays in the window for `WINDOW_S`.
NEW_WORKLOAD_RATIO = 2.0
NEW_WORKLOAD_WINDOWS = 20


class SqlTrafficDetector(Detector):
    """Detects sustained errors, failing logins, and a rise in database time."""

    raises = (Symptom.SQL_ERRORS, Symptom.SQL_LOGINS_FAIL, Symptom.SQL_STUCK)

    def __init__(self) -> None:
        self._evaluated_at = 0.0
        self._baseline = SqlBaseline()
        self._harmless_extra = deque[float](maxlen=2 * NEW_WORKLOAD_WINDOWS)
        self._busier_windows = 0
        self._slow_since: float | None = None
        self._last_seen: dict[Symptom, float] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        if not cluster.sql.samples or cluster.t - self._evaluated_at < EVALUATION_PERIOD_S:
            return
        self._evaluated_at = cluster.t
        rates = cluster.sql.measure_rates(cluster.t)
        if rates is not None and cluster.t - rates.began >= WINDOW_S - 0.5:
            values = {
                Symptom.SQL_ERRORS: 100 * _measure_abnormal_errors(cluster.sql, rates, self._baseline),
                Symptom.SQL_LOGINS_FAIL: _measure_failed_logins(cluster.sql, rates, self._baseline),
                Symptom.SQL_STUCK: 1000 * rates.database_time / max(1.0, rates.successes)
                if self._is_slow_for_long(rates)
                else 0.0,
            }
            for symptom, value in values.items():
                if value:
                    self._last_seen[symptom] = cluster.t
                    onset = self._slow_since if symptom is Symptom.SQL_STUCK else None
                    ledger.report(symptom, None, onset or rates.began, value=round(value, 1))
            self._learn(rates, ledger)
            self._clear_absent_symptoms(cluster.t, ledger)

    def _clear_absent_symptoms(self, now: float, ledger: Ledger) -> None:
        for symptom, seen in list(self._last_seen.items()):
            if now - seen >= CLEAR_AFTER_S:
                ledger.clear(symptom, None, seen)
                del self._last_seen[symptom]

    def _is_slow_for_long(self, rates: SqlRates) -> bool:
        if not self._is_slow(rates):
            self._slow_since = None
            return False
        self._slow_since = self._slow_since or rates.began
        # Among many quick statements, a few are in flight at every scrape without being the same ones.
        has_waited_throughout = rates.unfinished >= max(rates.database_time / 2, MIN_SLOW_LATENCY_S * rates.successes)
        is_known = Symptom.SQL_STUCK in self._last_seen
        return is_known or has_waited_throughout or rates.began - self._slow_since >= SUSTAINED_S

    def _is_slow(self, rates: SqlRates) -> bool:
        normal = self._baseline.normal
        blocked = measure_lock_time(rates, normal) + rates.throttled
        if normal is None:
            if blocked >= rates.database_time / 4:
                return max(rates.unfinished, rates.min_in_flight - 2 * rates.successes) >= MIN_HARMFUL_EXTRA
            return rates.min_in_flight >= max(MIN_HARMFUL_EXTRA, MIN_STUCK_LATENCY_S * rates.successes)

        extra = measure_extra_time(rates, normal)
        if extra <= MAX_NORMAL_EXTRA:
            return False
        new_extra = extra - median(self._harmless_extra or [0.0])
        min_share = DEGRADED_SHARE if self._slow_since is None else UNHARMED_SHARE
        are_others_late = self._measure_timely_share(rates, normal) < min_share
        if are_others_late or Symptom.SQL_STUCK in self._last_seen:
            min_extra = MIN_HARMFUL_EXTRA / 2 if blocked >= new_extra / 2 else MIN_HARMFUL_EXTRA
            if new_extra >= min_extra:
                return True
        latency_s = max(measure_latency(rates, name) for name in ("", *list_statement_types(normal)))
        slow_extra = extra if latency_s >= MIN_SLOW_LATENCY_S else min(extra, rates.unfinished)
        return slow_extra >= MAX_BATCH_EXTRA or min(slow_extra, blocked) >= MIN_HARMFUL_EXTRA

    def _measure_timely_share(self, rates: SqlRates, normal: SqlRates) -> float:
        """Traffic may fall just as a batch job connects. The lost statements were then never sent, and are not late."""
        recent = self._baseline.recent
        share = measure_timely_share(rates, normal, recent)
        is_from_new_sessions = measure_extra_time(rates, normal) <= rates.connections - recent.connections
        is_quick = rates.database_time < MIN_SLOW_LATENCY_S * rates.successes
        if is_from_new_sessions and is_quick:
            return share * max(1.0, recent.successes / rates.successes)
        return share

    def _learn(self, rates: SqlRates, ledger: Ledger) -> None:
        """Learn only from windows without extra time. A batch job or a busier workload is tracked separately."""
        baseline = self._baseline
        ledger.sql_baseline = normal = baseline.normal
        if self._last_seen or ledger.find(Symptom.SQL_ENDPOINT_DOWN, None):
            baseline.discard_pending()
        elif normal is None or (extra := measure_extra_time(rates, normal)) <= MAX_NORMAL_EXTRA:
            baseline.add_healthy(rates)
            self._harmless_extra.append(0.0)
            self._busier_windows = 0
        elif self._slow_since is None and self._measure_timely_share(rates, normal) >= UNHARMED_SHARE:
            self._harmless_extra.append(extra)
            self._busier_windows += rates.successes >= NEW_WORKLOAD_RATIO * normal.successes
            if self._busier_windows >= NEW_WORKLOAD_WINDOWS:
                baseline.forget()


def _sum_errors(rates: SqlRates) -> dict[ErrorGroup, float]:
    """Return the failed statements per second, by error group."""
    errors = defaultdict[ErrorGroup, float](float)
    for code, rate in rates.list_by_label(SqlMetric.ERRORS_BY_CODE):
        errors[find_error_group(code)] += rate
    return errors or {OTHER_ERRORS: rates.get(SqlMetric.ERRORS)}  # Older recordings have no codes.


def _measure_share(rates: SqlRates, group: ErrorGroup) -> float:
    return _sum_errors(rates).get(group, 0.0) / max(rates.get(SqlMetric.STATEMENTS), MIN_CLIENT_OPS)


def _measure_abnormal_errors(evidence: SqlEvidence, rates: SqlRates, baseline: SqlBaseline) -> float:
    """Return the fraction of statements that fail with errors that are sustained and abnormal."""
    if rates.get(SqlMetric.ERRORS) < MIN_ERROR_RATE or not evidence.is_sustained(SqlMetric.ERRORS):
        return 0.0
    codes = [code for code, _ in rates.list_by_label(SqlMetric.ERRORS_BY_CODE)]
    sustained = {find_error_group(code) for code in codes if evidence.is_sustained(SqlMetric.ERRORS_BY_CODE + code)}
    groups = [group for group in _sum_errors(rates) if group in sustained or not codes]
    return min(1.0, sum(_measure_share(rates, group) for group in groups if _is_abnormal(group, rates, baseline)))


def _is_abnormal(group: ErrorGroup, rates: SqlRates, baseline: SqlBaseline) -> bool:
    share = _measure_share(rates, group)
    if group.is_never_normal:
        return share >= MIN_ABNORMAL_SHARE
    if not group.is_routine and share >= MIN_OUTAGE_SHARE:
        return True
    if baseline.normal is None:
        return False
    # Errors that grow slowly would raise the median too, but not the oldest periods.
    oldest_share = max(_measure_share(each, group) for each in list(baseline.periods)[:3])
    normal_share = min(oldest_share, max(_measure_share(each, group) for each in list(baseline.periods)[-3:]))
    if share < min(ERROR_RATE_RATIO * normal_share, normal_share + 0.5):
        return False
    # TiDB does not count errors by statement type, so they are compared with each type that can have them.
    metrics = [SqlMetric.COUNT_BY_TYPE + name for name in group.statement_types]
    if not group.is_routine:
        rarest = min((rate for rate in map(baseline.recent.get, metrics) if rate >= MIN_CLIENT_OPS), default=math.inf)
        is_much_of_a_type = _sum_errors(rates)[group] >= MIN_TYPE_SHARE * rarest
        return share >= (MIN_ABNORMAL_SHARE / 2 if is_much_of_a_type else MIN_INCREASED_SHARE)
    if _have_replaced_successes(group, rates, baseline.recent, SqlMetric.STATEMENTS, MIN_OUTAGE_SHARE):
        return True
    return any(_have_replaced_successes(group, rates, baseline.recent, each, MIN_TYPE_SHARE) for each in metrics)


def _have_replaced_successes(
    group: ErrorGroup, rates: SqlRates, recent: SqlRates, metric: str, min_share: float
) -> bool:
    """Return whether new errors account for the lost successes among the statements that `metric` counts.

    The share of errors alone also rises when other clients finish, or when a new client only has errors.
    """
    errors, normal_errors = (_sum_errors(each).get(group, 0.0) for each in (rates, recent))
    normal_successes = recent.get(metric) - normal_errors
    if normal_successes < MIN_CLIENT_OPS or errors < min_share * rates.get(metric):
        return False
    if errors > rates.get(metric) + MIN_ERROR_RATE:  # They come from another type.
        return False
    lost = normal_successes - (rates.get(metric) - errors)
    return lost >= min_share * normal_successes / 2 and errors - normal_errors >= lost / 2


def _measure_failed_logins(evidence: SqlEvidence, rates: SqlRates, baseline: SqlBaseline) -> float:
    """Health checks and port scans also fail to log in, so the failures must be new, and replace traffic."""
    failed = rates.get(SqlMetric.FAILED_LOGINS)
    if (
        baseline.normal is None
        or failed <= ERROR_RATE_RATIO * baseline.normal.get(SqlMetric.FAILED_LOGINS) + MIN_CLIENT_OPS
    ):
        return 0.0
    has_fallen = rates.successes < DEGRADED_SHARE * baseline.recent.successes
    return failed if has_fallen and evidence.is_sustained(SqlMetric.FAILED_LOGINS) else 0.0


class SqlEndpointDetector(Detector):
    """Detects a SQL endpoint that fails continuously, or fails half of all connections."""

    raises = (Symptom.SQL_ENDPOINT_DOWN,)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        latest = cluster.sql.find_round(cluster.t)
        if latest is None:  # Only a successful probe ends an outage.
            return
        failed = [each for each in cluster.sql.rounds if each.has_failed]
        last_two = cluster.sql.rounds[-2:]
        if not any(each.has_failed for each in last_two):
            ledger.clear(Symptom.SQL_ENDPOINT_DOWN, None, failed[-1].t if failed else cluster.t)
            return
        is_hung = sum(each.seconds for each in last_two if each.has_failed) >= MIN_ENDPOINT_DOWN_S
        if len(failed) >= (2 if is_hung else MIN_FAILED_ROUNDS):
            ledger.report(Symptom.SQL_ENDPOINT_DOWN, None, failed[0].t - failed[0].seconds, detail=latest.endpoint)
