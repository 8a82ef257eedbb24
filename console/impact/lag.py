"""Application outages, and how much longer they last than cluster outages (docs/applications.md).

The cluster counts as available while read probes succeed and PD issues timestamps. For a SQL app, the TiDB servers must
also work, the endpoint must have failed over, and no rows may still be locked by a failed server. The *lag* of an app
outage is its longest part during which the cluster was available.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise

from console.model.application import ApplicationPhase, ApplicationState, Period, SqlRound
from console.model.cluster import Cluster
from console.model.election_settings import RaftSettings, read_raft_settings
from console.model.impact_periods import ImpactType, clip_periods, merge_periods
from console.util.formatting import format_duration

from .measurement import classify_application, classify_probes
from .thresholds import MAX_APP_SILENCE_S, MAX_ERROR_GAP_S, MAX_MISSING_SAMPLES

LEASE_MARGIN_S = 1.0  # one round of read probes
ORPHANED_LOCK_S = 24.0  # TiDB's lock TTL of 20s, plus one retry of the waiter and the delay of its metrics
STUCK_TRANSACTION_S = 34.0  # TiDB's 30s timeout for a request to a hung store, plus the same margin
MIN_LOCK_WAIT_ROUNDS = 3  # a blocked client waits for a lock every second, TiDB's background jobs only occasionally
MAX_SQL_ROUND_GAP_S = 3.0  # a longer gap between two rounds counts as unmeasured
SQL_ROUND_S = 3.5  # maximum duration of a round while a server hangs


def list_stalls(application: ApplicationState) -> list[Period]:
    """Return the periods in which no probe passed, oldest first, including an ongoing one."""
    stalls: list[Period] = []
    for period in classify_application(application, ()):
        stalls += period.gaps
    return stalls


def list_outages(application: ApplicationState) -> list[Period]:
    """Return the periods in which no probe passed, or probes kept failing, oldest first."""
    failing = (period.span for period in classify_application(application, ()) if period.type is ImpactType.FAILING)
    return merge_periods([*list_stalls(application), *failing])


def measure_silence(application: ApplicationState) -> float:
    """Return the number of seconds since a probe last passed, or 0 if the app is not stalled."""
    for period in classify_application(application, ()):
        if period.is_ongoing and period.gaps:
            return period.gaps[-1].seconds
    return 0.0


def is_serving(application: ApplicationState) -> bool:
    """Return whether the application is running and its last outage is known to be over."""
    if application.phase is not ApplicationPhase.RUNNING or measure_silence(application):
        return False
    outages = list_outages(application)
    return not outages or application.decided_until - outages[-1].ended > MAX_ERROR_GAP_S


def list_cluster_outages(cluster: Cluster) -> list[Period]:
    """Return the periods in which the cluster was unavailable or not measured, oldest first."""
    rounds = cluster.reads.rounds
    if not rounds:
        return [Period(-math.inf, cluster.t)]
    outages = [Period(-math.inf, rounds[0].t)]
    storage_outages = []
    for period in classify_probes(rounds):
        outages += period.gaps or [period.span]
        if period.type is ImpactType.STALLED:
            storage_outages.append(period.span)
    if cluster.t - rounds[-1].t > MAX_MISSING_SAMPLES * rounds[-1].seconds:
        outages.append(Period(rounds[-1].t, cluster.t))
    if cluster.application is not None:
        outages += _list_sql_outages(cluster.application.sql_rounds, cluster.t)
        outages += _list_lock_outages(cluster.application.sql_rounds, storage_outages)
    return merge_periods(outages)


def _list_sql_outages(rounds: Sequence[SqlRound], now: float) -> Iterator[Period]:
    """Yield the periods in which the SQL probe failed or did not run. A failure lasts until the probe's next round."""
    for current, following in pairwise(rounds):
        next_began = following.t - following.seconds
        if current.error:
            ended = following.t if following.error else next_began
            yield Period(current.t - current.seconds, ended)
        elif next_began - current.t > MAX_SQL_ROUND_GAP_S:
            yield Period(current.t, next_began)

    if not rounds:
        return
    last = rounds[-1]
    if last.error:
        yield Period(last.t - last.seconds, now)
    elif now - last.t > MAX_SQL_ROUND_GAP_S + SQL_ROUND_S:
        yield Period(last.t, now)


