"""The outages of the application, and how far they outlast those of the cluster (docs/applications.md).

The cluster serves while the console's own reads are served and PD gives timestamps. For a SQL app, it also needs
working TiDB servers, an endpoint that has failed over, and rows that no failed server keeps locked. The *lag* of an
outage is its longest part in which the cluster served.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise

from console.model.application import ApplicationPhase, ApplicationState, Period, SqlRound
from console.model.cluster import Cluster
from console.model.election_settings import RaftSettings, read_raft_settings
from console.util.formatting import format_duration

from .measurement import classify_application, classify_probes
from .periods import ImpactType, clip_periods, merge_periods
from .thresholds import MAX_APP_SILENCE_S, MAX_ERROR_GAP_S, MAX_MISSING_SAMPLES

LEASE_MARGIN_S = 1.0  # one round of read probes
ORPHANED_LOCK_S = 24.0  # TiDB's lock TTL of 20s, plus one retry of the waiter and the delay of its metrics
MIN_LOCK_WAIT_ROUNDS = 3  # TiDB's background jobs wait for a lock now and then, but a blocked client does each second
MAX_SQL_ROUND_GAP_S = 3.0  # between the end of one round and the start of the next; a longer gap is not measured
SQL_ROUND_S = 3.5  # at most, while a server hangs


def list_stalls(application: ApplicationState) -> list[Period]:
    """Return the periods in which no probe passed, oldest first, including an ongoing one."""
    return [gap for period in classify_application(application, ()) for gap in period.gaps]


def list_outages(application: ApplicationState) -> list[Period]:
    """Return the periods in which no probe passed, or probes kept failing, oldest first."""
    failing = (each.span for each in classify_application(application, ()) if each.type is ImpactType.FAILING)
    return merge_periods([*list_stalls(application), *failing])


def measure_silence(application: ApplicationState) -> float:
    """Return for how many seconds no probe has passed; 0 if that is not a stall."""
    ongoing = (each for each in classify_application(application, ()) if each.is_ongoing and each.gaps)
    return next((each.gaps[-1].seconds for each in ongoing), 0.0)


def is_serving(application: ApplicationState) -> bool:
    """Return whether the application runs, and its last outage is known to be over."""
    if application.phase is not ApplicationPhase.RUNNING or measure_silence(application):
        return False
    outages = list_outages(application)
    return not outages or application.decided_until - outages[-1].ended > MAX_ERROR_GAP_S


def list_cluster_outages(cluster: Cluster) -> list[Period]:
    """Return the periods in which the cluster did not serve, or is not known to have, oldest first."""
    rounds = cluster.reads.rounds
    if not rounds:
        return [Period(-math.inf, cluster.t)]
    outages = [Period(-math.inf, rounds[0].t)]
    for period in classify_probes(rounds):
        outages += period.gaps or [period.span]
    if cluster.t - rounds[-1].t > MAX_MISSING_SAMPLES * rounds[-1].seconds:
        outages.append(Period(rounds[-1].t, cluster.t))
    if cluster.application is not None:
        outages += _list_sql_outages(cluster.application.sql_rounds, cluster.t)
        outages += _list_lock_outages(cluster.application.sql_rounds)
    return merge_periods(outages)


def _list_sql_outages(rounds: Sequence[SqlRound], now: float) -> Iterator[Period]:
    """Yield the time from each failed round until the next round, and the time without rounds."""
    for current, following in pairwise(rounds):
        next_began = following.t - following.seconds
        if current.error:
            yield Period(current.t - current.seconds, following.t if following.error else next_began)
        elif next_began - current.t > MAX_SQL_ROUND_GAP_S:
            yield Period(current.t, next_began)
    for last in rounds[-1:]:
        if last.error:
            yield Period(last.t - last.seconds, now)
        elif now - last.t > MAX_SQL_ROUND_GAP_S + SQL_ROUND_S:
            yield Period(last.t, now)


def _list_lock_outages(rounds: Sequence[SqlRound]) -> Iterator[Period]:
    """Yield the time from a TiDB server's failure until the last wait for a lock that it may have left behind.

    No client can use those rows until the lock expires. Later waits are the app's own.
    """
    failed_at = -math.inf
    wait_rounds = 0
    for previous, current in pairwise(rounds):
        if set(current.failed_servers) - set(previous.failed_servers):
            failed_at = current.t - current.seconds
            wait_rounds = 0
        if not current.has_lock_waits or current.t - current.seconds > failed_at + ORPHANED_LOCK_S:
            continue
        wait_rounds += 1
        if wait_rounds >= MIN_LOCK_WAIT_ROUNDS:
            yield Period(failed_at, current.t)


def find_cluster_return(cluster_outages: Iterable[Period], period: Period) -> float:
    """Return from when on the cluster served until the end of a period; that end if it did not serve then."""
    return max((outage.ended for outage in clip_periods(cluster_outages, period)), default=period.began)


def find_lease(cluster: Cluster) -> float:
    """Return the longest leader lease that a store can hold, or TiKV's default if none could be read."""
    return max((each.max_lease_s for each in read_raft_settings(cluster).values()), default=RaftSettings().lease_s)


def find_lag(cluster_outages: Iterable[Period], outage: Period, lease_s: float) -> Period:
    """Return the longest part of an outage of the application in which the cluster served without a break.

    A leader that is cut off answers reads until its lease ends, while writes stall at once. So the time before the
    cluster's first outage counts only beyond a lease.
    """
    edges = [t for each in clip_periods(cluster_outages, outage) for t in each]
    if not edges:
        return outage
    times = [outage.began, max(outage.began, edges[0] - lease_s - LEASE_MARGIN_S), *edges[1:], outage.ended]
    return max(map(Period, times[::2], times[1::2]), key=lambda part: (part.seconds, part.began))


def measure_lag(cluster: Cluster, period: Period) -> float:
    """Return the longest lag within a period; 0 without an application."""
    if cluster.application is None:
        return 0.0
    cluster_outages = list_cluster_outages(cluster)
    outages = clip_periods(list_outages(cluster.application), period)
    lease_s = find_lease(cluster)
    return max((find_lag(cluster_outages, outage, lease_s).seconds for outage in outages), default=0.0)


def find_worst_hang(cluster: Cluster, period: Period) -> tuple[Period, float] | None:
    """Return the unanswered request with the longest lag within a period, and that lag."""
    hangs = () if cluster.application is None else clip_periods(cluster.application.hangs, period)
    cluster_outages = list_cluster_outages(cluster) if hangs else []
    lags = [(hang, find_lag(cluster_outages, hang, find_lease(cluster)).seconds) for hang in hangs]
    return max(lags, key=lambda pair: pair[1], default=None)


def describe_lag(cluster: Cluster) -> str:
    """Return one clause if the cluster serves, and the application is stalled and late; else an empty text."""
    application = cluster.application
    if application is None or not (stalled_s := measure_silence(application)):
        return ""
    stall = Period(application.t - stalled_s, application.t)
    cluster_outages = list_cluster_outages(cluster)
    served_s = stall.ended - find_cluster_return(cluster_outages, stall)
    if (
        served_s < MAX_APP_SILENCE_S
        or find_lag(cluster_outages, stall, find_lease(cluster)).seconds <= application.within_s
    ):
        return ""
    serves = "has recovered" if stalled_s - served_s > MAX_APP_SILENCE_S else "is available"
    return f"the cluster {serves}, but the app is still down after {format_duration(stalled_s)}"
