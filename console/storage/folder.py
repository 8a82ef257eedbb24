"""The data folder as a place for SQLite: its lock, and network drives, where the write-ahead log is unsafe.

The lock is shared by all processes that have the database open, and exclusive for replacing the file. It is on the
folder, so that no file has to be written for it: the disk may be full. Other files are locked in the same way by those
who use them, and `is_in_use` asks for either. For network drives see docs/facts/platforms.md 3.1.
"""

from __future__ import annotations

import fcntl
import os
import re
from pathlib import Path

_MOUNTS_FILE = Path("/proc/self/mountinfo")  # Linux only; elsewhere no drive counts as one of the network
_NETWORK_TYPES = frozenset(
    (
        *("nfs", "nfs4", "cifs", "smb3", "smbfs", "9p", "afs", "ceph", "glusterfs", "lustre", "gpfs", "beegfs", "gfs2"),
        *("ocfs2", "pvfs2", "davfs", "vboxsf", "sshfs", "rclone", "s3fs"),
    )
)
_ESCAPE_PATTERN = re.compile(r"\\([0-7]{3})")


class FolderLock:
    """The lock of one folder. Where the file system supports no locks, taking one always succeeds."""

    def __init__(self, folder: Path) -> None:
        try:
            self._descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        except OSError:
            self._descriptor = -1

    def take_shared(self) -> bool:
        """Share the lock with others. Returns False while a process replaces the file."""
        return self._take_lock(fcntl.LOCK_SH)

    def take_exclusive(self) -> bool:
        """Take the lock alone. Returns False if another process holds it; then this process holds no lock at all."""
        return self._take_lock(fcntl.LOCK_EX)

    def release(self) -> None:
        """Release the lock. Idempotent."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _take_lock(self, lock_mode: int) -> bool:
        if self._descriptor < 0:
            return True
        try:
            fcntl.flock(self._descriptor, lock_mode | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        except OSError:  # this file system supports no locks
            return True
        return True


def is_in_use(path: str | Path, open_flags: int = 0) -> bool:
    """Return whether a living process holds a lock on a file or folder; True if that cannot be determined."""
    try:
        descriptor = os.open(path, os.O_RDONLY | open_flags)
    except (FileNotFoundError, NotADirectoryError):
        return False
    except (OSError, ValueError):  # it belongs to another user
        return True
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        return True
    finally:
        os.close(descriptor)
    return False


def find_network_type(folder: Path, mounts_file: Path = _MOUNTS_FILE) -> str:
    """Return the type of the network file system that holds a folder, such as `nfs4`; empty if it holds none."""
    kind = _find_type(os.path.realpath(folder), mounts_file)
    return kind if kind.removeprefix("fuse.") in _NETWORK_TYPES else ""


def _find_type(folder: str, mounts_file: Path) -> str:
    """Return the type of the file system with the longest mount point above a folder; the last of several counts."""
    try:
        lines = mounts_file.read_text(errors="replace").splitlines()
    except OSError:
        return ""
    longest = -1
    kind = ""
    for line in lines:
        mount, _, source = line.partition(" - ")
        fields = mount.split(" ")
        if len(fields) < 5:
            continue
        point = _ESCAPE_PATTERN.sub(lambda match: chr(int(match[1], 8)), fields[4])
        if len(point) >= longest and f"{folder}/".startswith(f"{point.rstrip('/')}/"):
            longest = len(point)
            kind = source.partition(" ")[0]
    return kind
