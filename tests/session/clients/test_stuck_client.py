"""Test detecting a client that stays idle after the cluster has recovered.

A client is stuck if it stays below 20% of its throughput from before the fault.
"""

import pytest

from console.model.clients.workload import ClientErrorBurst, Workload
from console.model.cluster import Cluster
from console.model.observation import Reach
from console.model.servers.state import Probe, Store
from console.model.vocabulary import ClientErrorKind
from console.session.clients.stuck_client import is_client_stuck, lacks_connection
from console.util.structs import replace
from tests.support.builders import build_pd_store, build_traffic
from tests.ui.parts import build_container

FAULT_BEGAN, FAULT_ENDED = 30.0, 60.0


def build_cluster(ops_after: float, *, state: str = "Up", generator: str = "running") -> Cluster:
    """Return a cluster whose clients did 1,000 ops/s before a fault, nothing during it, and this much afterwards."""
    rates = [1000.0 if t < FAULT_BEGAN else 0.0 if t <= FAULT_ENDED else ops_after for t in range(1, 100)]
    intervals = tuple(build_traffic(t=float(t), ops=ops) for t, ops in enumerate(rates, 1))
    probes = {"tikv0": {"status": Probe(Reach.OK, at=99.0, last_ok=99.0)}}
    store = Store("tikv0", build_pd_store(1, "tikv0:20160", state=state, leaders=1, regions=1))
    instances = {"ycsb": build_container("ycsb", generator)} if generator else {}
    workload = Workload(intervals=intervals)
    return Cluster(t=100.0, stores={"tikv0": store}, probes=probes, workload=workload, instances=instances)


@pytest.mark.parametrize(
    ("cluster", "stuck"),
    [
        (build_cluster(ops_after=0), True),
        (build_cluster(ops_after=80), True),
        (build_cluster(ops_after=900), False),
        (build_cluster(ops_after=0, state="Disconnected"), False),
        (replace(build_cluster(ops_after=0), workload=Workload()), False),
    ],
    ids=["stuck", "a trickle to the other stores", "recovered", "store still away", "no client"],
)
def test_only_an_idle_client_of_a_healthy_cluster_is_stuck(cluster: Cluster, stuck: bool) -> None:
    assert is_client_stuck(cluster, FAULT_BEGAN, FAULT_ENDED) is stuck


@pytest.mark.parametrize("generator", ["exited", ""], ids=["stopped by the user", "external traffic"])
def test_a_workload_that_is_not_running_is_never_restarted(generator: str) -> None:
    assert not is_client_stuck(build_cluster(ops_after=0, generator=generator), FAULT_BEGAN, FAULT_ENDED)


def test_a_client_that_has_caught_up_with_its_target_is_not_stuck() -> None:
    """A rate-limited client exceeds its target while catching up, so its long-term average caps the baseline."""
    cluster = build_cluster(ops_after=150)
    counters = replace(cluster.workload.counters, takes_s=1000.0, count=150_000)  # a long-term average of 150 ops/s
    cluster = replace(cluster, workload=replace(cluster.workload, counters=counters))
    assert not is_client_stuck(cluster, FAULT_BEGAN, FAULT_ENDED)


@pytest.mark.parametrize(
    ("kind", "at", "lacks"),
    [
        (ClientErrorKind.NO_CONNECTION, 99.0, True),
        (ClientErrorKind.NO_CONNECTION, FAULT_ENDED, False),
        (ClientErrorKind.DEADLINE, 99.0, False),
    ],
    ids=["1s ago", "40s ago", "timeout instead of connection error"],
)
def test_only_recent_client_error_indicates_lost_connection(kind: ClientErrorKind, at: float, lacks: bool) -> None:
    burst = ClientErrorBurst(at=at, first=FAULT_BEGAN, kind=kind, address="tikv0:20160")
    load = Workload(complaints={("tikv0", kind): burst})
    assert lacks_connection(Cluster(t=100.0, workload=load)) is lacks
