"""Test the simulated PD HTTP API against responses recorded from PD v8.5.5, and its failure modes.

The simulated cluster has 12 regions and runs at 10x speed. tikv0, tikv1 and tikv2 have the store IDs 1, 4 and 5.
`sim.call` runs a function on the cluster model, and `call_engine` runs a Docker operation such as `kill`.
"""

import json
import re
import threading
import time
from collections import Counter
from typing import Any

import httpx
import pytest

from console.sim.physics.pd.config import parse_go_duration
from console.sim.server import SimServer
from tests.sim.wires import call_engine, create_client, read_samples, wait_until
from tests.support.marks import parametrize_first_quick

API_PREFIX = "/pd/api/v1"
RECORDED_ANSWERS = read_samples()
HANDLE_LOCALLY = {"PD-Allow-follower-handle": "true"}
_UNCOMPARED = {"GET /pd/api/v1/operators"}  # the simulated cluster has none in progress


def _find_url(sim: SimServer, member: str | None = None) -> str:
    """Return a member's URL, by default the leader's."""
    return sim.addresses.pd[member or _find_leader(sim)]


def _find_leader(sim: SimServer) -> str:
    return sim.call(lambda w: w.pd.elections.leader or "")


def _find_follower(sim: SimServer) -> str:
    return next(n for n in sim.addresses.pd if n != _find_leader(sim))


def _read_health(http: httpx.Client, api_url: str) -> dict[str, bool]:
    return {member["name"]: member["health"] for member in http.get(f"{api_url}/health").json()}


def reduce_to_shape(value: Any) -> Any:
    """Reduce a JSON value to its keys and value types. The first item represents a list or a map of IDs."""
    if isinstance(value, dict):
        if value and all(k.isdigit() for k in value):
            return {"<id>": reduce_to_shape(next(iter(value.values())))}
        return {k: reduce_to_shape(v) for k, v in value.items()}
    if isinstance(value, list):
        return [reduce_to_shape(value[0])] if value else []
    if isinstance(value, bool) or value is None:
        return type(value).__name__
    return "number" if isinstance(value, (int, float)) else "text"


def _decode_whole(body: str) -> Any:
    """Decode recorded JSON; None if the recording cut it short."""
    try:
        return json.loads(body)
    except ValueError:
        return None


def _list_unique_keys(json_text: str) -> list[str]:
    """Return the keys at any depth, in order of first appearance."""
    return list(dict.fromkeys(re.findall(r'"([a-z_]+)":', json_text)))


@pytest.fixture(scope="module")
def shared_sim() -> Any:
    """A fault-free simulator for the whole module. Its stores have no labels, like the recorded ones."""
    with SimServer(seed=3, speed=10.0, warmup=30.0, stores=3) as server:
        for store in (1, 4, 5):
            create_client().request(
                "DELETE", f"{_find_url(server)}/pd/api/v1/store/{store}/label", json="host"
            ).raise_for_status()
        yield server


@parametrize_first_quick("endpoint", [a for a in RECORDED_ANSWERS if a != "GET /pd/api/v1/foo"])
def test_response_shapes_match_real_pd(shared_sim: SimServer, endpoint: str) -> None:
    """The status, content type, keys and value types are equal. The unknown path /foo has its own test."""
    status, content_type, body = RECORDED_ANSWERS[endpoint]
    path = endpoint.split(" ", 1)[1]

    response = create_client().get(_find_url(shared_sim) + path)

    assert response.status_code == status
    if content_type:
        assert response.headers["content-type"].lower() == content_type.lower()

    real = _decode_whole(body)
    if real is None or endpoint in _UNCOMPARED:
        return
    simulated = response.json()
    if isinstance(real, str):  # a message, which must match exactly
        assert simulated == real
    elif "/config" in endpoint and not endpoint.endswith("rules"):  # Only some settings are simulated.
        for key in (simulated.keys() & real.keys()) - {"log"}:
            assert reduce_to_shape(simulated[key]) == reduce_to_shape(real[key]), key
    elif "/regions" in endpoint and isinstance(simulated, dict):  # The listed regions depend on the cluster's state.
        assert set(simulated) == set(real)
    else:
        assert reduce_to_shape(simulated) == reduce_to_shape(real)


