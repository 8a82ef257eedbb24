"""Restarts a local server with its original settings, and checks in advance whether that is possible."""

import contextlib
import os
import resource
import stat
import sys
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path

import psutil

from console.faults.kind import ExitedAtStartError
from console.model.platform import PlatformError
from console.platforms.processes.confinement import FOLDER_VARIABLE, confine_script
from console.platforms.processes.faults import control_groups
from console.platforms.processes.users import ChildSettings, run_as
from console.tikv.command_line import read_flags
from console.util.structs import replace

from . import discovery
from .discovery import LocalServer
from .process_settings import ProcessSettings, read_proc_status

_FILE_OPTIONS = ("config", "C", "config-file", "cacert", "cert", "key")
_NAMESPACES = ("mnt", "user")
# The common start of both scripts. `_run_as_server` passes these arguments, followed by those of the script:
#   $1 folder      the working directory
#   $2 program     the path of the executable
#   $3 output      the file for stdout
#   $4 errors      the file for stderr
#   $5 playground  the PID of the playground, or empty
#   $6 argv0       the original argv[0], which is kept if it still resolves to `program`
_ENTER_FOLDER = """folder=$1 program=$2 output=$3 errors=$4 playground=$5 argv0=$6
shift 6
refuse() { printf '%s\\n' "$1" >&2; exit 1; }
cd -P -- "$folder" 2>/dev/null || refuse "its working directory $folder no longer exists"
[ "$argv0" -ef "$program" ] || argv0=$program
[ -f "$argv0" -a -x "$argv0" ] || refuse "$argv0 no longer exists"
"""
# A dry run of the start. The remaining arguments are the files that the server reads at startup.
_DRY_RUN = f"""{_ENTER_FOLDER}
for file; do
  [ -r "$file" ] || refuse "it can no longer read $file"
done
for file in "$output" "$errors"; do
  [ ! -f "$file" -o -w "$file" ] || refuse "its user cannot open the output file $file"
done"""
# Starts the server with the remaining arguments, and prints its PID. Output that cannot be written is discarded.
# A background subshell starts the server, reports the PID, and closes its stdout so that `$(...)` returns. If there is
# a playground, which does not track the new process, the subshell stays to kill the server when the playground exits.
_START = f"""{_ENTER_FOLDER}
true 2>/dev/null >>"$output" || output=/dev/null
true 2>/dev/null >>"$errors" || errors=/dev/null
server=$(
  (
    "$argv0" "$@" >>"$output" 2>>"$errors" &
    server=$!
    echo $server
    exec >/dev/null 2>&1
    while [ "$playground" ] && kill -0 $server; do
      kill -0 "$playground" || kill -9 $server
      sleep 1
    done
  ) &
)
echo $server"""


def check_start(server: LocalServer) -> None:
    """Raise PlatformError if a running server could not be restarted with the same settings.

    This runs a test script with all of the server's settings, so that the OS reports any that cannot be applied.
    """
    if reason := next(_list_obstacles(server), None):
        raise PlatformError(reason)
    flags = {name.lstrip("-"): value for name, value in read_flags(server.command).items()}
    _run_as_server(server, _DRY_RUN, [flags[name] for name in _FILE_OPTIONS if flags.get(name)], joins_cgroups=False)


def start_again(server: LocalServer) -> LocalServer:
    """Start a server, and return an updated `LocalServer` with the new process. Raises PlatformError."""
    if not server.is_command_whole:
        raise PlatformError("its command contains a secret that was not saved")
    script = confine_script(_START, server.environment.get(FOLDER_VARIABLE))
    pid = _run_as_server(server, script, server.command[1:], joins_cgroups=True)
    try:
        process = psutil.Process(int(pid))
        identity = discovery.identify_process(process)
        # The server's user could make the script print any PID, which root would later signal.
        if process.uids().real != server.owner.uid:
            raise PlatformError("the returned PID belongs to another user")
        return replace(server, process=identity, started_at=discovery.format_start(process), is_child=False)
    except (ValueError, psutil.Error) as error:
        raise ExitedAtStartError("the process exited immediately") from error


def _run_as_server(
    server: LocalServer, script: str, extra_arguments: tuple[str, ...] | list[str], *, joins_cgroups: bool
) -> str:
    """Run a script that begins with `_ENTER_FOLDER`, with the server's user, environment and process settings."""
    playground = str(server.playground.process.pid) if server.playground else ""
    errors = server.output or os.devnull
    output = server.standard_output or os.devnull
    if server.standard_output is None:  # old rosters used one file for stdout and stderr
        output = errors
    argv0 = server.command[0]
    arguments = [
        server.folder,
        server.program or argv0,
        output,
        errors,
        playground,
        argv0,
        *extra_arguments,
    ]
    child_settings = None
    if (settings := server.settings) is not None:
        apply = partial(_apply_settings, settings, joins_cgroups=joins_cgroups)
        child_settings = ChildSettings(apply, settings.umask, settings.has_no_new_privileges)
    environment = {"PATH": os.defpath, **server.environment}
    return run_as(server.owner, script, arguments, environment=environment, settings=child_settings)


