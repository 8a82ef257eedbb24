"""Starts the watchdog process, either as a new interpreter or as a fork of the current command, and restarts it."""

import json
import logging
import os
import shlex
import signal
import subprocess
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NoReturn

lazy from setproctitle import setproctitle

from console.util.data_folder import refuse_link
from console.util.own_process import build_own_command, build_own_environment

LOG_NAME = "watchdog.log"
MODULE = "console.faults.watchdog"
# When a job ends, GitHub Actions, Jenkins and Azure Pipelines kill every process that was started with one of these.
JOB_VARIABLES = (
    *("RUNNER_TRACKING_ID", "VSTS_PROCESS_LOOKUP_ID", "BUILD_ID"),
    *("JENKINS_NODE_COOKIE", "JENKINS_SERVER_COOKIE", "HUDSON_COOKIE", "HUDSON_SERVER_COOKIE"),
)
# The command is in a variable, so that a search for the watchdog's command line does not also find this shell.
_RESTART = 'read -r _ || { sleep 1; eval "exec $WATCHDOG_COMMAND"; }'
WatchdogMain = Callable[[list[str]], None]


class ForkedWatchdog:
    """A forked standby process that waits for watchdog arguments on a pipe. It exits if the pipe closes first."""

    def __init__(self, main: WatchdogMain) -> None:
        read_end, write_end = os.pipe()
        self.pid = os.fork()
        if self.pid == 0:
            _run_forked(main, read_end)
        os.close(read_end)
        self.pipe = os.fdopen(write_end, "w")
        self.returncode: int | None = None

    def poll(self) -> int | None:
        """Return the exit code, or None while the process runs."""
        if self.returncode is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            if pid:
                self.returncode = os.waitstatus_to_exitcode(status)
        return self.returncode


WatchdogProcess = subprocess.Popen[bytes] | ForkedWatchdog
_standby: list[ForkedWatchdog] = []


def spawn_watchdog(database: Path, address: str, project: str, lab: str) -> WatchdogProcess:
    """Start a watchdog for this lab, using the standby process if there is one. Raises OSError.

    The process runs in its own session without a terminal, and outside any CI job, so that it outlives the caller.
    """
    arguments = ["--database", str(database), "--docker-host", address, "--project", project, "--lab", lab]
    with open(open_log(database), "ab") as log:
        if _standby:
            forked = _standby.pop()
            with suppress(BrokenPipeError):  # the standby was killed, so start a new interpreter
                with forked.pipe:
                    json.dump(arguments, forked.pipe)
                return forked
        return subprocess.Popen(
            build_own_command(MODULE, *arguments),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            cwd="/",
            env={name: value for name, value in build_own_environment().items() if name not in JOB_VARIABLES},
        )


@contextmanager
def keep_watchdog_ready(main: WatchdogMain) -> Iterator[None]:
    """Fork a standby watchdog for the duration of the block, and kill it if it is not used. Raises OSError.

    Injection waits for the watchdog to start, and a fork starts faster because its modules are already imported.
    Forking is unsafe on macOS and in a process with threads, so `spawn_watchdog` starts a new interpreter in those
    cases. It also does in a CI job, because a fork keeps the initial environment of its parent.
    """
    if sys.platform == "linux" and threading.active_count() == 1 and os.environ.keys().isdisjoint(JOB_VARIABLES):
        _standby.append(ForkedWatchdog(main))
    try:
        yield
    finally:
        if _standby:
            forked = _standby.pop()
            forked.pipe.close()
            os.kill(forked.pid, signal.SIGKILL)
            os.waitpid(forked.pid, 0)


@contextmanager
def restart_if_killed(arguments: list[str]) -> Iterator[None]:
    """Keep a shell waiting during the block, which becomes a new watchdog if this process dies. Raises OSError.

    The shell waits for a line on a pipe. After a SIGKILL, as from the OOM killer, the pipe closes without one.
    """
    environment = {**build_own_environment(), "WATCHDOG_COMMAND": shlex.join(build_own_command(MODULE, *arguments))}
    shell = subprocess.Popen(["/bin/sh", "-c", _RESTART], stdin=subprocess.PIPE, env=environment)
    try:
        yield
    finally:
        with suppress(subprocess.TimeoutExpired):  # Someone has suspended it.
            shell.communicate(b"\n", timeout=1)


def open_log(database: Path) -> int:
    """Return a descriptor that appends to the watchdog's log. Raises OSError."""
    return os.open(refuse_link(database.with_name(LOG_NAME)), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)


def _run_forked(main: WatchdogMain, pipe: int) -> NoReturn:
    """Run the watchdog in the forked process, and exit without returning to the parent's code."""
    code = 1
    try:
        setproctitle(MODULE)  # otherwise `killall chaos-console` would also kill the watchdog
        _detach(pipe)
        if arguments := json.loads(sys.stdin.read() or "[]"):
            setproctitle(" ".join((MODULE, *arguments)))
            main(arguments)
        code = 0
    except Exception:  # noqa: BLE001 - the log gets what the interpreter would print
        traceback.print_exc()
    finally:
        os._exit(code)


def _detach(pipe: int) -> None:
    """Detach from the parent's session, working directory, logging and open files, and use the pipe as stdin."""
    os.setsid()
    os.environ.update(build_own_environment())
    os.chdir("/")
    logging.basicConfig(force=True, handlers=[])
    os.dup2(pipe, 0)
    null_fd = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null_fd, 1)
    os.dup2(null_fd, 2)
    os.closerange(3, max(int(name) for name in os.listdir("/proc/self/fd")) + 1)
    sys.stdin = os.fdopen(0)
    sys.stdout = sys.stderr = os.fdopen(2, "w", buffering=1)
