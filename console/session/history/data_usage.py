"""The `doctor` check of how much space the data directory takes, and how to free it."""

import asyncio
import contextlib
import math
import os
import shlex
from pathlib import Path

from console.faults.platform import DoctorCheck
from console.settings import RecordSettings
from console.storage import Database
from console.util.formatting import pluralize
from console.util.quantity import format_size

from .retention import RecordUses, list_old_records, read_record_uses

CHECK_NAME = "disk usage"
MAX_NAMED_ENTRIES = 3


async def check_data_usage(db: Database, record_folder: Path, settings: RecordSettings) -> DoctorCheck:
    """Return a note if recordings are kept beyond the limits. Raises StorageError."""
    try:
        return await asyncio.to_thread(_describe_usage, record_folder, settings, await read_record_uses(db))
    except OSError as error:
        return DoctorCheck(CHECK_NAME, ok=None, message=f"unknown: {error.strerror}: {error.filename}")


def _describe_usage(folder: Path, settings: RecordSettings, uses: RecordUses) -> DoctorCheck:
    sizes = {entry.name: _measure_tree(entry) for entry in folder.parent.iterdir()}
    largest = sorted(sizes, key=sizes.__getitem__, reverse=True)[:MAX_NAMED_ENTRIES]
    message = (
        f"{format_size(sum(sizes.values()))} ({', '.join(f'{name} {format_size(sizes[name])}' for name in largest)})"
    )
    kept = [record.size for record in list_old_records(folder, settings, uses) if record.is_kept]
    if not kept:
        return DoctorCheck(CHECK_NAME, ok=True, message=message)
    recordings = f"{pluralize(len(kept), 'recording')} ({format_size(sum(kept))})"
    message += f"; results, tickets or a replaced database keep {recordings} beyond the [record] limits"
    days = math.ceil(settings.days)
    command = f"find {shlex.quote(str(folder))} -name '*.jsonl*' -mtime +{days - 1} -delete"
    remedy = f"to delete those older than {pluralize(days, 'day')}, close all consoles and run: {command}"
    return DoctorCheck(CHECK_NAME, ok=None, message=message, remedy=remedy)


def _measure_tree(path: Path) -> int:
    """Return the bytes on disk, without following links. A running lab can delete a file at any time."""
    files = (f"{parent}/{name}" for parent, _, names in os.walk(path) for name in names)
    size = 0
    for file in files if path.is_dir() and not path.is_symlink() else (str(path),):
        with contextlib.suppress(OSError):
            size += 512 * os.lstat(file).st_blocks
    return size
