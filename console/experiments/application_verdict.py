"""The faults of `app test`, and the verdict on the application under each (docs/applications.md). It has no I/O."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from console.model.application import ApplicationState, Period
from console.model.application_stats import (
    MIN_STALL_S,
    clip_periods,
    find_lag,
    is_serving,
    list_cluster_outages,
    list_outages,
    list_stalls,
    measure_lag,
)
from console.model.cluster import Cluster
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.labeled_enum import LabeledEnum
from console.model.vocabulary import FaultWord
from console.util.formatting import format_duration, join_words

BUSIEST_STORE = ""  # stands for the store that counts most requests, which leads the application's keys
MAX_QUOTED_PANICS = 3


class ApplicationFault(Struct, frozen=True):
    """One of the faults that break clients."""

    name: str
    title: str  # identifies stored runs, so it keeps its released wording
    kind: FaultWord
    selector: str
    fails_over: bool = True  # the cluster serves again while the fault lasts
    needs_scratch: bool = False  # it takes every server away


APPLICATION_FAULTS = (
    ApplicationFault("store-kill", "a store is killed", FaultWord.KILL, BUSIEST_STORE),
    ApplicationFault("store-pause", "a store is frozen", FaultWord.PAUSE, BUSIEST_STORE),
    ApplicationFault("store-partition", "a store is cut off", FaultWord.PARTITION, BUSIEST_STORE),
    ApplicationFault("pd-leader-kill", "PD's leader is killed", FaultWord.KILL, "pd-leader"),
    ApplicationFault("pd-leader-pause", "PD's leader is frozen", FaultWord.PAUSE, "pd-leader"),
    ApplicationFault("pd-leader-partition", "PD's leader is cut off", FaultWord.PARTITION, "pd-leader"),
    ApplicationFault("pd-leader-transfer", "PD's leader is moved", FaultWord.LEADER_TRANSFER, "pd-leader"),
    ApplicationFault(
        "rolling-restart", "the servers restart in turn", FaultWord.ROLLING_RESTART, "all", fails_over=False
    ),
    ApplicationFault(
        "cluster-restart",
        title="the whole cluster is stopped and started",
        kind=FaultWord.STOP,
        selector="all",
        fails_over=False,
        needs_scratch=True,
    ),
)


class Survival(LabeledEnum):
    """The verdict on the application under one fault."""

    SURVIVED = "survived"
    LATE = "late"
    AFTER_REVERT = "only after the revert", "only after revert"
    NEVER = "never"
    CRASHED = "crashed"
    NOT_JUDGED = "not judged", "inconclusive"  # the cluster did not recover, or the fault did not last
    NOT_PLAYED = "not played", "skipped"

    @property
    def is_blame(self) -> bool:
        """Whether the application has failed the test."""
        return self in (Survival.LATE, Survival.AFTER_REVERT, Survival.NEVER, Survival.CRASHED)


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
    output: tuple[str, ...] = ()  # its end, if the application has crashed
    control: str = ""  # what a new process did, if one was started
    refused: str = ""  # the guard's code
    rollback: Outcome = Outcome.COMPLETE
    run: str = ""  # the id under which it is stored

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


def evaluate_trial(fault: ApplicationFault, cluster: Cluster, injected: Period, doubt: str = "") -> FaultTrial:
    """Return the row of a fault that was reverted, and watched until now.

    Args:
        injected: From the injection until the revert began.
        doubt: Why the application cannot be judged; empty if the cluster has recovered.
    """
    application = cluster.application
    assert application is not None, "no fault is injected before the application is ready"
    zero = injected.began
    watched = Period(zero, cluster.t)
    cluster_outages = clip_periods(list_cluster_outages(cluster), watched)
    outages = clip_periods(list_outages(application), watched)
    lags = {outage: find_lag(cluster_outages, outage) for outage in outages}
    lag_s = max((lag.seconds for lag in lags.values()), default=0.0)
    # The row tells of the longest outage, of the late ones if there are any.
    outage = max(outages, key=lambda each: (lags[each].seconds > application.within_s, each.seconds), default=None)
    cluster_back = _find_matching_return(cluster_outages, outage)
    verdict, reason = (Survival.NOT_JUDGED, doubt) if doubt else _judge(fault, cluster, application, injected, lag_s)
    stalls = clip_periods(list_stalls(application), watched)
    panics = dict.fromkeys(panic.text for panic in application.panics if panic.t > zero)
    application_back_s = outage.ended - zero if outage else 0.0
    return FaultTrial(
        fault=fault.name,
        verdict=verdict,
        reason=reason,
        reverted_s=round(injected.seconds, 1),
        cluster_back_s=round(max(0.0, cluster_back - zero), 1) if cluster_back < cluster.t else None,
        application_back_s=round(application_back_s, 1) if is_serving(application) else None,
        lag_s=None if doubt else round(lag_s, 1),
        stalls=tuple(Period(round(stall.began - zero, 1), round(stall.ended - zero, 1)) for stall in stalls),
        error=application.error if application.failures[-1:] > (zero,) else "",
        panics=tuple(panics)[:MAX_QUOTED_PANICS],
    )


def _find_matching_return(cluster_outages: Sequence[Period], outage: Period | None) -> float:
    """Return the cluster's return that goes with an outage of the application; without one, after its longest outage.

    That is the last return before the application's lag, or before its own return. It is 0 if there was none.
    """
    if outage is None:
        return max(cluster_outages, key=lambda each: each.seconds, default=Period(0.0, 0.0)).ended
    lag = find_lag(cluster_outages, outage)
    limit = lag.ended if lag.seconds > MIN_STALL_S and lag.began > outage.began else outage.ended
    return max((each.ended for each in cluster_outages if each.began < limit), default=0.0)


def _judge(
    fault: ApplicationFault, cluster: Cluster, application: ApplicationState, injected: Period, lag_s: float
) -> tuple[Survival, str]:
    if application.end:
        return Survival.CRASHED, f"the app exited with {application.end}"
    lag = format_duration(lag_s)
    if lag_s <= application.within_s:
        return Survival.SURVIVED, f"the app recovered within {application.within_s:g}s of the cluster"
    if not is_serving(application):
        return Survival.NEVER, f"the app was still down {lag} after the cluster recovered"
    at_revert = [outage for outage in list_outages(application) if outage.began < injected.ended <= outage.ended]
    lag_at_revert_s = max((measure_lag(cluster, part) for part in clip_periods(at_revert, injected)), default=0.0)
    if fault.fails_over and lag_at_revert_s > application.within_s:
        served = format_duration(lag_at_revert_s)
        return Survival.AFTER_REVERT, f"the app stayed down until the revert, {served} after the cluster recovered"
    return Survival.LATE, f"the app recovered {lag} after the cluster (limit: {application.within_s:g}s)"


def list_advice(trials: Sequence[FaultTrial]) -> list[str]:
    """Return what to try, one sentence for each way in which the application has failed."""
    advice = list[str]()
    for verdict, sentence in _ADVICE_BY_VERDICT.items():
        if names := [trial.fault for trial in trials if trial.verdict is verdict]:
            advice.append(f"{join_words(names)}: {sentence}")
    if names := [trial.fault for trial in trials if trial.panics]:
        advice.append(f"{join_words(names)}: {_PANIC_ADVICE}")
    return advice


_ADVICE_BY_VERDICT = {
    Survival.AFTER_REVERT: (
        "the app blocks on an unresponsive server. Set a timeout on every call, including transaction begin, and "
        "recreate the client after a timeout."
    ),
    Survival.NEVER: (
        "the app keeps a dead connection or a stale route. Recreate the client after repeated failures, and make "
        "the health check do real work so that a supervisor restarts the app."
    ),
    Survival.CRASHED: "catch client library errors, retry with backoff, and run the app under a supervisor.",
    Survival.LATE: "reduce the app's timeouts and maximum backoff.",
}
_PANIC_ADVICE = "the app panicked. Upgrade the client library, or report the panic to its maintainers."
