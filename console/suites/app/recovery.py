"""Judges how the app recovered from one fault, compared with the cluster. This module performs no I/O.

See docs/internals/test-methods.md.
"""

from collections.abc import Mapping, Sequence
from itertools import pairwise

from msgspec import Struct

from console.model.application import ApplicationState, Period, ProbeErrorKind
from console.model.clients.client_impact import ClientImpact
from console.model.cluster import Cluster
from console.model.impact_periods import clip_periods
from console.monitor.impact.lag import (
    find_cluster_return,
    find_lag,
    find_lease,
    find_longest_lag,
    find_worst_hang,
    is_serving,
    list_cluster_outages,
    list_observed_outages,
    list_outages,
    list_stalls,
)
from console.monitor.impact.probe_errors import ProbeCounts, count_probes, has_sustained_errors
from console.monitor.impact.thresholds import MAX_APP_SILENCE_S
from console.util.formatting import format_duration

from .faults import ApplicationFault
from .result import FaultTrial, Survival

MAX_QUOTED_PANICS = 3
MIN_ERROR_WINDOW_S = 15.0  # Shorter error periods count as bursts.
MAX_SERIAL_LATENCY_S = 1.0  # Slower probes overlap, so an outage creates a backlog.
SQL_FAILOVER_S = 5.0  # A TiDB fault affects its connections within this time, even if the endpoint stays available.
MAX_UNDELAYED_GAP_S = 0.5  # Twice the probe interval.
_CLUSTER_UNMEASURED = "the app was failing while the cluster's availability was not measured"
_FAULT_MISSED_APP = "no probe failed or slowed down, so none of them used the hung TiDB server"
_REJECTION_BY_ERROR_KIND = {
    ProbeErrorKind.RATE_LIMITED: "the app rate-limits the probes; allow four requests per second",
    ProbeErrorKind.UNAUTHORIZED: "the app rejects the probe's credentials; use a token that outlasts the test",
}


class ProbeBaseline(Struct, frozen=True):
    """App probe statistics from before the first fault."""

    counts: ProbeCounts = ProbeCounts()
    latency_s: float = 0.0


NO_BASELINE = ProbeBaseline()


class _Downtime(Struct, frozen=True, kw_only=True):
    """The outages from the injection until now, on the session clock.

    Lag is the time that the app was down while the cluster was serving.
    """

    cluster_outages: Sequence[Period]
    app_outages: Sequence[Period]
    lag_s: float  # The longest lag of any app outage.
    reported_outage: Period | None  # The app outage whose recovery time is reported.
    cluster_recovered_at: float  # The cluster recovery that corresponds to that outage.
    hang: Period  # The worst hung request. Its duration is 0 if there was none.
    hang_lag_s: float
    lease_s: float
    is_serving: bool


class _Judgment(Struct, frozen=True):
    verdict: Survival
    reason: str
    lag_s: float
    recovery_s: float  # From the injection until the app recovered. 0 if it had no outage.


