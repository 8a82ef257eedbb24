"""Determines which instances belong to the cluster, by comparing the platform's list with PD's."""

from functools import lru_cache

from console.model.cluster import Cluster
from console.model.component import PLAIN_ROLES, Role, natural_sort_key
from console.model.servers.state import PdStore

from .health_problems import is_tombstone


def has_votes(store: PdStore | None) -> bool:
    """Return whether a store's replicas count toward quorum. TiFlash replicas are learners and do not vote."""
    return store is None or not (is_tombstone(store) or store.engine == "tiflash")


def is_in_other_cluster(cluster: Cluster, name: str) -> bool:
    """Return whether an instance looks like a store or PD member but is not registered with PD.

    Examples are a plain etcd, or a server of another cluster on the same host. This can be determined only if every
    server that PD lists matches a known instance.
    """
    instance = cluster.instances.get(name)
    if instance is None or instance.role not in (Role.STORE, Role.PD):
        return False
    if instance.role is Role.PD:
        listed_names = set(cluster.member_names.values())
        if len(listed_names) != cluster.member_count:
            return False
        listed_names -= cluster.unstarted_members - cluster.instances.keys()
    elif name in cluster.stores and cluster.stores[name].pd is not None:
        return False
    else:
        listed_names = {listed for listed, store in cluster.stores.items() if store.pd is not None}
    if name in listed_names or not listed_names <= cluster.instances.keys():
        return False
    return any(cluster.instances[listed].state != "removed" for listed in listed_names)  # or else the list is stale


def is_leftover(cluster: Cluster, name: str) -> bool:
    """Return whether an instance is unregistered and stopped, such as one left by `docker run ... --version`."""
    instance = cluster.instances.get(name)
    return (
        instance is not None and instance.state in ("created", "exited", "dead") and is_in_other_cluster(cluster, name)
    )


def list_components(cluster: Cluster, role: Role, *, voters: bool = True) -> list[str]:
    """List a role's component names in natural order, combining platform, PD and probe data.

    Tombstones are excluded. If `voters` is true, non-voting stores are also excluded.
    """
    names = {name for name, instance in cluster.instances.items() if instance.role is role}
    if role is Role.STORE:
        names |= cluster.stores.keys() - set(list_plain_servers(cluster))  # PD lists TiFlash as a store
        for name, store in cluster.stores.items():
            if is_tombstone(store.pd) or (voters and not has_votes(store.pd)):
                names.discard(name)
        for name, instance in cluster.instances.items():
            if instance.state != "running" and is_leftover(cluster, name):
                names.discard(name)
    elif role is Role.PD:
        names = {name for name in names | set(cluster.members) if not is_in_other_cluster(cluster, name)}
    elif role is Role.TIDB:
        names |= {name for name, server in cluster.sql_servers.items() if server.address and not server.is_scaled_in}
    return list(_sort_names(frozenset(names)))


def list_plain_servers(cluster: Cluster) -> list[str]:
    """List the servers other than PD members and stores, such as TiDB and TiFlash."""
    names = []
    for role in PLAIN_ROLES:
        names += list_components(cluster, role)
    return names


@lru_cache(maxsize=8)
def _sort_names(names: frozenset[str]) -> tuple[str, ...]:
    return tuple(sorted(names, key=natural_sort_key))
