"""Reduces PD's per-region responses to the compact form stored in recordings (docs/facts/tikv.md 1.3)."""

import re
from collections.abc import Mapping
from typing import Any

from console.model.servers.placement import RegionVoters
from console.util.finite_number import parse_int, read_finite
from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

from .key_encoding import abbreviate_table_key, find_table_id
from .pd_responses import ResponseError, reduce_operators

HOT_FACTOR = 2.0  # multiple of the average flow; under even load, PD lists every busy region as hot
_OPERATOR_REGION = re.compile(r"\bregion:(\d{1,18})\(")


def reduce_region_rows(body: Any) -> list[dict[str, Any]]:
    """Reduce `/regions/key` or `/regions/check/...` to a limited list of regions. Raises ResponseError."""
    if not isinstance(body, Mapping) or "count" not in body:
        raise ResponseError("expected a list of regions")
    return [reduce_region(region) for region in _list_objects(body.get("regions"), caps.MAX_LISTED_REGIONS)]


def reduce_region(body: Any) -> dict[str, Any]:
    """Reduce a region to `{id, start, end, leader, voters, learners, pending, down, size_mb}`.

    Empty values are omitted.
    """
    region = read_mapping(body)
    peers = _list_objects(region.get("peers"), caps.MAX_PEERS)
    down_peers = _list_down_peers(region)
    row = {
        "id": parse_int(region.get("id")),
        "start": str(region.get("start_key") or "")[: caps.MAX_KEY_DIGITS],
        "end": str(region.get("end_key") or "")[: caps.MAX_KEY_DIGITS],
        "leader": parse_int(read_mapping(region.get("leader")).get("store_id")),
        "voters": _list_stores([peer for peer in peers if not is_learner(peer)]),
        "learners": _list_stores([peer for peer in peers if is_learner(peer)]),
        "pending": _list_stores(_list_objects(region.get("pending_peers"), caps.MAX_PEERS)),
        "down": _list_stores(down_peers),
        "size_mb": parse_int(region.get("approximate_size")),
    }
    return {name: value for name, value in row.items() if value}


def _list_objects(value: Any, limit: int) -> list[Mapping[str, Any]]:
    return [item for item in read_list(value)[:limit] if isinstance(item, (dict, Mapping))]


def _list_down_peers(region: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    return [read_mapping(entry.get("peer")) for entry in _list_objects(region.get("down_peers"), caps.MAX_PEERS)]


def is_learner(peer: Mapping[str, Any]) -> bool:
    """Return whether a peer in a PD region response is a non-voting learner."""
    return bool(peer.get("is_learner")) or peer.get("role_name") == "Learner"


def _list_stores(peers: list[Mapping[str, Any]]) -> list[int]:
    store_ids = [parse_int(peer.get("store_id")) for peer in peers]
    return [store_id for store_id in store_ids if store_id]


def parse_region_voters(body: Any, store_names: Mapping[int, str]) -> list[RegionVoters]:
    """Return the voters of every region in `/regions/key` or `/regions/check/...`. Raises ResponseError."""
    rows = read_mapping(body).get("regions") or []
    if not isinstance(body, Mapping) or not isinstance(rows, list):
        raise ResponseError("expected a list of regions")
    voters = []
    for row in rows:
        voters += _parse_voters(read_mapping(row), store_names)
    return voters


def _parse_voters(region: Mapping[str, Any], store_names: Mapping[int, str]) -> list[RegionVoters]:
    def name_stores(peers: list[Mapping[str, Any]]) -> frozenset[str]:
        return frozenset(store_names.get(store) or f"store-{store}" for store in _list_stores(peers))

    region_id = parse_int(region.get("id"))
    voters = [peer for peer in _list_objects(region.get("peers"), caps.MAX_PEERS) if not is_learner(peer)]
    if region_id is None or not _list_stores(voters):
        raise ResponseError("a region has no ID or no voters")
    down_peers = _list_down_peers(region)
    lagging = name_stores(down_peers + _list_objects(region.get("pending_peers"), caps.MAX_PEERS))
    witnesses = name_stores([peer for peer in voters if peer.get("is_witness")])
    # The two configurations differ only during joint consensus.
    outgoing = name_stores([peer for peer in voters if peer.get("role_name") != "IncomingVoter"])
    incoming = name_stores([peer for peer in voters if peer.get("role_name") != "DemotingVoter"])
    configurations = [outgoing] if outgoing == incoming else [outgoing, incoming]
    start = str(region.get("start_key") or "")[: caps.MAX_KEY_DIGITS].lower()
    table_id = find_table_id(start)
    return [
        RegionVoters(region_id, stores, lagging & stores, witnesses & stores, start, table_id)
        for stores in configurations
    ]


def covers_key_space(body: Any) -> bool:
    """Return whether the regions in `/regions/key` cover the whole key space without gaps."""
    regions = [read_mapping(region) for region in read_list(read_mapping(body).get("regions"))]
    starts = [region.get("start_key") or "" for region in regions]
    ends = [region.get("end_key") or "" for region in regions]
    if not regions:
        return False
    is_unbounded = starts[0] == "" and ends[-1] == ""
    is_contiguous = starts[1:] == ends[:-1]  # each region starts where the previous one ends
    return is_unbounded and is_contiguous


def list_hot_regions(body: Any, total: int) -> list[int]:
    """Return the IDs of the regions in `/hotspot/regions/...` with well above average flow, hottest first.

    The average is taken over `total` regions.
    """
    flows: dict[int, float] = {}  # by region ID
    for store in read_mapping(read_mapping(body).get("as_leader")).values():
        for row in _list_objects(read_mapping(store).get("statistics"), caps.MAX_LISTED_REGIONS):
            if region_id := parse_int(row.get("region_id")):
                flows[region_id] = read_finite(row.get("flow_bytes")) or 0.0
    threshold = HOT_FACTOR * sum(flows.values()) / max(1, total)
    hot_regions = [region_id for region_id, flow in flows.items() if flow > threshold]
    return sorted(hot_regions, key=lambda region_id: -flows[region_id])


def map_operators(body: Any) -> dict[int, str]:
    """Map region IDs to the operator descriptions in `/operators`, without their trailing metadata.

    Raises ResponseError.
    """
    descriptions = {}
    for text in reduce_operators(body):
        if match := _OPERATOR_REGION.search(text):
            description, _, _ = text.partition(" (kind:")
            descriptions[int(match[1])] = description
    return descriptions


def format_key(digits: str) -> str:
    """Return a hexadecimal key as text, with escapes for bytes that are not printable."""
    try:
        raw = bytes.fromhex(digits)
    except ValueError:
        return clean_line(digits)
    text = "".join(_format_byte(byte) for byte in abbreviate_table_key(raw))
    if len(digits) >= caps.MAX_KEY_DIGITS:  # the key was truncated
        text += "…"
    return clean_line(text)


def _format_byte(byte: int) -> str:
    is_printable_ascii = 32 <= byte < 127
    return chr(byte) if is_printable_ascii else f"\\x{byte:02x}"
