"""Reads the settings that a Linux process inherits from its parent, such as resource limits and priorities."""

import contextlib
import os
import re
import resource
import stat
import sys
from collections.abc import Iterable
from pathlib import Path

import psutil
from msgspec import Struct

from console.platforms.processes.faults.control_groups import list_groups
from console.platforms.processes.users import User

_LIMIT_ROW = re.compile(r"^Max (.+?) +(\d+|unlimited) +(\d+|unlimited)", re.MULTILINE)


class ResourceLimit(Struct, frozen=True):
    """A resource limit, as set by `ulimit`."""

    name: str
    soft: int
    hard: int


class ProcessSettings(Struct, frozen=True):
    """The settings that the console restores when it restarts a server."""

    limits: tuple[ResourceLimit, ...]  # ordered by RLIMIT number
    umask: int
    niceness: int
    cores: tuple[int, ...]
    has_no_new_privileges: bool
    oom_score_adj: int
    disk_priority: tuple[int, int]  # class and level
    control_groups: tuple[str, ...]  # cgroup directories


def read_proc_status(pid: int) -> dict[str, str]:
    """Return the fields of /proc/PID/status. The kernel escapes the process name in it. Raises OSError."""
    lines = Path(f"/proc/{pid}/status").read_bytes().decode(errors="replace").split("\n")
    fields = {}
    for line in lines:
        name, _, value = line.partition(":")
        fields[name] = value.strip()
    return fields


def is_setuid(pid: int) -> bool:
    """Return whether a process runs a setuid binary, in which case any user may have chosen its command line."""
    with contextlib.suppress(OSError):
        return bool(os.stat(f"/proc/{pid}/exe").st_mode & stat.S_ISUID)
    return False


def read_user(process: psutil.Process) -> User:
    """Return the user that a process runs as.

    If its real, effective and saved IDs differ, a non-root one is returned, because that user chose the command line.
    Raises OSError or psutil.Error.
    """
    uid = _prefer_non_root(process.uids())
    gid = _prefer_non_root(process.gids())
    if sys.platform != "linux":
        return User(uid, gid, tuple(os.getgroups()) if uid == os.geteuid() else ())
    groups = read_proc_status(process.pid)["Groups"].split()
    return User(uid, gid, tuple(int(group) for group in groups))


def _prefer_non_root(ids: Iterable[int]) -> int:
    for number in ids:
        if number != 0:
            return number
    return 0


def read_settings(process: psutil.Process) -> ProcessSettings | None:
    """Return a process's settings, or None on systems other than Linux. Raises OSError or psutil.Error."""
    if sys.platform != "linux":
        return None
    status = read_proc_status(process.pid)
    rows = _LIMIT_ROW.findall(Path(f"/proc/{process.pid}/limits").read_text())
    io_priority = process.ionice()
    io_level = 0 if io_priority.ioclass == psutil.IOPRIO_CLASS_IDLE else io_priority.value
    return ProcessSettings(
        limits=tuple(ResourceLimit(name, _parse_limit(soft), _parse_limit(hard)) for name, soft, hard in rows),
        umask=int(status.get("Umask", "022"), 8),
        niceness=process.nice(),
        cores=tuple(process.cpu_affinity()),
        has_no_new_privileges=status.get("NoNewPrivs") == "1",
        oom_score_adj=int(Path(f"/proc/{process.pid}/oom_score_adj").read_text()),
        disk_priority=(int(io_priority.ioclass), io_level),
        control_groups=tuple(list_groups(process.pid)),
    )


def _parse_limit(text: str) -> int:
    return resource.RLIM_INFINITY if text == "unlimited" else int(text)
