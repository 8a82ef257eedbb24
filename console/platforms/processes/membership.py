"""Queries PD members directly for the cluster ID and membership, and derives server names."""

import asyncio
import re
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from console.model.component import Role
from console.model.health.health_problems import TOMBSTONE_STATE
from console.tikv.address import PD_API
from console.tikv.pd_client import PdClient, PdResponse, read_cluster_id
from console.tikv.pd_responses import build_sql_servers_query, read_sql_addresses
from console.tikv.tls import SPEAKS_TLS
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

from .local.discovery import ServerSpec, complete_address

ID_TIMEOUT_S = 10.0  # a playground reports "started" a few seconds before PD has a leader
ID_RETRY_S = 0.5
DEPARTURE_PERIOD_S = 5.0  # interval between checks for servers that have left the cluster
_NUMBERED_MEMBER_PATTERN = re.compile(r"pd[-_]?(\d{1,9})", re.ASCII | re.IGNORECASE)


class ClusterIdResponse(NamedTuple):
    cluster_id: str  # empty if the request failed
    failure: str = ""  # the cause of the failure, with a suggested fix
    may_pass: bool = False  # whether the failure may be transient


class Membership(NamedTuple):
    """The membership of some servers according to PD, by ID. Servers in neither set keep their previous status."""

    listed: frozenset[str] = frozenset()  # still in the cluster
    departed: frozenset[str] = frozenset()  # removed from the cluster


async def _request(pd: PdClient, member: ServerSpec, path: str, post: Any = None) -> PdResponse:
    url = f"{pd.tls.scheme}://{member.status}"
    pd.tls.add_names(url, member.addresses)
    return await pd.request_member(member.name, url, "GET" if post is None else "POST", path, post)


async def request_cluster_id(pd: PdClient, member: ServerSpec) -> ClusterIdResponse:
    response = await _request(pd, member, f"{PD_API}/members")
    cluster_id = read_cluster_id(response.body)
    if cluster_id.isascii() and cluster_id.isdecimal():  # it is used as a file name
        return ClusterIdResponse(cluster_id)
    cause, may_pass = _explain_failure(response)
    return ClusterIdResponse("", clean_line(f"PD at {member.status} {cause}", 400), may_pass)


def _explain_failure(response: PdResponse) -> tuple[str, bool]:
    """Return why a response has no cluster ID, and whether the failure may be transient."""
    if response.status >= 500:
        return f"returned {response.status} ({response.text[:150]}); it may be starting or have no leader", True
    if response.status >= 300:
        return f"rejected the request with {response.status} ({response.text[:150]})", False
    if response.status:
        return "returned no cluster ID; it may be starting", True
    if response.error == SPEAKS_TLS or re.search("(?i)tls|ssl|certificate", f"{response.error} {response.message}"):
        return f"does not accept the connection ({response.message}); see [tls] in the config file", False
    if "Timeout" in response.error:
        return "timed out; it may be starting, paused, busy or blocked by a firewall", True
    return f"is unreachable ({response.message or response.error}); it may be starting or listening elsewhere", True


async def wait_for_cluster_ids(pd: PdClient, members: Sequence[ServerSpec]) -> list[ClusterIdResponse]:
    """Ask each member for its cluster ID, and return the responses.

    Retries for up to `ID_TIMEOUT_S` if no member reports an ID and at least one failure may be transient.
    """
    deadline = time.monotonic() + ID_TIMEOUT_S
    while True:
        responses = await asyncio.gather(*(request_cluster_id(pd, member) for member in members))
        has_cluster_id = any(response.cluster_id for response in responses)
        may_succeed_later = any(response.may_pass for response in responses)
        if has_cluster_id or not may_succeed_later or time.monotonic() > deadline:
            return responses
        await asyncio.sleep(ID_RETRY_S)


async def _request_first(pd: PdClient, members: Iterable[ServerSpec], path: str, post: Any = None) -> Any:
    """Query all members concurrently, and return the first successful response, or None."""
    tasks = [asyncio.create_task(_request(pd, member, path, post)) for member in members]
    try:
        for next_response in asyncio.as_completed(tasks):
            if (response := await next_response).ok:
                return response.body
        return None
    finally:
        for task in tasks:
            task.cancel()


async def list_store_addresses(pd: PdClient, members: Iterable[ServerSpec]) -> set[str]:
    """Return the addresses of all stores except tombstones, or an empty set if no member responds."""
    return set(await map_status_addresses(pd, members))


async def map_status_addresses(pd: PdClient, members: Iterable[ServerSpec]) -> dict[str, str]:
    """Map each store's address to its status address, excluding tombstones."""
    stores = _read_stores(await _request_first(pd, members, f"{PD_API}/stores"))
    status_by_address = {}
    for store in stores:
        if store.get("state_name") != TOMBSTONE_STATE:
            status_address = complete_address(str(store.get("status_address") or ""), "", Role.STORE.traits.port)
            status_by_address[_read_store_address(store)] = status_address
    return status_by_address


