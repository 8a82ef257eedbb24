"""Collects the versions, configs and log tails of a lab's servers for run reports and archives."""

import asyncio
from collections.abc import Collection, Sequence

from console.faults.lab import Lab
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.reports.finding_archive import Evidence
from console.tikv.address import LOCAL_HEADERS, PD_API
from console.tikv.names import find_role
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

LOG_LINES = 2000
MAX_SERVERS = 24
READ_TIMEOUT_S = 20.0
_CONFIG_PATH_BY_ROLE = {Role.PD: f"{PD_API}/config", Role.STORE: "/config", Role.TIDB: "/config"}


async def read_versions(lab: Lab) -> dict[str, str]:
    """Map each store, PD member and TiDB server to its version. Empty if PD does not respond."""
    try:
        stores = await lab.pd_queries.list_stores()
        names = {name: component for component, name in (await lab.pd_queries.map_member_names()).items()}
        members = read_list(read_mapping((await lab.pd.request_any("GET", "/members")).body).get("members"))
    except PlatformError:
        return {}
    found = {names.get(str(m.get("name"))): m.get("binary_version") for m in map(read_mapping, members)}
    found |= {row["component"]: row["version"] for row in stores if row["state"] != "Tombstone"}
    found.update((await _read_sql_versions(lab)).items())
    versions = {
        clean_line(name, 100): clean_line(version, 100).removeprefix("v")
        for name, version in found.items()
        if name and version
    }
    return dict(sorted(versions.items()))


def map_roles(cluster: Cluster, servers: Collection[str]) -> dict[str, str]:
    """Map each server to its role, which its name does not always reveal."""
    return {name: find_role(cluster, name).value for name in servers}


async def _read_sql_versions(lab: Lab) -> dict[str, str]:
    """Return the versions of the TiDB servers that respond, parsed from strings like `8.0.11-TiDB-v8.5.0`."""
    try:
        instances = await lab.list_reachable()
    except PlatformError:
        return {}
    versions = {}
    for server in [each for each in instances if each.role is Role.TIDB and each.running][:MAX_SERVERS]:
        if url := lab.build_url(server, server.role.health_port):
            response = await lab.pd.request_member(server.service, url, "GET", "/status")
            versions[server.service] = str(read_mapping(response.body).get("version", "")).rpartition("TiDB-")[2]
    return versions


async def collect_evidence(lab: Lab, involved_components: Collection[str]) -> Evidence:
    """Collect configs and logs from up to `MAX_SERVERS` servers, starting with `involved_components`."""
    try:
        instances = [instance for instance in await lab.list_reachable() if instance.role in SERVER_ROLES]
    except PlatformError as error:
        return Evidence({}, {}, gaps=(f"all configs and logs ({error})",))
    instances.sort(key=lambda each: each.service not in involved_components)
    gaps: list[str] = []
    if len(instances) > MAX_SERVERS:
        gaps.append(f"configs and logs of {len(instances) - MAX_SERVERS} more servers")
    settings = {}
    logs = {}
    for instance in instances[:MAX_SERVERS]:
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                logs[instance.service] = await lab.at_host(instance.host).read_log_tail(instance.id, LOG_LINES)
        except (PlatformError, TimeoutError) as error:
            gaps.append(f"{instance.service} log ({str(error) or 'timeout'})")
        try:
            settings[instance.service] = await _read_settings(lab, instance)
        except PlatformError as error:
            gaps.append(f"{instance.service} config ({error})")
    return Evidence(settings, logs, _list_hosts(instances), tuple(gaps))


async def _read_settings(lab: Lab, instance: InstanceFacts) -> object:
    path = _CONFIG_PATH_BY_ROLE.get(instance.role)
    url = lab.build_url(instance, instance.role.health_port) if instance.running else None
    if path is None or url is None:
        raise PlatformError(f"the server is {instance.state_text} and cannot be queried")
    answer = await lab.pd.request_member(instance.service, url, "GET", path, headers=LOCAL_HEADERS)
    if not answer.ok:
        raise PlatformError(answer.failure)
    return answer.body


def _list_hosts(instances: Sequence[InstanceFacts]) -> tuple[str, ...]:
    hosts = set()
    for instance in instances:
        hosts.add(instance.host)
        hosts.update(host for host, _ in instance.published.values())
    return tuple(sorted(host for host in hosts if host and not host.startswith("127.")))
