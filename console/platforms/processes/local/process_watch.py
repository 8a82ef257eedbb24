"""Cheaply detects when a local process exits, is paused, or starts shutting down.

Exits are reported through a pidfd. The kernel notifies only the parent about a stopped process, so each process's stat
file and log are kept open and polled.
"""

import asyncio
import contextlib
import ctypes
import fcntl
import os
import re
import struct
import sys
import threading
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

import psutil

from console.model.crash import SIGNAL_BASE
from console.platforms.processes.users import open_as
from console.tikv.crash_log import SHUTDOWN_PATTERN, START_MARK
from console.util.finite_number import parse_int
from console.util.input import caps

from .discovery import LocalServer, ProcessId

_STAT_BYTES = 128  # enough for the first fields: PID, name and state
_EXITED_STATES = (b"Z", b"X")  # zombie and dead
_STOPPED_STATE = b"T"
_EXIT_STATUS_FIELD = 49  # index in /proc/PID/stat, counted from the state field (proc(5))
# From <linux/pidfd.h>: the ioctl, its exit status flag, and the first and last fields of `struct pidfd_info`.
_PIDFD_GET_INFO = 0xC040FF0B
_PIDFD_INFO_EXIT = 1 << 3
_PIDFD_INFO = struct.Struct("Q52xi")
_SYS_PIDFD_OPEN = 434  # on x86-64 and arm64 alike


def _open_pidfd(pid: int) -> int | None:
    """Return a pidfd, or None if the process is gone or the kernel is not Linux 5.3 or later.

    Portable builds of Python, such as conda's, are compiled without `os.pidfd_open`.
    """
    descriptor = ctypes.CDLL(None).syscall(_SYS_PIDFD_OPEN, pid, 0) if sys.platform == "linux" else -1
    return descriptor if descriptor >= 0 else None


def read_status(process: ProcessId) -> str | None:
    """Return a process's status, or None if it has exited."""
    with contextlib.suppress(psutil.Error):
        if live_process := process.find_process():
            return live_process.status()
    return None


def _read_stat_after_name(stat_fd: int, max_bytes: int) -> bytes:
    """Read a /proc stat file from its state field on, skipping `PID (NAME) `. Raises OSError."""
    _, _, after_name = os.pread(stat_fd, max_bytes, 0).rpartition(b") ")
    return after_name


class WatchStatus(NamedTuple):
    has_exit: bool  # whether any of them has exited
    paused_pids: set[int]


