"""Symbolic links in the folder of a scratch lab. The console writes and deletes nothing behind one."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

# `snapshots-full` reaches its file system, which is mounted in the lab, through the root folder of a process.
_PROCESS_ROOT = re.compile(r"^/proc/\d+/root(?=/)")


def list_links(path: Path) -> Iterator[Path]:
    """Yield the links at and below a path, and follow none."""
    if path.is_symlink():
        yield path
        return
    for folder, folders, files in os.walk(path):
        entries = (Path(folder, name) for name in (*folders, *files))
        yield from filter(Path.is_symlink, entries)


def resolve_link(link: Path) -> Path:
    """Return the real path to which a link leads. Raises OSError."""
    return Path(os.path.realpath(link.parent / _PROCESS_ROOT.sub("", os.readlink(link))))


def list_outward_links(path: Path, lab_folder: Path) -> list[Path]:
    """Return the links at and below a path that lead out of a lab. Raises OSError."""
    real_folder = Path(os.path.realpath(lab_folder.parent), lab_folder.name)
    return [link for link in list_links(path) if not resolve_link(link).is_relative_to(real_folder)]


def remove_tree(path: Path) -> None:
    """Delete a folder if it is there. Of a link, only the link goes. Raises OSError."""
    if path.is_symlink():
        path.unlink()
    elif path.exists():
        shutil.rmtree(path)
