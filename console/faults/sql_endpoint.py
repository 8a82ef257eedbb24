"""Resolves the endpoint that SQL clients use to connect to a cluster."""

from __future__ import annotations

from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES
from console.settings import SqlSettings
from console.tikv.address import get_host

from .lab import Lab


async def find_sql_address(lab: Lab | None, settings: SqlSettings) -> str:
    """Return `host:port` from `--sql` or the config file, else a scratch lab's own endpoint, else an empty string.

    Raises PlatformError.
    """
    if settings.address or lab is None:
        return settings.address
    scratch = await lab.find_scratch()
    return "" if scratch is None else scratch.sql_endpoint


def list_servers_beside(address: str, cluster: Cluster) -> frozenset[str]:
    """Return the servers on the host whose own address the endpoint uses. Names are compared, not resolved."""
    endpoint_host = get_host(address)
    servers = [each for each in cluster.instances.values() if each.host and each.role in SERVER_ROLES]
    hosts = {each.host for each in servers if endpoint_host in (each.host, *map(get_host, each.addresses))}
    return frozenset(each.service for each in servers if address and each.host in hosts)
