"""Test that the dashboard and `cluster test` agree on when clients have recovered."""

import pytest

from console.model.application import Period
from console.model.cluster import Cluster
from console.monitor.impact.impact_text import describe_impact
from console.suites.cluster.measurement import measure_fault
from console.util.structs import replace
from tests.support.impact import measure_impact

from .clusters import DURING_FAULT, FAULT_AT, build_cluster, list_periods, summarize

STALL = [0] * 10


def change_samples(cluster: Cluster, seconds: range, **changes) -> Cluster:
    """Change the samples of these seconds since the fault."""
    intervals = list(cluster.workload.intervals)
    for second in seconds:
        intervals[FAULT_AT + second] = replace(intervals[FAULT_AT + second], **changes)
    return replace(cluster, workload=replace(cluster.workload, intervals=tuple(intervals)))


@pytest.mark.parametrize(
    ("percents", "errors", "recovery_s"),
    [
        pytest.param(STALL + [100] * 15, [], 10, id="stall"),
        pytest.param(STALL + [100] * 5 + [0] * 5 + [100] * 10, [], 20, id="second stall"),
        pytest.param(STALL + [50] * 8 + [100] * 10, [], 18, id="slowdown follows"),
        pytest.param(STALL + [100] * 20, [0] * 10 + [20] * 6 + [0] * 14, 16, id="errors follow"),
        pytest.param(STALL + [100] * 20, [0] * 14 + [1] + [0] * 15, 10, id="one stale connection"),
    ],
)
def test_dashboard_and_test_measure_the_same_recovery(percents: list, errors: list, recovery_s: int) -> None:
    cluster = build_cluster(percents, errors=errors)
    fault = Period(FAULT_AT, cluster.t)
    assert summarize(cluster).recovered == FAULT_AT + recovery_s
    assert measure_fault(measure_impact(cluster, DURING_FAULT), fault, 100, capacity=1.0).recovery_s == recovery_s


@pytest.mark.parametrize("changes", [{"mean_us": 50_000}, {"ops": 0, "count": 0}], ids=["latency", "stall"])
@pytest.mark.parametrize("after_s", [0, 10], ids=["ongoing", "over"])
def test_later_impact_does_not_move_the_recovery(changes: dict, after_s: int) -> None:
    summary = summarize(change_samples(build_cluster(STALL + [100] * (23 + after_s)), range(27, 33), **changes))
    assert len(summary.periods) == 2
    assert summary.recovered == FAULT_AT + 10
    assert summary.is_ongoing == (not after_s)
    assert ("have recovered" in describe_impact(summary, is_open=True)) == bool(after_s)


@pytest.mark.parametrize("seconds", range(1, 15))
def test_clients_below_their_baseline_have_not_recovered(seconds: int) -> None:
    """At this rate, it takes 7s to be sure of a slowdown."""
    assert summarize(build_cluster(STALL + [13] * seconds, calm_ops=20)).recovered is None


def test_hung_request_delays_the_recovery() -> None:
    def find_recovery(total_s: int) -> float | None:
        cluster = build_cluster(STALL + [95] * (total_s - len(STALL)))
        return summarize(change_samples(cluster, range(5, 40), hung=1)).recovered

    assert find_recovery(total_s=40) is None
    assert find_recovery(total_s=45) == FAULT_AT + 40


@pytest.mark.parametrize(("stall_s", "is_noisy", "is_stall"), [(3, False, True), (3, True, False), (11, True, True)])
def test_stall_is_judged_against_the_variation_of_the_baseline(stall_s: int, is_noisy: bool, is_stall: bool) -> None:
    cluster = build_cluster([0] * stall_s + [6] * 15, calm_ops=6)
    for second in range(-FAULT_AT, 0) if is_noisy else ():
        ops = (2, 12, 6)[second % 3]
        cluster = change_samples(cluster, range(second, second + 1), ops=ops, count=ops)

    types = [period.type for period in list_periods(measure_impact(cluster, DURING_FAULT))]
    assert ("stalled" in types) == is_stall