class ProcessWatch:
    """Watches a cluster's running processes for exits and pauses."""

    def __init__(self) -> None:
        self._watched_processes: dict[ProcessId, _WatchedProcess] = {}
        self._exit_event = asyncio.Event()

    def watch(self, processes: Iterable[ProcessId]) -> None:
        """Replace the set of watched processes."""
        wanted_processes = set(processes)
        for process in self._watched_processes.keys() - wanted_processes:
            self._watched_processes.pop(process).close()
        for process in wanted_processes - self._watched_processes.keys():
            self._watched_processes[process] = _WatchedProcess(process, self._exit_event)

    async def wait_for_exit(self, seconds: float) -> None:
        """Wait until a watched process exits, for at most `seconds`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._exit_event.wait()
        self._exit_event.clear()

    def poll(self) -> WatchStatus:
        """Read the state of each watched process once."""
        statuses = {process.pid: watched.read_status() for process, watched in self._watched_processes.items()}
        paused_pids = {pid for pid, status in statuses.items() if status == psutil.STATUS_STOPPED}
        return WatchStatus(has_exit=None in statuses.values(), paused_pids=paused_pids)

    def close(self) -> None:
        self.watch(())


class _WatchedProcess:
    """The pidfd and stat file of one process. Falls back to psutil where these are unavailable."""

    def __init__(self, process: ProcessId, exit_event: asyncio.Event) -> None:
        self._process = process
        self._exit_event = exit_event
        self._pidfd = _open_pidfd(process.pid)
        self._stat_fd: int | None = None
        with contextlib.suppress(OSError):  # the process-level file would aggregate hundreds of threads
            self._stat_fd = os.open(f"/proc/{process.pid}/task/{process.pid}/stat", os.O_RDONLY)
        if process.find_process() is None:  # the PID may have been reused
            self.close()
            exit_event.set()
        elif self._pidfd is not None:
            asyncio.get_running_loop().add_reader(self._pidfd, self._on_exit)

    def _on_exit(self) -> None:
        self.close()
        self._exit_event.set()

    def read_status(self) -> str | None:
        if self._stat_fd is None:
            return read_status(self._process)
        try:
            state = _read_stat_after_name(self._stat_fd, _STAT_BYTES)[:1]
        except OSError:
            return None
        if state in _EXITED_STATES:
            return None
        return psutil.STATUS_STOPPED if state == _STOPPED_STATE else psutil.STATUS_RUNNING

    def close(self) -> None:
        if self._pidfd is not None:
            asyncio.get_running_loop().remove_reader(self._pidfd)
            os.close(self._pidfd)
        if self._stat_fd is not None:
            os.close(self._stat_fd)
        self._pidfd = None
        self._stat_fd = None


class ExitStatus:
    """Reads the exit code of a process that is not a child of the console. Create it while the process is running.

    Linux exposes the exit status of a zombie in /proc. Since 6.15, a pidfd also retains it after the process is reaped.
    """

    def __init__(self, process: ProcessId, uid: int) -> None:
        self._is_same_user = uid == os.geteuid()
        self._pidfd = _open_pidfd(process.pid)
        self._stat_fd: int | None = None
        with contextlib.suppress(OSError):
            self._stat_fd = os.open(f"/proc/{process.pid}/stat", os.O_RDONLY)
        if process.find_process() is None:  # the PID may have been reused
            self.close()

    def read_code(self) -> int | None:
        """Return the exit code in shell convention (128 + N for signal N), or None if it is unavailable."""
        status = self._read_zombie_status()
        if status is None:
            status = self._read_pidfd_status()
        if status is None:
            return None
        if os.WIFSIGNALED(status):
            return SIGNAL_BASE + os.WTERMSIG(status)
        return os.WEXITSTATUS(status)

    def _read_zombie_status(self) -> int | None:
        if self._stat_fd is None:
            return None
        try:
            fields = _read_stat_after_name(self._stat_fd, caps.MAX_TEXT_LENGTH).split()
            status = int(fields[_EXIT_STATUS_FIELD])
        except OSError, IndexError, ValueError:
            return None
        is_readable = status != 0 or self._is_same_user  # the field reads 0 without ptrace permission
        has_exited = fields[0] in _EXITED_STATES
        return status if has_exited and is_readable else None

    def _read_pidfd_status(self) -> int | None:
        if self._pidfd is None:
            return None
        try:
            response = fcntl.ioctl(self._pidfd, _PIDFD_GET_INFO, _PIDFD_INFO.pack(_PIDFD_INFO_EXIT, 0))
        except OSError:
            return None
        mask, status = _PIDFD_INFO.unpack(response)
        return int(status) if mask & _PIDFD_INFO_EXIT else None

    def close(self) -> None:
        descriptors = (self._pidfd, self._stat_fd)
        self._pidfd = None
        self._stat_fd = None
        for descriptor in descriptors:
            if descriptor is not None:
                os.close(descriptor)


class ShutdownLog:
    """Follows a process's log to detect a shutdown request. This class is thread-safe."""

    def __init__(self, server: LocalServer, *, is_running: bool) -> None:
        self.shutdown_requested = False  # whether the process has logged a shutdown signal
        self._server = server
        self._lock = threading.Lock()
        self._log_fd = self._open()
        self._opened_ctime_ns = 0  # the file's ctime when it was last opened
        self._offset = 0
        if is_running and self._log_fd is not None:
            self._offset = os.fstat(self._log_fd).st_size

    def _open(self) -> int | None:
        if self._server.instance.log:
            with contextlib.suppress(OSError):  # without a log, every exit is treated as a kill
                return open_as(self._server.owner, self._server.instance.log)
        return None

    def poll(self) -> bool:
        """Read new log lines without blocking, and return whether the caller should call `update`.

        That is the case if the process just began shutting down, or if the log may have been rotated.
        """
        if not self._lock.acquire(blocking=False):
            return False
        try:
            was_shutting_down = self.shutdown_requested
            file_status = self._read_new_lines()
            began_shutdown = self.shutdown_requested and not was_shutting_down
            return self._may_be_rotated(file_status) or began_shutdown
        finally:
            self._lock.release()

    def update(self) -> None:
        """Read new lines, reopening the log if it was rotated. This call may block."""
        with self._lock:
            if self._log_fd is not None:
                file_status = self._read_new_lines()
                if not self._may_be_rotated(file_status):
                    return
            self._reopen()

    def _reopen(self) -> None:
        """Open the log's path again and read it, starting from the beginning if it is now a different file."""
        old_fd = self._log_fd
        self._log_fd = self._open()
        if old_fd is None or self._log_fd is None or not os.path.sameopenfile(old_fd, self._log_fd):
            self._offset = 0
        if old_fd is not None:
            os.close(old_fd)
        if self._log_fd is not None:
            self._opened_ctime_ns = os.fstat(self._log_fd).st_ctime_ns
            self._read_new_lines()

    def _read_new_lines(self) -> os.stat_result | None:
        """Check the new lines for a shutdown signal. Returns the file's status, or None if it cannot be read."""
        if self._log_fd is None:
            return None
        try:
            status = os.fstat(self._log_fd)
            if status.st_size != self._offset:
                was_truncated = status.st_size < self._offset
                offset = 0 if was_truncated else self._offset
                offset = max(offset, status.st_size - caps.LAST_OUTPUT.most_bytes)
                text = os.pread(self._log_fd, status.st_size - offset, offset)
                self._offset = status.st_size
                self._check_for_shutdown(text)
        except OSError:
            return None
        return status

    def _may_be_rotated(self, status: os.stat_result | None) -> bool:
        """Return whether the file has changed other than by a write, such as by a rename."""
        if status is None:
            return False
        # A write sets both ctime and mtime, while a rename sets only ctime.
        return status.st_ctime_ns not in (status.st_mtime_ns, self._opened_ctime_ns)

    def _check_for_shutdown(self, text: bytes) -> None:
        _, _, since_last_start = text.decode(errors="replace").rpartition(START_MARK)
        if SHUTDOWN_PATTERN.search(since_last_start):
            self.shutdown_requested = True

    def close(self) -> None:
        with self._lock:
            if self._log_fd is not None:
                os.close(self._log_fd)
            self._log_fd = None


