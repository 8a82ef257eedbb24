"""Regions that lack a replica, as far as PD can list them within a size limit.

PD does not page these lists (it ignores `limit`) and writes each one out whole: if a store of a large cluster is lost,
the list holds every region of that store. So the count, which comes first in the response, is read first, and the list
only if it is short. Whatever could not be read is reported, and never taken for "none".
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct, field

from console.tikv.address import PD_API
from console.tikv.pd_client import PdClient
from console.tikv.pd_responses import ResponseError, map_healthy_voters, reduce_count

REGION_CHECKS = ("miss-peer", "down-peer", "pending-peer")  # PD's lists of regions that lack a replica
# The longest list that is read whole. A region takes about 700 bytes of the 8 MB that a response may have.
MAX_REGIONS_READ = 8_000


class ReplicaShortage(Struct, frozen=True):
    """The regions that lack a replica, whose majority one more lost store may end."""

    # By region id, the components that still hold an up-to-date replica.
    holders_by_region: Mapping[int, frozenset[str]] = field(default_factory=dict)
    unread: str = ""  # a clause that says why there may be more such regions; empty if these are all


async def find_short_regions(pd: PdClient) -> tuple[dict[int, frozenset[int]], str]:
    """Return the regions that lack a replica, each with the ids of the stores that hold an up-to-date one, and the
    reason why the list may be incomplete, or an empty string. Raises nothing for what PD answers."""
    short_regions: dict[int, frozenset[int]] = {}
    unread = ""
    for check in REGION_CHECKS:
        path = f"/regions/check/{check}"
        response = await pd.request_any("GET", path, api=PD_API, count_only=True)
        if not response.ok:
            return short_regions, f"failed to list under-replicated regions from PD ({response.failure})"
        try:
            count = reduce_count(response.body)
            if count > MAX_REGIONS_READ:
                unread = f"{count:,} regions are under-replicated ({check}), too many to inspect"
                continue
            if count and not response.body.get("regions"):  # only the count was read of a longer list
                response = await pd.request_any("GET", path, api=PD_API)
            short_regions.update(map_healthy_voters(response.body if response.ok else None))
        except ResponseError:
            unread = unread or f"failed to read under-replicated regions from PD ({check})"
    return short_regions, unread
