"""The watchdog: a separate process that reverts injections if their console dies.

It hosts a `RevertLoop`. It survives the terminal closing, the end of a CI job and SIGKILL, needs only the database and
the platform, and exits when nothing is unfinished. On SIGTERM, it reverts every fault first.

An injection waits for a running watchdog that holds its lease, before its duration starts and again after it is
journaled. An idle watchdog releases the lease first, and then rereads the journal before it exits. One of them
therefore always sees the other.

A lost watchdog is replaced in three ways. A shell waits beside it, and becomes a new watchdog 1s after it is killed.
While a fault is active, every console checks the lease every 3s. Every command also checks the journal, and starts one
for each lab that needs it.
"""

import asyncio
import contextlib
import logging
import os
import signal
import sys
import time
from pathlib import Path
lazy import argparse

from console.model.fault import DETACHED_OWNER
from console.settings import Settings, SettingsError, load_settings
from console.storage import Database, StorageError
from console.storage.audit_log.audit import AuditTrail
from console.storage.deferred.backlogs import flush_backlogs, has_backlog
from console.storage.journal import Journal
from console.storage.leases import WATCHDOG_LEASE, acquire_lease, map_watchdogs, release_lease
from console.util.host_identity import read_host_id
from console.util.own_process import pause_garbage_collection
from console.util.thread_pool import install_thread_pool

from .lab import Lab
from .platform import find_platform
from .registry import Registry
from .revert import loop
from .revert.undo_choice import Trigger
from .revert.watchdog_process import LOG_NAME, WatchdogProcess, open_log, restart_if_killed, spawn_watchdog
from .user_commands import shell_job

POLL_S = 1.0
MAX_IDLE_S = 10.0  # the watchdog exits after this time with nothing to do
START_TIMEOUT_S = 30.0  # Python can take 10s to start on a heavily loaded host
START_POLL_S = 0.02
STOP_TIMEOUT_S = 60.0  # for the reverts after SIGTERM; systemd waits 90s before it sends SIGKILL
_log = logging.getLogger("chaos-console.watchdog")


class Watchdog:
    """Runs the revert loop of one lab. If the journal cannot be read, it continues with the last known state."""

    def __init__(self, lab: Lab, db: Database) -> None:
        self._lab = lab
        self._db = db
        self._name = f"watchdog loop {os.getpid()}"
        self._lease_names = (WATCHDOG_LEASE, f"{WATCHDOG_LEASE} on {read_host_id()}")
        self._can_write = True
        self.registry = Registry(Journal(db, lab.id))
        self.loop = loop.RevertLoop(lab, db, self.registry, AuditTrail(db, "watchdog"), DETACHED_OWNER)
        self.loop.revert_due = lambda ids, reason: self.loop.revert(ids, f"{reason}, so the watchdog reverts it")

    async def run(self, stop: asyncio.Event, idle_s: float) -> None:
        busy_at = time.monotonic()
        while not stop.is_set() and await self.renew_lease():
            if await self.poll():
                busy_at = time.monotonic()
            elif time.monotonic() - busy_at > idle_s:
                # An injection is journaled before it checks the lease. Either it sees none, or the next poll sees it.
                await self._release_lease()
                if not await self.poll():
                    return
                continue
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(POLL_S):
                    await stop.wait()
        if stop.is_set():
            await self._release_lease()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(STOP_TIMEOUT_S):
                    await self._revert_all()

    async def renew_lease(self) -> bool:
        """Return False only if another watchdog on this host holds the lease. Without a database, continue."""
        try:
            await self._db.attach()
            for name in self._lease_names:
                other = await acquire_lease(self._db, self._lab.id, name, self._name, loop.LEASE_S, is_urgent=True)
                if other is None or not other.is_remote:
                    break
        except StorageError as error:
            if self._can_write:
                _log.warning("%s; continuing without a lease", error)
            self._can_write = False
            return True
        self._can_write = True
        return other is None

    async def _release_lease(self) -> None:
        with contextlib.suppress(StorageError):
            for name in self._lease_names:
                await release_lease(self._db, self._lab.id, name, self._name)

    async def poll(self) -> bool:
        """Start the due steps, and return whether anything is unfinished, such as a record in the backlog."""
        db = self._db
        try:
            await self.registry.read_journal()
        except StorageError as error:
            _log.warning("%s; using cached data", error)
        is_busy = await self.loop.poll(trusts_leases=self._can_write)
        with contextlib.suppress(StorageError):
            await flush_backlogs(db)
        # After other errors, waiting would not help, and would keep a corrupt file from being rebuilt.
        can_wait = (db.is_locked or bool(db.unwritable)) and not db.is_deleted
        return is_busy or (can_wait and has_backlog(db))

    async def _revert_all(self) -> None:
        await self.registry.add_live()
        ids = [injection.id for injection in self.loop.list_to_revert(Trigger.EXIT) if not injection.state.stuck]
        await self.loop.revert(ids, "the watchdog was asked to stop")
        while any(injection.id in ids and not injection.state.stuck for injection in self.registry.live):
            await asyncio.sleep(POLL_S)
            await self.poll()


