"""Finds single points of failure: servers and locations whose loss alone stops service. Performs no I/O."""

from collections.abc import Collection, Iterator, Sequence

from msgspec import Struct

from console.faults.safety.sites import list_site_levels
from console.faults.safety.sql_redundancy import find_lost_sql_tier
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, VOTING_ROLES, Role, format_names, natural_sort_key
from console.model.health.quorum import QuorumLoss, build_planned_quorums, build_quorums
from console.model.servers.domains import Domain, DomainType
from console.model.servers.failure_domains import list_failure_domains, list_location_labels
from console.model.servers.locations import apply_hierarchy, list_domains, map_locations, map_platform_zones
from console.model.servers.placement import Placement, RegionPeers
from console.tikv.address import get_host


class SinglePoint(Struct, frozen=True):
    """A server or a location whose loss alone makes a service unavailable."""

    what: str  # a component, a label such as `zone=a`, or a platform location such as `host:a`
    takes: str  # a description of the lost quorum
    remedy: str
    rules: tuple[str, ...] = ()  # The last three fields describe the region in `takes`. See `RegionOwner`.
    table_id: int | None = None
    table: str | None = None


class SinglePointSearch:
    """Searches one cluster snapshot for single points of failure.

    It reports losses that would break quorum now, which the guard also refuses. It also considers replica placements
    that the rules allow but no region uses yet, because PD can create them at any time.
    """

    def __init__(self, cluster: Cluster, placement: Placement, peers: RegionPeers) -> None:
        self._cluster = apply_hierarchy(cluster, placement)
        self._placement = placement
        self._current = build_quorums(cluster, placement, peers)
        self._planned = build_planned_quorums(placement)
        self._domains = list_failure_domains(placement)

    def find_points(self) -> list[SinglePoint]:
        """Return the single points of failure: servers, labeled locations, hosts and zones, then the SQL tier."""
        locations = list_domains(self._cluster)
        for level in list_site_levels(self._cluster, self._placement):
            locations += level
        points = [
            *self._find_server_points(),
            *self._find_label_points(),
            *self._find_location_points(locations),
            *self._find_sql_points(locations),
        ]
        return list(dict.fromkeys(points))

    def describe_gaps(self, sql_address: str = "") -> str:
        """Return why there may be more single points of failure, or an empty string."""
        gaps = [self._current.doubt or self._planned.doubt]
        for label in list_location_labels(self._placement):
            if names := [name for name, store in self._placement.stores.items() if not store.labels.get(label)]:
                gaps.append(f"no {label} label on {format_names(names)}")
        if servers := list_servers_beside(sql_address, self._cluster):
            gaps.append(f"the SQL endpoint {sql_address} depends on the host of {format_names(servers)}")
        return "; ".join(filter(None, gaps))

    def _find_losses(self, servers: Collection[str]) -> list[QuorumLoss]:
        losses = self._current.find_losses(servers)
        if any(loss.role is Role.STORE for loss in losses):
            return losses
        return losses + self._planned.find_losses(servers)

    def _find_server_points(self) -> Iterator[SinglePoint]:
        for role in VOTING_ROLES:
            for name in self._current.list_available(role):
                for loss in self._find_losses([name]):
                    redundancy = "use three voters per region" if role is Role.STORE else "run three or five members"
                    yield _build_point(name, loss, redundancy)

    def _find_label_points(self) -> Iterator[SinglePoint]:
        declared_labels = list_location_labels(self._placement)
        for domain in self._domains:
            if domain.label in declared_labels:
                remedy = f"spread the voters over at least three values of {domain.label}; check the placement rules"
            else:
                remedy = f"add {domain.label} to PD location-labels to spread replicas by it"
            for loss in self._find_losses(domain.stores):
                if len(domain.stores) > 1:  # A single store is reported by its own name.
                    yield _build_point(domain.name, loss, remedy)

    def _list_platform_locations(self, domain_type: DomainType) -> list[Domain]:
        """Return the hosts or zones that the platform reports. Unlike `list_domains`, this includes a sole location."""
        if domain_type is DomainType.HOST:
            place_by_server = map_locations(domain_type, self._cluster.instances.values(), self._cluster)
        else:
            place_by_server = map_platform_zones(self._cluster)
        servers_by_place: dict[str, set[str]] = {}
        for name, place in place_by_server.items():
            servers_by_place.setdefault(place, set()).add(name)
        places = sorted(servers_by_place, key=natural_sort_key)
        return [Domain(domain_type, place, frozenset(servers_by_place[place])) for place in places]

    def _find_location_points(self, inferred: Sequence[Domain]) -> Iterator[SinglePoint]:
        """Check the platform's hosts and zones, then the other locations, which are inferred from labels."""
        reported = self._list_platform_locations(DomainType.HOST) + self._list_platform_locations(DomainType.ZONE)
        labeled_groups = {domain.stores for domain in self._domains}
        for location in reported:
            yield from self._find_member_points(location, min_members=1)
            stores = location.servers.intersection(self._placement.stores)
            if len(stores) > 1 and stores not in labeled_groups:
                remedy = f"label the stores by {location.type} and add the label to PD location-labels"
                for loss in self._find_losses(stores):
                    yield _build_point(location.selector, loss, remedy)

        checked = {(location.type, location.servers) for location in reported}
        for location in inferred:
            if (location.type, location.servers) not in checked:
                yield from self._find_member_points(location, min_members=2)

    def _find_member_points(self, location: Domain, *, min_members: int) -> Iterator[SinglePoint]:
        for loss in self._current.find_losses(location.servers):
            if loss.role is not Role.STORE and len(loss.holders) >= min_members:
                yield _build_point(_name_location(location), loss, f"spread the members over three {location.type}s")

    def _find_sql_points(self, locations: Sequence[Domain]) -> Iterator[SinglePoint]:
        cluster = self._cluster
        groups = {name: frozenset([name]) for name in sorted(cluster.instances, key=natural_sort_key)}
        for location in locations:
            groups[_name_location(location)] = location.servers

        single_tiers = set()
        for what, servers in groups.items():
            product = find_lost_sql_tier(servers, cluster)
            if product and product not in single_tiers:
                yield SinglePoint(what, f"SQL: every {product} server", f"run {product} in at least two locations")
                if what in servers:  # Its locations need no entry of their own.
                    single_tiers.add(product)