async def _list_tombstone_addresses(pd: PdClient, members: Iterable[ServerSpec]) -> set[str]:
    stores = _read_stores(await _request_first(pd, members, f"{PD_API}/stores?state=2"))
    return {_read_store_address(store) for store in stores if store.get("state_name") == TOMBSTONE_STATE}


def _read_stores(body: Any) -> list[Mapping[str, Any]]:
    rows = read_list(read_mapping(body).get("stores"))
    return [read_mapping(read_mapping(row).get("store")) for row in rows]


def _read_store_address(store: Mapping[str, Any]) -> str:
    return complete_address(str(store.get("address")), "", 0)


async def map_member_addresses(pd: PdClient, members: Iterable[ServerSpec]) -> dict[str, str]:
    """Map advertised client addresses to PD member names. The result is empty if no member responds."""
    body = await _request_first(pd, members, f"{PD_API}/members")
    rows = map(read_mapping, read_list(read_mapping(body).get("members")))
    name_by_address = {}
    for row in rows:
        for url in read_list(row.get("client_urls")):
            name_by_address[complete_address(str(url), "", Role.PD.traits.port)] = str(row.get("name"))
    return name_by_address


async def list_sql_addresses(pd: PdClient, members: Iterable[ServerSpec]) -> set[str]:
    """Return the addresses of the TiDB servers that hold a lease in PD."""
    body = await _request_first(pd, members, "/v3/kv/range", build_sql_servers_query())
    try:
        return {complete_address(address, "", 0) for address in read_sql_addresses(body)}
    except ValueError:
        return set()


async def read_membership(
    pd: PdClient,
    members: Sequence[ServerSpec],
    doubted_servers: Sequence[ServerSpec],
    leaving_ids: Collection[str] = (),
) -> Membership:
    """Ask PD whether the given servers still belong to the cluster.

    Args:
        members: The running PD members.
        doubted_servers: The servers to check, such as those that have exited.
        leaving_ids: IDs of stores that are known to be leaving. These are checked even if PD has no tombstone for them.
    """
    doubted_stores = [server for server in doubted_servers if server.role in (Role.STORE, Role.TIFLASH)]
    doubted_members = [server for server in doubted_servers if server.role is Role.PD]
    store_result, member_result = await asyncio.gather(
        _read_store_membership(pd, members, doubted_stores, leaving_ids),
        _read_member_membership(pd, members, doubted_members),
    )
    return Membership(store_result.listed | member_result.listed, store_result.departed | member_result.departed)


async def _read_store_membership(
    pd: PdClient, members: Sequence[ServerSpec], stores: Sequence[ServerSpec], leaving_ids: Collection[str]
) -> Membership:
    if not stores:
        return Membership()
    tombstone_addresses = await _list_tombstone_addresses(pd, members)
    # A store can have left only if it is known to be leaving, was added by the console, or has a tombstone.
    suspects = []
    for store in stores:
        if store.id in leaving_ids or store.is_added or _is_among(store, tombstone_addresses):
            suspects.append(store)
    if not suspects:
        return Membership()
    # A new store may reuse a tombstone's address, so only the list of current stores is conclusive.
    present = await list_store_addresses(pd, members)
    return _divide_by_list(suspects, present) if present else Membership()


async def _read_member_membership(
    pd: PdClient, running_servers: Sequence[ServerSpec], doubted_servers: Sequence[ServerSpec]
) -> Membership:
    if not doubted_servers or not running_servers:
        return Membership()
    present = set(await map_member_addresses(pd, running_servers))
    # A missing member counts as removed only if PD's addresses match the console's for all running members.
    is_comparable = all(_is_among(member, present) for member in running_servers)
    return _divide_by_list(doubted_servers, present) if is_comparable else Membership()


def _divide_by_list(servers: Sequence[ServerSpec], addresses: set[str]) -> Membership:
    """Classify each server as listed if one of its addresses is in `addresses`, and as departed otherwise."""
    listed_ids = frozenset(server.id for server in servers if _is_among(server, addresses))
    return Membership(listed_ids, frozenset(server.id for server in servers) - listed_ids)


def _is_among(server: ServerSpec, addresses: set[str]) -> bool:
    return any(complete_address(address, "", 0) in addresses for address in server.addresses)


def convert_member_name(name: str) -> str:
    """Normalize a PD member name such as `pd1` or `pd-1` to `pd1`. Returns an empty string for other names."""
    match = _NUMBERED_MEMBER_PATTERN.fullmatch(name)
    return f"pd{match[1]}" if match else ""


def find_free_name(role: Role, taken_names: Collection[str]) -> str:
    """Return the lowest-numbered unused name for a role."""
    number = 0
    while f"{role.traits.family}{number}" in taken_names:
        number += 1
    return f"{role.traits.family}{number}"