async def run_watchdog(
    lab: Lab, db: Database, *, stop: asyncio.Event | None = None, idle_s: float = MAX_IDLE_S
) -> None:
    """Run until nothing has been unfinished for `idle_s`, or another watchdog has taken over.

    Args:
        stop: Once it is set, every injection is reverted, and the watchdog exits without waiting for new ones.
    """
    watchdog = Watchdog(lab, db)
    try:
        await watchdog.run(stop or asyncio.Event(), idle_s)
    finally:
        await watchdog.loop.aclose()


async def ensure_watchdog_running(db: Database, database: Path, address: str, project: str, lab: str) -> None:
    """Wait until a watchdog runs for this lab on this host, and start one if necessary.

    Raises OSError if none starts, or StorageError.
    """
    if db.unwritable and not db.is_locked:  # It could not take its lease.
        raise StorageError(db.unwritable)
    deadline = time.monotonic() + START_TIMEOUT_S
    process: WatchdogProcess | None = None
    log = database.with_name(LOG_NAME)
    while True:
        for name, holder in (await map_watchdogs(db, lab)).items():
            if holder.is_remote:  # It cannot read this host's clock or processes.
                continue
            if holder.on_duty:
                return
            await release_lease(db, lab, name, holder.name)  # It exits once another holds the lease.
        if process is not None and process.poll():
            raise OSError(f"the watchdog exited with code {process.returncode}; see {log}")
        if time.monotonic() > deadline:
            raise OSError(f"the watchdog did not start within {START_TIMEOUT_S:g}s; see {log}")
        if process is None or process.returncode == 0:  # it yielded to another watchdog that was about to exit
            process = await asyncio.to_thread(spawn_watchdog, database, address, project, lab)
        await asyncio.sleep(START_POLL_S)


def main(words: list[str]) -> None:
    """Run the watchdog process until nothing is left to revert."""
    parser = argparse.ArgumentParser(prog="chaos-console watchdog")
    for name in ("--database", "--docker-host", "--project", "--lab"):
        parser.add_argument(name, required=True)
    arguments = parser.parse_args(words)
    os.dup2(open_log(Path(arguments.database)), sys.stderr.fileno())  # a pre-forked watchdog starts without a log
    logging.basicConfig(format="%(asctime)s %(message)s", level=logging.WARNING)
    loop.LOG.setLevel(logging.INFO)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    with restart_if_killed(words):
        asyncio.run(_run_process(Path(arguments.database), arguments.docker_host, arguments.project, arguments.lab))


async def _run_process(database: Path, address: str, project: str, lab_id: str) -> None:
    install_thread_pool()
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    db = await Database.open(database, repair=False, checks_all=False, is_urgent=True)
    with pause_garbage_collection():
        platform = find_platform(address)
        platform.preload_reverts(address)  # An injection waits for the lease, so this precedes the fault.
        shell_job.preload()
    lab = platform.open_lab(lab_id, address, project, _load_settings())
    try:
        await run_watchdog(lab, db, stop=stop)
    finally:
        await lab.disconnect()
        await db.close()


def _load_settings() -> Settings:
    """Load the settings, falling back to the defaults so that a bad config file cannot prevent reverts."""
    try:
        return load_settings()
    except SettingsError as error:
        _log.error("failed to read the config file, using defaults: %s", error)
        return Settings()


if __name__ == "__main__":
    main(sys.argv[1:])