def evaluate_trial(
    fault: ApplicationFault,
    cluster: Cluster,
    impact: ClientImpact,
    injected: Period,
    doubt: str = "",
    *,
    baseline: ProbeBaseline = NO_BASELINE,
    cluster_down: Period | None = None,
) -> FaultTrial:
    """Judge the application after a fault has been reverted, using the observations up to now.

    Args:
        injected: The period from the injection to the start of the revert.
        doubt: Why the application cannot be judged. Empty if the cluster recovered.
        cluster_down: The period in which all servers were stopped, if the fault stopped them.
    """
    application = cluster.application
    assert application is not None, "no fault is injected before the application is ready"
    start = injected.began
    downtime = _measure_downtime(cluster, impact, start, list_cluster_outages(cluster, impact))
    judgment = _judge_recovery(fault, application, injected, baseline, downtime)

    # Unmeasured time never counts against the app, but a pass must hold even if the cluster was available then.
    observed = _measure_downtime(cluster, impact, start, list_observed_outages(cluster, impact))
    if not doubt and judgment.verdict is Survival.SURVIVED:
        worst_case = _judge_recovery(fault, application, injected, baseline, observed)
        doubt = "" if worst_case.verdict is Survival.SURVIVED else _CLUSTER_UNMEASURED

    # Any doubt about the evidence makes the trial inconclusive.
    has_passed = not doubt and judgment.verdict is Survival.SURVIVED
    has_missed_app = has_passed and _has_missed_app(fault, application, downtime.hang, injected, baseline)
    if has_missed_app:
        inconclusive_reason = _FAULT_MISSED_APP
    else:
        inconclusive_reason = doubt or _find_probe_problem(judgment.verdict, application, baseline, start)
    verdict = Survival.NOT_JUDGED if inconclusive_reason else judgment.verdict

    has_app_recovered = downtime.is_serving and verdict is not Survival.NEVER
    has_cluster_recovered = downtime.cluster_recovered_at < cluster.t
    cluster_recovery_s = max(0.0, downtime.cluster_recovered_at - start)
    sql_outages = [Period(start, start + SQL_FAILOVER_S)] if fault.needs_sql else []
    has_failed_probe = _has_failed_since(application, start)
    panics = dict.fromkeys(panic.text for panic in application.panics if panic.t > start)
    return FaultTrial(
        fault=fault.name,
        verdict=verdict,
        reason=inconclusive_reason or judgment.reason,
        reverted_s=round(injected.seconds, 1),
        cluster_back_s=round(cluster_recovery_s, 1) if has_cluster_recovered else None,
        application_back_s=round(judgment.recovery_s, 1) if has_app_recovered else None,
        lag_s=None if inconclusive_reason else round(judgment.lag_s, 1),
        stalls=_list_relative_stalls(impact, Period(start, cluster.t)),
        error=application.error if has_failed_probe else "",
        error_kind=application.error_kind if has_failed_probe else ProbeErrorKind.OTHER,
        probe_uses_cluster=_infer_probe_uses_cluster(
            cluster, [*observed.cluster_outages, *sql_outages], observed, baseline, cluster_down
        ),
        panics=tuple(panics)[:MAX_QUOTED_PANICS],
        hung_s=round(downtime.hang.seconds, 1),
        hung_until_s=round(downtime.hang.ended - start, 1),
        has_missed_app=has_missed_app,
    )


def _measure_downtime(cluster: Cluster, impact: ClientImpact, start: float, outages: Sequence[Period]) -> _Downtime:
    assert cluster.application is not None
    watched = Period(start, cluster.t)
    cluster_outages = clip_periods(outages, watched)
    app_outages = clip_periods(list_outages(impact), watched)
    lease_s = find_lease(cluster)
    lag_s_by_outage = {outage: find_lag(cluster_outages, outage, lease_s).seconds for outage in app_outages}
    reported_outage = _choose_reported_outage(lag_s_by_outage, cluster.application.within_s)
    hang, hang_lag_s = find_worst_hang(cluster, cluster_outages, watched) or (Period(start, start), 0.0)
    return _Downtime(
        cluster_outages=cluster_outages,
        app_outages=app_outages,
        lag_s=max(lag_s_by_outage.values(), default=0.0),
        reported_outage=reported_outage,
        cluster_recovered_at=_find_matching_cluster_recovery(cluster_outages, reported_outage, lease_s),
        hang=hang,
        hang_lag_s=hang_lag_s,
        lease_s=lease_s,
        is_serving=is_serving(cluster.application, impact),
    )


def _judge_recovery(
    fault: ApplicationFault,
    application: ApplicationState,
    injected: Period,
    baseline: ProbeBaseline,
    downtime: _Downtime,
) -> _Judgment:
    """Judge how the app recovered, based on its probe results.

    If a hung request shows that the app trailed the cluster's recovery by longer than the probes indicate, and by more
    than the allowed time, that request decides the verdict instead.
    """
    within_s = application.within_s
    verdict, reason = _judge_lag(fault, application, injected, downtime)
    if verdict in (Survival.SURVIVED, Survival.LATE, Survival.NOT_JUDGED):
        by_error_rate = _judge_error_rate(fault, application, injected, baseline.counts, downtime.cluster_outages)
        verdict, reason = by_error_rate or (verdict, reason)
    is_hang_worse = downtime.hang_lag_s > max(downtime.lag_s, within_s)
    if is_hang_worse and verdict in (Survival.SURVIVED, Survival.LATE):
        hang_verdict, hang_reason = _judge_hang(fault, downtime.hang, downtime.hang_lag_s, injected, within_s)
        return _Judgment(hang_verdict, hang_reason, downtime.hang_lag_s, downtime.hang.ended - injected.began)
    outage = downtime.reported_outage
    recovery_s = outage.ended - injected.began if outage else 0.0
    if verdict is Survival.SURVIVED and downtime.hang_lag_s > downtime.lag_s:
        hung, lag = (format_duration(round(each, 1)) for each in (downtime.hang.seconds, downtime.hang_lag_s))
        part = "" if hung == lag else f", {lag} of it after the cluster had failed over"
        reason = f"a request hung for {hung}{part} (limit: {within_s:g}s)"
        return _Judgment(verdict, reason, downtime.hang_lag_s, recovery_s)
    return _Judgment(verdict, reason, downtime.lag_s, recovery_s)


