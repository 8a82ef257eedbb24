"""Reduces PD responses to the compact form stored in recordings.

The response formats are those of the PD v8.5.5 HTTP API v1 and the etcd gateway (docs/facts/tikv.md 1.3, 1.4).
"""

import base64
import re
from collections.abc import Mapping, Sequence
from typing import Any

from console.model.health.health_problems import LEAVING_STATES, TOMBSTONE_STATE
from console.model.servers.domains import read_zone_label, select_site_labels
from console.util.finite_number import is_in_counter_range, parse_decimal, parse_int
from console.util.go_duration import parse_go_duration
from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping

SQL_PREFIX = b"/topology/tidb/"
_SQL_ADDRESS = re.compile(r"(?P<address>(?P<host>[\w.:\[\]-]{1,200}):\d{1,5})/info", re.ASCII)
_STATUS_PORT = re.compile(rb'"status_port": ?(\d{1,5})\b')
_TTL_PREFIX = b"/config/ttl/"
MAX_TEMPORARY_LIMITS = 100
_MAX_STORE_LABELS = 50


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
    entries = _require_list(_require_mapping(body).get("stores") or [])
    if len(entries) > caps.MAX_STORES:
        raise ResponseError(f"{len(entries):,} stores; at most {caps.MAX_STORES:,} are supported")
    return [_reduce_store(_require_mapping(entry)) for entry in entries]


def _reduce_store(entry: Mapping[str, Any]) -> dict[str, Any]:
    store = _require_mapping(entry.get("store"))
    status = _require_mapping(entry.get("status") or {})
    row = {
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
    }
    if store.get("physically_destroyed"):
        row["destroyed"] = True
    return row


def _reduce_network_scores(value: Any) -> dict[str, int]:
    """Return a store's network slow scores by peer store ID, omitting healthy links."""
    entries = list(read_mapping(value).items())[: caps.MAX_STORES]
    scores = {str(peer): parse_int(score) for peer, score in entries}
    return {peer: score for peer, score in scores.items() if score is not None and score > 1}


def _read_zone(store: Mapping[str, Any]) -> dict[str, Any]:
    """Return the `zone` and `site_labels` fields of a store's row, omitting empty ones."""
    labels = {str(label.get("key")).lower(): label.get("value") for label in _read_labels(store)}
    fields = {"zone": read_zone_label(labels), "site_labels": dict(select_site_labels(labels))}
    return {name: value for name, value in fields.items() if value}


def _read_engine(store: Mapping[str, Any]) -> str | None:
    """Return a store's `engine` label, or None for TiKV. Variants such as `tiflash_compute` become `tiflash`."""
    engine = None
    for label in _read_labels(store):
        if str(label.get("key")).lower() == "engine":
            engine = label.get("value")
            break
    if not engine or engine == "tikv":
        return None
    return "tiflash" if str(engine).startswith("tiflash") else str(engine)[:40]


