"""Tracks which local servers belong to a cluster, and assigns their names.

A server has *departed* once PD no longer lists it as a member, as after a scale-in. Its process may still be running.
"""

import asyncio
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from console.model.component import Role
from console.model.platform import PlatformError
from console.platforms.processes import membership
from console.platforms.processes.ports import PortTracker, is_listening_elsewhere, list_bound_addresses, locate_instance
from console.tikv.names import extract_service_name
from console.tikv.pd_client import PdClient
from console.util.structs import replace

from . import discovery
from .discovery import LocalServer, ProcessId, ServerSpec
from .roster import read_roster, update_roster

# Takes the known servers and returns the UIDs whose processes may join the cluster, or None for all users.
UserRule = Callable[[Iterable[LocalServer]], frozenset[int] | None]


class LocalInventory:
    """The local servers of one cluster ID, including stopped ones. Callers must hold `lock` to modify them."""

    def __init__(self, cluster_id: str, pd: PdClient) -> None:
        self._cluster_id = cluster_id
        self._pd_client = pd
        self.lock = asyncio.Lock()
        self.servers: dict[str, LocalServer] = {}  # by ID
        self.ports = PortTracker()
        self.other_users_servers: list[LocalServer] = []  # they use this cluster's PD, but may not join
        self._microservices: list[str] = []  # names of the local PD microservices
        self._departed_servers: dict[ProcessId, ServerSpec] = {}  # removed servers, by their last process

    def get_server(self, server_id: str) -> LocalServer:
        """Return a server by ID. Raises PlatformError."""
        if server_id not in self.servers:
            raise PlatformError(f"server {server_id} not found", 404)
        return self.servers[server_id]

    def has_departed(self, server_id: str) -> bool:
        """Return whether a server was removed from PD and has not been replaced."""
        if server_id in self.servers:
            return False
        return any(departed.id == server_id for departed in self._departed_servers.values())

    def list_notes(self) -> list[str]:
        """Return notices about local servers that the console cannot fully monitor."""
        notes = []
        if self._microservices:
            notes.append(f"PD microservices are not monitored: {', '.join(self._microservices)}")
        portless = [server.instance.name for server in self.servers.values() if self.ports.lacks_status_port(server)]
        if portless:
            notes.append(f"no dedicated status port, so monitored by process and PD state only: {', '.join(portless)}")
        return notes

    async def store(self) -> None:
        """Save the servers to the roster, which other and future consoles read."""
        await asyncio.to_thread(update_roster, self._cluster_id, list(self.servers.values()))

    async def search(self, find_users: UserRule, *, may_change_user: bool) -> None:
        """Discover new processes of this cluster and add them to the inventory.

        Args:
            find_users: Returns the users whose processes may join.
            may_change_user: Whether another user's process may replace a known server.
        """
        known_servers = await asyncio.to_thread(self._merge_roster)
        running = [server for server in known_servers.values() if server.process.find_process()]
        new_servers, uncovered = await self._find_new_servers(known_servers, running, find_users)

        members = await self._list_members(running, new_servers, known_servers.keys())
        if members and not running:
            known_servers = {}  # the whole cluster was restarted, possibly with different servers
        microservices = [server for server in new_servers if server.instance.role is Role.OTHER]
        # A server without PD addresses, such as TiDB with embedded storage, belongs to no cluster.
        candidates = [server for server in new_servers if server.pd and server not in microservices]
        checker = await self._build_checker(members, candidates, known_servers)
        servers, refused = await _admit_candidates(known_servers, candidates, checker, may_change_user=may_change_user)

        own_microservices = filter(checker.is_configured_for_cluster, microservices)
        self._microservices = sorted({service.instance.name for service in own_microservices})
        self.other_users_servers = list(filter(checker.is_configured_for_cluster, [*uncovered, *refused]))
        self.servers = {
            key: server for key, server in servers.items() if server.pd and not _has_ended_with_playground(server)
        }
        await asyncio.to_thread(self.ports.update, list(self.servers.values()))
        await self.store()

    async def _find_new_servers(
        self, known_servers: Mapping[str, LocalServer], running: Sequence[LocalServer], find_users: UserRule
    ) -> tuple[list[LocalServer], list[LocalServer]]:
        """Return the new server processes in two lists: those whose user is covered by the consent record, and the
        rest.
        """
        known_processes = frozenset((*self._departed_servers, *(server.process for server in running)))
        new_servers = await asyncio.to_thread(discovery.find_servers, known_processes)
        users = find_users(known_servers.values())
        if users is None:
            return new_servers, []
        covered = [server for server in new_servers if server.owner.uid in users]
        uncovered = [server for server in new_servers if server.owner.uid not in users]
        return covered, uncovered

    def _merge_roster(self) -> dict[str, LocalServer]:
        """Return the known servers, updating stopped ones from the roster that other consoles have written."""
        servers = dict(self.servers)
        for stored_server in read_roster(self._cluster_id):
            if stored_server.process in self._departed_servers:
                continue
            known_server = servers.get(stored_server.instance.id)
            if known_server is None or _is_replaced_by(known_server, stored_server):
                servers[stored_server.instance.id] = discovery.examine_server(stored_server)
        return servers

    async def _list_members(
        self, running_servers: Sequence[LocalServer], found_servers: Sequence[LocalServer], known_ids: Collection[str]
    ) -> list[LocalServer]:
        """Return this cluster's local PD members.

        A new process at a known address is trusted only while another member is running. Otherwise, it could belong to
        a different cluster on the same ports, so its cluster ID is checked.
        """
        members = [server for server in running_servers if server.instance.role is Role.PD]
        for server in found_servers:
            if server.instance.role is not Role.PD:
                continue
            has_restarted = bool(members) and server.instance.id in known_ids
            if has_restarted or await self._request_cluster_id(server) == self._cluster_id:
                members.append(server)
        return members

    async def _request_cluster_id(self, member: LocalServer) -> str:
        located_instance = await asyncio.to_thread(locate_instance, member)
        return (await membership.request_cluster_id(self._pd_client, located_instance)).cluster_id

    async def _build_checker(
        self, members: Sequence[LocalServer], candidates: Sequence[LocalServer], servers: dict[str, LocalServer]
    ) -> _MembershipChecker:
        """Collect information about this cluster's PD, querying it only if there are new processes."""
        checker = _MembershipChecker(self._pd_client, members, servers.values(), candidates)
        if candidates:
            await checker.locate_members()
        if any(server.instance.id not in servers for server in candidates):
            await checker.request_members()
        return checker

    async def drop_departed(self, spared_ids: Collection[str], *, check_running: bool = False) -> None:
        """Drop the servers that are no longer cluster members according to PD.

        Args:
            spared_ids: IDs of servers to keep regardless, because a revert needs them.
            check_running: Check running servers too. By default, only stopped servers are checked.
        """
        servers = [server for server in self.servers.values() if server.instance.id not in spared_ids]
        running = [server for server in servers if server.process.find_process()]
        members = [self.ports.get_instance(server) for server in running if server.instance.role is Role.PD]

        # Departure candidates. A running store that the console added is exempt, since it may not be registered yet.
        exempt = [server for server in running if server.instance.is_added or not check_running]
        may_have_left = {server.process: server.instance for server in servers if server not in exempt}
        # Return candidates. A process at a tombstone's address may be a new store that had not registered yet.
        may_have_returned = {
            process: instance for process, instance in self._departed_servers.items() if process.find_process()
        }
        pd_membership = await membership.read_membership(
            self._pd_client,
            members,
            [*may_have_left.values(), *may_have_returned.values()],
            {instance.id for instance in may_have_returned.values()},
        )

        returned = [process for process, instance in may_have_returned.items() if instance.id in pd_membership.listed]
        departed = {
            process: instance for process, instance in may_have_left.items() if instance.id in pd_membership.departed
        }
        await self._record_departures(departed, returned)

    async def _record_departures(self, departed: Mapping[ProcessId, ServerSpec], returned: Iterable[ProcessId]) -> None:
        """Drop the servers that left the cluster, and let the next search find those that PD lists as members again."""
        async with self.lock:
            for process in returned:
                self._departed_servers.pop(process, None)
            if departed:
                self._departed_servers |= departed
                self.servers = {key: server for key, server in self.servers.items() if server.process not in departed}
                await self.store()


