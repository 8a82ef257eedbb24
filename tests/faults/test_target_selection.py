"""Test target selectors and their error messages.

The cluster has pd0 to pd2, tikv0 to tikv2, and ycsb. `roles` is what the fault can target: by default, only stores. It
filters patterns, labels and groups, but not selectors that identify one component.
"""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.faults.target_selection import SelectorError, parse_region, select_sides, select_targets
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.servers.state import Store
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.structs import replace
from tests.support.builders import build_pd_store

from .containers import SERVICE_NAMES, build_container

STORE_ROLES = (Role.STORE,)
ALL_CONTAINERS = [build_container(n, labels={"zone": "a" if n in ("tikv0", "pd0") else "b"}) for n in SERVICE_NAMES]
LEADER_COUNTS = (("tikv0", 3), ("tikv1", 9), ("tikv2", 9))
CLUSTER = Cluster(
    leader="pd1",
    stores={
        n: Store(n, pd=build_pd_store(1, f"{n}:20160", leaders=c, regions=None, slow_score=None))
        for n, c in LEADER_COUNTS
    },
)


def choose_targets(selector: str, roles: tuple[Role, ...] = STORE_ROLES, seed: int = 1, **more: object) -> list[str]:
    containers: list[InstanceFacts] = list(more.pop("containers", ALL_CONTAINERS))  # type: ignore[call-overload]
    found = select_targets(selector, containers, CLUSTER, roles, random.Random(seed), **more)  # type: ignore[arg-type]
    return [c.service for c in found]


@pytest.mark.parametrize(
    ("selector", "services"),
    [
        ("tikv1", ["tikv1"]),
        (" lab-tikv1-1 ", ["tikv1"]),  # the container name
        ("tikv", []),  # A prefix is not a match.
        ("pd-leader", ["pd1"]),
        ("pd-follower", ["pd0"]),  # the first by name
        ("store-with-most-leaders", ["tikv1"]),  # The name breaks the tie with tikv2.
        ("load", ["ycsb"]),
        ("tikv*", ["tikv0", "tikv1", "tikv2"]),
        ("tikv2, tikv0", ["tikv0", "tikv2"]),
        ("tikv?,ycsb", ["tikv0", "tikv1", "tikv2", "ycsb"]),
        ("zone=a", ["tikv0"]),
        ("zone:a", ["tikv0"]),
        ("zone=c", []),
        ("all", ["tikv0", "tikv1", "tikv2"]),
        ("all-pd", []),  # The fault cannot target PD.
        ("", []),
    ],
)
def test_selector_forms_choose_their_targets(selector: str, services: list[str]) -> None:
    assert choose_targets(selector) == services


def test_unknown_target_in_list_is_reported() -> None:
    with pytest.raises(SelectorError, match=r"'tikv9' matches no target; this fault can target tikv0, tikv1, tikv2"):
        choose_targets("tikv0,tikv9")


def test_label_selector_matches_all_roles_of_fault() -> None:
    assert choose_targets("zone=a", (Role.STORE, Role.PD)) == ["pd0", "tikv0"]


def test_pd_selector_applies_to_pd_only_faults() -> None:
    """For a PD-only fault, `pd` means the PD leader, unless a service has exactly that name."""
    assert choose_targets("pd", (Role.PD,)) == ["pd1"]
    assert choose_targets("pd", (Role.STORE, Role.PD)) == []
    assert choose_targets("pd", (Role.PD,), containers=[build_container("pd")]) == ["pd"]


@pytest.mark.parametrize(
    ("selector", "region_id"), [("store-of-region:7", 7), ("stores-of-region:7", 7), ("tikv1", None)]
)
def test_region_id_is_parsed_from_selector(selector: str, region_id: int | None) -> None:
    assert parse_region(selector) == region_id


def test_region_selectors_choose_region_stores() -> None:
    holders = (["tikv0", "tikv2"], "tikv2")  # the region's stores and its leader
    assert choose_targets("store-of-region:7", region_holders=holders) == ["tikv2"]
    assert choose_targets("stores-of-region:7", region_holders=holders) == ["tikv0", "tikv2"]
    assert choose_targets("store-of-region:7", region_holders=(["tikv0"], None)) == [], "no leader, no target"


def test_non_numeric_region_id_is_rejected() -> None:
    with pytest.raises(SelectorError, match="expected a region ID"):
        parse_region("store-of-region:x")


def test_hottest_store_selector() -> None:
    assert choose_targets("hottest-store", hottest_store="tikv2") == ["tikv2"]
    assert choose_targets("hottest-store", hottest_store="") == []


@pytest.mark.parametrize(
    ("selector", "count"),
    [
        ("random", 1),
        ("random:2", 2),
        ("random:store:2", 2),
        ("random:9", 3),  # There are only 3 stores.
        ("n-1", 1),  # as in "N-1 redundancy": lose one store
        ("N-2", 2),
        ("40%", 1),  # Percentages round down, but select at least one.
        ("67%", 2),
        ("1%", 1),
        ("100 %", 3),
    ],
)
def test_count_selectors_choose_n_targets(selector: str, count: int) -> None:
    assert len(choose_targets(selector)) == count


