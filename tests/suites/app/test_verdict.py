"""Test `app test` verdicts and the state they are based on, using synthetic samples.

A trial has one sample per second for 110s, and its fault is active from 20s to 70s. Recovery times (`*_back_s`) count
from the injection. The cluster is back at its last bad sample, and the app at its next passed probe: an outage of
`range(21, 35)` gives 34 - 20 = 14 for the cluster, but 15 for the app.

The app has SURVIVED if it recovers within 10s of the cluster. Otherwise it is LATE, recovers only AFTER_REVERT, or
NEVER does. NOT_JUDGED is inconclusive, and has the exit code NOT_RUN.
"""

import math
from collections.abc import Container
from random import Random

import pytest

from console.model.application import (
    APPLICATION,
    REPORT_KIND,
    VERIFY_KIND,
    DataStatus,
    Period,
    ProbeErrorKind,
    Verification,
)
from console.model.clients.reads import READER, ROUND_KIND
from console.model.cluster import Cluster
from console.model.exit_codes import ExitCode
from console.model.observation import YCSB, Observation
from console.monitor.impact.impact_text import summarize_impact
from console.monitor.impact.lag import describe_lag, measure_lag
from console.monitor.state.fold import fold, fold_all
from console.suites.app.advice import list_advice
from console.suites.app.checks import judge_trial
from console.suites.app.faults import APPLICATION_FAULTS
from console.suites.app.recovery import ProbeBaseline
from console.suites.app.result import FaultTrial, Survival
from console.suites.evidence import Evidence
from tests.monitor.impact.clusters import summarize
from tests.support.impact import measure_impact

from .judging import choose_code, evaluate_trial

FAULT_BY_NAME = {fault.name: fault for fault in APPLICATION_FAULTS}
PAUSE = FAULT_BY_NAME["pd-leader-pause"]
RESTART = FAULT_BY_NAME["cluster-restart"]
INJECTED = Period(began=20.0, ended=70.0)


def judge(trial: FaultTrial, *, uses_cluster=True, **changes: object) -> FaultTrial:
    """Combine the recovery verdict with the other checks, which pass by default."""
    evidence = Evidence(**{"is_complete": True, "crashes": (), **changes})
    return judge_trial(trial, evidence, uses_cluster=uses_cluster)


def build_report(t: float, **fields: object) -> Observation:
    return Observation(t, APPLICATION, REPORT_KIND, {"phase": "running", "seconds": 1, "within_s": 10, **fields})


def fold_seconds(
    until: int = 110,
    *,
    no_timestamps: Container[int] = (),
    silent: Container[int] = (),
    failing: Container[int] = (),
    unread: Container[int] = (),
    paused: Container[int] = (),
    **last_fields: object,
) -> Cluster:
    """Build the cluster state after `until` seconds. Each container lists the seconds in which a condition holds.

    no_timestamps: PD serves no timestamps.
    silent: no app probe passes.
    failing: an app probe fails.
    unread: the read probes report nothing, so the cluster's availability is unknown.
    paused: the app probes are paused for verification.

    `last_fields` are added to the app's last report.
    """
    observations = []
    waited_s = 0
    for t in range(1, until + 1):
        waited_s = waited_s + 1 if t in no_timestamps else 0
        if t not in unread:
            reads = {"seconds": 1, "regions": 1, "timestamp_waited_s": waited_s}
            observations.append(Observation(t, READER, ROUND_KIND, reads))
        # The values are ages in seconds, so a probe fails at t - 0.5.
        probes = {"passed": [] if t in silent else [0.0], "failed": [0.5] if t in failing else []}
        probes = {"paused": True} if t in paused else probes
        observations.append(build_report(t, **probes, **(last_fields if t == until else {})))
    return fold_all(observations)


