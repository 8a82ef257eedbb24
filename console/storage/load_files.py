"""The two files by which other processes hear the console's own load, and put a fault on it.

The load writes its heartbeat at every report. A fault is a file that the load looks for, and the heartbeat confirms it.
So any console, command or watchdog of the data folder can inject and revert it, and no signal is needed.
"""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import TypeVar

import msgspec

from console.model.own_load import OwnLoadState

from .leases import ProcessIdentity

LOAD_FOLDER = "loads"
MAX_FILE_BYTES = 20_000
T = TypeVar("T")


class Heartbeat(msgspec.Struct, frozen=True):
    """The latest report of a load."""

    process: ProcessIdentity
    state: OwnLoadState
    fault: str = ""  # the injection that is in force


class LoadFault(msgspec.Struct, frozen=True):
    """A fault that a load is to carry out."""

    run: str
    injection: str
    kind: str
    threads: int = 0  # of a second client
    rate: int = 0  # of a second client; 0: as fast as it goes


class LoadFiles:
    """The files of one lab. Writing and removing raise OSError."""

    def __init__(self, data_folder: Path, lab: str) -> None:
        name = hashlib.sha256(lab.encode(errors="replace")).hexdigest()[:16]
        self._heartbeat = data_folder / LOAD_FOLDER / f"{name}.json"
        self._fault = data_folder / LOAD_FOLDER / f"{name}.fault.json"

    def read_heartbeat(self) -> Heartbeat | None:
        """Return the heartbeat of a load whose process is alive."""
        heartbeat = _read_file(self._heartbeat, Heartbeat)
        return heartbeat if heartbeat is not None and heartbeat.process.alive else None

    def write_heartbeat(self, heartbeat: Heartbeat) -> None:
        """Replace the heartbeat."""
        _write_file(self._heartbeat, heartbeat)

    def read_fault(self, run_id: str) -> LoadFault | None:
        """Return the fault that was put on this load."""
        fault = _read_file(self._fault, LoadFault)
        return fault if fault is not None and fault.run == run_id else None

    def write_fault(self, fault: LoadFault) -> None:
        """Put a fault on a load."""
        _write_file(self._fault, fault)

    def remove_fault(self, injection: str) -> None:
        """Take the fault away, if it is that of this injection."""
        fault = _read_file(self._fault, LoadFault)
        if fault is not None and fault.injection == injection:
            self._fault.unlink(missing_ok=True)

    def remove_all(self, run_id: str) -> None:
        """Remove the files of a load that has ended."""
        if self.read_fault(run_id) is not None:
            self._fault.unlink(missing_ok=True)
        heartbeat = _read_file(self._heartbeat, Heartbeat)
        if heartbeat is not None and heartbeat.state.run == run_id:
            self._heartbeat.unlink(missing_ok=True)


def _read_file(path: Path, kind: type[T]) -> T | None:
    try:
        with path.open("rb") as file:
            return msgspec.json.decode(file.read(MAX_FILE_BYTES), type=kind)
    except (OSError, ValueError, msgspec.DecodeError):
        return None


def _write_file(path: Path, content: msgspec.Struct) -> None:
    path.parent.mkdir(mode=0o700, exist_ok=True)
    draft = path.with_suffix(".new")
    draft.write_bytes(msgspec.json.encode(content))
    draft.replace(path)
