"""A mock PD member: `pd-server --name=pd0 --initial-cluster=pd0=http://...,...`. Other flags are ignored.

Stores send heartbeats to every member (POST /standin/beat), and the response lists the addresses of all stores.

The write endpoints in `ORDERS` cover leader transfers, evictions, schedule limits with a TTL, store limits, placement
rules and store labels. The leader holds this state, and followers copy it.

The leader handles most requests, and followers forward them. A follower returns 500 immediately if the leader refuses
the connection, and hangs if the leader is unresponsive. A leader keeps its role while a majority can reach it.
Otherwise, the reachable member with the lowest name takes over.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import os
import random
import re
import sys
import time
import urllib.error
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .wire import Answer, Held, ask, background, flags, serve, until_told
else:  # in the image, this runs as a standalone script
    from wire import Answer, Held, ask, background, flags, serve, until_told

PD_FLAGS = flags(sys.argv[1:])
MEMBER_NAME = PD_FLAGS["--name"]
MEMBER_NAMES = [member.partition("=")[0] for member in PD_FLAGS["--initial-cluster"].split(",")]
DISCONNECTED_S = float(os.environ.get("DISCONNECTED_S", "6"))
SEEN_S, ELECTION_S, FAILOVER_S, REGION_COUNT = 1.0, 1.5, 3.0, 12
HOP_HEADER = "x-standin-hop"


SCHEDULE_LIMITS = {
    "leader-schedule-limit": 4, "region-schedule-limit": 2048, "replica-schedule-limit": 64, "merge-schedule-limit": 8,
    "hot-region-schedule-limit": 4,
}  # fmt: skip
STORE_RATES = {"add-peer": 15.0, "remove-peer": 15.0}
EVICT_SCHEDULER = "evict-leader-scheduler"


class PdOrders:
    """State changed through the PD API. `limited` maps each schedule limit to its value and Unix expiration time."""

    def __init__(self) -> None:
        self.evicted: list[int] = []
        self.starts = [""]  # start keys of the regions listed by `/regions`
        self.shuffles: list[str] = []
        self.limited: dict[str, tuple[float, float]] = {}
        self.rates: dict[str, dict[str, float]] = {}
        self.rules: list[dict[str, Any]] = []  # placement rules other than the default
        self.labels: dict[str, dict[str, str]] = {}  # label overrides by store ID
        self.departed: list[list[int]] = []  # ID and start time of each removed store
        self.tombstones: list[dict[str, Any]] = []

    def read_limit(self, name: str) -> float:
        """Return the effective limit, which is the override until it expires and the default afterward."""
        value, until = self.limited.get(name, (0, 0))
        return value if until > time.time() else SCHEDULE_LIMITS[name]


class Member:
    """The state of this PD member: its term and leader, the latest peer states, and store heartbeats."""

    term = 1
    leader: str | None = None
    leaderless_since: float | None = None
    seen: dict[str, tuple[float, dict[str, Any]]] = {}
    stores: dict[int, dict[str, Any]] = {}
    reported = PdOrders()
    keys: dict[bytes, dict[str, Any]] = {}  # etcd rows

    def hear(self, peer: str, line: Held) -> None:
        """Fetch and record a peer's state."""
        self.seen[peer] = (time.monotonic(), line.ask("/standin/state"))

    def elect(self) -> None:
        """Adopt the highest term, and become leader if no leader is reachable and this member has the lowest name."""
        now = time.monotonic()
        near = {n: s for n, (at, s) in list(self.seen.items()) if now - at < SEEN_S}
        for state in near.values():
            if state["term"] > self.term or (state["term"] == self.term and self.leader is None):
                self.term, self.leader = state["term"], state["leader"]
            if state["leader"] == state["name"] and state["term"] == self.term:
                vars(self.reported).update(state["told"])
        reachable = sorted([MEMBER_NAME, *near])
        if len(reachable) * 2 <= len(MEMBER_NAMES):
            self.leader, self.leaderless_since = None, None
        elif self.leader in reachable:
            self.leaderless_since = None
        elif self.leaderless_since is None:
            self.leaderless_since = now
        elif now - self.leaderless_since > ELECTION_S and reachable[0] == MEMBER_NAME:
            self.term, self.leader = self.term + 1, MEMBER_NAME

    def get_beat_age(self, store: dict[str, Any]) -> float:
        """Return the seconds since a store's last heartbeat."""
        return time.time() - float(store["beat_ns"]) / 1e9

    def map_leaders(self) -> dict[int, int]:
        """Map each region to the ID of its leader store.

        Each region has a preferred store, and fails over to another when that store stops sending heartbeats. Every
        store has a replica of every region, so there are no leaders unless a majority of stores is alive.
        """
        ids = sorted(self.stores)
        alive = [i for i in ids if self.get_beat_age(self.stores[i]) < FAILOVER_S]
        if len(alive) * 2 <= len(ids):
            return {}
        alive = [i for i in alive if i not in self.reported.evicted] or alive
        own = {r: ids[r % len(ids)] for r in range(REGION_COUNT)}
        return {r: i if i in alive else alive[r % len(alive)] for r, i in own.items()}