class _MembershipChecker:
    """Uses the cluster's PD to decide whether newly found processes belong to the cluster. Lasts for one search."""

    def __init__(
        self,
        client: PdClient,
        members: Sequence[LocalServer],
        known_servers: Iterable[LocalServer],
        candidates: Iterable[LocalServer],
    ) -> None:
        self._client = client
        self._members = members  # the local members
        self._located_members: list[ServerSpec] = []  # the same members, with their actual ports
        self._names: list[str] = []  # the names of all members, according to PD
        self._addresses = _list_member_addresses((*members, *known_servers))
        # Addresses of local PD members that belong to other clusters.
        non_members = [server for server in candidates if server not in members]
        self._foreign_addresses = _list_member_addresses(non_members) - self._addresses

    async def locate_members(self) -> None:
        """Find the addresses that the members actually listen on."""
        self._located_members = [await asyncio.to_thread(locate_instance, member) for member in self._members]

    async def request_members(self) -> None:
        """Fetch the names and addresses of all members, including those on other hosts."""
        name_by_address = await membership.map_member_addresses(self._client, self._located_members)
        self._addresses |= name_by_address.keys()
        self._names = list(name_by_address.values())

    async def correct_address(self, server: LocalServer) -> LocalServer:
        """Correct a store's address from PD if the store is not listening on its configured port.

        This happens if its config file was changed or removed after it started. Without the correction, it could be
        mistaken for another store.
        """
        if server.instance.role is not Role.STORE or not await asyncio.to_thread(is_listening_elsewhere, server):
            return server
        status_by_address = await membership.map_status_addresses(self._client, self._located_members)
        bound_addresses = await asyncio.to_thread(list_bound_addresses, server, status_by_address)
        if len(bound_addresses) != 1:
            return server
        (address,) = bound_addresses
        status = status_by_address[address]
        instance = replace(server.instance, dialled=(address,), status=status, listening=address, aliases=())
        return replace(server, instance=instance)

    def is_configured_for_cluster(self, server: LocalServer) -> bool:
        """Return whether a server is configured with one of this PD's addresses."""
        return not self._addresses.isdisjoint(server.pd)

    def list_reserved_names(self, candidates: Iterable[LocalServer]) -> set[str]:
        """Return the names already implied by PD member names or data directories, which must not be reassigned."""
        own_servers = [
            server for server in candidates if server in self._members or self.is_configured_for_cluster(server)
        ]
        member_names = {membership.convert_member_name(name) for name in self._names}
        return member_names | {_read_own_name(server.instance) for server in own_servers}

    async def is_member(self, server: LocalServer) -> bool:
        """Return whether a new process belongs to this cluster."""
        if server.instance.role is Role.PD:
            return server in self._members
        if self._members and self.is_configured_for_cluster(server):
            return True
        # It may reach this PD through an address that PD does not advertise.
        return self._foreign_addresses.isdisjoint(server.pd) and await self._is_listed(server.instance)

    async def _is_listed(self, instance: ServerSpec) -> bool:
        if instance.role is Role.STORE:
            return instance.client_address in await membership.list_store_addresses(self._client, self._located_members)
        if instance.role is Role.TIDB:
            return instance.client_address in await membership.list_sql_addresses(self._client, self._located_members)
        return False