def _list_relative_stalls(impact: ClientImpact, watched: Period) -> tuple[Period, ...]:
    """Return the app's stalls within a period, in seconds since that period began."""
    stalls = clip_periods(list_stalls(impact), watched)
    start = watched.began
    return tuple(Period(round(stall.began - start, 1), round(stall.ended - start, 1)) for stall in stalls)


def _choose_reported_outage(lag_s_by_outage: Mapping[Period, float], within_s: float) -> Period | None:
    """Return the longest outage, preferring outages from which the app recovered late."""
    late_outages = [outage for outage, lag_s in lag_s_by_outage.items() if lag_s > within_s]
    candidates = late_outages or list(lag_s_by_outage)
    return max(candidates, key=lambda outage: outage.seconds, default=None)


def _has_failed_since(application: ApplicationState, since: float) -> bool:
    return bool(application.failures) and application.failures[-1] > since


def _has_missed_app(
    fault: ApplicationFault, application: ApplicationState, hang: Period, injected: Period, baseline: ProbeBaseline
) -> bool:
    """Return whether a fault that hangs connections had no effect on any request."""
    if not fault.hangs_connections or hang.seconds:
        return False
    return not _has_delayed_probes(application, injected, baseline)


def _has_delayed_probes(application: ApplicationState, period: Period, baseline: ProbeBaseline) -> bool:
    """Return whether any probe failed, or took clearly longer than at baseline."""
    if count_probes(application, period).failed:
        return True
    passes = [t for t in application.passes if period.began < t < period.ended]
    longest_gap_s = max(later - earlier for earlier, later in pairwise([period.began, *passes, period.ended]))
    return longest_gap_s > MAX_UNDELAYED_GAP_S + baseline.latency_s


def _find_matching_cluster_recovery(cluster_outages: Sequence[Period], outage: Period | None, lease_s: float) -> float:
    """Return the cluster recovery time that corresponds to an app outage, or 0 if the cluster had no outage.

    This is normally the end of the last cluster outage that began before the app's outage ended. If the app stayed down
    after a cluster recovery, cluster outages that began after that period are ignored. If `outage` is None, it is the
    end of the longest cluster outage.
    """
    if outage is None:
        longest = max(cluster_outages, key=lambda period: period.seconds, default=Period(0.0, 0.0))
        return longest.ended
    lag = find_lag(cluster_outages, outage, lease_s)
    has_lag_after_start = lag.seconds > MAX_APP_SILENCE_S and lag.began > outage.began
    limit = lag.ended if has_lag_after_start else outage.ended
    return max((period.ended for period in cluster_outages if period.began < limit), default=0.0)


def _judge_lag(
    fault: ApplicationFault, application: ApplicationState, injected: Period, downtime: _Downtime
) -> tuple[Survival, str]:
    """Judge by the longest time that the app was down while the cluster was serving."""
    if application.end:
        return Survival.CRASHED, f"the app exited with {application.end}"
    lag_s = downtime.lag_s
    lag = format_duration(lag_s)
    if lag_s <= application.within_s:
        if not downtime.is_serving:
            return Survival.NOT_JUDGED, "the app was still unstable at the end of the observation window"
        if not downtime.app_outages:
            return Survival.SURVIVED, "the app stayed up"
        return Survival.SURVIVED, f"the app recovered within {application.within_s:g}s of cluster recovery"
    if not downtime.is_serving:
        return Survival.NEVER, f"the app was still down {lag} after the cluster recovered"

    # The app recovered late. Determine whether it took the revert to bring it back.
    at_revert = [outage for outage in downtime.app_outages if outage.began < injected.ended <= outage.ended]
    lag_at_revert_s = find_longest_lag(downtime.cluster_outages, clip_periods(at_revert, injected), downtime.lease_s)
    if fault.fails_over and lag_at_revert_s > application.within_s:
        lag_at_revert = format_duration(lag_at_revert_s)
        reason = f"the app stayed down until the revert, {lag_at_revert} after the cluster recovered"
        return Survival.AFTER_REVERT, reason
    if round(lag_s) <= application.within_s:  # Do not report "10s after the cluster (limit: 10s)".
        lag = f"{lag_s:.1f}s"
    return Survival.LATE, f"the app recovered {lag} after the cluster (limit: {application.within_s:g}s)"


