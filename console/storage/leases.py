"""Leases that ensure that each lab has at most one console that injects faults, and one watchdog on each host."""

import contextlib
import glob
import os
import time
from collections.abc import Iterable
from fnmatch import fnmatchcase
from sqlite3 import Connection

from msgspec import Struct

from console.util.host_identity import (
    describe_process,
    get_host_name,
    is_process_running,
    read_boot_clock,
    read_boot_id,
    read_host_id,
    read_process_stat,
)

from .connection import StorageError
from .database import Database
from .deferred.backlog import Backlog

CONSOLE_LEASE = "console"
RUN_LEASE = "run"  # marks a run in progress; valid only while its holder also has the console lease
WATCHDOG_LEASE = "watchdog"  # While another host holds it, this host's ID is appended.
TICKET_LEASE_PREFIX = "tickets of "  # held by each console that has written a ticket, until it closes
_SELECT_LEASES = (
    "SELECT name, holder, pid, boot, expires, coalesce(host, ''), coalesce(expires_wall, 0)"
    " FROM leases LEFT JOIN lease_hosts USING (lab, name, expires) WHERE lab=?"
)


class Holder(Struct, frozen=True):
    name: str
    pid: int
    boot: str
    expires: float  # on the boot clock, which is not affected by wall clock changes
    host: str = ""  # see `read_host_id`; versions up to 0.12.0 store none
    expires_wall: float = 0.0  # for other hosts, which cannot read its boot clock

    @property
    def is_remote(self) -> bool:
        """Whether it runs on another host, so that only its renewals show that it is running."""
        return self.host not in ("", read_host_id())

    @property
    def alive(self) -> bool:
        """Whether the lease is unexpired and its process is running."""
        return (self.is_remote or self.expires >= read_boot_clock()) and self.running

    @property
    def on_duty(self) -> bool:
        """Whether the holder is alive, and not suspended by a signal."""
        return self.alive and (self.is_remote or read_process_stat(self.pid)[0] != "T")

    @property
    def running(self) -> bool:
        """Whether the holder's process is running. Use this instead of `alive` if a full disk prevents renewals."""
        if self.is_remote:
            return self.expires_wall >= time.time()
        return self.boot == read_boot_id() and is_process_running(self.pid)

    def describe_process(self) -> str:
        return f"process {self.pid} on {get_host_name(self.host)}" if self.is_remote else describe_process(self.pid)


class _Claim(Struct, frozen=True):
    lab: str
    name: str
    holder: Holder
    is_release: bool = False

    def is_for(self, present: Holder | None) -> bool:
        """Return whether it names the present holder. Names can contain PIDs, which are unique only on one host."""
        return present is not None and present.name == self.holder.name and present.host in ("", self.holder.host)

    def find_rival(self, present: Holder | None) -> Holder | None:
        return present if present is not None and not self.is_for(present) and present.alive else None


async def _write_claim(db: Database, claim: _Claim, receipt: str = "", *, is_urgent: bool = True) -> Holder | None:
    key = (claim.lab, claim.name)
    holder = claim.holder

    def write(connection: Connection) -> Holder | None:
        row = connection.execute(f"{_SELECT_LEASES} AND name=?", key).fetchone()
        present = Holder(*row[1:]) if row else None
        if claim.is_release:
            if claim.is_for(present):
                connection.execute("DELETE FROM leases WHERE lab=? AND name=?", key)
                connection.execute("DELETE FROM lease_hosts WHERE lab=? AND name=?", key)
            return None
        if (rival := claim.find_rival(present)) is None:
            lease = (*key, holder.name, holder.pid, holder.boot, read_boot_clock(), holder.expires)
            connection.execute("REPLACE INTO leases VALUES (?, ?, ?, ?, ?, ?, ?)", lease)
            host = (*key, holder.expires, holder.host, holder.expires_wall)
            connection.execute("REPLACE INTO lease_hosts VALUES (?, ?, ?, ?, ?)", host)
        return rival

    return await db.transact(write, is_urgent=is_urgent, receipt=receipt)


LEASE_BACKLOG = Backlog(
    "lease",
    _Claim,
    _write_claim,
    get_subject=lambda claim: (claim.lab, claim.name, claim.holder.name, claim.holder.host),
)


async def _map_holders(db: Database, lab: str, pattern: str) -> dict[str, Holder]:
    """Return the holders of the leases that match a GLOB pattern, by lease name. Raises StorageError."""
    claims = LEASE_BACKLOG.read(db)
    rows = await db.fetch_rows(f"{_SELECT_LEASES} AND name GLOB ?", (lab, pattern))
    holders = {row[0]: Holder(*row[1:]) for row in rows}
    for claim in claims:
        if claim.lab != lab or not fnmatchcase(claim.name, pattern):
            continue
        if not claim.is_release:
            holders[claim.name] = claim.holder
        elif claim.is_for(holders.get(claim.name)):
            del holders[claim.name]
    return holders


async def find_holder(db: Database, lab: str, name: str) -> Holder | None:
    """Return a lease's holder, even if it has expired, or None. Raises StorageError."""
    return (await _map_holders(db, lab, glob.escape(name))).get(name)


async def map_watchdogs(db: Database, lab: str) -> dict[str, Holder]:
    """Return the living watchdogs of a lab on all hosts, by lease name. Raises StorageError."""
    holders = await _map_holders(db, lab, f"{WATCHDOG_LEASE}*")
    return {name: holder for name, holder in holders.items() if holder.alive}


async def has_watchdog(db: Database, lab: str, hosts: Iterable[str]) -> bool:
    """Return whether a watchdog is on duty on this host, or else on each of `hosts`. Raises StorageError."""
    on_duty = [holder for holder in (await map_watchdogs(db, lab)).values() if holder.on_duty]
    return any(not holder.is_remote for holder in on_duty) or set(hosts) <= {holder.host for holder in on_duty}


async def has_living_holder(db: Database, lab: str, prefix: str) -> bool:
    """Return whether a running process holds a lease whose name has this prefix. Raises StorageError."""
    return any(holder.running for holder in (await _map_holders(db, lab, f"{prefix}*")).values())


async def acquire_lease(
    db: Database, lab: str, name: str, holder: str, seconds: float, *, is_urgent: bool = False
) -> Holder | None:
    """Acquire or renew a lease. Returns None on success, or else the current holder. Raises StorageError.

    Args:
        is_urgent: Do not wait for a locked database, but use the backlog. Two processes can then take a free lease at
            once, and one of them loses it at its next renewal.
    """
    claim = _Claim(lab, name, _build_holder(holder, seconds))
    try:
        await LEASE_BACKLOG.flush(db, is_urgent=is_urgent)
        return await _write_claim(db, claim, is_urgent=is_urgent)
    except StorageError as error:
        if not (is_urgent and db.is_locked):
            raise
        with contextlib.suppress(StorageError):  # Some locks also block reads.
            if (rival := claim.find_rival(await find_holder(db, lab, name))) is not None:
                return rival
        await LEASE_BACKLOG.add(db, claim, error)
        return None


async def release_lease(db: Database, lab: str, name: str, holder: str) -> None:
    """Release a lease, if `holder` holds it on this host. Raises StorageError."""
    await LEASE_BACKLOG.write(db, _Claim(lab, name, _build_holder(holder, 0), is_release=True))


def _build_holder(name: str, seconds: float) -> Holder:
    return Holder(name, os.getpid(), read_boot_id(), read_boot_clock() + seconds, read_host_id(), time.time() + seconds)
