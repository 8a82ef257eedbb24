"""The assignment of servers to zones and hosts."""

from __future__ import annotations

import pytest

from console.model.cluster import Cluster, Instance
from console.model.domains import find_failed_domain
from console.model.locations import list_domains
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
