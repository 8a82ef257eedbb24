"""Detects a server's supervisor, and provides scripts to stop and start the server through it.

If it were bypassed, a supervisor would undo a kill, or keep failing to start a duplicate of the console's process.
"""

import contextlib
import os
import re
from collections.abc import Mapping, Sequence
from shlex import quote

import psutil
from msgspec import Struct

from console.model.platform import PlatformError
from console.platforms.processes.faults.control_groups import Unit, find_unit
from console.platforms.processes.users import User, get_own_user, read_as, run_as
from console.tikv.command_line import read_flags
from console.util.input import caps

from .process_settings import is_setuid, read_user

SYSTEMD = "systemd"


class SupervisorScripts(Struct, frozen=True):
    """The scripts that stop a server so that it stays down, and start it again.

    They run with `set -e`. Their inputs are shell variables: `$pid` (the server process), `$grace` (in seconds, for
    `stop`), and the `Supervisor.values` that are listed above each set of scripts.
    """

    kill: str
    stop: str
    start: str


# `await_end SECONDS` waits until `has_ended` succeeds, and fails on timeout. It measures elapsed time, so slow
# iterations do not extend it.
_DEFINE_AWAIT_END = """await_end() {
  read -r now _ </proc/uptime
  deadline=$((${now%.*} + $1))
  until has_ended; do
    read -r now _ </proc/uptime
    [ "${now%.*}" -le $deadline ] || return 1
    sleep 0.2
  done
}
"""
# Defines `await_end` for the current main process of $unit.
_DEFINE_UNIT_WAIT = f"""{_DEFINE_AWAIT_END}
pid=$($systemctl show -p MainPID "$unit")
has_ended() {{ [ "$pid" = MainPID=0 ] || [ "$($systemctl show -p MainPID "$unit")" != "$pid" ]; }}
"""
# Defines `await_end` for the process $pid. A zombie counts as ended.
_DEFINE_PROCESS_WAIT = f"""{_DEFINE_AWAIT_END}
has_ended() {{ ! grep -qs '^State:.[^Z]' /proc/$pid/status; }}
"""

# systemd. Inputs: $unit, and $systemctl, the command for the system or user manager.
# A unit restarts automatically unless it is stopped. Signals are sent through systemd, and a delayed stop does not
# affect a newer process.
UNIT_SCRIPTS = SupervisorScripts(
    kill=f"""{_DEFINE_UNIT_WAIT}
$systemctl kill -s KILL "$unit"
await_end 2 || :
$systemctl stop "$unit"
""",
    stop=f"""{_DEFINE_UNIT_WAIT}
$systemctl stop --no-block "$unit"
await_end $grace || {{ $systemctl kill -s KILL "$unit"; await_end 2; }}
""",
    start="""$systemctl reset-failed "$unit" 2>/dev/null || :
$systemctl start "$unit"
""",
)

# runit, s6 and daemontools. Inputs: $folder, the service directory, and $is_wrapped, set if the server has a wrapper.
# Each letter written to the control pipe is a command: `o` disables restarts, `u` starts the process, `k` sends SIGKILL
# and `t` SIGTERM. A signal only reaches the wrapper, so a wrapped server is signaled directly too.
_PIPE_SCRIPTS = SupervisorScripts(
    kill=f"""{_DEFINE_PROCESS_WAIT}
cd "$folder"
[ -p supervise/control ]
printf ok >supervise/control  # `o`, then `k`
[ -z "$is_wrapped" ] || kill -KILL $pid
await_end 2
""",
    stop=f"""{_DEFINE_PROCESS_WAIT}
cd "$folder"
[ -p supervise/control ]
printf ot >supervise/control  # `o`, then `t`
[ -z "$is_wrapped" ] || kill -TERM $pid
await_end $grace || kill -KILL $pid
await_end 2
""",
    start="""cd "$folder"
[ -p supervise/control ]
printf u >supervise/control
""",
)

