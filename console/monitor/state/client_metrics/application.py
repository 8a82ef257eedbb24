"""Folds app probe results into the cluster. After the first success, the probes become the throughput source."""

import math
from functools import reduce
from itertools import pairwise

import msgspec

from console.model.application import (
    ApplicationReport,
    ApplicationState,
    DataStatus,
    Panic,
    Period,
    SqlRound,
    Verification,
)
from console.model.clients.workload import SummaryCounters, TrafficSample, Workload
from console.model.cluster import Cluster
from console.model.observation import Observation
from console.model.sql.sql_evidence import SqlMetric, scale_max_age
from console.monitor.impact.thresholds import (
    MAX_APP_SILENCE_S,
    MAX_INTERVALS,
)
from console.util.structs import replace

MAX_PROBES_PER_REPORT = 1000
MAX_STALLS = 200
MAX_PROBES = 2400  # ten minutes
MAX_VERIFICATIONS = 100
MAX_PANICS = 50
MAX_HANGS = 50
MAX_SQL_ROUNDS = 600
MAX_METRICS_AGE_S = 3.0  # a failed server keeps its last rates
MIN_LOCK_WAITS_PER_S = 0.3  # less is a stray wait averaged over a long scrape interval, not a blocked client
SAME_REQUEST_S = 0.1  # distinct probes are sent more than this far apart
MAX_SPENT_US = 2**63
MIN_REPORT_S = 0.001


