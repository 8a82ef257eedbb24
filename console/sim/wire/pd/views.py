"""Builds PD's store, member and cluster responses (docs/facts/tikv.md 1.3, tests/records/pd-api-samples)."""

from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any

from console.sim.physics.kernel.kernel import format_rfc3339_ns
from console.sim.physics.pd.config import format_go_duration
from console.sim.physics.pd.member import PdMember
from console.sim.physics.pd.stores import StoreMeta, StoreState
from console.sim.physics.store.region import Region
from console.sim.physics.world import World
from console.sim.wire.http import WireRequest, WireResponse, normalize_number


class PdCall:
    """The context passed to a PD route handler: the world, the member, the request and the captured path values."""

    def __init__(
        self, world: World, member: PdMember, request: WireRequest, part: tuple[str, ...], chance: Random
    ) -> None:
        self.world = world
        self.member = member
        self.wire_request = request
        self.path_parts = part
        self.chance = chance


PdRoute = Callable[[PdCall], WireResponse]


PD_VERSION = "8.5.5"
GIT_HASH = "3f1b5e0c7a9d42e6b8f0a1c2d3e4f5a6b7c8d9e0"
SIZE_UNITS = ("B", "KiB", "MiB", "GiB", "TiB", "PiB")
STATE_NAMES = ("up", "offline", "tombstone", "disconnected", "down")
DEFAULT_REGION_MIB = 20
GO_ZERO_TIME = -62135596800  # January 1 of year 1, as Unix time
_EMPTY_VALUES: tuple[object, ...] = (0, "", False, {})  # values that Go's `omitempty` omits
_OMITTED_IF_EMPTY = ("pending_peer_count", "slow_score", "network_slow_score", "is_busy", "start_ts")


def format_size(count: int) -> str:
    """Format bytes as PD does: `99.5GiB`, with up to four significant digits."""
    value = float(count)
    unit = 0
    while value >= 1024 and unit < len(SIZE_UNITS) - 1:
        value /= 1024
        unit += 1
    return f"{value:.4g}{SIZE_UNITS[unit]}"


def count_pending_peers(world: World) -> Counter[int]:
    """Count the regions with a pending peer, by store."""
    counts = Counter[int]()
    for region in world.pd.stores.find_regions("pending-peer") or ():
        counts.update(region.reported_pending)
    return counts


def build_store(world: World, meta: StoreMeta, pending_peers: Counter[int] | None = None) -> dict[str, Any]:
    """Build one entry of `/stores`. Zero values are omitted, as with Go's `omitempty`."""
    stores = world.pd.stores
    kernel = world.kernel
    # Without any heartbeat, PD stores zero and the field is omitted.
    heartbeat_ns = 0
    if meta.last_heartbeat is not None:
        heartbeat_ns = kernel.get_wall_time_ns(meta.last_heartbeat) + int(meta.heartbeat_skew * 1e9)
    store: dict[str, Any] = {"id": meta.id, "address": meta.address}
    if meta.state is not StoreState.UP:
        store["state"] = int(meta.state)
    if meta.labels:
        store["labels"] = [{"key": key, "value": value} for key, value in meta.labels.items()]
    store |= {
        "version": PD_VERSION,
        "peer_address": meta.address,
        "status_address": meta.status_address,
        "git_hash": GIT_HASH,
        "start_timestamp": meta.start_wall,
        "deploy_path": "/",
        "last_heartbeat": heartbeat_ns,
        "node_state": int(meta.node_state),
        "physically_destroyed": meta.destroyed,
        "state_name": stores.get_state_name(meta),
    }
    if pending_peers is None:
        pending_peers = count_pending_peers(world)
    return {
        "store": {field: value for field, value in store.items() if value not in _EMPTY_VALUES},
        "status": _build_status(world, meta, heartbeat_ns, pending_peers),
    }


def _build_status(world: World, meta: StoreMeta, heartbeat_ns: int, pending_peers: Counter[int]) -> dict[str, Any]:
    leaders = max(0, world.pd.stores.leader_counts[meta.id])
    regions = world.pd.stores.region_counts[meta.id]
    size = _get_region_size(world)
    leader_score = leaders / meta.leader_weight if meta.leader_weight else 0
    status: dict[str, Any] = {
        "capacity": format_size(meta.capacity),
        "available": format_size(meta.available),
        "used_size": format_size(meta.used),
        "leader_count": leaders,
        "leader_weight": normalize_number(meta.leader_weight),
        "leader_score": normalize_number(leader_score),
        "leader_size": leaders * size,
        "region_count": regions,
        "region_weight": normalize_number(meta.region_weight),
        "region_score": normalize_number(_calculate_region_score(meta, regions * size)),
        "region_size": regions * size,
        "pending_peer_count": pending_peers[meta.id],
        "slow_score": meta.slow_score,
        "network_slow_score": {str(peer): score for peer, score in meta.network_slow.items()},
        "is_busy": meta.busy,
        "start_ts": format_rfc3339_ns(meta.start_wall * 10**9),
    }
    for field in _OMITTED_IF_EMPTY:
        if status[field] in _EMPTY_VALUES:
            del status[field]
    if heartbeat_ns:
        status["last_heartbeat_ts"] = format_rfc3339_ns(heartbeat_ns)
        status["uptime"] = format_go_duration(max(0.0, heartbeat_ns / 1e9 - meta.start_wall))
    return status


