"""Application outages, and how much longer they last than cluster outages (docs/internals/test-methods.md).

The cluster counts as available while read probes succeed and PD issues timestamps. For a SQL app, the TiDB servers must
also work, the endpoint must have failed over, and no rows may still be locked by a failed server. The *lag* of an app
outage is its longest part during which the cluster was available.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise

from console.model.application import ApplicationPhase, ApplicationState, Period, SqlRound
from console.model.clients.client_impact import ClientImpact
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactType, Source, clip_periods, merge_periods
from console.model.servers.election_settings import RaftSettings, read_raft_settings
from console.util.formatting import format_duration

from .lock_waits import list_contended_periods, list_lock_outages
from .recovery import measure_service
from .thresholds import MAX_APP_SILENCE_S, MAX_ERROR_GAP_S, MAX_MISSING_SAMPLES

LEASE_MARGIN_S = 1.0  # one round of read probes
MAX_SQL_ROUND_GAP_S = 3.0  # a longer gap between two rounds counts as unmeasured
SQL_ROUND_S = 3.5  # maximum duration of a round while a server hangs


def list_stalls(impact: ClientImpact) -> list[Period]:
    """Return the periods in which no app probe passed, oldest first, including an ongoing one."""
    return [gap for period in impact.periods if period.source is Source.APPLICATION for gap in period.gaps]


def list_outages(impact: ClientImpact) -> list[Period]:
    """Return the periods in which no app probe passed, or probes kept failing, oldest first."""
    return merge_periods(measure_service(impact, Period(0.0, impact.t), source=Source.APPLICATION).disruptions)


def measure_silence(impact: ClientImpact) -> float:
    """Return the number of seconds since an app probe last passed, or 0 if the app is not stalled."""
    stall = impact.find_ongoing(ImpactType.STALLED)
    return stall.gaps[-1].seconds if stall is not None and stall.source is Source.APPLICATION and stall.gaps else 0.0


def is_serving(application: ApplicationState, impact: ClientImpact) -> bool:
    """Return whether the application is running and its last outage is known to be over."""
    if application.phase is not ApplicationPhase.RUNNING or measure_silence(impact):
        return False
    outages = list_outages(impact)
    return not outages or application.decided_until - outages[-1].ended > MAX_ERROR_GAP_S


def list_cluster_outages(cluster: Cluster, impact: ClientImpact) -> list[Period]:
    """Return the periods in which the cluster was unavailable or not measured, oldest first.

    These give a lower bound for the lag, which can fail an app. A pass needs `list_observed_outages`.
    """
    outages = merge_periods([*list_observed_outages(cluster, impact), *_list_unmeasured(cluster, impact)])
    return merge_periods([*outages, *list_masked_locks(cluster, impact, outages)])


def list_masked_locks(cluster: Cluster, impact: ClientImpact, cluster_outages: Sequence[Period]) -> list[Period]:
    """Return the periods in which a late app may have waited for a failed server's locks, hidden by other contention.

    An app that met its deadline anyway needs no such excuse, so its lag stays as measured.
    """
    application = cluster.application
    if application is None:
        return []
    contended = merge_periods(list_contended_periods(application.sql_rounds, _list_storage_outages(impact)))
    if not contended:
        return []
    lease_s = find_lease(cluster)
    waits = [*list_outages(impact), *application.hangs]
    late = [wait for wait in waits if find_lag(cluster_outages, wait, lease_s).seconds > application.within_s]
    return [part for wait in late for part in clip_periods(contended, wait)]


def list_observed_outages(cluster: Cluster, impact: ClientImpact) -> list[Period]:
    """Return the periods in which the cluster is known to have been unavailable, oldest first."""
    periods = () if impact.probes is None else impact.probes.periods
    stalls = [period for period in periods if period.type in (ImpactType.STALLED, ImpactType.BLOCKED)]
    outages = [gap for stall in stalls for gap in stall.gaps or [stall.span]]
    if cluster.application is not None:
        outages += _list_sql_outages(cluster.application.sql_rounds, cluster.t)
        outages += list_lock_outages(cluster.application.sql_rounds, _list_storage_outages(impact), find_lease(cluster))
    return merge_periods(outages)


def _list_storage_outages(impact: ClientImpact) -> list[Period]:
    periods = () if impact.probes is None else impact.probes.periods
    return [period.span for period in periods if period.type is ImpactType.STALLED]


def _list_unmeasured(cluster: Cluster, impact: ClientImpact) -> Iterator[Period]:
    """Yield the periods in which the read probes or the SQL probe did not run."""
    probes = impact.probes
    if probes is None:
        yield Period(-math.inf, cluster.t)
        return
    yield Period(-math.inf, probes.samples[0].t)
    yield from (period.span for period in probes.periods if period.type is ImpactType.UNKNOWN)
    if cluster.t - probes.latest.t > MAX_MISSING_SAMPLES * probes.latest.seconds:
        yield Period(probes.latest.t, cluster.t)

    sql_rounds = () if cluster.application is None else cluster.application.sql_rounds
    for _, gap, is_measured in _list_sql_gaps(sql_rounds, cluster.t):
        if not is_measured:
            yield gap


def _list_sql_gaps(rounds: Sequence[SqlRound], now: float) -> Iterator[tuple[SqlRound, Period, bool]]:
    """Yield each round, the gap that follows it, and whether that gap is short enough to count as measured."""
    for current, following in pairwise(rounds):
        gap = Period(current.t, following.t - following.seconds)
        yield current, gap, gap.seconds <= MAX_SQL_ROUND_GAP_S
    if rounds:
        gap = Period(rounds[-1].t, now)
        yield rounds[-1], gap, gap.seconds <= MAX_SQL_ROUND_GAP_S + SQL_ROUND_S


def _list_sql_outages(rounds: Sequence[SqlRound], now: float) -> Iterator[Period]:
    """Yield the periods in which the SQL probe failed. A failure lasts until the next round, if that follows soon."""
    for sql_round, gap, is_measured in _list_sql_gaps(rounds, now):
        if sql_round.error:
            yield Period(sql_round.t - sql_round.seconds, gap.ended if is_measured else sql_round.t)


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


def measure_lag(cluster: Cluster, impact: ClientImpact, period: Period) -> float | None:
    """Return the longest lag within a period, or None if unmeasured time could hide a missed deadline."""
    application = cluster.application
    if application is None:
        return None
    outages = clip_periods(list_outages(impact), period)
    lowest_s = find_longest_lag(list_cluster_outages(cluster, impact), outages, find_lease(cluster))
    highest_s = find_longest_lag(list_observed_outages(cluster, impact), outages, find_lease(cluster))
    return None if lowest_s <= application.within_s < highest_s else lowest_s


def find_longest_lag(cluster_outages: Sequence[Period], outages: Iterable[Period], lease_s: float) -> float:
    """Return the longest lag of these app outages, in seconds."""
    return max((find_lag(cluster_outages, outage, lease_s).seconds for outage in outages), default=0.0)


def find_worst_hang(cluster: Cluster, cluster_outages: Sequence[Period], period: Period) -> tuple[Period, float] | None:
    """Return the hung request with the longest lag within a period, and that lag in seconds. None if none hung."""
    if cluster.application is None:
        return None
    hangs = clip_periods(cluster.application.hangs, period)
    if not hangs:
        return None
    lags = [(hang, find_lag(cluster_outages, hang, find_lease(cluster)).seconds) for hang in hangs]
    return max(lags, key=lambda pair: pair[1])


def describe_lag(cluster: Cluster, impact: ClientImpact) -> str:
    """Return a clause that says the app is still down although the cluster is available, or an empty string."""
    application = cluster.application
    stalled_s = measure_silence(impact)
    if application is None or not stalled_s:
        return ""

    stall = Period(application.t - stalled_s, application.t)
    cluster_outages = list_cluster_outages(cluster, impact)
    available_s = stall.ended - find_cluster_return(cluster_outages, stall)
    if available_s < MAX_APP_SILENCE_S:
        return ""
    if find_lag(cluster_outages, stall, find_lease(cluster)).seconds <= application.within_s:
        return ""

    was_cluster_down = stalled_s - available_s > MAX_APP_SILENCE_S
    cluster_state = "has recovered" if was_cluster_down else "is available"
    return f"the cluster {cluster_state}, but the app is still down after {format_duration(stalled_s)}"
