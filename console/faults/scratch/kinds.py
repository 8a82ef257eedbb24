"""Faults that destroy data. They require a scratch lab, and are reverted by recreating the lab."""

import asyncio
import contextlib
from abc import abstractmethod
from collections.abc import AsyncIterator
from shlex import quote
from typing import Any, ClassVar

from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.formatting import join_words

from ..kind import (
    NOT_IN_SCRATCH,
    Check,
    FaultKind,
    InjectionSpec,
    MarkedUndo,
    NoEffectError,
    TargetGoneError,
    build_undo,
    check_running,
    finish_despite_cancel,
)
from ..lab import Lab, read_loop_time
from .evidence import get_evidence_folder, save_evidence
from .lifecycle import READY_TIMEOUT_S, build_lab, get_host
from .record import ScratchRecord, lock_lab, read_record

DAMAGE_BYTES = 64
DAMAGE_OFFSET = 4096  # past the file header, but within the data that a new store has written
# Each script runs in a store's data directory, and describes its changes in `$note`, a file next to that directory.
_SCRIPT_START = 'set -e; note="$PWD.note"; earlier="$PWD.earlier"\n'
_COPY_DATA = 'rm -rf "$earlier"; cp -a . "$earlier"'
_PUT_COPY_BACK = 'rm -rf ./*; mv "$earlier"/* .; rmdir "$earlier"'
_FIND_RAFT_LOG = "ls raft-engine/*.raftlog 2>/dev/null | tail -n 1"
_FIND_TABLE = "ls -S db/*.sst 2>/dev/null | head -n 1"
# Corrupt a copy and rename it over the file, because the original may be hard-linked into a backup.
_DAMAGE_FILE = f"""cp -p "$file" "$file.copy"; mv "$file.copy" "$file"
size=$(wc -c <"$file"); offset=$((size / 4))
[ $offset -le {DAMAGE_OFFSET} ] || offset={DAMAGE_OFFSET}
show() {{ dd if="$file" bs=1 skip=$offset count={DAMAGE_BYTES} 2>/dev/null | od; }}
before=$(show)
dd if=/dev/urandom of="$file" bs=1 seek=$offset count={DAMAGE_BYTES} conv=notrunc 2>/dev/null
[ "$(show)" = "$before" ] || echo "{DAMAGE_BYTES} bytes of $file were overwritten at offset $offset" >"$note"
"""
_TRY_SNAPSHOT = """[ -L snap ] || exit 0
(echo x >snap/trial) 2>/dev/null || :
if [ -e snap/trial ] && [ ! -s snap/trial ]; then echo 'its snapshot directory is full'; fi
rm -f snap/trial"""


class DestructiveUndo(MarkedUndo):
    """The revert plan of a fault that destroys a scratch lab's data."""

    lab: str  # the lab name
    generation: int  # the lab generation that the fault was applied to
    params: dict[str, float]


