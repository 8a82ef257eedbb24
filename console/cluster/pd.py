"""Folds PD API responses into the cluster: stores, members, health, regions and configuration."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from itertools import islice
from typing import Any

from console.boundary import caps
from console.boundary.shapes import read_list, read_mapping
from console.model.cluster import Cluster, Member, PdRegion, PdStore, RegionChange, RegionList, Regions, Store
from console.model.component import Role
from console.model.health.component_health import is_stranger
from console.model.health.health_problems import LEAVING_STATES, is_leaving
from console.model.observation import HttpResponse, Observation, Reach
from console.tikv.address import AddressBook, find_component_at, name_by_address, replace_shared_names
from console.tikv.pd_responses import find_superseded
from console.util.finite_number import parse_int
from console.util.structs import replace

from .servers import add_answer

MAX_COMPARED_AGE_S = 12.0  # changes relative to an older list cannot be timestamped


def fold_region_list(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `region-list` observation: `{count, regions: [...]}`. On failure, keep the previous list."""
    before = cluster.region_list
    data = read_mapping(obs.data)
    body = read_mapping(data.get("body"))
    rows = body.get("regions")
    if not isinstance(rows, list):
        return replace(cluster, region_list=replace(before, error=str(data.get("msg") or "no list")[:200]))
    is_recent = before.at is not None and obs.t - before.at <= MAX_COMPARED_AGE_S
    known_regions = {region.id: region for region in before.regions} if is_recent else {}
    read = {r.id: r for row in rows[: caps.MAX_LISTED_REGIONS] if (r := _read_region(read_mapping(row))).id}
    regions = tuple(_add_change(known_regions.get(region.id), region, obs.t) for region in read.values())
    total = max(parse_int(body.get("count")) or 0, len(regions))
    return replace(cluster, region_list=RegionList(obs.t, total, regions, total <= caps.MAX_LISTED_REGIONS))


def _read_region(row: Mapping[str, Any]) -> PdRegion:
    return PdRegion(
        id=parse_int(row.get("id")) or 0,
        start=str(row.get("start", ""))[: caps.MAX_KEY_DIGITS],
        end=str(row.get("end", ""))[: caps.MAX_KEY_DIGITS],
        leader=parse_int(row.get("leader")),
        voters=_read_stores(row.get("voters")),
        learners=_read_stores(row.get("learners")),
        pending=_read_stores(row.get("pending")),
        down=_read_stores(row.get("down")),
        size_mb=parse_int(row.get("size_mb")) or 0,
        is_hot=row.get("hot") is True,
        operator=str(row.get("operator", ""))[:500],
    )


def _read_stores(value: Any) -> tuple[int, ...]:
    ids = map(parse_int, value[: caps.MAX_PEERS]) if isinstance(value, list) else ()
    return tuple(dict.fromkeys(store for store in ids if store))


def _add_change(old_region: PdRegion | None, region: PdRegion, t: float) -> PdRegion:
    """Attach the latest change to a region. Unchanged regions reuse the old object, so replay frames share it."""
    if old_region is None:
        return region
    had = {*old_region.voters, *old_region.learners}
    has = {*region.voters, *region.learners}
    change = old_region.change
    if region.leader != old_region.leader and region.leader is not None:
        change = RegionChange(t, of_leader=True, left=old_region.leader, reached=region.leader)
    elif had != has:
        change = RegionChange(
            t, of_leader=False, left=min(had - has, default=None), reached=min(has - had, default=None)
        )
    region = replace(region, change=change)
    return old_region if region == old_region else region


_HEARTBEAT_TOLERANCE_NS = 1_000_000_000
_LEADER_ENDPOINTS = ("stores", "members")  # served by the leader, whichever member gets the request
# PD learns about stores only from heartbeats, sent every 10s, and a new leader starts with data that is minutes old
# (docs/facts/tikv.md 0.8). Allow two intervals, because the first heartbeat may go to the old leader.
OLD_HEARTBEATS_S = 25.0
STALE_LEADER_S = 2.0  # responses may name the old leader this long after a change (measured: 0.4s)
CLOCK_TOLERANCE_S = 2.0  # the best precision that polling can achieve
CLOCK_JUMP_S = 12.5  # the initial estimate of PD's clock is off by at most one heartbeat interval
REGION_HEARTBEAT_S = 70.0  # the region heartbeat interval plus a delivery margin
KEPT_RESTARTS = 10
_LEADER_FAILURES = (Reach.SILENT, Reach.UNREACHABLE, Reach.ERROR)  # refusals and resets come from the member


