"""Selects one of the clusters running on this machine, or explains why none can be selected."""

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

from console.faults.scratch.record import read_record
from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.platform import OpenError
from console.platforms.processes.lab import get_cluster_folder
from console.platforms.processes.membership import ClusterIdResponse, request_cluster_id, wait_for_cluster_ids
from console.platforms.processes.ports import locate_instance
from console.platforms.processes.scratch.scratch_lab import ScratchLab, find_scratch_name
from console.tikv.pd_client import PdClient, use_fixed_members
from console.tikv.tls import TlsAccess
from console.util.safe_output import clean_line

from .discovery import LocalServer, ProcessId, find_servers
from .lab import LocalLab
from .roster import read_roster


class _PlacedServer(NamedTuple):
    cluster_id: str
    server: LocalServer


async def find_local_lab(tag: str, tls: TlsAccess) -> LocalLab:
    """Return the local cluster with this tag or cluster ID, or the only one if `tag` is empty. Raises OpenError."""
    if read_record(tag) is not None:
        return ScratchLab(tag)
    servers = await asyncio.to_thread(find_servers)
    client = PdClient(use_fixed_members({}), tls=tls)
    try:
        placed, failures = await _place_servers(client, servers, tag)
    finally:
        await client.close()

    tags = _map_tags(placed)
    chosen_clusters = _choose_clusters(tags, tag)
    if len(chosen_clusters) == 1:
        (cluster_id,) = chosen_clusters
        if read_record(cluster_id) is not None:
            return ScratchLab(cluster_id)
        name_without_tag = cluster_id if len(tags) > 1 else "local"
        return LocalLab(cluster_id, tags[cluster_id] or name_without_tag, tls)

    if tags:
        names = ", ".join(cluster_tag or cluster_id for cluster_id, cluster_tag in tags.items())
        problem = "multiple clusters found" if chosen_clusters else f"cluster {tag!r} not found"
        if failures:
            problem += f"; {failures[0]}"
        raise OpenError(f"{problem}; --local takes one of: {names}", ExitCode.USAGE)
    if failures:
        raise OpenError(f"the cluster ID is unknown: {failures[0]}")
    raise OpenError(_describe_absence(servers))


async def _place_servers(
    client: PdClient, found_servers: Sequence[LocalServer], tag: str
) -> tuple[list[_PlacedServer], list[str]]:
    """Assign servers to clusters, using the rosters or by querying PD members.

    Returns the assigned servers, and the errors of members that did not report a cluster ID.
    """
    known = _map_known_processes(found_servers)
    placed = [known[server.process] for server in found_servers if server.process in known]

    new_members = [s for s in found_servers if s.instance.role is Role.PD and s.process not in known]
    located = {member.process: await asyncio.to_thread(locate_instance, member) for member in new_members}
    responses = await asyncio.gather(*(request_cluster_id(client, located[member.process]) for member in new_members))
    placed += _pair_responses(new_members, responses)
    unresponsive = [member for member, response in zip(new_members, responses, strict=True) if not response.cluster_id]
    if not unresponsive or _choose_clusters(_map_tags(placed), tag):
        return placed, []

    # The requested cluster can only be among the unresponsive members, so wait for them.
    responses = await wait_for_cluster_ids(client, [located[member.process] for member in unresponsive])
    placed += _pair_responses(unresponsive, responses)
    failures = [response.failure for response in responses if response.failure]
    return placed, failures


def _map_known_processes(found_servers: Sequence[LocalServer]) -> dict[ProcessId, _PlacedServer]:
    """Return the processes whose cluster is known without asking PD, from a roster or a scratch lab."""
    known = {}
    for path in get_cluster_folder().glob("*.json"):
        cluster_id = path.stem
        for server in read_roster(cluster_id):
            known[server.process] = _PlacedServer(cluster_id, server)
    for server in found_servers:
        if name := find_scratch_name(server):
            known[server.process] = _PlacedServer(name, server)
    return known


def _pair_responses(members: Sequence[LocalServer], responses: Sequence[ClusterIdResponse]) -> list[_PlacedServer]:
    pairs = zip(members, responses, strict=True)
    return [_PlacedServer(response.cluster_id, member) for member, response in pairs if response.cluster_id]


def _map_tags(placed_servers: Sequence[_PlacedServer]) -> dict[str, str]:
    """Map cluster IDs to playground tags. The tag is empty for a cluster that is not a playground."""
    tags: dict[str, str] = {}
    for cluster_id, server in placed_servers:
        tags.setdefault(cluster_id, "")
        if server.playground:
            tags[cluster_id] = server.playground.tag
    return tags


def _choose_clusters(tags: dict[str, str], selector: str) -> list[str]:
    return [cluster_id for cluster_id, tag in tags.items() if selector in ("", tag, cluster_id)]


def _describe_absence(found_servers: Sequence[LocalServer]) -> str:
    problem = "no pd-server process is running on this host outside containers"
    pd_addresses = [server.pd[0] for server in found_servers if server.pd]
    if pd_addresses:
        address = pd_addresses[0]
        remedy = f"use `--pd {address}` to observe their cluster, or `--tiup NAME` for a multi-host cluster"
        return clean_line(f"{problem}, and the other servers use PD at {address}; {remedy}", 600)
    return f"{problem}; `tiup playground --kv 3 --pd 3 --db 2 --tiflash 0 --without-monitor --tag lab` starts a cluster"
