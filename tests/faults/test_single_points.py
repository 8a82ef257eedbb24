"""Test which PD members, stores and zones are single points of failure."""

from __future__ import annotations

import asyncio

import pytest

from console.faults.single_points import ClusterRedundancy, find_single_points
from console.platforms.docker.lab import DockerLab
from console.tikv.pd_responses import reduce_labels
from console.util.structs import replace

from .bed import MEMBERS, STORES, SimBed

HEALTHY_CLUSTER = ClusterRedundancy(3, MEMBERS, {name: {} for name in STORES}, 3)
ZONE_LABELS = {"tikv0": {"zone": "a"}, "tikv1": {"zone": "a"}, "tikv2": {"zone": "b"}}


def list_points(s: ClusterRedundancy) -> list[str]:
    return [p.what for p in find_single_points(s)]


@pytest.mark.parametrize(
    ("changes", "points"),
    [
        ({}, []),
        ({"answering_members": ("pd0", "pd2")}, ["pd0", "pd2"]),
        ({"members": 1, "answering_members": ("pd0",)}, ["pd0"]),
        ({"members": 2, "answering_members": ("pd0", "pd1")}, ["pd0", "pd1"]),
        ({"members": 5, "answering_members": ("pd0", "pd1", "pd2", "pd3")}, []),
        ({"replicas": 1}, list(STORES)),
        ({"stores": {"tikv0": {}, "tikv2": {}}, "lost": ("tikv1",)}, ["tikv0", "tikv2"]),
        ({"stores": {"tikv0": {}, "tikv2": {}}, "lost": ("tikv1",), "replicas": 5}, []),
        ({"replicas": 2}, list(STORES)),
        (
            {"holders_by_region": {7: frozenset({"tikv0", "tikv2"}), 8: frozenset({"tikv0", "tikv2"})}},
            ["tikv0", "tikv2"],
        ),
        ({"stores": ZONE_LABELS}, ["zone=a"]),
        ({"stores": ZONE_LABELS, "location_labels": ("zone",)}, ["zone=a"]),
        ({"stores": {**ZONE_LABELS, "tikv3": {"zone": "c"}}, "location_labels": ("zone",)}, []),
        ({"stores": {n: {"zone": n} for n in STORES}}, []),
        ({"hosts": {n: n[-1] for n in (*MEMBERS, *STORES)}}, []),
        ({"hosts": {"pd0": "a", "pd1": "a", "pd2": "b", "tikv0": "a", "tikv1": "b", "tikv2": "b"}},
         ["host:a", "host:b"]),
        ({"zones": {"pd0": "a", "pd1": "a", "pd2": "b", "tikv0": "a", "tikv1": "b", "tikv2": "c"}}, ["zone:a"]),
        ({"zones": {"tikv0": "a", "tikv1": "b", "tikv2": "b"}}, ["zone:b"]),
        ({"zones": {"tikv0": "a", "tikv1": "a", "tikv2": "b"}, "stores": ZONE_LABELS}, ["zone=a"]),
    ],
)  # fmt: skip
def test_each_kind_of_single_point_is_listed(changes: dict[str, object], points: list[str]) -> None:
    assert list_points(replace(HEALTHY_CLUSTER, **changes)) == points  # type: ignore[arg-type]


async def test_labels_are_read_from_pd(bed: SimBed, lab: DockerLab) -> None:
    assert await lab.pd_queries.read_store_labels() == {name: {"host": name} for name in STORES}
    change = {"replication.location-labels": "zone, host"}
    await asyncio.to_thread(bed.server.call, lambda world: world.pd.config.update_values(change))
    assert await lab.pd_queries.read_location_labels() == ("zone", "host")


@pytest.mark.parametrize("answer", [None, [], {"stores": 3}, {"stores": [1, {"store": {"id": "x"}}]}])
def test_a_strange_answer_has_no_labels(answer: object) -> None:
    assert reduce_labels(answer) == {}