@pytest.mark.parametrize(
    ("seconds", "verdict", "cluster_back_s", "application_back_s"),
    [
        pytest.param({}, Survival.SURVIVED, 0, 0, id="no impact"),
        pytest.param({"no_timestamps": range(21, 35)}, Survival.SURVIVED, 14, 0, id="RawKV app needs no timestamps"),
        pytest.param(
            {"no_timestamps": range(21, 35), "silent": range(21, 43)},
            Survival.SURVIVED,
            14,
            23,
            id="app back within the limit",
        ),
        pytest.param(
            {"no_timestamps": range(21, 61), "silent": range(21, 62)},
            Survival.SURVIVED,
            40,
            42,
            id="long cluster outage",
        ),
        pytest.param(
            {"no_timestamps": range(30, 35), "silent": range(21, 40)},
            Survival.SURVIVED,
            14,
            20,
            id="lease delays the PD outage",
        ),
        pytest.param(
            {"no_timestamps": {*range(21, 35), 60, 61}, "silent": range(21, 36)},
            Survival.SURVIVED,
            14,
            16,
            id="second brief PD outage",
        ),
        pytest.param({"failing": (25, 40, 41, 60)}, Survival.SURVIVED, 0, 0, id="scattered errors"),
        pytest.param(
            {"unread": range(21, 45), "silent": range(21, 45)}, Survival.NOT_JUDGED, 25, 25, id="cluster not measured"
        ),
        pytest.param(
            {"no_timestamps": range(21, 35), "silent": range(21, 50)}, Survival.LATE, 14, 30, id="app stalls too long"
        ),
        pytest.param(
            {"no_timestamps": range(21, 35), "failing": range(21, 55)},
            Survival.LATE,
            14,
            33.5,
            id="errors last too long",
        ),
        pytest.param({"silent": range(72, 90)}, Survival.LATE, 0, 70, id="app stalls after the revert"),
        pytest.param(
            {"no_timestamps": range(21, 35), "silent": range(21, 72)},
            Survival.AFTER_REVERT,
            14,
            52,
            id="app waits for the revert",
        ),
        pytest.param(
            {"no_timestamps": {*range(21, 35), 71, 72, 73}, "silent": range(21, 74)},
            Survival.AFTER_REVERT,
            14,
            54,
            id="revert causes a second PD outage",
        ),
        pytest.param(
            {"no_timestamps": range(21, 35), "unread": range(67, 73), "silent": range(21, 72)},
            Survival.AFTER_REVERT,
            14,
            52,
            id="cluster not measured around the revert",
        ),
        pytest.param(
            {"no_timestamps": range(70, 74), "silent": range(21, 74)},
            Survival.AFTER_REVERT,
            53,
            54,
            id="PD outage only at the revert",
        ),
        pytest.param(
            {"no_timestamps": range(21, 35), "silent": range(21, 111)}, Survival.NEVER, 14, None, id="stall never ends"
        ),
        pytest.param({"failing": range(21, 111)}, Survival.NEVER, 0, None, id="errors never end"),
        pytest.param(
            {"silent": range(21, 111), "phase": "ended", "end": "exit code 1"},
            Survival.CRASHED,
            0,
            None,
            id="app exits",
        ),
    ],
)
def test_verdict(seconds: dict, verdict: Survival, cluster_back_s: float, application_back_s: float | None) -> None:
    trial = evaluate_trial(PAUSE, fold_seconds(**seconds), INJECTED)

    assert trial.verdict == verdict
    assert trial.cluster_back_s == cluster_back_s
    assert trial.application_back_s == application_back_s
    assert bool(list_advice([trial])) == verdict.is_failure


def test_unrecovered_cluster_is_inconclusive() -> None:
    cluster = fold_seconds(no_timestamps=range(21, 111), silent=range(21, 111))
    trial = evaluate_trial(PAUSE, cluster, INJECTED, doubt="the cluster itself did not fail over")

    assert trial.verdict == Survival.NOT_JUDGED
    assert trial.cluster_back_s is None
    assert choose_code(trial) == ExitCode.NOT_RUN
    assert not list_advice([trial])


def test_cluster_restart_may_recover_after_revert() -> None:
    """With every server stopped, no failover is possible. The app is back 4s after the cluster."""
    trial = evaluate_trial(RESTART, fold_seconds(no_timestamps=range(21, 81), silent=range(21, 84)), INJECTED)
    assert trial.verdict == Survival.SURVIVED
    assert trial.cluster_back_s == 60
    assert trial.longest_stall_s == 64


def test_panic_is_reported_even_if_app_survives() -> None:
    trial = evaluate_trial(PAUSE, fold_seconds(panics=["panic: a", "panic: a"]), INJECTED)

    assert trial.verdict == Survival.SURVIVED
    assert trial.panics == ("panic: a",)
    assert choose_code(trial) == ExitCode.OK
    assert "the app panicked" in list_advice([trial])[0]


def test_app_lag_is_reported_after_the_cluster_has_recovered() -> None:
    cluster = fold_seconds(until=50, no_timestamps=range(21, 35), silent=range(21, 51))
    assert (
        describe_lag(cluster, measure_impact(cluster))
        == "the cluster has recovered, but the app is still down after 30s"
    )


def test_app_lag_is_not_reported_if_the_cluster_has_only_just_recovered() -> None:
    """The cluster has been back for 6s, which is within the app's 10s."""
    cluster = fold_seconds(until=50, no_timestamps=range(21, 45), silent=range(21, 51))
    assert not describe_lag(cluster, measure_impact(cluster))


