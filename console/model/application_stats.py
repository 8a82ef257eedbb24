"""The outages of the application, and how far they outlast those of the cluster (docs/applications.md).

The cluster serves while the console's own reads are served and PD gives timestamps. The *lag* of an outage is its
longest part in which the cluster served.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from itertools import pairwise

from console.util.formatting import format_duration

from .application import ApplicationPhase, ApplicationState, Period
from .cluster import Cluster
from .election_settings import RaftSettings, read_raft_settings
from .reads import ReadRound

MIN_STALL_S = 2.0  # without a probe that passes; while one is open, the next follows after a second
# So many failed probes are an outage although others pass between them, if each is sent so soon after the one before.
MIN_FAILURES = 3
MAX_FAILURE_GAP_S = 5.0
LEASE_MARGIN_S = 1.0  # one round of read probes
MAX_ROUND_GAP = 3  # rounds; if more are missing, it is not known that the cluster served meanwhile


def list_stalls(application: ApplicationState) -> list[Period]:
    """Return the periods in which no probe passed, oldest first, with the one that still goes on."""
    last_pass = application.last_pass
    if last_pass is None or application.t - last_pass <= MIN_STALL_S:
        return list(application.stalls)
    return [*application.stalls, Period(last_pass, application.t)]


def list_outages(application: ApplicationState) -> list[Period]:
    """Return the periods in which no probe passed, or probes kept failing, oldest first."""
    runs = list[list[float]]()
    for sent in application.failures:
        if not runs or sent - runs[-1][-1] > MAX_FAILURE_GAP_S:
            runs.append([])
        runs[-1].append(sent)
    failing = [Period(run[0], run[-1]) for run in runs if len(run) >= MIN_FAILURES]
    return _merge_periods([*list_stalls(application), *failing])


def measure_silence(application: ApplicationState) -> float:
    """Return for how many seconds no probe has passed; 0 if that is no stall."""
    stalls = list_stalls(application)
    return stalls[-1].seconds if len(stalls) > len(application.stalls) else 0.0


def is_failing(application: ApplicationState) -> bool:
    """Return whether probes keep failing that were sent after the last stall."""
    since = max(application.decided_until - MAX_FAILURE_GAP_S, *(stall.ended for stall in application.stalls[-1:]), 0.0)
    return sum(sent > since for sent in application.failures) >= MIN_FAILURES


def is_serving(application: ApplicationState) -> bool:
    """Return whether the application runs, and its last outage is known to be over."""
    if application.phase is not ApplicationPhase.RUNNING or measure_silence(application):
        return False
    outages = list_outages(application)
    return not outages or application.decided_until - outages[-1].ended > MAX_FAILURE_GAP_S


def list_cluster_outages(cluster: Cluster) -> list[Period]:
    """Return the periods in which the cluster did not serve, or is not known to have, oldest first."""
    rounds = cluster.reads.rounds
    if not rounds:
        return [Period(-math.inf, cluster.t)]
    stalls = [
        Period(result.t - max(result.waited_s, result.timestamp_waited_s or 0.0), result.t)
        for result in rounds
        if result.is_stall or result.is_timestamp_stall
    ]
    return _merge_periods([*stalls, *_list_unmeasured(rounds, cluster.t)])


def _list_unmeasured(rounds: Sequence[ReadRound], now: float) -> list[Period]:
    times = [-math.inf, *(result.t for result in rounds), now]
    periods = (Period(began, ended) for began, ended in pairwise(times))
    return [period for period in periods if period.seconds > MAX_ROUND_GAP * rounds[-1].seconds]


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


def describe_lag(cluster: Cluster) -> str:
    """Return one clause if the cluster serves, and the application is stalled and late; else an empty text."""
    application = cluster.application
    if application is None or not (stalled_s := measure_silence(application)):
        return ""
    stall = Period(application.t - stalled_s, application.t)
    cluster_outages = list_cluster_outages(cluster)
    served_s = stall.ended - find_cluster_return(cluster_outages, stall)
    if served_s < MIN_STALL_S or find_lag(cluster_outages, stall, find_lease(cluster)).seconds <= application.within_s:
        return ""
    serves = "has recovered" if stalled_s - served_s > MIN_STALL_S else "is available"
    return f"the cluster {serves}, but the app is still down after {format_duration(stalled_s)}"


def clip_periods(periods: Iterable[Period], limits: Period) -> list[Period]:
    """Return the parts of these periods that lie within the limits."""
    parts = (Period(max(period.began, limits.began), min(period.ended, limits.ended)) for period in periods)
    return [part for part in parts if part.seconds > 0]


def _merge_periods(periods: Iterable[Period]) -> list[Period]:
    merged = list[Period]()
    for period in sorted(periods):
        if merged and period.began <= merged[-1].ended:
            merged[-1] = Period(merged[-1].began, max(merged[-1].ended, period.ended))
        else:
            merged.append(period)
    return merged
