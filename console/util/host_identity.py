"""Identifies hosts, boots and processes, so that a reused PID is not mistaken for the original process."""

import os
import pwd
import socket
import sys
import time
import zlib
from functools import cache
from pathlib import Path
lazy import ctypes

from msgspec import Struct
lazy import psutil

from .formatting import format_utc

_PTY_MAJORS = range(136, 144)  # major device numbers of pseudoterminals, with 256 terminals each
_TTY_MAJOR = 4  # major device number of the virtual consoles
_TTY_COUNT = 64  # tty0 to tty63
_BOOT_ID_BYTES = 64


def read_boot_id() -> str:
    """Return an ID that changes on every boot."""
    try:
        return _read_linux_boot_id()
    except OSError:
        return _read_macos_boot_id() or "unknown"


@cache
def _read_linux_boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="utf-8").strip()


@cache
def _read_macos_boot_id() -> str:
    """Return the macOS boot session UUID, or an empty string elsewhere.

    The boot time is not used, because it shifts when the clock is set.
    """
    sysctlbyname = getattr(ctypes.CDLL(None), "sysctlbyname", None)
    value = ctypes.create_string_buffer(_BOOT_ID_BYTES)
    size = ctypes.c_size_t(_BOOT_ID_BYTES)
    # The call returns 0 on success.
    if sysctlbyname is None or sysctlbyname(
        b"kern.bootsessionuuid", value, ctypes.byref(size), None, ctypes.c_size_t(0)
    ):
        return ""
    return value.value.decode()


def read_host_id() -> str:
    """Return an ID that a host keeps across reboots: its name, a space, and a hash of its machine ID.

    Hosts can share a data directory, as with a home on NFS. Cloned machines differ only in their names.
    """
    return f"{socket.gethostname()} {_hash_machine_id()}"


def get_host_name(host_id: str) -> str:
    return host_id.rpartition(" ")[0]


@cache
def _hash_machine_id() -> str:
    try:
        return f"{zlib.crc32(Path('/etc/machine-id').read_bytes()):08x}"  # The ID itself is confidential.
    except OSError:  # macOS and many containers have none.
        return "-"


def read_boot_clock() -> float:
    """Return the seconds on a monotonic clock that is shared by all processes until the next boot."""
    # On macOS, this clock also counts time spent asleep, unlike `time.monotonic`.
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def is_process_running(pid: int) -> bool:
    """Return whether a process is running. A zombie does not count."""
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    return read_process_stat(pid)[0] != "Z"


def read_process_stat(pid: int) -> tuple[str, str]:
    """Return a process's state letter and start time, or two empty strings if it does not exist.

    On Linux, the start time is in clock ticks since boot.
    """
    try:
        # The process name precedes these fields, and may contain spaces and parentheses.
        words = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()
        return words[0], words[19]  # `state` and `starttime` in proc(5)
    except OSError, IndexError:
        return ("", "") if sys.platform == "linux" else _read_stat_without_proc(pid)


def _read_stat_without_proc(pid: int) -> tuple[str, str]:
    """Return a process's state (`Z` or `R`) from psutil, and an empty start time.

    The start time is omitted because psutil's value changes when the system clock is set.
    """
    try:
        return "Z" if psutil.Process(pid).status() == psutil.STATUS_ZOMBIE else "R", ""
    except psutil.ZombieProcess:
        return "Z", ""
    except psutil.Error, OSError:
        return "", ""


class ProcessIdentity(Struct, frozen=True):
    """Identifies a process in a way that is safe against PID reuse."""

    pid: int
    start: str  # the start time reported by the kernel, or empty if unavailable
    boot: str

    @property
    def alive(self) -> bool:
        """Whether this exact process is running, rather than another one with the same PID."""
        if self.boot != read_boot_id() or not is_process_running(self.pid):
            return False
        return not self.start or read_process_stat(self.pid)[1] in ("", self.start)


def identify_this_process() -> ProcessIdentity:
    return ProcessIdentity(os.getpid(), read_process_stat(os.getpid())[1], read_boot_id())


def describe_process(pid: int) -> str:
    """Describe a process, as in `process 4242 of ann on pts/3, since 2026-01-01 12:00:00 UTC`.

    If its details cannot be read, only the PID is included.
    """
    try:
        words = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()
        user = _find_user_name(os.stat(f"/proc/{pid}").st_uid)
        terminal = _find_terminal_name(int(words[4]))  # `tty_nr` in proc(5)
        start_ticks = int(words[19])  # `starttime`, in clock ticks since boot
    except OSError, IndexError, ValueError:
        return f"process {pid}"
    began = time.time() - read_boot_clock() + start_ticks / os.sysconf("SC_CLK_TCK")
    terminal_text = f"on {terminal}" if terminal else "without a terminal"
    return f"process {pid} of {user} {terminal_text}, since {format_utc(began)}"


def _find_user_name(number: int) -> str:
    try:
        return pwd.getpwuid(number).pw_name
    except KeyError:
        return f"user {number}"


def _find_terminal_name(device: int) -> str:
    """Return the terminal name for a device number, or an empty string if there is none or its type is unknown."""
    major = os.major(device)
    minor = os.minor(device)
    if major in _PTY_MAJORS:
        return f"pts/{(major - _PTY_MAJORS.start) * 256 + minor}"
    return f"tty{minor}" if major == _TTY_MAJOR and minor < _TTY_COUNT else ""