def fold_report(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `report` observation, which holds one second of app probe results.

    An invalid report is ignored, which leaves a gap in the measurements.
    """
    report = msgspec.convert(obs.data, ApplicationReport)
    if not _is_valid_report(report):
        return cluster
    application = _add_report(cluster.application, report, obs.t)
    if application.last_pass is None or report.paused:
        return replace(cluster, application=application)
    return replace(cluster, application=application, workload=_add_interval(cluster.workload, report, obs.t))


def fold_verification(cluster: Cluster, obs: Observation) -> Cluster:
    verification = replace(msgspec.convert(obs.data, Verification), t=obs.t)
    if cluster.application is None:
        return cluster
    verifications = (*cluster.application.verifications, verification)[-MAX_VERIFICATIONS:]
    has_verified = cluster.application.has_verified or verification.status is DataStatus.PASSED
    application = replace(cluster.application, verifications=verifications, has_verified=has_verified)
    return replace(cluster, application=application)


def fold_sql_round(cluster: Cluster, obs: Observation) -> Cluster:
    """Record a SQL probe round, with TiDB's rate of lock waits at the time."""
    sql_round = msgspec.convert(obs.data, SqlRound)
    if cluster.application is None or not 0 <= sql_round.seconds < math.inf:
        return cluster
    lock_waits = _sum_lock_waits(cluster, obs.t)
    rounds = (*cluster.application.sql_rounds, replace(sql_round, t=obs.t, lock_waits=lock_waits))
    return replace(cluster, application=replace(cluster.application, sql_rounds=rounds[-MAX_SQL_ROUNDS:]))


def _sum_lock_waits(cluster: Cluster, t: float) -> float:
    rate = 0.0
    for server in cluster.sql_servers.values():
        metrics = server.metrics
        if metrics is None or t - metrics.at > scale_max_age(MAX_METRICS_AGE_S, metrics.seconds):
            continue
        server_rate = metrics.rates.get(SqlMetric.LOCK_WAITS, 0.0)
        if server_rate >= MIN_LOCK_WAITS_PER_S:
            rate += server_rate
    return rate


def keep_application_count(before: Cluster, after: Cluster) -> Cluster:
    """Return `after`, but keep the throughput data of `before` if it comes from the app probes.

    Once a probe has passed, the probes are the only source of throughput, and rates from other clients are ignored. The
    error messages of those clients are still taken from `after`.
    """
    if not before.workload.by_application or after.workload is before.workload:
        return after
    return replace(after, workload=replace(before.workload, complaints=after.workload.complaints))


def _is_valid_report(report: ApplicationReport) -> bool:
    ages = (*report.passed, *report.failed, *report.timed_out, report.waited_s, report.hung_s)
    ages += tuple(age for hang in report.ended_hangs for age in hang)
    return (
        MIN_REPORT_S <= report.seconds < math.inf
        and 0 < report.within_s < math.inf
        and 0 <= report.spent_us < MAX_SPENT_US
        and len(ages) <= MAX_PROBES_PER_REPORT
        and all(0 <= age < math.inf for age in ages)
    )


def _add_report(before: ApplicationState | None, report: ApplicationReport, t: float) -> ApplicationState:
    """Return the app's state after a report made at session time `t`.

    The report gives ages, in seconds before `t`, which are converted to session times here.
    """
    before = before or ApplicationState(report.phase, report.within_s, t=t, decided_until=t)

    # A stall is a long gap between two consecutive passes.
    new_passes = sorted(t - age for age in report.passed)
    passes = new_passes if before.last_pass is None else [before.last_pass, *new_passes]
    if report.paused and passes and before.t - passes[-1] <= MAX_APP_SILENCE_S:
        passes = [t]  # A pause neither starts nor ends a stall.
    gaps = (Period(began, ended) for began, ended in pairwise(passes))
    new_stalls = [gap for gap in gaps if gap.seconds > MAX_APP_SILENCE_S]

    # Failures before the app first became ready are not an outage.
    new_failures = []
    timeout_count = 0
    if before.last_pass is not None:
        new_failures = [t - age for age in report.failed]
        timeout_count = len(report.timed_out)

    new_panics = [Panic(t, text) for text in report.panics]
    return ApplicationState(
        phase=report.phase,
        within_s=report.within_s,
        t=t,
        decided_until=t - report.waited_s,
        last_pass=max(passes, default=None),
        stalls=(*before.stalls, *new_stalls)[-MAX_STALLS:],
        failures=tuple(sorted([*before.failures, *new_failures])[-MAX_PROBES:]),
        error=report.error or before.error,
        panics=(*before.panics, *new_panics)[-MAX_PANICS:],
        end=report.end,
        error_kind=report.error_kind if report.error else before.error_kind,
        passes=(*before.passes, *new_passes)[-MAX_PROBES:],
        verifications=before.verifications,
        has_verified=before.has_verified,
        is_paused=report.paused,
        hangs=reduce(_add_hang, _list_hangs(report, t), before.hangs),
        sql_rounds=before.sql_rounds,
        error_count=before.error_count + len(new_failures) - timeout_count,
        timeout_count=before.timeout_count + timeout_count,
    )


def _list_hangs(report: ApplicationReport, t: float) -> list[Period]:
    return [*(Period(t - sent, t - ended) for sent, ended in report.ended_hangs), Period(t - report.hung_s, t)]


def _add_hang(hangs: tuple[Period, ...], hang: Period) -> tuple[Period, ...]:
    """Append a hang, or update the latest one if the same request is still pending."""
    if not hang.seconds:
        return hangs
    if hangs and abs(hangs[-1].began - hang.began) < SAME_REQUEST_S:
        return (*hangs[:-1], hang)
    return (*hangs, hang)[-MAX_HANGS:]


def _add_interval(load: Workload, report: ApplicationReport, t: float) -> Workload:
    if not load.by_application:
        # Skip the second in which the app became ready, because its rate is meaningless.
        counters = SummaryCounters(restarts=load.counters.restarts + 1)
        return Workload(counters=counters, last_summary=t, by_application=True)
    count = len(report.passed)
    interval = TrafficSample(
        t=t,
        seconds=report.seconds,
        count=count,
        ops=count / report.seconds,
        mean_us=report.spent_us / count if count else None,
        errors=len(report.failed),
        p99_us=None,
        spent_us=report.spent_us,
    )
    return replace(load, intervals=(*load.intervals, interval)[-MAX_INTERVALS:], last_summary=t)
