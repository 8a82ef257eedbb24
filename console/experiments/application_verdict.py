"""The faults of `app test`, and the verdict on the application under each (docs/applications.md). It has no I/O."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from console.impact.lag import (
    find_cluster_return,
    find_lag,
    find_lease,
    find_worst_hang,
    is_serving,
    list_cluster_outages,
    list_outages,
    list_stalls,
    measure_lag,
)
from console.impact.periods import clip_periods
from console.impact.thresholds import (
    MAX_APP_SILENCE_S,
)
from console.model.application import NOT_VERIFIED, ApplicationState, DataStatus, Period, ProbeErrorKind, Verification
from console.model.cluster import Cluster
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.labeled_enum import LabeledEnum
from console.model.probe_errors import ProbeCounts, count_probes, discount_baseline_errors, has_sustained_errors
from console.model.sql_activity import SqlDriver
from console.model.vocabulary import FaultWord
from console.util.formatting import format_duration
from console.util.structs import replace

BUSIEST_STORE = ""  # stands for the store that counts most requests, which leads the application's keys
APP_SQL_SERVER = "app-sql-server"  # stands for the TiDB server that holds the app's active connections
MAX_QUOTED_PANICS = 3
MIN_ERROR_WINDOW_S = 15.0  # a shorter period of errors is a burst
MAX_SERIAL_LATENCY_S = 1.0  # slower probes overlap, so an outage leaves a backlog of them
_PROBE_IGNORES_CLUSTER = (
    "the probe kept passing while the whole cluster was down, so either it does not use the cluster, or the app "
    "acknowledges writes before they commit"
)
_REJECTION_BY_ERROR_KIND = {
    ProbeErrorKind.RATE_LIMITED: "the app rate-limits the probes; allow four requests per second",
    ProbeErrorKind.UNAUTHORIZED: "the app rejects the probe's credentials; use a token that outlasts the test",
}


class ApplicationFault(Struct, frozen=True):
    """One of the faults that break clients."""

    name: str
    title: str  # identifies stored runs; model/experiment_titles.py maps former titles
    kind: FaultWord
    selector: str
    fails_over: bool = True  # the cluster serves again while the fault lasts
    needs_scratch: bool = False  # it takes every server away

    @property
    def needs_sql(self) -> bool:
        """Whether it applies only to SQL apps."""
        return self.selector == APP_SQL_SERVER


APPLICATION_FAULTS = (
    # It runs first because it shows whether the probe depends on the cluster, which every other verdict assumes.
    ApplicationFault(
        "cluster-restart",
        title="cluster restart",
        kind=FaultWord.STOP,
        selector="all",
        fails_over=False,
        needs_scratch=True,
    ),
    ApplicationFault("tidb-kill", "TiDB kill", FaultWord.KILL, APP_SQL_SERVER),
    ApplicationFault("tidb-pause", "TiDB pause", FaultWord.PAUSE, APP_SQL_SERVER),
    ApplicationFault("tidb-partition", "TiDB partition", FaultWord.PARTITION, APP_SQL_SERVER),
    ApplicationFault("tidb-restart", "TiDB restart", FaultWord.RESTART, APP_SQL_SERVER, fails_over=False),
    ApplicationFault("store-kill", "store kill", FaultWord.KILL, BUSIEST_STORE),
    ApplicationFault("store-pause", "store pause", FaultWord.PAUSE, BUSIEST_STORE),
    ApplicationFault("store-partition", "store partition", FaultWord.PARTITION, BUSIEST_STORE),
    ApplicationFault("pd-leader-kill", "PD leader kill", FaultWord.KILL, "pd-leader"),
    ApplicationFault("pd-leader-pause", "PD leader pause", FaultWord.PAUSE, "pd-leader"),
    ApplicationFault("pd-leader-partition", "PD leader partition", FaultWord.PARTITION, "pd-leader"),
    ApplicationFault("pd-leader-transfer", "PD leader transfer", FaultWord.LEADER_TRANSFER, "pd-leader"),
    ApplicationFault("rolling-restart", "rolling restart", FaultWord.ROLLING_RESTART, "all", fails_over=False),
)


class Survival(LabeledEnum):
    """The verdict on the application under one fault."""

    SURVIVED = "survived"
    LATE = "late"
    AFTER_REVERT = "only after the revert", "only after revert"
    NEVER = "never"
    CRASHED = "crashed"
    VERIFY_FAILED = "verify failed"
    NOT_JUDGED = "not judged", "inconclusive"  # the cluster did not recover, or the fault did not last
    NOT_PLAYED = "not played", "skipped"

    @property
    def is_blame(self) -> bool:
        """Whether the application has failed the test."""
        return self not in (Survival.SURVIVED, Survival.NOT_JUDGED, Survival.NOT_PLAYED)


class ProbeBaseline(Struct, frozen=True):
    """The probes before the first fault."""

    counts: ProbeCounts = ProbeCounts()
    latency_s: float = 0.0
    are_stores_idle: bool = False  # no store counted a client request


NO_BASELINE = ProbeBaseline()


class FaultTrial(Struct, frozen=True):
    """One row of the result. Times are seconds since the fault began."""

    fault: str  # its name
    verdict: Survival
    reason: str = ""  # one clause
    target: str = ""
    began_wall: float | None = None
    reverted_s: float | None = None
    cluster_back_s: float | None = None  # 0 if it did not stall, None if it did not come back
    application_back_s: float | None = None  # likewise
    lag_s: float | None = None  # the longest time in which the cluster served and the application did not
    stalls: tuple[Period, ...] = ()  # in which no probe passed
    error: str = ""  # of the last probe that has failed
    panics: tuple[str, ...] = ()
    output: tuple[str, ...] = ()  # its end, if the app crashed or stayed down
    control: str = ""  # what a new process did, if one was started
    refused: str = ""  # the guard's code
    rollback: Outcome = Outcome.COMPLETE
    run: str = ""  # the id under which it is stored
    error_kind: ProbeErrorKind = ProbeErrorKind.OTHER  # of `error`
    control_output: tuple[str, ...] = ()  # the last lines of a restarted process that failed
    data: Verification = NOT_VERIFIED
    probe_uses_cluster: bool | None = None  # None if this fault does not show it
    logs: tuple[str, ...] = ()  # paths
    hung_s: float = 0.0  # how long a request remained unanswered after its probe timed out; only under TiDB faults
    driver: SqlDriver | None = None  # None unless it is a SQL app

    @property
    def longest_stall_s(self) -> float:
        """The length of the longest stall; 0 without any."""
        return max((stall.seconds for stall in self.stalls), default=0.0)

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of a test of this fault alone."""
        if self.rollback is not Outcome.COMPLETE:
            return ExitCode.ROLLBACK
        if self.refused:
            return ExitCode.REFUSED
        if self.verdict.is_blame:
            return ExitCode.CHECK_FAILED
        return ExitCode.NOT_RUN if self.verdict is Survival.NOT_JUDGED else ExitCode.OK


