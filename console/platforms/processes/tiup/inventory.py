"""Tracks the servers of a `tiup cluster` deployment, reconciling `meta.yaml` with PD and the hosts."""

import asyncio
import math
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

from console.model.component import Role
from console.model.platform import PlatformError
from console.platforms.processes import membership
from console.platforms.processes.local.discovery import ServerSpec
from console.platforms.processes.ports import find_open, move_to_host
from console.platforms.processes.shell import Shell
from console.tikv.address import get_host
from console.tikv.pd_client import PdClient
from console.util.formatting import join_words
from console.util.structs import replace

from .ssh import SshShell
from .topology import DeployedServer, read_topology


class Inventory:
    """Tracks the servers of one deployment through scale-out and scale-in. Raises PlatformError."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._file_version = self._read_file_version()
        self._file_failure = ""  # why a changed `meta.yaml` could not be read
        self.deployment = read_topology(folder)
        self.shells: dict[str, Shell] = {}  # by host
        self._open_addresses: dict[str, str] = {}  # the reachable entry of `status_choices`, by server ID
        self._closed_addresses: tuple[str, ...] = ()  # the addresses tried for the first unreachable running server
        self._ended_ids: set[str] = set()  # servers whose unit has no process
        self._unstarted_ids: set[str] = set()  # TiUP adds a server to the file before starting its unit
        self._departed_ids: set[str] = set()  # removed from PD but still listed in the file
        self._departures_read_at = -math.inf
        self._add_shells()

    def get_server(self, server_id: str) -> DeployedServer:
        """Return a server's `meta.yaml` entry, even if it has left the cluster. Raises PlatformError."""
        if server_id not in self.deployment.servers:
            raise PlatformError(f"server {server_id} not found", 404)
        return self.deployment.servers[server_id]

    def get_instance(self, server_id: str) -> ServerSpec:
        """Return a server with addresses that are reachable from this machine. Raises PlatformError."""
        instance = self.get_server(server_id).instance
        status = self._open_addresses.get(server_id, instance.status)
        if status == instance.status:
            return instance
        return replace(instance, status=status, listening=move_to_host(instance.client_address, get_host(status)))

    def is_present(self, server_id: str) -> bool:
        """Return whether a server is currently part of the cluster."""
        is_absent = server_id in self._departed_ids or server_id in self._unstarted_ids
        return server_id in self.deployment.servers and not is_absent

    def list_present(self) -> list[ServerSpec]:
        """Return the servers that are currently part of the cluster."""
        return [self.get_instance(server_id) for server_id in self.deployment.servers if self.is_present(server_id)]

    def list_hosts(self) -> tuple[str, ...]:
        """Return the hosts to monitor. Hosts with only removed servers are skipped, as they may be decommissioned."""
        rows = self.deployment.servers.items()
        return tuple(dict.fromkeys(row.instance.host for server_id, row in rows if server_id not in self._departed_ids))

    def list_notes(self) -> list[str]:
        """Return a message for each difference between `meta.yaml` and the monitored servers."""
        notes = []
        if unwatched_roles := self.deployment.unwatched:
            notes.append(f"unmonitored servers in meta.yaml: {'; '.join(unwatched_roles)}")
        if self._departed_ids:
            notes.append(f"removed from PD but still in meta.yaml: {self._name_all(self._departed_ids)}")
        if self._unstarted_ids:
            notes.append(f"new in meta.yaml, and not started yet: {self._name_all(self._unstarted_ids)}")
        if self._closed_addresses and not self._open_addresses:
            notes.append(
                "units are running, but their ports are unreachable from this host (tried: "
                f"{', '.join(self._closed_addresses)}); open them in the firewall, or run the console on a cluster "
                "host"
            )
        if self._file_failure:
            notes.append(f"the list of servers may be out of date: {self._file_failure}")
        return notes

    def _name_all(self, server_ids: set[str]) -> str:
        return join_words([row.instance.name for key, row in self.deployment.servers.items() if key in server_ids])

    async def reload_if_changed(self) -> None:
        """Reload `meta.yaml` if it has changed. If it cannot be read, keep the previous server list."""
        version = await asyncio.to_thread(self._read_file_version)
        if version == self._file_version:
            return
        try:
            deployment = await asyncio.to_thread(read_topology, self.folder)
        except PlatformError as error:
            self._file_failure = str(error)
        else:
            # New servers are unstarted until `note_units` sees them run. Servers that left the file are forgotten.
            self._unstarted_ids |= deployment.servers.keys() - self.deployment.servers.keys()
            self._unstarted_ids &= deployment.servers.keys()
            self._departed_ids &= deployment.servers.keys()
            self.deployment = deployment
            self._file_failure = ""
            self._add_shells()
        self._file_version = version

    async def note_units(self, is_running_by_id: Mapping[str, bool]) -> None:
        """Record which units on a host are running, and find a reachable address for each."""
        running = {server_id for server_id, is_running in is_running_by_id.items() if is_running}
        await self.find_addresses(running)
        if is_running_by_id.keys() - running - self._ended_ids:  # It may have been scaled in.
            self._departures_read_at = min(self._departures_read_at, time.monotonic() - membership.DEPARTURE_PERIOD_S)
        self._ended_ids = (self._ended_ids | is_running_by_id.keys()) - running
        self._unstarted_ids -= running

    async def find_addresses(self, server_ids: Iterable[str]) -> None:
        """Find a reachable address for each server."""
        await asyncio.gather(*map(self._find_status_address, server_ids))

    async def follow_departures(self, pd: PdClient) -> None:
        """Periodically check whether scaled-in or stopped servers are still members according to PD."""
        rows = self.deployment.servers
        scaled_in = {server_id for server_id, row in rows.items() if row.is_offline}
        unverified_ids = (scaled_in | self._ended_ids | self._departed_ids) & rows.keys()
        # The first check covers all stores, because a tombstone store's unit may still be running.
        if self._departures_read_at == -math.inf:
            unverified_ids |= {server_id for server_id, row in rows.items() if row.instance.role is Role.STORE}

        is_due = time.monotonic() - self._departures_read_at >= membership.DEPARTURE_PERIOD_S
        if not unverified_ids or not is_due or not self._open_addresses:
            return

        self._departures_read_at = time.monotonic()
        pd_members = [
            server for server in self.list_present() if server.role is Role.PD and server.id not in unverified_ids
        ]
        # PD eventually deletes tombstones, so a removed store stays removed until PD lists its address again.
        pd_membership = await membership.read_membership(
            pd,
            pd_members,
            [self.get_instance(server_id) for server_id in unverified_ids],
            scaled_in | self._departed_ids,
        )
        self._departed_ids = (
            (self._departed_ids - pd_membership.listed) | pd_membership.departed
        ) & self.deployment.servers.keys()

    async def _find_status_address(self, server_id: str) -> None:
        """Find which of a server's addresses, such as `host` or `manage_host`, is reachable from this machine."""
        server = self.deployment.servers.get(server_id)
        if server is None or self._open_addresses.get(server_id) in server.status_choices:
            return
        choices = server.status_choices
        if len(choices) == 1 and self._open_addresses:  # only one choice, and the cluster is known to be reachable
            return
        if address := await find_open(choices):
            self._open_addresses[server_id] = address
        else:
            self._closed_addresses = self._closed_addresses or choices

    def _read_file_version(self) -> tuple[int, ...]:
        try:
            status = (self.folder / "meta.yaml").stat()
        except OSError:
            return ()
        return status.st_ino, status.st_mtime_ns, status.st_size

    def _add_shells(self) -> None:
        """Create a shell for each new host. Shells of removed hosts are kept, since a revert may still need them."""
        key = self.folder / "ssh" / "id_rsa"
        for server in self.deployment.servers.values():
            host = server.instance.host
            if host in self.shells:
                continue
            if self.deployment.has_ssh:
                self.shells[host] = SshShell(host, server.ssh_port, self.deployment.user, key)
            else:
                self.shells[host] = Shell(host)
