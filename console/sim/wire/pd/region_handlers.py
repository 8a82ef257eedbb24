"""PD API handlers for regions."""

from urllib.parse import unquote_to_bytes

from console.sim.wire.http import (
    WireRequest,
    WireResponse,
    answer_not_found,
    build_compact_response,
    build_pretty_response,
)

from . import regions
from .views import PdCall


def answer_region(q: PdCall) -> WireResponse:
    """Handle `GET /region/id/N`. An unknown region returns 200 with ID 0."""
    if not q.path_parts[0].isdecimal():
        return build_pretty_response(f'strconv.ParseUint: parsing "{q.path_parts[0]}": invalid syntax', 400)
    region = q.world.raft.regions.get(int(q.path_parts[0]))
    return build_compact_response(regions.build_region(q.world, region) if region else regions.NO_REGION)


def decode_key(text: str, request: WireRequest) -> bytes | None:
    """Decode a URL-encoded key, or a hexadecimal one with `format=hex`. Returns None for invalid hex."""
    if request.get_parameter("format") != "hex":
        return unquote_to_bytes(text)  # Bytes that are not valid UTF-8 are still percent-encoded.
    try:
        return bytes.fromhex(text)
    except ValueError:
        return None


def answer_region_by_key(q: PdCall) -> WireResponse:
    """Handle `GET /region/key/K`."""
    key = decode_key(q.path_parts[0], q.wire_request)
    if key is None:
        return build_pretty_response("encoding/hex: invalid byte", 400)
    region = regions.find_region(q.world, key)
    return build_compact_response(regions.build_region(q.world, region) if region else regions.NO_REGION)


def answer_key_range(q: PdCall) -> WireResponse:
    """Handle `GET /regions/key?key=&end_key=&limit=`."""
    key = decode_key(q.wire_request.get_parameter("key"), q.wire_request)
    end = decode_key(q.wire_request.get_parameter("end_key"), q.wire_request)
    limit = q.wire_request.get_parameter("limit", str(regions.DEFAULT_LIMIT))
    if key is None or end is None:
        return build_pretty_response("encoding/hex: invalid byte", 400)
    if not limit.lstrip("-").isdecimal():
        return build_pretty_response(f'strconv.Atoi: parsing "{limit}": invalid syntax', 400)
    return build_compact_response(
        regions.build_regions(q.world, regions.list_regions_in_range(q.world, key, end, int(limit)))
    )


def answer_store_regions(q: PdCall) -> WireResponse:
    """Handle `GET /regions/store/N?type=`. Any `limit` is ignored."""
    if not q.path_parts[0].isdecimal():
        return build_pretty_response(f'strconv.ParseInt: parsing "{q.path_parts[0]}": invalid syntax', 400)
    kind = q.wire_request.get_parameter("type")
    store_regions = regions.list_store_regions(q.world, int(q.path_parts[0]), kind)
    if store_regions is None:
        return build_pretty_response(f"unknown region type: {kind}", 400)
    return build_compact_response(regions.build_regions(q.world, store_regions))


def answer_all_regions(q: PdCall) -> WireResponse:
    """Handle `GET /regions`. Any `limit` is ignored."""
    rows = list(q.world.raft.regions.values())
    q.chance.shuffle(rows)
    return build_compact_response(regions.build_regions(q.world, rows))


def answer_region_check(q: PdCall) -> WireResponse:
    """Handle `GET /regions/check/<kind>`."""
    if q.path_parts[0] == "hist-size":
        return build_pretty_response(regions.count_region_sizes(q.world))
    regions_to_check = q.world.pd.stores.find_regions(q.path_parts[0])
    return (
        answer_not_found()
        if regions_to_check is None
        else build_compact_response(regions.build_regions(q.world, regions_to_check))
    )


def answer_top_regions(q: PdCall) -> WireResponse:
    """Handle `GET /regions/{writeflow,readflow,size,...}?limit=`."""
    limit = q.wire_request.get_parameter("limit", str(regions.DEFAULT_LIMIT))
    if not limit.lstrip("-").isdecimal():
        return build_pretty_response(f'strconv.Atoi: parsing "{limit}": invalid syntax', 400)
    return build_compact_response(
        regions.build_regions(q.world, regions.rank_regions(q.world, q.path_parts[0], int(limit)))
    )
