"""The on-disk record of a scratch lab, and the lock that protects it.

A cluster counts as a scratch lab only if it has a record. Labels and names are never sufficient.
"""

import asyncio
import contextlib
import fcntl
import os
import random
import re
import secrets
import socket
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import msgspec

from console.model.labs.lab_sizing import DEFAULT_BUDGET, MemoryBudget
from console.model.platform import PlatformError
from console.model.scratch import MEMBER_NAMES, PROXY_NAME, ScratchSpec
from console.monitor.observe.supervised_source import run_concurrently
from console.settings import get_state_dir
from console.util.data_folder import make_private_folder, refuse_link
from console.util.input import caps
from console.util.input.text_file import read_file

SCRATCH_FOLDER = "scratch"  # relative to the data directory
NAME_PATTERN = re.compile(r"scratch-[0-9a-f]{6}")
RECORD_FILE = "lab.json"
LOCK_POLL_S = 0.1
WANTED_POLL_S = 0.5
WANTED_FILE = "wanted"  # a file in the lab directory that a process touches while it waits for the exclusive lock
# Above TiKV's default ports, and below the ephemeral range, which the kernel could assign while a server is down.
_PORTS = range(21_000, 23_000)


class ServerPorts(msgspec.Struct, frozen=True):
    """A server's ports on the loopback interface."""

    client: int
    second: int  # the peer port of a PD member, or the status port of a store or TiDB server


class ScratchRecord(msgspec.Struct, frozen=True):
    """The state needed to find, rebuild and remove a scratch lab."""

    name: str  # also the project name
    platform: str
    spec: ScratchSpec
    ports: dict[str, ServerPorts]  # keyed by the spec's `process_names`
    programs: dict[str, str]  # the binary or image for each server type and for `haproxy`
    address: str  # the lab's address on its platform
    is_temporary: bool = False  # removed when the command that created it exits
    generation: int = 0  # incremented on every build
    is_ready: bool = False  # this generation has finished starting
    is_ending: bool = False  # being removed, so reverts must not rebuild it
    versions: dict[str, str] = {}  # by server type, as reported by the servers
    instances: tuple[str, ...] = ()  # the platform's IDs for this generation's servers
    memory: MemoryBudget = DEFAULT_BUDGET

    def format_config(self, server: str) -> str:
        return self.spec.format_config(server, self.memory)

    @property
    def folder(self) -> Path:
        """The directory that holds the record and, for bare processes, the servers' files."""
        return get_lab_folder(self.name)

    @property
    def pd_urls(self) -> dict[str, str]:
        """The client URL of each PD member, by name."""
        return {name: f"http://127.0.0.1:{self.ports[name].client}" for name in MEMBER_NAMES}

    @property
    def sql_endpoint(self) -> str:
        """The `host:port` for SQL clients: the proxy, or the only TiDB server. Empty if the lab has no TiDB.

        The endpoint stays the same across faults and rebuilds. The user is `root`, with no password.
        """
        if not self.spec.tidb:
            return ""
        name = PROXY_NAME if self.spec.proxy_names else self.spec.tidb_names[0]
        return f"127.0.0.1:{self.ports[name].client}"


def get_lab_folder(name: str) -> Path:
    """Return a scratch lab's directory, with symlinks in the data directory path resolved."""
    return Path(os.path.realpath(get_state_dir()), SCRATCH_FOLDER, name)


def create_name() -> str:
    return f"scratch-{secrets.token_hex(3)}"


def choose_ports(spec: ScratchSpec) -> dict[str, ServerPorts]:
    """Choose free ports for every server. Ports assigned to other scratch labs are skipped even if not in use."""
    taken_ports: set[int] = set()
    for lab in list_records():
        for ports in lab.ports.values():
            taken_ports.update((ports.client, ports.second))

    shuffled_ports = random.SystemRandom().sample(_PORTS, len(_PORTS))
    # A generator, so that only as many ports are probed as are needed.
    free = (port for port in shuffled_ports if port not in taken_ports and _is_free(port))
    try:
        return {name: ServerPorts(next(free), next(free)) for name in spec.process_names}
    except StopIteration:
        raise PlatformError(f"not enough free ports in the range {_PORTS.start}-{_PORTS.stop - 1}") from None


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def read_record(name: str) -> ScratchRecord | None:
    """Return a scratch lab's record, or None if it is missing or unreadable."""
    if not NAME_PATTERN.fullmatch(name):
        return None
    try:
        return _load_record(name)
    except OSError, ValueError:
        return None