class DestructiveFault(FaultKind[Lab, DestructiveUndo]):
    """Base class for faults that destroy data. A revert is complete once the lab has been rebuilt and is ready."""

    interruptible: ClassVar[bool] = True
    outlives_instance: ClassVar[bool] = True
    extra_revert_s: ClassVar[float] = READY_TIMEOUT_S

    @abstractmethod
    async def damage_store(self, lab: Lab, undo: DestructiveUndo) -> None:
        """Apply the fault to the store. Raises PlatformError or OSError."""

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> DestructiveUndo:
        record = await lab.find_scratch()
        if record is None:
            raise PlatformError(NOT_IN_SCRATCH.reason)
        if not record.is_ready or record.is_ending:
            raise PlatformError("the scratch lab is being created or removed")
        if not get_host(record).has_made(record, target):
            raise PlatformError(f"{target.service} is not one of the scratch lab's original stores")
        try:
            await get_host(record).check_data(record, target.service)
        except OSError as error:
            raise PlatformError(str(error)) from error
        return {
            **build_undo(target),
            "id": spec.id,
            "lab": record.name,
            "generation": record.generation,
            "params": dict(spec.params),
        }

    async def apply(self, lab: Lab, undo: DestructiveUndo) -> None:
        try:
            await self.damage_store(lab, undo)
        except OSError as error:
            raise PlatformError(str(error)) from error

    async def check_effect(self, lab: Lab, undo: DestructiveUndo) -> str:
        if note := await _run_script(lab, undo, '[ ! -f "$note" ] || cat "$note"'):
            return f"{undo['service']}: {note}"
        raise NoEffectError(f"{undo['service']}'s files are unchanged")

    async def find_end(self, lab: Lab, undo: DestructiveUndo) -> str:
        return "" if _require_record(undo).generation == undo["generation"] else "the lab was recreated"

    async def revert(self, lab: Lab, undo: DestructiveUndo) -> None:
        if _is_renewed(_require_record(undo), undo):
            return
        try:
            async with lock_lab(undo["lab"]):
                await self._renew_lab(_require_record(undo), undo)
        except OSError as error:
            raise PlatformError(f"failed to recreate the lab: {error}") from error
        lab.forget_answers()

    async def _renew_lab(self, record: ScratchRecord, undo: DestructiveUndo) -> None:
        """Save the lab's logs and settings, and then rebuild the lab. Steps that are no longer needed are skipped.

        The revert of another fault may already have rebuilt the lab, or an earlier revert may have been interrupted.
        """
        if record.generation == undo["generation"]:
            await save_evidence(record)
        if record.is_ending:
            raise TargetGoneError(f"the lab and its data were removed; {_describe_evidence(undo)}")
        if not _is_renewed(record, undo):
            await build_lab(record)

    async def verify(self, lab: Lab, undo: DestructiveUndo) -> list[Check]:
        record = _require_record(undo)
        if not _is_renewed(record, undo):
            return [Check(ok=False, message="the lab has not been recreated", final=False)]
        servers = {c.service: c for c in await lab.list_instances() if c.running}
        if missing := [name for name in record.spec.server_names if name not in servers]:
            return [Check(ok=False, message=f"the new lab is missing {join_words(missing)}", final=False)]
        fresh = Check(ok=True, message=f"the lab was recreated without its old data; {_describe_evidence(undo)}")
        return [fresh, *await check_running(lab, build_undo(servers[undo["service"]]))]

    def describe_revert(self, undo: DestructiveUndo) -> str:
        return "ALL DATA IS LOST: logs and settings are saved, then the lab is recreated"


class LyingDisk(DestructiveFault):
    """Simulates a power loss on a disk that acknowledged syncs without persisting the data."""

    spec = FAULTS[FaultType.LYING_DISK].with_mechanism(
        "copy the paused store's data directory; later SIGKILL, restore the copy, and restart"
    )

    async def damage_store(self, lab: Lab, undo: DestructiveUndo) -> None:
        seconds = undo["params"]["seconds"]
        # All targets of a request lose power at the same time, regardless of how long each copy takes.
        power_loss_at = read_loop_time() + seconds
        if seconds:
            await finish_despite_cancel(self._copy_data(lab, undo))
        await asyncio.sleep(power_loss_at - read_loop_time())
        restore = _PUT_COPY_BACK if seconds else ":"
        note = quote(f"it was killed and restarted with its data rolled back {seconds:g}s")
        await finish_despite_cancel(_change_while_down(lab, undo, f'{restore}; echo {note} >"$note"'))

    async def _copy_data(self, lab: Lab, undo: DestructiveUndo) -> None:
        control = lab.find_control(undo["container"])
        async with _keep_generation(undo):
            await control.pause(undo["container"])
            try:
                await _run_script(lab, undo, _COPY_DATA)
            finally:
                await control.unpause(undo["container"])


