"""Reads and validates a process's cgroups. Names are untrusted, because users control delegated subtrees."""

import contextlib
import os
import re
from pathlib import Path
from typing import NamedTuple

from console.model.platform import PlatformError
from console.util.finite_number import parse_int
from console.util.safe_output import clean_line

MOUNT = "/sys/fs/cgroup"
NAME_PREFIX = "chaos-console-"  # for cgroups created by faults
NO_LIMIT = 1 << 62  # cgroup v1 reports "unlimited" as a number above this
_LIMIT_FILES = ("memory.max", "memory.limit_in_bytes", "cpu.max", "cpu.cfs_quota_us")
_DEFAULT_TASK_SHARE = 0.15  # `DefaultTasksMax`
# systemd escapes other characters in unit names, as in \x2d.
_GROUP_NAME = re.compile(r"(?!\.\.?$)(?:[\w.:@,+=-]|\\x[\da-f]{2})+", re.ASCII)
_USER_MANAGER = re.compile(r"user@(\d+)\.service")


class Unit(NamedTuple):
    """A systemd service."""

    name: str
    manager_uid: int | None  # the UID for a user service, or None for a system service


def check_group(path: str) -> str:
    """Return a cgroup path if it is safe to use in root scripts and firewall rules. Raises PlatformError otherwise."""
    if not is_plain_group(path):
        raise PlatformError(f"the cgroup {clean_line(repr(path), 200)} has an unexpected name or path")
    return path


def is_plain_group(path: str) -> bool:
    """Return whether a path is under the cgroup mount and contains only characters that systemd allows in names."""
    below = path.removeprefix(MOUNT)
    return below != path and below[:1] in ("", "/") and all(map(_GROUP_NAME.fullmatch, below.split("/")[1:]))


def find_unit(group: str) -> Unit | None:
    """Return the systemd service that a cgroup belongs to, or None.

    The outermost unit in the path is used, because a unit can give its child cgroups any name. The exception is
    `user@UID.service`, whose children are that user's units.
    """
    manager_uid = None
    for name in group.split("/"):
        if manager_uid is None and (manager := _USER_MANAGER.fullmatch(name)):
            manager_uid = int(manager[1])
        elif name.endswith(".service") and _GROUP_NAME.fullmatch(name) and not name.startswith("-"):
            return Unit(name, manager_uid)
        elif name.endswith((".service", ".scope")):
            return None
    return None


def list_groups(pid: int) -> list[str]:
    """Return a process's cgroup directories, ignoring child cgroups created by faults. Raises OSError."""
    unified_mount = MOUNT if os.path.exists(f"{MOUNT}/cgroup.controllers") else f"{MOUNT}/unified"
    groups = []
    for line in os.fsdecode(Path(f"/proc/{pid}/cgroup").read_bytes()).split("\n"):
        if line.count(":") < 2:
            continue
        _, controllers, path = line.split(":", 2)
        root = f"{MOUNT}/{controllers.removeprefix('name=')}" if controllers else unified_mount
        if ".." not in path.split("/"):  # skip cgroups outside this process's cgroup namespace
            groups.append(root + path.partition(f"/{NAME_PREFIX}")[0].rstrip("/"))
    return groups


def would_lose_limits(group: str) -> bool:
    """Return whether a process would lose this cgroup's memory, CPU or task limits if the console restarted it.

    That happens if the cgroup is removed when the process exits, or if the console may not add a process to it.
    """
    has_limit = any(0 < _read_number(Path(group, name)) < NO_LIMIT for name in _LIMIT_FILES) or _has_task_limit(group)
    if group in list_groups(os.getpid()) or not has_limit:
        return False
    members = Path(group, "cgroup.procs")
    ends_with_process = group.endswith(".scope") and len(members.read_text().split()) == 1
    return ends_with_process or not os.access(members, os.W_OK)


def _has_task_limit(group: str) -> bool:
    """Ignore the limit that systemd gives every unit."""
    host_limit = min(_read_number(Path("/proc/sys/kernel", name)) for name in ("pid_max", "threads-max"))
    return 0 < _read_number(Path(group, "pids.max")) < int(_DEFAULT_TASK_SHARE * host_limit) - 1


def _read_number(file: Path) -> int:
    with contextlib.suppress(OSError):
        return parse_int(file.read_text().split()[0]) or 0
    return 0
