"""Test abort conditions: syntax, metrics and hold time. A metric without data never triggers an abort."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.model.clients.workload import TrafficSample, Workload
from console.model.cluster import Cluster, SourceHealth
from console.model.injections.abort_conditions import (
    AbortCondition,
    AbortError,
    AbortWatch,
    measure_condition,
    parse_condition,
    start_watch,
)
from console.model.observation import Reach
from console.model.servers.regions import Regions
from console.model.servers.state import Member, Probe, Store
from console.util.structs import replace
from tests.support.builders import build_pd_store, build_traffic


def build_interval(t: float, ops: float, errors: int = 0, mean_us: float = 2000) -> TrafficSample:
    return build_traffic(t=t, ops=ops, mean_us=mean_us, errors=errors)


def build_working_cluster(t: float, ops: list[float], errors: int = 0, mean_us: float = 2000) -> Cluster:
    """Return a cluster at time `t` with one 1s traffic sample per `ops` value, ending at `t`."""
    steps = tuple(build_interval(t - len(ops) + 1 + n, o, errors, mean_us) for n, o in enumerate(ops))
    return Cluster(t=t, workload=Workload(intervals=steps))


def measure_expression(text: str, cluster: Cluster, baseline_ops: float | None = None) -> float | None:
    return measure_condition(parse_condition(text), cluster, baseline_ops)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("errors>5%", "errors > 5%"),
        (" Throughput  <  30 %  for 10 s", "throughput < 30% for 10s"),
        ("throughput < 100/s", "throughput < 100/s"),
        ("latency > 0.2 s for 5s", "latency > 0.2s for 5s"),
        ("stores < 2", "stores < 2"),
        ("stale > 15s", "stale > 15s"),
    ],
)
def test_condition_survives_the_round_trip(text: str, shown: str) -> None:
    assert str(parse_condition(text)) == shown
    assert parse_condition(shown) == parse_condition(text)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "expected METRIC"),
        ("errors = 5%", "expected METRIC"),
        ("mood > 3", "unknown metric 'mood'"),
        ("errors > 5", "measured in %"),
        ("stores < 2 s", "measured in no unit"),
        ("errors > -5%", "expected METRIC"),
    ],
)
def test_invalid_condition_gives_its_reason(text: str, why: str) -> None:
    with pytest.raises(AbortError, match=why):
        parse_condition(text)


def test_metrics_are_measured_in_the_unit_of_the_condition() -> None:
    """Only the last sample counts. The threshold selects the unit, and its value does not matter."""
    cluster = build_working_cluster(t=10, ops=[100, 80], errors=20, mean_us=3000)
    assert measure_expression("errors > 1%", cluster) == 20  # 20 failed and 80 succeeded
    assert measure_expression("throughput < 1/s", cluster) == 80
    assert measure_expression("throughput < 1%", cluster, baseline_ops=160) == 50
    assert measure_expression("latency > 1 ms", cluster) == 3
    assert measure_expression("latency > 1 s", cluster) == 0.003


def test_server_and_region_counts_are_measured() -> None:
    up = Probe(reach=Reach.OK)
    silent = Probe(reach=Reach.SILENT, misses=2)
    pd = build_pd_store(1, "a", leaders=3, regions=9, slow_score=None)
    stores = {
        "a": Store("a", pd),
        "b": Store("b", replace(pd, state="Disconnected")),
        "c": Store("c", pd),
    }
    members = {name: Member(name) for name in "xyz"}
    probes = {
        "a": {"status": up},
        "b": {"status": up},
        "c": {"status": silent},
        "x": {"ping": up},
        "y": {"ping": silent},
    }
    degraded = Cluster(t=5, stores=stores, members=members, probes=probes, regions=Regions(total=12))

    assert measure_expression("stores < 9", degraded) == 1  # Only a both responds and is Up.
    assert measure_expression("members < 9", degraded) == 1  # Only member x responds.
    assert measure_expression("leaderless > 9", degraded) == 3  # Three stores lead 3 each, out of 12 regions.


def test_staleness_is_the_time_since_a_failed_source_last_worked() -> None:
    stale_cluster = Cluster(
        t=50,
        sources={"docker": SourceHealth("docker", ok=False, since=20, at=50, last_ok=20), "pd0": SourceHealth("pd0")},
    )
    assert measure_expression("stale > 1 s", stale_cluster) == 30  # from last_ok=20 to t=50; PD sources do not count


def test_a_client_whose_calls_hang_has_no_throughput() -> None:
    silent_for_10s = replace(build_working_cluster(t=10, ops=[100]), t=20)
    assert measure_expression("throughput < 1/s", silent_for_10s) == 0


@pytest.mark.parametrize("metric", ["errors > 0%", "throughput < 9/s", "latency > 0 ms", "stores < 9", "members < 9"])
def test_unmeasurable_condition_does_not_trip(metric: str) -> None:
    _, tripped = start_watch([metric], baseline_ops=None).check_cluster(Cluster(t=99))
    assert tripped is None


def test_percentage_threshold_requires_baseline() -> None:
    with pytest.raises(AbortError, match="requires baseline throughput"):
        start_watch(["throughput < 30%"], baseline_ops=None)


def test_configured_percentage_without_a_baseline_is_refused_too() -> None:
    with pytest.raises(AbortError, match="requires baseline"):
        start_watch([], baseline_ops=None, default_conditions=["throughput < 30%"])


def test_condition_must_hold_continuously() -> None:
    watch = start_watch(["throughput < 50% for 3 s"], baseline_ops=100)

    # The 60 at t=13 resets the hold time, which starts again at t=14.
    for t, ops in enumerate([40, 40, 60, 40, 40, 40], start=11):
        watch, tripped = watch.check_cluster(build_working_cluster(t, [ops]))
        assert tripped is None

    watch, tripped = watch.check_cluster(build_working_cluster(t=17, ops=[30]))
    assert tripped is not None
    assert str(tripped) == "throughput < 50% for 3s (measured 30%)"
    assert tripped.since == 14


@pytest.mark.thorough
@given(st.lists(st.floats(0, 200), min_size=1, max_size=30), st.integers(0, 5))
def test_condition_trips_exactly_when_the_last_seconds_were_all_bad(values: list[float], hold_s: int) -> None:
    watch = AbortWatch((AbortCondition("throughput", below=True, value=100, unit="/s", hold_s=hold_s),))
    for t, ops in enumerate(values):
        watch, tripped = watch.check_cluster(build_working_cluster(t, [ops]))
        window = values[max(0, t - hold_s) : t + 1]
        has_held = len(window) == hold_s + 1 and max(window) < 100  # one sample per second, including both ends
        assert (tripped is not None) == has_held


@pytest.mark.parametrize(
    ("ops", "errors", "latency_ms"),
    [([100] + [0] * 6, 100, 6000), ([100] + [0] * 3, None, 2), ([0] * 9, None, 2), ([100] * 9, 0, 2)],
    ids=["stall", "pause of a light workload", "idle cluster", "healthy"],
)
def test_stall_counts_as_errors_and_latency(ops: list[float], errors: float | None, latency_ms: float) -> None:
    cluster = build_working_cluster(20, ops)
    assert measure_expression("errors > 5%", cluster) == errors
    assert measure_expression("latency > 500ms", cluster) == latency_ms


def test_hung_connections_count_although_others_are_served() -> None:
    cluster = Cluster(t=20, workload=Workload(intervals=(replace(build_interval(20, 90), hung=10),)))
    assert (measure_expression("errors > 5%", cluster), measure_expression("latency > 1s", cluster)) == (10, 5)
