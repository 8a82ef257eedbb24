"""The flight record of a session: its place, and the handling of a full disk."""

from __future__ import annotations

import os
import re
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from console.model.data_folder import make_private_folder
from console.model.observation import LAB, Observation
from console.observe.record import RecordWriter, find_file

from .record_retention import compress_ended_records, compress_part, lock_record

FLUSH_PERIOD_S = 1.0
MAX_NAME_LENGTH = 80  # characters of the project in a file's name
START_DELAY_S = 5.0  # the start of a session needs the processor itself
_UNSAFE_CHARACTERS = re.compile(r"[^\w-]+", re.ASCII)  # the name of a project comes from container labels


class Recording:
    """Writes observations as they arrive; a failure ends the recording with one message and has no other effect."""

    def __init__(self, folder: Path, name: str, header: dict[str, Any], *, megabytes: int) -> None:
        make_private_folder(folder)
        stamp = time.strftime("%Y%m%dT%H%M%S", time.gmtime())
        self.path = _find_free_path(folder, f"{stamp}-{_UNSAFE_CHARACTERS.sub('_', name)[:MAX_NAME_LENGTH]}")
        header = {**header, "dense": True, "ticks": True}
        self._writer: RecordWriter | None = RecordWriter(self.path, header, max_bytes=megabytes * 1_000_000)
        self._lock = lock_record(self.path)  # until its end, no other console removes it
        self._writer.closed_part = lambda part: _start_thread(partial(self._compress_part, part))
        self._packed_lock: int | None = None  # of the first part, once it is compressed
        self._flushed = 0.0
        _start_thread(partial(compress_ended_records, folder), START_DELAY_S)
        self.error = ""  # why the record is incomplete
        self.failed: Callable[[str], None] = lambda _: None

    def write(self, obs: Observation, *, cleaned: bool = False) -> None:
        """Add one observation; `cleaned`: its secrets are already removed."""
        if self._writer is None:
            return
        try:
            self._writer.write(obs, cleaned=cleaned)
            if obs.t - self._flushed >= FLUSH_PERIOD_S or obs.src == LAB:
                self._writer.flush()
                self._flushed = obs.t
        except (OSError, TypeError, ValueError) as error:
            self._end_recording(f"the flight record ends here: {error}")

    def _compress_part(self, part: Path) -> None:
        lock = compress_part(part)
        if part == self.path and self._writer is not None:
            self._packed_lock = lock
        elif lock is not None:
            os.close(lock)

    def close(self) -> None:
        """Finish the file."""
        self._end_recording("")

    def _end_recording(self, why: str) -> None:
        """Close the file; data that can no longer be flushed is lost."""
        if self._writer is not None:
            writer, self._writer = self._writer, None
            try:
                writer.close()
            except OSError as error:
                why = why or f"the flight record's end could not be written: {error}"
            for lock in (self._lock, self._packed_lock):
                if lock is not None:
                    os.close(lock)
        if why:
            self.error = why
            self.failed(why)


def _start_thread(work: Callable[[], None], delay_s: float = 0.0) -> None:
    """Compress beside the session. The exit does not wait for it: a later session does what is left."""
    timer = threading.Timer(delay_s, work)
    timer.daemon = True
    timer.start()


def _find_free_path(folder: Path, stem: str) -> Path:
    for number in range(1000):
        path = folder / (f"{stem}.jsonl" if number == 0 else f"{stem}-{number}.jsonl")
        if not find_file(path).exists():
            return path
    raise OSError(f"{folder}: no free name for a record")
