"""The start of a watchdog's process: as a new interpreter, or as a fork of the command that needs it."""

from __future__ import annotations

import json
import logging
import os
import signal
import subprocess
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NoReturn

from console.util.data_folder import refuse_link
from console.util.own_process import build_own_command, build_own_environment

LOG_NAME = "watchdog.log"
MODULE = "console.faults.watchdog"
WatchdogMain = Callable[[list[str]], None]


class ForkedWatchdog:
    """A fork of this process that waits for the arguments of a watchdog. It ends if the pipe closes without any."""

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
    """Start a watchdog for this lab, or give the lab to the one that stands by. Raises OSError.

    The process has its own session and no terminal, so that it outlives this one.
    """
    arguments = ["--database", str(database), "--docker-host", address, "--project", project, "--lab", lab]
    with open(open_log(database), "ab") as log:
        if _standby:
            forked = _standby.pop()
            with suppress(BrokenPipeError):  # it was killed, so a new interpreter takes its place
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
            env=build_own_environment(),
        )


@contextmanager
def keep_watchdog_ready(main: WatchdogMain) -> Iterator[None]:
    """Fork a watchdog before its lab is known, and end it if it has none at the end of the block. Raises OSError.

    No fault is applied before its watchdog runs. A fork has all modules of this process, which a new interpreter would
    load again. A process with threads cannot be forked safely, and on macOS none can: there `spawn_watchdog` starts a
    new interpreter.
    """
    if sys.platform == "linux" and threading.active_count() == 1:
        _standby.append(ForkedWatchdog(main))
    try:
        yield
    finally:
        if _standby:
            forked = _standby.pop()
            forked.pipe.close()
            os.kill(forked.pid, signal.SIGKILL)
            os.waitpid(forked.pid, 0)


def open_log(database: Path) -> int:
    """Return a descriptor that appends to the watchdog's log. Raises OSError."""
    return os.open(refuse_link(database.with_name(LOG_NAME)), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)


def _run_forked(main: WatchdogMain, pipe: int) -> NoReturn:
    """Run a watchdog in the forked process. It never returns to the code of its parent."""
    code = 1
    try:
        from setproctitle import setproctitle

        setproctitle(MODULE)  # under its parent's name it would be ended with it, as by `killall chaos-console`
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
    """Give up the parent's session, folder, log and open files, and make the pipe the standard input."""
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
