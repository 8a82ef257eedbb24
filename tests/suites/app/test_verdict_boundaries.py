"""Test the limits and reported times of `app test`, from exact outage periods.

The fault is active from 20s to 70s, the trial ends at 110s, and the app may recover up to 10s after the cluster.
"""

from types import SimpleNamespace

import pytest

from console.model.application import (
    ApplicationPhase,
    ApplicationState,
    DataStatus,
    Panic,
    Period,
    ProbeErrorKind,
    Verification,
)
from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.monitor.impact.probe_errors import ProbeCounts
from console.suites.app import recovery
from console.suites.app.checks import judge_trial
from console.suites.app.faults import APPLICATION_FAULTS
from console.suites.app.recovery import ProbeBaseline
from console.suites.app.result import FaultTrial, Survival
from console.suites.evidence import Evidence
from console.util.structs import replace
from tests.support.builders import build_traffic

from .judging import evaluate_trial

FAULT_BY_NAME = {fault.name: fault for fault in APPLICATION_FAULTS}
PASSES = tuple(quarter / 4 for quarter in range(441))
HEALTHY_APP = ApplicationState(
    ApplicationPhase.RUNNING, within_s=10, t=110, decided_until=110, last_pass=110, passes=PASSES
)
LATE = {"stalls": [(21, 50)]}
RATE_LIMITED = {"error": "HTTP 429", "error_kind": ProbeErrorKind.RATE_LIMITED}


def build_periods(pairs) -> tuple[Period, ...]:
    return tuple(Period(*pair) for pair in pairs)


def skip_passes(began: float, ended: float) -> tuple[float, ...]:
    return tuple(t for t in PASSES if not began < t < ended)


@pytest.fixture
def evaluate(monkeypatch: pytest.MonkeyPatch):
    """Evaluates a trial. `outages` are those of the cluster, and unlisted keywords are fields of the app state."""

    def run(
        *, fault="store-kill", outages=((21, 30),), stalls=(), hangs=(), latency_s=0.0, reverted=70, down=None, **fields
    ) -> FaultTrial:
        for name in ("list_cluster_outages", "list_observed_outages"):
            monkeypatch.setattr(recovery, name, lambda *_: build_periods(outages))
        app = replace(HEALTHY_APP, stalls=build_periods(stalls), hangs=build_periods(hangs), **fields)
        baseline = ProbeBaseline(ProbeCounts(passed=1000), latency_s)
        return evaluate_trial(
            FAULT_BY_NAME[fault],
            Cluster(t=110.0, application=app, workload=Workload((build_traffic(t=110.0, ops=4),), by_application=True)),
            Period(20, reverted),
            baseline=baseline,
            cluster_down=down,
        )

    return run


