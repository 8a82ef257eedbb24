"""Assigns servers to zones and hosts. Selectors, detection and `cluster test` all use this one assignment.

`sites.py` covers the other levels of the store label hierarchy.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from .cluster import Cluster
from .component import SERVER_ROLES, Role, natural_sort_key
from .domains import Domain, DomainType, normalize_domain_name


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


def map_locations(domain_type: DomainType, instances: Iterable[LocatedInstance], cluster: Cluster) -> dict[str, str]:
    """Map each component to its host or zone, omitting those whose location is unknown.

    The zone comes from the platform, then the store's label in PD, then the container or pod label. PD members and TiDB
    servers often have none of these, so they inherit the zone of their host if all labeled servers on it agree.
    """
    instances = list(instances)
    if domain_type is DomainType.HOST:
        return {instance.service: instance.host for instance in instances if instance.host}

    zones = dict[str, str]()
    zones_by_host = dict[str, set[str]]()
    for instance in instances:
        if zone := _read_own_zone(instance, cluster):
            zones[instance.service] = zone
            zones_by_host.setdefault(instance.host, set()).add(zone)

    for instance in instances:
        host_zones = zones_by_host.get(instance.host, set())
        if instance.service not in zones and instance.host and len(host_zones) == 1:
            zones[instance.service] = min(host_zones)
    return zones


def map_zones(cluster: Cluster) -> dict[str, str]:
    """Map components to zones, using PD's store labels and any locations that the platform reports."""
    zones = {
        name: normalize_domain_name(DomainType.ZONE, store.pd.zone)
        for name, store in cluster.stores.items()
        if store.pd is not None and store.pd.zone
    }
    return zones | map_locations(DomainType.ZONE, cluster.instances.values(), cluster)


def _read_own_zone(instance: LocatedInstance, cluster: Cluster) -> str:
    zone = instance.zone
    store = cluster.stores.get(instance.service)
    if not zone and store is not None and store.pd is not None:
        zone = store.pd.zone
    return normalize_domain_name(DomainType.ZONE, zone or instance.labels.get("zone", ""))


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
