"""Applies `sql_rules` to TiDB's metrics and the endpoint probes, so that the console need not run the clients."""

import math

from console.model.cluster import Cluster
from console.model.sql.sql_causes import ErrorGroup
from console.model.sql.sql_evidence import WINDOW_S, ConnectResult, SqlMetric, SqlProbeRound, SqlRates
from console.model.vocabulary import Symptom
from console.monitor.detect import sql_rules as rules
from console.monitor.detect.ledger import Detector, Ledger
from console.monitor.detect.sql_baseline import SqlBaseline
from console.monitor.impact.thresholds import MAX_DETECTION_LAG_S, MIN_CLIENT_OPS, MIN_HUNG_SESSIONS

EVALUATION_PERIOD_S = 0.9
HOLD_S = 4.5  # before a slowdown opens, or a symptom clears; one slow second stays in the window for `WINDOW_S`


class SqlTrafficDetector(Detector):
    """Detects sustained errors, failing logins, and a rise in database time."""

    raises = (Symptom.SQL_ERRORS, Symptom.SQL_LOGINS_FAIL, Symptom.SQL_STUCK)

    def __init__(self) -> None:
        self._evaluated_at = 0.0
        self._baseline = SqlBaseline()
        self._slow_since: float | None = None
        self._rising_since: dict[ErrorGroup, float] = {}
        self._last_seen: dict[Symptom, float] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        if not cluster.sql.samples or cluster.t - self._evaluated_at < EVALUATION_PERIOD_S:
            return
        self._evaluated_at = cluster.t
        rates = cluster.sql.measure_rates(cluster.t)
        if rates is None or cluster.t - rates.began < WINDOW_S - 0.5:
            return
        window = rules.SqlWindow(rates, cluster.sql.measure_rates(cluster.t, math.inf) or rates, self._baseline)
        is_in_doubt = _has_only_sparse_errors(cluster)
        is_outage = cluster.workload.outages.ongoing is not None or is_in_doubt
        self._track_rising_errors(cluster, window)
        for symptom, value in self._measure_symptoms(cluster, window, is_outage=is_outage).items():
            self._last_seen[symptom] = cluster.t
            onset = self._slow_since if symptom is Symptom.SQL_STUCK else None
            ledger.report(symptom, None, onset or rates.began, value=round(value, 1))

        if self._last_seen or is_outage or ledger.find(Symptom.SQL_ENDPOINT_DOWN, None):
            self._baseline.pending.clear()
        elif self._slow_since is None:
            self._baseline.add_healthy(rates)
        ledger.sql_baseline = self._baseline.normal
        ledger.sql_recent = self._baseline.recent

        for symptom, seen in list(self._last_seen.items()):
            if cluster.t - seen >= HOLD_S and not (is_in_doubt and symptom is Symptom.SQL_ERRORS):
                ledger.clear(symptom, None, seen)
                del self._last_seen[symptom]

    def _track_rising_errors(self, cluster: Cluster, window: rules.SqlWindow) -> None:
        """Where apps are counted, there is no need to guess whether a few errors are an app's outage."""
        groups = [] if cluster.apps.is_counted(cluster.t) else cluster.sql.list_sustained_errors()
        rising = (each for each in groups if not each.is_routine and rules.has_rising_errors(window, each))
        self._rising_since = {each: self._rising_since.get(each, window.rates.began) for each in rising}

    def _measure_symptoms(self, cluster: Cluster, window: rules.SqlWindow, *, is_outage: bool) -> dict[Symptom, float]:
        evidence = cluster.sql
        rates = window.rates
        values = {}
        groups = [each for each in evidence.list_sustained_errors() if self._is_failing(window, each)]
        self._rising_since |= dict.fromkeys(groups, math.inf)  # Their last few errors must not prolong the incident.
        groups += [each for each, since in self._rising_since.items() if rates.began - since >= WINDOW_S]
        errors = rates.get(SqlMetric.ERRORS) if is_outage else sum(map(rates.sum_errors, groups))
        if errors >= rules.MIN_FAILURES_PER_S or (errors and is_outage):
            values[Symptom.SQL_ERRORS] = 100 * errors / max(errors, rates.get(SqlMetric.STATEMENTS))
        if evidence.is_sustained(SqlMetric.FAILED_LOGINS) and rules.has_failed_logins(window):
            values[Symptom.SQL_LOGINS_FAIL] = rates.get(SqlMetric.FAILED_LOGINS)
        if self._is_slow_for_long(rates, is_app_waiting=_is_app_waiting(cluster)):
            values[Symptom.SQL_STUCK] = 1000 * rates.database_time / max(1.0, rates.successes)
        return values

    def _is_failing(self, window: rules.SqlWindow, group: ErrorGroup) -> bool:
        if rules.has_cluster_errors(window, group) or rules.has_mostly_errors(window, group):
            return True
        is_open = Symptom.SQL_ERRORS in self._last_seen
        is_harmful = is_open or not group.is_routine or rules.has_replaced_successes(window, group)
        return is_harmful and rules.has_new_errors(window, group)

    def _is_slow(self, rates: SqlRates, *, is_app_waiting: bool) -> bool:
        normal = self._baseline.normal
        recent = self._baseline.recent
        if recent is None and rules.has_quota_queue(rates):
            return True
        if normal is None or recent is None or recent.successes < MIN_CLIENT_OPS:
            return rules.has_lock_queue(rates, None)
        was_slow = self._slow_since is not None or Symptom.SQL_STUCK in self._last_seen
        return (
            rules.has_late_statements(rates, self._baseline, was_slow=was_slow, is_app_waiting=is_app_waiting)
            or rules.has_general_slowdown(rates, normal)
            or rules.has_lock_queue(rates, normal)
            or rules.has_backlog(rates, normal)
        )

    def _is_slow_for_long(self, rates: SqlRates, *, is_app_waiting: bool) -> bool:
        if not self._is_slow(rates, is_app_waiting=is_app_waiting):
            self._slow_since = None
            return False
        self._slow_since = self._slow_since or rates.began
        is_blocked = min(rates.unfinished, rates.get(SqlMetric.LOCK_WAITS)) >= rules.MIN_HARMFUL_EXTRA
        is_stalled = is_blocked or rates.unfinished >= rates.successes / 2
        is_open = Symptom.SQL_STUCK in self._last_seen
        return is_open or is_stalled or rates.began - self._slow_since >= HOLD_S


