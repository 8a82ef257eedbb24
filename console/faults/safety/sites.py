"""Groups all servers by the levels of PD's label hierarchy above the host, such as data centers and zones."""

from collections.abc import Collection, Iterable, Mapping, Sequence

from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.servers.domains import PATH_SEPARATOR, Domain, DomainType, normalize_domain_name
from console.model.servers.failure_domains import FailureDomain, list_failure_domains
from console.model.servers.locations import list_domains, map_locations
from console.model.servers.placement import Placement
from console.model.servers.state import Instance


def list_all_site_levels(cluster: Cluster, placement: Placement) -> list[list[Domain]]:
    """Return the sites of each level that has several, starting with the level whose names are preferred."""
    instances = [each for each in cluster.instances.values() if each.role in SERVER_ROLES and each.state != "removed"]
    locations_by_type = {each: map_locations(each, instances, cluster) for each in DomainType}
    sites_by_label = dict[str, list[Domain]]()
    for domain in list_failure_domains(placement):
        if domain.label != DomainType.HOST:
            sites_by_label.setdefault(domain.label, []).append(_build_site(domain, instances, locations_by_type))

    zones = [domain for domain in list_domains(cluster) if domain.type is DomainType.ZONE]
    if any(PATH_SEPARATOR in zone.name for zone in zones):  # Prefer `dc east` to `zone east/z1`.
        levels = [*sites_by_label.values(), zones]
    else:
        levels = [zones, *sites_by_label.values()]
    return [sites for sites in levels if len(sites) > 1]


def list_site_levels(cluster: Cluster, placement: Placement) -> list[list[Domain]]:
    """Return the sites of each level, widest level first. Levels that group the stores in the same way count once."""
    levels = dict[frozenset[frozenset[str]], list[Domain]]()
    for sites in list_all_site_levels(cluster, placement):
        levels.setdefault(_group_stores(sites, placement.stores), sites)

    def rank_level(groups: frozenset[frozenset[str]]) -> tuple[int, int]:
        return -sum(map(len, groups)), len(groups)  # A label that only some stores have is not a wider level.

    return [levels[groups] for groups in sorted(levels, key=rank_level)]


def _group_stores(sites: Iterable[Domain], stores: Collection[str]) -> frozenset[frozenset[str]]:
    return frozenset(filter(None, (site.servers.intersection(stores) for site in sites)))


def _build_site(
    domain: FailureDomain, instances: Sequence[Instance], locations_by_type: Mapping[DomainType, Mapping[str, str]]
) -> Domain:
    """Add to the stores of a location the servers that have its labels, or whose host or zone is entirely within it."""
    name = PATH_SEPARATOR.join(pair.partition("=")[2] for pair in domain.name.split(","))
    stores = {each.service for each in instances if each.role is Role.STORE}
    servers = set(domain.stores)
    for instance in instances:
        labels = {(key, value.lower()) for key, value in instance.site_labels}
        if instance.service not in stores and labels.issuperset(domain.path):
            servers.add(instance.service)
    for domain_type, locations in locations_by_type.items():
        inside = {normalize_domain_name(domain_type, name), *map(locations.get, domain.stores)}
        inside.difference_update(map(locations.get, stores - domain.stores))
        servers.update(server for server, location in locations.items() if location in inside)
    return Domain(DomainType.ZONE, name, frozenset(servers), domain.label)