def test_app_lag_is_not_reported_if_the_cluster_was_not_measured() -> None:
    cluster = fold_seconds(until=50, unread=range(1, 51), silent=range(21, 51))
    assert not describe_lag(cluster, measure_impact(cluster))


def test_failed_probes_count_as_client_errors() -> None:
    cluster = fold_seconds(until=50, failing=range(21, 51))
    assert summarize(cluster, began=20).errors


def test_app_takes_precedence_over_load_generator_for_impact() -> None:
    line = "TOTAL  - Takes(s): 10.0, Count: 1000, OPS: 100.0, Avg(us): 500, Min(us): 1, Max(us): 9, 99th(us): 8"
    cluster = fold_seconds(until=50, silent=range(21, 33))
    assert fold(cluster, Observation(50, YCSB, "line", line)).workload == cluster.workload

    stats = summarize(cluster, began=20)
    assert stats.stalled_s == 13  # between the passed probes at 20s and 33s
    assert summarize_impact(stats) == "app stalled 13s"


@pytest.mark.parametrize(
    "fields",
    [{"seconds": 0}, {"passed": [math.nan]}, {"failed": [-1]}, {"passed": [0] * 5000}, {"phase": "other"}],
    ids=["no duration", "NaN age", "negative age", "over 1000 probes", "unknown phase"],
)
def test_invalid_report_is_dropped(fields: dict) -> None:
    assert fold(Cluster(), build_report(1, **fields)).application is None


def test_verification_pause_is_not_a_stall() -> None:
    paused = fold_seconds(until=60, paused=range(30, 45))
    assert not evaluate_trial(PAUSE, paused, INJECTED).stalls
    assert not summarize(paused, began=20).stalled_s


def test_verification_pause_does_not_end_a_stall() -> None:
    stuck = fold_seconds(until=60, silent=range(21, 61), paused=range(30, 45))
    assert evaluate_trial(PAUSE, stuck, INJECTED).stalls == (Period(0, 40),)  # one stall, from 20s to 60s


@pytest.mark.parametrize(
    ("silent", "uses_cluster", "verdict"),
    [
        pytest.param(range(21, 84), True, Survival.SURVIVED, id="stalls throughout the outage"),
        pytest.param((), False, Survival.NOT_JUDGED, id="always passes"),
        pytest.param(range(21, 69), False, Survival.NOT_JUDGED, id="passes before the outage ends"),
    ],
)
def test_probe_that_passes_during_full_outage_is_inconclusive(silent, uses_cluster, verdict) -> None:
    """Every server is stopped from 65s to 70s, so a probe that passes then does not use the cluster."""
    cluster = fold_seconds(no_timestamps=range(21, 81), silent=silent)
    trial = evaluate_trial(RESTART, cluster, INJECTED, cluster_down=Period(65, 70))
    assert trial.probe_uses_cluster is uses_cluster
    assert judge(trial, uses_cluster=uses_cluster).verdict is verdict


@pytest.mark.parametrize(
    ("uses_cluster", "code"),
    [(None, ExitCode.NOT_RUN), (True, ExitCode.OK)],
    ids=["use unknown", "use proven"],
)
def test_app_passes_only_if_probe_uses_cluster(uses_cluster, code) -> None:
    trial = FaultTrial("a", Survival.SURVIVED)
    assert choose_code(judge(trial, uses_cluster=uses_cluster)) == code


@pytest.mark.parametrize(
    ("kind", "latency_s", "verdict", "reason"),
    [
        ("rate limited", 0.01, Survival.NOT_JUDGED, "rate-limits"),
        ("unauthorized", 0.01, Survival.NOT_JUDGED, "credentials"),
        ("timeout", 1.4, Survival.NOT_JUDGED, "too slow"),
        ("timeout", 0.01, Survival.NEVER, "still down"),
        ("other", 1.4, Survival.NEVER, "still down"),
    ],
)
def test_possible_probe_overload_is_not_blamed_on_app(kind, latency_s, verdict, reason) -> None:
    """Rejected probes prove nothing. Probes slower than 1s overlap, so their timeouts may be their own backlog."""
    cluster = fold_seconds(silent=range(21, 111), failing=range(21, 111), error="x", error_kind=kind)
    trial = evaluate_trial(PAUSE, cluster, INJECTED, baseline=ProbeBaseline(latency_s=latency_s))
    assert trial.verdict is verdict
    assert reason in trial.reason