def _list_lock_windows(rounds: Sequence[SqlRound], storage_outages: Sequence[Period]) -> Iterator[Period]:
    """Yield the periods after each failure in which rows can stay locked through no fault of the app.

    A failed TiDB server leaves locks until they expire. A transaction that waits for a failed store keeps its locks
    until TiDB gives up on that request, even if its client has disconnected.
    """
    for outage in storage_outages:
        yield Period(outage.began, outage.began + STUCK_TRANSACTION_S)
    for previous, current in pairwise(rounds):
        if set(current.failed_servers) - set(previous.failed_servers):
            failed_at = current.t - current.seconds
            yield Period(failed_at, failed_at + ORPHANED_LOCK_S)


def _list_lock_outages(rounds: Sequence[SqlRound], storage_outages: Sequence[Period]) -> Iterator[Period]:
    """Yield the periods in which rows were probably still locked because of a server failure.

    Each period lasts from the failure to the last lock wait within its window from `_list_lock_windows`. It counts as a
    cluster outage, because no client can use the locked rows. Later waits are attributed to the app.
    """
    waiting_rounds = [each for each in rounds if each.has_lock_waits]
    for window in _list_lock_windows(rounds, storage_outages):
        waits = [each.t for each in waiting_rounds if window.began <= each.t - each.seconds <= window.ended]
        if len(waits) >= MIN_LOCK_WAIT_ROUNDS:
            yield Period(window.began, waits[-1])


def find_cluster_return(cluster_outages: Iterable[Period], period: Period) -> float:
    """Return when the cluster last became available within a period, or the period's end if it is still down."""
    return max((outage.ended for outage in clip_periods(cluster_outages, period)), default=period.began)


def find_lease(cluster: Cluster) -> float:
    """Return the longest leader lease that a store can hold, or TiKV's default if none could be read."""
    return max(
        (settings.max_lease_s for settings in read_raft_settings(cluster).values()), default=RaftSettings().lease_s
    )


def find_lag(cluster_outages: Iterable[Period], outage: Period, lease_s: float) -> Period:
    """Return the longest part of an app outage during which the cluster was continuously available.

    A partitioned leader keeps serving reads until its lease expires, but writes stall immediately, so the read probes
    detect the outage late. The first cluster outage is therefore assumed to have started one lease duration earlier.
    """
    unavailable = clip_periods(cluster_outages, outage)
    if not unavailable:
        return outage

    writable_until = unavailable[0].began - lease_s - LEASE_MARGIN_S
    available = [Period(outage.began, max(outage.began, writable_until))]
    for earlier, later in pairwise(unavailable):
        available.append(Period(earlier.ended, later.began))
    available.append(Period(unavailable[-1].ended, outage.ended))
    return max(available, key=lambda part: (part.seconds, part.began))


def measure_lag(cluster: Cluster, period: Period) -> float:
    """Return the longest lag within a period, or 0 if there is no application."""
    if cluster.application is None:
        return 0.0
    cluster_outages = list_cluster_outages(cluster)
    outages = clip_periods(list_outages(cluster.application), period)
    lease_s = find_lease(cluster)
    return max((find_lag(cluster_outages, outage, lease_s).seconds for outage in outages), default=0.0)


def find_worst_hang(cluster: Cluster, period: Period) -> tuple[Period, float] | None:
    """Return the hung request with the longest lag within a period, and that lag in seconds. None if none hung."""
    if cluster.application is None:
        return None
    hangs = clip_periods(cluster.application.hangs, period)
    if not hangs:
        return None
    cluster_outages = list_cluster_outages(cluster)
    lags = [(hang, find_lag(cluster_outages, hang, find_lease(cluster)).seconds) for hang in hangs]
    return max(lags, key=lambda pair: pair[1])


def describe_lag(cluster: Cluster) -> str:
    """Return a clause that says the app is still down although the cluster is available, or an empty string."""
    application = cluster.application
    if application is None:
        return ""
    stalled_s = measure_silence(application)
    if not stalled_s:
        return ""

    stall = Period(application.t - stalled_s, application.t)
    cluster_outages = list_cluster_outages(cluster)
    available_s = stall.ended - find_cluster_return(cluster_outages, stall)
    if available_s < MAX_APP_SILENCE_S:
        return ""
    if find_lag(cluster_outages, stall, find_lease(cluster)).seconds <= application.within_s:
        return ""

    was_cluster_down = stalled_s - available_s > MAX_APP_SILENCE_S
    cluster_state = "has recovered" if was_cluster_down else "is available"
    return f"the cluster {cluster_state}, but the app is still down after {format_duration(stalled_s)}"