# supervisord. Inputs: $folder, its working directory; $program, the path of supervisorctl; $config, its config file or
# empty; and $unit, its name for the server. `control` runs supervisorctl, with `-c "$config"` only if that is set.
_DEFINE_CONTROL = """cd "$folder"
control() { "$program" ${config:+-c} ${config:+"$config"} "$@"; }
"""
# supervisord restarts a process unless it was stopping it. The kill script pauses the process first, so that it cannot
# shut down gracefully in response to the stop request. It then checks up to eight times that the request has arrived.
_SUPERVISORD_SCRIPTS = SupervisorScripts(
    kill=f"""{_DEFINE_PROCESS_WAIT}{_DEFINE_CONTROL}
kill -STOP $pid
control stop "$unit" >/dev/null 2>&1 &
for _ in 1 2 3 4 5 6 7 8; do
  if control status "$unit" | grep -q STOPPING; then break; fi
done
kill -KILL $pid
wait
""",
    stop=f"""{_DEFINE_PROCESS_WAIT}{_DEFINE_CONTROL}
control stop "$unit" >/dev/null 2>&1 &
await_end $grace || kill -KILL $pid
await_end 2
wait
""",
    start=f"""{_DEFINE_CONTROL}
control start "$unit" >&2
""",
)

_SCRIPTS_BY_PROGRAM: Mapping[str, SupervisorScripts] = {
    SYSTEMD: UNIT_SCRIPTS,
    "runsv": _PIPE_SCRIPTS,
    "s6-supervise": _PIPE_SCRIPTS,
    "supervise": _PIPE_SCRIPTS,
    "supervisord": _SUPERVISORD_SCRIPTS,
}
_OTHER_SUPERVISOR = re.compile(r".*supervis.*|circusd|PM2.*|pm2|daemon|immortal|nomad|forever|launchd", re.IGNORECASE)
_SHELLS = ("sh", "bash", "dash", "ash", "zsh", "ksh")
_WRAPPERS = (*_SHELLS, "sudo", "su", "runuser", "timeout", "time", "flock")  # these remain the parent process
# Matches a shell loop and captures its body, which could restart a server.
_ENDLESS_LOOP = re.compile(r"(?:^|[;&|({])\s*(?:while|until)\s.*?\bdo\b(.*?)\bdone\b", re.DOTALL | re.MULTILINE)


class Supervisor(Struct, frozen=True):
    program: str
    user: User  # the user who controls it; scripts run as this user
    values: dict[str, str]  # the variables passed to its scripts

    @property
    def scripts(self) -> SupervisorScripts:
        return _SCRIPTS_BY_PROGRAM[self.program]

    def format_script(self, script: str, **extra_values: int) -> str:
        values = {**self.values, **extra_values}
        assignments = "".join(f"{name}={quote(str(value))}\n" for name, value in values.items())
        return f"{assignments}set -e\n{script}"


def find_supervisor(process: psutil.Process, groups: Sequence[str], program: str) -> Supervisor | None:
    """Return a server's supervisor, or None if nothing would restart it. This call blocks.

    Raises PlatformError if the console cannot control the supervisor. May also raise OSError or psutil.Error.
    """
    process_chain = [process]  # the process, and the wrappers that exit with it
    parent = process.parent()
    while parent is not None and name_program(parent.cmdline()) in _WRAPPERS:
        if _is_looping(parent, program):
            raise PlatformError(f"the shell {parent.pid} restarts it in a loop")
        if len(parent.children()) > 1:
            break
        process_chain.append(parent)
        parent = parent.parent()
    if parent is None:
        return _find_service(process_chain, groups)

    name = name_program(parent.cmdline())
    # PID 1 adopts all orphans, so it is not necessarily the supervisor. Only systemd can confirm that.
    is_adopted = parent.pid == 1 and name != "supervisord"
    if is_adopted or name == SYSTEMD:
        return _find_service(process_chain, groups)
    if name == "supervisord":
        return _find_supervisord_program(parent, process_chain[-1].pid)
    if name in _SCRIPTS_BY_PROGRAM:
        values = {"folder": parent.cwd(), "is_wrapped": "yes" if len(process_chain) > 1 else ""}
        return Supervisor(name, _read_controller(parent, name), values)
    if _OTHER_SUPERVISOR.fullmatch(name):
        raise PlatformError(f"{name} would restart the process, and the console cannot control that supervisor")
    return _find_service(process_chain, groups)


