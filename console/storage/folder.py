"""Locks the data directory, and detects network file systems, on which SQLite's WAL mode is unsafe.

Every process that has the database open holds a shared lock, and replacing the file requires an exclusive lock. The
directory itself is locked so that locking also works on a full disk. `is_in_use` tests such a lock on any file or
directory. For network file systems, see docs/facts/platforms.md 3.1.
"""

import fcntl
import os
import re
from pathlib import Path

_MOUNTS_FILE = Path("/proc/self/mountinfo")  # Linux only; other systems are assumed to use local disks
_NETWORK_TYPES = frozenset(
    (
        *("nfs", "nfs4", "cifs", "smb3", "smbfs", "9p", "afs", "ceph", "glusterfs", "lustre", "gpfs", "beegfs", "gfs2"),
        *("ocfs2", "pvfs2", "davfs", "vboxsf", "sshfs", "rclone", "s3fs"),
    )
)
_ESCAPE_PATTERN = re.compile(r"\\([0-7]{3})")


class FolderLock:
    """A non-blocking lock on a directory. If the file system does not support locks, locking always succeeds."""

    def __init__(self, folder: Path) -> None:
        try:
            self._descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        except OSError:
            self._descriptor = -1

    def take_shared(self) -> bool:
        """Take a shared lock. Returns False while another process is replacing the database file."""
        return self._take_lock(fcntl.LOCK_SH)

    def take_exclusive(self) -> bool:
        """Take an exclusive lock. Returns False if another process holds a lock. A failure releases any shared lock."""
        return self._take_lock(fcntl.LOCK_EX)

    def release(self) -> None:
        """Release the lock. This is idempotent."""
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
        except OSError:  # the file system does not support locks
            return True
        return True


def is_in_use(path: str | Path, open_flags: int = 0) -> bool:
    """Return whether any process holds a lock on a file or directory. Returns True if that cannot be determined."""
    try:
        descriptor = os.open(path, os.O_RDONLY | open_flags)
    except FileNotFoundError, NotADirectoryError:
        return False
    except OSError, ValueError:  # it belongs to another user
        return True
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        return True
    finally:
        os.close(descriptor)
    return False


def find_network_type(folder: Path, mounts_file: Path = _MOUNTS_FILE) -> str:
    """Return the network file system type of a directory, such as `nfs4`, or an empty string if it is local."""
    kind = _find_type(os.path.realpath(folder), mounts_file)
    return kind if kind.removeprefix("fuse.") in _NETWORK_TYPES else ""


def _find_type(folder: str, mounts_file: Path) -> str:
    """Return the file system type of a directory's innermost mount. For stacked mounts, the last one wins."""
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