def _read_labels(store: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    return [label for label in read_list(store.get("labels")) if isinstance(label, Mapping)]


def find_superseded(rows: Sequence[Mapping[str, Any]]) -> set[int]:
    """Return the IDs of stores whose address was reused by another store, for example after a disk loss.

    If several stores share an address, one that is not being removed counts as current. Ties go to the latest
    heartbeat.
    """

    def rank(row: Mapping[str, Any]) -> tuple[bool, bool, int]:
        is_staying = row.get("state") not in (*LEAVING_STATES, TOMBSTONE_STATE)
        return not row.get("destroyed"), is_staying, parse_int(row.get("last_heartbeat")) or 0

    addressed_rows = [row for row in rows if isinstance(row.get("addr"), str) and isinstance(row.get("id"), int)]
    if len({row["addr"] for row in addressed_rows}) == len(addressed_rows):
        return set()
    current_by_address = {row["addr"]: row for row in sorted(addressed_rows, key=rank)}  # the highest rank wins
    return {row["id"] for row in addressed_rows if rank(row) < rank(current_by_address[row["addr"]])}


def reduce_members(body: Any) -> dict[str, Any]:
    """Reduce `/members` to `{leader, etcd_leader, n, members: {name: URL}}`; `leader` is `{}` during an election.

    A member that was added and never started has only an ID and a peer URL. Such members are listed in
    `unstarted: {member-ID: peer URL}`, and etcd learners in `learners: [name]`. Both keys are omitted if empty.
    """
    response = _require_mapping(body)
    entries = _require_list(response.get("members") or [])
    members = [_require_mapping(entry) for entry in entries[: caps.MAX_MEMBERS]]
    reduced = {
        "leader": _require_mapping(response.get("leader") or {}).get("name"),
        "etcd_leader": _require_mapping(response.get("etcd_leader") or {}).get("name"),
        "n": len(entries),
        "members": {_name_member(member): _read_url(member, "client_urls") for member in members if member.get("name")},
    }
    unstarted = [member for member in members if not member.get("name") and member.get("member_id")]
    if unstarted:
        reduced["unstarted"] = {_name_member(member): _read_url(member, "peer_urls") for member in unstarted}
    learners = [member for member in members if member.get("is_learner") or member.get("isLearner")]
    if learners:
        reduced["learners"] = [_name_member(member) for member in learners]
    return reduced


def _name_member(member: Mapping[str, Any]) -> str:
    # An ID has up to 20 digits, which would push the other members off a narrow screen.
    return str(member.get("name") or f"member-{str(member.get('member_id'))[:6]}")[:100]


def _read_url(member: Mapping[str, Any], key: str) -> str:
    urls = member.get(key)
    return str(urls[0])[:200] if isinstance(urls, list) and urls else ""


def reduce_health(body: Any) -> dict[str, bool]:
    """Reduce `/health` to `{member name: bool}`."""
    members = [_require_mapping(entry) for entry in _require_list(body)]
    return {str(member.get("name")): bool(member.get("health")) for member in members if member.get("name")}


def reduce_leader(body: Any) -> dict[str, Any] | None:
    """Reduce a member's own `/leader` response to `{name}`, or to None if the member knows no leader."""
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
    return [str(operator)[:500] for operator in _require_list(body or [])[:200]]


def reduce_config(body: Any) -> dict[str, Any]:
    """Reduce a `/config/...` response to its top-level scalar values."""
    return {k: v for k, v in _require_mapping(body).items() if isinstance(v, (str, int, float, bool))}


def reduce_election(body: Any) -> dict[str, float]:
    """Reduce `/config` to `{tick_s, election_s, lease_s}`, or to an empty dict if any of them is missing."""
    config = _require_mapping(body)
    tick = config.get("tick-interval", config.get("TickInterval"))  # PD 8.1 and earlier use the Go field names.
    election = config.get("election-interval", config.get("ElectionInterval"))
    lease = config.get("lease")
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
    reduced = reduce_config(body)
    if limits:
        reduced["store-limit"] = {str(store_id): reduce_config(rates) for store_id, rates in limits.items()}
    return reduced


def _build_prefix_query(prefix: bytes) -> dict[str, str]:
    """Return the etcd range request for all keys under a prefix that ends with a slash."""
    range_end = prefix.removesuffix(b"/") + b"0"  # "0" follows "/" in ASCII
    return {"key": base64.b64encode(prefix).decode(), "range_end": base64.b64encode(range_end).decode()}


def build_temporary_limits_query() -> dict[str, str]:
    """Return the etcd range request for PD's temporary (TTL) settings, which `/config` does not show."""
    return _build_prefix_query(_TTL_PREFIX)


def reduce_temporary_limits(body: Any) -> dict[str, float]:
    """Reduce the etcd response for temporary settings to `{name: value}`, keeping only numeric values."""
    limits = {}
    rows = _require_list(_require_mapping(body).get("kvs") or [])
    for row in rows[:MAX_TEMPORARY_LIMITS]:
        try:
            key = base64.b64decode(str(_require_mapping(row).get("key"))).removeprefix(_TTL_PREFIX).decode()
            value = base64.b64decode(str(row.get("value"))).decode()
            limits[key.removeprefix("schedule.")] = parse_decimal(value)
        except ValueError:
            continue  # a boolean or other non-numeric value
    return limits


def build_sql_servers_query() -> dict[str, str]:
    """Return the etcd range request for the registered TiDB servers."""
    return _build_prefix_query(SQL_PREFIX)


def reduce_sql_servers(body: Any) -> list[dict[str, Any]]:
    """Reduce the etcd response for TiDB servers to `[{addr, status_addr, alive}]`.

    The `ADDRESS/info` key is permanent, while `ADDRESS/ttl` has a lease and shows that the server is alive.
    """
    values = {}
    rows = _require_list(_require_mapping(body).get("kvs") or [])
    for row in map(_require_mapping, rows[: 2 * caps.MAX_STORES]):  # two keys per server
        key = base64.b64decode(str(row.get("key"))).removeprefix(SQL_PREFIX).decode(errors="replace")
        values[key] = base64.b64decode(str(row.get("value", "")))

    servers = []
    for key, value in values.items():
        if (key_match := _SQL_ADDRESS.fullmatch(key)) and (port_match := _STATUS_PORT.search(value)):
            address = key_match["address"]
            status_address = f"{key_match['host']}:{int(port_match[1])}"
            is_alive = f"{address}/ttl" in values
            servers.append({"addr": address, "status_addr": status_address, "alive": is_alive})
    return servers


def read_sql_addresses(body: Any) -> list[str]:
    """Return the addresses of the TiDB servers that hold a lease, or nothing if the response is malformed."""
    return list(read_sql_status_ports(body))


def read_sql_status_ports(body: Any) -> dict[str, int]:
    """Map each address from `read_sql_addresses` to its server's status port."""
    try:
        servers = [row for row in reduce_sql_servers(body) if row["alive"]]
    except ValueError:
        return {}
    return {row["addr"]: int(row["status_addr"].rpartition(":")[2]) for row in servers}


def reduce_rules(body: Any) -> dict[str, Any]:
    """Reduce `/config/rules` to `{replicas}`, the number of replicas required for every region.

    Rules that are limited to a key range, to learners or by label constraints are not counted.
    """
    rules = [_require_mapping(rule) for rule in _require_list(body or [])]
    replicas = 0
    for rule in rules:
        is_restricted = rule.get("start_key") or rule.get("end_key") or rule.get("label_constraints")
        if not is_restricted and rule.get("role") != "learner":
            replicas += parse_int(rule.get("count")) or 0
    return {"replicas": replicas}


def reduce_slow_stores(body: Any) -> dict[str, Any]:
    """Reduce the slow store scheduler's config to `{stores}`, the IDs of the stores evicted as slow.

    `stores` is None for PD before 8.5.5, which never lists them. Such versions are recognized by the missing `batch`
    key.
    """
    config = read_mapping(body)
    stores = []
    for key in ("evict-stores", "evicted-network-slow-stores"):
        stores += [store for store in read_list(config.get(key))[: caps.MAX_STORES] if isinstance(store, int)]
    if not stores and "batch" not in config:
        return {"stores": None}
    return {"stores": stores}


def reduce_evict_leader_config(body: Any) -> dict[str, Any]:
    """Reduce the evict-leader scheduler's config to `{stores}`, the IDs of the evicted stores."""
    ranges_by_store = _require_mapping(_require_mapping(body).get("store-id-ranges") or {})
    store_ids = [parse_int(store) for store in ranges_by_store]
    return {"stores": sorted(store for store in store_ids if store is not None)}


def reduce_schedulers(body: Any) -> dict[str, Any]:
    """Reduce `/schedulers` to `{active}`."""
    return {"active": [str(name) for name in _require_list(body or [])[:100]]}


def reduce_flow(response: Any) -> dict[int, float]:
    """Reduce `/hotspot/stores` to requests per second by store ID, or bytes per second if PD counts no requests.

    Any other response gives an empty dict. Before bootstrap, PD responds with a panic message (docs/facts/tikv.md 1.2).
    """
    flows = read_mapping(response)
    for unit in ("query", "bytes"):
        rates: dict[int, float] = {}
        for kind in ("read", "write"):
            for store, rate in read_mapping(flows.get(f"{unit}-{kind}-rate")).items():
                if str(store).isdecimal() and isinstance(rate, (int, float)) and is_in_counter_range(rate):
                    rates[int(store)] = rates.get(int(store), 0.0) + rate
        if any(rates.values()):
            return rates
    return {}


def reduce_labels(response: Any) -> dict[int, dict[str, str]]:
    """Reduce `/stores` to each store's labels, by store ID. Any other response gives an empty dict."""
    rows = read_list(read_mapping(response).get("stores"))
    labels_by_store: dict[int, dict[str, str]] = {}
    for row in rows[: caps.MAX_STORES]:
        store = read_mapping(read_mapping(row).get("store"))
        if isinstance(store.get("id"), int):
            labels = _read_labels(store)[:_MAX_STORE_LABELS]
            labels_by_store[store["id"]] = {
                str(label.get("key"))[:100]: str(label.get("value"))[:100] for label in labels
            }
    return labels_by_store
