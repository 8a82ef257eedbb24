"""Manages session recordings: file naming, write errors and compression."""

import contextlib
import fcntl
import gzip
import logging
import os
import re
import shutil
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from console.model.observation import LAB, Observation
from console.monitor.observe.record import PACKED_SUFFIX, RecordWriter, find_file, group_parts
from console.storage.folder import is_in_use
from console.util.data_folder import make_private_folder

from .retention import EXPIRES_FIELD, format_stamp, measure_parts

LOG = logging.getLogger(__name__)
FRESH_S = 600.0  # a recording that changed this recently is not compressed
COMPRESSION_LEVEL = 4
FLUSH_PERIOD_S = 1.0
MAX_NAME_LENGTH = 80  # maximum length of the project name in a file name
START_DELAY_S = 5.0  # avoid competing with session startup for CPU
_UNSAFE_CHARACTERS = re.compile(r"[^\w-]+", re.ASCII)  # project names come from untrusted labels


def lock_record(path: Path) -> int:
    """Lock a recording as in use until the returned file descriptor is closed. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def compress_ended_records(folder: Path) -> None:
    """Compress finished recordings. Recent ones are skipped, because the user may still be working with them."""
    for names in group_parts(folder).values():
        plain = [name for name in names if not name.endswith(PACKED_SUFFIX)]
        if plain and time.time() - measure_parts(folder, names)[1] > FRESH_S and not is_in_use(folder / names[0]):
            for name in plain:
                if (lock := compress_part(folder / name)) is not None:
                    os.close(lock)


def compress_part(part: Path) -> int | None:
    """Replace a closed part with a compressed copy.

    Returns a descriptor that holds the new file's lock, or None if compression failed, as on a full disk.
    """
    # If a process exits during compression, the next attempt reuses this temporary file.
    unfinished_path = part.with_name(f".{part.name}.part")
    try:
        descriptor = os.open(unfinished_path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError:
        return None
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)  # another process may be compressing it
    except OSError:
        os.close(descriptor)
        return None
    try:
        with part.open("rb") as plain, os.fdopen(descriptor, "wb", closefd=False) as raw:
            raw.truncate()
            with gzip.GzipFile(part.name, "wb", COMPRESSION_LEVEL, raw) as packed:
                shutil.copyfileobj(plain, packed)
        os.fsync(descriptor)
        shutil.copystat(part, unfinished_path)  # retention is based on the modification time
        unfinished_path.rename(part.with_name(part.name + PACKED_SUFFIX))
        part.unlink()
    except OSError as error:
        LOG.info("failed to compress %s: %s", part, error)
        with contextlib.suppress(OSError):
            unfinished_path.unlink()
        os.close(descriptor)
        return None
    return descriptor


class Recording:
    """Writes observations to a recording. A write error stops the recording and is reported once, but is not fatal."""

    def __init__(self, folder: Path, name: str, header: dict[str, Any], *, megabytes: int) -> None:
        make_private_folder(folder)
        stamp = format_stamp(time.time())
        self.path = _find_free_path(folder, f"{stamp}-{_UNSAFE_CHARACTERS.sub('_', name)[:MAX_NAME_LENGTH]}")
        header = {EXPIRES_FIELD: True, **header, "dense": True, "ticks": True}
        self._writer: RecordWriter | None = RecordWriter(self.path, header, max_bytes=megabytes * 1_000_000)
        self._lock = lock_record(self.path)  # prevents other consoles from deleting it
        self._writer.closed_part = lambda part: _start_thread(partial(self._compress_part, part))
        self._packed_lock: int | None = None  # lock on the first part after it is compressed
        self._flushed = 0.0
        _start_thread(partial(compress_ended_records, folder), START_DELAY_S)
        self.error = ""  # why the recording is incomplete
        self.failed: Callable[[str], None] = lambda _: None

    def write(self, obs: Observation, *, cleaned: bool = False) -> None:
        """Write one observation.

        Args:
            cleaned: The observation has already been redacted.
        """
        if self._writer is None:
            return
        try:
            self._writer.write(obs, cleaned=cleaned)
            if obs.t - self._flushed >= FLUSH_PERIOD_S or obs.src == LAB:
                self._writer.flush()
                self._flushed = obs.t
        except (OSError, TypeError, ValueError) as error:
            self._end_recording(f"recording stopped: {error}")

    def keep_parts(self, is_needed: Callable[[float, float], bool]) -> None:
        """Exempt the parts from rotation for whose start and end time `is_needed` is true."""
        if self._writer is not None:
            self._writer.is_needed = is_needed

    def _compress_part(self, part: Path) -> None:
        lock = compress_part(part)
        if part == self.path and self._writer is not None:
            self._packed_lock = lock
        elif lock is not None:
            os.close(lock)

    def close(self) -> None:
        """Flush and close the recording."""
        self._end_recording("")

    def _end_recording(self, why: str) -> None:
        """Close the file and release its locks. Data that cannot be flushed is lost."""
        if self._writer is not None:
            writer = self._writer
            self._writer = None
            try:
                writer.close()
            except OSError as error:
                why = why or f"failed to finalize the recording: {error}"
            for lock in (self._lock, self._packed_lock):
                if lock is not None:
                    os.close(lock)
        if why:
            self.error = why
            self.failed(why)


def _start_thread(work: Callable[[], None], delay_s: float = 0.0) -> None:
    """Run compression in a daemon thread. If the console exits first, a later session finishes the work."""
    timer = threading.Timer(delay_s, work)
    timer.daemon = True
    timer.start()


def _find_free_path(folder: Path, stem: str) -> Path:
    for number in range(1000):
        path = folder / (f"{stem}.jsonl" if number == 0 else f"{stem}-{number}.jsonl")
        if not find_file(path).exists():
            return path
    raise OSError(f"{folder}: no unused file name for the recording")
