"""Test deriving the workload from store counters when no client output is available."""

import pytest

from console.model.cluster import Cluster
from console.model.observation import YCSB, Observation
from console.model.results.measures import measure_cluster
from console.monitor.state.fold import fold

SUMMARY = "READ   - Takes(s): {0}, Count: {1}, OPS: 100.0, Avg(us): 900, Min(us): 1, Max(us): 9, 99th(us): 9"


def _scrape(cluster: Cluster, t: float, served: dict[str, float], errors: float = 0.0) -> Cluster:
    """Fold a scrape of each store. `served` and `errors` are cumulative counts per store. A request takes 2ms."""
    for offset, (store, count) in enumerate(served.items()):
        page = {"process_start_time_seconds": 1.0, "grpc_n": count, "grpc_s": count * 0.002, "errors": errors}
        cluster = fold(cluster, Observation(t + offset / 10, store, "metrics", page))
    return cluster


def test_throughput_is_summed_over_all_stores() -> None:
    cluster = Cluster()
    for n in range(5):
        cluster = _scrape(cluster, 5.0 * n, {"tikv0": 500.0 * n, "tikv1": 1000.0 * n}, errors=15.0 * n)

    # Per second, the stores serve 100 and 200 requests, and each has 3 errors.
    assert cluster.workload.by_stores
    assert measure_cluster("throughput", cluster) == pytest.approx(300 - 6)  # requests/s minus errors/s
    assert measure_cluster("latency", cluster) == pytest.approx(2.0)  # ms
    assert measure_cluster("errors", cluster) == pytest.approx(2.0)  # percent


def test_client_metrics_replace_store_metrics() -> None:
    """The two sources are not comparable, so their samples are never mixed."""
    cluster = Cluster()
    for n in range(5):
        cluster = _scrape(cluster, 5.0 * n, {"tikv0": 500.0 * n})
    assert cluster.workload.by_stores

    for n in range(1, 5):
        line = SUMMARY.format(10.0 * n, 1000 * n)
        cluster = fold(cluster, Observation(20.0 + 10 * n, YCSB, "line", line))
        cluster = _scrape(cluster, 21.0 + 10 * n, {"tikv0": 4000.0 + 500.0 * n})
    assert not cluster.workload.by_stores
    assert {interval.seconds for interval in cluster.workload.intervals} == {10.0}  # no 5s store intervals
    assert measure_cluster("throughput", cluster) == pytest.approx(100)  # 1,000 reads per 10s


def test_idle_stores_give_zero_throughput_and_no_error_rate() -> None:
    cluster = Cluster()
    for n in range(8):
        cluster = _scrape(cluster, 5.0 * n, {"tikv0": 7.0})  # The counter never increases.
    assert measure_cluster("throughput", cluster) == 0.0
    assert measure_cluster("errors", cluster) is None
