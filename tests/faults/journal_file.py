"""Reads the journal and watchdog lease directly from the database file, independently of the console's code."""

from __future__ import annotations

import contextlib
import os
import signal
import sqlite3
from pathlib import Path


def list_steps(database: Path, injection: str) -> list[str]:
    """Return an injection's state history in order."""
    with sqlite3.connect(f"file:{database}?mode=ro", uri=True) as db:
        return [r[0] for r in db.execute("SELECT state FROM steps WHERE injection=? ORDER BY seq", (injection,))]


def map_states(database: Path) -> dict[str, str]:
    """Map each injection ID to its current state."""
    with sqlite3.connect(f"file:{database}?mode=ro", uri=True) as db:
        return dict(db.execute("SELECT id, state FROM injections"))


def read_revert_reason(database: Path, injection: str) -> str:
    """Return the revert reason recorded in the injection's note."""
    with sqlite3.connect(f"file:{database}?mode=ro", uri=True) as db:
        (note,) = db.execute("SELECT note FROM injections WHERE id=?", (injection,)).fetchone()
    return str(note).partition("; reason: ")[2]


def find_watchdog(database: Path) -> int | None:
    """Return the PID of this database's watchdog, or None if it is not running."""
    with contextlib.suppress(sqlite3.Error), sqlite3.connect(f"file:{database}?mode=ro", uri=True) as db:
        for (pid,) in db.execute("SELECT pid FROM leases WHERE name='watchdog'"):
            if str(database).encode() in _read_command_line(pid):
                return int(pid)
    return None


def kill_watchdog(database: Path, number: int = signal.SIGKILL) -> bool:
    """Signal the watchdog instead of waiting several seconds for it to exit. Return False if there is none."""
    pid = find_watchdog(database)
    if pid is not None:
        os.kill(pid, number)
    return pid is not None


def _read_command_line(pid: int) -> bytes:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return b""
