"""Builds PD's region and hot spot responses. Keys are formatted as uppercase hexadecimal."""

from collections import Counter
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
HOT_LOAD_FACTOR = 2  # a region is hot above this multiple of the average load
REGION_MEASURES = ("writeflow", "readflow", "writequery", "readquery", "size", "keys", "cpu", "confver", "version")


def format_key(key: bytes) -> str:
    """Format a key as PD does."""
    return key.hex().upper()


def _build_peer(region: Region, store: int) -> dict[str, Any]:
    return {"role_name": "Voter", "id": region.peers[store], "store_id": store}


def build_region(world: World, region: Region) -> dict[str, Any]:
    """Build a region object from the state last reported to PD."""
    reads, writes = measure_flow(world, region)
    leader = (
        _build_peer(region, region.reported_leader) if region.reported_leader in region.peers else {"role_name": ""}
    )
    view: dict[str, Any] = {
        "id": region.id,
        "start_key": format_key(region.start),
        "end_key": format_key(region.end),
        "epoch": {"conf_ver": region.conf_ver, "version": region.version},
        "peers": [_build_peer(region, store) for store in region.peers],
        "leader": leader,
    }
    down_peers = world.pd.stores.find_down_peers(region)
    if down_peers:
        view["down_peers"] = [
            {"down_seconds": seconds, "peer": _build_peer(region, store)} for store, seconds in down_peers.items()
        ]
    pending = [store for store in region.peers if store in region.reported_pending]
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
    if region.id in world.routes.lost_regions or not (load.foreign_ops or any(load.served_ops.values())):
        return 0.0, 0.0
    own_ops = max(0.0, sum(load.served_ops.values()) - load.foreign_ops)
    ops = own_ops * region.weight + load.foreign_loads.calculate_region_ops(region.id, load.foreign_ops)
    share = world.spec.read_share
    return ops * share, ops * (1 - share)


def build_regions(world: World, regions: Iterable[Region]) -> dict[str, Any]:
    """Build a region list response with `count` and `regions`."""
    rows = [build_region(world, region) for region in regions]
    return {"count": len(rows), "regions": rows}


def find_region(world: World, key: bytes) -> Region | None:
    for region in world.raft.regions.values():
        if region.holds(key):
            return region
    return None


def list_regions_in_range(world: World, key: bytes, end: bytes, limit: int) -> list[Region]:
    """List the regions that overlap [`key`, `end`) in key order. An out-of-range `limit` uses the default."""
    if not 0 < limit <= MAX_LIMIT:
        limit = DEFAULT_LIMIT
    overlapping = []
    for region in sorted(world.raft.regions.values(), key=lambda region: region.start):
        ends_after_key = not region.end or region.end > key  # an empty end key is unbounded
        starts_before_end = not end or region.start < end
        if ends_after_key and starts_before_end:
            overlapping.append(region)
    return overlapping[:limit]


def list_store_regions(world: World, store: int, kind: str) -> list[Region] | None:
    """List the regions for `/regions/store/N?type=`, or return None if the type is unknown."""
    regions = [region for region in world.raft.regions.values() if store in region.peers]
    if kind in ("", "all"):
        return regions
    if kind == "leader":
        return [region for region in regions if region.reported_leader == store]
    if kind == "follower":
        return [region for region in regions if region.reported_leader != store]
    if kind == "pending":
        return [region for region in regions if store in region.reported_pending]
    if kind in ("learner", "witness"):
        return []
    return None


def rank_regions(world: World, measure_name: str, limit: int) -> list[Region]:
    """List the top regions by a measure, for `/regions/<measure>`."""

    def get_measure(region: Region) -> float:
        if measure_name in ("writeflow", "writequery"):
            _, writes = measure_flow(world, region)
            return writes
        if measure_name in ("readflow", "readquery"):
            reads, _ = measure_flow(world, region)
            return reads
        return {
            "size": region.size,
            "keys": region.keys,
            "cpu": region.weight,
            "confver": region.conf_ver,
            "version": region.version,
        }[measure_name]

    ordered_regions = sorted(world.raft.regions.values(), key=get_measure, reverse=True)
    if limit <= 0:
        limit = DEFAULT_LIMIT
    return ordered_regions[:limit]


def count_region_sizes(world: World) -> list[dict[str, int]]:
    """Count the regions by size, for `/regions/check/hist-size`."""
    counts = Counter(region.size for region in world.raft.regions.values())
    return [{"start": size, "end": size, "count": count} for size, count in sorted(counts.items())]


def build_hot_stores(world: World) -> dict[str, dict[str, float]]:
    """Build the `/hotspot/stores` response with each store's per-second rates."""
    reads = {}
    writes = {}
    for store in world.stores:
        ops = world.workload.served_ops.get(store, 0.0)
        reads[str(store)] = ops * world.spec.read_share
        writes[str(store)] = ops * (1 - world.spec.read_share)
    return {
        "bytes-write-rate": _round_rates(writes, BYTES_IN),
        "bytes-read-rate": _round_rates(reads, BYTES_OUT),
        "keys-write-rate": _round_rates(writes),
        "keys-read-rate": _round_rates(reads),
        "query-write-rate": _round_rates(writes),
        "query-read-rate": _round_rates(reads),
    }


def _round_rates(ops_by_store: dict[str, float], units_per_op: float = 1) -> dict[str, float]:
    return {store: round(ops * units_per_op) for store, ops in ops_by_store.items()}


def build_hot_regions(world: World, kind: str) -> dict[str, Any]:
    """Build the `/hotspot/regions/{read,write}` response. A region is hot if its load exceeds twice the average."""
    rates = build_hot_stores(world)
    hot_regions = _list_hot_regions(world)
    view: dict[str, Any] = {}
    for role in ("as_peer", "as_leader"):
        listed_regions = [] if role == "as_peer" and kind == "read" else hot_regions
        rows: dict[str, Any] = {}
        for store in world.stores:
            led_regions = [region for region in listed_regions if region.reported_leader == store]
            rows[str(store)] = {
                "store_bytes": rates[f"bytes-{kind}-rate"][str(store)],
                "store_keys": rates[f"keys-{kind}-rate"][str(store)],
                "store_query": rates[f"query-{kind}-rate"][str(store)],
                "total_flow_bytes": 0,
                "total_flow_keys": 0,
                "total_flow_query": 0,
                "regions_count": len(led_regions),
                "statistics": [_build_hot_region(world, region, store, kind) for region in led_regions],
            }
        view[role] = rows
    return view


def _list_hot_regions(world: World) -> list[Region]:
    regions = world.raft.regions
    ops_by_region = {region.id: sum(measure_flow(world, region)) for region in regions.values()}
    total_ops = sum(ops_by_region.values()) or 1.0
    average_share = 1 / max(1, len(regions))
    threshold = HOT_LOAD_FACTOR * average_share * total_ops
    return [region for region in regions.values() if ops_by_region[region.id] > threshold]


def _build_hot_region(world: World, region: Region, store: int, kind: str) -> dict[str, Any]:
    reads, writes = measure_flow(world, region)
    rate = writes if kind == "write" else reads
    return {
        "store_id": store,
        "region_id": region.id,
        "stores": list(region.peers),
        "is_leader": region.reported_leader == store,
        "hot_degree": 3,
        "flow_bytes": int(rate * BYTES_IN),
        "flow_keys": rate,
        "flow_query": rate,
    }