def _read_int(value: Any) -> int | None:
    return value if isinstance(value, int) and not isinstance(value, bool) else None


def _read_text(value: Any) -> str | None:
    return value if isinstance(value, str) else None


def _get_member(cluster: Cluster, name: str) -> Member:
    return cluster.members.get(name) or Member(name)


def _add_member(cluster: Cluster, member: Member) -> Cluster:
    if member.name not in cluster.members and len(cluster.members) >= caps.MAX_MEMBERS:
        return cluster
    return replace(cluster, members={**cluster.members, member.name: member})


def fold_response(cluster: Cluster, obs: Observation, endpoint: str) -> tuple[Cluster, HttpResponse]:
    """Record a PD member's response on one endpoint. Return the updated cluster and the parsed response."""
    response = HttpResponse.parse(obs.data)
    member = _get_member(cluster, obs.src)
    if endpoint in _LEADER_ENDPOINTS:
        member = replace(member, error_code=response.status if response.reach is Reach.ERROR else None)
    return add_answer(_add_member(cluster, member), obs, endpoint, response), response


def is_pd_leader_known(cluster: Cluster) -> bool:
    """Return whether the latest responses served by the PD leader are current.

    Sparse recordings omit repeated responses and pending requests. In those, one member's last good response is stale
    if another member has since timed out or returned an error.
    """
    probes = [p for n in cluster.members for k in _LEADER_ENDPOINTS if (p := cluster.get_probes(n).get(k))]
    good = [p.at for p in probes if p.reach is Reach.OK]
    if not good or not cluster.sparse:
        return bool(good)
    loss_times = [p.down_since or p.at for p in probes if p.reach in _LEADER_FAILURES]
    return not loss_times or max(good) > max(loss_times)