THIS_MEMBER = Member()


def _build_id(name: str) -> int:
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:7], "big")


def _build_member(name: str | None) -> dict[str, Any]:
    if name is None:
        return {}
    urls = {"peer_urls": [f"http://{name}:2380"], "client_urls": [f"http://{name}:2379"]}
    return {"name": name, "member_id": _build_id(name), **urls, "deploy_path": "/", "binary_version": "v8.5.5"}


def _build_store(row: dict[str, Any], led: int) -> dict[str, Any]:
    address, age = row["address"], THIS_MEMBER.get_beat_age(row)
    store = {"id": row["id"], "address": address, "version": "8.5.5", "start_timestamp": row["start"],
             "last_heartbeat": row["beat_ns"], "node_state": 1,
             "state_name": "Up" if age < DISCONNECTED_S else "Disconnected"}  # fmt: skip
    labels = THIS_MEMBER.reported.labels.get(str(row["id"]), row.get("labels") or {})
    if labels:
        store["labels"] = [{"key": k, "value": v} for k, v in labels.items()]
    status: dict[str, Any] = {"capacity": "100GiB", "available": "90GiB", "region_count": REGION_COUNT, "slow_score": 1}
    if led:  # PD omits zero values
        status["leader_count"] = led
    return {"store": store, "status": status}


def _answer_query(path: str) -> Answer:
    led = list(THIS_MEMBER.map_leaders().values())
    if path == "/stores" or path.startswith("/stores?state=0"):
        rows = [_build_store(r, led.count(i)) for i, r in THIS_MEMBER.stores.items()]
        if "state=2" in path:
            rows += [{"store": {**row, "state_name": "Tombstone"}} for row in THIS_MEMBER.reported.tombstones]
        random.shuffle(rows)
        return 200, {"count": len(rows), "stores": rows}
    if path == "/members":
        lead = _build_member(THIS_MEMBER.leader)
        members = [_build_member(name) for name in MEMBER_NAMES]
        return 200, {"header": {"cluster_id": 7001}, "members": members, "leader": lead, "etcd_leader": lead}
    if path == "/regions":
        peers = [{"id": store, "store_id": store} for store in THIS_MEMBER.stores]
        pairs = enumerate(zip(THIS_MEMBER.reported.starts, led, strict=False), 1)
        rows = [{"id": n, "start_key": key, "peers": peers, "leader": {"store_id": store}} for n, (key, store) in pairs]
        return 200, {"count": len(rows), "regions": rows}
    if path.startswith("/regions/check/"):
        return 200, {"count": 0, "regions": []}
    balance = ["balance-leader-scheduler", "balance-region-scheduler", "balance-hot-region-scheduler"]
    fixed: dict[str, Any] = {
        "/leader": _build_member(THIS_MEMBER.leader),
        "/stats/region": {"count": REGION_COUNT, "store_leader_count": {str(i): led.count(i) for i in set(led)}},
        "/operators": [],
        "/schedulers": [
            *balance,
            *THIS_MEMBER.reported.shuffles,
            *([EVICT_SCHEDULER] if THIS_MEMBER.reported.evicted else []),
        ],
        "/config/schedule": {**SCHEDULE_LIMITS, "max-store-down-time": "30m0s"},
        "/stores/limit": {
            str(i): {**STORE_RATES, **THIS_MEMBER.reported.rates.get(str(i), {})} for i in THIS_MEMBER.stores
        },
        "/config/replicate": {"max-replicas": 3, "enable-placement-rules": "true", "location-labels": ""},
        "/config/rules": [
            {"group_id": "pd", "id": "default", "role": "voter", "count": 3},
            *THIS_MEMBER.reported.rules,
        ],
    }
    if found := re.fullmatch(r"/config/rules/group/([\w-]+)", path):
        return 200, [rule for rule in fixed["/config/rules"] if rule["group_id"] == found[1]]
    if (found := re.fullmatch(r"/store/(\d+)", path)) and int(found[1]) in THIS_MEMBER.stores:
        return 200, _build_store(THIS_MEMBER.stores[int(found[1])], led.count(int(found[1])))
    if path == f"/scheduler-config/{EVICT_SCHEDULER}/list" and THIS_MEMBER.reported.evicted:
        return 200, {
            "store-id-ranges": {str(i): [{"start-key": "", "end-key": ""}] for i in THIS_MEMBER.reported.evicted}
        }
    return (200, fixed[path]) if path in fixed else (404, "404 page not found\n")


