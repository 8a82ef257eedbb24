"""Test the verdicts of `app test`, and the fold that they rest on, with made-up seconds."""

from __future__ import annotations

import math
from collections.abc import Container

import pytest

from console.cluster.fold import fold, fold_all
from console.experiments.application_verdict import (
    APPLICATION_FAULTS,
    FaultTrial,
    Survival,
    choose_exit_code,
    evaluate_trial,
    list_advice,
)
from console.model.application import APPLICATION, REPORT_KIND, Period
from console.model.application_stats import describe_lag, is_failing
from console.model.client_stats import build_client_stats
from console.model.cluster import Cluster
from console.model.fault import Outcome
from console.model.observation import YCSB, Observation
from console.model.reads import READER, ROUND_KIND

PAUSE = APPLICATION_FAULTS[4]
RESTART = APPLICATION_FAULTS[-1]
INJECTED = Period(20.0, 70.0)


def build_report(t: float, **fields: object) -> Observation:
    return Observation(t, APPLICATION, REPORT_KIND, {"phase": "running", "seconds": 1, "within_s": 10, **fields})


def fold_seconds(
    until: int = 110,
    *,
    no_timestamps: Container[int] = (),
    silent: Container[int] = (),
    failing: Container[int] = (),
    unread: Container[int] = (),
    **last_fields: object,
) -> Cluster:
    """Each container has the seconds in which PD, the application, half of its probes or the console's reads fail."""
    observations = []
    waited_s = 0
    for t in range(1, until + 1):
        waited_s = waited_s + 1 if t in no_timestamps else 0
        if t not in unread:
            reads = {"seconds": 1, "regions": 1, "timestamp_waited_s": waited_s}
            observations.append(Observation(t, READER, ROUND_KIND, reads))
        probes = {"passed": [] if t in silent else [0.0], "failed": [0.5] if t in failing else []}
        observations.append(build_report(t, **probes, **(last_fields if t == until else {})))
    return fold_all(observations)


@pytest.mark.parametrize(
    ("seconds", "verdict", "cluster_back_s", "application_back_s"),
    [
        ({}, Survival.SURVIVED, 0, 0),
        ({"no_timestamps": range(21, 35)}, Survival.SURVIVED, 14, 0),  # a raw client
        ({"no_timestamps": range(21, 35), "silent": range(21, 43)}, Survival.SURVIVED, 14, 23),
        ({"no_timestamps": range(21, 61), "silent": range(21, 62)}, Survival.SURVIVED, 40, 42),
        ({"no_timestamps": range(30, 35), "silent": range(21, 40)}, Survival.SURVIVED, 14, 20),  # a lease
        ({"no_timestamps": {*range(21, 35), 60, 61}, "silent": range(21, 36)}, Survival.SURVIVED, 14, 16),
        ({"failing": (25, 40, 41, 60)}, Survival.SURVIVED, 0, 0),
        ({"unread": range(21, 45), "silent": range(21, 45)}, Survival.SURVIVED, 25, 25),
        ({"no_timestamps": range(21, 35), "silent": range(21, 50)}, Survival.LATE, 14, 30),
        ({"no_timestamps": range(21, 35), "failing": range(21, 55)}, Survival.LATE, 14, 33.5),
        ({"silent": range(72, 90)}, Survival.LATE, 0, 70),
        ({"no_timestamps": range(21, 35), "silent": range(21, 72)}, Survival.AFTER_REVERT, 14, 52),
        ({"no_timestamps": {*range(21, 35), 71, 72, 73}, "silent": range(21, 74)}, Survival.AFTER_REVERT, 14, 54),
        (
            {"no_timestamps": range(21, 35), "unread": range(67, 73), "silent": range(21, 72)},
            Survival.AFTER_REVERT,
            14,
            52,
        ),
        ({"no_timestamps": range(70, 74), "silent": range(21, 74)}, Survival.AFTER_REVERT, 53, 54),
        ({"no_timestamps": range(21, 35), "silent": range(21, 111)}, Survival.NEVER, 14, None),
        ({"failing": range(21, 111)}, Survival.NEVER, 0, None),
        ({"silent": range(21, 111), "phase": "ended", "end": "exit code 1"}, Survival.CRASHED, 0, None),
    ],
)
def test_verdict(seconds: dict, verdict: Survival, cluster_back_s: float, application_back_s: float | None) -> None:
    trial = evaluate_trial(PAUSE, fold_seconds(**seconds), INJECTED)
    assert (trial.verdict, trial.cluster_back_s, trial.application_back_s) == (
        verdict,
        cluster_back_s,
        application_back_s,
    )
    assert bool(list_advice([trial])) == verdict.is_blame


