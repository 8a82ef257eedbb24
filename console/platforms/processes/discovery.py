"""The servers that run on this machine, read from their command lines and configuration files."""

from __future__ import annotations

import contextlib
import os
import re
import stat
import sys
import time
import tomllib
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from typing import Any

import psutil
from msgspec import Struct

from console.boundary import caps
from console.boundary.text_file import decode_text
from console.model.component import SERVER_ROLES, Role
from console.model.platform import PlatformError
from console.storage.leases import read_boot_id, read_process_stat
from console.tikv.address import join_address, split_address
from console.tikv.command_line import find_program_role, read_flags
from console.util.formatting import pluralize
from console.util.structs import replace

from .process_settings import ProcessSettings, is_setuid, read_settings, read_user
from .supervisors import Supervisor, find_supervisor, name_program
from .users import User, read_as

LOOPBACK_HOST = "127.0.0.1"
ANY_HOSTS = ("0.0.0.0", "::")  # noqa: S104 - names, not binds
PD_PEER_PORT = 2380
ADDED_STORE_PREFIX = "chaos-console-store-"  # of the folder of a store that `scale-out` has added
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
_LISTENING_PLACES = ("addr", "A", "client-urls", "P", "server.addr", "port", "flash.service_addr", "proxy.addr")
_STATUS_PLACES = (
    *("status-addr", "status", "server.status-addr", "status.status-port", "flash.proxy.status-addr", "api.addr"),
    "client-urls",
)
_ALIAS_PLACES = ("advertise-client-urls", "client-urls", "advertise-status-addr", "server.advertise-status-addr")
_PEER_PLACES = ("advertise-peer-urls", "peer-urls")
_PD_PLACES = ("pd-endpoints", "pd", "pd.endpoints", "raft.pd_addr", "proxy.pd-addrs", "backend-endpoints")
_LOG_PLACES = ("log-file", "f", "log.file.filename", "log.log-file.filename", "logger.log")
_DATA_PLACES = ("data-dir", "s", "storage.data-dir")
_HOST_PLACES = ("advertise-address", "host")
# As in pd-server-v8.5.0.
_VERSION_PATTERN = re.compile(r"[-_.](?:v?\d[\w.+-]*|nightly|master|debug|release|patched|new|old|bak)$")


class ServerSpec(Struct, frozen=True):
    """One server of a cluster, apart from its process: where it is reached, and where its files are."""

    name: str
    role: Role
    dialled: tuple[str, ...]  # the addresses that others connect to, first that of its clients
    status: str  # where the console asks its HTTP port; empty if it has none of its own
    log: str = ""
    data: str = ""
    host: str = ""  # empty for this machine
    errors: str = ""  # the file behind its standard error, where a panic of Go goes
    listening: str = ""  # where the console reaches the port of its clients; empty for the first of `dialled`
    aliases: tuple[str, ...] = ()  # further addresses by which PD or a certificate may know it
    zone: str = ""  # from its labels in the TiUP topology

    @property
    def addresses(self) -> tuple[str, ...]:
        """All addresses that stand for it."""
        return tuple(dict.fromkeys(filter(None, (*self.dialled, *self.aliases, self.status))))

    @property
    def files(self) -> tuple[str, ...]:
        """The files in which it may leave a crash log."""
        return tuple(dict.fromkeys(file for file in (self.log, self.errors) if file))

    @property
    def is_added(self) -> bool:
        """Whether it is a store that the console has added for a while."""
        return os.path.basename(os.path.dirname(self.data)).startswith(ADDED_STORE_PREFIX)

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
    """The `tiup playground` that has started a server."""

    process: ProcessId
    tag: str
    needs_each_role: bool  # it ends with its last own child of a role, and not only with the last of all


class LocalServer(Struct, frozen=True):
    """A server of this machine with its last process, and all that starts it again."""

    instance: ServerSpec
    process: ProcessId
    started_at: str
    command: tuple[str, ...]
    pd: tuple[str, ...] = ()  # the addresses by which it knows its PD; of a member, its own
    folder: str = ""  # empty where the process is another user's
    environment: dict[str, str] = {}
    output: str = ""  # the file or the terminal behind its standard error
    user: tuple[int, int] = (0, 0)  # the ids of its user and of its main group
    playground: Playground | None = None
    is_child: bool = False  # the playground has started this process itself
    groups: tuple[int, ...] = ()
    program: str = ""  # the file that it runs, whatever its command calls it
    standard_output: str | None = None  # None in an old roster: the same as `output`
    settings: ProcessSettings | None = None
    supervisor: Supervisor | None = None
    obstacle: str = ""  # why it must not be started by the console, as another supervisor owns it
    is_command_whole: bool = True  # False once its secrets are redacted

    @property
    def owner(self) -> User:
        """The user who controls its files and its command."""
        return User(*self.user, self.groups)


