"""Determines whether losing a set of servers breaks quorum. Used by the guard, `spof` and the health level.

This module does no I/O. Build the voting groups once, then query any set of servers. Non-voting servers, such as TiDB,
TiFlash and etcd learners, are ignored::

    quorums = build_quorums(cluster, placement, peers)
    for loss in quorums.find_losses({"pd0", "pd1", "tikv0", "tidb0"}):
        print(loss.describe("zone a"))  # zone a holds 2 of 3 PD members

PD members are counted as etcd counts them: every listed member except learners, even one that never started. Regions
are evaluated using their actual voters if all regions were read, and otherwise using the worst placement that the rules
allow.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Set
from typing import Protocol

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.component import VOTING_ROLES, Role, format_names, natural_sort_key
from console.model.servers.placement import PlacedStore, Placement, RegionPeers, VoterLayout
from console.util.structs import replace

from .component_health import Condition, evaluate_component, may_be_firewalled
from .membership import has_votes, is_in_other_cluster, list_components
from .worst_placement import AllowedPlacements

# Reasons why a voter is unavailable, phrased to follow "is" or "are".
_DOWN = "already down"
_UNREACHABLE = "unreachable from this host"
_LEAVING = "leaving the cluster"
_LAGGING = "not up to date"
_UNSTARTED = "listed but never started"
_UNKNOWN = "in an unknown state"


class Server(Protocol):
    """A server's current state according to the platform, which can be newer than the `Cluster` snapshot."""

    @property
    def service(self) -> str:
        """The component name."""

    @property
    def role(self) -> Role:
        """The role that the platform detected."""

    @property
    def running(self) -> bool:
        """Whether its process exists."""

    @property
    def paused(self) -> bool:
        """Whether its process is paused."""


class RegionOwner(Struct, frozen=True):
    """A region's table and placement rules, as far as they are known."""

    rules: tuple[str, ...] = ()
    table_id: int | None = None
    table: str | None = None

    def describe(self, region: str) -> str:
        """Return text such as `region 7 (table shop.orders, rule pd/east)`."""
        details = []
        if self.table_id is not None:
            details.append(f"table {self.table}" if self.table else f"table ID {self.table_id}")
        if len(self.rules) == 1:
            details.append(f"rule {self.rules[0]}")
        elif self.rules:
            groups = sorted({name.partition("/")[0] for name in self.rules})
            details.append(f"rule group {format_names(groups)}")
        return f"{region} ({', '.join(details)})" if details else region


class QuorumLoss(Struct, frozen=True):
    """A voting group that loses quorum if the queried servers fail."""

    role: Role
    subject: str  # "PD", "region 7", or "a region" if derived from placement rules
    voter_count: int
    tolerance: int  # the number of voters that the group can lose
    held_count: int  # votes held by the queried servers
    holders: tuple[str, ...]  # the queried servers that vote, or may vote, in the group
    unavailable: Mapping[str, str]  # the group's other unavailable voters, with the reason
    is_worst_case: bool  # the rules allow this placement; it was not observed
    is_data_only: bool  # the counts exclude witnesses, which cannot serve without a full replica
    owner: RegionOwner = RegionOwner()

    def describe(self, what: str) -> str:
        """Return the reason as one clause about `what`, such as `zone a holds 2 of 3 PD members`."""
        verb = "may hold" if self.is_worst_case else "holds"
        reason = f"{what} {verb} {self.describe_votes()}"
        return "; ".join((reason, *self.describe_unavailable()))

    def describe_votes(self) -> str:
        """Return the lost votes, such as `2 of 3 voters of region 7`."""
        if self.role is not Role.STORE:
            return f"{self.held_count} of {self.voter_count} {self.role.plural}"
        noun = "full replicas" if self.is_data_only else "voters"
        return f"{self.held_count} of {self.voter_count} {noun} of {self.subject}"

    def describe_unavailable(self) -> list[str]:
        """Return one clause for each reason why other voters are unavailable, such as `tikv0 is already down`."""
        clauses = []
        for reason in sorted(set(self.unavailable.values())):
            names = [name for name, own_reason in self.unavailable.items() if own_reason == reason]
            verb = "is" if len(names) == 1 else "are"
            clauses.append(f"{format_names(names)} {verb} {reason}")
        return clauses