def _transfer_leader(to: str) -> Answer:
    if to != MEMBER_NAME and to in THIS_MEMBER.seen:
        THIS_MEMBER.term, THIS_MEMBER.leader = THIS_MEMBER.term + 1, to
    return 200, "The transfer command is submitted."


def _evict_leaders(store: int) -> Answer:
    THIS_MEMBER.reported.evicted = sorted({*THIS_MEMBER.reported.evicted, store})
    return 200, "The scheduler has been applied to the store."


def _set_shuffle(name: str, runs: bool) -> Answer:
    THIS_MEMBER.reported.shuffles = [s for s in THIS_MEMBER.reported.shuffles if s != name] + [name] * runs
    return 200, None


def _stop_eviction(store: int) -> Answer:
    if store not in THIS_MEMBER.reported.evicted:
        return 404, "[PD:scheduler:ErrSchedulerNotFound]scheduler not found"
    THIS_MEMBER.reported.evicted = [i for i in THIS_MEMBER.reported.evicted if i != store]
    return 200, None


def _set_limits(seconds: int, limits: dict[str, float]) -> Answer:
    for name, value in limits.items():
        THIS_MEMBER.reported.limited[name.removeprefix("schedule.")] = (value, time.time() + seconds)
    return 200, "The ttl config is updated."


def _set_rate(store: str, kind: str, rate: float) -> Answer:
    THIS_MEMBER.reported.rates.setdefault(store, {})[kind] = rate
    return 200, "Set store limit successfully."


def _set_temporary_rate(path: str, kind: str, rate: float) -> Answer:
    store, seconds = re.findall(r"\d+", path)
    THIS_MEMBER.reported.limited[f"{kind}-{store}"] = (rate, time.time() + int(seconds))
    return 200, "Set store limit successfully."


def _map_temporary_rates() -> dict[bytes, dict[str, str]]:
    """Return the store limits that have a TTL, as etcd rows by key."""
    rows = {}
    for name, (rate, until) in THIS_MEMBER.reported.limited.copy().items():
        if name not in SCHEDULE_LIMITS and until > time.time():
            key, value = f"/config/ttl/{name}".encode(), str(rate).encode()
            rows[key] = {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()}
    return rows


def _split(keys: list[str]) -> Answer:
    THIS_MEMBER.reported.starts = ["", *keys]
    return 200, {"processed-percentage": 100}


def _add_rule(rule: dict[str, Any]) -> Answer:
    THIS_MEMBER.reported.rules = [r for r in THIS_MEMBER.reported.rules if r["id"] != rule["id"]] + [rule]
    return 200, "Update rule successfully."


def _remove_rule(name: str) -> Answer:
    THIS_MEMBER.reported.rules = [r for r in THIS_MEMBER.reported.rules if r["id"] != name]
    return 200, "Delete rule successfully."


def _change_labels(store: str, changed: dict[str, str | None]) -> Answer:
    known = THIS_MEMBER.reported.labels.get(store, THIS_MEMBER.stores[int(store)].get("labels") or {})
    THIS_MEMBER.reported.labels[store] = {k: v for k, v in {**known, **changed}.items() if v is not None}
    return 200, "The store's label is updated."