def fold_stores(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `stores` observation, an unordered list of `{id, addr, state, last_heartbeat, ...}` rows."""
    was_leader_unknown = bool(cluster.members) and not is_pd_leader_known(cluster)
    cluster, response = fold_response(cluster, obs, "stores")
    if (
        response.reach is not Reach.OK
        or not isinstance(response.body, list)
        or not (response.body or was_leader_unknown)
    ):
        return cluster
    rows = [
        r for r in response.body[: caps.MAX_STORES] if isinstance(r, Mapping) and _read_int(r.get("id")) is not None
    ]
    # A heartbeat older than the known one means that a new leader is serving stale data.
    stores_by_id = _map_stores_by_id(cluster)
    ignores_older = cluster.pd_resumed is not None and obs.t - cluster.pd_resumed < OLD_HEARTBEATS_S
    if cluster.stores and (
        was_leader_unknown or (not ignores_older and any(_is_older_heartbeat(stores_by_id, row) for row in rows))
    ):
        cluster = replace(cluster, pd_resumed=obs.t)
        ignores_older = True
    cluster = replace(cluster, pd_clock=_estimate_clock_offset(cluster.pd_clock, obs.t, rows, stores_by_id))
    stores = dict(cluster.stores)
    superseded_ids = find_superseded(rows)
    for row, name in zip(rows, name_stores(cluster, rows), strict=True):
        if (before := stores_by_id.get(int(row["id"]))) is not None and before.name != name:
            stores = _rename_store(stores, int(row["id"]), name, cluster.probes)
        address = _read_text(row.get("addr")) or name
        store = stores.get(name) or Store(name)
        if ignores_older and store.pd is not None and _is_older_heartbeat(stores_by_id, row):
            continue  # the whole row is stale, because all its fields come from the heartbeat
        pd = _build_pd_store(store.pd, row, address, obs.t, cluster.pd_clock)
        stores[name] = replace(store, pd=replace(pd, is_destroyed=True) if pd.id in superseded_ids else pd)
    return _drop_departed(replace(cluster, stores=stores), rows)


def _drop_departed(cluster: Cluster, rows: Sequence[Mapping[str, Any]]) -> Cluster:
    """Remove stores that PD no longer lists, because PD omits tombstones.

    A store with a running instance is removed only if it was leaving. Partial store lists are ignored.
    """
    is_whole = len(rows) < caps.MAX_STORES and any(row.get("state") not in LEAVING_STATES for row in rows)
    listed_ids = {row["id"] for row in rows}
    pd_stores = {name: store.pd for name, store in cluster.stores.items() if store.pd is not None}
    unlisted_stores = {name: pd for name, pd in pd_stores.items() if pd.id not in listed_ids}
    if not is_whole or not (unlisted_stores or cluster.departed):
        return cluster
    running = {name for name, instance in cluster.instances.items() if instance.state == "running"}
    gone_names = {name for name, pd in unlisted_stores.items() if is_leaving(pd) or name not in running}
    departed_before = cluster.departed - pd_stores.keys()  # A new store may take the name.
    departed_names = gone_names | set(sorted(departed_before)[: caps.MAX_STORES])
    stores = {name: store for name, store in cluster.stores.items() if name not in gone_names}
    return replace(cluster, stores=stores, departed=frozenset(departed_names))


def name_stores(cluster: Cluster, rows: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return a unique component name for each store row. Stores are identified by ID.

    Uses the name of the instance at the store's address, then the previous name, then a name derived from the address.
    If names collide, as with two stores on one host, the full address is used. A store whose address was taken over by
    another store is named by its ID.
    """
    if not rows:
        return []
    places = AddressBook(c for c in cluster.instances.values() if c.role not in (Role.PD, Role.LOAD))
    before = {store_id: store.name for store_id, store in _map_stores_by_id(cluster).items()}
    addresses = [_read_text(row.get("addr")) or f"store-{row['id']}" for row in rows]
    superseded_rows = find_superseded(rows)
    id_names = [f"store-{row['id']}" for row in rows]
    names = []
    for row, address, id_name in zip(rows, addresses, id_names, strict=True):
        default_name = places.find_component(address) or before.get(int(row["id"])) or name_by_address(address)
        names.append(id_name if row["id"] in superseded_rows else default_name)
    return replace_shared_names(replace_shared_names(names, addresses), id_names)


def _map_stores_by_id(cluster: Cluster) -> dict[int, Store]:
    return {s.pd.id: s for s in cluster.stores.values() if s.pd is not None}


def _rename_store(
    stores: Mapping[str, Store], store_id: int, name: str, probed_names: Collection[str]
) -> dict[str, Store]:
    """Move a store's PD data to a new component name.

    The name changes when the store's instance is discovered, or when a second store appears on the same host.
    """
    renamed_stores = dict(stores)
    for other_name, store in stores.items():
        if other_name == name or store.pd is None or store.pd.id != store_id:
            continue
        without_pd = replace(store, pd=None)
        if without_pd == Store(other_name) and other_name not in probed_names:
            del renamed_stores[other_name]
        else:
            renamed_stores[other_name] = without_pd
        present = renamed_stores.get(name) or Store(name)
        if present.pd is None:
            renamed_stores[name] = replace(present, pd=store.pd)
    return renamed_stores


def _is_older_heartbeat(known_stores: Mapping[int, Store], row: Mapping[str, Any]) -> bool:
    beat = _read_int(row.get("last_heartbeat"))
    store = known_stores.get(int(row["id"]))
    before = store.pd.last_heartbeat_ns if store and store.pd else None
    return beat is not None and before is not None and before - beat > _HEARTBEAT_TOLERANCE_NS


def _estimate_clock_offset(
    bound_before: float | None, t: float, rows: list[Mapping[str, Any]], known_stores: Mapping[int, Store]
) -> float | None:
    """Estimate PD's wall clock minus the session clock.

    A heartbeat timestamp is never later than PD's current time, so the largest observed difference is a lower bound.
    Once every store has sent a heartbeat, it is accurate to one polling interval. Until then, heartbeat ages are
    underestimated.

    A heartbeat that is new since the last poll gives an upper bound. If the estimate exceeds that bound, PD's clock was
    set back, and the estimate is reset.
    """
    if bound_before is not None and bound_before > _find_max_clock_offset(rows, known_stores) + CLOCK_TOLERANCE_S:
        bound_before = None
    beats = [b for r in rows if (b := _read_int(r.get("last_heartbeat"))) is not None]
    if not beats:
        return bound_before
    bound = max(beats) / 1e9 - t
    return bound if bound_before is None else max(bound_before, bound)


def _find_max_clock_offset(rows: list[Mapping[str, Any]], known_stores: Mapping[int, Store]) -> float:
    """Return an upper bound for the PD clock offset, based on heartbeats received since the last poll."""
    max_offset = math.inf
    for row in rows:
        store = known_stores.get(int(row["id"]))
        beat = _read_int(row.get("last_heartbeat"))
        before = store.pd if store is not None else None
        if beat is not None and before is not None and before.last_heartbeat_ns and beat > before.last_heartbeat_ns:
            max_offset = min(max_offset, beat / 1e9 - before.at)
    return max_offset


def _build_pd_store(
    old_store: PdStore | None, row: Mapping[str, Any], address: str, t: float, clock: float | None
) -> PdStore:
    beat = _read_int(row.get("last_heartbeat"))
    state = _read_text(row.get("state"))
    is_same_state = old_store is not None and old_store.state == state
    start_s = _read_int(row.get("start"))
    restarts = old_store.restarted_at if old_store else ()
    if old_store is not None and old_store.start_s and (start_s or 0) > old_store.start_s:
        restarts = (*restarts, t)
    return PdStore(
        id=int(row["id"]),
        address=address,
        state=state,
        last_heartbeat_ns=beat,
        leaders=_read_int(row.get("leaders")),
        regions=_read_int(row.get("regions")),
        slow_score=_read_int(row.get("slow_score")),
        at=t,
        beat_at=_date_heartbeat(old_store, beat, clock),
        state_since=old_store.state_since if is_same_state and old_store else t,
        capacity=_read_size(row, "capacity"),
        available=_read_size(row, "available"),
        version=_read_text(row.get("version")),
        start_s=start_s,
        restarted_at=restarts[-KEPT_RESTARTS:],
        node_state=_read_int(row.get("node_state")),
        engine=_read_text(row.get("engine")) or "",
        network_scores=_read_network_scores(row.get("net_slow")),
        status_address=_read_text(row.get("status_addr")) or "",
        zone=_read_text(row.get("zone")) or "",
        is_destroyed=row.get("destroyed") is True,
        started_at=start_s - clock if start_s and clock is not None else None,
    )


def _date_heartbeat(old_store: PdStore | None, beat_ns: int | None, clock: float | None) -> float | None:
    """Convert a heartbeat time to the session clock.

    If PD's clock has jumped since, a known heartbeat keeps its time, and a new one gets the time of the previous poll.
    """
    if beat_ns is None or clock is None:
        return None
    beat_at = beat_ns / 1e9 - clock
    if old_store is None or old_store.beat_at is None or beat_ns < (old_store.last_heartbeat_ns or 0):
        return beat_at
    earliest = old_store.beat_at if beat_ns == old_store.last_heartbeat_ns else old_store.at
    return earliest if earliest - beat_at > CLOCK_JUMP_S else beat_at


def _read_network_scores(value: Any) -> dict[int, int]:
    mapping = value if isinstance(value, Mapping) else {}
    scores = {parse_int(peer): _read_int(score) for peer, score in islice(mapping.items(), caps.MAX_STORES)}
    return {peer: score for peer, score in scores.items() if peer is not None and score is not None}


def _read_size(row: Mapping[str, Any], name: str) -> str | None:
    """Return a disk size, or None if the capacity is 0, which means that the store has not reported it yet."""
    unknown = str(row.get("capacity")).lower() in ("0", "0b", "0ib")
    return None if unknown else _read_text(row.get(name))


def _set_leader(cluster: Cluster, t: float, name: str | None) -> Cluster:
    """Update the PD leader from a successful response. An empty name, as during an election, is ignored."""
    if not name or name == cluster.leader:
        return cluster
    if name == cluster.previous_leader and t - cluster.leader_since < STALE_LEADER_S:
        return cluster
    changed_at = t if cluster.leader is not None else cluster.leader_changed
    return replace(
        cluster, leader=name, leader_since=t, leader_changed=changed_at, previous_leader=cluster.leader, pd_clock=None
    )


def fold_members(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `members` observation: `{leader, etcd_leader, n, members}`. Unpolled members are tracked too."""
    cluster, response = fold_response(cluster, obs, "members")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    if isinstance(response.body.get("members"), Mapping):
        cluster = _update_members(cluster, response.body)
    leader = find_member_component(cluster, _read_text(response.body.get("leader")))
    etcd_leader = find_member_component(cluster, _read_text(response.body.get("etcd_leader")))
    member = replace(_get_member(cluster, obs.src), leader=leader, etcd_leader=etcd_leader)
    return _set_leader(_add_member(cluster, member), obs.t, leader)


def find_member_component(cluster: Cluster, name: str | None) -> str | None:
    """Return the component name for a PD member name."""
    return None if name is None else cluster.member_names.get(name, name)


def _update_members(cluster: Cluster, body: Mapping[str, Any]) -> Cluster:
    """Match PD's member list to the polled components and their instances."""
    client_urls = _read_member_urls(body.get("members"))
    peer_urls = _read_member_urls(body.get("unstarted"))
    names = _name_members(cluster, client_urls, peer_urls)
    # A member of the initial cluster has a name before it starts, but no client URL.
    unstarted = {names[name] for name, url in client_urls.items() if not url and names[name] not in cluster.probes}
    learner_names = map(str, read_list(body.get("learners"))[: caps.MAX_MEMBERS])
    named_cluster = replace(
        cluster,
        member_names=names,
        member_count=min(_read_int(body.get("n")) or len(names), caps.MAX_MEMBERS),
        unstarted_members=frozenset(unstarted | {names[name] for name in peer_urls}),
        learners=frozenset(names[name] for name in learner_names if name in names),
    )
    added_members = {c: Member(c) for c in names.values() if c not in cluster.members}
    # An unpolled member is known only from PD's list, so drop it when PD removes or renames it.
    former_names = {*cluster.member_names.values(), *names} - set(names.values()) - cluster.probes.keys()
    members = {
        n: m
        for n, m in {**cluster.members, **added_members}.items()
        if n not in former_names and not is_stranger(named_cluster, n)
    }
    strangers = cluster.members.keys() - members.keys()
    return replace(
        named_cluster, members=members, probes={n: p for n, p in cluster.probes.items() if n not in strangers}
    )


def _read_member_urls(value: Any) -> dict[str, str]:
    return {str(name): str(url) for name, url in islice(read_mapping(value).items(), caps.MAX_MEMBERS)}


def _name_members(cluster: Cluster, client_urls: Mapping[str, str], peer_urls: Mapping[str, str]) -> dict[str, str]:
    """Map PD member names to component names, using client URLs for started members and peer URLs for the rest."""
    instances = [c for c in cluster.instances.values() if c.role is Role.PD]
    names = {
        name: find_component_at(url, instances)
        or (name if name in cluster.instances else find_component_at(name, instances))
        or cluster.member_names.get(name, name)
        for name, url in client_urls.items()
    }
    for name, url in peer_urls.items():
        unclaimed = [c for c in instances if c.service not in names.values()]
        names[name] = find_component_at(url, unclaimed) or name
    return names


def fold_leader(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `leader` observation: the leader's name according to one member's local state, or null."""
    cluster, response = fold_response(cluster, obs, "leader")
    if response.reach is not Reach.OK or not _are_names_known(cluster):
        return cluster
    leader_name = _read_text(response.body.get("name")) if isinstance(response.body, Mapping) else None
    name = find_member_component(cluster, leader_name)
    cluster = _add_member(cluster, replace(_get_member(cluster, obs.src), leader=name))
    # A member that was just resumed still claims to be the leader, so accept a name only if all members agree.
    claims = {
        m.leader for m in cluster.members.values() if m.leader and cluster.get_probe(m.name, "leader").reach is Reach.OK
    }
    return _set_leader(cluster, obs.t, name) if len(claims) == 1 else cluster


def _are_names_known(cluster: Cluster) -> bool:
    """Return whether PD member names can be mapped to components, which requires PD's member list."""
    has_listed = (cluster.get_probe(name, "members").last_ok is not None for name in cluster.members)
    return not cluster.instances or any(has_listed)


def fold_etcd(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply an `etcd` observation: one member's `{leader, term, applied}`. A new term signals an election."""
    cluster, response = fold_response(cluster, obs, "etcd")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    member = _get_member(cluster, obs.src)
    term = _read_int(response.body.get("term"))
    if term is not None and term != member.term:
        member = replace(member, term=term)
    applied_index = _read_int(response.body.get("applied"))
    if applied_index != member.applied:
        member = replace(member, applied=applied_index, applied_at=obs.t)
    member = replace(member, has_etcd_leader=response.body.get("leader") not in (None, "", "0"))
    return _add_member(cluster, member)


def fold_health(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `health` observation: `{member name: bool}`, as reported by one member."""
    cluster, response = fold_response(cluster, obs, "health")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    healthy = {str(k): v for k, v in response.body.items() if isinstance(v, bool)}
    view = {find_member_component(cluster, k) or k: v for k, v in healthy.items()}
    member = _get_member(cluster, obs.src)
    since = {
        name: member.health_since.get(name, obs.t) if member.health.get(name) == ok else obs.t
        for name, ok in view.items()
    }
    return _add_member(cluster, replace(member, health=view, health_since=since))


def fold_ping(cluster: Cluster, obs: Observation) -> Cluster:
    """Record the result of a member's ping."""
    return fold_response(cluster, obs, "ping")[0]


def fold_check(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `check/<kind>` observation: the region count for one PD region check."""
    cluster, response = fold_response(cluster, obs, "check")
    count = _read_int(response.body)
    if response.reach is not Reach.OK or count is None:
        return cluster
    kind = obs.kind.split("/", 1)[1]
    regions = cluster.regions
    return replace(cluster, regions=replace(regions, counts={**regions.counts, kind: count}, at=obs.t))


def fold_region_stats(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `regions` observation: the cluster-wide `{count, leaders: {store ID: n}}`."""
    cluster, response = fold_response(cluster, obs, "regions")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    leaders = response.body.get("leaders")
    count_by_id = read_mapping(leaders)
    by_id = {s.pd.id: name for name, s in cluster.stores.items() if s.pd}
    leaders_by_store = {
        by_id[number]: count
        for store_id, count in count_by_id.items()
        if (number := parse_int(store_id)) in by_id and isinstance(count, int)
    }
    total = _read_int(response.body.get("count"))
    counts = [_read_int(count) or 0 for count in count_by_id.values()]
    # A new PD leader learns region leaders from region heartbeats, which idle regions send only once a minute.
    changes = (t for t in (cluster.pd_resumed, cluster.leader_changed) if t is not None)
    is_learning = obs.t - max(changes, default=-math.inf) < REGION_HEARTBEAT_S
    leaderless = max(0, (total or 0) - sum(counts)) if isinstance(leaders, Mapping) and not is_learning else 0
    regions: Regions = replace(cluster.regions, total=total, leaders=leaders_by_store, leaderless=leaderless, at=obs.t)
    return replace(cluster, regions=regions)


def fold_operators(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply an `operators` observation: the descriptions of PD's running operators."""
    cluster, response = fold_response(cluster, obs, "operators")
    if response.reach is not Reach.OK or not isinstance(response.body, list):
        return cluster
    running = tuple(str(x) for x in response.body[:200])
    since = cluster.operators_since if cluster.operators else obs.t
    return replace(cluster, operators=running, operators_since=since if running else None)


def fold_schedulers(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `schedulers` observation: `{active: [name], paused: [name]}`."""
    cluster, response = fold_response(cluster, obs, "schedulers")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    names = response.body.get("active")
    config = {**cluster.config, "paused": response.body.get("paused")}
    return replace(
        cluster,
        schedulers=tuple(sorted(str(x) for x in names)) if isinstance(names, list) else cluster.schedulers,
        config=config,
    )


def fold_config(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `config/<part>` observation: one section of PD's configuration."""
    cluster, response = fold_response(cluster, obs, "config")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    return replace(cluster, config={**cluster.config, obs.kind.split("/", 1)[1]: dict(response.body)})
