"""Starts, reconfigures and removes scratch labs, keeping the journal and the audit log up to date.

A temporary lab is also removed if its console dies. When run as a module, this is the process that waits for the
console to exit and then removes the lab.
"""

import asyncio
import contextlib
import fcntl
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence

from msgspec import to_builtins

from console.faults.platform import find_platform
from console.faults.revert.watchdog_process import open_log
from console.faults.scratch import lifecycle
from console.faults.scratch.host import ProgressListener
from console.faults.scratch.lifecycle import ScratchRequest
from console.faults.scratch.record import (
    ScratchRecord,
    create_name,
    get_lab_folder,
    list_records,
    lock_lab,
    make_lab_folder,
    try_lock,
    write_record,
)
from console.settings import get_state_dir
from console.storage.audit_log import audit
from console.storage.database import open_database
from console.storage.labs import has_run_in_progress, list_labs, list_labs_with_live
from console.util.data_folder import DATABASE_FILE
from console.util.own_process import build_own_command, build_own_environment, describe_operator

from .crash_recovery.offline_revert import close_removed_lab, revert_faults_of

OWNER_FILE = "owner"  # in a temporary lab's directory; locked by its console


class LabBusyError(Exception):
    """A scratch lab cannot be changed now. The message says why, and what to do."""


async def start_lab(request: ScratchRequest, emit: ProgressListener, timeout_s: float) -> ScratchRecord:
    """Start a persistent lab.

    Raises PlatformError, StorageError or OSError after removing any partially created lab.
    """
    record = await _prepare_lab(request, emit, timeout_s, is_temporary=False)
    make_lab_folder(record.name)
    try:
        return await _build_first(record, emit, timeout_s)
    except BaseException:
        await remove_lab(record.name)
        raise


@contextlib.asynccontextmanager
async def run_temporary_lab(request: ScratchRequest, emit: ProgressListener) -> AsyncIterator[ScratchRecord]:
    """Yield a lab that is removed when the block ends or this process exits.

    Raises PlatformError, StorageError or OSError.
    """
    await remove_abandoned_labs()
    record = await _prepare_lab(request, emit, lifecycle.READY_TIMEOUT_S, is_temporary=True)
    with open(make_lab_folder(record.name) / OWNER_FILE, "wb") as owner:  # noqa: ASYNC230 - an empty file
        try_lock(owner.fileno())
        remover = _spawn_remover(record.name, record.address)
        try:
            yield await _build_first(record, emit, lifecycle.READY_TIMEOUT_S)
        finally:
            await remove_lab(record.name)
            remover.kill()
            remover.wait()


async def _prepare_lab(
    request: ScratchRequest, emit: ProgressListener, timeout_s: float, *, is_temporary: bool
) -> ScratchRecord:
    record = await lifecycle.plan_lab(create_name(), request, is_temporary=is_temporary)
    host = lifecycle.get_host(record)
    if request.needs_host_access:
        await host.check_host_access(record)
    await host.prepare(record, emit, timeout_s)
    return record


async def _build_first(record: ScratchRecord, emit: ProgressListener, timeout_s: float) -> ScratchRecord:
    write_record(record)  # Write this first, because cleanup only finds labs that have a record.
    await _audit(
        "scratch-up", record.name, platform=record.platform, programs=record.programs, **to_builtins(record.spec)
    )
    async with lock_lab(record.name):
        return await lifecycle.build_lab(record, emit, timeout_s)


async def change_proxy(name: str, settings: Sequence[str], emit: ProgressListener, timeout_s: float) -> ScratchRecord:
    """Restart a lab's proxy with new settings. The servers and their data are not affected.

    Raises LabBusyError, PlatformError, StorageError or OSError.
    """
    await _require_idle(name)
    async with contextlib.AsyncExitStack() as stack:
        try:
            record = await stack.enter_async_context(lock_lab(name, waits=False))
        except BlockingIOError as error:
            raise LabBusyError("a consistency check or another command is using it; retry when that ends") from error
        if record is None or record.is_ending or not record.is_ready:
            raise LabBusyError("it is not running; remove it with `chaos-console down`")
        await _audit("scratch-proxy", name, previous=record.spec.proxy_settings, settings=settings)
        try:
            return await lifecycle.reconfigure_proxy(record, settings, emit, timeout_s)
        except BaseException as error:
            await _audit("scratch-proxy-failed", name, error=str(error) or "interrupted")
            raise


async def _require_idle(name: str) -> None:
    """Raise LabBusyError during a run or a fault, whose client impact would include the dropped connections."""
    async with open_database(get_state_dir()) as db:
        for lab in await list_labs(db):
            if lab.project == name and await has_run_in_progress(db, lab.id):
                raise LabBusyError("a test or experiment is running; retry when it ends")
        if any(lab.project == name for lab in await list_labs_with_live(db)):
            raise LabBusyError("a fault is active; retry when it ends, or run `chaos-console revert`")


async def remove_lab(name: str) -> list[str]:
    """Revert a lab's faults, then remove it and its data. Return a line for each revert and anything left behind.

    Raises PlatformError, StorageError or OSError.
    """
    await lifecycle.mark_ending(name)
    try:
        # Revert first, because firewall rules and limits would outlive the servers.
        lines = await revert_faults_of(name, "lab removed")
    finally:
        kept_notes = await lifecycle.destroy_lab(name)
    await close_removed_lab(name, with_data=True)
    await _audit("scratch-down", name)
    return [*lines, *kept_notes]


async def remove_abandoned_labs() -> list[str]:
    """Remove temporary labs whose console and remover process have both exited, and return their names."""
    removed_labs = []
    for record in list_records():
        if not record.is_temporary:
            continue
        with contextlib.suppress(FileNotFoundError), open(record.folder / OWNER_FILE, "rb") as owner:  # noqa: ASYNC230
            if try_lock(owner.fileno()):
                await remove_lab(record.name)
                removed_labs.append(record.name)
    return removed_labs


async def _audit(action: str, name: str, **details: object) -> None:
    async with open_database(get_state_dir()) as db:
        await audit.append(db, describe_operator(), action, {"lab": name, **details})


def _spawn_remover(name: str, address: str) -> subprocess.Popen[bytes]:
    with open(open_log(get_state_dir() / DATABASE_FILE), "ab") as log:
        return subprocess.Popen(
            build_own_command(__spec__.name, name, address),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            env=build_own_environment(),
        )


def _preload_removal(address: str) -> None:
    find_platform(address).preload_reverts(address)


def _remove_after_owner(name: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        owner = os.open(get_lab_folder(name) / OWNER_FILE, os.O_RDONLY)
        fcntl.flock(owner, fcntl.LOCK_EX)
        asyncio.run(remove_lab(name))


if __name__ == "__main__":
    _preload_removal(sys.argv[2])
    _remove_after_owner(sys.argv[1])
