"""Prepares a new lab: full replication, split regions, leaders on every store, and a working SQL endpoint."""

import asyncio
from collections import Counter
from collections.abc import Sequence
from functools import partial

from console.model.clients.ycsb_keys import find_split_keys
from console.model.scratch import ScratchSpec
from console.tikv.address import split_address
from console.tikv.key_encoding import encode_key
from console.tikv.leader_move import build_leader_step, read_store_labels
from console.tikv.pd_client import PdClient
from console.tikv.region_responses import is_learner
from console.tikv.region_route import RegionRoute, parse_region
from console.tikv.region_split import build_split_request
from console.util.finite_number import parse_int
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

from .record import ScratchRecord

REGIONS_PER_STORE = 2
TYPICAL_RECORDS = 10_000  # a scratch lab has no workload yet when it is split
SPLIT_DEADLINE_S = 10.0
GREETING_DEADLINE_S = 2.0
_MYSQL_HEADER_BYTES = 4
_MYSQL_PROTOCOL_VERSION = 10


async def advance_lab(pd: PdClient, spec: ScratchSpec) -> str | None:
    """Request the next setup step from PD. Returns a progress line, or None once the lab is ready for faults."""
    stores = await _list_stores(pd)
    if stores is None:
        return "Waiting for a PD leader and the first store"
    if len(stores) < spec.stores:
        return f"Waiting for stores: {len(stores)}/{spec.stores} up"
    rows = await _list_region_rows(pd)
    replicas = await _read_replicas(pd, spec)
    if not rows or not all(_is_replicated(row, replicas) for row in rows):
        return "Waiting for regions to replicate"
    keys = find_split_keys(TYPICAL_RECORDS, REGIONS_PER_STORE * spec.stores)
    return await advance_layout(pd, [encode_key(key) for key in keys])


async def find_missing_tidb(record: ScratchRecord) -> str | None:
    """Return a progress message if any TiDB server does not accept connections yet, or else None."""
    names = record.spec.tidb_names
    addresses = [f"127.0.0.1:{record.ports[name].client}" for name in names]
    ready_count = sum(await asyncio.gather(*(_sends_greeting(address) for address in addresses)))
    if ready_count < len(names):
        return f"Waiting for TiDB servers: {ready_count}/{len(names)} up"
    return None


async def find_missing_endpoint(record: ScratchRecord) -> str | None:
    """Return a progress message if the SQL endpoint does not accept connections yet, or else None."""
    return None if await _sends_greeting(record.sql_endpoint) else "Waiting for HAProxy"


async def _sends_greeting(address: str) -> bool:
    """Return whether a MySQL server answers. An open port proves nothing, because proxies accept any connection."""
    try:
        async with asyncio.timeout(GREETING_DEADLINE_S):
            reader, writer = await asyncio.open_connection(*split_address(address))
            try:
                greeting = await reader.readexactly(_MYSQL_HEADER_BYTES + 1)
            finally:
                writer.close()
    except OSError, asyncio.IncompleteReadError:
        return False
    return greeting[-1] == _MYSQL_PROTOCOL_VERSION


async def advance_layout(pd: PdClient, split_keys: Sequence[bytes]) -> str | None:
    """Request the next split or leader transfer. Returns a progress line, or None once the leaders are spread."""
    stores = await _list_stores(pd)
    regions = await list_regions(pd)
    if not stores or not regions:
        return "Waiting for region heartbeats"

    starts = {region.start for region in regions}
    if missing := [key for key in split_keys if key not in starts]:
        await pd.request_any("POST", "/regions/split", build_split_request(missing), deadline_s=SPLIT_DEADLINE_S)
        return "Splitting regions"

    if split_keys:  # PD also creates empty keyspace regions, whose leaders serve nothing.
        # Count only the regions on either side of a split key.
        first_start = max((start for start in starts if start < min(split_keys)), default=b"")
        regions = [region for region in regions if first_start <= region.start <= max(split_keys)]

    # If every store holds every region, leader transfers alone can spread the leaders evenly. Otherwise, PD's balancer
    # interferes, so one leader per store is enough.
    is_fully_replicated = all(set(stores).issubset(region.peers) for region in regions)
    quota = len(regions) // len(stores) if is_fully_replicated else 1
    leader_counts = Counter(region.leader for region in regions)
    if underused := [store for store in stores if leader_counts[store] < quota]:
        await _move_leaders(pd, regions, underused[: len(regions)])
        return "Balancing leaders"
    return None