def identify_process(process: psutil.Process) -> ProcessId:
    """Return the identity of a process. On Linux its start is counted from the boot, which no clock changes."""
    _, start_ticks = read_process_stat(process.pid)
    return ProcessId(process.pid, f"{read_boot_id()} {start_ticks or process.create_time()}")


def format_start(process: psutil.Process) -> str:
    """Return the start of a process as `InstanceFacts` has it."""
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


def find_servers(known_processes: frozenset[ProcessId] = frozenset()) -> list[LocalServer]:
    """Return the servers that run outside containers, except known ones, in the order of their addresses.

    A microservice of PD has the role OTHER, and the name of its service.
    """
    servers = []
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error, OSError):
            if not _may_be_server(pid):
                continue
            process = psutil.Process(pid)
            if identify_process(process) not in known_processes and (server := _read_if_server(process)):
                servers.append(server)
    return sorted(servers, key=lambda server: server.instance.dialled)


def examine_server(server: LocalServer) -> LocalServer:
    """Return a server as its process is now, with its supervisor; unchanged if that process has ended. It blocks."""
    with contextlib.suppress(psutil.Error, OSError):
        process = server.process.find_process()
        now = _read_if_server(process) if process else None
        if process is None or now is None:
            return server
        if _find_config(_read_options(now.command)) or now.instance.id != server.instance.id:
            # Its configuration may have been changed or removed since it was read.
            now = replace(now, instance=replace(server.instance, errors=now.instance.errors), pd=server.pd)
        now = replace(now, instance=replace(now.instance, name=server.instance.name), started_at=server.started_at)
        now = replace(now, playground=server.playground, is_child=server.is_child)
        if not now.folder or now.playground:
            return now
        groups = now.settings.control_groups if now.settings else ()
        try:
            return replace(now, supervisor=find_supervisor(process, groups, name_program(now.command)))
        except PlatformError as error:
            return replace(now, obstacle=str(error))
    return server


def _read_if_server(process: psutil.Process) -> LocalServer | None:
    command = process.cmdline()
    program = _VERSION_PATTERN.sub("", name_program(command))
    role = find_program_role("", [program, *command[1:3]]) if command else Role.OTHER
    service = _name_microservice(command) if program in Role.PD.traits.programs else ""
    if not service and (role not in SERVER_ROLES or program not in role.traits.programs):
        return None
    if _is_in_container(process.pid) or is_setuid(process.pid):
        return None
    if service:
        server = _read_server(process, Role.OTHER, command)
        return replace(server, instance=replace(server.instance, name=service))
    return _read_server(process, role, command)


def _name_microservice(command: Sequence[str]) -> str:
    """Return `tso` for `pd-server services tso`; empty for a member, which `services api` is too."""
    return next((name for word, name in pairwise(command[:5]) if word == "services" and name != "api"), "")


def describe_running() -> str:
    """Return a message about the cluster that runs here, or an empty text."""
    roles = [server.instance.role for server in find_servers()]
    if Role.PD not in roles:
        return ""
    servers = f"{pluralize(roles.count(Role.PD), 'PD member')} and {pluralize(roles.count(Role.STORE), 'store')}"
    return f"`chaos-console --local` opens the {servers} running on this host"


def _is_in_container(pid: int) -> bool:
    """Return whether a process has other process numbers or another network than this one."""

    def count_numbers(owner: object) -> int:
        lines = Path(f"/proc/{owner}/status").read_text(errors="replace").splitlines()
        return sum(len(line.split()) for line in lines if line.startswith("NSpid:"))

    with contextlib.suppress(OSError):  # the network of another user's process is not told
        if count_numbers(pid) != count_numbers("self"):
            return True
        return not os.path.samefile(f"/proc/{pid}/ns/net", "/proc/thread-self/ns/net")
    return False


def _read_server(process: psutil.Process, role: Role, command: list[str]) -> LocalServer:
    user = read_user(process)
    folder = ""
    program = ""
    outputs: dict[int, str] = {}
    environment = {}
    with contextlib.suppress(psutil.AccessDenied, PermissionError):
        environment = {name: value for name, value in process.environ().items() if name in KEPT_VARIABLES}
        outputs = _read_outputs(process)
        program = process.exe()
        folder = process.cwd()
        command = [os.path.join(folder, command[0]), *command[1:]]
    output = outputs.get(2, "")
    errors = "" if output.startswith("/dev/") else output
    flags = _read_options(command)
    config = _find_config(flags)
    in_file = _read_config(user, os.path.join(folder, config)) if config else {}
    given_options = in_file | flags  # an option overrides the file, as it does for the server
    log_place = _read_first(given_options, _LOG_PLACES)
    data_place = _read_first(given_options, _DATA_PLACES)
    log = os.path.join(folder, log_place) if log_place else errors
    data = os.path.join(folder, data_place) if data_place else folder
    name = given_options.get("name") or os.path.basename(data.removesuffix("/data"))
    instance = replace(_read_addresses(role, given_options), name=name, log=log, data=data, errors=errors)
    playground = _find_playground(process, folder)
    return LocalServer(
        instance,
        identify_process(process),
        format_start(process),
        tuple(command),
        pd=_list_pd_addresses(instance, given_options),
        folder=folder,
        environment=environment,
        output=output,
        user=(user.uid, user.gid),
        playground=playground,
        is_child=playground is not None,
        groups=user.groups,
        program=program,
        standard_output=outputs.get(1, ""),
        settings=read_settings(process),
    )


