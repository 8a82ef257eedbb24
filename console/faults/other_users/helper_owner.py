"""Records the owner of a helper container in its labels.

Several consoles with separate data directories may share one engine, and cannot read each other's journals. A helper
that belongs to another console is left alone until it expires.
"""

import os
import time
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from console.storage.folder import is_in_use
from console.util.host_identity import is_process_running, read_boot_id

OWNER_LABEL = "chaos-console.owner"  # the fields of `_Owner`, separated by spaces
EXPIRY_LABEL = "chaos-console.expires"  # Unix time in seconds after which the helper may be removed


class _Owner(NamedTuple):
    """The parsed owner label of a helper. The label is untrusted, so the fields may contain arbitrary text."""

    machine: str
    pid: str
    folder: str  # the data directory that holds the journal; empty for a one-shot helper


def build_owner_labels(folder: Path | None, seconds: float) -> dict[str, str]:
    """Return the owner and expiry labels for a helper that is needed for `seconds`.

    Args:
        folder: The data directory whose journal lists the injection, or None for a one-shot helper.
    """
    folder_path = folder.resolve() if folder else ""
    return {
        OWNER_LABEL: f"{_identify_machine()} {os.getpid()} {folder_path}",
        EXPIRY_LABEL: str(int(time.time() + seconds)),
    }


def is_expired(labels: Mapping[str, str]) -> bool:
    """Return whether the helper has expired. A helper without an expiry label counts as expired."""
    text = labels.get(EXPIRY_LABEL, "")
    return not text.isdecimal() or time.time() >= int(text[:15])


def is_maker_alive(labels: Mapping[str, str]) -> bool:
    """Return whether the process that created the helper is running. Assumes True if it is on another machine."""
    owner = _parse_owner(labels)
    if owner.machine != _identify_machine():
        return True
    return owner.pid.isdecimal() and is_process_running(int(owner.pid[:9]))


def is_owned_elsewhere(labels: Mapping[str, str], folder: Path | None) -> bool:
    """Return whether the helper is unexpired and belongs to another data directory that is still in use.

    A data directory on another machine is assumed to be in use.
    """
    owner = _parse_owner(labels)
    if is_expired(labels) or not owner.folder:
        return False
    if owner.machine != _identify_machine():
        return True
    if folder is not None and str(folder.resolve()) == owner.folder:
        return False
    # Every process that has the database open holds a shared lock on its directory.
    return is_in_use(owner.folder, os.O_DIRECTORY)


def _parse_owner(labels: Mapping[str, str]) -> _Owner:
    machine, _, rest = labels.get(OWNER_LABEL, "").partition(" ")
    pid, _, folder = rest.partition(" ")
    return _Owner(machine, pid, folder)


def _identify_machine() -> str:
    """Return an ID for this boot and mount namespace. Paths are only comparable within one mount namespace."""
    try:
        view = os.stat("/proc/self/ns/mnt").st_ino
    except OSError:
        view = 0
    return f"{read_boot_id()}/{view}"
