"""Assigns servers to zones and hosts. Selectors, detection and `cluster test` all use this one assignment.

A zone is identified by its label path: with `location-labels = [dc, zone, host]`, the zones `z1` of two data centers
are different zones, named `east/z1` and `west/z1`. A zone whose label is unique keeps that label as its name.

`sites.py` covers the other levels of the store label hierarchy.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple, Protocol

from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role, natural_sort_key
from console.util.structs import replace

from .domains import PATH_SEPARATOR, ZONE_LABELS, Domain, DomainType, LabelPairs, normalize_domain_name
from .failure_domains import list_hierarchies
from .placement import Placement


class LocatedInstance(Protocol):
    """An instance with the location that its platform reports. An unknown host or zone is an empty string."""

    @property
    def service(self) -> str:
        """The component name."""

    @property
    def role(self) -> Role:
        """The detected role."""

    @property
    def host(self) -> str:
        """The machine or Kubernetes node."""

    @property
    def zone(self) -> str:
        """The zone of the node."""

    @property
    def labels(self) -> Mapping[str, str]:
        """The container or pod labels."""

    @property
    def site_labels(self) -> LabelPairs:
        """The location labels on the container or in the TiUP topology."""


class _ZonePath(NamedTuple):
    zone: str
    parents: LabelPairs = ()  # widest first; a server may have only some of them


def apply_hierarchy(cluster: Cluster, placement: Placement) -> Cluster:
    """Return the cluster with the label hierarchy that was just read from PD, which polling may not have seen yet."""
    for hierarchy in list_hierarchies(placement):
        if any(label in ZONE_LABELS for label in hierarchy):
            replication = {**cluster.config.get("replicate", {}), "location-labels": ",".join(hierarchy)}
            return replace(cluster, config={**cluster.config, "replicate": replication})
    return cluster


def map_locations(domain_type: DomainType, instances: Iterable[LocatedInstance], cluster: Cluster) -> dict[str, str]:
    """Map each component to its host or zone, omitting those whose location is unknown.

    The zone comes from the platform, then the store's label in PD, then the container or pod label. PD members and TiDB
    servers often have none of these, so they inherit the zone of their host if all labeled servers on it agree. The
    host also decides for a server whose labels fit several zones.
    """
    instances = list(instances)
    if domain_type is DomainType.HOST:
        return {instance.service: instance.host for instance in instances if instance.host}
    zones = _assign_zones(instances, cluster)
    return {instance.service: zones[instance.service] for instance in instances if instance.service in zones}


def list_unlocated(domain: str, instances: Collection[LocatedInstance], cluster: Cluster) -> tuple[str, ...]:
    """Return the servers that may be in a domain such as `zone:b`, because their host or zone is unknown."""
    locations = map_locations(DomainType(domain.partition(":")[0]), instances, cluster)
    return tuple(each.service for each in instances if each.role in SERVER_ROLES and each.service not in locations)


def map_zones(cluster: Cluster) -> dict[str, str]:
    """Map components to zones, including the stores that only PD reports."""
    return _assign_zones(list(cluster.instances.values()), cluster)


def map_platform_zones(cluster: Cluster) -> dict[str, str]:
    """Map components to the zones that the platform reports, spelled as it does unless they need a full path."""
    zones = map_zones(cluster)
    return {
        name: zones[name] if PATH_SEPARATOR in zones[name] else instance.zone
        for name, instance in cluster.instances.items()
        if instance.zone and name in zones
    }


def _assign_zones(instances: Sequence[LocatedInstance], cluster: Cluster) -> dict[str, str]:
    paths = _read_paths(instances, cluster)
    names_by_path = _name_paths(set(paths.values()))
    candidates = {server: names_by_path[path] for server, path in paths.items()}
    zones = {server: min(names) for server, names in candidates.items() if len(names) == 1}

    zones_by_host = dict[str, set[str]]()
    for instance in instances:
        if instance.host and instance.service in zones:
            zones_by_host.setdefault(instance.host, set()).add(zones[instance.service])

    for instance in instances:
        host_zones = zones_by_host.get(instance.host, set())
        fitting_zones = host_zones & candidates.get(instance.service, host_zones)
        if len(fitting_zones) == 1:
            zones[instance.service] = min(fitting_zones)
    return zones


def _read_paths(instances: Sequence[LocatedInstance], cluster: Cluster) -> dict[str, _ZonePath]:
    """Return the zone path of each server that has a zone label of its own."""
    location_labels = str(cluster.config.get("replicate", {}).get("location-labels", ""))
    hierarchy = [label.strip() for label in location_labels.lower().split(",")]
    paths = {}
    for name, store in cluster.stores.items():
        if store.pd is not None and store.pd.zone:
            paths[name] = _build_path(store.pd.zone, store.pd.site_labels, hierarchy)

    for instance in instances:
        store_path = paths.get(instance.service)
        zone = instance.zone or ("" if store_path else instance.labels.get("zone", ""))
        if zone:
            path = _build_path(zone, instance.site_labels, hierarchy)
            if store_path is None or not _is_part_of(path, store_path):
                paths[instance.service] = path
    return paths


def _build_path(zone: str, site_labels: LabelPairs, hierarchy: Sequence[str]) -> _ZonePath:
    labels = dict(site_labels)
    zone_label = next((label for label in ZONE_LABELS if label in labels), None)
    parent_labels = hierarchy[: hierarchy.index(zone_label)] if zone_label in hierarchy else ()
    parents = tuple((label, labels[label].lower()) for label in parent_labels if label in labels)
    return _ZonePath(normalize_domain_name(DomainType.ZONE, zone), parents)


def _is_part_of(path: _ZonePath, other: _ZonePath) -> bool:
    return path.zone == other.zone and set(path.parents) <= set(other.parents)


def _name_paths(paths: Collection[_ZonePath]) -> dict[_ZonePath, set[str]]:
    """Map each path to the names of the zones that it may refer to. Only a path that lacks a parent has several."""
    full_paths_by_zone = dict[str, list[_ZonePath]]()
    for path in sorted(paths, key=lambda each: len(each.parents), reverse=True):
        full_paths = full_paths_by_zone.setdefault(path.zone, [])
        if not any(_is_part_of(path, each) for each in full_paths):
            full_paths.append(path)

    names_by_path = {}
    for path in paths:
        full_paths = full_paths_by_zone[path.zone]
        if len(full_paths) == 1:
            names_by_path[path] = {path.zone}
        else:
            names_by_path[path] = {_format_path(each) for each in full_paths if _is_part_of(path, each)}
    return names_by_path


def _format_path(path: _ZonePath) -> str:
    parent_names = [value for _, value in path.parents]
    return PATH_SEPARATOR.join([*parent_names, path.zone])


def list_domains(cluster: Cluster) -> list[Domain]:
    """Return the zones, then the hosts. A level with only one value is omitted, because it is the whole cluster."""
    servers = [each for each in cluster.instances.values() if each.role in SERVER_ROLES and each.state != "removed"]
    domains = []
    for domain_type in DomainType:
        servers_by_name = dict[str, set[str]]()
        for server, name in map_locations(domain_type, servers, cluster).items():
            servers_by_name.setdefault(name, set()).add(server)
        if len(servers_by_name) < 2:
            continue
        for name in sorted(servers_by_name, key=natural_sort_key):
            domains.append(Domain(domain_type, name, frozenset(servers_by_name[name])))
    return domains