class OomCounter:
    """Detects OOM kills since the last `record_baseline`.

    It uses the counter of the process's cgroup, or the host's counter if that cgroup was removed with the process.
    """

    def __init__(self) -> None:
        self._counter_files: list[Path] = []
        self._baseline_counts: list[int | None] = []

    def record_baseline(self, group: str) -> None:
        """Record the current OOM kill counts. Call this while the process is running.

        Args:
            group: The directory of the process's memory cgroup.
        """
        files = []  # most specific first
        if group:
            files += [Path(group, "memory.events"), Path(group, "memory.oom_control")]  # cgroup v2 and v1
        self._counter_files = [*files, Path("/proc/vmstat")]
        self._baseline_counts = [_read_oom_kills(file) for file in self._counter_files]

    def has_risen(self) -> bool:
        """Return whether the most specific counter that is still readable has increased."""
        for file, baseline in zip(self._counter_files, self._baseline_counts, strict=True):
            current = _read_oom_kills(file)
            if baseline is not None and current is not None:
                return current > baseline
        return False


def _read_oom_kills(file: Path) -> int | None:
    with contextlib.suppress(OSError):
        if match := re.search(r"^oom_kill (\d+)$", file.read_text(), re.MULTILINE):
            return parse_int(match[1])
    return None