@pytest.mark.parametrize(
    "endpoint", ["/stores", "/store/1", "/members", "/regions/key?limit=1", "/hotspot/regions/read"]
)
def test_long_responses_match_real_key_order(shared_sim: SimServer, endpoint: str) -> None:
    """The recorded responses are truncated, so only their keys are compared."""
    path = f"{API_PREFIX}{endpoint}"
    _, _, real_body = RECORDED_ANSWERS[f"GET {path}"]
    real_keys = _list_unique_keys(real_body)

    response = create_client().get(_find_url(shared_sim) + path)

    assert [key for key in _list_unique_keys(response.text) if key in real_keys] == real_keys


def test_response_sizes_match_real_pd(shared_sim: SimServer) -> None:
    """Indentation and line breaks match Go's JSON encoder."""
    url = _find_url(shared_sim)
    real_size_by_path = {
        "/stores/check?state=disconnected": 33,
        "/regions/count": 37,
        "/schedulers": 165,
        "/region/id/5": 182,
        "/regions/check/miss-peer": 24,
        "/config/replicate": 188,
        "/checker/rule": 22,
        "/store/99": 47,
    }
    for path, size in real_size_by_path.items():
        assert len(create_client().get(f"{url}{API_PREFIX}{path}").content) == size, path


def test_store_order_varies_between_requests(shared_sim: SimServer) -> None:
    """PD iterates over a Go map."""
    url = f"{_find_url(shared_sim)}{API_PREFIX}/stores"
    with create_client() as http:
        responses = [http.get(url).json() for _ in range(40)]

    orders = {tuple(row["store"]["id"] for row in response["stores"]) for response in responses}
    assert len(orders) > 1


def test_store_and_region_statistics_are_consistent(shared_sim: SimServer) -> None:
    """The heartbeat is in nanoseconds, the uptime that of the last heartbeat, and the counts add up."""
    with create_client(base_url=_find_url(shared_sim) + API_PREFIX) as http:
        stores = http.get("/stores").json()["stores"]
        stats = http.get("/stats/region").json()
        count = http.get("/regions/count").json()["count"]
        listed = http.get("/regions").json()

    assert count == listed["count"] == len(listed["regions"]) == 12

    # All three endpoints report the same number of leaders per store.
    leader_counts = {row["store"]["id"]: row["status"]["leader_count"] for row in stores}
    assert {int(store_id): leaders for store_id, leaders in stats["store_leader_count"].items()} == leader_counts
    assert Counter(region["leader"]["store_id"] for region in listed["regions"]) == Counter(leader_counts)

    for row in stores:
        uptime_s = row["store"]["last_heartbeat"] / 1e9 - row["store"]["start_timestamp"]
        assert parse_go_duration(row["status"]["uptime"]) == pytest.approx(uptime_s, abs=0.001)
        assert 0 <= uptime_s < 1e7
        assert row["status"]["capacity"] == "100GiB"  # the simulator's default disk size


def test_regions_are_found_by_key_and_paged(shared_sim: SimServer) -> None:
    """Keys are hexadecimal and ranges half-open; the last end_key begins the next page."""
    with create_client(base_url=_find_url(shared_sim) + API_PREFIX) as http:
        region_ids = []
        key = ""
        while True:
            page = http.get("/regions/key", params={"key": key, "limit": 5, "format": "hex"}).json()
            region_ids += [region["id"] for region in page["regions"]]
            key = page["regions"][-1]["end_key"]
            if not key:
                break
        assert region_ids == sorted(region_ids)
        assert len(region_ids) == 12

        second = http.get(f"/region/id/{region_ids[1]}").json()
        by_key = http.get(f"/region/key/{second['start_key']}", params={"format": "hex"}).json()
        assert by_key["id"] == region_ids[1]

        led_by_store_1 = http.get("/regions/store/1", params={"type": "leader"}).json()
        assert {region["leader"]["store_id"] for region in led_by_store_1["regions"]} == {1}


