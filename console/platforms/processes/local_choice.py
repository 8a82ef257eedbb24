"""Selects one of the clusters running on this machine, or explains why none can be selected."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

from console.faults.scratch.record import read_record
from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.platform import OpenError
from console.tikv.pd_client import PdClient, use_fixed_members
from console.tikv.tls import TlsAccess
from console.util.safe_output import clean_line

from .discovery import LocalServer, find_servers
from .lab import get_cluster_folder
from .local import LocalLab
from .membership import ClusterIdResponse, request_cluster_id, wait_for_cluster_ids
from .ports import locate_instance
from .roster import read_roster
from .scratch_lab import ScratchLab, find_scratch_name


class _PlacedServer(NamedTuple):
    """A server and the ID of its cluster."""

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
        names = ", ".join(its_tag or cluster_id for cluster_id, its_tag in tags.items())
        start = "multiple clusters found" if chosen_clusters else f"cluster {tag!r} not found"
        raise OpenError("; ".join([start, *failures[:1], f"--local takes one of: {names}"]), ExitCode.USAGE)
    if failures:
        raise OpenError(f"the cluster ID is unknown: {failures[0]}")
    raise OpenError(_describe_absence(servers))


async def _place_servers(
    client: PdClient, found_servers: Sequence[LocalServer], tag: str
) -> tuple[list[_PlacedServer], list[str]]:
    """Assign servers to clusters, using the rosters or by querying PD members.

    Returns the assigned servers, and the errors of members that did not report a cluster ID.
    """
    stored = {
        server.process: _PlacedServer(path.stem, server)
        for path in get_cluster_folder().glob("*.json")
        for server in read_roster(path.stem)
    }
    stored |= {
        server.process: _PlacedServer(name, server) for server in found_servers if (name := find_scratch_name(server))
    }
    placed_instances = [stored[server.process] for server in found_servers if server.process in stored]
    new = [server for server in found_servers if server.instance.role is Role.PD and server.process not in stored]
    located_instances = {server.process: await asyncio.to_thread(locate_instance, server) for server in new}
    responses = await asyncio.gather(*(request_cluster_id(client, located_instances[server.process]) for server in new))
    placed_instances += _pair_responses(new, responses)
    silent = [server for server, response in zip(new, responses, strict=True) if not response.cluster_id]
    if not silent or _choose_clusters(_map_tags(placed_instances), tag):
        return placed_instances, []
    # The requested cluster can only be among the unresponsive members, so wait for them.
    responses = await wait_for_cluster_ids(client, [located_instances[server.process] for server in silent])
    return placed_instances + _pair_responses(silent, responses), [
        response.failure for response in responses if response.failure
    ]


def _pair_responses(members: Sequence[LocalServer], responses: Sequence[ClusterIdResponse]) -> list[_PlacedServer]:
    pairs = zip(members, responses, strict=True)
    return [_PlacedServer(response.cluster_id, member) for member, response in pairs if response.cluster_id]


def _map_tags(placed_servers: Sequence[_PlacedServer]) -> dict[str, str]:
    """Map cluster IDs to playground tags. The tag is empty for a cluster that is not a playground."""
    tags = {cluster_id: "" for cluster_id, _ in placed_servers}
    return tags | {cluster_id: server.playground.tag for cluster_id, server in placed_servers if server.playground}


def _choose_clusters(tags: dict[str, str], selector: str) -> list[str]:
    return [cluster_id for cluster_id, tag in tags.items() if selector in ("", tag, cluster_id)]


def _describe_absence(found_servers: Sequence[LocalServer]) -> str:
    start = "no pd-server process is running on this host outside containers"
    if address := next((address for server in found_servers for address in server.pd), ""):
        remedy = f"use `--pd {address}` to observe their cluster, or `--tiup NAME` for a multi-host cluster"
        return clean_line(f"{start}, and the other servers use PD at {address}; {remedy}", 600)
    return f"{start}; `tiup playground --kv 3 --pd 3 --tag lab` starts a cluster"