def _is_app_waiting(cluster: Cluster) -> bool:
    counts = cluster.apps.latest.apps.values() if cluster.apps.is_counted(cluster.t) else ()
    return any(each.waiting >= MIN_HUNG_SESSIONS for each in counts)


def _has_only_sparse_errors(cluster: Cluster) -> bool:
    """Return whether an outage is in doubt. An incident that began with the end of traffic would make that a stall."""
    state = cluster.workload.outages
    if state.current is None or not state.current.is_ongoing or not state.current.is_in_doubt:
        return False
    return not state.served or cluster.t - state.served[-1].t > MAX_DETECTION_LAG_S + 2 * WINDOW_S


class SqlEndpointDetector(Detector):
    """Detects a SQL endpoint that fails continuously, or fails half of all connections."""

    raises = (Symptom.SQL_ENDPOINT_DOWN, Symptom.SQL_ENDPOINT_UNREACHABLE)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        latest = cluster.sql.find_round(cluster.t)
        if latest is None:  # Only a successful probe ends an outage.
            return
        failed = [each for each in cluster.sql.rounds if each.has_failed]
        if not any(each.has_failed for each in cluster.sql.rounds[-2:]):
            for symptom in self.raises:
                ledger.clear(symptom, None, failed[-1].t if failed else cluster.t)
        elif rules.is_endpoint_failing(cluster.sql.rounds):
            is_in_doubt = _may_work_for_clients(failed[-1], cluster, ledger)
            symptom = Symptom.SQL_ENDPOINT_UNREACHABLE if is_in_doubt else Symptom.SQL_ENDPOINT_DOWN
            ledger.report(symptom, None, failed[0].t - failed[0].seconds, detail=latest.endpoint)


def _may_work_for_clients(failure: SqlProbeRound, cluster: Cluster, ledger: Ledger) -> bool:
    """Return whether the endpoint may fail only for the console, as behind a firewall or under a private name."""
    if failure.has_connected or ledger.find(Symptom.SQL_ENDPOINT_DOWN, None):
        return False
    rates = cluster.sql.measure_rates(cluster.t)
    is_serving = rates is not None and rates.successes > MIN_CLIENT_OPS
    is_refused = failure.result is ConnectResult.REFUSED
    if cluster.sql.has_reached_endpoint:
        return is_serving and not is_refused
    return is_serving or not is_refused or ledger.find(Symptom.SQL_ENDPOINT_UNREACHABLE, None) is not None
