"""Test the client impact that a preview predicts from the fault type and the roles of its targets.

By default, pd0 is the PD leader, tikv0 and tikv1 lead regions, and tikv2 leads none. A region election takes 10 to 20
ticks of 1s. A PD failover takes 2 to 3 election intervals of 3s plus the 5s lease, or 11 to 14s.
"""

import pytest

from console.faults.preview.expected_clients import predict_client_impact
from console.faults.safety.guard import GuardInput
from console.model.cluster import Cluster
from console.model.fault import Availability, Effect
from console.model.fault_types import FAULTS
from console.model.servers.election_settings import PD_ELECTION_PART, RAFT_FIGURES
from console.model.servers.state import Store, StoreMetrics
from console.util.structs import replace
from tests.faults.containers import SERVICE_NAMES, build_container
from tests.support.builders import build_pd_store

INSTANCES = tuple(build_container(name) for name in (*SERVICE_NAMES, "tidb0", "tiflash0"))
NO_PREDICTION = ""
ELECTIONS = "expected: requests to its regions stall until new leaders are elected"
PD_ELECTION = "transactions wait for TSO until PD elects a new leader"


def build_cluster(leaders: tuple[int, ...] = (6, 3, 0), ticks_s: tuple[float, ...] = (1, 1, 1)) -> Cluster:
    """Return a cluster led by pd0. The tuples have one value per store, so tikv2 has no leaders by default."""
    stores = {}
    for number, (count, tick_s) in enumerate(zip(leaders, ticks_s, strict=True)):
        # These are the TiKV defaults, with an election timeout of 10 to 20 ticks.
        metrics = StoreMetrics(0, dict(zip(RAFT_FIGURES, (tick_s, 2, 10, 10, 20, 9), strict=True)), {})
        name = f"tikv{number}"
        stores[name] = Store(name, build_pd_store(number, "", leaders=count, regions=9), metrics=metrics)
    config = {PD_ELECTION_PART: {"tick_s": 0.5, "election_s": 3, "lease_s": 5}}
    return Cluster(leader="pd0", stores=stores, config=config)


def predict(kind: str, targets: str, cluster: Cluster | None = None, effect: Effect | None = None) -> str:
    situation = GuardInput(
        fault=FAULTS[kind],
        params={param.name: param.default for param in FAULTS[kind].params},
        duration_s=60,
        targets=[each for each in INSTANCES if each.service in targets.split(",")],
        selector=targets,
        instances=INSTANCES,
        cluster=cluster or build_cluster(),
        live=(),
        availability=Availability(ok=True),
    )
    return predict_client_impact(situation, effect or Effect())


@pytest.mark.parametrize(
    ("kind", "targets", "expected"),
    [
        ("kill", "tikv1", f"{ELECTIONS} (10–20s)"),
        ("isolate-peers", "tikv1", f"{ELECTIONS} (10–20s)"),
        ("long-absence", "tikv1", f"{ELECTIONS} (10–20s)"),
        ("kill", "tikv2", "no impact expected"),
        ("stop", "tikv1", "expected: requests stall only if a store exits before its leaders have moved"),
        (
            "rolling-restart",
            "tikv0,tikv1",
            "expected: requests stall only if a store exits before its leaders have moved",
        ),
        ("pause", "pd0", f"expected: {PD_ELECTION} (11–14s)"),
        ("stop", "pd0", f"expected: {PD_ELECTION}"),  # It resigns, so the failover time does not apply.
        ("pause", "pd1", "no impact expected"),
        ("kill", "tidb0", "expected: connections to tidb0 fail"),
        ("pause", "pd0,tikv2,tidb0", f"expected: {PD_ELECTION} (11–14s); connections to tidb0 hang"),
        ("kill", "tikv0,tikv1", "expected: regions that lose quorum stall until the revert"),
        ("restart", "tikv0,tikv1", "expected: regions that lose quorum stall until the restart completes"),
        ("quorum-loss", "pd1,pd2", "expected: transactions stall until the revert"),
        ("latency", "tikv1", "expected: slower requests to its regions"),
        ("loss", "tidb0", "expected: slower queries through tidb0; stalls are possible"),
        pytest.param("latency", "tikv2", NO_PREDICTION, id="slow store without leaders"),
        pytest.param("latency", "pd1", NO_PREDICTION, id="slow PD follower"),
        pytest.param("kill", "tiflash0", NO_PREDICTION, id="client use of TiFlash is unknown"),
        pytest.param("isolate-pd", "tikv0,tikv1", NO_PREDICTION, id="stores keep serving without PD"),
        pytest.param("memory", "tikv1", NO_PREDICTION, id="time until OOM is unknown"),
        pytest.param("lying-disk", "tikv1", NO_PREDICTION, id="fault destroys data"),
        pytest.param("client-paused", "ycsb", NO_PREDICTION, id="target is the client"),
    ],
)
def test_impact_follows_from_the_fault_and_the_roles(kind: str, targets: str, expected: str) -> None:
    assert predict(kind, targets) == expected


def test_election_time_comes_from_the_remaining_stores() -> None:
    assert predict("kill", "tikv0", build_cluster(ticks_s=(1, 0.2, 0.2))) == f"{ELECTIONS} (2–4s)"


def test_unknown_election_time_is_omitted() -> None:
    assert predict("kill", "tikv0", build_cluster(ticks_s=(0, 0, 0))) == ELECTIONS
    assert predict("kill", "pd0", replace(build_cluster(), config={})) == f"expected: {PD_ELECTION}"


def test_unknown_leaders_do_not_predict_no_impact() -> None:
    """A new PD leader reports zero leaders for every store, so all zeros mean unknown."""
    assert predict("kill", "tikv2", build_cluster(leaders=(0, 0, 0))).startswith(ELECTIONS)
    assert predict("kill", "pd1", replace(build_cluster(), leader=None)) == NO_PREDICTION


def test_a_limit_slows_clients_only_if_the_target_reaches_it() -> None:
    assert predict("cpu", "tikv1", effect=Effect("it will hit the limit")) == "expected: slower requests to its regions"
    assert predict("cpu", "tikv1", effect=Effect("no effect", has_impact=False)) == NO_PREDICTION
    assert predict("bandwidth", "tikv1") == NO_PREDICTION  # The target's usage is unknown.


@pytest.mark.parametrize(("version", "stalls"), [("7.5.7", True), ("v8.5.4", True), ("8.5.10", False), ("?", False)])
def test_stop_causes_an_election_on_older_stores(version: str, stalls: bool) -> None:
    """Since 8.5.5, TiKV moves its leaders away before it exits. An unknown version is assumed to do so."""
    cluster = build_cluster()
    stores = {name: replace(each, pd=replace(each.pd, version=version)) for name, each in cluster.stores.items()}

    impact = predict("stop", "tikv1", replace(cluster, stores=stores))

    predicts_election = impact == f"{ELECTIONS} (10–20s)"
    assert predicts_election is stalls
