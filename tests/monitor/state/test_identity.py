"""Test that stores and members are matched with the components at their addresses, and never share a row.

A store is named after the container at its address, or else after its host. If names collide, the full address is
used, and then `store-ID`. `fold_all` builds the cluster state from observations of (time, source, kind, data).
"""

from typing import Any

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.cluster_level import find_lost_majority
from console.model.health.component_health import Condition, evaluate_components, evaluate_member, list_failing
from console.model.health.membership import list_components
from console.model.observation import DOCKER, Observation
from console.monitor.state.fold import fold_all
from console.tikv.names import find_role


def observe_stores(t: float, *rows: tuple[int, str], **more: Any) -> Observation:
    """Build PD's store list at time `t` from (store ID, address) rows. `more` overrides fields in every row."""
    body = [{"id": n, "addr": a, "state": "Up", "last_heartbeat": int(1e18), "leaders": 4, **more} for n, a in rows]
    return Observation(t, "pd0", "stores", {"status": 200, "body": body})


def observe_containers(t: float, *containers: tuple[str, str, list[str]]) -> Observation:
    """Build the container list at time `t` from (service, role, addresses) rows."""
    rows = [
        {"name": f"lab-{s}-1", "service": s, "role": r, "state": "running", "networks": ["lab"], "addresses": a}
        for s, r, a in containers
    ]
    return Observation(t, DOCKER, "containers", rows)


def observe_members(t: float, names: dict[str, str], leader: str) -> Observation:
    """Build the member list that pd0 returns at time `t`. `names` maps PD's member names to their URLs."""
    body = {"leader": leader, "etcd_leader": leader, "n": len(names), "members": names}
    return Observation(t, "pd0", "members", {"status": 200, "body": body})


def map_store_ids(cluster: Cluster) -> dict[str, int]:
    return {name: store.pd.id for name, store in cluster.stores.items() if store.pd is not None}


@pytest.mark.parametrize(
    ("rows", "names"),
    [
        pytest.param([(1, "tikv0:20160"), (4, "tikv1:20160")], {"tikv0": 1, "tikv1": 4}, id="host names"),
        pytest.param(
            [(1, "10.0.1.5:20160"), (2, "10.0.1.5:20161")], {"10.0.1.5:20160": 1, "10.0.1.5:20161": 2}, id="shared IP"
        ),
        pytest.param(
            [(1, "node-a:20160"), (2, "node-a:20161"), (3, "node-b:20160")],
            {"node-a:20160": 1, "node-a:20161": 2, "node-b": 3},
            id="shared host",
        ),
        pytest.param(
            [(1, "eu-tikv0:20160"), (2, "us-tikv0:20160")],
            {"eu-tikv0:20160": 1, "us-tikv0:20160": 2},
            id="both shorten to tikv0",
        ),
        pytest.param(
            [(1, "[fd00::5]:20160"), (2, "[fd00::6]:20160")], {"[fd00::5]:20160": 1, "[fd00::6]:20160": 2}, id="IPv6"
        ),
        pytest.param(
            [(1, "db-tikv-0.db-tikv-peer.shop.svc:20160"), (2, "db-tikv-1.db-tikv-peer.shop.svc:20160")],
            {"tikv0": 1, "tikv1": 2},
            id="Kubernetes",
        ),
        pytest.param([(1, "tikv0:20160"), (9, "tikv0:20160")], {"store-1": 1, "store-9": 9}, id="same address"),
    ],
)
def test_each_store_gets_one_row(rows: list[tuple[int, str]], names: dict[str, int]) -> None:
    assert map_store_ids(fold_all([observe_stores(1, *rows)])) == names


@pytest.mark.parametrize(
    "former", [{"state": "Offline"}, {"state": "Down", "last_heartbeat": int(9e17)}], ids=["offline", "older heartbeat"]
)
def test_reused_address_maps_to_newest_store(former: dict[str, Any]) -> None:
    stores = observe_stores(1, (9, "10.0.1.5:20160"), (2, "10.0.1.5:20160"))
    stores.data["body"][1] |= former  # Store 2 is the former owner of the address.
    cluster = fold_all([observe_containers(0, ("tikv1", "store", ["10.0.1.5:20160"])), stores])
    assert map_store_ids(cluster) == {"tikv1": 9, "store-2": 2}


@pytest.mark.parametrize(
    ("t", "condition"),
    [
        pytest.param(20, Condition.UNKNOWN, id="within grace period"),
        pytest.param(40, Condition.LOST, id="after grace period"),
    ],
)
def test_new_store_has_grace_period_for_first_heartbeat(t: float, condition: Condition) -> None:
    """PD reports a new store as Down until its first heartbeat. The console allows 30s for that."""
    lists = [observe_stores(at, (7, "db4:20160"), state="Down", last_heartbeat=None, regions=0) for at in (1, t)]
    assert [health.condition for health in evaluate_components(fold_all(lists), Role.STORE)] == [condition]


