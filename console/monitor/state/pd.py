"""Folds PD API responses into the cluster: members, health, regions and configuration.

A PD server has two names: its *member name* in PD's responses, and its *component name* in the console. The cluster is
keyed by component name, and `Cluster.member_names` translates. The store list is folded in `pd_stores.py`.
"""

import math
from collections.abc import Mapping
from itertools import islice
from typing import Any

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.membership import is_in_other_cluster
from console.model.observation import HttpResponse, Observation, Reach
from console.model.servers.regions import PdRegion, RegionChange, RegionList, Regions
from console.model.servers.state import Member
from console.tikv.address import find_component_at
from console.util.finite_number import parse_int
from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping
from console.util.structs import replace

from .probes import add_probe_response

MAX_COMPARED_AGE_S = 12.0  # changes relative to an older list cannot be timestamped
MAX_ERROR_LENGTH = 200
MAX_OPERATOR_LENGTH = 500
MAX_OPERATORS = 200


def fold_region_list(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `region-list` observation: `{count, regions: [...]}`. On failure, keep the previous list."""
    before = cluster.region_list
    data = read_mapping(obs.data)
    body = read_mapping(data.get("body"))
    rows = body.get("regions")
    if not isinstance(rows, list):
        error = str(data.get("msg") or "no list")[:MAX_ERROR_LENGTH]
        return replace(cluster, region_list=replace(before, error=error))

    known_regions = {}
    if before.at is not None and obs.t - before.at <= MAX_COMPARED_AGE_S:
        known_regions = {region.id: region for region in before.regions}

    listed_regions: dict[int, PdRegion] = {}
    for row in rows[: caps.MAX_LISTED_REGIONS]:
        region = _read_region(read_mapping(row))
        if region.id:
            listed_regions[region.id] = region

    regions = tuple(_add_change(known_regions.get(region.id), region, obs.t) for region in listed_regions.values())
    total = max(parse_int(body.get("count")) or 0, len(regions))
    return replace(cluster, region_list=RegionList(obs.t, total, regions, is_whole=total <= caps.MAX_LISTED_REGIONS))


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
        operator=str(row.get("operator", ""))[:MAX_OPERATOR_LENGTH],
    )


def _read_stores(value: Any) -> tuple[int, ...]:
    """Return the distinct, valid store IDs in a list, in order."""
    if not isinstance(value, list):
        return ()
    ids = map(parse_int, value[: caps.MAX_PEERS])
    return tuple(dict.fromkeys(store for store in ids if store))


def _add_change(old_region: PdRegion | None, region: PdRegion, t: float) -> PdRegion:
    """Return the region with its latest leader or replica change recorded.

    If nothing has changed, the old object is returned, so that the snapshots of a replay share it in memory.
    """
    if old_region is None:
        return region
    old_stores = {*old_region.voters, *old_region.learners}
    new_stores = {*region.voters, *region.learners}
    change = old_region.change
    if region.leader != old_region.leader and region.leader is not None:
        change = RegionChange(t, of_leader=True, left=old_region.leader, reached=region.leader)
    elif old_stores != new_stores:
        from_store = min(old_stores - new_stores, default=None)
        to_store = min(new_stores - old_stores, default=None)
        change = RegionChange(t, of_leader=False, left=from_store, reached=to_store)
    region = replace(region, change=change)
    return old_region if region == old_region else region


_LEADER_ENDPOINTS = ("stores", "members")  # served by the leader, whichever member gets the request
# PD learns about stores only from heartbeats, sent every 10s, and a new leader starts with data that is minutes old
# (docs/facts/tikv.md 0.8). Allow two intervals, because the first heartbeat may go to the old leader.
OLD_HEARTBEATS_S = 25.0
STALE_LEADER_S = 2.0  # responses may name the old leader this long after a change (measured: 0.4s)
REGION_HEARTBEAT_S = 70.0  # the region heartbeat interval plus a delivery margin
_LEADER_FAILURES = (Reach.SILENT, Reach.UNREACHABLE, Reach.ERROR)  # refusals and resets come from the member


def read_int(value: Any) -> int | None:
    """Return the value if it is a JSON integer, or else None. Unlike `parse_int`, this rejects strings."""
    return value if isinstance(value, int) and not isinstance(value, bool) else None


def read_text(value: Any) -> str | None:
    return value if isinstance(value, str) else None


def _get_member(cluster: Cluster, name: str) -> Member:
    return cluster.members.get(name) or Member(name)


def _put_member(cluster: Cluster, member: Member) -> Cluster:
    """Add or replace a member. New members beyond `caps.MAX_MEMBERS` are ignored."""
    if member.name not in cluster.members and len(cluster.members) >= caps.MAX_MEMBERS:
        return cluster
    return replace(cluster, members={**cluster.members, member.name: member})


def fold_response(cluster: Cluster, obs: Observation, endpoint: str) -> tuple[Cluster, HttpResponse]:
    """Record a PD member's response on one endpoint. Return the updated cluster and the parsed response."""
    response = HttpResponse.parse(obs.data)
    member = _get_member(cluster, obs.src)
    if endpoint in _LEADER_ENDPOINTS:
        member = replace(member, error_code=response.status if response.reach is Reach.ERROR else None)
    return add_probe_response(_put_member(cluster, member), obs, endpoint, response), response


def has_current_leader_response(cluster: Cluster) -> bool:
    """Return whether the console has an up-to-date response from the PD endpoints that the leader serves.

    A sparse recording omits repeated responses and pending requests. When one is replayed, a member's last successful
    response is therefore treated as stale if another member has since timed out or returned an error.
    """
    probes = []
    for name in cluster.members:
        for endpoint in _LEADER_ENDPOINTS:
            if probe := cluster.get_probes(name).get(endpoint):
                probes.append(probe)
    success_times = [probe.at for probe in probes if probe.reach is Reach.OK]
    if not success_times:
        return False
    if not cluster.sparse:
        return True
    failure_times = [probe.down_since or probe.at for probe in probes if probe.reach in _LEADER_FAILURES]
    return not failure_times or max(success_times) > max(failure_times)


def _set_leader(cluster: Cluster, t: float, name: str | None) -> Cluster:
    """Update the PD leader from a successful response. An empty name, as during an election, is ignored."""
    if not name or name == cluster.leader:
        return cluster
    if name == cluster.previous_leader and t - cluster.leader_since < STALE_LEADER_S:
        return cluster
    changed_at = t if cluster.leader is not None else cluster.leader_changed
    return replace(
        cluster,
        leader=name,
        leader_since=t,
        leader_changed=changed_at,
        previous_leader=cluster.leader,
        pd_clock_offset=None,
    )


def fold_members(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `members` observation: `{leader, etcd_leader, n, members}`. Unpolled members are tracked too."""
    cluster, response = fold_response(cluster, obs, "members")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    if isinstance(response.body.get("members"), Mapping):
        cluster = _update_members(cluster, response.body)
    leader = find_member_component(cluster, read_text(response.body.get("leader")))
    etcd_leader = find_member_component(cluster, read_text(response.body.get("etcd_leader")))
    member = replace(_get_member(cluster, obs.src), leader=leader, etcd_leader=etcd_leader)
    return _set_leader(_put_member(cluster, member), obs.t, leader)


def find_member_component(cluster: Cluster, member_name: str | None) -> str | None:
    """Return the component name for a PD member name."""
    return None if member_name is None else cluster.member_names.get(member_name, member_name)


def _update_members(cluster: Cluster, body: Mapping[str, Any]) -> Cluster:
    """Match PD's member list to the polled components and their instances.

    `body["members"]` maps member names to client URLs. `body["unstarted"]` holds the members that were added to etcd
    but never started, which have only a peer URL.
    """
    client_urls = _read_member_urls(body.get("members"))
    unstarted_peer_urls = _read_member_urls(body.get("unstarted"))
    component_by_member = _map_members_to_components(cluster, client_urls, unstarted_peer_urls)
    # An unpolled member is known only from PD's list, so it is obsolete once PD removes or renames it. It may have been
    # stored under either of its names.
    possible_names = {*cluster.member_names.values(), *component_by_member}
    obsolete_names = possible_names - set(component_by_member.values()) - cluster.probes.keys()

    unstarted = {component_by_member[member_name] for member_name in unstarted_peer_urls}
    for member_name, client_url in client_urls.items():
        component = component_by_member[member_name]
        # A member of the initial cluster has a name before it starts, but no client URL.
        if not client_url and component not in cluster.probes:
            unstarted.add(component)

    learner_names = map(str, read_list(body.get("learners"))[: caps.MAX_MEMBERS])
    cluster = replace(
        cluster,
        member_names=component_by_member,
        member_count=min(read_int(body.get("n")) or len(component_by_member), caps.MAX_MEMBERS),
        unstarted_members=frozenset(unstarted),
        learners=frozenset(component_by_member[name] for name in learner_names if name in component_by_member),
    )
    return _sync_members(cluster, obsolete_names)


def _sync_members(cluster: Cluster, obsolete_names: set[str]) -> Cluster:
    """Add the members that PD lists. Drop obsolete and unregistered ones, together with their probes."""
    added_members = {name: Member(name) for name in cluster.member_names.values() if name not in cluster.members}
    members = {}
    for name, member in {**cluster.members, **added_members}.items():
        is_dropped = name in obsolete_names or is_in_other_cluster(cluster, name)
        if not is_dropped:
            members[name] = member

    dropped_names = cluster.members.keys() - members.keys()
    probes = {name: by_endpoint for name, by_endpoint in cluster.probes.items() if name not in dropped_names}
    return replace(cluster, members=members, probes=probes)


def _read_member_urls(value: Any) -> dict[str, str]:
    return {str(name): str(url) for name, url in islice(read_mapping(value).items(), caps.MAX_MEMBERS)}


def _map_members_to_components(
    cluster: Cluster, client_urls: Mapping[str, str], peer_urls: Mapping[str, str]
) -> dict[str, str]:
    """Map PD member names to component names, using client URLs for started members and peer URLs for the rest."""
    instances = [instance for instance in cluster.instances.values() if instance.role is Role.PD]
    component_by_member = {}
    for member_name, url in client_urls.items():
        component = find_component_at(url, instances)
        if not component:
            component = member_name if member_name in cluster.instances else find_component_at(member_name, instances)
        component_by_member[member_name] = component or cluster.member_names.get(member_name, member_name)
    for member_name, url in peer_urls.items():
        unclaimed = [instance for instance in instances if instance.service not in component_by_member.values()]
        component_by_member[member_name] = find_component_at(url, unclaimed) or member_name
    return component_by_member


def fold_leader(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `leader` observation: the leader's name according to one member's local state, or null."""
    cluster, response = fold_response(cluster, obs, "leader")
    if response.reach is not Reach.OK or not _are_names_known(cluster):
        return cluster
    leader_name = read_text(response.body.get("name")) if isinstance(response.body, Mapping) else None
    name = find_member_component(cluster, leader_name)
    cluster = _put_member(cluster, replace(_get_member(cluster, obs.src), leader=name))
    # A member that was just resumed still claims to be the leader, so accept a name only if all members agree.
    claims = set()
    for member in cluster.members.values():
        if member.leader and cluster.get_probe(member.name, "leader").reach is Reach.OK:
            claims.add(member.leader)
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
    term = read_int(response.body.get("term"))
    if term is not None and term != member.term:
        member = replace(member, term=term)
    applied_index = read_int(response.body.get("applied"))
    if applied_index != member.applied:
        member = replace(member, applied=applied_index, applied_at=obs.t)
    member = replace(member, has_etcd_leader=response.body.get("leader") not in (None, "", "0"))
    return _put_member(cluster, member)


def fold_health(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `health` observation: `{member name: bool}`, as reported by one member."""
    cluster, response = fold_response(cluster, obs, "health")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    health = {}
    for member_name, is_healthy in response.body.items():
        if isinstance(is_healthy, bool):
            component = find_member_component(cluster, str(member_name)) or str(member_name)
            health[component] = is_healthy

    member = _get_member(cluster, obs.src)
    since = {}
    for name, is_healthy in health.items():
        is_unchanged = member.health.get(name) == is_healthy
        since[name] = member.health_since.get(name, obs.t) if is_unchanged else obs.t
    return _put_member(cluster, replace(member, health=health, health_since=since))


def fold_ping(cluster: Cluster, obs: Observation) -> Cluster:
    cluster, _ = fold_response(cluster, obs, "ping")
    return cluster


def fold_check(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `check/<kind>` observation: the region count for one PD region check."""
    cluster, response = fold_response(cluster, obs, "check")
    count = read_int(response.body)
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
    name_by_id = {store.pd.id: name for name, store in cluster.stores.items() if store.pd}
    leaders_by_store = {}
    for listed_id, count in count_by_id.items():
        store_id = parse_int(listed_id)
        if store_id in name_by_id and isinstance(count, int):
            leaders_by_store[name_by_id[store_id]] = count

    total = read_int(response.body.get("count"))
    counts = [read_int(count) or 0 for count in count_by_id.values()]
    # A new PD leader learns region leaders from region heartbeats, which idle regions send only once a minute.
    changes = (t for t in (cluster.pd_resumed, cluster.leader_changed) if t is not None)
    is_learning = obs.t - max(changes, default=-math.inf) < REGION_HEARTBEAT_S
    leaderless = 0
    if isinstance(leaders, Mapping) and not is_learning:
        leaderless = max(0, (total or 0) - sum(counts))

    regions: Regions = replace(cluster.regions, total=total, leaders=leaders_by_store, leaderless=leaderless, at=obs.t)
    return replace(cluster, regions=regions)


def fold_operators(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply an `operators` observation: the descriptions of PD's running operators."""
    cluster, response = fold_response(cluster, obs, "operators")
    if response.reach is not Reach.OK or not isinstance(response.body, list):
        return cluster
    running = tuple(str(operator) for operator in response.body[:MAX_OPERATORS])
    since = cluster.operators_since if cluster.operators else obs.t
    return replace(cluster, operators=running, operators_since=since if running else None)


def fold_schedulers(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `schedulers` observation: `{active: [name], paused: [name]}`."""
    cluster, response = fold_response(cluster, obs, "schedulers")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    names = response.body.get("active")
    schedulers = cluster.schedulers
    if isinstance(names, list):
        schedulers = tuple(sorted(map(str, names)))
    config = {**cluster.config, "paused": response.body.get("paused")}
    return replace(cluster, schedulers=schedulers, config=config)


def fold_config(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `config/<part>` observation: one section of PD's configuration."""
    cluster, response = fold_response(cluster, obs, "config")
    if response.reach is not Reach.OK or not isinstance(response.body, Mapping):
        return cluster
    section = obs.kind.split("/", 1)[1]
    return replace(cluster, config={**cluster.config, section: dict(response.body)})
