"""Detects failing SQL clients from the server side, so that the console need not run the clients.

Each symptom needs positive evidence. Lower traffic alone is none, because clients also finish and go idle.
"""

from __future__ import annotations

from collections import defaultdict, deque
from statistics import median

from console.detect.ledger import Detector, Ledger
from console.impact.thresholds import DEGRADED_SHARE, ERROR_RATE_RATIO, MIN_CLIENT_OPS, UNEXPLAINED_SHARE
from console.model.cluster import Cluster
from console.model.sql_causes import OTHER_ERRORS, ErrorGroup, find_error_group
from console.model.sql_evidence import WINDOW_S, SqlEvidence, SqlMetric, SqlRates
from console.model.vocabulary import Symptom

EVALUATION_PERIOD_S = 0.9
BASELINE_WINDOWS = 60
RECENT_WINDOWS = 8  # These are not in the baseline yet, because they may show the start of an outage.
MIN_BASELINE_WINDOWS = 5
CLEAR_AFTER_S = 3.0
MIN_ERROR_RATE = 0.7  # per second
# The fraction of statements that must fail:
MIN_ABNORMAL_SHARE = 0.02  # with errors that are never normal
MIN_INCREASED_SHARE = 0.1  # if the errors are new
MIN_OUTAGE_SHARE = 0.8  # if they are routine, or their normal rate is unknown
MIN_STUCK_STATEMENTS = 2  # One may be an ordinary report or batch job.
MIN_STUCK_LATENCY_S = 2.0
MIN_FAILED_ROUNDS = 3  # of the recent rounds, if the failures are intermittent
MIN_ENDPOINT_DOWN_S = 4.0


class SqlTrafficDetector(Detector):
    """Detects sustained errors, failing logins, and statements that stay in flight."""

    raises = (Symptom.SQL_ERRORS, Symptom.SQL_LOGINS_FAIL, Symptom.SQL_STUCK)

    def __init__(self) -> None:
        self._evaluated_at = 0.0
        self._history = deque[SqlRates](maxlen=BASELINE_WINDOWS + RECENT_WINDOWS)
        self._last_seen: dict[Symptom, float] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        if not cluster.sql.samples or cluster.t - self._evaluated_at < EVALUATION_PERIOD_S:
            return
        self._evaluated_at = cluster.t
        rates = cluster.sql.measure_rates(cluster.t)
        if rates is not None and cluster.t - rates.began >= WINDOW_S - 0.5:
            baseline = self._list_baseline()
            for symptom, value in _measure_symptoms(cluster.sql, rates, baseline).items():
                if value:
                    self._last_seen[symptom] = cluster.t
                    ledger.report(symptom, None, rates.began, value=round(value, 1))
            if not self._last_seen:
                self._history.append(rates)
        for symptom, seen in list(self._last_seen.items()):
            if cluster.t - seen >= CLEAR_AFTER_S:
                ledger.clear(symptom, None, seen)
                del self._last_seen[symptom]

    def _list_baseline(self) -> list[SqlRates]:
        baseline = [each for each in list(self._history)[:-RECENT_WINDOWS] if _has_traffic(each)]
        return baseline if len(baseline) >= MIN_BASELINE_WINDOWS else []


def _measure_symptoms(evidence: SqlEvidence, rates: SqlRates, baseline: list[SqlRates]) -> dict[Symptom, float]:
    """Return the value to report for each symptom, or 0 if it is absent."""
    return {
        Symptom.SQL_ERRORS: 100 * _measure_abnormal_errors(evidence, rates, baseline),
        Symptom.SQL_LOGINS_FAIL: _measure_failed_logins(evidence, rates, baseline),
        Symptom.SQL_STUCK: rates.in_flight if _is_stuck(rates, baseline) else 0.0,
    }


def _has_traffic(rates: SqlRates) -> bool:
    return rates.get(SqlMetric.STATEMENTS) >= MIN_CLIENT_OPS


def _has_fallen(rates: SqlRates, baseline: list[SqlRates], share: float) -> bool:
    return bool(baseline) and rates.successes < share * median(each.successes for each in baseline)


def _map_error_shares(rates: SqlRates) -> dict[ErrorGroup, float]:
    """Return the fraction of statements that failed, by error group."""
    statements = max(rates.get(SqlMetric.STATEMENTS), MIN_CLIENT_OPS)
    shares = defaultdict[ErrorGroup, float](float)
    for code, rate in rates.list_by_label(SqlMetric.ERRORS_BY_CODE):
        shares[find_error_group(code)] += rate / statements
    return shares or {OTHER_ERRORS: rates.get(SqlMetric.ERRORS) / statements}  # Older recordings have no codes.