def test_stores_are_joined_with_containers_by_address() -> None:
    containers = [("blob-a", "store", ["172.18.0.4"]), ("blob-b", "store", ["172.18.0.5"])]
    rows = [(1, "172.18.0.4:20160"), (2, "172.18.0.5:20160")]

    cluster = fold_all([observe_containers(0, *containers), observe_stores(1, *rows)])

    assert map_store_ids(cluster) == {"blob-a": 1, "blob-b": 2}


def test_store_is_matched_to_container_discovered_later() -> None:
    rows = [(1, "172.18.0.4:20160")]
    known_later = [
        observe_stores(1, *rows),
        observe_containers(2, ("tikv0", "store", ["172.18.0.4"])),
        observe_stores(3, *rows),
    ]
    assert map_store_ids(fold_all(known_later)) == {"tikv0": 1}


def test_probed_store_and_pd_store_are_merged() -> None:
    probe = Observation(0.5, "tikv0", "status", {"status": 200, "body": ""})
    cluster = fold_all(
        [observe_containers(0, ("tikv0", "store", ["172.18.0.4"])), probe, observe_stores(1, (7, "172.18.0.4:20160"))]
    )
    assert map_store_ids(cluster) == {"tikv0": 7}
    assert cluster.get_port_probe("tikv0").reach.value == "ok"


def test_stores_on_one_host_network_are_distinguished_by_port() -> None:
    containers = [("one", "store", ["host-a", "host-a:20160"]), ("two", "store", ["host-a", "host-a:20161"])]
    rows = [(1, "host-a:20160"), (2, "host-a:20161"), (3, "host-a:20162")]

    cluster = fold_all([observe_containers(0, *containers), observe_stores(1, *rows)])

    assert map_store_ids(cluster) == {"one": 1, "two": 2, "host-a": 3}  # No container has the third port.


def test_tiflash_and_tombstones_are_not_missing_stores() -> None:
    body = [
        {"id": 1, "addr": "tikv0:20160", "state": "Up", "last_heartbeat": int(1e18)},
        {"id": 81, "addr": "tiflash0:3930", "state": "Down", "last_heartbeat": int(1e18), "engine": "tiflash"},
        {"id": 5, "addr": "tikv9:20160", "state": "Tombstone", "last_heartbeat": int(1e18)},
    ]
    cluster = fold_all([Observation(1, "pd0", "stores", {"status": 200, "body": body})])
    assert list_components(cluster, Role.STORE) == ["tikv0"]
    assert list_components(cluster, Role.STORE, voters=False) == ["tiflash0", "tikv0"]  # Include non-voting stores.
    assert find_lost_majority(cluster) is None
    assert [health.name for health in list_failing(cluster)] == ["tiflash0"]


def test_members_are_joined_by_pd_name_and_address() -> None:
    containers = [("placement-a", "pd", ["172.18.0.2", "pd-0"]), ("placement-b", "pd", ["172.18.0.3", "pd-1"])]
    names = {"pd-0": "http://172.18.0.2:2379", "pd-1": "http://elsewhere:2379"}
    cluster = fold_all([observe_containers(0, *containers), observe_members(1, names, "pd-1")])
    assert cluster.leader == "placement-b"  # pd-1 matches by name, and pd-0 by address.
    assert set(cluster.members) == {"pd0", "placement-a", "placement-b"}  # pd0 is the member that was asked

    # A health report uses PD's member names too.
    health_report = Observation(2, "pd0", "health", {"status": 200, "body": {"pd-0": True, "pd-1": False}})
    updated = fold_all([health_report], cluster)
    assert evaluate_member(updated, "placement-b").condition is Condition.ILL
    assert find_role(updated, "placement-b") is Role.PD


def test_unreachable_member_gets_its_health_from_the_others() -> None:
    names = {f"pd{n}": f"http://pd{n}:2379" for n in range(3)}
    health_report = Observation(2, "pd0", "health", {"status": 200, "body": {"pd0": True, "pd1": True, "pd2": False}})
    cluster = fold_all([observe_members(1, names, "pd0"), health_report])

    _, pd1, pd2 = evaluate_components(cluster, Role.PD)
    assert pd1.condition is Condition.WELL
    assert pd2.condition is Condition.ILL


@pytest.mark.parametrize(("name", "expected"), [("tikv9", Role.STORE), ("pd9", Role.PD), ("grafana", Role.OTHER)])
def test_role_falls_back_to_the_name(name: str, expected: Role) -> None:
    assert find_role(Cluster(), name) is expected


