"""The record of a scratch lab in the data folder. It alone makes a cluster a scratch lab: no label or name does."""

from __future__ import annotations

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

from console.boundary import caps
from console.boundary.text_file import read_file
from console.model.lab_sizing import DEFAULT_BUDGET, MemoryBudget
from console.model.platform import PlatformError
from console.model.scratch import MEMBER_NAMES, PROXY_NAME, ScratchSpec
from console.observe.supervised_source import run_meanwhile
from console.settings import get_state_dir
from console.util.data_folder import make_private_folder, refuse_link

SCRATCH_FOLDER = "scratch"  # in the data folder
NAME_PATTERN = re.compile(r"scratch-[0-9a-f]{6}")
RECORD_FILE = "lab.json"
LOCK_POLL_S = 0.1
WANTED_POLL_S = 0.5
WANTED_FILE = "wanted"  # in the folder of a lab; a process that waits for its sole lock keeps touching it
# Above TiKV's usual ports, and below those that the kernel hands out while a server is down.
_PORTS = range(21_000, 23_000)


class ServerPorts(msgspec.Struct, frozen=True):
    """The ports of one server on the loopback."""

    client: int
    second: int  # the peer port of a PD member, or the status port of a store or TiDB server


class ScratchRecord(msgspec.Struct, frozen=True):
    """All that is needed to find a scratch lab, to make it anew, and to remove it."""

    name: str  # also the name of its project
    platform: str
    spec: ScratchSpec
    ports: dict[str, ServerPorts]  # by the spec's `process_names`
    programs: dict[str, str]  # the binary or image of each kind of server, and of `haproxy`
    address: str  # of the lab on its platform
    is_temporary: bool = False  # it ends with the command that has made it
    generation: int = 0  # counts how often it was made anew
    is_ready: bool = False  # this generation has come up in full
    is_ending: bool = False  # it is being removed, so no revert makes it anew
    versions: dict[str, str] = {}  # by kind of server, as the servers report them
    instances: tuple[str, ...] = ()  # the ids that the platform gave to the servers of this generation
    memory: MemoryBudget = DEFAULT_BUDGET

    def format_config(self, server: str) -> str:
        """Return the config file of one server."""
        return self.spec.format_config(server, self.memory)

    @property
    def folder(self) -> Path:
        """The folder that holds the record, and the files of bare processes."""
        return get_lab_folder(self.name)

    @property
    def pd_urls(self) -> dict[str, str]:
        """The addresses of PD's members, by their names."""
        return {name: f"http://127.0.0.1:{self.ports[name].client}" for name in MEMBER_NAMES}

    @property
    def sql_endpoint(self) -> str:
        """The `host:port` for SQL clients: the proxy, or the only TiDB server. It is empty in a lab without TiDB.

        It survives faults and rebuilds. The user is `root`, with no password.
        """
        if not self.spec.tidb:
            return ""
        name = PROXY_NAME if self.spec.proxy_names else self.spec.tidb_names[0]
        return f"127.0.0.1:{self.ports[name].client}"


def get_lab_folder(name: str) -> Path:
    """Return the folder of a scratch lab, by the real path of the data folder."""
    return Path(os.path.realpath(get_state_dir()), SCRATCH_FOLDER, name)


def create_name() -> str:
    """Return the name of a new scratch lab."""
    return f"scratch-{secrets.token_hex(3)}"


def choose_ports(spec: ScratchSpec) -> dict[str, ServerPorts]:
    """Return free ports for every server. Those of other scratch labs are taken, also while a server is down."""
    taken_ports = {
        port for lab in list_records() for ports in lab.ports.values() for port in (ports.client, ports.second)
    }
    shuffled_ports = random.SystemRandom().sample(_PORTS, len(_PORTS))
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
    """Return the record of a scratch lab; None if there is no such lab."""
    if not NAME_PATTERN.fullmatch(name):
        return None
    try:
        return _load_record(name)
    except (OSError, ValueError):
        return None


def _load_record(name: str) -> ScratchRecord:
    """Raises OSError and ValueError."""
    record = msgspec.json.decode(read_file(get_lab_folder(name) / RECORD_FILE, caps.OWN_FILE), type=ScratchRecord)
    if record.name != name:
        raise ValueError("the record belongs to another lab")
    return record


def check_records(only: str | None = None) -> None:
    """Raise PlatformError if a lab, or the one that is named, has a record that cannot be read. Raises OSError."""
    try:
        names = os.listdir(get_state_dir() / SCRATCH_FOLDER)
    except (FileNotFoundError, NotADirectoryError):
        return
    for name in sorted(filter(NAME_PATTERN.fullmatch, names)):
        if only not in (None, name):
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
    """Return the records of all scratch labs of this data folder."""
    folders = sorted((get_state_dir() / SCRATCH_FOLDER).glob("scratch-*"))
    return [record for folder in folders if (record := read_record(folder.name))]


def find_running_record() -> ScratchRecord | None:
    """Return the lab of `up --scratch`, which stays until `down`; None if there is none."""
    return next((record for record in list_records() if not record.is_temporary), None)


def make_lab_folder(name: str) -> Path:
    """Create the folder of a lab unless it exists. Raises OSError."""
    folder = get_lab_folder(name)
    make_private_folder(folder.parent.parent)
    make_private_folder(folder.parent)
    return make_private_folder(folder)


def write_record(record: ScratchRecord) -> ScratchRecord:
    """Store a record, so that a reader sees the old or the new one, and return it. Raises OSError."""
    draft = record.folder / f"{RECORD_FILE}.{secrets.token_hex(4)}"
    with draft.open("xb") as file:
        file.write(msgspec.json.encode(record))
        if os.geteuid() == 0:  # The lab's own user has to read it too.
            os.fchown(file.fileno(), record.folder.stat().st_uid, -1)
    draft.replace(record.folder / RECORD_FILE)
    return record


@contextlib.asynccontextmanager
async def lock_lab(name: str, *, is_shared: bool = False) -> AsyncIterator[ScratchRecord | None]:
    """Yield the present record of a lab, while nobody else makes it anew or removes it. Yields None for any other name.

    Args:
        is_shared: The caller only uses the lab, as others may at the same time.
    """
    folder = None
    if NAME_PATTERN.fullmatch(name):
        with contextlib.suppress(FileNotFoundError):
            folder = os.open(get_lab_folder(name), os.O_RDONLY | os.O_DIRECTORY)
    if folder is None:
        yield None
        return
    try:
        while not try_lock(folder, is_shared=is_shared):
            if not is_shared:
                with contextlib.suppress(OSError):  # The holder may just have removed the lab.
                    refuse_link(get_lab_folder(name) / WANTED_FILE).touch()
            await asyncio.sleep(LOCK_POLL_S)
        yield read_record(name)
    finally:
        os.close(folder)


@contextlib.asynccontextmanager
async def use_lab(name: str, stop: Callable[[], None]) -> AsyncIterator[None]:
    """Hold off the end of a scratch lab during a block, and call `stop` when somebody waits for that end.

    A check that went on in a fresh lab would find all its writes lost.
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
        async with run_meanwhile("end of the scratch lab", watch()):
            yield


def _read_wanted_at(name: str) -> int | None:
    try:
        return (get_lab_folder(name) / WANTED_FILE).stat().st_mtime_ns
    except OSError:
        return None


def try_lock(descriptor: int, *, is_shared: bool = False) -> bool:
    """Lock a file until it is closed or its process dies; return False if somebody else has the lock."""
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
