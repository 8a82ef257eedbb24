"""Choosing the zone that clients depend on most."""

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.servers.state import Instance, PdStore, Store
from console.suites.cluster.scenarios import SCENARIOS, list_targets

ZONE_PARTITION = next(each for each in SCENARIOS if each.name == "zone-partition")


def build_cluster(evicted_zone: str) -> Cluster:
    """Return zones a (tikv0, tidb0), b (tikv1, tidb1) and c (tikv2). The store in `evicted_zone` has no leaders."""
    instances = {}
    stores = {}
    for number, zone in enumerate("abc"):
        name = f"tikv{number}"
        leaders = 0 if zone == evicted_zone else 5
        pd = PdStore(number, name, "Up", last_heartbeat_ns=None, leaders=leaders, regions=15, slow_score=1, zone=zone)
        stores[name] = Store(name, pd)
        instances[name] = Instance(name, name, Role.STORE, "running", zone=zone)
    for name, zone in (("tidb0", "a"), ("tidb1", "b")):
        instances[name] = Instance(name, name, Role.TIDB, "running", zone=zone)
    return Cluster(instances=instances, stores=stores)


@pytest.mark.parametrize(
    ("evicted_zone", "target"), [("", "zone b"), ("b", "zone a")], ids=["all zones have leaders", "b has no leaders"]
)
def test_zone_with_tidb_is_preferred_to_the_busiest_store(evicted_zone, target) -> None:
    """Zones are ranked by having region leaders, then SQL clients, then any TiDB server. Store traffic counts last."""
    requests_per_s = {"tidb1": 20, "tikv2": 40}
    assert list_targets(ZONE_PARTITION, build_cluster(evicted_zone), requests_per_s)[0].title == target


@pytest.mark.parametrize(("tidb1_rate", "target"), [(9.3, "tidb0"), (10.7, "tidb0"), (16, "tidb1")])
def test_sampling_noise_does_not_choose_the_tidb_server(tidb1_rate, target) -> None:
    pause = next(each for each in SCENARIOS if each.name == "tidb-pause")
    assert list_targets(pause, build_cluster(""), {"tidb0": 10, "tidb1": tidb1_rate})[0].title == target