class _Group(Struct, frozen=True):
    """A Raft group: PD's etcd, one region, or any region that a set of placement rules applies to."""

    role: Role
    subject: str
    servers: frozenset[str]  # its voters, or all stores that its rules allow
    voter_count: int
    unavailable: Mapping[str, str] = frozendict()  # in this group only
    allowed: AllowedPlacements | None = None  # set if the group is derived from placement rules
    is_data_only: bool = False  # witnesses are left out, and one remaining full replica is enough
    owner: RegionOwner = RegionOwner()

    @property
    def tolerance(self) -> int:
        return self.voter_count - 1 if self.is_data_only else count_tolerated_losses(self.voter_count)

    def count_votes_on(self, servers: Set[str]) -> int:
        return len(self.servers & servers) if self.allowed is None else self.allowed.count_voters_on(servers)


class _Roster(Struct, frozen=True):
    """The voting servers of one role.

    `unidentified` holds the instances whose address PD does not list. `unmatched` holds the servers that PD lists but
    the console cannot locate. An unidentified instance could be any unmatched server, so losing it counts as losing one
    of them.
    """

    voters: frozenset[str]
    unavailable: Mapping[str, str]
    unidentified: frozenset[str]
    unmatched: frozenset[str]


class Quorums:
    """The voting groups of a cluster at one moment. Use `build_quorums` to create one.

    Attributes:
        doubt: Why a region may lose quorum although `find_losses` finds none; empty if the answer is complete.
    """

    def __init__(self, groups: Iterable[_Group], rosters: Mapping[Role, _Roster], doubt: str = "") -> None:
        self.doubt = doubt
        self._rosters = rosters
        self._groups = list(groups)
        self._groups_by_server: dict[str, list[int]] = {}
        for index, group in enumerate(self._groups):
            roster = rosters[group.role]
            aliases = roster.unidentified if group.servers & roster.unmatched else ()
            for server in group.servers.union(aliases):
                self._groups_by_server.setdefault(server, []).append(index)

    def find_losses(self, servers: Collection[str]) -> list[QuorumLoss]:
        """Return the worst quorum loss of each role if all these servers fail together, PD first.

        Voters that are already unavailable count as lost. A group in which none of the servers votes is never
        reported, even if it has already lost quorum.
        """
        lost = frozenset(servers)
        worst: dict[Role, QuorumLoss] = {}
        group_indexes: set[int] = set()
        for server in lost:
            group_indexes.update(self._groups_by_server.get(server, ()))
        for index in sorted(group_indexes):
            loss = self._find_loss(self._groups[index], lost)
            if loss is None:
                continue
            if loss.role not in worst or _rank(loss) > _rank(worst[loss.role]):
                worst[loss.role] = loss
        return list(worst.values())

    def list_voters(self, role: Role) -> list[str]:
        """Return the servers of a role that vote or can hold voters, whether they are available or not."""
        return _sort(self._rosters[role].voters)

    def list_available(self, role: Role) -> list[str]:
        """Return the available voting servers of a role."""
        roster = self._rosters[role]
        return _sort(roster.voters - roster.unavailable.keys())

    def count_remaining(self, role: Role, servers: Collection[str]) -> int:
        """Return how many voting servers of a role are available without these servers."""
        roster = self._rosters[role]
        lost = roster.unavailable.keys() | set(servers)
        return max(0, len(roster.voters - lost) - len(roster.unidentified & lost))

    def _find_loss(self, group: _Group, servers: frozenset[str]) -> QuorumLoss | None:
        roster = self._rosters[group.role]
        unavailable = {**group.unavailable, **roster.unavailable}
        if _count_votes(group, roster, servers | unavailable.keys()) <= group.tolerance:
            return None
        relevant = group.servers | roster.unidentified
        other_unavailable = (relevant - servers) & unavailable.keys()
        return QuorumLoss(
            role=group.role,
            subject=group.owner.describe(group.subject),
            voter_count=group.voter_count,
            tolerance=group.tolerance,
            held_count=_count_votes(group, roster, servers),
            holders=tuple(_sort(relevant & servers)),
            unavailable={name: unavailable[name] for name in _sort(other_unavailable)},
            is_worst_case=group.allowed is not None,
            is_data_only=group.is_data_only,
            owner=group.owner,
        )