def test_every_member_serves_etcd_status(shared_sim: SimServer) -> None:
    """Numbers are text, and the leader is a member id."""
    members = create_client().get(f"{_find_url(shared_sim)}{API_PREFIX}/members").json()["members"]
    member_ids = {member["member_id"] for member in members}

    for url in shared_sim.addresses.pd.values():
        response = create_client().post(f"{url}/v3/maintenance/status", json={}).json()
        assert int(response["leader"]) in member_ids
        assert int(response["raftTerm"]) >= 2
        assert int(response["header"]["member_id"]) in member_ids


def test_metrics_have_documented_names(shared_sim: SimServer) -> None:
    """Only the leader has the leader's series."""
    leader = create_client().get(f"{_find_url(shared_sim)}/metrics").text
    follower = create_client().get(f"{_find_url(shared_sim, _find_follower(shared_sim))}/metrics").text

    for name in ("pd_cluster_status{", "pd_scheduler_store_status{", "pd_regions_status{", "service_member_role{",
                 "etcd_server_has_leader 1", 'pd_server_etcd_state{type="term"}', "pd_config_status{",
                 'pd_cluster_status{type="store_up_count",engine="tikv",store=""} 3'):  # fmt: skip
        assert name in leader
    assert "pd_regions_status" not in follower
    assert 'service_member_role{service="PD"} 0' in follower


# -- commands --------------------------------------------------------------------------------------------------------


def test_scheduler_and_checker_commands_work(sim: SimServer) -> None:
    with create_client(base_url=_find_url(sim) + API_PREFIX) as http:
        # Evict the leaders of store 4.
        added = http.post("/schedulers", json={"name": "evict-leader-scheduler", "store_id": 4})
        assert added.status_code == 200
        assert "evict-leader-scheduler" in http.get("/schedulers").json()
        ranges = http.get("/scheduler-config/evict-leader-scheduler/list").json()
        assert list(ranges["store-id-ranges"]) == ["4"]
        wait_until(lambda: http.get("/store/4").json()["status"]["leader_count"] == 0, "eviction")

        # Remove the scheduler. A second removal fails.
        removed = http.delete("/schedulers/evict-leader-scheduler-4")
        assert (removed.status_code, removed.json()) == (200, None)
        assert http.delete("/schedulers/evict-leader-scheduler-4").status_code == 404

        # Pause a scheduler. A delay of 0 resumes it.
        assert http.post("/schedulers/balance-leader-scheduler", json={"delay": 300}).status_code == 200
        assert http.get("/schedulers?status=paused").json() == ["balance-leader-scheduler"]
        assert http.post("/schedulers/balance-leader-scheduler", json={"delay": 0}).status_code == 200
        assert http.get("/schedulers?status=paused").json() == []

        # Pause the rule checker.
        assert http.post("/checker/rule", json={"delay": 300}).status_code == 200
        assert http.get("/checker/rule").json() == {"paused": True}

        assert http.post("/schedulers", json={"name": "no-such-scheduler"}).status_code == 400


def test_configuration_commands_apply_or_are_refused(sim: SimServer) -> None:
    """Permanent changes appear in the config, TTL changes do not, and invalid ones are rejected."""
    with create_client(base_url=_find_url(sim) + API_PREFIX) as http:
        assert http.post("/config", json={"schedule.max-store-down-time": "1m"}).status_code == 200
        assert http.get("/config/schedule").json()["max-store-down-time"] == "1m0s"

        ttl = http.post("/config", params={"ttlSecond": 60}, json={"schedule.leader-schedule-limit": 0})
        assert ttl.json() == "The ttl config is updated."
        assert http.get("/config/schedule").json()["leader-schedule-limit"] == 4  # still PD's default

        for bad in ({"nothing.such": 1}, {"schedule.leader-schedule-limit": "x"}):
            assert http.post("/config", json=bad).status_code == 400
        for broken in (b"", b"{", b"[1]", b'"x"', b"\xff"):
            assert http.post("/config", content=broken).status_code == 400