def test_a_cluster_that_did_not_recover_blames_nobody() -> None:
    cluster = fold_seconds(no_timestamps=range(21, 111), silent=range(21, 111))
    trial = evaluate_trial(PAUSE, cluster, INJECTED, "the cluster itself did not fail over")
    assert (trial.verdict, trial.cluster_back_s, trial.exit_code) == (Survival.NOT_JUDGED, None, 6)
    assert not list_advice([trial])


def test_the_return_of_a_restarted_cluster_lies_after_the_revert() -> None:
    trial = evaluate_trial(RESTART, fold_seconds(no_timestamps=range(21, 81), silent=range(21, 84)), INJECTED)
    assert (trial.verdict, trial.cluster_back_s, trial.longest_stall_s) == (Survival.SURVIVED, 60, 64)


def test_a_panic_is_quoted_although_the_application_lives_on() -> None:
    trial = evaluate_trial(PAUSE, fold_seconds(panics=["panic: a", "panic: a"]), INJECTED)
    assert (trial.verdict, trial.panics, trial.exit_code) == (Survival.SURVIVED, ("panic: a",), 0)
    assert "the app panicked" in list_advice([trial])[0]


def test_the_gravest_exit_code_wins_and_a_test_of_nothing_does_not_pass() -> None:
    survived, left_out, unjudged, late = (
        FaultTrial("a", verdict)
        for verdict in (Survival.SURVIVED, Survival.NOT_PLAYED, Survival.NOT_JUDGED, Survival.LATE)
    )
    stuck = FaultTrial("a", Survival.NOT_JUDGED, rollback=Outcome.PARTIAL)
    tests = ([survived, left_out], [left_out], [survived, unjudged], [unjudged, late], [late, stuck])
    assert [choose_exit_code(trials) for trials in tests] == [0, 6, 6, 1, 4]


def test_the_application_is_called_late_only_while_the_cluster_is_known_to_serve() -> None:
    silent = range(21, 51)
    late = describe_lag(fold_seconds(50, no_timestamps=range(21, 35), silent=silent))
    assert late == "the cluster has recovered, but the app is still down after 30s"
    assert not describe_lag(fold_seconds(50, no_timestamps=range(21, 45), silent=silent))
    assert not describe_lag(fold_seconds(50, unread=range(1, 51), silent=silent))
    assert is_failing(fold_seconds(50, failing=silent).application)


def test_the_application_is_the_source_on_clients_beside_a_load_generator() -> None:
    line = "TOTAL  - Takes(s): 10.0, Count: 1000, OPS: 100.0, Avg(us): 500, Min(us): 1, Max(us): 9, 99th(us): 8"
    cluster = fold_seconds(50, silent=range(21, 33))
    assert fold(cluster, Observation(50, YCSB, "line", line)).workload == cluster.workload
    stats = build_client_stats(cluster, 20, None)
    assert (stats.stalled_s, stats.summarize()) == (13, "app stalled 13s")


@pytest.mark.parametrize(
    "fields", [{"seconds": 0}, {"passed": [math.nan]}, {"failed": [-1]}, {"passed": [0] * 5000}, {"phase": "other"}]
)
def test_an_impossible_report_is_left_out(fields: dict) -> None:
    assert fold(Cluster(), build_report(1, **fields)).application is None