def _name_location(location: Domain) -> str:
    return f"{location.label}={location.name}" if location.label else location.selector


def _build_point(what: str, loss: QuorumLoss, design_remedy: str) -> SinglePoint:
    """Build a `SinglePoint`. If quorum is at risk only because other voters are down, suggest restoring them."""
    votes = f"up to {loss.describe_votes()}" if loss.is_worst_case else loss.describe_votes()
    if loss.holders != (what,):
        votes += f" ({format_names(loss.holders)})"
    subject = "region" if loss.role is Role.STORE else loss.subject
    takes = "; ".join((f"{subject} quorum: {votes}", *loss.describe_unavailable()))
    remedy = design_remedy
    if loss.unavailable and loss.held_count <= loss.tolerance:
        remedy = f"restore or replace {format_names(loss.unavailable)}"
    return SinglePoint(what, takes, remedy, loss.owner.rules, loss.owner.table_id, loss.owner.table)


def list_servers_beside(address: str, cluster: Cluster) -> frozenset[str]:
    """Return the servers on the host whose own address the endpoint uses. Names are compared, not resolved."""
    endpoint_host = get_host(address)
    servers = [each for each in cluster.instances.values() if each.host and each.role in SERVER_ROLES]
    hosts = {each.host for each in servers if endpoint_host in (each.host, *map(get_host, each.addresses))}
    return frozenset(each.service for each in servers if address and each.host in hosts)