def test_operators_are_listed_and_recorded(sim: SimServer) -> None:
    """`transfer-leader` takes `to_store_id`, not `store_id`. A finished operator appears in the records."""
    with create_client(base_url=_find_url(sim) + API_PREFIX) as http:
        region_id = http.get("/regions/store/1?type=leader").json()["regions"][0]["id"]

        rejected = http.post("/operators", json={"name": "transfer-leader", "region_id": region_id, "store_id": 4})
        assert (rejected.status_code, rejected.json()) == (400, "missing store id to transfer leader to")

        accepted = http.post("/operators", json={"name": "transfer-leader", "region_id": region_id, "to_store_id": 4})
        assert accepted.status_code == 200
        wait_until(lambda: http.get("/operators/records").status_code == 200, "a record")
        assert "transfer leader from store 1 to store 4" in http.get("/operators/records").json()[0]


def test_leader_resigns_and_transfers(sim: SimServer) -> None:
    old_leader = _find_leader(sim)
    follower = _find_follower(sim)
    with create_client() as http:
        assert http.post(f"{_find_url(sim)}{API_PREFIX}/leader/resign").status_code == 200
        wait_until(lambda: _find_leader(sim) not in ("", old_leader), "a new leader")

        # Transfer to a member that is not the current leader.
        successor = old_leader if _find_leader(sim) == follower else follower
        assert http.post(f"{_find_url(sim)}{API_PREFIX}/leader/transfer/{successor}").status_code == 200
        wait_until(lambda: _find_leader(sim) == successor, "the transfer")

        assert http.post(f"{_find_url(sim)}{API_PREFIX}/leader/transfer/nobody").status_code == 500


def test_store_removal_is_refused_if_too_few_would_be_left(sim: SimServer) -> None:
    """There are three stores and three replicas."""
    with create_client(base_url=_find_url(sim) + API_PREFIX) as http:
        refused = http.delete("/store/4")
        assert refused.status_code == 400
        assert "ErrStoresNotEnough" in refused.text
        assert http.delete("/store/99").status_code == 404


@pytest.mark.parametrize("path", ["/pd/api/v1/foo", "/pd/api/v1/regions/check/nothing", "/foo", "/pd/api/v2/foo"])
def test_unknown_path_returns_go_default_404(shared_sim: SimServer, path: str) -> None:
    """The answer is plain text."""
    response = create_client().get(_find_url(shared_sim) + path)
    assert (response.status_code, response.text) == (404, "404 page not found\n")
    assert response.headers["content-type"] == "text/plain; charset=utf-8"


@pytest.mark.parametrize(
    "path",
    ["/store/x", "/regions/store/x", "/region/id/x", "/regions/key?limit=x", "/regions/key?format=hex&key=zz",
     "/stores?state=9", "/schedulers?status=x"],
)  # fmt: skip
def test_malformed_request_gets_400(shared_sim: SimServer, path: str) -> None:
    """The status is never 500."""
    assert create_client().get(f"{_find_url(shared_sim)}{API_PREFIX}{path}").status_code == 400


def test_wrong_method_gets_405_and_huge_body_413(shared_sim: SimServer) -> None:
    url = _find_url(shared_sim) + API_PREFIX
    assert create_client().put(f"{url}/stores").status_code == 405
    two_mib = b"x" * (2 << 20)  # The limit is 1 MiB.
    assert create_client().post(f"{url}/config", content=two_mib).status_code == 413


# -- request failures ------------------------------------------------------------------------------------------------


