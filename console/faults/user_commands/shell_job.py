"""Runs a shell command so that any process, at any later time, can read its result or end it.

No PID is stored, so none can be mistaken after its reuse. A job's processes inherit a variable with its directory,
which also identifies those that leave its process group. The exit code and the output go to that directory, so they
outlast the console. Every function blocks.
"""

import importlib
import os
import signal
import subprocess
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

lazy import psutil

from console.util.host_identity import read_boot_clock

from .shell_text import SHELL

JOB_VARIABLE = "CHAOS_CONSOLE_JOB"
MAX_OUTPUT_BYTES = 4000
GRACE_S = 2.0  # between SIGTERM and SIGKILL
KILL_TIMEOUT_S = 5.0
POLL_S = 0.1
# The command is in a variable, which keeps it out of the process list. The exit code is in the name of an empty file,
# which a full disk still accepts.
_RUN = f"""
command=$CHAOS_CONSOLE_COMMAND; unset CHAOS_CONSOLE_COMMAND
{{ (eval "$command"); true > "${JOB_VARIABLE}/exit.$?"; }} 2>&1 | tail -c {MAX_OUTPUT_BYTES} > "${JOB_VARIABLE}/output"
"""
# Without its leader, a group could not be found if its remaining members have cleared their environment.
_KEEP_GROUP = "exec sleep 3600"


def preload() -> None:
    """Import what ending a job needs, because the installation may be gone by then."""
    importlib.import_module("psutil")


class ShellJob:
    """One run of a command. It exists once its directory does."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def start(self, command: str, directory: str, environment: Mapping[str, str], *, keeps_group: bool) -> None:
        """Start the command in its own session, without input. Raises OSError.

        Args:
            keeps_group: Let `end` find the command's process group after the command has exited.
        """
        preload()
        self.folder.mkdir(mode=0o700)
        (self.folder / f"began.{read_boot_clock():.0f}").touch()
        process = subprocess.Popen(
            [SHELL, "-c", _RUN + (_KEEP_GROUP if keeps_group else "")],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            cwd=directory,
            env={**environment, JOB_VARIABLE: str(self.folder), "CHAOS_CONSOLE_COMMAND": command},
            start_new_session=True,
        )
        threading.Thread(target=process.wait, daemon=True).start()

    def read_exit_code(self) -> int | None:
        return self._read_number("exit")

    def measure_age_s(self) -> float:
        return read_boot_clock() - (self._read_number("began") or 0)

    def _read_number(self, name: str) -> int | None:
        return next((int(path.suffix[1:]) for path in self.folder.glob(f"{name}.[0-9]*")), None)

    def read_output(self) -> str:
        """Return the end of the output, which is written once every process has closed it."""
        deadline = time.monotonic() + GRACE_S / 2
        output = b""
        with suppress(OSError):
            while not (output := (self.folder / "output").read_bytes()) and time.monotonic() < deadline:
                time.sleep(POLL_S)
        if len(output) >= MAX_OUTPUT_BYTES:  # The cut may have left part of a secret in the first line.
            output = output.partition(b"\n")[2]
        return output.decode(errors="replace")

    def list_groups(self) -> set[int]:
        """Return the process groups in which the job has a process."""
        groups = set()
        for pid in psutil.pids():
            with suppress(psutil.Error, OSError):
                if psutil.Process(pid).environ().get(JOB_VARIABLE) == str(self.folder):
                    groups.add(os.getpgid(pid))
        return groups - {os.getpgrp()}

    def end(self) -> bool:
        """End the job's process groups, with SIGKILL if necessary. Return whether they have ended."""
        groups = self.list_groups()
        _signal_groups(groups, signal.SIGTERM)
        _signal_groups(groups, signal.SIGCONT)
        began = time.monotonic()
        # The ID of a group cannot be reused while it has a member.
        while groups := _select_running(groups) | self.list_groups():
            if time.monotonic() - began > GRACE_S + KILL_TIMEOUT_S:
                return False
            if time.monotonic() - began > GRACE_S:
                _signal_groups(groups, signal.SIGKILL)
            time.sleep(POLL_S)
        return True


def _signal_groups(groups: set[int], number: signal.Signals) -> None:
    for group in groups:
        with suppress(OSError):
            os.killpg(group, number)


def _select_running(groups: set[int]) -> set[int]:
    """Return the groups that have a member other than a zombie."""
    running = set()
    for pid in psutil.pids() if groups else ():
        with suppress(psutil.Error, OSError):
            if (group := os.getpgid(pid)) in groups and psutil.Process(pid).status() != psutil.STATUS_ZOMBIE:
                running.add(group)
    return running
