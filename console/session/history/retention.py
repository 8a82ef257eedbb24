"""Decides which recordings expire, and deletes them."""

import asyncio
import contextlib
import gzip
import os
import time
import zlib
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from console.monitor.observe.record import PACKED_SUFFIX, group_parts
from console.settings import RecordSettings
from console.storage import Database
from console.storage.checklists import list_real_recordings
from console.storage.folder import is_in_use
from console.storage.runs import list_record_uses, read_complete_since
from console.workloads.consistency.config import list_violation_recordings

RECORD_FOLDER = "records"  # in the data directory
DAY_S = 86_400.0
EXPIRES_FIELD = "expires"  # in the header; without it, a recording was promised to last as long as any ticket or run
MAX_HEADER_BYTES = 4096


class RecordUses(NamedTuple):
    """The file names of the recordings that stored data refers to."""

    needed: Collection[str] = ()  # by a violation, a saved result, or an open or annotated ticket, of a real cluster
    referenced: Collection[str] = ()  # by any ticket or run
    complete_since: float = 0.0  # Unix seconds; the uses of a recording that began earlier are unknown


class OldRecord(NamedTuple):
    """A recording that exceeds a limit."""

    parts: list[Path]
    size: int
    is_kept: bool


async def read_record_uses(db: Database) -> RecordUses:
    """Raises StorageError and OSError."""
    is_needed_by_name = await list_record_uses(db)
    results = await asyncio.to_thread(list_real_recordings, db.path.parent)
    violations = await asyncio.to_thread(list_violation_recordings, db.path.parent)
    needed = {*results, *violations, *(name for name, is_needed in is_needed_by_name.items() if is_needed)}
    return RecordUses(needed, is_needed_by_name, await read_complete_since(db))


def format_stamp(wall: float) -> str:
    """Return the start of the file name of a recording that begins at this Unix time. Stamps sort by time."""
    return time.strftime("%Y%m%dT%H%M%S", time.gmtime(wall))


def remove_old_records(folder: Path, settings: RecordSettings, uses: RecordUses) -> None:
    """Delete the recordings that exceed a limit and are not kept, with all their parts.

    A recording that is still being written is locked and is kept. On file systems without locks, nothing is deleted.
    """
    for record in list_old_records(folder, settings, uses):
        if not record.is_kept:
            for part in record.parts:
                part.unlink(missing_ok=True)


def list_old_records(folder: Path, settings: RecordSettings, uses: RecordUses) -> Iterator[OldRecord]:
    """Yield the recordings that exceed the count, age or size limit, newest first. Kept ones count toward the size."""
    kept_bytes = 0
    now = time.time()
    # The recording that is about to start has rank 1.
    for rank, (name, names) in enumerate(reversed(group_parts(folder).items()), 2):
        size, modified_at = measure_parts(folder, names)
        kept_bytes += size
        exceeds_count = settings.keep is not None and rank > settings.keep
        exceeds_age = now - modified_at > settings.days * DAY_S
        if exceeds_count or exceeds_age or kept_bytes > settings.total_megabytes * 1_000_000:
            parts = [folder / each for each in names]
            is_promised = name in uses.needed or (name in uses.referenced and not _may_expire(parts[0]))
            is_kept = is_promised or name < format_stamp(uses.complete_since) or is_in_use(parts[0])
            kept_bytes -= 0 if is_kept else size
            yield OldRecord(parts, size, is_kept)


def measure_parts(folder: Path, names: Collection[str]) -> tuple[int, float]:
    """Return a recording's size in bytes and its last modification time, ignoring deleted parts."""
    stats = []
    for name in names:
        with contextlib.suppress(FileNotFoundError):
            stats.append(os.stat(f"{folder}/{name}"))  # `Path` would take most of the time.
    return sum(each.st_size for each in stats), max((each.st_mtime for each in stats), default=0.0)


def _may_expire(first_part: Path) -> bool:
    try:
        with (gzip.open if first_part.suffix == PACKED_SUFFIX else open)(first_part, "rb") as file:
            return f'"{EXPIRES_FIELD}":true'.encode() in file.readline(MAX_HEADER_BYTES)
    except OSError, EOFError, zlib.error:
        return False