def _list_member_addresses(servers: Iterable[LocalServer]) -> set[str]:
    addresses: set[str] = set()
    for server in servers:
        if server.instance.role is Role.PD:
            addresses.update(server.pd)
    return addresses


def _is_replaced_by(known: LocalServer, stored: LocalServer) -> bool:
    """Return whether the known process has exited, and the roster has a different one for the same server."""
    return known.process != stored.process and not known.process.find_process()


def _read_own_name(instance: ServerSpec) -> str:
    """Return a name such as `tikv1` from a server's PD member name or directory, or an empty string if it has none."""
    name = membership.convert_member_name(instance.name) or extract_service_name(instance.name)
    return name if re.fullmatch(rf"{instance.role.traits.family}\d+", name) else ""


async def _admit_candidates(
    known_servers: Mapping[str, LocalServer],
    candidates: Sequence[LocalServer],
    checker: _MembershipChecker,
    *,
    may_change_user: bool,
) -> tuple[dict[str, LocalServer], list[LocalServer]]:
    """Add the candidates that belong to the cluster.

    Returns all servers by ID, and the candidates that were refused because they would replace another user's server.
    """
    corrected_candidates = [await checker.correct_address(server) for server in candidates]
    reserved_names = checker.list_reserved_names(corrected_candidates)
    servers = dict(known_servers)
    refused = []
    for candidate in corrected_candidates:
        previous = servers.get(candidate.instance.id)
        if previous is not None and previous.owner.uid != candidate.owner.uid and not may_change_user:
            refused.append(candidate)
        elif await checker.is_member(candidate):
            server = await asyncio.to_thread(discovery.examine_server, candidate)
            if not _is_address_in_use(servers, server):  # otherwise the new process will exit
                servers[server.instance.id] = _name_server(servers, server, reserved_names)
    return servers, refused


def _is_address_in_use(servers: Mapping[str, LocalServer], server: LocalServer) -> bool:
    previous = servers.get(server.instance.id)
    return previous is not None and previous.process.find_process() is not None


def _name_server(servers: Mapping[str, LocalServer], server: LocalServer, reserved_names: set[str]) -> LocalServer:
    """Return the server with its final name. A replacement keeps the previous name and playground.

    A new server uses its own name if that is free, and otherwise a name outside `reserved_names`.
    """
    previous = servers.get(server.instance.id)
    name = _read_own_name(server.instance)
    taken_names = {s.instance.name for s in servers.values()}
    if previous is not None:
        name = previous.instance.name
    elif not name or name in taken_names:
        name = membership.find_free_name(server.instance.role, taken_names | reserved_names)
    playground = server.playground
    if playground is None and previous is not None:
        playground = previous.playground
    return replace(server, instance=replace(server.instance, name=name), playground=playground)


def _has_ended_with_playground(server: LocalServer) -> bool:
    if server.playground is None:
        return False
    return not server.playground.process.find_process() and not server.process.find_process()
