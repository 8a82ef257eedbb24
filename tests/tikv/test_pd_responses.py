"""Test reducing real PD v8.5.5 responses to the bodies stored in a recording.

The samples come from a healthy cluster with the members pd1, pd2 and pd3 (the leader), and stores 1 to 3. Each store
has all 12 regions, leads 4 of them, and has the default store limit of 15.
"""

import json
import re
from base64 import b64decode, b64encode
from typing import Any

import pytest

from console.tikv import pd_responses as pd
from console.tikv.region_responses import parse_region_voters
from tests.conftest import RECORDS

SAMPLES_FILE = RECORDS / "pd-api-samples-v8.5.5.txt"


def read_sample(request: str) -> Any:
    """Return the body of PD's answer to a request, from the recorded samples."""
    text = SAMPLES_FILE.read_text()
    match = re.search(rf"^=== {re.escape(request)}\n(.*?)\n+--> ", text, re.S | re.M)
    assert match, request
    return json.loads(match[1])


def test_stores_are_reduced() -> None:
    sample = read_sample("GET /pd/api/v1/store/1")
    (row,) = pd.reduce_stores({"count": 1, "stores": [sample]})
    assert row["id"] == 1
    assert row["addr"] == sample["store"]["address"] == "127.0.0.1:21161"
    assert row["state"] == "Up"
    assert row["last_heartbeat"] == sample["store"]["last_heartbeat"] == 1795176846871033098
    assert row["leaders"] == 4
    assert row["regions"] == 12


def test_omitted_counts_default_to_zero() -> None:
    body = {"stores": [{"store": {"id": 1, "address": "a:1", "state_name": "Up"}, "status": {}}]}
    (row,) = pd.reduce_stores(body)
    assert row["leaders"] == 0
    assert row["regions"] == 0


def test_members_are_reduced() -> None:
    members = pd.reduce_members(read_sample("GET /pd/api/v1/members"))
    urls = members.pop("members")
    assert members == {"leader": "pd3", "etcd_leader": "pd3", "n": 3}
    assert set(urls) == {"pd1", "pd2", "pd3"}
    assert all(url.startswith("http://127.0.0.1:") for url in urls.values())


def test_health_is_reduced() -> None:
    assert pd.reduce_health(read_sample("GET /pd/api/v1/health")) == {"pd1": True, "pd2": True, "pd3": True}


def test_leader_is_reduced() -> None:
    assert pd.reduce_leader(read_sample("GET /pd/api/v1/leader")) == {"name": "pd3"}


def test_election_reduces_to_no_leader() -> None:
    assert pd.reduce_members({"members": [{}, {}, {}], "leader": {}}) == {
        "leader": None,
        "etcd_leader": None,
        "n": 3,
        "members": {},
    }
    assert pd.reduce_leader(None) is None


def test_region_statistics_are_reduced() -> None:
    assert pd.reduce_regions(read_sample("GET /pd/api/v1/stats/region")) == {
        "count": 12,
        "leaders": {"1": 4, "2": 4, "3": 4},
    }


def test_reduced_schedule_keeps_store_limits() -> None:
    """Other nested values are dropped."""
    limits = {str(n): {"add-peer": 15, "remove-peer": 15} for n in (1, 2, 3)}
    body = {
        "leader-schedule-limit": 4,
        "store-limit": read_sample("GET /pd/api/v1/stores/limit"),
        "schedulers-v2": [{}],
    }
    assert pd.reduce_schedule(body) == {"leader-schedule-limit": 4, "store-limit": limits}
    assert pd.reduce_schedule({"leader-schedule-limit": 4}) == {"leader-schedule-limit": 4}


def test_etcd_numbers_are_strings() -> None:
    """etcd sends both as strings. The term is converted, but the member ID is not."""
    assert pd.reduce_etcd({"leader": "123", "raftTerm": "7"}) == {"leader": "123", "term": 7}


@pytest.mark.parametrize(
    "reduce", [pd.reduce_stores, pd.reduce_members, pd.reduce_regions, pd.reduce_count, pd.reduce_etcd]
)
@pytest.mark.parametrize("body", [[], "x", 3, None])
def test_unexpected_shape_is_rejected(reduce: Any, body: Any) -> None:
    with pytest.raises((pd.ResponseError, ValueError)):
        reduce(body)


def test_a_replica_counts_only_while_it_keeps_up() -> None:
    peers = [{"id": n, "store_id": n} for n in (1, 2, 3)] + [{"id": 9, "store_id": 9, "is_learner": True}]
    a_is_down = {"id": 7, "peers": peers, "down_peers": [{"peer": peers[0], "down_seconds": 700}], "pending_peers": []}
    c_is_pending = {"id": 8, "peers": peers, "pending_peers": [peers[2]]}
    store_names = {1: "a", 2: "b", 3: "c"}

    regions = parse_region_voters({"count": 2, "regions": [a_is_down, c_is_pending]}, store_names)

    assert {region.id: region.voters - region.lagging for region in regions} == {7: {"b", "c"}, 8: {"a", "b"}}


def test_null_region_list_has_no_voters() -> None:
    assert parse_region_voters({"count": 0, "regions": None}, {}) == []


def test_temporary_limits_are_read_from_etcd() -> None:
    """PD v8.5 stores them under `/config/ttl/`, with Base64 keys and values. Non-numeric values are ignored."""
    rows = [("/config/ttl/schedule.leader-schedule-limit", "0"), ("/config/ttl/schedule.enable-tikv-split-region", "x")]
    kvs = [{"key": b64encode(k.encode()).decode(), "value": b64encode(v.encode()).decode()} for k, v in rows]
    assert pd.reduce_temporary_limits({"kvs": kvs}) == {"leader-schedule-limit": 0.0}
    assert pd.reduce_temporary_limits({"header": {}}) == {}


def test_temporary_limits_query_covers_the_ttl_prefix() -> None:
    query = {name: b64decode(text) for name, text in pd.build_temporary_limits_query().items()}
    assert query == {"key": b"/config/ttl/", "range_end": b"/config/ttl0"}  # "0" follows "/" in ASCII.


def test_link_scores_leave_out_healthy_links() -> None:
    """Scores are keyed by peer store ID, and 1 means healthy."""
    store = {"store": {"id": 1, "address": "a:1"}, "status": {"network_slow_score": {"4": 25, "7": 1, "9": "x"}}}
    (row,) = pd.reduce_stores({"stores": [store]})
    assert row["net_slow"] == {"4": 25}