@pytest.mark.parametrize("seed", range(6))
def test_count_selectors_prefer_stores(seed: int) -> None:
    both = (Role.PD, Role.STORE)
    for selector in ("n-2", "70%"):
        assert all(name.startswith("tikv") for name in choose_targets(selector, both, seed))
    assert choose_targets("n-1", (Role.PD,), seed)[0].startswith("pd")


@pytest.mark.parametrize("selector", ["0%", "101%", "random:0", "n-0"])
def test_invalid_counts_and_percentages_are_rejected(selector: str) -> None:
    with pytest.raises(SelectorError):
        choose_targets(selector)


@given(st.sampled_from(["random", "random:2", "n-2", "50%"]), st.integers(0, 2**16))
def test_random_choice_repeats_by_seed_and_takes_only_running_targets(selector: str, seed: int) -> None:
    containers = [
        *ALL_CONTAINERS[:-1],  # without ycsb
        build_container("tikv9", running=False, state="exited"),
        build_container("tikv8", paused=True),
    ]

    first = choose_targets(selector, seed=seed, containers=containers)
    assert first == choose_targets(selector, seed=seed, containers=containers)
    assert not {"tikv8", "tikv9"} & set(first)
    assert set(first) <= {"tikv0", "tikv1", "tikv2"}

    # A seed in the selector overrides the generator's seed.
    seeded_selector = f"{selector}@{seed}"
    chosen = choose_targets(seeded_selector, seed=0, containers=containers)
    assert chosen == choose_targets(seeded_selector, seed=99, containers=containers)


ON_TWO_HOSTS = [replace(each, host="a" if each.service in ("pd0", "tikv0") else "b") for each in ALL_CONTAINERS]
IN_TWO_ZONES = [replace(each, zone="a" if each.service in ("pd0", "tikv0") else "b") for each in ALL_CONTAINERS]
UNLABELED = [replace(each, labels={}) for each in ALL_CONTAINERS]


def test_host_selector_chooses_its_components() -> None:
    assert choose_targets("host:a", roles=tuple(Role), containers=ON_TWO_HOSTS) == ["pd0", "tikv0"]
    assert choose_targets("host:b", containers=ON_TWO_HOSTS) == ["tikv1", "tikv2"]
    assert choose_targets("host:any", containers=ON_TWO_HOSTS) in (["tikv0"], ["tikv1", "tikv2"])


def test_zone_selector_chooses_its_components() -> None:
    assert choose_targets("zone:a", roles=tuple(Role), containers=IN_TWO_ZONES) == ["pd0", "tikv0"]


@pytest.mark.parametrize(
    ("selector", "containers", "message"),
    [
        ("host:c", ON_TWO_HOSTS, "no such host"),
        ("host:a", ALL_CONTAINERS, "a single Docker engine"),
        ("zone:c", IN_TWO_ZONES, "no such zone"),
        ("zone:a", UNLABELED, "zones are unknown"),
    ],
)
def test_unknown_host_or_zone_is_rejected(selector: str, containers: list[InstanceFacts], message: str) -> None:
    with pytest.raises(SelectorError, match=message):
        choose_targets(selector, containers=containers)


def choose_sides(selector: str) -> tuple[list[str], list[str]]:
    """Return the near and far side, with tikv0 and tikv1 in zone a, tikv2 in zone b and tikv3 in zone c."""
    stores = [replace(build_container(f"tikv{n}"), zone=zone) for n, zone in enumerate("aabc")]
    containers = [build_container("pd0"), *stores]
    near, far = select_sides(
        selector, containers, lambda side: select_targets(side, containers, Cluster(), (Role.STORE,), random.Random(1))
    )
    return [c.service for c in near], [c.service for c in far]


@pytest.mark.parametrize(
    ("selector", "near", "far"),
    [
        ("tikv0~tikv2", ["tikv0"], ["tikv2"]),
        ("zone:a~zone:c", ["tikv0", "tikv1"], ["tikv3"]),
        ("tikv1", ["tikv1"], ["tikv2"]),  # The far side defaults to the next store.
        ("tikv3", ["tikv3"], ["tikv0"]),  # The search wraps around.
    ],
)
def test_two_sided_selector(selector: str, near: list[str], far: list[str]) -> None:
    assert choose_sides(selector) == (near, far)


@pytest.mark.parametrize(
    "selector",
    ["tikv0~tikv0", "zone:a~tikv1", "tikv0~pd0", "tikv0~nobody", "all"],
    ids=["same store", "store within the zone", "not a store", "no match", "no store is left"],
)
def test_far_side_must_be_other_stores(selector: str) -> None:
    with pytest.raises(SelectorError, match="the far side must be other stores"):
        choose_sides(selector)


def test_two_sided_selector_is_rejected_for_other_faults() -> None:
    with pytest.raises(SelectorError, match="only cut-between accepts a two-sided selector"):
        choose_targets("tikv0~tikv1")
