"""Region routes from PD: a region's key range, voters and leader."""

import contextlib
import math
from typing import Any
from urllib.parse import quote

from msgspec import Struct

from console.model.platform import PlatformError
from console.util.finite_number import parse_int
from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping

from .key_encoding import KeyRange
from .pd_client import PdClient
from .region_responses import is_learner, reduce_region


class RegionRoute(Struct):
    """A cached route to a region, updated as requests discover its leader."""

    id: int
    start: bytes
    end: bytes
    epoch: dict[str, int]
    peers: dict[int, int]  # peer ID by store ID
    leader: int  # the store that the next request is sent to
    refreshed_at: float = -math.inf  # Delaying the first refresh would make a split look like a stall.
    is_doubted: bool = False
    served_by: int | None = None  # the store that last responded as leader
    former_leader: int | None = None  # the previous leader, until it confirms that it lost leadership
    learners: frozenset[int] = frozenset()  # store IDs, like the next two
    witnesses: frozenset[int] = frozenset()
    lagging: frozenset[int] = frozenset()  # down or pending peers

    def note_leader(self, store: int) -> None:
        """Record that a store has responded as the region's leader."""
        self.is_doubted = False
        if store != self.served_by:
            self.former_leader = self.served_by
            self.served_by = store

    def holds(self, key: bytes) -> bool:
        """Return whether the key is in the region's range."""
        if key < self.start:
            return False
        return not self.end or key < self.end  # an empty end is the end of the key space


async def request_region(pd: PdClient, key: bytes) -> RegionRoute | None:
    """Fetch the region that contains a key from PD. Returns None if the request fails."""
    try:
        response = await pd.request_any("GET", f"/region/key/{quote(key, safe='')}")
    except PlatformError:
        return None
    region = parse_region(response.body) if response.ok else None
    return region if region is not None and region.holds(key) else None


def parse_region(body: Any) -> RegionRoute | None:
    """Parse a PD region into a route, or return None if it is invalid. `peers` omits learners, such as TiFlash."""
    row = read_mapping(body)
    reduced = reduce_region(row)
    voters = [peer for peer in map(read_mapping, read_list(row.get("peers"))) if not is_learner(peer)]
    witnesses = [peer.get("store_id") for peer in voters if peer.get("is_witness")]
    peer_ids = ((peer.get("store_id"), peer.get("id")) for peer in voters)
    peers: dict[Any, Any] = {store: peer for store, peer in peer_ids if _is_id(store) and _is_id(peer)}
    epoch = {name: read_mapping(row.get("epoch")).get(name, 0) for name in ("conf_ver", "version")}
    leader = parse_int(read_mapping(row.get("leader")).get("store_id")) or 0
    with contextlib.suppress(ValueError):
        start, end = (bytes.fromhex(str(row.get(name) or "")) for name in ("start_key", "end_key"))
        if peers and all(map(_is_id, (row.get("id"), *epoch.values()))):
            return RegionRoute(
                id=row["id"],
                start=start,
                end=end,
                epoch=epoch,
                peers=peers,
                leader=leader if leader in peers else next(iter(peers)),
                learners=frozenset(reduced.get("learners", ())),
                witnesses=frozenset(store for store in peers if store in witnesses),
                lagging=frozenset((*reduced.get("pending", ()), *reduced.get("down", ()))),
            )
    return None


def _is_id(value: Any) -> bool:
    return isinstance(value, int) and 0 <= value < 2**64


async def list_regions_in(pd: PdClient, keys: KeyRange) -> list[RegionRoute]:
    """Return up to `MAX_LISTED_REGIONS` regions that overlap a key range. Raises PlatformError."""
    query = f"key={quote(keys.start, safe='')}&end_key={quote(keys.end, safe='')}&limit={caps.MAX_LISTED_REGIONS}"
    response = await pd.request_any("GET", f"/regions/key?{query}")
    if not response.ok:
        raise PlatformError(f"failed to list regions ({response.failure})", retryable=not response.decided)
    regions = filter(None, map(parse_region, read_list(read_mapping(response.body).get("regions"))))
    return [region for region in regions if not keys.end or region.start < keys.end]  # Older PD ignores `end_key`.
