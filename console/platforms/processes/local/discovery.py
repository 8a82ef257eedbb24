"""Discovers the servers running on this machine from their command lines and config files.

The structs here are stored in rosters and revert plans, so their fields cannot be renamed.
"""

import contextlib
import itertools
import os
import re
import stat
import sys
import time
import tomllib
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import psutil
from msgspec import Struct

from console.model.component import SERVER_ROLES, Role
from console.model.platform import PlatformError
from console.model.servers.domains import LabelPairs
from console.platforms.processes import confinement
from console.platforms.processes.users import User, read_as
from console.tikv.address import join_address, split_address
from console.tikv.command_line import find_program_role, read_flags
from console.util.formatting import pluralize
from console.util.host_identity import read_boot_id, read_process_stat
from console.util.input import caps
from console.util.input.text_file import decode_text
from console.util.structs import replace

from .process_settings import ProcessSettings, is_setuid, read_settings, read_user
from .supervisors import Supervisor, find_supervisor, name_program

LOOPBACK_HOST = "127.0.0.1"
ANY_HOSTS = ("0.0.0.0", "::")  # noqa: S104 - names, not binds
PD_PEER_PORT = 2380
ADDED_STORE_PREFIX = "chaos-console-store-"  # directory name prefix of a store added by `scale-out`
# The environment may contain secrets, so only these variables are saved for restarts.
KEPT_VARIABLES = (
    *("PATH", "HOME", "TZ", "LD_LIBRARY_PATH", "MALLOC_CONF", "RUST_BACKTRACE"),
    *("GODEBUG", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "PD_SERVICE_MODE"),
)
_RESTART_VARIABLES = (*KEPT_VARIABLES, confinement.FOLDER_VARIABLE)
_PLAYGROUND_PATTERN = re.compile(r"(?:tiup-)?playground(-ng)?")
_SERVER_PROGRAMS = tuple(itertools.chain.from_iterable(role.traits.programs for role in SERVER_ROLES))
_PROGRAM_PATTERN = re.compile("|".join(_SERVER_PROGRAMS).encode())
_STDOUT = 1
_STDERR = 2
# Where to look for each value, in order of precedence: flag names without dashes, and config file keys.
_CLIENT_KEYS = (
    *("advertise-addr", "advertise-client-urls", "server.advertise-addr", "flash.service_addr", "proxy.addr"),
    *("addr", "A", "client-urls", "P", "server.addr", "port"),
)
_LISTENING_KEYS = ("addr", "A", "client-urls", "P", "server.addr", "port", "flash.service_addr", "proxy.addr")
_STATUS_KEYS = (
    *("status-addr", "status", "server.status-addr", "status.status-port", "flash.proxy.status-addr", "api.addr"),
    "client-urls",
)
_ALIAS_KEYS = ("advertise-client-urls", "client-urls", "advertise-status-addr", "server.advertise-status-addr")
_PEER_KEYS = ("advertise-peer-urls", "peer-urls")
_PD_KEYS = ("pd-endpoints", "pd", "pd.endpoints", "raft.pd_addr", "proxy.pd-addrs", "backend-endpoints")
_LOG_KEYS = ("log-file", "f", "log.file.filename", "log.log-file.filename", "logger.log")
_DATA_KEYS = ("data-dir", "s", "storage.data-dir")
_HOST_KEYS = ("advertise-address", "host")
# Matches a version suffix in a binary name, as in pd-server-v8.5.0.
_VERSION_PATTERN = re.compile(r"[-_.](?:v?\d[\w.+-]*|nightly|master|debug|release|patched|new|old|bak)$")


class ServerSpec(Struct, frozen=True):
    """A server's addresses and file locations, independent of any running process."""

    name: str
    role: Role
    dialled: tuple[str, ...]  # the advertised addresses that others dial, starting with `client_address`
    status: str  # the address of its HTTP status port, or empty if it has none
    log: str = ""  # the path of its log file
    data: str = ""  # the path of its data directory
    host: str = ""  # empty for this machine
    errors: str = ""  # the file that stderr is redirected to, which receives Go panics
    listening: str = ""  # the address that the console uses for the client port; defaults to `client_address`
    aliases: tuple[str, ...] = ()  # other addresses that PD or a certificate may use for it
    zone: str = ""  # from its labels in the TiUP topology
    site_labels: LabelPairs = ()

    @property
    def client_address(self) -> str:
        """The advertised address of its client port."""
        return self.dialled[0]

    @property
    def addresses(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(filter(None, (*self.dialled, *self.aliases, self.status))))

    @property
    def files(self) -> tuple[str, ...]:
        """The files that may contain a crash log."""
        return tuple(dict.fromkeys(file for file in (self.log, self.errors) if file))

    @property
    def is_added(self) -> bool:
        """Whether this is a temporary store added by the console."""
        return os.path.basename(os.path.dirname(self.data)).startswith(ADDED_STORE_PREFIX)

    @property
    def id(self) -> str:
        """An ID that is stable across restarts."""
        return f"{self.role}@{self.client_address}"


