"""The servers that run on this machine, read from their command lines and configuration files."""

from __future__ import annotations

import contextlib
import os
import re
import sys
import time
import tomllib
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import psutil
from msgspec import Struct

from console.boundary import caps
from console.boundary.text_file import read_text_file
from console.model.component import SERVER_ROLES, Role
from console.model.text import pluralize
from console.storage.leases import read_boot_id, read_process_stat
from console.tikv.address import join_address, split_address
from console.tikv.command_line import find_program_role, read_flags

LOOPBACK_HOST = "127.0.0.1"
PD_PEER_PORT = 2380
# The environment may hold secrets, so only these variables are kept for another start.
KEPT_VARIABLES = (
    *("PATH", "HOME", "TZ", "LD_LIBRARY_PATH", "MALLOC_CONF", "RUST_BACKTRACE"),
    *("GODEBUG", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "PD_SERVICE_MODE"),
)
_PLAYGROUND_PATTERN = re.compile(r"(?:tiup-)?playground(-ng)?")
_PROGRAM_PATTERN = re.compile("|".join(name for role in SERVER_ROLES for name in role.traits.programs).encode())
# The places of a value, of which the first that is given counts: options without their dashes, and keys of the file.
_CLIENT_PLACES = (
    *("advertise-addr", "advertise-client-urls", "server.advertise-addr", "flash.service_addr", "proxy.addr"),
    *("addr", "A", "client-urls", "P", "server.addr", "port"),
)
_STATUS_PLACES = (
    *("status-addr", "status", "server.status-addr", "status.status-port", "flash.proxy.status-addr", "api.addr"),
    *("advertise-client-urls", "client-urls"),
)
_PEER_PLACES = ("advertise-peer-urls", "peer-urls")
_PD_PLACES = ("pd-endpoints", "pd", "pd.endpoints", "raft.pd_addr", "proxy.pd-addrs", "path")
_LOG_PLACES = ("log-file", "f", "log.file.filename", "log.log-file.filename", "logger.log")
_DATA_PLACES = ("data-dir", "s", "storage.data-dir")
_HOST_PLACES = ("advertise-address", "host")


class Instance(Struct, frozen=True):
    """One server of a cluster. `dialled`: the addresses that others connect to, first that of its clients. `status`:
    the address of its HTTP port. `host`: empty for this machine."""

    name: str
    role: Role
    dialled: tuple[str, ...]
    status: str
    log: str = ""
    data: str = ""
    host: str = ""
    errors: str = ""  # the file behind its standard error, where a panic of Go goes

    @property
    def files(self) -> tuple[str, ...]:
        """The files in which it may leave last words."""
        return tuple(dict.fromkeys(file for file in (self.log, self.errors) if file))

    @property
    def id(self) -> str:
        """Its id, which outlasts its processes."""
        return f"{self.role}@{self.dialled[0]}"


class ProcessId(Struct, frozen=True):
    """A process: a number can be used again, but not with the same start."""

    pid: int
    start: str

    def find_process(self) -> psutil.Process | None:
        """Return the process if this very one still runs."""
        with contextlib.suppress(psutil.Error):
            process = psutil.Process(self.pid)
            if identify_process(process) == self and process.status() != psutil.STATUS_ZOMBIE:
                return process
        return None


class Playground(Struct, frozen=True):
    """The `tiup playground` of a server. `needs_each_role`: it ends with its last own child of a role, and not only
    with the last of all."""

    process: ProcessId
    tag: str
    needs_each_role: bool


class LocalServer(Struct, frozen=True):
    """A server of this machine with its last process, and all that starts it again. `folder` is empty where the
    process is another user's. `is_child`: the playground has started this process itself."""

    instance: Instance
    process: ProcessId
    started_at: str
    command: tuple[str, ...]
    pd: tuple[str, ...] = ()
    folder: str = ""
    environment: dict[str, str] = {}
    output: str = ""
    user: tuple[int, int] = (0, 0)
    playground: Playground | None = None
    is_child: bool = False

    def open_file(self, path: str) -> int:
        """Return a descriptor for reading one of its files. Raises OSError."""
        return os.open(path, os.O_RDONLY | os.O_NONBLOCK)


def identify_process(process: psutil.Process) -> ProcessId:
    """Return the identity of a process. On Linux its start is counted from the boot, which no clock changes."""
    return ProcessId(process.pid, f"{read_boot_id()} {read_process_stat(process.pid)[1] or process.create_time()}")


def format_start(process: psutil.Process) -> str:
    """Return the start of a process as `ContainerFacts` has it."""
    return datetime.fromtimestamp(process.create_time(), UTC).isoformat()


def read_start_error() -> float:
    """Return by how many seconds `format_start` is early: Linux tells the time of its boot in whole seconds."""
    if sys.platform != "linux":
        return 0.0
    return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) - psutil.boot_time()


def _may_be_server(pid: int) -> bool:
    """Return whether the name of a server is in a command line, at a tenth of the cost of reading it by psutil."""
    if sys.platform != "linux":
        return True
    file = os.open(f"/proc/{pid}/cmdline", os.O_RDONLY)
    try:
        return _PROGRAM_PATTERN.search(os.read(file, caps.MAX_TEXT_LENGTH)) is not None
    finally:
        os.close(file)