PD_URLS = {f"pd{n}": f"http://pd{n}:2379" for n in range(3)}
PD_CONTAINERS = [(name, "pd", [name]) for name in (*PD_URLS, "pd3")]


def test_unlisted_container_with_pd_port_is_not_a_member() -> None:
    refusal = {"status": 404, "body": "not found"}
    early_ping = Observation(1, "pd3", "ping", refusal)
    late_ping = Observation(3, "pd3", "ping", refusal)
    foreign_members = Observation(4, "pd3", "members", observe_members(4, {"pd3": "http://pd3:2379"}, "pd3").data)

    cluster = fold_all(
        [
            observe_containers(0, *PD_CONTAINERS),
            early_ping,
            observe_members(2, PD_URLS, "pd0"),
            late_ping,
            foreign_members,
        ]
    )
    assert list_components(cluster, Role.PD) == list(PD_URLS)
    assert set(cluster.members) == set(PD_URLS)
    assert cluster.leader == "pd0"

    # It becomes a member once PD lists it.
    joined = fold_all([observe_members(5, {**PD_URLS, "pd3": "http://pd3:2379"}, "pd0")], cluster)
    assert "pd3" in list_components(joined, Role.PD)


def test_a_member_that_has_never_started_has_no_name_and_still_counts() -> None:
    listed = observe_members(1, PD_URLS, "pd0")
    listed.data["body"]["n"] = 4  # Four members, but only three names, so the container pd3 may be the fourth.
    assert "pd3" in list_components(fold_all([observe_containers(0, *PD_CONTAINERS), listed]), Role.PD)


@pytest.mark.parametrize(
    "actor",
    [
        {"ID": "network", "Attributes": {"container": "c" * 64, "name": "lab"}},
        {"ID": "c" * 64, "Attributes": {"network": "lab", "name": "lab-tikv0-1"}},
    ],
    ids=["Docker", "Podman"],
)
def test_network_event_is_matched_to_container(actor: dict[str, Any]) -> None:
    listed = observe_containers(0, ("tikv0", "store", []))
    listed.data[0]["id"] = "c" * 64
    event = Observation(1, DOCKER, "event", {"Type": "network", "Action": "disconnect", "Actor": actor})
    assert fold_all([listed, event]).instances["tikv0"].networks == ()


def test_leader_reported_before_member_list_is_not_a_leader_change() -> None:
    containers = [(f"pd{n}", "pd", [f"10.0.0.{n}:2379"]) for n in range(2)]
    # Members are matched by address: PD's "pd1" is the container pd0, and PD's "pd-b" is the container pd1.
    names = {"pd1": "http://10.0.0.0:2379", "pd-b": "http://10.0.0.1:2379"}
    leader_response = Observation(1, "pd0", "leader", {"status": 200, "body": {"name": "pd-b"}})
    cluster = fold_all([observe_containers(0, *containers), leader_response, observe_members(2, names, "pd-b")])

    assert cluster.leader == "pd1"
    assert cluster.leader_changed is None
    assert cluster.member_names["pd1"] == "pd0"


def test_leader_uses_component_name_instead_of_pd_member_name() -> None:
    """PD's `pd1` is the console's `pd0` here, and the leader response arrives before the member list."""
    rows = [{"name": f"pd{n}", "service": f"pd{n}", "role": "pd", "addresses": [f"10.0.0.{n}:2379"]} for n in range(3)]
    listed = {"leader": "pd1", "n": 3, "members": {f"pd{n + 1}": f"http://10.0.0.{n}:2379" for n in range(3)}}
    stream = [
        Observation(0.1, "platform", "containers", rows),
        Observation(0.2, "pd0", "leader", {"status": 200, "body": {"name": "pd1"}}),
        Observation(0.3, "pd0", "members", {"status": 200, "body": listed}),
        Observation(0.4, "pd1", "leader", {"status": 200, "body": {"name": "pd1"}}),
    ]

    assert fold_all(stream[:2]).leader is None, "the name cannot be resolved without the member list"
    assert fold_all(stream[:3]).leader == "pd0"
    assert fold_all(stream).leader == "pd0"
    assert fold_all(stream).leader_changed is None


@pytest.mark.parametrize(("state", "remaining"), [("Up", {"tikv0": 1}), ("Offline", {"tikv0": 1, "tikv1": 2})])
def test_store_is_removed_when_missing_from_full_list(state: str, remaining: dict[str, int]) -> None:
    """A list with only offline stores is the response to a filtered query, so it removes nothing."""
    both = observe_stores(1, (1, "tikv0:20160"), (2, "tikv1:20160"))
    only_first = observe_stores(2, (1, "tikv0:20160"), state=state)
    assert map_store_ids(fold_all([both, only_first])) == remaining
