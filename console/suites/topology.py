"""Lists and summarizes the servers that a test runs on."""

from collections import Counter
from collections.abc import Sequence

from msgspec import Struct

from console.experiments.runs.evidence import read_versions
from console.experiments.runs.harness import RunHarness
from console.model.component import SERVER_ROLES, natural_sort_key
from console.model.servers.domains import DomainType
from console.model.servers.locations import map_locations
from console.util.formatting import pluralize

_PRODUCT_BY_ROLE = {
    "pd": "PD",
    "store": "TiKV",
    "tidb": "TiDB",
    "tiflash": "TiFlash",
    "ticdc": "TiCDC",
    "tiproxy": "TiProxy",
}


class ServerRow(Struct, frozen=True):
    name: str
    role: str
    zone: str
    host: str
    version: str


async def list_servers(harness: RunHarness) -> list[ServerRow]:
    """Return every server with its location and version."""
    cluster = harness.session.cluster
    servers = [each for each in cluster.instances.values() if each.role in SERVER_ROLES]
    servers.sort(key=lambda each: (SERVER_ROLES.index(each.role), natural_sort_key(each.service)))
    zones = map_locations(DomainType.ZONE, servers, cluster)
    versions = await read_versions(harness.actor.lab)
    return [
        ServerRow(each.service, each.role.value, zones.get(each.service, ""), each.host, versions.get(each.service, ""))
        for each in servers
    ]


def list_topology_settings(servers: Sequence[ServerRow]) -> dict[str, str]:
    """Return the number, versions and zones of each role's servers, for `Tested.settings`."""
    settings = {"host.count": str(len({server.host for server in servers}))} if servers else {}
    for role in dict.fromkeys(server.role for server in servers):
        members = [server for server in servers if server.role == role]
        settings[f"{role}.count"] = str(len(members))
        if all(server.version for server in members):
            settings[f"{role}.version"] = ", ".join(sorted({server.version for server in members}))
        if all(server.zone for server in members):
            settings[f"{role}.zones"] = ", ".join(sorted(server.zone for server in members))
    return settings


def name_product(role: str) -> str:
    """Return the product name for a role, such as `TiKV` for `store`."""
    return _PRODUCT_BY_ROLE.get(role, role)


def summarize_topology(servers: Sequence[ServerRow]) -> str:
    """Return text such as `3 PD 8.5.7, 6 TiKV 8.5.0, 2 TiDB 8.5.1; 3 zones`."""
    counts = Counter((server.role, server.version) for server in servers)
    parts = [", ".join(f"{count} {name_product(role)} {version}".strip() for (role, version), count in counts.items())]
    for noun, names in (("zone", {each.zone for each in servers}), ("host", {each.host for each in servers})):
        if names - {""}:
            parts.append(pluralize(len(names - {""}), noun))
    return "; ".join(parts)