def _judge_hang(
    fault: ApplicationFault, hang: Period, lag_s: float, injected: Period, within_s: float
) -> tuple[Survival, str]:
    """Return the verdict and reason for a request that hung for too long, even if later requests succeeded."""
    lag = format_duration(round(lag_s, 1))  # As the result row rounds it.
    if fault.fails_over and hang.ended >= injected.ended - MAX_APP_SILENCE_S:
        return Survival.AFTER_REVERT, f"a request hung until the revert, {lag} after the cluster had failed over"
    return (
        Survival.LATE,
        f"a request hung for {lag} after the cluster recovered (limit: {within_s:g}s)",
    )


def _judge_error_rate(
    fault: ApplicationFault,
    application: ApplicationState,
    injected: Period,
    baseline: ProbeCounts,
    cluster_outages: Sequence[Period],
) -> tuple[Survival, str] | None:
    """Return a verdict and reason if some probes kept failing after the cluster recovered, or else None.

    This catches error rates that are too low to count as an outage.
    """
    phases = [(Survival.NEVER, Period(injected.ended, application.decided_until), "after the cluster recovered")]
    if fault.fails_over:
        phases.append((Survival.AFTER_REVERT, injected, "from the failover until the revert"))
    for verdict, phase, when in phases:
        cluster_back = find_cluster_return(cluster_outages, phase)
        overdue = Period(cluster_back + application.within_s, phase.ended)
        if overdue.seconds >= MIN_ERROR_WINDOW_S and has_sustained_errors(application, overdue, baseline):
            rate = count_probes(application, overdue).error_rate
            return verdict, f"{rate:.0%} of probes kept failing {when} (baseline: {baseline.error_rate:.0%})"
    return None


def _find_probe_problem(verdict: Survival, application: ApplicationState, baseline: ProbeBaseline, since: float) -> str:
    """Return why the probes themselves may have caused a failing verdict, or an empty string."""
    if verdict is Survival.CRASHED or not verdict.is_failure:
        return ""
    has_failed = _has_failed_since(application, since)
    if has_failed and application.error_kind in _REJECTION_BY_ERROR_KIND:
        return _REJECTION_BY_ERROR_KIND[application.error_kind]
    may_be_backlog = not has_failed or application.error_kind is ProbeErrorKind.TIMEOUT
    if baseline.latency_s > MAX_SERIAL_LATENCY_S and may_be_backlog:
        latency = f"{baseline.latency_s:.1f}s"
        return f"the probe is too slow ({latency}) to tell a stuck app from a backlog of probes; use a faster request"
    return ""


def _infer_probe_uses_cluster(
    cluster: Cluster, outages: Sequence[Period], downtime: _Downtime, baseline: ProbeBaseline, all_down: Period | None
) -> bool | None:
    """Return whether the probe depends on the cluster, or None if this fault gives no evidence."""
    if all_down is not None and all_down.seconds > MAX_APP_SILENCE_S:
        assert cluster.application is not None
        # An in-flight response may arrive just after the servers stop.
        return not count_probes(cluster.application, Period(all_down.began + MAX_APP_SILENCE_S, all_down.ended)).passed
    return any(has_affected_probe(cluster, downtime.app_outages, outage, baseline) for outage in outages) or None


def has_affected_probe(
    cluster: Cluster, app_outages: Sequence[Period], outage: Period, baseline: ProbeBaseline
) -> bool:
    """Return whether the probe stalled, failed or waited during an outage. Other clients do not change that."""
    assert cluster.application is not None
    intervals = (
        each for each in cluster.workload.intervals if 0 < each.t - outage.began <= outage.seconds + MAX_APP_SILENCE_S
    )
    wait_s = max(((each.spent_us or 0) / 1e6 - each.count * baseline.latency_s for each in intervals), default=0.0)
    has_failed = count_probes(cluster.application, outage).is_clearly_above(baseline.counts)
    return has_failed or wait_s > MAX_APP_SILENCE_S or bool(clip_periods(app_outages, outage))
