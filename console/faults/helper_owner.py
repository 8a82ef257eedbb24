"""The owner of a helper container, as written in its labels: whoever finds it may not be able to read its journal.

Several consoles, each with its own data folder, may work on one engine. A helper that belongs to another console is
left alone until it expires.
"""

from __future__ import annotations

import os
import time
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from console.storage.folder import is_in_use
from console.storage.leases import is_process_running, read_boot_id

OWNER_LABEL = "chaos-console.owner"  # its value is an `_Owner`, with spaces between the fields
EXPIRY_LABEL = "chaos-console.expires"  # Unix seconds after which nobody needs the helper


class _Owner(NamedTuple):
    """The maker of a helper, as its label tells. The label is untrusted, so each field is any text."""

    machine: str
    pid: str
    folder: str  # the data folder with the journal; empty for a helper that runs one command


def build_owner_labels(folder: Path | None, seconds: float) -> dict[str, str]:
    """Return the labels of a helper that is needed for `seconds`.

    Args:
        folder: The data folder with the journal that lists the injection; None for a helper that runs one command.
    """
    return {
        OWNER_LABEL: f"{_identify_machine()} {os.getpid()} {folder.resolve() if folder else ''}",
        EXPIRY_LABEL: str(int(time.time() + seconds)),
    }


def is_expired(labels: Mapping[str, str]) -> bool:
    """Return whether the helper has expired; one without an expiry label has."""
    text = labels.get(EXPIRY_LABEL, "")
    return not text.isdecimal() or time.time() >= int(text[:15])


def is_maker_alive(labels: Mapping[str, str]) -> bool:
    """Return whether the process that made the helper runs. True for another machine: this one cannot tell."""
    owner = _parse_owner(labels)
    if owner.machine != _identify_machine():
        return True
    return owner.pid.isdecimal() and is_process_running(int(owner.pid[:9]))


def is_owned_elsewhere(labels: Mapping[str, str], folder: Path | None) -> bool:
    """Return whether the helper belongs to another data folder: it has not expired, and a living process has that
    folder open, or this machine cannot tell."""
    owner = _parse_owner(labels)
    if is_expired(labels) or not owner.folder:
        return False
    if owner.machine != _identify_machine():
        return True
    if folder is not None and str(folder.resolve()) == owner.folder:
        return False
    # Each process that has the folder's database open holds a shared lock on the folder.
    return is_in_use(owner.folder, os.O_DIRECTORY)


def _parse_owner(labels: Mapping[str, str]) -> _Owner:
    machine, _, rest = labels.get(OWNER_LABEL, "").partition(" ")
    pid, _, folder = rest.partition(" ")
    return _Owner(machine, pid, folder)


def _identify_machine() -> str:
    """Return an id of this boot and this mount namespace: a process in a container sees other folders."""
    try:
        view = os.stat("/proc/self/ns/mnt").st_ino
    except OSError:
        view = 0
    return f"{read_boot_id()}/{view}"
