"""Test the readiness steps that `up` waits for before a lab can accept faults."""

import pytest

from console.model.cluster import Cluster
from console.model.observation import Observation
from console.model.servers.state import Store, StoreMetrics
from console.monitor.state.fold import fold_all
from console.platforms.docker.lab_readiness import LabStage, find_wait, list_idle_stores
from tests.monitor.detect.builders import Stream

LATENCY_FIELDS = "OPS: 1.0, Avg(us): 900, Min(us): 1, Max(us): 1, 99th(us): 1, 99.9th(us): 1, 99.99th(us): 1"


def add_ycsb_reports(cluster: Cluster, operation: str, counts: list[int]) -> Cluster:
    """Add one go-ycsb report per second. `counts` are cumulative, so equal values mean no progress."""
    lines = (f"{operation} - Takes(s): {n}.0, Count: {count}, {LATENCY_FIELDS}" for n, count in enumerate(counts, 1))
    return fold_all((Observation(cluster.t + n, "ycsb", "line", line) for n, line in enumerate(lines)), cluster)


def set_region_count(cluster: Cluster, count: int) -> Cluster:
    answer = {"status": 200, "body": {"count": count, "leaders": {"1": count}}}
    return fold_all([Observation(cluster.t, "pd0", "regions", answer)], cluster)


def test_readiness_names_the_pending_step() -> None:
    assert find_wait(Cluster()).stage is LabStage.PD_LEADER

    stream = Stream()  # observations of a healthy cluster with three stores and three PD members
    stream.broken["ycsb", "line"] = None  # the client prints nothing
    started = fold_all(stream.run(0, 12))  # its first 12 seconds
    assert find_wait(started).stage is LabStage.CLIENT

    loading = add_ycsb_reports(started, "INSERT", counts=[900, 1800, 2700])
    assert find_wait(loading) == (LabStage.LOADING, "Loading data: 2,700 records", 2700)

    stalled = add_ycsb_reports(started, "READ", counts=[50, 50, 50])
    assert find_wait(stalled).stage is LabStage.WARM_UP

    working = add_ycsb_reports(started, "READ", counts=[50, 100, 150, 200])
    assert find_wait(working).text == "Waiting for region heartbeats"

    # Each store reports 12 replicas. At three per region, these 36 are enough for 12 regions but not for 14.
    assert find_wait(set_region_count(working, 14)) == (LabStage.REPLICAS, "Waiting for replicas: 36/42", 36)
    assert find_wait(set_region_count(working, 12)) is None


@pytest.mark.parametrize(
    ("rates", "since", "idle"),
    [
        pytest.param((600, 700, 700), 10, [], id="spread"),
        pytest.param((0, 2, 1998), 10, ["tikv0", "tikv1"], id="all keys in one region"),
        pytest.param((0, 0, 0), 10, ["tikv0", "tikv1", "tikv2"], id="no requests"),
        pytest.param((600, 700, 700), 18, ["tikv0", "tikv1", "tikv2"], id="measured before the leaders moved"),
    ],
)
def test_requests_must_reach_every_store(rates: tuple[int, ...], since: float, idle: list[str]) -> None:
    metrics = {f"tikv{n}": StoreMetrics(20, {}, {"grpc_n": rate}, seconds=5) for n, rate in enumerate(rates)}
    cluster = Cluster(21, stores={name: Store(name, metrics=each) for name, each in metrics.items()})
    assert list_idle_stores(cluster, since) == idle