async def list_regions(pd: PdClient) -> list[RegionRoute]:
    """Return all regions of a small cluster. Raises PlatformError."""
    regions = [parse_region(row) for row in await _list_region_rows(pd)]
    return [region for region in regions if region is not None]


async def _read_field(pd: PdClient, path: str, key: str) -> object:
    """Return one top-level field of a PD response, or None if it is missing."""
    response = await pd.request_any("GET", path)
    return read_mapping(response.body).get(key)


async def _list_region_rows(pd: PdClient) -> Sequence[object]:
    return read_list(await _read_field(pd, "/regions", "regions"))


async def _list_stores(pd: PdClient) -> list[int] | None:
    """Return the IDs of the stores that are up, or None if the request fails."""
    response = await pd.request_any("GET", "/stores")
    if not response.ok:
        return None
    rows = read_list(read_mapping(response.body).get("stores"))
    stores = [read_mapping(read_mapping(row).get("store")) for row in rows]
    return [parse_int(store.get("id")) or 0 for store in stores if store.get("state_name") == "Up"]


async def _read_replicas(pd: PdClient, spec: ScratchSpec) -> int:
    wanted_replicas = parse_int(await _read_field(pd, "/config/replicate", "max-replicas"))
    return min(wanted_replicas or spec.replicas, spec.stores)


def _is_replicated(row: object, replicas: int) -> bool:
    region = read_mapping(row)
    voters = [peer for peer in map(read_mapping, read_list(region.get("peers"))) if not is_learner(peer)]
    return len(voters) >= replicas and not region.get("pending_peers")


async def _move_leaders(pd: PdClient, regions: Sequence[RegionRoute], idle_stores: Sequence[int]) -> None:
    """Ask PD to move one leader to each idle store, taking it from the store with the most leaders.

    This is safe to repeat, because PD rejects duplicate operators.
    """
    labels = await read_store_labels(pd)
    if labels is None:
        return
    leader_counts = Counter(region.leader for region in regions)
    remaining_regions = list(regions)

    def rank(store: int, region: RegionRoute) -> tuple[bool, bool, int]:
        source_leaders = leader_counts[region.leader]
        source_keeps_a_leader = source_leaders > 1
        has_peer_on_store = store in region.peers
        return source_keeps_a_leader, has_peer_on_store, source_leaders

    for store in idle_stores:
        region = max(remaining_regions, key=partial(rank, store))
        remaining_regions.remove(region)
        leader_counts[region.leader] -= 1
        await pd.request_any("POST", "/operators", build_leader_step(region, store, labels))


async def read_versions(pd: PdClient, record: ScratchRecord) -> dict[str, str]:
    """Return the version and commit of each server type."""
    members = read_list(await _read_field(pd, "/members", "members"))
    rows = read_list(await _read_field(pd, "/stores", "stores"))
    stores = [read_mapping(row).get("store") for row in rows]
    versions = {"pd": _describe_builds(members, "binary_version"), "tikv": _describe_builds(stores, "version")}
    if record.spec.tidb_names:
        name = record.spec.tidb_names[0]
        response = await pd.request_member(name, f"http://127.0.0.1:{record.ports[name].second}", "GET", "/status")
        versions["tidb"] = _describe_builds([response.body], "version")
    return versions


def _describe_builds(servers: Sequence[object], version_key: str) -> str:
    rows = map(read_mapping, servers)
    builds = {f"{row.get(version_key) or 'unknown'} (commit {row.get('git_hash') or 'unknown'})" for row in rows}
    return clean_line(", ".join(sorted(builds)), 200)