def count_tolerated_losses(voter_count: int) -> int:
    """Return how many voters a Raft group can lose. Four voters tolerate one loss, like three."""
    return (voter_count - 1) // 2


def build_quorums(
    cluster: Cluster, placement: Placement, peers: RegionPeers | None = None, servers: Sequence[Server] = ()
) -> Quorums:
    """Build the current voting groups. Unhealthy and leaving servers count as unavailable.

    Args:
        peers: The regions read from PD. If the list is incomplete, the other regions are derived from the placement
            rules.
        servers: The platform's current server list, if available.
    """
    peers = peers or RegionPeers()
    rosters = {role: _build_roster(cluster, role, placement, servers) for role in VOTING_ROLES}
    groups = [_build_member_group(role, roster) for role, roster in rosters.items() if role is not Role.STORE]
    groups += _build_region_groups(peers, placement)
    if peers.is_complete:
        return Quorums(groups, rosters)

    roster = rosters[Role.STORE]
    known_stores = {name: placement.stores.get(name, PlacedStore()) for name in roster.voters}
    stores = {name: store for name, store in known_stores.items() if store.is_up or not store.is_empty}
    for layout in placement.layouts:
        groups += _build_rule_groups(layout, placement, stores, is_spread=_is_settled(layout, stores))
    return Quorums(groups, rosters, placement.doubt or peers.unread)


def build_planned_quorums(placement: Placement) -> Quorums:
    """Return the region groups that the rules allow once all stores are healthy and PD has finished scheduling.

    PD can move replicas to any such placement at any time, so this finds weaknesses that no region has yet.
    """
    stores = {name: store for name, store in placement.stores.items() if not store.is_leaving}
    groups: list[_Group] = []
    for layout in placement.layouts:
        groups += _build_rule_groups(layout, placement, stores, is_spread=True)
    roster = _Roster(frozenset(stores), unavailable=frozendict(), unidentified=frozenset(), unmatched=frozenset())
    return Quorums(groups, {Role.STORE: roster}, placement.doubt)


def keeps_pd_quorum(cluster: Cluster, lost: Set[str]) -> bool:
    """Return whether PD has quorum if exactly these servers are lost. True while no member is known."""
    roster = _build_roster(cluster, Role.PD, Placement(), ())
    group = _build_member_group(Role.PD, roster)
    return not roster.voters or _count_votes(group, roster, lost) <= group.tolerance


def _count_votes(group: _Group, roster: _Roster, servers: Set[str]) -> int:
    """Return how many of the group's votes these servers hold.

    An unidentified server is assumed to be one of the group's unmatched voters (see `_Roster`).
    """
    votes = group.count_votes_on(servers)
    if unidentified := roster.unidentified & servers:
        uncounted_voters = (group.servers & roster.unmatched) - servers
        votes += min(len(unidentified), len(uncounted_voters))
    return min(votes, group.voter_count)


def _rank(loss: QuorumLoss) -> tuple[bool, float]:
    """Rank observed losses above worst-case ones, and then by the share of votes lost."""
    return not loss.is_worst_case, loss.held_count / loss.voter_count


def _sort(names: Iterable[str]) -> list[str]:
    return sorted(names, key=natural_sort_key)


def _build_roster(cluster: Cluster, role: Role, placement: Placement, servers: Sequence[Server]) -> _Roster:
    """Match a role's voters to the servers that the console can see, and find those that are unavailable."""
    own_servers = [server for server in servers if server.role is role]
    possible_voters = {*list_components(cluster, role), *(server.service for server in own_servers)}
    possible_voters = {name for name in possible_voters if _may_vote(cluster, name)}
    voters = _list_registered(cluster, role, placement) or possible_voters

    # A server is located if the platform lists it or the console probes it.
    located = {server.service for server in own_servers} | cluster.instances.keys() | cluster.probes.keys()
    unmatched = voters - located
    unidentified = (possible_voters & located) - voters if unmatched else set()

    unavailable = {server.service: _DOWN for server in own_servers if not server.running or server.paused}
    for name in voters | unidentified:
        if reason := _explain_unavailable(cluster, name, role, is_located=name in located):
            is_known_down = reason == _UNREACHABLE and name in unavailable
            unavailable[name] = _DOWN if is_known_down else reason
        elif name in placement.stores and not placement.stores[name].is_up and name not in cluster.stores:
            # For observed stores the health evaluation decides, because it ignores a new PD leader's stale states.
            unavailable[name] = _LEAVING if placement.stores[name].is_leaving else _DOWN
    return _Roster(frozenset(voters), unavailable, frozenset(unidentified), frozenset(unmatched))