def test_followers_forward_requests_to_the_leader(sim: SimServer) -> None:
    """Every member returns the same response. A follower told to handle the request locally has no cluster data."""
    urls = list(sim.addresses.pd.values())
    with create_client(headers={}) as http:
        stats = [http.get(f"{url}{API_PREFIX}/stats/region").json() for url in urls]
        assert len({json.dumps(sorted(body.items())) for body in stats}) == 1

        follower = sim.addresses.pd[_find_follower(sim)]
        assert http.get(f"{follower}{API_PREFIX}/leader", headers=HANDLE_LOCALLY).json()["name"] == _find_leader(sim)

        local = http.get(f"{follower}{API_PREFIX}/stores", headers=HANDLE_LOCALLY)
        assert local.status_code == 500
        assert local.json() == "[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped, please start TiKV first"

        panic = http.get(f"{follower}{API_PREFIX}/hotspot/stores", headers=HANDLE_LOCALLY)
        assert panic.status_code == 500
        assert "nil pointer" in panic.text


@pytest.mark.thorough
def test_killed_leader_causes_500_until_election(sim: SimServer) -> None:
    """Followers say `redirect failed`, /health names the dead member, and members keep it in their list."""
    old_leader = _find_leader(sim)
    follower = _find_follower(sim)
    url = sim.addresses.pd[follower] + API_PREFIX

    call_engine(sim, "kill", old_leader)
    with create_client() as http:
        failed = http.get(f"{url}/stores")
        assert (failed.status_code, failed.text) == (500, "[PD:apiutil:ErrRedirect]redirect failed\n")
        assert _read_health(http, url)[old_leader] is False

        wait_until(lambda: http.get(f"{url}/stores").status_code == 200, "a new leader")
        members = http.get(f"{url}/members").json()
        assert members["leader"]["name"] != old_leader
        assert {m["name"] for m in members["members"]} == set(sim.addresses.pd)
        with pytest.raises(httpx.ConnectError):
            http.get(f"{sim.addresses.pd[old_leader]}{API_PREFIX}/ping")


@pytest.mark.thorough
def test_paused_leader_makes_forwarded_requests_hang(sim: SimServer) -> None:
    """Forwarding has no timeout and /health takes 3s. Followers still serve local requests."""
    old_leader = _find_leader(sim)
    follower = _find_follower(sim)
    url = sim.addresses.pd[follower] + API_PREFIX

    call_engine(sim, "pause", old_leader)
    with create_client() as http:

        def read_local_leader() -> str:
            return http.get(f"{url}/leader", headers={"PD-Allow-follower-handle": "1"}).json()["name"]

        # The follower still forwards to the paused leader.
        with pytest.raises(httpx.ReadTimeout):
            http.get(f"{url}/stores", timeout=0.3)
        assert http.get(f"{url}/ping", timeout=5).status_code == 200
        assert read_local_leader() == old_leader

        began = time.monotonic()
        assert _read_health(http, url)[old_leader] is False
        assert time.monotonic() - began >= 0.25  # 3s at 10x speed

        # After the election, only the paused member hangs.
        wait_until(lambda: read_local_leader() != old_leader, "a new leader")
        assert http.get(f"{url}/stores").status_code == 200
        with pytest.raises(httpx.ReadTimeout):
            http.get(f"{sim.addresses.pd[old_leader]}{API_PREFIX}/ping", timeout=0.3)


@pytest.mark.thorough
def test_quorum_loss_returns_503_after_three_seconds(sim: SimServer) -> None:
    """Forwarded requests return 503, local leader lookups return null, and /health still responds."""
    survivor = _find_leader(sim)
    for name in sim.addresses.pd:
        if name != survivor:
            call_engine(sim, "kill", name)
    url = sim.addresses.pd[survivor] + API_PREFIX

    with create_client() as http:
        wait_until(lambda: http.get(f"{url}/leader", headers=HANDLE_LOCALLY).json() is None, "the step down")

        began = time.monotonic()
        failed = http.get(f"{url}/leader")
        assert (failed.status_code, failed.text) == (503, "[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader\n")
        assert time.monotonic() - began >= 0.25  # 3s at 10x speed

        assert sum(_read_health(http, url).values()) == 1  # Only the survivor is healthy.
        assert http.get(url.replace("/v1", "/v2") + "/ready").status_code == 503


