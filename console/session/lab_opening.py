"""Finds the lab that the options specify and opens an actor for it, without importing the full session."""

import asyncio
import contextlib
import uuid
from collections.abc import Callable
from functools import partial
from typing import Any

from console.faults.actor import Actor
from console.faults.lab import Lab
from console.faults.lab_control import Policy
from console.faults.platform import LabSelector, Platform, find_platform, get_platform
from console.faults.scratch.record import find_running_record
from console.faults.watchdog import ensure_watchdog_running
from console.model.exit_codes import ExitCode
from console.model.fault import DETACHED_OWNER
from console.model.platform import NoClusterError, OpenError, PlatformError, list_platform_names, load_traits
from console.model.retry import Backoff
from console.monitor.observe.clock import Clock
from console.storage import Database, StorageError
from console.storage.labs import close_ended_simulations, remember_lab
from console.tikv.tls import TlsError
from console.util.installation import preload_modules, require_unchanged_source
from console.util.own_process import describe_operator

from .options import Options


class NoDefaultClusterError(OpenError):
    """No cluster was specified or found, so the simulator can be used instead."""

    def __init__(self, why: str) -> None:
        super().__init__(f"{why}; use --sim for a simulated cluster")
        self.why = why


def choose_platform(address: str) -> Platform[Any]:
    """Return the platform of an address. Raises OpenError."""
    try:
        return find_platform(address)
    except PlatformError as error:
        raise OpenError(str(error), ExitCode.USAGE) from error


async def find_wanted_lab(options: Options, report_wait: Callable[[str], None] | None = None) -> Lab:
    """Return the lab that the options specify, defaulting to a running scratch lab.

    A transient failure is retried only if `report_wait` is given.
    Raises OpenError, or its subclass NoDefaultClusterError.
    """
    address = options.wanted_address
    project = options.project or ""
    if not address and not project and (scratch := find_running_record()) is not None:
        address = scratch.address
        project = scratch.name
    selector = LabSelector(address, project, options.cluster, options.sim is False, options.settings)
    platform = choose_platform(address)
    backoff = Backoff(subject="the cluster", report=report_wait) if report_wait else Backoff(timeout_s=0)
    try:
        lab: Lab = await backoff.retry(partial(platform.find_lab, selector))
    except OpenError as error:
        if address or project:
            raise
        nearby = [await asyncio.to_thread(load_traits(name).describe_nearby) for name in list_platform_names()]
        reason = "; ".join(filter(None, (*nearby, str(error))))
        if isinstance(error, NoClusterError):
            raise NoDefaultClusterError(reason) from error
        raise OpenError(reason, error.code) from error
    except PlatformError as error:
        raise OpenError(str(error)) from error
    except TlsError as error:
        raise OpenError(f"[tls]: {error}", ExitCode.USAGE) from error
    return lab


async def preload_reverts(lab: Lab) -> None:
    """Load what this process needs to revert faults, including the kill switch's fallback for a hung UI."""
    await asyncio.to_thread(get_platform(lab).preload_reverts, lab.address)
    await asyncio.to_thread(preload_modules, "console.session.crash_recovery.offline_revert")


async def open_actor(options: Options, lab: Lab, clock: Clock) -> Actor:
    """Open the database and create the lab's `Actor`, which injects and reverts faults. Raises OpenError."""
    try:
        db = await Database.open_in(options.home, repair=not options.read_only, checks_all=options.checks_database)
    except StorageError as error:
        raise OpenError(
            f"failed to open the journal, which is required to revert faults after a crash: {error}", ExitCode.NOT_RUN
        ) from error
    with contextlib.suppress(StorageError):  # The guard reports an unwritable journal.
        await close_ended_simulations(db)
        await remember_lab(db, lab.id, lab.address, lab.project, is_urgent=True)

    owner = DETACHED_OWNER if options.detached else f"console {uuid.uuid4().hex[:12]}"
    policy = Policy(
        who=describe_operator(),
        owner=owner,
        limit=options.settings.safety.limit,
        reverts_only_own=options.own,
        read_only=options.read_only_reason,
        seed=options.seed,
    )

    async def ensure_watchdog() -> None:
        await asyncio.to_thread(require_unchanged_source)  # A new watchdog would run another version, or not start.
        await ensure_watchdog_running(db, db.path, lab.address, lab.project, lab.id)
        if not options.detached:
            await preload_reverts(lab)

    return Actor(lab, db, policy, clock=clock.now, before_first=None if lab.is_embedded else ensure_watchdog)