def _remove_store(store: int) -> Answer:
    """Mark a store as Tombstone immediately, because the mock has no replicas to migrate."""
    row = THIS_MEMBER.stores.pop(store)
    THIS_MEMBER.reported.departed.append([store, row["start"]])
    THIS_MEMBER.reported.tombstones.append(_build_store(row, 0)["store"])  # PD retains labels and start time
    return 200, "The store is set as Offline."


def _remove_tombstones() -> Answer:
    THIS_MEMBER.reported.tombstones = []
    return 200, "Remove tombstone successfully."


ORDERS: list[tuple[str, str, Callable[[str, Any], Answer]]] = [
    ("POST", r"/leader/transfer/(\w+)", lambda to, _: _transfer_leader(to)),
    (
        "POST",
        r"/schedulers()",
        lambda _, body: (
            _evict_leaders(int(body["store_id"])) if "store_id" in body else _set_shuffle(body["name"], runs=True)
        ),
    ),
    ("DELETE", r"/schedulers/((?:shuffle|random)-.*)", lambda name, _: _set_shuffle(name, runs=False)),
    ("DELETE", rf"/schedulers/{EVICT_SCHEDULER}-(\d+)", lambda store, _: _stop_eviction(int(store))),
    ("POST", r"/config\?ttlSecond=(\d+)", lambda seconds, body: _set_limits(int(seconds), body)),
    ("POST", r"/config()", lambda _path, _: (200, "The config is updated.")),
    ("POST", r"/regions/split()", lambda _, body: _split(body["split_keys"])),
    ("POST", r"/config/rule()", lambda _, rule: _add_rule(rule)),
    ("DELETE", r"/config/rule/[\w-]+/([\w-]+)", lambda name, _: _remove_rule(name)),
    ("POST", r"/store/(\d+)/label", lambda store, labels: _change_labels(store, labels)),
    ("DELETE", r"/store/(\d+)/label", lambda store, key: _change_labels(store, {key: None})),
    ("POST", r"/store/(\d+)/weight", lambda _store, _: (200, "The store's weight is updated.")),
    ("DELETE", r"/store/(\d+)", lambda store, _: _remove_store(int(store))),
    ("DELETE", r"/stores/remove-tombstone()", lambda _store, _: _remove_tombstones()),
    ("POST", r"/store/(\d+)/limit", lambda store, body: _set_rate(store, body["type"], body["rate"])),
    (
        "POST",
        r"/store/(\d+/limit\?ttlSecond=\d+)",
        lambda path, body: _set_temporary_rate(path, body["type"], body["rate"]),
    ),
]


def _carry_out(method: str, path: str, body: Any) -> Answer:
    for verb, pattern, order in ORDERS:
        if verb == method and (found := re.fullmatch(pattern, path)):
            return order(found[1], body)
    return _answer_query(path) if method == "GET" else (405, "Method Not Allowed")


HOSTILE_ANSWERS: list[Any] = [
    None, [], "<html>\x1b[2J", 0, "[" * 5000, "x" * 3_000_000,
    {"stores": "many", "count": None},
    {"count": -1, "stores": [None, {"store": None}, {"store": {"id": "one", "address": 7, "state_name": None}}]},
    {"stores": [{"store": {"id": 1, "address": "tikv0\x1b]0;owned\x07:20160", "state_name": "[red]Up[/red]"},
                 "status": {"leader_count": 1e300, "slow_score": "NaN", "last_heartbeat_ts": "yesterday"}}]},
    {"members": [{"name": "\x1b[31mpd9", "client_urls": "http://"}, 5], "leader": "me", "etcd_leader": []},
    {"name": {"name": "pd0"}, "member_id": "x"},
]  # fmt: skip


def _answer_through_leader(method: str, path: str, body: Any, hops: str | None) -> Answer:
    if THIS_MEMBER.leader == MEMBER_NAME:
        return _carry_out(method, path, body)
    if hops:
        return 500, "[PD:apiutil:ErrRedirectToNotLeader]redirect to not leader"
    timeout = time.monotonic() + 3
    while THIS_MEMBER.leader is None and time.monotonic() < timeout:
        time.sleep(0.05)
    if THIS_MEMBER.leader is None:
        return 503, "[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader"
    try:
        return 200, ask(
            f"http://{THIS_MEMBER.leader}:2379/pd/api/v1{path}", 60, body, {HOP_HEADER: MEMBER_NAME}, method
        )
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 500, "[PD:apiutil:ErrRedirect]redirect failed"


