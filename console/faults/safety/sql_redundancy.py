"""Decides whether SQL clients can still connect after a group of servers is lost."""

from collections.abc import Collection

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.membership import list_components

_PRODUCT_BY_ROLE = {Role.TIDB: "TiDB", Role.TIPROXY: "TiProxy"}


def find_lost_sql_tier(servers: Collection[str], cluster: Cluster) -> str:
    """Return `TiDB` or `TiProxy` if these servers include all of its servers, or else an empty string."""
    for role, product in _PRODUCT_BY_ROLE.items():
        tier = set(list_components(cluster, role))
        if tier and tier.issubset(servers):
            return product
    return ""
