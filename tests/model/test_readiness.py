"""Test what `up` waits for: each step is named, and a lab is ready only when it can take a fault."""

from __future__ import annotations

from console.cluster.fold import fold_all
from console.model.cluster import Cluster
from console.model.cluster_level import describe_wait
from console.model.observation import Observation

from ..detect.builders import Stream

FIGURES = "OPS: 1.0, Avg(us): 900, Min(us): 1, Max(us): 1, 99th(us): 1, 99.9th(us): 1, 99.99th(us): 1"


def report(cluster: Cluster, operation: str, *counts: int) -> Cluster:
    lines = (f"{operation} - Takes(s): {n}.0, Count: {count}, {FIGURES}" for n, count in enumerate(counts, 1))
    return fold_all((Observation(cluster.t + n, "ycsb", "line", line) for n, line in enumerate(lines)), cluster)


def count_regions(cluster: Cluster, count: int) -> Cluster:
    answer = {"status": 200, "body": {"count": count, "leaders": {"1": count}}}
    return fold_all([Observation(cluster.t, "pd0", "regions", answer)], cluster)


def test_readiness_names_the_pending_step() -> None:
    assert describe_wait(Cluster()) == "PD is electing its leader"
    stream = Stream()
    stream.broken["ycsb", "line"] = None
    started = fold_all(stream.run(0, 12))
    assert describe_wait(started) == "the client has not reported an operation yet"
    assert describe_wait(report(started, "INSERT", 900, 1800, 2700)) == "the client is loading: 2,700 records"
    assert describe_wait(report(started, "READ", 50, 50, 50)) == "the client has loaded, and is beginning to work"
    working = report(started, "READ", 50, 100, 150, 200)
    assert describe_wait(working) == "PD has not counted the regions yet"
    assert describe_wait(count_regions(working, 14)) == "the regions have 36 of 42 replicas"
    assert describe_wait(count_regions(working, 12)) == ""