def _apply_settings(settings: ProcessSettings, pid: int, *, joins_cgroups: bool) -> None:
    """Apply a server's settings to a child process. Raises OSError naming a setting that fails."""
    groups = settings.control_groups if joins_cgroups else ()
    for group in groups:
        with contextlib.suppress(OSError):  # `check_start` already verified that no limit would be lost
            Path(group, "cgroup.procs").write_text(str(pid))
    with _report_failure_as(f"its niceness of {settings.niceness}"):
        os.setpriority(os.PRIO_PROCESS, pid, settings.niceness)
    with _report_failure_as("its CPU affinity"):
        os.sched_setaffinity(pid, settings.cores)
    with _report_failure_as("its oom_score_adj"):
        Path(f"/proc/{pid}/oom_score_adj").write_text(str(settings.oom_score_adj))
    with _report_failure_as("its I/O priority"):
        disk_class, disk_level = settings.disk_priority
        if disk_class:
            psutil.Process(pid).ionice(disk_class, disk_level)
    for number, limit in enumerate(settings.limits):
        with _report_failure_as(f"its limit on {limit.name}"):
            resource.prlimit(pid, number, (limit.soft, limit.hard))


@contextlib.contextmanager
def _report_failure_as(setting: str) -> Iterator[None]:
    """Replace an error in the block with an OSError that names the setting."""
    try:
        yield
    except (OSError, ValueError, psutil.Error) as error:
        raise OSError(f"the console cannot restore {setting}") from error


def _list_obstacles(server: LocalServer) -> Iterator[str]:
    """Yield the reasons why the process could not be recreated identically."""
    pid = server.process.pid
    try:
        process = psutil.Process(pid)
        if len(set(process.uids())) > 1 or len(set(process.gids())) > 1:
            yield "its real, effective and saved user or group differ"
        if sys.platform == "linux":
            yield from _list_confinements(pid, server.owner.uid)
            yield from _list_unrestorable_settings(server)
    except (OSError, psutil.Error) as error:
        yield f"its process cannot be inspected ({error})"


def _list_unrestorable_settings(server: LocalServer) -> Iterator[str]:
    owner = server.owner
    if os.geteuid() != 0 and (owner.gid, set(owner.groups)) != (os.getegid(), set(os.getgroups())):
        yield "its groups differ from the console's"
    if not server.instance.log and _is_piped(server.process.pid):
        yield "its log goes to a pipe or a socket"
    groups = server.settings.control_groups if server.settings else ()
    for group in groups:
        if control_groups.would_lose_limits(group):
            yield f"it could not rejoin its cgroup {group}, which has limits"


def _is_piped(pid: int) -> bool:
    with contextlib.suppress(FileNotFoundError):
        mode = os.stat(f"/proc/{pid}/fd/2").st_mode
        return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)
    return False


def _list_confinements(pid: int, uid: int) -> Iterator[str]:
    status = read_proc_status(pid)
    own_status = read_proc_status(os.getpid())
    has_own_namespace = any(
        os.readlink(f"/proc/{pid}/ns/{n}") != os.readlink(f"/proc/self/ns/{n}") for n in _NAMESPACES
    )
    if has_own_namespace or os.readlink(f"/proc/{pid}/root") != "/":
        yield "it runs in a chroot or a separate namespace"
    if any(status.get(name) != own_status.get(name) for name in ("Seccomp", "Seccomp_filters")):
        yield "its seccomp filter differs from the console's"
    if _has_other_capabilities(status, own_status, uid):
        yield "a new process would have different capabilities"
    if own_status.get("NoNewPrivs") == "1" and status.get("NoNewPrivs") == "0":
        yield "the console runs with NoNewPrivs, but the process does not"
    if "(enforce)" in (profile := _read_profile(pid)) and profile != _read_profile(os.getpid()):
        yield "it has an AppArmor profile"


def _has_other_capabilities(status: Mapping[str, str], own_status: Mapping[str, str], uid: int) -> bool:
    """Return whether a process that the console starts as `uid` would not have the server's capabilities.

    `status` and `own_status` are the /proc/PID/status fields of the server and the console. Each capability set is a
    hexadecimal bit mask.
    """
    # A child would inherit the console's bounding set, which must not allow more than the server's.
    if int(own_status["CapBnd"], 16) & ~int(status["CapBnd"], 16):
        return True
    if uid == 0:
        return status["CapEff"] != own_status["CapEff"]
    # File capabilities are restored on exec, but ambient capabilities must be inherited.
    inherited_capabilities = "0" if os.geteuid() == 0 else own_status.get("CapAmb", "0")
    return bool(int(status.get("CapAmb", "0"), 16) & ~int(inherited_capabilities, 16))


def _read_profile(pid: int) -> str:
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/attr/current").read_text(errors="replace")
    return ""