def _get_first_region(world: World) -> Region | None:
    """Return the first region, whose size and key count stand in for those of all regions."""
    return next(iter(world.raft.regions.values()), None)


def _get_region_size(world: World) -> int:
    region = _get_first_region(world)
    return DEFAULT_REGION_MIB if region is None else region.size


def _calculate_region_score(meta: StoreMeta, size: int) -> float:
    """Return a score that grows with size and disk usage. This only approximates PD's v2 formula."""
    if meta.capacity <= 0:
        return 0.0
    used_share = 1 - meta.available / meta.capacity
    return round(size * (1 + used_share) * 4.8686, 6)


def build_stores(world: World, metas: list[StoreMeta], chance: Random) -> dict[str, Any]:
    """Build the `/stores` response in random order, because PD iterates over a Go map."""
    pending = count_pending_peers(world)
    store_rows = [build_store(world, meta, pending) for meta in metas]
    chance.shuffle(store_rows)
    return {"count": len(store_rows), "stores": store_rows}


def build_trend(world: World) -> dict[str, Any]:
    """Build the `/trend` response."""
    rows = []
    for meta in world.pd.stores.metas.values():
        status = build_store(world, meta, Counter())["status"]
        rows.append(
            {
                "id": meta.id,
                "address": meta.address,
                "state_name": world.pd.stores.get_state_name(meta),
                "capacity": meta.capacity,
                "available": meta.available,
                "region_count": status.get("region_count", 0),
                "leader_count": status.get("leader_count", 0),
                "start_ts": status["start_ts"],
                "last_heartbeat_ts": status.get("last_heartbeat_ts", ""),
                "uptime": status.get("uptime", "0s"),
                "hot_write_flow": 0,
                "hot_write_region_flows": None,
                "hot_read_flow": 0,
                "hot_read_region_flows": None,
            }
        )
    history = {"start": GO_ZERO_TIME, "end": int(world.kernel.get_wall_time()), "entries": []}
    return {"stores": rows, "history": history}


def build_region_stats(world: World, counts_only: bool) -> dict[str, Any]:
    """Build the `/stats/region` response with the reported leaders and peers per store, omitting empty stores."""
    regions = world.raft.regions
    if counts_only:
        return {"count": len(regions)}

    size = _get_region_size(world)
    first_region = _get_first_region(world)
    keys = 0 if first_region is None else first_region.keys
    leaders = {str(store): count for store, count in sorted(world.pd.stores.leader_counts.items()) if count > 0}
    peers = {str(store): count for store, count in sorted(world.pd.stores.region_counts.items()) if count > 0}
    return {
        "count": len(regions),
        "empty_count": 0,
        "storage_size": len(regions) * size,
        "user_storage_size": 0,
        "storage_keys": len(regions) * keys,
        "store_leader_count": leaders,
        "store_peer_count": peers,
        "store_leader_size": _scale_counts(leaders, size),
        "store_leader_keys": _scale_counts(leaders, keys),
        "store_peer_size": _scale_counts(peers, size),
        "store_peer_keys": _scale_counts(peers, keys),
    }


def _scale_counts(count_by_store: dict[str, int], factor: int) -> dict[str, int]:
    return {store: count * factor for store, count in count_by_store.items()}


def build_member(member: PdMember, versions: bool = True) -> dict[str, Any]:
    """Build a member object for `/members` and `/leader`."""
    view: dict[str, Any] = {
        "name": member.name,
        "member_id": member.member_id,
        "peer_urls": [f"http://{member.name}:2380"],
        "client_urls": [f"http://{member.name}:2379"],
    }
    if versions:
        view |= {"deploy_path": "/", "binary_version": f"v{PD_VERSION}", "git_hash": GIT_HASH}
    return view


def build_members(world: World, queried_member: PdMember) -> dict[str, Any]:
    """Build the `/members` response from one member's view. Dead members stay in the list."""
    members = world.pd.members
    sorted_members = sorted(members.values(), key=lambda member: member.member_id)
    view: dict[str, Any] = {
        "header": {"cluster_id": world.pd.id},
        "members": [build_member(member) for member in sorted_members],
    }
    if queried_member.leader in members:
        view["leader"] = build_member(members[queried_member.leader])
    if queried_member.etcd_leader in members:
        view["etcd_leader"] = build_member(members[queried_member.etcd_leader])
    return view


def build_health(members: list[tuple[PdMember, bool]]) -> list[dict[str, Any]]:
    """Build the `/health` response from the ping results."""
    return [
        {
            "name": member.name,
            "member_id": member.member_id,
            "client_urls": [f"http://{member.name}:2379"],
            "health": healthy,
        }
        for member, healthy in members
    ]