def name_program(command: Sequence[str]) -> str:
    """Return the program's name, or the script's name for a Python command."""
    names = [os.path.basename(word) for word in command[:4] if not word.startswith("-")]
    if not names:
        return ""
    is_python_script = names[0].startswith("python") and len(names) > 1
    return names[1] if is_python_script else names[0]


def _read_controller(supervisor: psutil.Process, name: str) -> User:
    user = read_user(supervisor)
    if is_setuid(supervisor.pid):
        raise PlatformError(f"its parent claims to be {name} but is not")
    if not user.is_reachable:
        raise PlatformError(f"{name} runs it as {user.name}; run the console as that user")
    return user


def _is_looping(shell: psutil.Process, program: str) -> bool:
    """Return whether a shell's command or script contains a loop that runs the program or the shell's arguments."""
    words = shell.cmdline()
    if name_program(words) not in _SHELLS:
        return False
    for text in _read_shell_sources(shell, words):
        for body in _ENDLESS_LOOP.findall(text[: caps.MAX_TEXT_LENGTH]):
            if program in body or re.search(r"\$[@*]", body):
                return True
    return False


def _read_shell_sources(shell: psutil.Process, command: Sequence[str]) -> Sequence[str]:
    """Return the text of a shell's script file, or its arguments if it has no readable one."""
    arguments = command[1:]
    operands = [word for word in arguments if not word.startswith("-")]
    if operands and "-c" not in command:
        with contextlib.suppress(OSError, ValueError, psutil.AccessDenied):
            path = os.path.join(shell.cwd(), operands[0])
            return [read_as(read_user(shell), path, caps.SECRET_FILE).decode(errors="replace")]
    return arguments


def _find_first_unit(groups: Sequence[str]) -> Unit | None:
    for group in groups:
        if unit := find_unit(group):
            return unit
    return None


def _find_service(process_chain: Sequence[psutil.Process], groups: Sequence[str]) -> Supervisor | None:
    """Return the systemd service whose main process is the server or its wrapper.

    The cgroup alone is not enough, because a terminal also runs as a service.
    """
    unit = _find_first_unit(groups)
    if unit is None:
        return None
    values = {"unit": unit.name, "systemctl": "systemctl"}
    user = User(0, 0)
    querying_user = get_own_user()
    if unit.manager_uid is not None:
        user = read_user(process_chain[0])
        if user.uid != unit.manager_uid or not user.is_reachable:
            return None
        querying_user = user
        values["systemctl"] = f"env XDG_RUNTIME_DIR=/run/user/{user.uid} systemctl --user"
    supervisor = Supervisor(SYSTEMD, user, values)
    try:
        output = run_as(querying_user, supervisor.format_script('$systemctl show -p MainPID,Transient "$unit"')).split()
    except PlatformError as error:
        raise PlatformError(
            f"the process belongs to {unit.name}, but systemctl failed ({error}); try --tiup"
        ) from error
    if not any(f"MainPID={member.pid}" in output for member in process_chain):
        return None
    if "Transient=yes" in output:
        raise PlatformError(f"systemd removes the transient unit {unit.name} when it stops")
    return supervisor


def _find_supervisord_program(parent: psutil.Process, pid: int) -> Supervisor | None:
    user = _read_controller(parent, "supervisord")
    words = parent.cmdline()
    flags = read_flags(words)
    supervisord_paths = (word for word in words if os.path.basename(word) == "supervisord")
    directory_prefix = next(supervisord_paths).removesuffix("supervisord")
    values = {
        "folder": parent.cwd(),
        "program": f"{directory_prefix}supervisorctl",
        "config": flags.get("-c") or flags.get("--configuration", ""),
    }
    status_script = Supervisor("supervisord", user, values).format_script(f"{_DEFINE_CONTROL}control status || :")
    status = run_as(user, status_script)
    if match := re.search(rf"^(\w\S*) +RUNNING +pid {pid},", status, re.MULTILINE):
        return Supervisor("supervisord", user, {**values, "unit": match[1]})

    is_status_conclusive = " RUNNING " in status and " STARTING " not in status
    if parent.pid == 1 and is_status_conclusive:
        return None  # it only adopted an orphaned process
    raise PlatformError("supervisord manages the process, but `supervisorctl status` does not list it as running")
