"""The rules that open a SQL incident. "What opens an incident" in `docs/reference/sql-outages.md` has examples.

Each needs positive evidence. Lower traffic alone is none, because clients also finish and go idle.

Rates come from TiDB's metrics over the last 4s. The long baseline (`normal`) is the median of up to 30 healthy minutes.
The recent baseline trails by about 12s, and includes background work. Database time is the time spent in statements per
second, measured in sessions, and counts as extra once latency triples, overall or for one statement type.

    has_cluster_errors      Errors that are never normal fail 2% of statements, or 40% of one write type.
    has_mostly_errors       Errors that are not routine fail 80% of statements.
    has_new_errors          Errors fail 2% of statements, or 40% of one write type. Over 12s, their share has tripled,
                            or risen by 40 points.
    has_rising_errors       Without app counts: errors that are not routine have tripled for 4s, whatever their share.
    has_replaced_successes  Routine errors, such as duplicate keys, are new and replace 10% of the successes, overall or
                            of one type.
    has_failed_logins       They have tripled. Traffic or connections are 25% below the long baseline, or over 10 logins
                            fail per second.
    has_late_statements     1.5 extra sessions beyond the background work of the last 2 minutes (or of now, if 3
                            sessions of an app wait), and 25% fewer statements finish on time than at any recent moment.
    has_general_slowdown    1.5 extra sessions against the long baseline, and 80% of the most frequent statement type is
                            late, at less than twice the traffic.
    has_lock_queue          1.5 extra sessions wait for locks. Their statements are unfinished or take 128ms, or
                            throughput has halved.
    has_backlog             10 extra sessions run such statements, not counting quota waits.
    has_quota_queue         At startup: 3 sessions wait for a quota, for 2s per statement on the cluster.
    is_endpoint_failing     Two timeouts in a row, or three failures in six probes.

Failures need 0.5 per second, in three scrapes. A slowdown must hold for 4.5s, unless statements have stalled.

TiDB times a store request when it ends, so a long scan first counts as TiDB's own time.
"""

from collections.abc import Sequence
from typing import NamedTuple

from console.model.sql.database_time import (
    list_statement_types,
    measure_background_time,
    measure_extra_time,
    measure_late_share,
    measure_lock_time,
    measure_quota_time,
    measure_slow_time,
    measure_timely_share,
)
from console.model.sql.sql_causes import ErrorGroup
from console.model.sql.sql_evidence import SqlMetric, SqlProbeRound, SqlRates
from console.monitor.impact.thresholds import (
    DEGRADED_SHARE,
    ERROR_RATE_RATIO,
    MAX_HEALTH_CHECKS_PER_S,
    MIN_CLIENT_OPS,
    MIN_HUNG_SESSIONS,
)

from .sql_baseline import NEW_WORKLOAD_RATIO, SqlBaseline

MIN_FAILURES_PER_S = 0.5
MIN_ERROR_SHARE = 0.02
MIN_REPLACED_SHARE = 0.1
MIN_TYPE_SHARE = 0.4
MIN_OUTAGE_SHARE = 0.8
MIN_HARMFUL_EXTRA = 1.5  # sessions, as is the next one
MAX_BATCH_EXTRA = 10.0
MIN_FAILED_PROBES = 3
MIN_ENDPOINT_HUNG_S = 4.0


class SqlWindow(NamedTuple):
    """The input of the traffic rules."""

    rates: SqlRates
    long_rates: SqlRates  # of all retained samples, because a few failures in one window can be chance
    baseline: SqlBaseline


def has_cluster_errors(window: SqlWindow, group: ErrorGroup) -> bool:
    return group.is_never_normal and _are_errors_frequent(window, group)


def has_mostly_errors(window: SqlWindow, group: ErrorGroup) -> bool:
    statements = window.rates.get(SqlMetric.STATEMENTS)
    return not group.is_routine and window.rates.sum_errors(group) >= MIN_OUTAGE_SHARE * statements


def has_new_errors(window: SqlWindow, group: ErrorGroup) -> bool:
    """A routine error must also pass `has_replaced_successes` to open an incident."""
    return _are_errors_frequent(window, group) and _have_errors_tripled(window, group)


def has_rising_errors(window: SqlWindow, group: ErrorGroup) -> bool:
    """However small their share, these may be all the statements of a small app, so they count once they last."""
    return window.rates.sum_errors(group) >= MIN_FAILURES_PER_S and _have_errors_tripled(window, group)


def has_replaced_successes(window: SqlWindow, group: ErrorGroup) -> bool:
    """The share of errors alone also rises when other clients finish, or when a new client only has errors."""
    for before in filter(None, (window.baseline.recent, window.baseline.normal)):
        new_errors = window.rates.sum_errors(group) - before.sum_errors(group)
        for metric in (SqlMetric.STATEMENTS, *(SqlMetric.COUNT_BY_TYPE + name for name in group.statement_types)):
            count = window.rates.get(metric)
            usual = before.get(metric)
            lost = usual - (count - new_errors)
            is_replaced = min(new_errors / 2, MIN_TYPE_SHARE * usual) < lost <= 2 * new_errors
            if is_replaced and MIN_REPLACED_SHARE * usual <= new_errors <= 2 * count:
                return True
    return False