def _load_record(name: str) -> ScratchRecord:
    """Read and validate a lab's record. Raises OSError or ValueError."""
    record = msgspec.json.decode(read_file(get_lab_folder(name) / RECORD_FILE, caps.OWN_FILE), type=ScratchRecord)
    if record.name != name:
        raise ValueError("the record belongs to another lab")
    return record


def check_records(only: str | None = None) -> None:
    """Raise PlatformError if any lab's record is unreadable. Pass `only` to check a single lab. Raises OSError."""
    try:
        names = os.listdir(get_state_dir() / SCRATCH_FOLDER)
    except FileNotFoundError, NotADirectoryError:
        return
    for name in sorted(filter(NAME_PATTERN.fullmatch, names)):
        if only is not None and name != only:
            continue
        file = get_lab_folder(name) / RECORD_FILE
        try:
            _load_record(name)
        except FileNotFoundError:
            continue  # No server starts before the record is written.
        except PermissionError as error:
            raise PlatformError(f"{file} belongs to another user; run the command as that user") from error
        except (OSError, ValueError) as error:
            raise PlatformError(f"{file} is corrupt; stop the servers of {name} and delete its directory") from error


def list_records() -> list[ScratchRecord]:
    folders = sorted((get_state_dir() / SCRATCH_FOLDER).glob("scratch-*"))
    records = [read_record(folder.name) for folder in folders]
    return [record for record in records if record is not None]


def find_running_record() -> ScratchRecord | None:
    """Return the persistent lab created by `up --scratch`, or None."""
    for record in list_records():
        if not record.is_temporary:
            return record
    return None


def make_lab_folder(name: str) -> Path:
    """Create the lab's directory if it does not exist. Raises OSError."""
    folder = get_lab_folder(name)
    make_private_folder(folder.parent.parent)
    make_private_folder(folder.parent)
    return make_private_folder(folder)


def write_record(record: ScratchRecord) -> ScratchRecord:
    """Write a record atomically and return it. Raises OSError."""
    draft = record.folder / f"{RECORD_FILE}.{secrets.token_hex(4)}"
    with draft.open("xb") as file:
        file.write(msgspec.json.encode(record))
        if os.geteuid() == 0:  # The lab's owner must still be able to read the file.
            os.fchown(file.fileno(), record.folder.stat().st_uid, -1)
    draft.replace(record.folder / RECORD_FILE)
    return record


@contextlib.asynccontextmanager
async def lock_lab(name: str, *, is_shared: bool = False, waits: bool = True) -> AsyncIterator[ScratchRecord | None]:
    """Lock a lab against rebuilds and removal, and yield its current record, or None if it is not a scratch lab.

    Args:
        is_shared: Take a shared lock, for callers that only use the lab.
        waits: If False, raise BlockingIOError instead of asking the current holder to release the lock.
    """
    descriptor = None
    if NAME_PATTERN.fullmatch(name):
        with contextlib.suppress(FileNotFoundError):
            descriptor = os.open(get_lab_folder(name), os.O_RDONLY | os.O_DIRECTORY)
    if descriptor is None:
        yield None
        return
    try:
        while not try_lock(descriptor, is_shared=is_shared):
            if not waits:
                raise BlockingIOError(f"{name} is locked")
            if not is_shared:
                with contextlib.suppress(OSError):  # The lock holder may have just removed the lab.
                    refuse_link(get_lab_folder(name) / WANTED_FILE).touch()
            await asyncio.sleep(LOCK_POLL_S)
        yield read_record(name)
    finally:
        os.close(descriptor)


@contextlib.asynccontextmanager
async def use_lab(name: str, stop: Callable[[], None]) -> AsyncIterator[None]:
    """Hold a shared lock on a scratch lab, and call `stop` when another task is waiting to rebuild or remove it.

    The caller must stop because a rebuild deletes all data. For example, a consistency check that kept running would
    report all its writes as lost.
    """

    async def watch() -> None:
        touched_at = _read_wanted_at(name)
        while _read_wanted_at(name) == touched_at:  # noqa: ASYNC110 - another process touches the file
            await asyncio.sleep(WANTED_POLL_S)
        stop()

    async with lock_lab(name, is_shared=True) as record:
        if record is None:
            yield
            return
        async with run_concurrently("end of the scratch lab", watch()):
            yield


def _read_wanted_at(name: str) -> int | None:
    try:
        return (get_lab_folder(name) / WANTED_FILE).stat().st_mtime_ns
    except OSError:
        return None


def try_lock(descriptor: int, *, is_shared: bool = False) -> bool:
    """Try to lock a file without blocking, and return whether that succeeded. Closing the file releases the lock."""
    mode = fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX
    try:
        fcntl.flock(descriptor, mode | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
