"""Finds the ports that a server actually listens on, from its sockets or by connecting to it."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterable, Sequence

import psutil

from console.tikv.address import is_ip_address, join_address, split_address
from console.util.structs import replace

from .local.discovery import ANY_HOSTS, LocalServer, ProcessId, ServerSpec, complete_address

CONNECT_DEADLINE_S = 1.0


class PortTracker:
    """Tracks the ports that local servers listen on.

    TiKV keeps running if its status port is already in use, so the port on its command line may belong to another
    program. A server is therefore queried only on a port that its current or previous process was seen listening on.
    """

    def __init__(self) -> None:
        self._status_addresses: dict[str, str] = {}  # by ID; empty if the server has no status port
        self._client_addresses: dict[str, str] = {}  # by ID
        self._with_status_port: set[ProcessId] = set()  # processes that listen on their status port
        self._without_status_port: set[ProcessId] = set()  # processes that only listen on their client port

    def get_instance(self, server: LocalServer) -> ServerSpec:
        """Return a server with the addresses that it was seen listening on."""
        instance = server.instance
        status = self._status_addresses.get(instance.id, instance.status)
        return replace(instance, status=status, listening=self._client_addresses.get(instance.id, instance.listening))

    def lacks_status_port(self, server: LocalServer) -> bool:
        """Return whether a server is running without a usable status port."""
        return server.process in self._without_status_port and not self.get_instance(server).status

    def update(self, servers: Sequence[LocalServer]) -> None:
        """Inspect the sockets of servers whose status port is not yet verified. This call blocks."""
        unverified_servers = [
            s for s in servers if s.process not in self._with_status_port or not s.process.find_process()
        ]
        self._with_status_port = {server.process for server in servers} - {
            server.process for server in unverified_servers
        }
        self._without_status_port = set()
        claims = Counter(server.instance.status for server in servers)
        for server in unverified_servers:
            self._locate(server, is_ambiguous=claims[server.instance.status] > 1)
        bound_addresses = {
            self._status_addresses[s.instance.id] for s in servers if s.process in self._with_status_port
        }
        for server in unverified_servers:
            if (
                server.process not in self._with_status_port
                and self._status_addresses[server.instance.id] in bound_addresses
            ):
                self._status_addresses[server.instance.id] = ""

    def _locate(self, server: LocalServer, *, is_ambiguous: bool) -> None:
        """Find the ports that a server actually listens on.

        Args:
            is_ambiguous: Whether another server is configured with the same status port.
        """
        instance = server.instance
        sockets = _list_listening(server.process)
        if sockets is None:
            self._status_addresses.setdefault(instance.id, "" if is_ambiguous else instance.status)
            return
        if bound_address := _find_bound(instance.listening or instance.client_address, sockets):
            self._client_addresses[instance.id] = bound_address
        if status := _find_bound(instance.status, sockets):
            self._status_addresses[instance.id] = status
            self._with_status_port.add(server.process)
            return
        # Keep any known address, because a restarting server will soon reopen the same port.
        self._status_addresses.setdefault(instance.id, "")
        if bound_address:
            self._without_status_port.add(server.process)


def locate_instance(server: LocalServer) -> ServerSpec:
    """Return a server with its actual status address, falling back to the configured one. This call blocks."""
    instance = server.instance
    status = _find_bound(instance.status, _list_listening(server.process) or ())
    return replace(instance, status=status or instance.status)


def is_listening_elsewhere(server: LocalServer) -> bool:
    """Return whether a process listens on some ports, but not on its configured client port. This call blocks."""
    sockets = _list_listening(server.process) or []
    return bool(sockets) and not _find_bound(server.instance.listening, sockets)


def list_bound_addresses(server: LocalServer, addresses: Iterable[str]) -> list[str]:
    """Return the given addresses that the process may be listening on. This call blocks."""
    sockets = _list_listening(server.process) or ()
    return [address for address in addresses if _find_bound(address, sockets) == address]


def _list_listening(identity: ProcessId) -> list[tuple[str, int]] | None:
    """Return a process's listening addresses, or None if it has exited or belongs to another user."""
    with contextlib.suppress(psutil.Error, OSError):
        if process := identity.find_process():
            sockets = process.net_connections("tcp")
            return [(s.laddr.ip.removeprefix("::ffff:"), s.laddr.port) for s in sockets if s.status == "LISTEN"]
    return None


def _find_bound(address: str, sockets: Iterable[tuple[str, int]]) -> str:
    """Return the address that the given address's port is actually bound to, or an empty string."""
    host, port = split_address(address)
    bound = sorted(ip for ip, own_port in sockets if own_port == port)
    if not bound:
        return ""
    if host in bound or not is_ip_address(host) or any(ip in ANY_HOSTS for ip in bound):
        return address
    return complete_address(bound[0], "", port or 0)


async def find_open(addresses: Sequence[str]) -> str:
    """Return the first address that accepts a connection from this machine, or an empty string."""
    responses = await asyncio.gather(*map(_is_open, addresses))
    for address, is_open in zip(addresses, responses, strict=True):
        if is_open:
            return address
    return ""


async def _is_open(address: str) -> bool:
    try:
        async with asyncio.timeout(CONNECT_DEADLINE_S):
            _, writer = await asyncio.open_connection(*split_address(address))
    except OSError, UnicodeError:
        return False
    writer.close()
    return True


def move_to_host(address: str, host: str) -> str:
    return join_address(host, split_address(address)[1])