def choose_exit_code(trials: Sequence[FaultTrial]) -> ExitCode:
    """Return the gravest code. A test in which no fault was played has shown nothing."""
    codes = {trial.exit_code for trial in trials}
    ranking = (ExitCode.ROLLBACK, ExitCode.CHECK_FAILED, ExitCode.REFUSED, ExitCode.NOT_RUN)
    has_survived = any(trial.verdict is Survival.SURVIVED for trial in trials)
    return next((code for code in ranking if code in codes), ExitCode.OK if has_survived else ExitCode.NOT_RUN)


def evaluate_trial(
    fault: ApplicationFault,
    cluster: Cluster,
    injected: Period,
    doubt: str = "",
    *,
    baseline: ProbeBaseline = NO_BASELINE,
    cluster_down: Period | None = None,
) -> FaultTrial:
    """Return the row of a fault that was reverted, and watched until now.

    Args:
        injected: From the injection until the revert began.
        doubt: Why the application cannot be judged; empty if the cluster has recovered.
        cluster_down: When every server was stopped, if the fault did that.
    """
    measured = cluster.application
    assert measured is not None, "no fault is injected before the application is ready"
    application = discount_baseline_errors(measured, baseline.counts)
    zero = injected.began
    watched = Period(zero, cluster.t)
    cluster_outages = clip_periods(list_cluster_outages(cluster), watched)
    outages = clip_periods(list_outages(application), watched)
    lease_s = find_lease(cluster)
    lags = {outage: find_lag(cluster_outages, outage, lease_s) for outage in outages}
    lag_s = max((lag.seconds for lag in lags.values()), default=0.0)
    # The row tells of the longest outage, of the late ones if there are any.
    outage = max(outages, key=lambda each: (lags[each].seconds > application.within_s, each.seconds), default=None)
    cluster_back = _find_matching_return(cluster_outages, outage, lease_s)
    verdict, reason = _judge(fault, replace(cluster, application=application), injected, lag_s)
    if verdict in (Survival.SURVIVED, Survival.LATE, Survival.NOT_JUDGED):
        verdict, reason = _judge_error_rate(fault, cluster, injected, baseline.counts) or (verdict, reason)
    application_back_s = outage.ended - zero if outage else 0.0
    hang, hang_lag_s = find_worst_hang(cluster, watched) or (Period(zero, zero), 0.0)
    if verdict in (Survival.SURVIVED, Survival.LATE) and hang_lag_s > max(lag_s, application.within_s):
        verdict, reason = _judge_hang(fault, hang, hang_lag_s, injected, application.within_s)
        lag_s = hang_lag_s
        application_back_s = hang.ended - zero
    if verdict is not Survival.CRASHED and verdict.is_blame:
        doubt = doubt or _find_probe_problem(measured, baseline, zero)
    if doubt:
        verdict = Survival.NOT_JUDGED
        reason = doubt
    stalls = clip_periods(list_stalls(application), watched)
    panics = dict.fromkeys(panic.text for panic in application.panics if panic.t > zero)
    has_recovered = is_serving(application) and verdict is not Survival.NEVER
    has_failed_probe = measured.failures[-1:] > (zero,)
    return FaultTrial(
        fault=fault.name,
        verdict=verdict,
        reason=reason,
        reverted_s=round(injected.seconds, 1),
        cluster_back_s=round(max(0.0, cluster_back - zero), 1) if cluster_back < cluster.t else None,
        application_back_s=round(application_back_s, 1) if has_recovered else None,
        lag_s=None if doubt else round(lag_s, 1),
        stalls=tuple(Period(round(stall.began - zero, 1), round(stall.ended - zero, 1)) for stall in stalls),
        error=measured.error if has_failed_probe else "",
        error_kind=measured.error_kind if has_failed_probe else ProbeErrorKind.OTHER,
        probe_uses_cluster=_find_dependence(measured, outages, cluster_outages, cluster_down),
        panics=tuple(panics)[:MAX_QUOTED_PANICS],
        hung_s=round(hang.seconds, 1),
    )