def _may_vote(cluster: Cluster, name: str) -> bool:
    if name in cluster.learners or is_in_other_cluster(cluster, name):
        return False
    return name not in cluster.stores or has_votes(cluster.stores[name].pd)


def _list_registered(cluster: Cluster, role: Role, placement: Placement) -> set[str]:
    """Return the voting servers according to PD; empty if PD has not listed them."""
    if role is Role.STORE:
        return set(placement.stores)
    if role is not Role.PD:
        return set()
    members = set(cluster.member_names.values())
    # Older recordings count the members that have no name, but do not list them.
    unnamed = {f"unnamed-member-{number}" for number in range(len(members) + 1, cluster.member_count + 1)}
    return (members | unnamed) - cluster.learners


def _explain_unavailable(cluster: Cluster, name: str, role: Role, *, is_located: bool) -> str:
    if name in cluster.unstarted_members:
        return _UNSTARTED
    health = evaluate_component(cluster, name, role)
    if may_be_firewalled(cluster, health):
        return ""  # Until PD confirms it, `list_unconfirmed` has it.
    if health.doubt is not None:
        return _UNREACHABLE
    if health.failing:
        return _DOWN
    if health.condition is Condition.LEAVING:
        return _LEAVING
    if role is Role.PD and health.condition is Condition.UNKNOWN and not is_located:
        return _UNKNOWN
    return ""


def _build_member_group(role: Role, roster: _Roster) -> _Group:
    return _Group(role, role.name, roster.voters, len(roster.voters))


def _build_region_groups(peers: RegionPeers, placement: Placement) -> Iterator[_Group]:
    """Yield a voting group for each region, skipping regions with the same peers as an earlier one."""
    seen = set()
    for region in peers.regions:
        key = (region.voters, region.lagging, region.witnesses)
        if key in seen or not region.voters:
            continue
        seen.add(key)
        unavailable = dict.fromkeys(region.lagging, _LAGGING)
        if placement.stores:
            unavailable.update({store: _DOWN for store in region.voters if store not in placement.stores})
        table = peers.table_names.get(region.table_id) if region.table_id else None
        owner = RegionOwner(placement.find_range(region.start).voter_rule_names, region.table_id, table)
        group = _Group(Role.STORE, f"region {region.id}", region.voters, len(region.voters), unavailable, owner=owner)
        yield group
        if not region.witnesses:
            continue
        full_replicas = region.voters - region.witnesses
        if full_replicas:
            yield replace(group, servers=full_replicas, voter_count=len(full_replicas), is_data_only=True)


def _build_rule_groups(
    layout: VoterLayout, placement: Placement, stores: Mapping[str, PlacedStore], *, is_spread: bool
) -> list[_Group]:
    owner = RegionOwner(next((each.voter_rule_names for each in placement.ranges if each.layout == layout), ()))

    def build_group(rules: VoterLayout, *, is_data_only: bool) -> _Group:
        allowed = AllowedPlacements(rules, stores, is_spread=is_spread)
        return _Group(
            Role.STORE,
            "a region",
            allowed.stores,
            allowed.voter_count,
            allowed=allowed,
            is_data_only=is_data_only,
            owner=owner,
        )

    groups = [build_group(layout, is_data_only=False)]
    if any(rule.is_witness for rule in layout):
        groups.append(build_group(tuple(rule for rule in layout if not rule.is_witness), is_data_only=True))
    return groups


def _is_settled(layout: VoterLayout, stores: Mapping[str, PlacedStore]) -> bool:
    """Return whether PD can be assumed to have spread the voters by their location labels.

    Returns False if any eligible store is not Up, is still empty, or lacks a location label.
    """
    for rule in layout:
        for name, store in stores.items():
            if name in rule.excluded:
                continue
            if not store.is_up or store.is_empty:
                return False
            if not all(store.labels.get(label) for label in rule.location_labels):
                return False
    return True
