"""Reduces PD responses to the compact form stored in recordings.

The response formats are those of the PD v8.5.5 HTTP API v1 and the etcd gateway (docs/facts/tikv.md 1.3, 1.4).
"""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping, Sequence
from typing import Any

from console.boundary import caps
from console.boundary.shapes import read_list, read_mapping
from console.model.domains import ZONE_LABELS
from console.model.health.health_problems import LEAVING_STATES, TOMBSTONE_STATE
from console.util.finite_number import is_in_counter_range, parse_decimal, parse_int
from console.util.go_duration import parse_go_duration

SQL_PREFIX = b"/topology/tidb/"
_SQL_ADDRESS = re.compile(r"(([\w.:\[\]-]{1,200}):\d{1,5})/info", re.ASCII)
_STATUS_PORT = re.compile(rb'"status_port": ?(\d{1,5})\b')
_TTL_PREFIX = b"/config/ttl/"
MAX_TEMPORARY_LIMITS = 100


class ResponseError(ValueError):
    """A PD response has an unexpected format."""


def _require_mapping(value: Any) -> Mapping[str, Any]:
    if not isinstance(value, Mapping):
        raise ResponseError(f"expected an object, got {type(value).__name__}")
    return value


def _require_list(value: Any) -> list[Any]:
    if not isinstance(value, list):
        raise ResponseError(f"expected a list, got {type(value).__name__}")
    return value


def reduce_stores(body: Any) -> list[dict[str, Any]]:
    """Reduce `/stores` to `[{id, addr, state, last_heartbeat, leaders, regions, slow_score, ...}]` in PD's order."""
    rows = []
    entries = _require_list(_require_mapping(body).get("stores") or [])
    if len(entries) > caps.MAX_STORES:
        raise ResponseError(f"{len(entries):,} stores; at most {caps.MAX_STORES:,} are supported")
    for item in entries:
        store = _require_mapping(_require_mapping(item).get("store"))
        status = _require_mapping(item.get("status") or {})
        rows.append(
            {
                "id": store.get("id"),
                "addr": store.get("address"),
                "status_addr": store.get("status_address"),
                "state": store.get("state_name"),
                "last_heartbeat": store.get("last_heartbeat"),
                # PD omits zero values, so a store without leaders has no leader_count.
                "leaders": status.get("leader_count", 0),
                "regions": status.get("region_count", 0),
                "slow_score": status.get("slow_score"),
                "net_slow": _reduce_network_scores(status.get("network_slow_score")),
                "capacity": status.get("capacity"),
                "available": status.get("available"),
                "version": store.get("version"),
                "start": store.get("start_timestamp"),
                "node_state": store.get("node_state"),
                "engine": _read_engine(store),
                **_read_zone(store),
                **({"destroyed": True} if store.get("physically_destroyed") else {}),
            }
        )
    return rows


def _reduce_network_scores(value: Any) -> dict[str, int]:
    """Return a store's network slow scores by peer store ID, omitting healthy links."""
    mapping = value if isinstance(value, Mapping) else {}
    scores = {str(peer): parse_int(score) for peer, score in list(mapping.items())[: caps.MAX_STORES]}
    return {peer: score for peer, score in scores.items() if score is not None and score > 1}


def _read_zone(store: Mapping[str, Any]) -> dict[str, str]:
    """Return `{"zone": value}` from the store's first zone label, or an empty dict."""
    labels = {str(label.get("key")).lower(): label.get("value") for label in _read_labels(store)}
    for key in ZONE_LABELS:
        if labels.get(key):
            return {"zone": str(labels[key])[:100]}
    return {}


def _read_engine(store: Mapping[str, Any]) -> str | None:
    """Return a store's `engine` label, or None for TiKV. Variants such as `tiflash_compute` become `tiflash`."""
    engine = next((x.get("value") for x in _read_labels(store) if str(x.get("key")).lower() == "engine"), None)
    if not engine or engine == "tikv":
        return None
    return "tiflash" if str(engine).startswith("tiflash") else str(engine)[:40]