def _find_matching_return(cluster_outages: Sequence[Period], outage: Period | None, lease_s: float) -> float:
    """Return the cluster's return that goes with an outage of the application; without one, after its longest outage.

    That is the last return before the application's lag, or before its own return. It is 0 if there was none.
    """
    if outage is None:
        return max(cluster_outages, key=lambda each: each.seconds, default=Period(0.0, 0.0)).ended
    lag = find_lag(cluster_outages, outage, lease_s)
    limit = lag.ended if lag.seconds > MAX_APP_SILENCE_S and lag.began > outage.began else outage.ended
    return max((each.ended for each in cluster_outages if each.began < limit), default=0.0)


def _judge(fault: ApplicationFault, cluster: Cluster, injected: Period, lag_s: float) -> tuple[Survival, str]:
    application = cluster.application
    assert application is not None
    if application.end:
        return Survival.CRASHED, f"the app exited with {application.end}"
    lag = format_duration(lag_s)
    if lag_s <= application.within_s and not is_serving(application):
        return Survival.NOT_JUDGED, "the app was still unstable at the end of the observation window"
    if lag_s <= application.within_s:
        return Survival.SURVIVED, f"the app recovered within {application.within_s:g}s of cluster recovery"
    if not is_serving(application):
        return Survival.NEVER, f"the app was still down {lag} after the cluster recovered"
    at_revert = [outage for outage in list_outages(application) if outage.began < injected.ended <= outage.ended]
    lag_at_revert_s = max((measure_lag(cluster, part) for part in clip_periods(at_revert, injected)), default=0.0)
    if fault.fails_over and lag_at_revert_s > application.within_s:
        served = format_duration(lag_at_revert_s)
        return Survival.AFTER_REVERT, f"the app stayed down until the revert, {served} after the cluster recovered"
    return Survival.LATE, f"the app recovered {lag} after the cluster (limit: {application.within_s:g}s)"


