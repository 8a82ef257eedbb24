"""Starts a user's command, and runs its undo until it has succeeded once.

An undo such as ADD INDEX cannot be repeated, but a console, `revert` and the watchdog may each revert the injection.
They coordinate through its directory. Every method blocks, and raises PlatformError.
"""

import fcntl
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TypedDict

from console.faults.kind import RevertUnderWayError
from console.model.platform import PlatformError
from console.util.data_folder import can_others_write

from .shell_job import ShellJob
from .shell_text import list_secrets, quote_output

MAX_UNDO_S = 180.0  # An undo that takes longer is killed, and counts as failed.
KEEP_S = 7 * 86400.0  # for the empty directory that shows that an undo has succeeded


class ShellPlan(TypedDict):
    """The private part of a command's revert plan."""

    run: str
    undo: str
    directory: str
    environment: dict[str, str]


class CommandRun:
    def __init__(self, folder: Path, plan: ShellPlan) -> None:
        self._folder = folder
        self._plan = plan
        self._command = ShellJob(folder / "run")
        self._undo = ShellJob(folder / "undo")
        self._undone_file = folder / "undone"

    @property
    def is_undone(self) -> bool:
        return self._undone_file.exists()

    def start(self) -> None:
        """Start the command, unless a revert has come first."""
        self._remove_old_runs()
        with self._lock(is_waiting=True):
            if self.is_undone:
                raise PlatformError("it was reverted before it started")
            self._start_job(self._command, self._plan["run"], self._plan["directory"])
            _sync_folders(self._folder, self._folder.parent)

    def has_exited(self) -> bool:
        return self._command.read_exit_code() is not None

    def describe_failure(self) -> str:
        """Return how the command failed, or an empty string if it has succeeded or is still running."""
        if self._command.read_exit_code() is None and not self._command.list_groups() and not self.has_exited():
            return "the command was killed"
        return self._describe_exit("the command", self._command) if self._command.read_exit_code() else ""

    def advance_undo(self, *, is_state_lost: bool) -> None:
        """End the command and start its undo, or check on that. Raises RevertUnderWayError until it has exited.

        Args:
            is_state_lost: The directory was deleted, so its lack of a command does not show that none has started.
        """
        with self._lock(is_waiting=False):
            if self.is_undone:
                return
            if self._undo.folder.exists():
                self._finish_undo()
            elif is_state_lost or self._command.folder.exists():
                self._start_undo()
            self._undone_file.touch()
            for job in (self._command, self._undo):  # Their output may contain secrets.
                shutil.rmtree(job.folder, ignore_errors=True)

    def _start_undo(self) -> None:
        if not self._command.end():
            raise PlatformError("the command's processes cannot be killed, so its undo has not run")
        directory = self._plan["directory"]
        if not os.path.isdir(directory):
            raise PlatformError(f"the undo cannot run, because its directory {directory} is gone; restore it")
        self._start_job(self._undo, self._plan["undo"], directory)
        raise RevertUnderWayError("the undo has started")

    def _finish_undo(self) -> None:
        """Return only if the undo has succeeded. After a failure, the next attempt starts it again."""
        undo = self._undo
        is_running = undo.read_exit_code() is None and bool(undo.list_groups())
        if is_running and undo.measure_age_s() < MAX_UNDO_S:
            raise RevertUnderWayError(f"the undo is still running, and is killed after {MAX_UNDO_S:g}s")
        code = undo.read_exit_code()
        if code == 0:
            return
        if code is None:
            failure = f"the undo timed out after {MAX_UNDO_S:g}s" if is_running else "the undo was killed"
        else:
            failure = self._describe_exit("the undo", undo)
        undo.end()
        shutil.rmtree(undo.folder)
        remedy = f"if nothing is left to undo, run `chaos-console revert {self._folder.name} --forget`"
        raise PlatformError(f"{failure}; {remedy}")

    def _start_job(self, job: ShellJob, command: str, directory: str) -> None:
        try:
            job.start(command, directory, self._plan["environment"], keeps_group=job is self._command)
        except OSError:
            shutil.rmtree(job.folder, ignore_errors=True)
            raise

    def _describe_exit(self, subject: str, job: ShellJob) -> str:
        plan = self._plan
        output = quote_output(job.read_output(), list_secrets((plan["run"], plan["undo"]), plan["environment"]))
        return ": ".join(filter(None, (f"{subject} exited with code {job.read_exit_code()}", output)))

    @contextmanager
    def _lock(self, *, is_waiting: bool) -> Iterator[None]:
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            if can_others_write(self._folder) or self._folder.stat().st_uid != os.geteuid():
                raise PlatformError(f"another user owns or can write to {self._folder}; revert it as its owner")
            descriptor = os.open(self._folder, os.O_RDONLY | os.O_CLOEXEC)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if is_waiting else fcntl.LOCK_NB))
                yield
            finally:
                os.close(descriptor)
        except BlockingIOError as error:
            raise RevertUnderWayError("another process is reverting it") from error
        except OSError as error:
            raise PlatformError(f"failed to run the command: {error}") from error

    def _remove_old_runs(self) -> None:
        for undone_file in self._folder.parent.glob("*/undone"):
            with suppress(OSError):
                if time.time() - undone_file.stat().st_mtime > KEEP_S:
                    shutil.rmtree(undone_file.parent)


def _sync_folders(*folders: Path) -> None:
    """Make the evidence that the command has started survive a power loss."""
    for folder in folders:
        descriptor = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
