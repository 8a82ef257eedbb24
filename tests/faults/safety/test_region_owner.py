"""A region that is a single point of failure is named by its table and placement rule."""

import pytest

from console.faults.safety.single_points import SinglePointSearch
from console.model.cluster import Cluster
from console.model.servers.placement import PlacedStore, Placement, RegionPeers
from console.tikv.key_encoding import encode_table_range
from console.tikv.placement_rules import list_layouts, parse_ranges
from console.tikv.region_responses import parse_region_voters

STORES = dict.fromkeys("abc", PlacedStore())
START, END = (key.hex() for key in encode_table_range(112))
RULES = [
    {"group_id": "pd", "id": "default", "role": "voter", "count": 3},
    {"group_id": "tidb", "id": "one", "role": "voter", "count": 1, "start_key": START, "end_key": END},
]


@pytest.mark.parametrize(
    ("start", "subject"),
    [(START, "region 7 (table shop.orders, rule tidb/one)"), (END, "region 7 (table ID 113)"), ("not hex", "region 7")],
)
def test_single_point_names_what_is_known(start: str, subject: str) -> None:
    ranges = parse_ranges(RULES, [{"id": "tidb", "override": True}], STORES)
    placement = Placement(list_layouts(ranges), STORES, ranges=ranges)
    body = {"regions": [{"id": 7, "start_key": start.upper(), "peers": [{"store_id": 1}]}]}
    peers = RegionPeers(tuple(parse_region_voters(body, {1: "a"})), is_complete=True, table_names={112: "shop.orders"})

    actual, allowed, _ = SinglePointSearch(Cluster(), placement, peers).find_points()
    assert actual.takes == f"region quorum: 1 of 1 voters of {subject}"
    assert allowed.takes.endswith("a region (rule tidb/one)")
    assert allowed.rules == ("tidb/one",)