class FullSnapshots(DestructiveFault):
    """Moves a store's snapshot directory to a full file system. The rest of the store still has free space."""

    spec = FAULTS[FaultType.SNAPSHOTS_FULL].with_mechanism("symlink its `snap` directory to a full 4 kB tmpfs")

    async def check_availability(self, lab: Lab) -> Availability:
        record = await lab.find_scratch()
        if record is None:
            return NOT_IN_SCRATCH
        return await get_host(record).check_full_folder()

    async def damage_store(self, lab: Lab, undo: DestructiveUndo) -> None:
        await finish_despite_cancel(self._replace_folder(lab, undo))

    async def _replace_folder(self, lab: Lab, undo: DestructiveUndo) -> None:
        async with _keep_generation(undo) as record:
            full = await get_host(record).provide_full_folder(record, undo["service"])
            await _run_script(lab, undo, f"rm -rf snap; ln -sn {quote(full)} snap")

    async def check_effect(self, lab: Lab, undo: DestructiveUndo) -> str:
        if output := await _run_script(lab, undo, _TRY_SNAPSHOT):
            return f"{undo['service']}: {output}"
        raise NoEffectError(f"{undo['service']}'s snapshot directory is not full")


class DamagedFile(DestructiveFault):
    """Corrupts bytes in a store's Raft log or SST file while the store is down."""

    spec = FAULTS[FaultType.DAMAGED_FILE].with_mechanism(
        f"SIGKILL, write {DAMAGE_BYTES} random bytes to a file, restart"
    )

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> DestructiveUndo:
        undo = await super().plan(lab, target, spec)
        if not await _run_script(lab, undo, self._choose_search(undo)):
            lacking_text = "SST file yet; a `restart` flushes one" if undo["params"]["table"] else "Raft Engine log"
            raise PlatformError(f"{target.service} has no {lacking_text}")
        return undo

    async def damage_store(self, lab: Lab, undo: DestructiveUndo) -> None:
        script = f"file=$({self._choose_search(undo)})\n{_DAMAGE_FILE}"
        await finish_despite_cancel(_change_while_down(lab, undo, script))

    def _choose_search(self, undo: DestructiveUndo) -> str:
        return _FIND_TABLE if undo["params"]["table"] else _FIND_RAFT_LOG


def _require_record(undo: DestructiveUndo) -> ScratchRecord:
    record = read_record(undo["lab"])
    if record is None:
        raise TargetGoneError("the scratch lab was removed, which ended the fault")
    return record


def _is_renewed(record: ScratchRecord, undo: DestructiveUndo) -> bool:
    return record.generation != undo["generation"] and record.is_ready


def _describe_evidence(undo: DestructiveUndo) -> str:
    return f"logs and settings are in {get_evidence_folder(undo['lab'], undo['generation'])}"


@contextlib.asynccontextmanager
async def _keep_generation(undo: DestructiveUndo) -> AsyncIterator[ScratchRecord]:
    """Hold a shared lab lock during a fault step, so that a revert in another process cannot recreate the lab."""
    async with lock_lab(undo["lab"], is_shared=True) as record:
        if record is None or record.generation != undo["generation"]:
            raise PlatformError("the lab has since been recreated or removed")
        yield record


async def _run_script(lab: Lab, undo: DestructiveUndo, script: str) -> str:
    record = _require_record(undo)
    return (await get_host(record).run_script(lab, record, undo["service"], _SCRIPT_START + script)).strip()


async def _change_while_down(lab: Lab, undo: DestructiveUndo, script: str) -> None:
    control = lab.find_control(undo["container"])
    async with _keep_generation(undo):
        await control.kill(undo["container"])
        await _run_script(lab, undo, script)
        await control.start(undo["container"])


DESTRUCTIVE_KINDS: tuple[FaultKind[Any, Any], ...] = (LyingDisk(), FullSnapshots(), DamagedFile())
