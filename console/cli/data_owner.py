"""Keeps root's files out of a user's data directory, and explains how to repair one that already has some.

Root cannot share the directory and hand its files back, because it would then run revert plans that the user can edit.
"""

import contextlib
import hashlib
import os
import pwd
import shlex
from collections.abc import Iterator
from pathlib import Path

import click

from console.settings import APP_NAME, get_state_dir
from console.util.data_folder import can_others_write, keep_owner
from console.util.safe_output import clean_line

_DEFAULT_PATH = Path(".local", "state", APP_NAME)  # relative to a home directory
_SCRATCH_RECORDS = "scratch/*/lab.json"


@contextlib.contextmanager
def separate_root_data(command: str | None) -> Iterator[None]:
    """Under `sudo`, switch this process and its children from a user's data directory to one of root's."""
    wanted = get_state_dir().absolute()
    if not _would_lock_out_user(wanted):
        yield
        return
    folder = _choose_root_folder(wanted)
    if command == "down" and any(wanted.glob(_SCRATCH_RECORDS)) and not any(folder.glob(_SCRATCH_RECORDS)):
        with keep_owner(wanted):  # Root may remove a user's scratch lab, which needs no revert plan.
            yield
        return
    os.environ["CHAOS_CONSOLE_HOME"] = str(folder)
    click.echo(clean_line(f"chaos-console: under sudo, the data directory is {folder}, not {wanted}", 1000), err=True)
    yield


def _would_lock_out_user(folder: Path) -> bool:
    is_sudo = os.geteuid() == 0 and os.environ.get("SUDO_UID", "0") != "0"
    return is_sudo and can_others_write(_find_existing(folder))


def _choose_root_folder(wanted: Path) -> Path:
    """Map the user's default directory to root's, which plain `sudo` uses, and any other to a separate one."""
    root_default = pwd.getpwuid(0).pw_dir / _DEFAULT_PATH
    user_home = os.path.expanduser(f"~{os.environ.get('SUDO_USER', 'root')}")
    if wanted == user_home / _DEFAULT_PATH:
        return root_default
    return root_default.with_name(f"{APP_NAME}-{hashlib.sha256(bytes(wanted)).hexdigest()[:8]}")


def _find_existing(folder: Path) -> Path:
    """Return an absolute path, or its closest ancestor that this user can see."""
    return next(path for path in (folder, *folder.parents) if os.path.exists(path))


def describe_lockout() -> str:
    """Return an error with the fix if root's files keep this user out of the data directory, or an empty string."""
    if os.geteuid() == 0:
        return ""
    folder = get_state_dir().absolute()
    existing = _find_existing(folder)
    is_private = existing == folder and not os.access(folder, os.R_OK)
    is_users = os.geteuid() in (existing.stat().st_uid, existing.parent.stat().st_uid)
    if not is_users and not is_private:  # Never suggest `chown -R` on a system directory.
        return ""
    paths = [existing]
    with contextlib.suppress(OSError):  # The directory itself is then the obstacle.
        paths += [*folder.glob("*"), *folder.glob("clusters/*"), *folder.glob("scratch/*")]
    for path in paths:
        if _is_locked_by_root(path):
            fix = f"sudo chown -R {os.geteuid()}:{os.getegid()} {shlex.quote(os.path.realpath(existing))}"
            return f"{path} belongs to root, probably after a run with sudo; to use your data directory, run `{fix}`"
    return ""


def _is_locked_by_root(path: Path) -> bool:
    try:
        return path.name != "lost+found" and path.stat().st_uid == 0 and not os.access(path, os.R_OK | os.W_OK)
    except OSError:
        return False
