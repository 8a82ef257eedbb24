"""Builds PD's region and hot spot responses. Keys are formatted as uppercase hexadecimal."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from console.sim.physics.store.region import Region
from console.sim.physics.store.service import BYTES_IN, BYTES_OUT
from console.sim.physics.world import World

# For an unknown region, PD returns 200 with ID 0 (docs/facts/tikv.md 1.2).
NO_REGION: dict[str, Any] = {
    "id": 0,
    "start_key": "",
    "end_key": "",
    "leader": {"role_name": ""},
    "cpu_usage": 0,
    "written_bytes": 0,
    "read_bytes": 0,
    "written_keys": 0,
    "read_keys": 0,
    "approximate_size": 0,
    "approximate_keys": 0,
}
DEFAULT_LIMIT = 16
MAX_LIMIT = 1024 * 1024
# The periods are from docs/facts/tikv.md 1.3.
READ_FLOW_S = 10.0
WRITE_FLOW_S = 60.0
REGION_MEASURES = ("writeflow", "readflow", "writequery", "readquery", "size", "keys", "cpu", "confver", "version")


def format_key(key: bytes) -> str:
    """Format a key as PD does."""
    return key.hex().upper()


def _build_peer(region: Region, store: int) -> dict[str, Any]:
    return {"role_name": "Voter", "id": region.peers[store], "store_id": store}


def build_region(world: World, region: Region) -> dict[str, Any]:
    """Build a region object from the state last reported to PD."""
    reads, writes = measure_flow(world, region)
    view: dict[str, Any] = {
        "id": region.id,
        "start_key": format_key(region.start),
        "end_key": format_key(region.end),
        "epoch": {"conf_ver": region.conf_ver, "version": region.version},
        "peers": [_build_peer(region, store) for store in region.peers],
        "leader": _build_peer(region, region.reported) if region.reported in region.peers else {"role_name": ""},
    }
    down_peers = world.pd.stores.find_down_peers(region)
    if down_peers:
        view["down_peers"] = [
            {"down_seconds": s, "peer": _build_peer(region, store)} for store, s in down_peers.items()
        ]
    pending = [s for s in region.peers if s in region.reported_pending]
    if pending:
        view["pending_peers"] = [_build_peer(region, store) for store in pending]
    return view | {
        "cpu_usage": 0,
        "written_bytes": int(writes * BYTES_IN * WRITE_FLOW_S),
        "read_bytes": int(reads * BYTES_OUT * READ_FLOW_S),
        "written_keys": int(writes * WRITE_FLOW_S),
        "read_keys": int(reads * READ_FLOW_S),
        "approximate_size": region.size,
        "approximate_keys": region.keys,
    }


def measure_flow(world: World, region: Region) -> tuple[float, float]:
    """Return the region's current (reads, writes) per second."""
    load = world.workload
    if region.id in world.routes.lost_regions:
        return 0.0, 0.0
    own_ops = max(0.0, sum(load.served_ops.values()) - load.foreign_ops)
    ops = own_ops * region.weight + load.foreign_loads.calculate_region_ops(region.id, load.foreign_ops)
    share = world.spec.read_share
    return ops * share, ops * (1 - share)


def build_regions(world: World, regions: Iterable[Region]) -> dict[str, Any]:
    """Build a region list response with `count` and `regions`."""
    rows = [build_region(world, r) for r in regions]
    return {"count": len(rows), "regions": rows}


def find_region(world: World, key: bytes) -> Region | None:
    """Find the region that contains a key."""
    return next((region for region in world.raft.regions.values() if region.holds(key)), None)


def list_regions_in_range(world: World, key: bytes, end: bytes, limit: int) -> list[Region]:
    """List the regions that overlap [`key`, `end`) in key order. An out-of-range `limit` uses the default."""
    ordered_regions = sorted(world.raft.regions.values(), key=lambda r: r.start)
    regions_in_range = [r for r in ordered_regions if (not r.end or r.end > key) and (not end or r.start < end)]
    return regions_in_range[: limit if 0 < limit <= MAX_LIMIT else DEFAULT_LIMIT]


