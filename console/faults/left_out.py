"""Finds the servers that a fault should affect, but that are out of the platform's reach.

PD defines the cluster. It can list servers that the platform has no instance for, such as those in another namespace,
in another Kubernetes cluster or on a host that is not in the inventory. PD microservices are out of reach on
every platform. These servers are named by their addresses.
"""

from collections.abc import Collection

from console.model.component import SERVER_ROLES, Role, natural_sort_key
from console.model.health.health_problems import TOMBSTONE_STATE
from console.model.platform import PlatformError
from console.model.servers.domains import DomainType, normalize_domain_name
from console.model.servers.locations import map_zones
from console.model.servers.state import PdStore
from console.tikv.address import AddressBook
from console.util.safe_output import clean_line

from .lab import Lab
from .safety.guard import GuardInput

_UNLISTED_SQL_SERVERS = "any TiDB server that PD failed to list"
_UNLISTED_MICROSERVICES = "any PD microservice that PD failed to list"


async def list_left_out(
    lab: Lab, guard_input: GuardInput, peer_roles: Collection[Role], site_servers: Collection[str]
) -> tuple[str, ...]:
    """Return the out-of-reach servers that may be in the targeted location, or that a partition would not cut off.

    PD does not report where its members, its microservices and the TiDB servers are, so they may be in any location.

    Args:
        peer_roles: The roles of the servers that the fault separates from its targets by address.
        site_servers: The servers in the location, if a label other than the zone or host defines it.
    """
    cluster = guard_input.cluster
    located_roles = {role for role in SERVER_ROLES if guard_input.domain and role in guard_input.fault.targets}
    roles = {*located_roles, *peer_roles}
    reachable = {each.service for each in guard_input.instances}
    names: list[str] = []
    if Role.PD in roles:
        names += set(cluster.member_names.values()) - cluster.unstarted_members - reachable
        names += [] if lab.is_embedded else await _list_microservices(lab)

    stores = {name: store.pd for name, store in cluster.stores.items() if name not in reachable and store.pd}
    elsewhere = _select_elsewhere(guard_input, stores, site_servers) if stores and located_roles else set()
    for name, store in stores.items():
        role = Role.TIFLASH if store.engine else Role.STORE
        if _may_be_running(store) and (role in peer_roles or (role in located_roles and name not in elsewhere)):
            names.append(store.address)

    if Role.TIDB in roles and not lab.is_embedded:
        names += await _list_sql_servers(lab, guard_input)
    return tuple(clean_line(name, 300) for name in sorted(names, key=natural_sort_key))


def _may_be_running(store: PdStore) -> bool:
    return not store.is_destroyed and store.state not in ("Down", TOMBSTONE_STATE)


def _select_elsewhere(guard_input: GuardInput, stores: Collection[str], site_servers: Collection[str]) -> set[str]:
    """Return the stores whose labels show that they are outside the targeted location."""
    cluster = guard_input.cluster
    targets = [each.service for each in guard_input.targets]
    labels = {name: store.labels for name, store in guard_input.placement.stores.items()}
    if site_servers:
        return {name for name in stores if labels.get(name) and name not in site_servers}

    zones = map_zones(cluster)
    target_zones = {zones[name] for name in targets if name in zones}
    for name in targets:  # The platform may have another name for the zone than PD has.
        if (store := cluster.stores.get(name)) and store.pd and store.pd.zone:
            target_zones.add(normalize_domain_name(DomainType.ZONE, store.pd.zone))
    elsewhere = {name for name in stores if target_zones and name in zones and zones[name] not in target_zones}

    domain_type, _, location = guard_input.domain.partition(":")
    if domain_type == DomainType.HOST:
        hosts = {name: each[DomainType.HOST] for name, each in labels.items() if each.get(DomainType.HOST)}
        target_hosts = {location, *(hosts[name] for name in targets if name in hosts)}
        elsewhere |= {name for name in stores if name in hosts and hosts[name] not in target_hosts}
    return elsewhere


async def _list_microservices(lab: Lab) -> list[str]:
    try:
        return await lab.pd_queries.list_microservices()
    except PlatformError:
        return [_UNLISTED_MICROSERVICES]


async def _list_sql_servers(lab: Lab, guard_input: GuardInput) -> list[str]:
    servers = [each for each in guard_input.instances if each.role is Role.TIDB]
    try:
        addresses = await lab.pd_queries.list_sql_addresses()
    except PlatformError:
        return [_UNLISTED_SQL_SERVERS] if servers else []
    book = AddressBook(servers)
    instance_by_address = {address: book.find_component(address) for address in addresses}
    unmatched = [address for address, name in instance_by_address.items() if name is None]
    # A server may advertise an address that its platform does not know.
    unclaimed = [each for each in servers if each.running and each.service not in instance_by_address.values()]
    return unmatched if len(unmatched) > len(unclaimed) else []