@pytest.mark.thorough
def test_concurrent_requests_survive_member_changes(sim: SimServer) -> None:
    """Every answer has a status that PD uses, or the connection ends."""
    outcomes: set[Any] = set()
    stop = threading.Event()

    def poll_stores(url: str) -> None:
        with create_client(timeout=1.0) as http:
            while not stop.is_set():
                try:
                    outcomes.add(http.get(f"{url}{API_PREFIX}/stores").status_code)
                except httpx.HTTPError as error:
                    outcomes.add(type(error).__name__)

    threads = [
        threading.Thread(target=poll_stores, args=(member_url,))
        for member_url in sim.addresses.pd.values()
        for _ in range(2)
    ]
    for thread in threads:
        thread.start()

    for verb in ("pause", "unpause", "kill", "start"):
        call_engine(sim, verb, "pd0")
        time.sleep(0.3)
    stop.set()
    for thread in threads:
        thread.join(5)

    assert 200 in outcomes
    assert outcomes <= {
        200,
        500,
        503,
        "ReadTimeout",
        "ConnectError",
        "ReadError",
        "RemoteProtocolError",
        "ConnectTimeout",
    }


def test_placement_rule_and_label_api_matches_pd(shared_sim: SimServer) -> None:
    """A rule that no store fits is refused; one that too few stores fit is accepted and shows as missing peers."""
    api = f"{_find_url(shared_sim)}/pd/api/v1"
    with httpx.Client(trust_env=False) as http:
        rule = {"group_id": "mine", "id": "one", "role": "voter", "count": 1}
        ssd_rule = {**rule, "label_constraints": [{"key": "disk", "op": "in", "values": ["ssd"]}]}

        # No store has the label yet.
        refused = http.post(f"{api}/config/rule", json=ssd_rule)
        assert refused.status_code == 400
        assert "can not match any store" in refused.text

        # Once store 4 has it, the rule is accepted.
        assert http.post(f"{api}/store/4/label", json={"disk": "ssd"}).json() == "The store's label is updated."
        assert http.post(f"{api}/config/rule", json=ssd_rule).status_code == 200
        assert http.get(f"{api}/config/rules/group/mine").json()[0]["id"] == "one"
        assert http.get(f"{api}/regions/check/miss-peer").json()["count"] > 0

        # Deleting the rule clears the missing peers.
        assert http.delete(f"{api}/config/rule/mine/one").json() == "Delete rule successfully."
        assert http.get(f"{api}/config/rule/mine/one").status_code == 404
        assert http.get(f"{api}/regions/check/miss-peer").json()["count"] == 0

        # The label can be deleted only once.
        assert http.request("DELETE", f"{api}/store/4/label", json="disk").status_code == 200
        assert http.request("DELETE", f"{api}/store/4/label", json="disk").status_code == 500


def test_a_limit_for_an_unknown_store_is_refused_and_changes_nothing(sim: SimServer) -> None:
    with create_client(base_url=_find_url(sim) + API_PREFIX) as http:
        before = http.get("/stores/limit").json()
        refused = http.post("/store/99/limit", json={"rate": 2})
        assert (refused.status_code, refused.json()) == (500, "[PD:core:ErrStoreNotFound]store 99 not found")
        assert http.post("/store/stores/limit", json={"rate": 2}).status_code == 400  # not a numeric ID
        assert http.get("/stores/limit").json() == before

        # A valid request sets both limits, for one store or for all.
        limit = {"add-peer": 2, "remove-peer": 2}
        http.post("/store/4/limit", json={"rate": 2})
        assert http.get("/stores/limit").json() == {**before, "4": limit}
        http.post("/stores/limit", json={"rate": 2})
        assert http.get("/stores/limit").json() == dict.fromkeys(before, limit)