def _read_options(command: Sequence[str]) -> dict[str, str]:
    return {name.lstrip("-"): value for name, value in read_flags(command).items()}


def _find_config(options: Mapping[str, str]) -> str:
    return _read_first(options, ("config", "C", "config-file"))


def _read_first(options: Mapping[str, str], places: Sequence[str]) -> str:
    return next((options[place] for place in places if options.get(place)), "")


def _read_addresses(role: Role, options: Mapping[str, str]) -> ServerSpec:
    """Return a server with its addresses alone. Others dial what it advertises; the console asks where it listens."""
    default_port = role.traits.client_port or role.traits.port
    advertised_host = _read_first(options, _HOST_PLACES)
    own_host = options.get("host", "")
    client = complete_address(_read_first(options, _CLIENT_PLACES), advertised_host, default_port)
    listen_address = complete_address(_read_first(options, _LISTENING_PLACES), own_host, default_port)
    status_host = _read_first(options, ("status-host", "status.status-host")) or own_host
    status = complete_address(_read_first(options, _STATUS_PLACES), status_host, role.traits.port)
    if role is Role.TICDC:
        status = listen_address
    dial_addresses = [client]
    if role is Role.PD:
        dial_addresses.append(complete_address(_read_first(options, _PEER_PLACES), "", PD_PEER_PORT))
    named = [text for place in _ALIAS_PLACES for text in options.get(place, "").split(",") if text]
    aliases = dict.fromkeys((listen_address, *(complete_address(text, "", role.traits.port) for text in named)))
    return ServerSpec("", role, tuple(dial_addresses), status, listening=listen_address, aliases=tuple(aliases))


def _list_pd_addresses(instance: ServerSpec, options: Mapping[str, str]) -> tuple[str, ...]:
    """Return the addresses by which a server knows its PD; none for a TiDB with a storage of its own."""
    if instance.role is Role.PD:
        return tuple(dict.fromkeys((instance.dialled[0], *instance.aliases)))
    pd_option = _read_first(options, _PD_PLACES)
    if instance.role is Role.TIDB:
        pd_option = options.get("path", "").partition("?")[0]
        if options.get("store", "").lower() != "tikv" or not pd_option:
            return ()
    return tuple(complete_address(address, "", Role.PD.traits.port) for address in pd_option.split(","))


def _read_outputs(process: psutil.Process) -> dict[int, str]:
    """Return the files and terminals behind the standard output and error, by their numbers. A pipe has no path."""
    if sys.platform != "linux":
        return {file.fd: file.path for file in process.open_files()}
    outputs = {}
    for number in (1, 2):
        with contextlib.suppress(FileNotFoundError):
            path = os.readlink(f"/proc/{process.pid}/fd/{number}")
            is_pipe = stat.S_ISFIFO(os.stat(f"/proc/{process.pid}/fd/{number}").st_mode)
            if path.startswith("/") and not path.endswith(" (deleted)") and not is_pipe:
                outputs[number] = path
    return outputs


def _read_config(user: User, path: str) -> dict[str, str]:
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
        return flatten(tomllib.loads(decode_text(read_as(user, path, caps.SETTINGS_FILE), caps.SETTINGS_FILE)), "")
    except (OSError, ValueError, RecursionError):
        return {}


def complete_address(text: str, host: str, port: int) -> str:
    """Return `host:port` of the first of several addresses, of a URL or of a bare port.

    `host` and `port` fill in what the text leaves out. A server that listens everywhere is dialled on the loopback.
    """
    first = text.partition(",")[0].strip()
    if first.isdecimal():
        first = f":{first[:5]}"
    named_host, named_port = split_address(first)
    host = named_host or host
    if host in ("", "localhost", *ANY_HOSTS):
        host = LOOPBACK_HOST
    return join_address(host, named_port or port)


def _find_playground(process: psutil.Process, folder: str) -> Playground | None:
    """The folder of a playground's server is `data/TAG/tikv-0`."""
    parent = process.parent()
    if parent is None or not (match := _PLAYGROUND_PATTERN.fullmatch(name_program(parent.cmdline()))):
        return None
    return Playground(identify_process(parent), Path(folder).parent.name, needs_each_role=bool(match[1]))