class ProcessId(Struct, frozen=True):
    """Identifies a process by PID and start time, since PIDs can be reused."""

    pid: int
    start: str

    def find_process(self) -> psutil.Process | None:
        """Return the process if it is still running, or None."""
        with contextlib.suppress(psutil.Error):
            process = psutil.Process(self.pid)
            if identify_process(process) == self and process.status() != psutil.STATUS_ZOMBIE:
                return process
        return None


class Playground(Struct, frozen=True):
    """The `tiup playground` process that started a server."""

    process: ProcessId
    tag: str
    needs_each_role: bool  # it exits once any role has no children left, not only when all have exited


class LocalServer(Struct, frozen=True):
    """A local server, its most recent process, and everything needed to restart it."""

    instance: ServerSpec  # what stays the same across restarts
    process: ProcessId
    started_at: str
    command: tuple[str, ...]
    pd: tuple[str, ...] = ()  # its configured PD addresses; for a PD member, its own addresses
    folder: str = ""  # the working directory; empty if the process belongs to another user
    environment: dict[str, str] = {}
    output: str = ""  # the file or terminal that stderr (not stdout) points to
    user: tuple[int, int] = (0, 0)  # UID and primary GID
    playground: Playground | None = None
    is_child: bool = False  # whether the playground started this process
    groups: tuple[int, ...] = ()
    program: str = ""  # the path of the executable, which may differ from argv[0]
    standard_output: str | None = None  # the same for stdout; None in old rosters, which used `output` for both
    settings: ProcessSettings | None = None
    supervisor: Supervisor | None = None
    obstacle: str = ""  # why the console must not start it, such as an unsupported supervisor
    is_command_whole: bool = True  # False if secrets were redacted from the command

    @property
    def owner(self) -> User:
        """The user who controls the server's files and command."""
        return User(*self.user, self.groups)


class _LaunchContext(NamedTuple):
    """How a process was started. The values are empty if the console may not read them."""

    environment: dict[str, str]
    stdout: str
    stderr: str
    program: str
    folder: str  # the working directory


def identify_process(process: psutil.Process) -> ProcessId:
    """Return a process's identity. On Linux, the start time is relative to boot, so clock changes do not affect it."""
    _, start_ticks = read_process_stat(process.pid)
    return ProcessId(process.pid, f"{read_boot_id()} {start_ticks or process.create_time()}")


def format_start(process: psutil.Process) -> str:
    """Return a process's start time in the format of `InstanceFacts.started_at`."""
    return datetime.fromtimestamp(process.create_time(), UTC).isoformat()


def read_start_time_offset() -> float:
    """Return the error of the times from `format_start`, in seconds.

    Those times are slightly early, because Linux reports its boot time in whole seconds.
    """
    if sys.platform != "linux":
        return 0.0
    return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) - psutil.boot_time()


def _may_be_server(pid: int) -> bool:
    """Return whether a command line mentions a server binary. This is ten times cheaper than using psutil."""
    if sys.platform != "linux":
        return True
    file = os.open(f"/proc/{pid}/cmdline", os.O_RDONLY)
    try:
        return _PROGRAM_PATTERN.search(os.read(file, caps.MAX_TEXT_LENGTH)) is not None
    finally:
        os.close(file)