def _read_labels(store: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    labels = store.get("labels")
    return [x for x in labels if isinstance(x, Mapping)] if isinstance(labels, list) else []


def find_superseded(rows: Sequence[Mapping[str, Any]]) -> set[int]:
    """Return the IDs of stores whose address was reused by another store, for example after a disk loss.

    If several stores share an address, one that is not being removed counts as current. Ties go to the latest
    heartbeat.
    """

    def rank(row: Mapping[str, Any]) -> tuple[bool, bool, int]:
        stays = row.get("state") not in (*LEAVING_STATES, TOMBSTONE_STATE)
        return not row.get("destroyed"), stays, parse_int(row.get("last_heartbeat")) or 0

    addressed_rows = [row for row in rows if isinstance(row.get("addr"), str) and isinstance(row.get("id"), int)]
    if len({row["addr"] for row in addressed_rows}) == len(addressed_rows):
        return set()
    present = {row["addr"]: row for row in sorted(addressed_rows, key=rank)}
    return {row["id"] for row in addressed_rows if rank(row) < rank(present[row["addr"]])}


def reduce_members(body: Any) -> dict[str, Any]:
    """Reduce `/members` to `{leader, etcd_leader, n, members: {name: URL}}`; `leader` is `{}` during an election.

    A member that was added and never started has only an ID and a peer URL. Such members are listed in
    `unstarted: {member-ID: peer URL}`, and etcd learners in `learners: [name]`. Both keys are omitted if empty.
    """
    response = _require_mapping(body)
    members = [_require_mapping(m) for m in _require_list(response.get("members") or [])[: caps.MAX_MEMBERS]]
    reduced = {
        "leader": _require_mapping(response.get("leader") or {}).get("name"),
        "etcd_leader": _require_mapping(response.get("etcd_leader") or {}).get("name"),
        "n": len(_require_list(response.get("members") or [])),
        "members": {_name_member(m): _read_url(m, "client_urls") for m in members if m.get("name")},
    }
    nameless = [m for m in members if not m.get("name") and m.get("member_id")]
    if nameless:
        reduced["unstarted"] = {_name_member(m): _read_url(m, "peer_urls") for m in nameless}
    if learners := [_name_member(m) for m in members if m.get("is_learner") or m.get("isLearner")]:
        reduced["learners"] = learners
    return reduced


def _name_member(member: Mapping[str, Any]) -> str:
    # An ID has up to 20 digits, which would push the other members off a narrow screen.
    return str(member.get("name") or f"member-{str(member.get('member_id'))[:6]}")[:100]


def _read_url(member: Mapping[str, Any], key: str) -> str:
    urls = member.get(key)
    return str(urls[0])[:200] if isinstance(urls, list) and urls else ""


def reduce_health(body: Any) -> dict[str, bool]:
    """Reduce `/health` to `{member name: bool}`."""
    rows = [_require_mapping(m) for m in _require_list(body)]
    return {str(m.get("name")): bool(m.get("health")) for m in rows if m.get("name")}


def reduce_leader(body: Any) -> dict[str, Any] | None:
    """Reduce an unforwarded `/leader` response to `{name}`, or None if it is empty."""
    return None if body is None else {"name": _require_mapping(body).get("name")}


def reduce_etcd(body: Any) -> dict[str, Any]:
    """Reduce `/v3/maintenance/status` to `{leader, term, applied}`. etcd encodes the numbers as strings."""
    response = _require_mapping(body)
    status = {"leader": str(response.get("leader", "")), "term": parse_int(response.get("raftTerm")) or 0}
    if applied_index := parse_int(response.get("raftAppliedIndex")):
        status["applied"] = applied_index
    return status


def reduce_count(body: Any) -> int:
    """Reduce `/regions/check/...` to its region count."""
    return parse_int(_require_mapping(body).get("count")) or 0


def reduce_regions(body: Any) -> dict[str, Any]:
    """Reduce `/stats/region` to `{count, leaders: {store ID: n}}`. `leaders` is None if PD omits it."""
    response = _require_mapping(body)
    leaders = response.get("store_leader_count")
    return {"count": response.get("count"), "leaders": None if leaders is None else dict(_require_mapping(leaders))}


def reduce_operators(body: Any) -> list[str]:
    """Reduce `/operators` to a list of PD's operator descriptions."""
    return [str(x)[:500] for x in _require_list(body or [])[:200]]


def reduce_config(body: Any) -> dict[str, Any]:
    """Reduce a `/config/...` response to its top-level scalar values."""
    return {k: v for k, v in _require_mapping(body).items() if isinstance(v, (str, int, float, bool))}


def reduce_election(body: Any) -> dict[str, float]:
    """Reduce `/config` to `{tick_s, election_s, lease_s}`, or to an empty dict if any of them is missing."""
    config = _require_mapping(body)
    tick, election, lease = (config.get(key) for key in ("tick-interval", "election-interval", "lease"))
    if tick is None or election is None or lease is None:
        return {}
    seconds = {
        "tick_s": parse_go_duration(str(tick)),
        "election_s": parse_go_duration(str(election)),
        "lease_s": parse_decimal(str(lease)),
    }
    if not all(map(is_in_counter_range, seconds.values())):
        raise ResponseError("an election setting is out of range")
    return seconds


def reduce_schedule(body: Any) -> dict[str, Any]:
    """Reduce `/config/schedule` to its scalar values and its store limits.

    The limits have the form `{store ID: {add-peer, remove-peer}}`, in operations per minute.
    """
    limits = _require_mapping(_require_mapping(body).get("store-limit") or {})
    rates = {str(k): reduce_config(v) for k, v in limits.items()}
    return {**reduce_config(body), **({"store-limit": rates} if rates else {})}


def build_temporary_limits_query() -> dict[str, str]:
    """Return the etcd range request for PD's temporary (TTL) settings, which `/config` does not show."""
    first, beyond = (base64.b64encode(key).decode() for key in (_TTL_PREFIX, _TTL_PREFIX[:-1] + b"0"))
    return {"key": first, "range_end": beyond}


def reduce_temporary_limits(body: Any) -> dict[str, float]:
    """Reduce the etcd response for temporary settings to `{name: value}`, keeping only numeric values."""
    limits = {}
    for row in _require_list(_require_mapping(body).get("kvs") or [])[:MAX_TEMPORARY_LIMITS]:
        try:
            key = base64.b64decode(str(_require_mapping(row).get("key"))).removeprefix(_TTL_PREFIX).decode()
            limits[key.removeprefix("schedule.")] = parse_decimal(base64.b64decode(str(row.get("value"))).decode())
        except ValueError:
            continue  # a boolean or other non-numeric value
    return limits


def build_sql_servers_query() -> dict[str, str]:
    """Return the etcd range request for the registered TiDB servers."""
    first, beyond = (base64.b64encode(key).decode() for key in (SQL_PREFIX, SQL_PREFIX[:-1] + b"0"))
    return {"key": first, "range_end": beyond}


def reduce_sql_servers(body: Any) -> list[dict[str, Any]]:
    """Reduce the etcd response for TiDB servers to `[{addr, status_addr, alive}]`.

    The `ADDRESS/info` key is permanent, while `ADDRESS/ttl` has a lease and shows that the server is alive.
    """
    values = {}
    for row in map(_require_mapping, _require_list(_require_mapping(body).get("kvs") or [])[: 2 * caps.MAX_STORES]):
        key = base64.b64decode(str(row.get("key"))).removeprefix(SQL_PREFIX).decode(errors="replace")
        values[key] = base64.b64decode(str(row.get("value", "")))
    servers = []
    for key, value in values.items():
        if (address := _SQL_ADDRESS.fullmatch(key)) and (port := _STATUS_PORT.search(value)):
            status = f"{address[2]}:{int(port[1])}"
            is_alive = f"{address[1]}/ttl" in values
            servers.append({"addr": address[1], "status_addr": status, "alive": is_alive})
    return servers


def reduce_rules(body: Any) -> dict[str, Any]:
    """Reduce `/config/rules` to `{replicas}`, the number of replicas required for every region.

    Rules that are limited to a key range, to learners or by label constraints are not counted.
    """
    rules = [_require_mapping(rule) for rule in _require_list(body or [])]
    everywhere = [r for r in rules if not (r.get("start_key") or r.get("end_key") or r.get("label_constraints"))]
    return {"replicas": sum(parse_int(r.get("count")) or 0 for r in everywhere if r.get("role") != "learner")}


def reduce_slow_stores(body: Any) -> dict[str, Any]:
    """Reduce the slow store scheduler's config to `{stores}`, the IDs of the stores evicted as slow.

    `stores` is None for PD before 8.5.5, which never lists them. Such versions are recognized by the missing `batch`
    key.
    """
    config = read_mapping(body)
    lists = (read_list(config.get(key)) for key in ("evict-stores", "evicted-network-slow-stores"))
    stores = [store for listed in lists for store in listed[: caps.MAX_STORES] if isinstance(store, int)]
    return {"stores": stores if stores or "batch" in config else None}


def reduce_evict_leader_config(body: Any) -> dict[str, Any]:
    """Reduce the evict-leader scheduler's config to `{stores}`, the IDs of the evicted stores."""
    store_ids = (parse_int(store) for store in _require_mapping(_require_mapping(body).get("store-id-ranges") or {}))
    return {"stores": sorted(store for store in store_ids if store is not None)}


def reduce_schedulers(body: Any) -> dict[str, Any]:
    """Reduce `/schedulers` to `{active}`."""
    return {"active": [str(x) for x in _require_list(body or [])[:100]]}


def reduce_flow(response: Any) -> dict[int, float]:
    """Reduce `/hotspot/stores` to requests per second by store ID, or bytes per second if PD counts no requests.

    Any other response gives an empty dict. Before bootstrap, PD responds with a panic message (docs/facts/tikv.md 1.2).
    """
    flows = response if isinstance(response, Mapping) else {}
    for unit in ("query", "bytes"):
        rates: dict[int, float] = {}
        for kind in ("read", "write"):
            given = flows.get(f"{unit}-{kind}-rate")
            if isinstance(given, Mapping):
                for store, rate in given.items():
                    if str(store).isdecimal() and isinstance(rate, (int, float)) and is_in_counter_range(rate):
                        rates[int(store)] = rates.get(int(store), 0.0) + rate
        if any(rates.values()):
            return rates
    return {}


def reduce_labels(response: Any) -> dict[int, dict[str, str]]:
    """Reduce `/stores` to each store's labels, by store ID. Any other response gives an empty dict."""
    rows = response.get("stores") if isinstance(response, Mapping) else None
    labels_by_store: dict[int, dict[str, str]] = {}
    if isinstance(rows, list):
        for row in rows[: caps.MAX_STORES]:
            store = row.get("store") if isinstance(row, Mapping) else None
            if isinstance(store, Mapping) and isinstance(store.get("id"), int):
                labels_by_store[store["id"]] = {
                    str(x.get("key"))[:100]: str(x.get("value"))[:100] for x in _read_labels(store)[:50]
                }
    return labels_by_store