@pytest.mark.parametrize(
    ("facts", "verdict", "reason"),
    [
        ({}, "SURVIVED", "the app stayed up"),
        ({"stalls": [(21, 40)]}, "SURVIVED", "within 10s"),
        ({"stalls": [(21, 40.3)]}, "LATE", "recovered 10.3s after"),
        ({"stalls": [(21, 41)]}, "LATE", "recovered 11s after"),
        ({"stalls": [(21, 69.5)]}, "LATE", ""),
        ({"stalls": [(21, 70)]}, "AFTER_REVERT", "40s after"),
        ({"stalls": [(21, 75)], "outages": [(21, 59.5)]}, "AFTER_REVERT", ""),
        ({"stalls": [(21, 75)], "outages": [(21, 60)]}, "LATE", "15s after"),
        ({"last_pass": 105}, "NOT_JUDGED", "still unstable"),
        ({"last_pass": 90}, "NEVER", "still down 20s"),
        # A hung request decides only if it is late, and later than the probes.
        ({"hangs": [(21, 40)]}, "SURVIVED", ""),
        ({"hangs": [(21, 40.5)]}, "LATE", "a request hung"),
        ({"hangs": [(21, 50)], **LATE}, "LATE", "the app recovered"),
        ({"hangs": [(21, 67.5)], **LATE}, "LATE", "a request hung"),
        ({"hangs": [(21, 68)]}, "AFTER_REVERT", "a request hung"),
        ({"hangs": [(21, 75)]}, "AFTER_REVERT", "a request hung"),
        ({"hangs": [(21, 75)], "fault": "rolling-restart"}, "LATE", "a request hung"),
        ({"hangs": [(21, 75)], "last_pass": 90}, "NEVER", ""),
        # Sparse errors must continue for 15s after the deadline.
        ({"failures": (96, 102, 108), "outages": [(21, 85)]}, "NEVER", "5% of probes kept failing"),
        ({"failures": (96, 102, 108), "outages": [(21, 85.5)]}, "SURVIVED", ""),
        ({"failures": (45, 55, 65)}, "AFTER_REVERT", "kept failing"),
        ({"failures": (45, 55, 65), "fault": "rolling-restart"}, "SURVIVED", ""),
        # The probes themselves may be the cause.
        ({**LATE, "latency_s": 1}, "LATE", ""),
        ({**LATE, "latency_s": 1.1}, "NOT_JUDGED", "too slow (1.1s)"),
        ({**LATE, "latency_s": 1.1, "failures": (25,)}, "LATE", ""),
        ({**LATE, **RATE_LIMITED, "failures": (5, 12, 25)}, "NOT_JUDGED", "rate-limits"),
        ({**LATE, **RATE_LIMITED, "failures": (20,)}, "LATE", ""),
        ({**RATE_LIMITED, "failures": (25,)}, "SURVIVED", ""),
        ({"end": "exit code 1", "latency_s": 2}, "CRASHED", "exit code 1"),
    ],
)
def test_verdict_at_each_limit(evaluate, facts: dict, verdict: str, reason: str) -> None:
    trial = evaluate(**facts)
    assert trial.verdict.name == verdict
    assert reason in trial.reason


@pytest.mark.parametrize(
    ("facts", "cluster_back_s", "application_back_s", "lag_s"),
    [
        pytest.param({"outages": []}, 0, 0, 0, id="no outage"),
        pytest.param({"outages": [(21, 110)]}, None, 0, 0, id="cluster still down"),
        pytest.param({"outages": [(21, 42.12)], "stalls": [(21, 45.46)]}, 22.1, 25.5, 3.3, id="rounded"),
        pytest.param({"hangs": [(21, 55)]}, 10, 35, 25, id="hung request"),
        pytest.param({"failures": (85, 95, 102)}, 10, None, 0, id="errors persist"),
        pytest.param({"last_pass": 105}, 10, None, 5, id="app still unstable"),
        pytest.param({**LATE, "latency_s": 2}, 10, 30, None, id="unreliable probe"),
        pytest.param({"stalls": [(21, 35), (50, 60)]}, 10, 15, 10, id="longest outage"),
        pytest.param({"stalls": [(21, 35), (50, 61)]}, 10, 41, 11, id="shorter but late outage"),
        pytest.param({"outages": [(21, 30), (32, 40)], "stalls": [(21, 41)]}, 20, 21, 2, id="brief cluster recovery"),
        pytest.param({"outages": [(21, 30), (31, 40)], "stalls": [(21, 40)]}, 20, 20, 1, id="very brief recovery"),
        pytest.param({"outages": [(21, 30), (33, 40)], "stalls": [(21, 41)]}, 10, 21, 3, id="missed cluster recovery"),
        pytest.param({"outages": [(36, 40)], "stalls": [(21, 41)]}, 20, 21, 5, id="app fails first"),
    ],
)
def test_reported_recovery_times(evaluate, facts, cluster_back_s, application_back_s, lag_s) -> None:
    trial = evaluate(**facts)
    assert (trial.cluster_back_s, trial.application_back_s, trial.lag_s) == (cluster_back_s, application_back_s, lag_s)


def test_periods_are_reported_in_tenths_of_a_second_since_the_injection(evaluate) -> None:
    trial = evaluate(stalls=[(5, 10), (41.12, 45.46)], hangs=[(21, 33.33)], reverted=70.44)
    assert (trial.stalls, trial.hung_s, trial.reverted_s) == ((Period(21.1, 25.5),), 12.3, 50.4)


