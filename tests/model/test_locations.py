"""The assignment of servers to zones and hosts."""

import pytest

from console.model.cluster import Cluster
from console.model.servers.domains import find_failed_domain, select_site_labels
from console.model.servers.locations import list_domains, map_zones
from console.model.servers.state import Instance, PdStore, Store
from console.tikv.names import guess_role


def build_cluster(**locations: tuple[str, str]) -> Cluster:
    """Build a cluster from server=(host, zone) pairs. An empty zone means that the server has no label."""
    instances = {
        name: Instance(name, name, guess_role(name), host=host, zone=zone) for name, (host, zone) in locations.items()
    }
    return Cluster(instances=instances)


CLUSTER = build_cluster(
    tikv0=("h1", "a"),
    pd0=("h1", ""),
    tidb0=("h1", ""),
    tikv1=("h2", "a"),
    tikv2=("h3", "b"),
    pd1=("h3", ""),
    tidb1=("h4", ""),
    ycsb=("h1", ""),
)


def test_servers_inherit_the_zone_of_their_host() -> None:
    """tidb1's host has no labeled server, and ycsb is a client, so neither is in a zone."""
    zones = {domain.name: domain.servers for domain in list_domains(CLUSTER) if domain.type == "zone"}
    assert zones == {"a": {"tikv0", "tikv1", "pd0", "tidb0"}, "b": {"tikv2", "pd1"}}


def test_host_with_several_zones_assigns_none_and_is_no_domain() -> None:
    """pd0's zone would be ambiguous. The only host is the whole cluster, so it is not a failure domain."""
    cluster = build_cluster(tikv0=("h", "a"), tikv1=("h", "b"), pd0=("h", ""))
    assert [(domain.selector, domain.servers) for domain in list_domains(cluster)] == [
        ("zone:a", {"tikv0"}),
        ("zone:b", {"tikv1"}),
    ]


@pytest.mark.parametrize(
    ("failed", "selector"),
    [
        pytest.param({"tikv0", "tikv1", "pd0", "tidb0"}, "zone:a", id="whole zone"),
        pytest.param({"tikv0", "pd0", "tidb0"}, "host:h1", id="one host of a zone"),
        pytest.param({"tikv2", "pd1"}, "zone:b", id="a zone with one host is reported as the zone"),
    ],
)
def test_smallest_domain_explains_a_failure(failed: set[str], selector: str) -> None:
    assert find_failed_domain(list_domains(CLUSTER), failed).selector == selector


@pytest.mark.parametrize(
    "failed",
    [{"tikv0", "tikv1"}, {"tikv0", "tikv2"}, {"tikv1"}],
    ids=["only half of zone a", "two zones", "one server"],
)
def test_domain_failure_needs_several_servers_and_most_of_one_domain(failed: set[str]) -> None:
    assert find_failed_domain(list_domains(CLUSTER), failed) is None


def build_labeled_cluster(hierarchy: str, **servers: str) -> Cluster:
    """Build a cluster from server="host label=value ...". PD reports the labels of stores, the platform the others."""
    instances = {}
    stores = {}
    for name, text in servers.items():
        host, *pairs = text.split()
        labels = dict(pair.split("=") for pair in pairs)
        location = {"zone": labels.get("zone", ""), "site_labels": select_site_labels(labels)}
        if name.startswith("tikv"):
            stores[name] = Store(name, pd=PdStore(1, name, "Up", None, None, None, None, **location))
            location = {}
        instances[name] = Instance(name, name, guess_role(name), host=host, **location)
    return Cluster(instances=instances, stores=stores, config={"replicate": {"location-labels": hierarchy}})


REPEATED_ZONES = {"tikv0": "h0 dc=east zone=z1", "tikv1": "h1 dc=west zone=z1", "tikv2": "h2 dc=west zone=z2"}


@pytest.mark.parametrize(
    ("member", "zone"),
    [
        pytest.param("h1", "west/z1", id="inherited from the host"),
        pytest.param("h9 dc=East zone=z1", "east/z1", id="own full path"),
        pytest.param("h1 zone=z1", "west/z1", id="the host completes the path"),
        pytest.param("h9 zone=z2", "z2", id="unique zone without its parent"),
        pytest.param("h9 zone=z1", None, id="ambiguous zone"),
        pytest.param("h2 zone=z1", None, id="the host contradicts the label"),
    ],
)
def test_zone_is_its_whole_label_path(member: str, zone: str | None) -> None:
    zones = map_zones(build_labeled_cluster("dc,zone,host", pd0=member, **REPEATED_ZONES))
    assert zones.pop("pd0", None) == zone
    assert zones == {"tikv0": "east/z1", "tikv1": "west/z1", "tikv2": "z2"}


@pytest.mark.parametrize("hierarchy", ["zone,dc,host", "zone,host", ""])
def test_only_declared_parents_split_a_zone(hierarchy: str) -> None:
    assert set(map_zones(build_labeled_cluster(hierarchy, **REPEATED_ZONES)).values()) == {"z1", "z2"}


def test_failure_of_a_repeated_zone_names_its_path() -> None:
    cluster = build_labeled_cluster("dc,zone,host", pd0="h0", pd1="h1", **REPEATED_ZONES)
    assert find_failed_domain(list_domains(cluster), {"pd1", "tikv1"}).selector == "zone:west/z1"
