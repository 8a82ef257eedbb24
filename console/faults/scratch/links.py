"""Handles symlinks in a scratch lab's directory. The console never writes or deletes through a symlink."""

import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

# `snapshots-full` links to a file system mounted inside the lab through `/proc/PID/root`.
_PROCESS_ROOT = re.compile(r"^/proc/\d+/root(?=/)")


def list_links(path: Path) -> Iterator[Path]:
    """Yield the symlinks at or below a path, without following them."""
    if path.is_symlink():
        yield path
        return
    for folder, folders, files in os.walk(path):
        entries = (Path(folder, name) for name in (*folders, *files))
        yield from filter(Path.is_symlink, entries)


def resolve_link(link: Path) -> Path:
    """Return the real path of a symlink's target. Raises OSError."""
    return Path(os.path.realpath(link.parent / _PROCESS_ROOT.sub("", os.readlink(link))))


def list_outward_links(path: Path, lab_folder: Path) -> list[Path]:
    """Return the symlinks at or below a path that point outside the lab. Raises OSError."""
    real_folder = Path(os.path.realpath(lab_folder.parent), lab_folder.name)
    return [link for link in list_links(path) if not resolve_link(link).is_relative_to(real_folder)]


def remove_tree(path: Path) -> None:
    """Delete a directory tree if it exists. For a symlink, delete only the link. Raises OSError."""
    if path.is_symlink():
        path.unlink()
    elif path.exists():
        shutil.rmtree(path)
