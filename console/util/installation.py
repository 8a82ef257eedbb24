"""Detects that the console's files were updated, moved or deleted while it runs, as by `git pull`.

Modules are imported on first use, so from then on an import can fail or mix two versions. The code that reverts faults
and exits is therefore loaded in advance. Any other failure is reported as a request to restart.
"""

import importlib
import os
import sys
from collections.abc import Iterator

from .own_process import PACKAGE_ROOT

RESTART_MESSAGE = "the console was updated or moved: restart it (reverts still work)"
SOURCE_CHECK_PERIOD_S = 60.0  # only for the notice; injections, new screens and errors check for themselves
_SOURCE_SUFFIXES = (".py", ".tcss", ".toml")
_stamps: dict[str, tuple[int, int] | None] = {}  # by path, as of startup


def remember_source() -> None:
    """Record the state of the installed files. Until this is called, they count as unchanged."""
    _stamps.update((path, _read_stamp(path)) for path in _list_files())


def has_source_changed() -> bool:
    return any(_read_stamp(path) != stamp for path, stamp in _stamps.items())


def require_unchanged_source() -> None:
    """Raise OSError with a request to restart if the installed files have changed."""
    if has_source_changed():
        raise OSError(RESTART_MESSAGE)


def preload_modules(*names: str) -> None:
    for name in names:
        importlib.import_module(name)


def _list_files() -> Iterator[str]:
    """Yield the source files, and one file of each dependency."""
    for top in ("console", "styles"):
        for folder, subfolders, names in os.walk(os.path.join(PACKAGE_ROOT, top)):
            subfolders[:] = [name for name in subfolders if name != "__pycache__"]
            yield from (f"{folder}/{name}" for name in names if name.endswith(_SOURCE_SUFFIXES))
    for folder in sys.path:
        if folder.endswith("site-packages") and os.access(folder, os.R_OK):
            yield from (f"{folder}/{name}/METADATA" for name in os.listdir(folder) if name.endswith(".dist-info"))


def _read_stamp(path: str) -> tuple[int, int] | None:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_mtime_ns, status.st_size
