"""The key layout of a check, with one range per store, and functions to split, balance and remove its keys.

All checks use the same ranges, so a cluster is split only once. Each check has its own prefix within a range.

A range starts at a memcomparable-encoded key, and all of its raw keys begin with that encoded key. This makes them
harmless to transactional clients:

- TiKV drops whatever follows an encoded prefix from a split key (`split_observer.rs`), so no automatic split by size or
  load can turn one of these keys into an undecodable region boundary.
- Raw keys are stored only in the default column family. Transactional scans and GC iterate over the write and lock
  column families, and only look up exact keys in the default one.
"""

import asyncio
from collections.abc import Sequence

from console.faults.lab import read_loop_time
from console.model.consistency import KEY_PREFIX, OperationOutcome
from console.model.platform import PlatformError
from console.tikv.cluster_identity import ClusterIdentity
from console.tikv.key_encoding import encode_key
from console.tikv.pd_client import PdClient
from console.tikv.raw_client import SCAN_LIMIT, RawClient
from console.tikv.region_route import RegionRoute, parse_region, request_region
from console.tikv.region_split import build_split_request

SPLIT_DEADLINE_S = 20.0
RETRY_S = 0.25
SETTLE_S = 2.0  # keys must stay absent this long, since an unanswered write may still be applied


class RemovalError(Exception):
    """A check's data could not be removed and may remain."""


def format_range_start(part: int, *, is_encoded: bool = True) -> bytes:
    """Return the first key of a range. SQL keys are not encoded, because TiDB does that."""
    name = f"{KEY_PREFIX}{part:02}".encode()
    return encode_key(name) if is_encoded else name


def format_prefix(part: int, run_id: str, *, is_encoded: bool = True) -> bytes:
    """Return the key prefix of one check in one range."""
    return format_range_start(part, is_encoded=is_encoded) + f".{run_id}.".encode()


async def split_ranges(pd: PdClient, cluster: ClusterIdentity, parts: int) -> None:
    """Split regions so that each key range has its own. Raises PlatformError."""
    deadline = read_loop_time() + SPLIT_DEADLINE_S
    failure = "no response"
    is_transient = True
    while read_loop_time() < deadline:
        starts = [format_range_start(part) for part in range(parts + 1)]
        regions = [await request_region(pd, key) for key in starts]
        missing = [key for key, region in zip(starts, regions, strict=True) if not region or region.start != key]
        if not missing:
            return
        response = await cluster.request_pd(
            "POST", "/regions/split", build_split_request(missing), deadline_s=SPLIT_DEADLINE_S / 2
        )
        failure = "they are still in one region" if response.ok else response.failure
        is_transient = not response.decided or None in regions
        await asyncio.sleep(RETRY_S)
    raise PlatformError(f"PD failed to split the key ranges ({failure})", retryable=is_transient)


async def list_range_regions(pd: PdClient, parts: int) -> list[RegionRoute]:
    """Return the region of each range, or an empty list if PD does not report all of them."""
    return _require_all([await request_region(pd, format_range_start(part)) for part in range(parts)])


async def list_regions_by_id(pd: PdClient, region_ids: Sequence[int]) -> list[RegionRoute]:
    """Return these regions, or an empty list if PD does not report all of them."""
    responses = [await pd.request_any("GET", f"/region/id/{region_id}") for region_id in region_ids]
    return _require_all([parse_region(response.body) if response.ok else None for response in responses])


def _require_all(regions: Sequence[RegionRoute | None]) -> list[RegionRoute]:
    found = [region for region in regions if region is not None]
    return found if len(found) == len(regions) else []


async def spread_leaders(cluster: ClusterIdentity, operators: Sequence[dict[str, object]]) -> None:
    """Submit one round of operators. PD rejects one for a region that is still moving, so a later round repeats it."""
    for operator in operators:
        await cluster.request_pd("POST", "/operators", operator)


async def remove_keys(
    client: RawClient, run_id: str, parts: int, timeout_s: float, *, is_leftover: bool = False
) -> None:
    """Delete a check's keys, and verify that they stay deleted. Raises RemovalError.

    Args:
        is_leftover: Whether the keys were left behind by an earlier run that is listed in the journal. If so, keys in
            the unencoded format of version 0.6.0 and earlier are deleted too.
    """
    prefixes = [format_prefix(part, run_id) for part in range(parts)]
    if is_leftover:
        prefixes += [format_prefix(part, run_id, is_encoded=False) for part in range(parts)]
    deadline = read_loop_time() + timeout_s
    clean_since = None
    failure = "timeout"
    while read_loop_time() < deadline:
        results = await asyncio.gather(*(_remove_some(client, prefix) for prefix in prefixes))
        if any(results):
            clean_since = None
            failure = next(filter(None, results))
        elif clean_since is None:
            clean_since = read_loop_time()
        elif read_loop_time() - clean_since >= SETTLE_S:
            return
        await asyncio.sleep(RETRY_S)
    raise RemovalError(failure)


async def _remove_some(client: RawClient, prefix: bytes) -> str:
    """Delete all keys with a prefix.

    Returns an empty string if no keys were found. Otherwise, returns the request error, or a message that keys were
    still present.
    """
    outcome = ""
    while (scan_result := await client.scan(prefix, SCAN_LIMIT)).outcome is OperationOutcome.DONE and scan_result.found[
        0
    ]:
        if (delete_result := await client.delete(scan_result.found[0])).outcome is not OperationOutcome.DONE:
            return delete_result.error
        outcome = "new keys are still being written"
    return scan_result.error or outcome
