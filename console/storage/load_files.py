"""The heartbeat and fault files through which other processes monitor and control the built-in workload.

The workload writes its heartbeat with every report that another console could read. It polls the fault file, and
confirms an active fault in its heartbeat. Any console, command or watchdog that shares the data directory can therefore
inject and revert faults without sending signals.
"""

import hashlib
from pathlib import Path

import msgspec

from console.model.clients.builtin_load import BuiltinLoadState
from console.util.host_identity import ProcessIdentity

LOAD_FOLDER = "loads"
MAX_FILE_BYTES = 20_000


class Heartbeat(msgspec.Struct, frozen=True):
    process: ProcessIdentity
    state: BuiltinLoadState
    fault: str = ""  # the ID of the active injection, if any


class LoadFault(msgspec.Struct, frozen=True):
    """A fault that the workload is asked to apply."""

    run: str
    injection: str
    kind: str
    threads: int = 0  # thread count of the second client
    rate: int = 0  # request rate of the second client; 0 is unlimited


class LoadFiles:
    """The heartbeat and fault files of one lab. Methods that write or remove files raise OSError."""

    def __init__(self, data_folder: Path, lab: str) -> None:
        name = hashlib.sha256(lab.encode(errors="replace")).hexdigest()[:16]
        self._heartbeat = data_folder / LOAD_FOLDER / f"{name}.json"
        self._fault = data_folder / LOAD_FOLDER / f"{name}.fault.json"

    def read_heartbeat(self) -> Heartbeat | None:
        """Return the workload's heartbeat, or None if its process is not running."""
        heartbeat = _read_file(self._heartbeat, Heartbeat)
        return heartbeat if heartbeat is not None and heartbeat.process.alive else None

    def write_heartbeat(self, heartbeat: Heartbeat) -> None:
        """Atomically replace the heartbeat."""
        _write_file(self._heartbeat, heartbeat)

    def read_fault(self, run_id: str) -> LoadFault | None:
        """Return the fault requested for this workload run, or None."""
        fault = _read_file(self._fault, LoadFault)
        return fault if fault is not None and fault.run == run_id else None

    def write_fault(self, fault: LoadFault) -> None:
        """Ask the workload to apply a fault."""
        _write_file(self._fault, fault)

    def remove_fault(self, injection: str) -> None:
        """Remove the fault file if it belongs to this injection."""
        fault = _read_file(self._fault, LoadFault)
        if fault is not None and fault.injection == injection:
            self._fault.unlink(missing_ok=True)

    def remove_all(self, run_id: str) -> None:
        """Remove the files of a workload run that has ended."""
        if self.read_fault(run_id) is not None:
            self._fault.unlink(missing_ok=True)
        heartbeat = _read_file(self._heartbeat, Heartbeat)
        if heartbeat is not None and heartbeat.state.run == run_id:
            self._heartbeat.unlink(missing_ok=True)


def _read_file[T](path: Path, kind: type[T]) -> T | None:
    try:
        with path.open("rb") as file:
            return msgspec.json.decode(file.read(MAX_FILE_BYTES), type=kind)
    except OSError, ValueError, msgspec.DecodeError:
        return None


def _write_file(path: Path, content: msgspec.Struct) -> None:
    path.parent.mkdir(mode=0o700, exist_ok=True)
    draft = path.with_suffix(".new")
    draft.write_bytes(msgspec.json.encode(content))
    draft.replace(path)