def list_store_regions(world: World, store: int, kind: str) -> list[Region] | None:
    """List the regions for `/regions/store/N?type=`, or return None if the type is unknown."""
    regions = [r for r in world.raft.regions.values() if store in r.peers]
    if kind in ("", "all"):
        return regions
    if kind == "leader":
        return [r for r in regions if r.reported == store]
    if kind == "follower":
        return [r for r in regions if r.reported != store]
    if kind == "pending":
        return [r for r in regions if store in r.reported_pending]
    return [] if kind in ("learner", "witness") else None


def rank_regions(world: World, measure_name: str, limit: int) -> list[Region]:
    """List the top regions by a measure, for `/regions/<measure>`."""

    def get_measure(region: Region) -> float:
        if measure_name in ("writeflow", "writequery"):
            return measure_flow(world, region)[1]
        if measure_name in ("readflow", "readquery"):
            return measure_flow(world, region)[0]
        return {
            "size": region.size,
            "keys": region.keys,
            "cpu": region.weight,
            "confver": region.conf_ver,
            "version": region.version,
        }[measure_name]

    ordered_regions = sorted(world.raft.regions.values(), key=get_measure, reverse=True)
    return ordered_regions[: limit if limit > 0 else DEFAULT_LIMIT]


def count_region_sizes(world: World) -> list[dict[str, int]]:
    """Count the regions by size, for `/regions/check/hist-size`."""
    counts: dict[int, int] = {}
    for region in world.raft.regions.values():
        counts[region.size] = counts.get(region.size, 0) + 1
    return [{"start": size, "end": size, "count": n} for size, n in sorted(counts.items())]


def build_hot_stores(world: World) -> dict[str, dict[str, float]]:
    """Build the `/hotspot/stores` response with each store's per-second rates."""
    share = world.spec.read_share
    served_ops = {str(s): world.workload.served_ops.get(s, 0.0) for s in world.stores}
    return {
        "bytes-write-rate": {s: round(o * (1 - share) * BYTES_IN) for s, o in served_ops.items()},
        "bytes-read-rate": {s: round(o * share * BYTES_OUT) for s, o in served_ops.items()},
        "keys-write-rate": {s: round(o * (1 - share)) for s, o in served_ops.items()},
        "keys-read-rate": {s: round(o * share) for s, o in served_ops.items()},
        "query-write-rate": {s: round(o * (1 - share)) for s, o in served_ops.items()},
        "query-read-rate": {s: round(o * share) for s, o in served_ops.items()},
    }


def build_hot_regions(world: World, kind: str) -> dict[str, Any]:
    """Build the `/hotspot/regions/{read,write}` response. A region is hot above twice the average load."""
    rates = build_hot_stores(world)
    out: dict[str, Any] = {}
    fair = 1 / max(1, len(world.raft.regions))
    for role in ("as_peer", "as_leader"):
        rows: dict[str, Any] = {}
        total = sum(sum(measure_flow(world, r)) for r in world.raft.regions.values()) or 1.0
        for store in world.stores:
            led_regions = [r for r in world.raft.regions.values() if r.reported == store]
            hot = [r for r in led_regions if sum(measure_flow(world, r)) > 2 * fair * total]
            if role == "as_peer" and kind == "read":
                hot = []
            rows[str(store)] = {
                "store_bytes": rates[f"bytes-{kind}-rate"][str(store)],
                "store_keys": rates[f"keys-{kind}-rate"][str(store)],
                "store_query": rates[f"query-{kind}-rate"][str(store)],
                "total_flow_bytes": 0,
                "total_flow_keys": 0,
                "total_flow_query": 0,
                "regions_count": len(hot),
                "statistics": [_build_hot_region(world, r, store, kind) for r in hot],
            }
        out[role] = rows
    return out


def _build_hot_region(world: World, region: Region, store: int, kind: str) -> dict[str, Any]:
    reads, writes = measure_flow(world, region)
    rate = writes if kind == "write" else reads
    return {
        "store_id": store,
        "region_id": region.id,
        "stores": list(region.peers),
        "is_leader": region.reported == store,
        "hot_degree": 3,
        "flow_bytes": int(rate * BYTES_IN),
        "flow_keys": rate,
        "flow_query": rate,
    }
