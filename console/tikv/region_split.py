"""Builds and validates region split keys, so that every client can decode the region boundaries.

Transactional clients decode each boundary that PD reports, and fail without a retry if it is not memcomparable-encoded
(tikv/client-go, `internal/apicodec/mem_codec.go`). RawKV clients accept any boundary.
"""

from collections.abc import Iterable

from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping

from .key_encoding import find_encoded_prefix
from .pd_client import PdClient
from .region_route import parse_region


def build_split_request(boundaries: Iterable[bytes]) -> dict[str, list[str]]:
    """Return the body of `POST /regions/split`. Raises ValueError for a boundary that is not an encoded key."""
    split_keys = []
    for boundary in boundaries:
        if find_encoded_prefix(boundary) != boundary:
            raise ValueError(f"region boundary {boundary!r} is not memcomparable-encoded")
        split_keys.append(boundary.hex())
    return {"split_keys": split_keys}


async def list_undecodable_boundaries(pd: PdClient) -> list[bytes]:
    """Return the region boundaries that transactional clients cannot decode. Raises PlatformError.

    Only the first `MAX_LISTED_REGIONS` regions are checked.
    """
    response = await pd.request_any("GET", f"/regions/key?limit={caps.MAX_LISTED_REGIONS}&key=")
    rows = read_list(read_mapping(response.body).get("regions"))[: caps.MAX_LISTED_REGIONS]
    starts = [region.start for region in map(parse_region, rows) if region is not None]
    return [start for start in starts if start and find_encoded_prefix(start) is None]