def _judge_hang(
    fault: ApplicationFault, hang: Period, lag_s: float, injected: Period, within_s: float
) -> tuple[Survival, str]:
    """Return the verdict on a request that remained unanswered for too long, although later ones may have passed."""
    duration = format_duration(hang.seconds)
    if fault.fails_over and hang.ended >= injected.ended - MAX_APP_SILENCE_S:
        return (
            Survival.AFTER_REVERT,
            f"a request hung until the revert, for {duration}, although the cluster had failed over",
        )
    lag = format_duration(lag_s)
    return (
        Survival.LATE,
        f"a request hung for {duration}, until {lag} after the cluster recovered (limit: {within_s:g}s)",
    )


def _judge_error_rate(
    fault: ApplicationFault, cluster: Cluster, injected: Period, baseline: ProbeCounts
) -> tuple[Survival, str] | None:
    """Return the verdict on errors that are too sparse to be an outage, or None if they did not persist."""
    application = cluster.application
    assert application is not None
    phases = [(Survival.NEVER, Period(injected.ended, application.decided_until), "after the cluster recovered")]
    if fault.fails_over:
        phases.append((Survival.AFTER_REVERT, injected, "from the failover until the revert"))
    for verdict, phase, when in phases:
        overdue = Period(find_cluster_return(list_cluster_outages(cluster), phase) + application.within_s, phase.ended)
        if overdue.seconds >= MIN_ERROR_WINDOW_S and has_sustained_errors(application, overdue, baseline):
            rate = count_probes(application, overdue).error_rate
            return verdict, f"{rate:.0%} of probes kept failing {when} (baseline: {baseline.error_rate:.0%})"
    return None


def _find_probe_problem(application: ApplicationState, baseline: ProbeBaseline, since: float) -> str:
    """Return why the probes themselves may have caused the outage, or an empty string."""
    has_failed = application.failures[-1:] > (since,)
    if has_failed and application.error_kind in _REJECTION_BY_ERROR_KIND:
        return _REJECTION_BY_ERROR_KIND[application.error_kind]
    if baseline.latency_s > MAX_SERIAL_LATENCY_S and (
        not has_failed or application.error_kind is ProbeErrorKind.TIMEOUT
    ):
        latency = f"{baseline.latency_s:.1f}s"
        return f"the probe is too slow ({latency}) to tell a stuck app from a backlog of probes; use a faster request"
    return ""


def _find_dependence(
    application: ApplicationState,
    outages: Sequence[Period],
    cluster_outages: Sequence[Period],
    cluster_down: Period | None,
) -> bool | None:
    """Return whether the probe depends on the cluster, or None if this fault does not show it."""
    if cluster_down is not None and cluster_down.seconds > MAX_APP_SILENCE_S:
        # A response that was already on its way may arrive just after the servers stop.
        return not count_probes(application, Period(cluster_down.began + MAX_APP_SILENCE_S, cluster_down.ended)).passed
    return any(clip_periods(cluster_outages, outage) for outage in outages) or None


def withhold_untested_pass(trial: FaultTrial, *, uses_cluster: bool | None, are_stores_idle: bool) -> FaultTrial:
    """Make a pass inconclusive if the evidence so far says that the probe does not depend on the cluster."""
    if trial.verdict is not Survival.SURVIVED or uses_cluster or (uses_cluster is None and not are_stores_idle):
        return trial
    reason = "the probe passed, but the stores received no requests; use a probe that reads or writes data"
    return replace(
        trial, verdict=Survival.NOT_JUDGED, reason=reason if uses_cluster is None else _PROBE_IGNORES_CLUSTER
    )


def add_verification(trial: FaultTrial, verification: Verification) -> FaultTrial:
    """Return the trial with the result of the verify command. Known damage is not attributed to this fault."""
    trial = replace(trial, data=verification)
    if verification.status is DataStatus.FAILED:
        failure = f"the verify command failed after the recovery ({verification.reason})"
        if trial.verdict is Survival.SURVIVED:
            return replace(trial, verdict=Survival.VERIFY_FAILED, reason=failure)
        verdict = trial.verdict if trial.verdict.is_blame else Survival.VERIFY_FAILED
        return replace(trial, verdict=verdict, reason=f"{failure}; {trial.reason}")
    if verification.status is DataStatus.INCONCLUSIVE and trial.verdict is Survival.SURVIVED:
        reason = f"the data could not be verified ({verification.reason})"
        return replace(trial, verdict=Survival.NOT_JUDGED, reason=reason)
    if verification.status is DataStatus.STILL_FAILING and trial.verdict in (Survival.LATE, Survival.NEVER):
        return replace(trial, verdict=Survival.NOT_JUDGED, reason=f"{trial.reason}, but its data was already corrupted")
    return trial