def find_servers(known: frozenset[ProcessId] = frozenset()) -> list[LocalServer]:
    """Return the servers that run outside containers, except known ones, in the order of their addresses."""
    found = []
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error, OSError):
            if not _may_be_server(pid):
                continue
            process = psutil.Process(pid)
            command = process.cmdline()
            role = find_program_role("", [_name_program(command), *command[1:3]]) if command else Role.OTHER
            is_server = role in SERVER_ROLES and _name_program(command) in role.traits.programs
            if is_server and not _is_in_container(pid) and identify_process(process) not in known:
                found.append(_read_server(process, role, command))
    return sorted(found, key=lambda server: server.instance.dialled)


def describe_running() -> str:
    """Return a sentence about the cluster that runs here, or an empty text."""
    roles = [server.instance.role for server in find_servers()]
    if Role.PD not in roles:
        return ""
    servers = f"{pluralize(roles.count(Role.PD), 'PD member')} and {pluralize(roles.count(Role.STORE), 'store')}"
    return f"`chaos-console --local` opens the {servers} that run on this machine"


def _name_program(command: Sequence[str]) -> str:
    """Return the name of the program, or of the script that Python runs."""
    names = [os.path.basename(word) for word in command[:4] if not word.startswith("-")][:2]
    return names[-1] if names and names[0].startswith("python") else "".join(names[:1])


def _is_in_container(pid: int) -> bool:
    """Return whether a process has other process numbers or another network than this one."""

    def count_numbers(whose: object) -> int:
        lines = Path(f"/proc/{whose}/status").read_text(errors="replace").splitlines()
        return sum(len(line.split()) for line in lines if line.startswith("NSpid:"))

    with contextlib.suppress(OSError):  # the network of another user's process is not told
        return count_numbers(pid) != count_numbers("self") or not os.path.samefile(
            f"/proc/{pid}/ns/net", "/proc/thread-self/ns/net"
        )
    return False


def _read_server(process: psutil.Process, role: Role, command: list[str]) -> LocalServer:
    folder, output, environment = "", "", {}
    with contextlib.suppress(psutil.AccessDenied):
        folder = process.cwd()
        environment = {name: value for name, value in process.environ().items() if name in KEPT_VARIABLES}
        output = next((file.path for file in process.open_files() if file.fd == 2), "")
        named = os.path.join(folder, command[0])
        command = [named if os.path.realpath(named) == process.exe() else process.exe(), *command[1:]]
    flags = {name.lstrip("-"): value for name, value in read_flags(command).items()}
    given = _read_config(folder, flags.get("config") or flags.get("C") or flags.get("config-file")) | flags

    def read(places: Sequence[str]) -> str:
        return next((given[place] for place in places if given.get(place)), "")

    host, traits = read(_HOST_PLACES), role.traits
    client = complete_address(read(_CLIENT_PLACES), host, traits.client_port or traits.port)
    status = client if role is Role.TICDC else complete_address(read(_STATUS_PLACES), host, traits.port)
    peers = (complete_address(read(_PEER_PLACES), host, PD_PEER_PORT),) if role is Role.PD else ()
    log, data = (os.path.join(folder, path) if path else "" for path in (read(_LOG_PLACES), read(_DATA_PLACES)))
    name = read(("name",)) or os.path.basename(data.removesuffix("/data") or folder)
    playground = _find_playground(process, folder)
    return LocalServer(
        Instance(name, role, (client, *peers), status, log or output, data or folder, errors=output),
        identify_process(process),
        format_start(process),
        tuple(command),
        (client,)
        if peers
        else tuple(complete_address(a, "", Role.PD.traits.port) for a in read(_PD_PLACES).split(",")),
        folder,
        environment,
        output,
        (process.uids().real, process.gids().real),
        playground,
        playground is not None,
    )


def _read_config(folder: str, name: str | None) -> dict[str, str]:
    """Return the values of a configuration file by their dotted keys; none of a file that cannot be read."""

    def flatten(table: Mapping[str, Any], prefix: str) -> dict[str, str]:
        values: dict[str, str] = {}
        for key, value in table.items():
            if isinstance(value, dict):
                values |= flatten(value, f"{prefix}{key}.")
            else:
                values[prefix + key] = ",".join(map(str, value)) if isinstance(value, list) else str(value)
        return values

    try:
        is_file = name and Path(folder, name).is_file()
        return (
            flatten(tomllib.loads(read_text_file(Path(folder, name or ""), caps.SETTINGS_FILE)), "") if is_file else {}
        )
    except (OSError, ValueError, RecursionError):
        return {}


def complete_address(text: str, host: str, port: int) -> str:
    """Return `host:port` of the first of several addresses, of a URL or of a bare port."""
    first = text.partition(",")[0].strip()
    named, number = (host, int(first[:5])) if first.isdecimal() else split_address(first)
    named = named or host
    return join_address(LOOPBACK_HOST if named in ("", "0.0.0.0", "::", "localhost") else named, number or port)  # noqa: S104


def _find_playground(process: psutil.Process, folder: str) -> Playground | None:
    """The folder of a playground's server is `data/TAG/tikv-0`."""
    parent = process.parent()
    if parent is None or not (match := _PLAYGROUND_PATTERN.fullmatch(_name_program(parent.cmdline()))):
        return None
    return Playground(identify_process(parent), Path(folder).parent.name, needs_each_role=bool(match[1]))