def _measure_abnormal_errors(evidence: SqlEvidence, rates: SqlRates, baseline: list[SqlRates]) -> float:
    if rates.get(SqlMetric.ERRORS) < MIN_ERROR_RATE or not evidence.is_sustained(SqlMetric.ERRORS):
        return 0.0
    codes = [code for code, _ in rates.list_by_label(SqlMetric.ERRORS_BY_CODE)]
    sustained = {find_error_group(code) for code in codes if evidence.is_sustained(SqlMetric.ERRORS_BY_CODE + code)}
    normal_shares = [_map_error_shares(each) for each in baseline]
    total = 0.0
    for group, share in _map_error_shares(rates).items():
        normal = sum(each.get(group, 0.0) for each in normal_shares) / max(1, len(baseline))
        is_new = share >= min(ERROR_RATE_RATIO * normal, normal + 0.5)
        if group.is_never_normal:
            is_abnormal = share >= MIN_ABNORMAL_SHARE
        elif group.is_routine:
            is_abnormal = is_new and share >= MIN_OUTAGE_SHARE and _have_replaced_successes(rates, baseline)
        else:
            is_abnormal = is_new and share >= (MIN_INCREASED_SHARE if baseline else MIN_OUTAGE_SHARE)
        if is_abnormal and (group in sustained or not codes):
            total += share
    return min(1.0, total)


def _have_replaced_successes(rates: SqlRates, baseline: list[SqlRates]) -> bool:
    """Return whether new errors account for the lost successes. Their share also rises when other clients finish."""
    if not _has_fallen(rates, baseline, UNEXPLAINED_SHARE):
        return False
    lost = median(each.successes for each in baseline) - rates.successes
    return rates.get(SqlMetric.ERRORS) - max(each.get(SqlMetric.ERRORS) for each in baseline) >= lost / 2


def _measure_failed_logins(evidence: SqlEvidence, rates: SqlRates, baseline: list[SqlRates]) -> float:
    """Health checks and port scans also fail to log in, so the failures must be new, and replace traffic."""
    if not evidence.is_sustained(SqlMetric.FAILED_LOGINS) or not _has_fallen(rates, baseline, DEGRADED_SHARE):
        return 0.0
    normal = median(each.get(SqlMetric.FAILED_LOGINS) for each in baseline)
    failed = rates.get(SqlMetric.FAILED_LOGINS)
    return failed if failed > ERROR_RATE_RATIO * normal + MIN_CLIENT_OPS else 0.0


def _is_stuck(rates: SqlRates, baseline: list[SqlRates]) -> bool:
    normal_in_flight = median(each.in_flight for each in baseline) if baseline else 0.0
    normal_unfinished = median(each.unfinished for each in baseline) if baseline else 0.0
    normal_lock_waits = median(each.get(SqlMetric.LOCK_WAITS) for each in baseline) if baseline else 0.0
    is_slow = rates.min_in_flight >= MIN_STUCK_LATENCY_S * rates.successes
    has_fallen = _has_fallen(rates, baseline, UNEXPLAINED_SHARE)

    # Statements on hot rows also wait for locks, but they keep finishing.
    min_blocked = 1 if has_fallen and is_slow else MIN_STUCK_STATEMENTS
    unfinished = rates.unfinished - normal_unfinished
    lock_waits = rates.get(SqlMetric.LOCK_WAITS) - (0.0 if has_fallen else normal_lock_waits)
    blocked = unfinished if lock_waits >= unfinished / 4 else 0.0
    if round(blocked) >= max(min_blocked, (rates.in_flight - normal_unfinished) / 2):
        return True
    if rates.min_in_flight < MIN_STUCK_STATEMENTS:
        return False
    if rates.throttled >= rates.in_flight / 4:
        return _has_fallen(rates, baseline, DEGRADED_SHARE) or (is_slow and not baseline)
    # If a client only finishes, the remaining statements are slow too, but there are fewer of them than before.
    has_piled_up = rates.min_in_flight >= max(normal_in_flight - 1, normal_unfinished + MIN_STUCK_STATEMENTS)
    return is_slow and has_fallen and has_piled_up


class SqlEndpointDetector(Detector):
    """Detects a SQL endpoint that fails continuously, or fails half of all connections."""

    raises = (Symptom.SQL_ENDPOINT_DOWN,)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        latest = cluster.sql.find_round(cluster.t)
        failed = [each for each in cluster.sql.rounds if each.has_failed]
        last_two = cluster.sql.rounds[-2:]
        if latest is None or not any(each.has_failed for each in last_two):
            ledger.clear(Symptom.SQL_ENDPOINT_DOWN, None, failed[-1].t if failed else cluster.t)
            return
        is_hung = sum(each.seconds for each in last_two if each.has_failed) >= MIN_ENDPOINT_DOWN_S
        if len(failed) >= (2 if is_hung else MIN_FAILED_ROUNDS):
            ledger.report(Symptom.SQL_ENDPOINT_DOWN, None, failed[0].t - failed[0].seconds, detail=latest.endpoint)
