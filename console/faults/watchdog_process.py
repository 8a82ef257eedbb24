"""The start of a watchdog's process. This module loads in no time, so that a command can start one before all else."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from console.model.data_folder import refuse_link
from console.model.own_process import build_own_command, build_own_environment

LOG_NAME = "watchdog.log"
_spare_watchdogs: list[subprocess.Popen[bytes]] = []


def spawn_watchdog(database: Path, address: str, project: str, lab: str) -> subprocess.Popen[bytes]:
    """Start a watchdog for this lab, or give the lab to the one that stands by. Raises OSError."""
    arguments = ["--database", str(database), "--docker-host", address, "--project", project, "--lab", lab]
    with open(open_log(database), "ab") as log:
        if _spare_watchdogs and (process := _spare_watchdogs.pop()).stdin is not None:
            with suppress(BrokenPipeError):  # it has failed; the next one writes the reason into the log
                with process.stdin:
                    process.stdin.write(json.dumps(arguments).encode())
                return process
        return _start_process(arguments, subprocess.DEVNULL, log.fileno())


@contextmanager
def keep_watchdog_ready(database: Path) -> Iterator[None]:
    """Start a watchdog before its lab is known, and end it if it has none at the end of the block. Raises OSError.

    No fault is applied before its watchdog runs, and Python needs seconds to load one on a busy machine. This way it
    loads while the command itself does.
    """
    process = _start_process(["--database", str(database)], subprocess.PIPE, subprocess.DEVNULL)
    _spare_watchdogs.append(process)
    try:
        yield
    finally:
        if process in _spare_watchdogs:
            _spare_watchdogs.remove(process)
            with process:
                process.kill()


def read_arguments() -> list[str]:
    """Return the arguments of this watchdog. One that stands by waits for them, and gets none if its command dies."""
    return sys.argv[1:] if "--lab" in sys.argv else list(json.loads(sys.stdin.read() or "[]"))


def open_log(database: Path) -> int:
    """Return a descriptor that appends to the watchdog's log. Raises OSError."""
    return os.open(refuse_link(database.with_name(LOG_NAME)), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)


def _start_process(arguments: list[str], stdin: int, output: int) -> subprocess.Popen[bytes]:
    """Start the process in its own session, without a terminal, so that it outlives this one."""
    return subprocess.Popen(
        build_own_command("console.faults.watchdog", *arguments),
        stdin=stdin,
        stdout=output,
        stderr=output,
        start_new_session=True,
        cwd="/",
        env=build_own_environment(),
    )