@pytest.mark.parametrize(
    ("before", "status", "after"),
    [
        (Survival.SURVIVED, DataStatus.PASSED, Survival.SURVIVED),
        (Survival.SURVIVED, DataStatus.FAILED, Survival.VERIFY_FAILED),
        (Survival.NOT_JUDGED, DataStatus.FAILED, Survival.VERIFY_FAILED),
        (Survival.CRASHED, DataStatus.FAILED, Survival.CRASHED),
        (Survival.SURVIVED, DataStatus.INCONCLUSIVE, Survival.NOT_JUDGED),
        (Survival.SURVIVED, DataStatus.STILL_FAILING, Survival.SURVIVED),
        (Survival.LATE, DataStatus.STILL_FAILING, Survival.NOT_JUDGED),
        (Survival.LATE, DataStatus.PASSED, Survival.LATE),
    ],
)
def test_only_new_damage_fails_a_fault(before: Survival, status: DataStatus, after: Survival) -> None:
    """STILL_FAILING means that an earlier fault damaged the data, which may also explain a late recovery."""
    assert judge(FaultTrial("a", before, data=Verification(status, "exit code 1"))).verdict is after


@pytest.mark.parametrize("kind", ProbeErrorKind)
@pytest.mark.parametrize("verdict", [verdict for verdict in Survival if verdict.is_failure])
def test_advice_to_retry_always_warns_about_idempotency(verdict: Survival, kind: ProbeErrorKind) -> None:
    text = " ".join(list_advice([FaultTrial("a", verdict, error_kind=kind)])).lower()
    assert ("idempotent" in text) is ("retry" in text or "retries" in text)


def test_advice_names_only_causes_with_evidence() -> None:
    def advise(verdict: Survival, **fields) -> str:
        return " ".join(list_advice([FaultTrial("a", verdict, **fields)]))

    assert "hung" in advise(Survival.AFTER_REVERT, error_kind=ProbeErrorKind.TIMEOUT)
    assert "hung" not in advise(Survival.AFTER_REVERT)
    # `control` is the result of restarting the app.
    assert "a restart fixed it" in advise(Survival.NEVER, control="after a restart, the app was stable")
    assert "a restart fixed it" not in advise(Survival.NEVER)
    # An unreachable app does not implicate its TiKV client, and damaged data takes priority over timeout advice.
    assert "client" not in advise(Survival.NEVER, control="served", error_kind=ProbeErrorKind.UNREACHABLE)
    assert "timeouts" not in advise(Survival.LATE, data=Verification(DataStatus.FAILED))


@pytest.mark.parametrize("data", [{"status": "other"}, {"status": "passed", "output": 3}, "passed"])
def test_an_invalid_verification_is_ignored(data: object) -> None:
    assert not fold(fold_seconds(until=3), Observation(3, APPLICATION, VERIFY_KIND, data)).application.verifications


def draw_seconds(random: Random, max_length: int) -> set[int]:
    """Return a random span of consecutive seconds after the injection."""
    began = random.randint(21, 100)
    return set(range(began, began + random.randint(1, max_length)))


@pytest.mark.longest
@pytest.mark.parametrize("worsened", ["failing", "silent", "unread"])
def test_more_errors_longer_outage_or_less_evidence_never_gives_pass(worsened: str) -> None:
    random = Random(worsened)
    for _ in range(100):
        seconds = {
            "no_timestamps": range(21, random.randint(21, 40)),
            "silent": set(range(21, random.randint(21, 60))),
            "failing": set(sorted(draw_seconds(random, 90))[:: random.randint(1, 8)]),
            "unread": set(),
        }
        if judge(evaluate_trial(PAUSE, fold_seconds(**seconds), INJECTED)).verdict is Survival.SURVIVED:
            continue  # Only trials that did not pass are made worse.
        seconds[worsened] |= draw_seconds(random, 40)
        assert judge(evaluate_trial(PAUSE, fold_seconds(**seconds), INJECTED)).verdict is not Survival.SURVIVED, seconds


@pytest.mark.parametrize(
    "gap",
    [{"is_interrupted": True}, {"is_complete": False}, {"crashes": None}],
    ids=["interrupted", "incomplete", "crashes not checked"],
)
@pytest.mark.parametrize("verdict", Survival)
def test_unfinished_trial_keeps_failure_and_never_passes(verdict: Survival, gap: dict) -> None:
    for status in DataStatus:
        trial = FaultTrial("a", verdict, data=Verification(status))
        finished_verdict = judge(trial).verdict
        expected = finished_verdict if finished_verdict.is_failure else Survival.NOT_JUDGED
        assert judge(trial, **gap).verdict is expected


def test_experiment_lag_is_unknown_if_cluster_was_not_measured() -> None:
    outage = range(21, 45)
    cluster = fold_seconds(silent=outage)
    assert measure_lag(cluster, measure_impact(cluster), INJECTED) == 25  # from 20s to 45s
    cluster = fold_seconds(silent=outage, unread=outage)
    assert measure_lag(cluster, measure_impact(cluster), INJECTED) is None
