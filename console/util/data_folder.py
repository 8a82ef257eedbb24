"""Helpers for writing to the data directory with private permissions and without following symbolic links.

The data directory itself may be a link, because the user chooses its location.
"""

import contextlib
import errno
import os
import stat
import time
from collections.abc import Iterator
from pathlib import Path

DATABASE_FILE = "console.db"
BACKLOG_FOLDER = "backlog"  # see `storage/deferred/backlog.py`
TIME_ROUNDING_S = 1.0  # granularity of file timestamps


def refuse_link(path: Path) -> Path:
    """Return the path unchanged. Raises OSError if it is a symbolic link, even a broken one."""
    if path.is_symlink():
        raise OSError(errno.ELOOP, "is a symbolic link; links in the data directory are not followed", str(path))
    return path


def can_others_write(folder: Path) -> bool:
    """Return whether anyone except the current user and root can write to the directory, by ownership or by mode."""
    try:
        status = folder.stat()
    except OSError:
        return False
    return status.st_uid not in (0, os.getuid()) or bool(status.st_mode & 0o022)


def make_private_folder(path: Path) -> Path:
    """Create a directory with mode 0700 if it does not exist, and return its path. Raises OSError."""
    refuse_link(path).mkdir(parents=True, exist_ok=True, mode=0o700)
    return path


def claim_path(wanted: Path, *, is_folder: bool = False) -> Path:
    """Create an empty file or private directory, and return its path. Raises OSError.

    If the name is taken, a number is added, as in `report-2.html`. This is atomic, so two processes that name their
    results after the same time never get the same path.
    """
    path = wanted
    number = 1
    while True:
        try:
            if is_folder:
                path.mkdir(mode=0o700)
            else:
                path.touch(exist_ok=False)
            return path
        except FileExistsError:
            number += 1
            path = wanted.with_stem(f"{wanted.stem}-{number}")


@contextlib.contextmanager
def keep_owner(folder: Path) -> Iterator[None]:
    """When running as root, transfer the files written during the block to the user who owns the directory.

    That user could otherwise not access them. Raises OSError.
    """
    began = time.time() - TIME_ROUNDING_S
    try:
        yield
    finally:
        if os.geteuid() == 0 and folder.exists() and (owner := folder.stat()).st_uid != 0:
            for _, folders, files, parent in os.fwalk(os.path.realpath(folder)):
                for name in (*folders, *files):
                    _change_owner(name, parent, owner, began)


def _change_owner(name: str, parent: int, owner: os.stat_result, since: float) -> None:
    """Change the owner of one directory entry, if it belongs to root and was modified at or after `since`.

    Symbolic and hard links are skipped, because they could give the user one of root's files outside the directory.
    """
    try:
        entry = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
    except OSError:
        return  # The entry is a link or a socket, or no longer exists.
    try:
        status = os.fstat(entry)
        is_file_without_hard_links = stat.S_ISREG(status.st_mode) and status.st_nlink == 1
        is_plain = stat.S_ISDIR(status.st_mode) or is_file_without_hard_links
        if is_plain and status.st_uid == 0 and status.st_mtime >= since:
            os.fchown(entry, owner.st_uid, owner.st_gid)
    finally:
        os.close(entry)


def find_moved(stored: str, home: Path) -> Path:
    """Return where a file in a subdirectory of the data directory is now. Stored paths do not follow a move or restore.

    The stored path is returned if `home` has no such file, either plain or compressed.
    """
    moved = home.joinpath(*Path(stored).parts[-2:])
    return moved if moved.exists() or moved.with_name(f"{moved.name}.gz").exists() else Path(stored)