def _is_reachable(name: str) -> bool:
    try:
        ask(f"http://{name}:2379/pd/api/v1/ping", 3)
    except OSError:
        return False
    return True


def _answer_etcd(path: str, body: Any, hops: str | None) -> Answer:
    """Read this member's keys, or apply a write to every member that responds."""
    start = base64.b64decode(body["key"])
    end = base64.b64decode(body.get("range_end", "")) or start + b"\0"
    rows = {key: row for key, row in (THIS_MEMBER.keys | _map_temporary_rates()).items() if start <= key < end}
    if path.endswith("/range"):
        return 200, {"header": {}, "kvs": list(rows.values())} if rows else {"header": {}}
    for key in rows:
        THIS_MEMBER.keys.pop(key, None)
    if path.endswith("/put"):
        body.setdefault("create_revision", str(time.time_ns() // 1000))
        THIS_MEMBER.keys[start] = body
    for name, (seen_at, _) in THIS_MEMBER.seen.copy().items():
        if not hops and time.monotonic() - seen_at < SEEN_S:
            with contextlib.suppress(OSError):
                ask(f"http://{name}:2379{path}", 0.5, body, {HOP_HEADER: MEMBER_NAME})
    return 200, {"header": {}}


def respond(method: str, path: str, headers: Any, body: Any) -> Answer:
    """Handle an HTTP request."""
    if path == "/standin/state":
        return 200, {
            "name": MEMBER_NAME,
            "term": THIS_MEMBER.term,
            "leader": THIS_MEMBER.leader,
            "told": vars(THIS_MEMBER.reported),
        }
    if path == "/metrics":
        return 200, "".join(
            f'pd_config_status{{type="{name}"}} {THIS_MEMBER.reported.read_limit(name):g}\n' for name in SCHEDULE_LIMITS
        )
    if path == "/standin/routes":
        return 200, {str(r): THIS_MEMBER.stores[i]["address"] for r, i in THIS_MEMBER.map_leaders().items()}
    if path == "/standin/beat":
        THIS_MEMBER.stores[body["id"]] = {**body, "beat_ns": time.time_ns()}
        for store, start in THIS_MEMBER.reported.departed:
            if THIS_MEMBER.stores.get(store, {}).get("start") == start:
                THIS_MEMBER.stores.pop(store, None)
        return 200, [row["address"] for row in THIS_MEMBER.stores.values()]
    if path in ("/v3/kv/range", "/v3/kv/put", "/v3/kv/deleterange"):
        return _answer_etcd(path, body, headers.get(HOP_HEADER))
    if path == "/v3/maintenance/status":
        header = {"member_id": str(_build_id(MEMBER_NAME)), "raft_term": str(THIS_MEMBER.term)}
        leader = {"leader": str(_build_id(THIS_MEMBER.leader))} if THIS_MEMBER.leader else {}
        return 200, {"header": header, "version": "3.4.31", **leader, "raftTerm": str(THIS_MEMBER.term)}
    path = path.removeprefix("/pd/api/v1")
    if path == "/ping":
        return 200, ""
    if path == "/health":
        return 200, [{**_build_member(n), "health": n == MEMBER_NAME or _is_reachable(n)} for n in MEMBER_NAMES]
    if path == "/leader" and headers.get("pd-allow-follower-handle"):
        return 200, _build_member(THIS_MEMBER.leader) or None
    if "STANDIN_HOSTILE" in os.environ and path != "/ping" and not headers.get(HOP_HEADER):
        return 200, random.choice(HOSTILE_ANSWERS)
    return _answer_through_leader(method, path, body, headers.get(HOP_HEADER))


if __name__ == "__main__":
    for other in MEMBER_NAMES:
        if other != MEMBER_NAME:
            background(partial(THIS_MEMBER.hear, other, Held(other, 0.7)), 0.25)
    background(THIS_MEMBER.elect, 0.2)
    serve(2379, respond)
    until_told(waits_for_silent=True)