def find_servers(known_processes: frozenset[ProcessId] = frozenset()) -> list[LocalServer]:
    """Return the servers running outside containers, sorted by address, skipping `known_processes`.

    A PD microservice gets the role OTHER and is named after its service.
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
    """Refresh a server from its process and detect its supervisor. This call blocks.

    The server is returned unchanged if the process has exited.
    """
    with contextlib.suppress(psutil.Error, OSError):
        process = server.process.find_process()
        if process is None:
            return server
        current = _read_if_server(process)
        if current is None:
            return server
        refreshed = _merge_known_values(current, server)
        if not refreshed.folder or refreshed.playground:  # another user's process, or one without a supervisor
            return refreshed
        groups = refreshed.settings.control_groups if refreshed.settings else ()
        try:
            return replace(refreshed, supervisor=find_supervisor(process, groups, name_program(refreshed.command)))
        except PlatformError as error:
            return replace(refreshed, obstacle=str(error))
    return server


def _merge_known_values(current: LocalServer, known: LocalServer) -> LocalServer:
    """Return `current`, with the values that must not change after discovery copied from `known`."""
    has_config_file = bool(_find_config(_read_flag_options(current.command)))
    if has_config_file or current.instance.id != known.instance.id:
        # Keep the original values, since the config file may have changed since it was first read.
        instance = replace(known.instance, errors=current.instance.errors)
        pd = known.pd
    else:
        instance = replace(current.instance, name=known.instance.name)
        pd = current.pd
    return replace(
        current,
        instance=instance,
        pd=pd,
        started_at=known.started_at,
        playground=known.playground,
        is_child=known.is_child,
    )


def _read_if_server(process: psutil.Process) -> LocalServer | None:
    command = process.cmdline()
    program = _VERSION_PATTERN.sub("", name_program(command))
    role = find_program_role("", [program, *command[1:3]]) if command else Role.OTHER
    service = _name_microservice(command) if program in Role.PD.traits.programs else ""
    is_server = role in SERVER_ROLES and program in role.traits.programs
    if not is_server and not service:
        return None
    if _is_in_container(process.pid) or is_setuid(process.pid):
        return None
    if service:
        server = _read_server(process, Role.OTHER, command)
        return replace(server, instance=replace(server.instance, name=service))
    return _read_server(process, role, command)


def _name_microservice(command: Sequence[str]) -> str:
    """Return the PD microservice name, such as `tso` for `pd-server services tso`.

    Returns an empty string for a regular member, including `services api`.
    """
    for word, next_word in itertools.pairwise(command[:5]):
        if word == "services" and next_word != "api":
            return next_word
    return ""


def describe_running() -> str:
    """Return a hint about the cluster running on this host, or an empty string if there is none."""
    roles = [server.instance.role for server in find_servers()]
    if Role.PD not in roles:
        return ""
    servers = f"{pluralize(roles.count(Role.PD), 'PD member')} and {pluralize(roles.count(Role.STORE), 'store')}"
    return f"`chaos-console --local` opens the {servers} running on this host"


def _is_in_container(pid: int) -> bool:
    """Return whether a process is in a different PID or network namespace than the console."""

    def count_nspid_fields(process: int | str) -> int:
        """Count the fields of the `NSpid` line, which lists one PID for each nested namespace."""
        lines = Path(f"/proc/{process}/status").read_text(errors="replace").splitlines()
        return sum(len(line.split()) for line in lines if line.startswith("NSpid:"))

    with contextlib.suppress(OSError):  # another user's network namespace is not readable
        if count_nspid_fields(pid) != count_nspid_fields("self"):
            return True
        return not os.path.samefile(f"/proc/{pid}/ns/net", "/proc/thread-self/ns/net")
    return False


def _read_server(process: psutil.Process, role: Role, command: list[str]) -> LocalServer:
    user = read_user(process)
    context = _read_launch_context(process)
    program_path = os.path.join(context.folder, command[0])
    full_command = (program_path, *command[1:])
    options = _read_all_options(full_command, user, context.folder)
    spec = _parse_spec(role, options, context)
    playground = _find_playground(process, context.folder)
    return LocalServer(
        instance=spec,
        process=identify_process(process),
        started_at=format_start(process),
        command=full_command,
        pd=_list_pd_addresses(spec, options),
        folder=context.folder,
        environment=context.environment,
        output=context.stderr,
        user=(user.uid, user.gid),
        playground=playground,
        is_child=playground is not None,
        groups=user.groups,
        program=context.program,
        standard_output=context.stdout,
        settings=read_settings(process),
    )


def _read_launch_context(process: psutil.Process) -> _LaunchContext:
    environment = {}
    outputs: dict[int, str] = {}
    program = ""
    folder = ""
    with contextlib.suppress(psutil.AccessDenied, PermissionError):
        environment = {name: value for name, value in process.environ().items() if name in _RESTART_VARIABLES}
        outputs = _read_outputs(process)
        program = process.exe()
        folder = process.cwd()  # last, because callers take it to mean that everything was readable
    return _LaunchContext(environment, outputs.get(_STDOUT, ""), outputs.get(_STDERR, ""), program, folder)


def _read_all_options(command: Sequence[str], user: User, folder: str) -> dict[str, str]:
    """Return the options from a server's config file and flags. Flags take precedence, as in the server."""
    flags = _read_flag_options(command)
    config = _find_config(flags)
    config_options = _read_config(user, os.path.join(folder, config)) if config else {}
    return config_options | flags


def _parse_spec(role: Role, options: Mapping[str, str], context: _LaunchContext) -> ServerSpec:
    stderr_file = "" if context.stderr.startswith("/dev/") else context.stderr
    log_option = _read_first(options, _LOG_KEYS)
    data_option = _read_first(options, _DATA_KEYS)
    log = os.path.join(context.folder, log_option) if log_option else stderr_file
    data = os.path.join(context.folder, data_option) if data_option else context.folder
    name = options.get("name") or os.path.basename(data.removesuffix("/data"))
    return replace(_read_addresses(role, options), name=name, log=log, data=data, errors=stderr_file)