def test_first_three_distinct_panics_of_the_trial_are_quoted(evaluate) -> None:
    panics = tuple(Panic(t, text) for t, text in enumerate("xyaabcd", start=19))
    assert evaluate(panics=panics).panics == ("a", "b", "c")


@pytest.mark.parametrize(("t", "error", "kind"), [(19, "", ProbeErrorKind.OTHER), (21, *RATE_LIMITED.values())])
def test_only_an_error_of_this_trial_is_quoted(evaluate, t, error, kind) -> None:
    trial = evaluate(failures=(t,), **RATE_LIMITED)
    assert (trial.error, trial.error_kind) == (error, kind)


@pytest.mark.parametrize(
    ("facts", "has_missed_app"),
    [
        ({"passes": skip_passes(30, 30.5)}, True),
        ({"passes": skip_passes(30, 30.75)}, False),
        ({"passes": skip_passes(30, 30.75), "latency_s": 0.25}, True),
        ({"passes": skip_passes(30, 31), "latency_s": 0.25}, False),
        ({"passes": skip_passes(10, 12)}, True),
        ({"passes": skip_passes(80, 82)}, True),
        ({"failures": (30,)}, False),
        ({"hangs": [(21, 35)]}, False),
        ({"end": "exit code 1"}, False),
    ],
)
def test_paused_tidb_must_affect_a_probe(evaluate, facts: dict, has_missed_app: bool) -> None:
    assert evaluate(fault="tidb-pause", **facts).has_missed_app == has_missed_app


@pytest.mark.parametrize(
    ("facts", "uses_cluster"),
    [
        ({"down": Period(21, 22)}, None),
        ({"down": Period(21, 23)}, None),
        ({"down": Period(21, 23.5)}, False),
        ({"down": Period(21, 30), "passes": skip_passes(22.75, 30)}, True),  # responses that were in flight
        ({"down": Period(21, 30), "passes": skip_passes(23, 30)}, False),
        ({"stalls": [(21, 31)]}, True),
        ({"stalls": [(40, 45)]}, None),
    ],
)
def test_evidence_that_the_probe_uses_the_cluster(evaluate, facts: dict, uses_cluster: bool | None) -> None:
    assert evaluate(**facts).probe_uses_cluster is uses_cluster


@pytest.mark.parametrize(
    ("before", "after", "reason"),
    [
        (Survival.SURVIVED, Survival.SERVER_CRASHED, "tikv1 crashed"),
        (Survival.LATE, Survival.LATE, "recovery; tikv1 crashed"),
        (Survival.NOT_JUDGED, Survival.SERVER_CRASHED, "tikv1 crashed; recovery"),
    ],
)
def test_first_failure_decides_and_all_are_quoted(before: Survival, after: Survival, reason: str) -> None:
    trial = FaultTrial(fault="store-kill", verdict=before, reason="recovery")
    evidence = Evidence(is_complete=True, crashes=(SimpleNamespace(summary="tikv1 crashed"),))
    crashed = judge_trial(trial, evidence, uses_cluster=True)
    healthy = judge_trial(trial, Evidence(is_complete=True, crashes=()), uses_cluster=True)
    assert (crashed.verdict, crashed.reason, crashed.crashes) == (after, reason, ("tikv1 crashed",))
    assert (healthy.verdict, healthy.reason) == (before, "recovery")


@pytest.mark.parametrize("status", DataStatus)
def test_data_check_applies_only_to_a_new_verification_result(status: DataStatus) -> None:
    expected = {DataStatus.PASSED: "pass", DataStatus.FAILED: "fail", DataStatus.INCONCLUSIVE: "unknown"}
    trial = FaultTrial(fault="store-kill", verdict=Survival.LATE, reason="late", data=Verification(status))
    checks = judge_trial(trial, Evidence(), uses_cluster=True).checks
    statuses = {check.name: check.status.value for check in checks}
    assert statuses.get("data-intact") == expected.get(status)
    assert statuses["app-recovered"] == ("unknown" if status is DataStatus.STILL_FAILING else "fail")
