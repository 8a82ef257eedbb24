"""Runs a program, and terminates it and all its descendants when standard input closes.

The console holds the other end of that pipe, so the kernel closes it even if the console crashes. The guardian exits
with the program's exit code, or with 128 + n after signal n.

    python -I -S guardian.py USER MODE PROGRAM [ARGUMENT ...]

USER is `UID:GID:GROUP,GROUP` or empty. MODE is `service` or `command`. A service behaves as in a terminal: its standard
input stays open, and it may daemonize. Each check starts a guardian, so keep this module's imports small.
"""

import contextlib
import ctypes
import errno
import os
import select
import signal
import sys
import time
import warnings  # noqa: F401 - `os.execvp` needs it, and the user may have no right to read the modules of this Python

GRACE_S = 2.0  # from SIGTERM to SIGKILL
FIRST_RETRY_S = 0.02  # initial delay between SIGKILL attempts, which doubles each time
MAX_RETRY_S = 30.0
NOT_STARTED = 127
SERVICE_MODE = "service"
_PR_SET_PDEATHSIG = 1
_PR_SET_CHILD_SUBREAPER = 36
_ENDING_SIGNALS = (signal.SIGTERM, signal.SIGHUP, signal.SIGINT)


def run_guarded(user: str, command: list[str], *, is_service: bool) -> int:
    """Run a command until it exits or must be terminated, and return its exit code."""
    _control_process(_PR_SET_CHILD_SUBREAPER, 1)  # adopt orphaned descendants, even after `setsid`
    signals, wakeup = os.pipe()
    os.set_blocking(wakeup, False)
    signal.set_wakeup_fd(wakeup)
    for number in (signal.SIGCHLD, *_ENDING_SIGNALS):
        if number == signal.SIGHUP and signal.getsignal(number) is signal.SIG_IGN:
            continue  # Under `nohup`, the program must inherit the ignored signal.
        signal.signal(number, lambda *_: None)
    stdin = os.pipe()[0] if is_service else os.open(os.devnull, os.O_RDONLY)  # the write end stays open in this process
    program = os.fork()
    if program == 0:
        _become_program(user, command, stdin)
    with contextlib.suppress(OSError):  # the child may have set its process group already
        os.setpgid(program, program)
    code = _wait_for_end(program, signals, is_service=is_service)
    _end_descendants(program, signals)
    return code


def _control_process(option: int, value: int) -> None:
    """Call `prctl` on Linux. On other systems, only the program's process group can be terminated."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(option, value, 0, 0, 0)


def _become_program(user: str, command: list[str], stdin: int) -> None:
    try:
        os.setpgid(0, 0)
        os.dup2(stdin, 0)
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores SIGPIPE, and the program would inherit that
        if user:
            uid, gid, groups = user.split(":")
            os.setgroups([int(group) for group in groups.split(",") if group])
            os.setgid(int(gid))
            os.setuid(int(uid))
        _control_process(_PR_SET_PDEATHSIG, signal.SIGKILL)  # set last, because changing the user clears it
        _require_on_path(command[0])
        os.execvp(command[0], command)  # noqa: S606 - the user's own command, without a shell
    except OSError as error:
        os.write(2, f"{command[0]}: {error.strerror}\n".encode(errors="replace"))
    finally:
        os._exit(NOT_STARTED)


def _require_on_path(name: str) -> None:
    """Raise FileNotFoundError for a missing program. `execvp` would report an unreadable directory on PATH instead."""
    if os.sep not in name and not any(os.path.exists(os.path.join(folder, name)) for folder in os.get_exec_path()):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))


def _wait_for_end(program: int, signals: int, *, is_service: bool) -> int:
    """Return the program's exit code. If a service exits with 0, wait for its last descendant instead."""
    is_daemonized = False
    code = 0
    while True:
        readable, _, _ = select.select([0, signals], [], [])
        if 0 in readable or set(os.read(signals, 4096)).intersection(_ENDING_SIGNALS):
            return 128 + signal.SIGTERM
        try:
            while True:
                pid, status = os.waitpid(-1, os.WNOHANG)
                if pid == 0:  # No other child has exited.
                    break
                if pid != program and not is_daemonized:
                    continue
                code = os.waitstatus_to_exitcode(status)
                if code < 0:  # It was killed by signal `-code`.
                    code = 128 - code
                if is_service and code == 0:
                    is_daemonized = True
                if not is_daemonized:
                    return code
        except ChildProcessError:
            return code


def _end_descendants(program: int, signals: int) -> None:
    """Terminate all descendants with SIGTERM, then with SIGKILL until they exit.

    Retries back off, because a process in state D survives SIGKILL.
    """
    if _has_children():
        _signal_all(program, signal.SIGTERM)
        _wait_for_children(signals, GRACE_S)
    retry_s = FIRST_RETRY_S
    while _has_children():
        _signal_all(program, signal.SIGKILL)
        _wait_for_children(signals, retry_s)
        retry_s = min(2 * retry_s, MAX_RETRY_S)
    if sys.platform != "linux":
        _signal_all(program, signal.SIGKILL)


def _wait_for_children(signals: int, timeout_s: float) -> None:
    """Sleep until the timeout, or until SIGCHLD reports that the last child has exited."""
    deadline = time.monotonic() + timeout_s
    while _has_children() and (remaining_s := deadline - time.monotonic()) > 0:
        if select.select([signals], [], [], remaining_s)[0]:
            os.read(signals, 4096)


def _has_children() -> bool:
    """Reap exited children, and return whether any remain."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            continue
    except ChildProcessError:
        return False
    return True


def _signal_all(program: int, number: int) -> None:
    for target in _list_descendants() if sys.platform == "linux" else [-program]:
        with contextlib.suppress(OSError):  # the process has already exited
            os.kill(target, number)


def _list_descendants() -> list[int]:
    children_by_parent: dict[int, list[int]] = {}
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError), open(f"/proc/{name}/stat", "rb") as file:
            parent = int(file.read().rpartition(b")")[2].split()[1])
            children_by_parent.setdefault(parent, []).append(int(name))
    family = [os.getpid()]
    for process in family:
        family += children_by_parent.pop(process, [])
    return family[1:]


if __name__ == "__main__":
    sys.exit(run_guarded(sys.argv[1], sys.argv[3:], is_service=sys.argv[2] == SERVICE_MODE))
