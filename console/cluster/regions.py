"""The fold of PD's list of regions: each region, and how it differs from the list before."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from console.boundary import caps
from console.boundary.shapes import read_mapping
from console.model.cluster import Cluster
from console.model.finite_number import parse_whole
from console.model.observation import Observation
from console.model.region_list import PdRegion, RegionChange, RegionList

MAX_COMPARED_AGE_S = 12.0  # a difference from an older list has no known time


def fold_region_list(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `region-list`: `{count, regions: [{id, start, end, leader, voters, ...}]}`. A failure keeps the old list."""
    before, data = cluster.region_list, read_mapping(obs.data)
    body = read_mapping(data.get("body"))
    rows = body.get("regions")
    if not isinstance(rows, list):
        return replace(cluster, region_list=replace(before, error=str(data.get("msg") or "no list")[:200]))
    is_recent = before.at is not None and obs.t - before.at <= MAX_COMPARED_AGE_S
    known = {region.id: region for region in before.regions} if is_recent else {}
    read = {r.id: r for row in rows[: caps.MAX_LISTED_REGIONS] if (r := _read_region(read_mapping(row))).id}
    regions = tuple(_add_change(known.get(region.id), region, obs.t) for region in read.values())
    total = max(parse_whole(body.get("count")) or 0, len(regions))
    return replace(cluster, region_list=RegionList(obs.t, total, regions, total <= caps.MAX_LISTED_REGIONS))


def _read_region(row: Mapping[str, Any]) -> PdRegion:
    return PdRegion(
        id=parse_whole(row.get("id")) or 0,
        start=str(row.get("start", ""))[: caps.MAX_KEY_DIGITS],
        end=str(row.get("end", ""))[: caps.MAX_KEY_DIGITS],
        leader=parse_whole(row.get("leader")),
        voters=_read_stores(row.get("voters")),
        learners=_read_stores(row.get("learners")),
        pending=_read_stores(row.get("pending")),
        down=_read_stores(row.get("down")),
        size_mb=parse_whole(row.get("size_mb")) or 0,
        is_hot=row.get("hot") is True,
        operator=str(row.get("operator", ""))[:500],
    )


def _read_stores(value: Any) -> tuple[int, ...]:
    ids = map(parse_whole, value[: caps.MAX_PEERS]) if isinstance(value, list) else ()
    return tuple(dict.fromkeys(store for store in ids if store))


def _add_change(before: PdRegion | None, region: PdRegion, t: float) -> PdRegion:
    """Return the region with its latest change. An unchanged one is the old object, which frames of a replay share."""
    if before is None:
        return region
    had, has = {*before.voters, *before.learners}, {*region.voters, *region.learners}
    change = before.change
    if region.leader != before.leader and region.leader is not None:
        change = RegionChange(t, True, before.leader, region.leader)
    elif had != has:
        change = RegionChange(t, False, min(had - has, default=None), min(has - had, default=None))
    region = replace(region, change=change)
    return before if region == before else region