def _read_flag_options(command: Sequence[str]) -> dict[str, str]:
    return {name.lstrip("-"): value for name, value in read_flags(command).items()}


def _find_config(options: Mapping[str, str]) -> str:
    return _read_first(options, ("config", "C", "config-file"))


def _read_first(options: Mapping[str, str], keys: Sequence[str]) -> str:
    for key in keys:
        if value := options.get(key):
            return value
    return ""


def _read_addresses(role: Role, options: Mapping[str, str]) -> ServerSpec:
    """Return a `ServerSpec` with only its addresses set.

    Other servers connect to the advertised addresses, and the console connects to the listen addresses.
    """
    default_port = role.traits.client_port or role.traits.port
    advertised_host = _read_first(options, _HOST_KEYS)
    own_host = options.get("host", "")
    client_address = complete_address(_read_first(options, _CLIENT_KEYS), advertised_host, default_port)
    listen_address = complete_address(_read_first(options, _LISTENING_KEYS), own_host, default_port)
    status_host = _read_first(options, ("status-host", "status.status-host")) or own_host
    status_address = complete_address(_read_first(options, _STATUS_KEYS), status_host, role.traits.port)
    if role is Role.TICDC:
        status_address = listen_address
    advertised_addresses = [client_address]
    if role is Role.PD:
        advertised_addresses.append(complete_address(_read_first(options, _PEER_KEYS), "", PD_PEER_PORT))

    aliases = [listen_address]
    for key in _ALIAS_KEYS:
        aliases += [complete_address(text, "", role.traits.port) for text in options.get(key, "").split(",") if text]
    unique_aliases = tuple(dict.fromkeys(aliases))
    return ServerSpec(
        "", role, tuple(advertised_addresses), status_address, listening=listen_address, aliases=unique_aliases
    )


def _list_pd_addresses(instance: ServerSpec, options: Mapping[str, str]) -> tuple[str, ...]:
    """Return a server's configured PD addresses. A TiDB server with embedded storage has none."""
    if instance.role is Role.PD:
        return tuple(dict.fromkeys((instance.client_address, *instance.aliases)))
    pd_option = _read_first(options, _PD_KEYS)
    if instance.role is Role.TIDB:
        pd_option = options.get("path", "").partition("?")[0]
        if options.get("store", "").lower() != "tikv" or not pd_option:
            return ()
    return tuple(complete_address(address, "", Role.PD.traits.port) for address in pd_option.split(","))


def _read_outputs(process: psutil.Process) -> dict[int, str]:
    """Map stdout and stderr, by descriptor, to the files or terminals that they point to. Pipes are omitted."""
    if sys.platform != "linux":
        return {file.fd: file.path for file in process.open_files()}
    outputs = {}
    for descriptor in (_STDOUT, _STDERR):
        with contextlib.suppress(FileNotFoundError):
            path = os.readlink(f"/proc/{process.pid}/fd/{descriptor}")
            is_pipe = stat.S_ISFIFO(os.stat(f"/proc/{process.pid}/fd/{descriptor}").st_mode)
            if path.startswith("/") and not path.endswith(" (deleted)") and not is_pipe:
                outputs[descriptor] = path
    return outputs


def _read_config(user: User, path: str) -> dict[str, str]:
    """Return a config file's values by dotted key, or an empty dict if it cannot be read."""

    def flatten(table: Mapping[str, Any], prefix: str) -> dict[str, str]:
        values: dict[str, str] = {}
        for key, value in table.items():
            if isinstance(value, dict):
                values |= flatten(value, f"{prefix}{key}.")
            elif isinstance(value, list):
                values[prefix + key] = ",".join(map(str, value))
            else:
                values[prefix + key] = str(value)
        return values

    try:
        text = decode_text(read_as(user, path, caps.SETTINGS_FILE), caps.SETTINGS_FILE)
        return flatten(tomllib.loads(text), "")
    except OSError, ValueError, RecursionError:
        return {}


def complete_address(text: str, host: str, port: int) -> str:
    """Normalize an address list, a URL or a bare port to a single `host:port`.

    `host` and `port` are defaults for missing parts. A wildcard host is replaced with the loopback address.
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
    """Return the parent playground, if any. Its tag comes from the working directory, `data/TAG/tikv-0`."""
    parent = process.parent()
    if parent is None:
        return None
    match = _PLAYGROUND_PATTERN.fullmatch(name_program(parent.cmdline()))
    if match is None:
        return None
    is_playground_ng = bool(match[1])
    return Playground(identify_process(parent), Path(folder).parent.name, needs_each_role=is_playground_ng)
