"""Reads each region's current voters from PD, without exceeding the response size limit.

All regions are read if there are at most `MAX_REGIONS_READ`. Otherwise, only under-replicated regions are read, and the
rest are assumed to follow the placement rules. PD ignores `limit` on those lists, so their size is checked first. A
list that cannot be read is reported in `RegionPeers.unread`, and is never treated as empty.
"""

from collections.abc import Mapping

from console.model.servers.placement import RegionPeers, RegionVoters
from console.tikv.pd_client import PdClient
from console.tikv.pd_responses import ResponseError, reduce_count
from console.tikv.region_responses import covers_key_space, parse_region_voters

REGION_CHECKS = ("miss-peer", "down-peer", "pending-peer")  # PD's lists of under-replicated regions
# The longest list that is read in full. A region takes about 700 bytes, and a response is limited to 8 MB.
MAX_REGIONS_READ = 8_000


async def read_region_peers(pd: PdClient, store_names: Mapping[int, str]) -> RegionPeers:
    """Return the voters of all regions, or of the under-replicated ones if the full list is unavailable.

    PD errors are reported in the result instead of being raised.
    """
    if not store_names:
        return RegionPeers(unread="failed to list stores from PD")
    listed = await _read_all_regions(pd, store_names)
    if listed.is_complete:
        return listed
    under_replicated = await _read_under_replicated(pd, store_names)
    return RegionPeers((*listed.regions, *under_replicated.regions), unread=under_replicated.unread)


async def _read_all_regions(pd: PdClient, store_names: Mapping[int, str]) -> RegionPeers:
    count = await pd.request_any("GET", "/regions/count")
    try:
        if not count.ok or not 0 < reduce_count(count.body) <= MAX_REGIONS_READ:
            return RegionPeers()
        response = await pd.request_any("GET", f"/regions/key?limit={MAX_REGIONS_READ}")
        if not response.ok:
            return RegionPeers()
        regions = parse_region_voters(response.body, store_names)
    except ResponseError:
        return RegionPeers()
    # PD's list has gaps during splits, and while a new leader is loading regions.
    return RegionPeers(tuple(regions), is_complete=covers_key_space(response.body))


async def _read_under_replicated(pd: PdClient, store_names: Mapping[int, str]) -> RegionPeers:
    regions: list[RegionVoters] = []
    unread = ""
    for check in REGION_CHECKS:
        path = f"/regions/check/{check}"
        response = await pd.request_any("GET", path, count_only=True)
        if not response.ok:
            unread = f"failed to list under-replicated regions from PD ({response.failure})"
            break
        try:
            count = reduce_count(response.body)
            if count > MAX_REGIONS_READ:
                unread = f"{count:,} regions are under-replicated ({check}), too many to inspect"
                continue
            if count and not response.body.get("regions"):  # the list was long, so only its count was read
                response = await pd.request_any("GET", path)
            regions += parse_region_voters(response.body if response.ok else None, store_names)
        except ResponseError:
            unread = unread or f"failed to read under-replicated regions from PD ({check})"
    return RegionPeers(tuple(regions), unread=unread)
