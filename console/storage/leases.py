"""Leases that ensure that each lab has at most one console that injects faults, and at most one watchdog.

This module also identifies processes by PID, start time and boot ID, so that a reused PID is not mistaken for the
original process.
"""

from __future__ import annotations

import os
import pwd
import sys
import time
from functools import cache
from pathlib import Path
from sqlite3 import Connection

from msgspec import Struct

from console.util.formatting import format_utc

from .database import Database

CONSOLE_LEASE = "console"
RUN_LEASE = "run"  # marks a run in progress; valid only while its holder also has the console lease
WATCHDOG_LEASE = "watchdog"
TICKET_LEASE_PREFIX = "tickets of "  # held by each console that has written a ticket, until it closes
_PTY_MAJORS = range(136, 144)  # major device numbers of pseudoterminals, with 256 terminals each
_TTY_MAJOR = 4  # major device number of the virtual consoles
_TTY_COUNT = 64  # tty0 to tty63
_BOOT_ID_BYTES = 64


class Holder(Struct, frozen=True):
    name: str
    pid: int
    boot: str
    expires: float  # on the boot clock, which is not affected by wall clock changes

    @property
    def alive(self) -> bool:
        """Whether the lease is unexpired and its process is running."""
        return self.expires >= read_boot_clock() and self.running

    @property
    def on_duty(self) -> bool:
        """Whether the holder is alive, and not suspended by a signal."""
        return self.alive and read_process_stat(self.pid)[0] != "T"

    @property
    def running(self) -> bool:
        """Whether the holder's process is running. Use this instead of `alive` if a full disk prevents renewals."""
        return self.boot == read_boot_id() and is_process_running(self.pid)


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
    import ctypes

    sysctlbyname = getattr(ctypes.CDLL(None), "sysctlbyname", None)
    value = ctypes.create_string_buffer(_BOOT_ID_BYTES)
    size = ctypes.c_size_t(_BOOT_ID_BYTES)
    # The call returns 0 on success.
    if sysctlbyname is None or sysctlbyname(
        b"kern.bootsessionuuid", value, ctypes.byref(size), None, ctypes.c_size_t(0)
    ):
        return ""
    return value.value.decode()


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
    import psutil

    try:
        return "Z" if psutil.Process(pid).status() == psutil.STATUS_ZOMBIE else "R", ""
    except psutil.ZombieProcess:
        return "Z", ""
    except psutil.Error, OSError:
        return "", ""


async def find_holder(db: Database, lab: str, name: str) -> Holder | None:
    """Return a lease's holder, even if it has expired, or None. Raises StorageError."""
    rows = await db.fetch_rows("SELECT holder, pid, boot, expires FROM leases WHERE lab=? AND name=?", (lab, name))
    return Holder(rows[0]["holder"], rows[0]["pid"], rows[0]["boot"], rows[0]["expires"]) if rows else None


async def has_watchdog(db: Database, lab: str) -> bool:
    """Return whether a watchdog is on duty for a lab. Raises StorageError."""
    holder = await find_holder(db, lab, WATCHDOG_LEASE)
    return holder is not None and holder.on_duty


async def has_living_holder(db: Database, lab: str, prefix: str) -> bool:
    """Return whether a running process holds a lease whose name has this prefix. Raises StorageError."""
    sql = "SELECT holder, pid, boot, expires FROM leases WHERE lab=? AND name GLOB ?"
    return any(Holder(*row).running for row in await db.fetch_rows(sql, (lab, f"{prefix}*")))


async def acquire_lease(db: Database, lab: str, name: str, holder: str, seconds: float) -> Holder | None:
    """Acquire or renew a lease. Returns None on success, or else the current holder. Raises StorageError."""

    def take_lease(connection: Connection) -> Holder | None:
        sql = "SELECT holder, pid, boot, expires FROM leases WHERE lab=? AND name=?"
        row = connection.execute(sql, (lab, name)).fetchone()
        present = Holder(*row) if row else None
        if present is not None and present.name != holder and present.alive:
            return present
        connection.execute(
            "INSERT INTO leases VALUES (?, ?, ?, ?, ?, ?, ?) ON CONFLICT (lab, name) DO UPDATE SET"
            " holder=excluded.holder, pid=excluded.pid, boot=excluded.boot, renewed=excluded.renewed,"
            " expires=excluded.expires",
            (lab, name, holder, os.getpid(), read_boot_id(), read_boot_clock(), read_boot_clock() + seconds),
        )
        return None

    return await db.transact(take_lease)


async def release_lease(db: Database, lab: str, name: str, holder: str) -> None:
    """Release a lease, if `holder` holds it. Raises StorageError."""
    await db.execute("DELETE FROM leases WHERE lab=? AND name=? AND holder=?", (lab, name, holder))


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
