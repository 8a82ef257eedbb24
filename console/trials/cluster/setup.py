"""Prepares `cluster test`: describes the topology, and starts the workload."""

from __future__ import annotations

from console.experiments.runs.evidence import read_versions
from console.experiments.runs.harness import RunHarness
from console.faults.own_load import read_own_load
from console.model.component import SERVER_ROLES, Role, natural_sort_key
from console.model.domains import DomainType
from console.model.locations import map_locations
from console.model.own_load import LoadRequest

from .results import ServerRow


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


def find_running_workload(harness: RunHarness) -> str:
    """Describe the load generator that already reports to the console, or return an empty string.

    Traffic that is visible only in server metrics does not qualify, because those metrics would also include the
    consistency check's requests.
    """
    if read_own_load(harness.actor.lab) is not None:
        return "the running built-in workload"
    for instance in harness.session.cluster.instances.values():
        if instance.role is Role.LOAD and instance.state == "running":
            return f"the running load generator {instance.service}"
    return ""


def describe_workload(harness: RunHarness) -> str:
    """Describe the workload that the test will use."""
    tool = harness.session.load_tool
    if tool is not None:
        return tool.command.redacted
    return find_running_workload(harness) or "the built-in workload"


async def start_workload(harness: RunHarness) -> str:
    """Start the workload unless one is running, and describe it. Raises RefusedError."""
    session = harness.session
    if session.load_tool is not None:
        session.load_tool.repeats = True
        await session.load_tool.start()
    elif not find_running_workload(harness):
        return f"built-in {await session.own_load.start(LoadRequest())}"
    return describe_workload(harness)
