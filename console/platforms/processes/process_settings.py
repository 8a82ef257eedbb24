"""The settings that a process of Linux inherits from whoever started it, as the kernel tells them."""

from __future__ import annotations

import contextlib
import os
import re
import resource
import stat
import sys
from pathlib import Path

import psutil
from msgspec import Struct

from .control_groups import list_groups
from .users import User

_LIMIT_ROW = re.compile(r"^Max (.+?) +(\d+|unlimited) +(\d+|unlimited)", re.MULTILINE)


class ResourceLimit(Struct, frozen=True):
    """One limit of `ulimit`."""

    name: str
    soft: int
    hard: int


class ProcessSettings(Struct, frozen=True):
    """The settings that a server gets back when the console starts it."""

    limits: tuple[ResourceLimit, ...]  # in the order of their numbers
    umask: int
    niceness: int
    cores: tuple[int, ...]
    has_no_new_privileges: bool
    oom_score_adj: int
    disk_priority: tuple[int, int]  # class and level
    control_groups: tuple[str, ...]  # their folders


def read_proc_status(pid: int) -> dict[str, str]:
    """Return the fields of /proc/PID/status, in which the kernel escapes the name. Raises OSError."""
    lines = Path(f"/proc/{pid}/status").read_bytes().decode(errors="replace").split("\n")
    return {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}


def is_setuid(pid: int) -> bool:
    """Return whether a program runs as its owner. Any user can give such a process any command line."""
    with contextlib.suppress(OSError):
        return bool(os.stat(f"/proc/{pid}/exe").st_mode & stat.S_ISUID)
    return False


def read_user(process: psutil.Process) -> User:
    """Return the user whose rights a process has.

    Of differing ids it is one that is not root's, who did not choose the command line then. Raises OSError and
    psutil.Error.
    """
    uid = next((number for number in process.uids() if number), 0)
    gid = next((number for number in process.gids() if number), 0)
    if sys.platform != "linux":
        return User(uid, gid, tuple(os.getgroups()) if uid == os.geteuid() else ())
    return User(uid, gid, tuple(map(int, read_proc_status(process.pid)["Groups"].split())))


def read_settings(process: psutil.Process) -> ProcessSettings | None:
    """Return the settings of a process; None on another system. Raises OSError and psutil.Error."""
    if sys.platform != "linux":
        return None
    status = read_proc_status(process.pid)
    rows = _LIMIT_ROW.findall(Path(f"/proc/{process.pid}/limits").read_text())
    disk = process.ionice()
    return ProcessSettings(
        limits=tuple(ResourceLimit(name, _parse_limit(soft), _parse_limit(hard)) for name, soft, hard in rows),
        umask=int(status.get("Umask", "022"), 8),
        niceness=process.nice(),
        cores=tuple(process.cpu_affinity()),
        has_no_new_privileges=status.get("NoNewPrivs") == "1",
        oom_score_adj=int(Path(f"/proc/{process.pid}/oom_score_adj").read_text()),
        disk_priority=(int(disk.ioclass), 0 if disk.ioclass == psutil.IOPRIO_CLASS_IDLE else disk.value),
        control_groups=tuple(list_groups(process.pid)),
    )


def _parse_limit(text: str) -> int:
    return resource.RLIM_INFINITY if text == "unlimited" else int(text)