def has_failed_logins(window: SqlWindow) -> bool:
    """Health checks also fail to log in. The app may have left long ago, so this uses the long baseline."""
    rates = window.rates
    normal = window.baseline.normal
    usual = 0.0 if normal is None else window.baseline.measure_usual(lambda each: each.get(SqlMetric.FAILED_LOGINS))
    if rates.get(SqlMetric.FAILED_LOGINS) < ERROR_RATE_RATIO * usual + MIN_FAILURES_PER_S:
        return False
    has_lost_clients = normal is not None and (
        rates.successes < DEGRADED_SHARE * normal.successes or rates.connections < DEGRADED_SHARE * normal.connections
    )
    return has_lost_clients or rates.get(SqlMetric.FAILED_LOGINS) > MAX_HEALTH_CHECKS_PER_S


def has_late_statements(rates: SqlRates, baseline: SqlBaseline, *, was_slow: bool, is_app_waiting: bool) -> bool:
    """A job's statements are slow as usual, so the job cannot explain an app's sessions that wait far longer."""
    recent = baseline.recent or rates
    normal = baseline.normal or rates
    paused_jobs = 0.0 if is_app_waiting else max(baseline.backgrounds) - measure_background_time(recent)
    extra = min(measure_extra_time(rates, recent) - paused_jobs, measure_extra_time(rates, normal))
    share = measure_timely_share(rates, recent, baseline.windows)
    is_new_job = extra < rates.connections - recent.connections + 1 and rates.successes >= MIN_CLIENT_OPS
    if is_new_job:  # Its quota waits are intended, and any lost statements were never sent.
        extra -= measure_quota_time(rates, recent)
        share *= max(1.0, recent.successes / rates.successes)
    elif rates.successes < MIN_CLIENT_OPS:  # The app may have gone quiet while a job runs.
        extra -= _measure_new_scans(rates, recent)
    return extra >= MIN_HARMFUL_EXTRA and share < (1.0 if was_slow else DEGRADED_SHARE)


def has_general_slowdown(rates: SqlRates, normal: SqlRates) -> bool:
    extra = measure_extra_time(rates, normal) - measure_quota_time(rates, normal)
    if not list_statement_types(normal):  # Without histograms, a job's few scans would pass for every statement.
        extra -= _measure_new_scans(rates, normal)
    is_same_workload = rates.successes < NEW_WORKLOAD_RATIO * normal.successes
    return is_same_workload and extra >= MIN_HARMFUL_EXTRA and measure_late_share(rates, normal) >= MIN_OUTAGE_SHARE


def has_lock_queue(rates: SqlRates, normal: SqlRates | None) -> bool:
    """Database time can stay flat if the waiting sessions replace busy ones, so lost throughput also shows harm."""
    has_halved = normal is not None and rates.successes < normal.successes / 2
    is_harmful = has_halved or measure_slow_time(rates, normal) >= MIN_HARMFUL_EXTRA
    return is_harmful and measure_lock_time(rates, normal) >= MIN_HARMFUL_EXTRA


def has_backlog(rates: SqlRates, normal: SqlRates) -> bool:
    return measure_slow_time(rates, normal) - measure_quota_time(rates, normal) >= MAX_BATCH_EXTRA


def has_quota_queue(rates: SqlRates) -> bool:
    return rates.throttled >= max(MIN_HUNG_SESSIONS, 2 * rates.successes)


def is_endpoint_failing(rounds: Sequence[SqlProbeRound]) -> bool:
    failures = sum(each.has_failed for each in rounds)
    is_hung = sum(each.seconds for each in rounds[-2:] if each.has_failed) >= MIN_ENDPOINT_HUNG_S
    return failures >= (2 if is_hung else MIN_FAILED_PROBES)


def _measure_read_time(rates: SqlRates) -> float:
    """Return the time in finished read requests to stores, in sessions."""
    return sum(rate for _, rate in rates.list_by_label(SqlMetric.READ_SECONDS))


def _measure_new_scans(rates: SqlRates, before: SqlRates) -> float:
    """Return how many sessions may be new ones that keep completing reads."""
    return max(0.0, min(rates.connections - before.connections, _measure_read_time(rates) - _measure_read_time(before)))


def _are_errors_frequent(window: SqlWindow, group: ErrorGroup) -> bool:
    """TiDB does not count errors by statement type, so they are compared with each type that can have them."""
    before = window.baseline.recent or window.rates
    type_rates = [before.get(SqlMetric.COUNT_BY_TYPE + name) for name in group.statement_types]
    limits = [MIN_TYPE_SHARE * rate for rate in type_rates if rate >= MIN_CLIENT_OPS]
    return window.rates.sum_errors(group) >= min([*limits, MIN_ERROR_SHARE * window.rates.get(SqlMetric.STATEMENTS)])


def _have_errors_tripled(window: SqlWindow, group: ErrorGroup) -> bool:
    if window.baseline.normal is None:
        return False
    usual_share = window.baseline.measure_usual(lambda each: each.sum_errors(group) / each.get(SqlMetric.STATEMENTS))
    min_share = min(ERROR_RATE_RATIO * usual_share, usual_share + MIN_TYPE_SHARE)
    statements = max(each.get(SqlMetric.STATEMENTS) for each in (window.long_rates, window.baseline.normal))
    return window.long_rates.sum_errors(group) >= min_share * statements + MIN_FAILURES_PER_S
