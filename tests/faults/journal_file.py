"""Read the journal and its watchdog straight from the database file, without the console's code."""

from __future__ import annotations

import contextlib
import os
import signal
import sqlite3
from pathlib import Path


def list_steps(database: Path, injection: str) -> list[str]:
    """Return the states that an injection went through."""
    with sqlite3.connect(f"file:{database}?mode=ro", uri=True) as db:
        return [r[0] for r in db.execute("SELECT state FROM steps WHERE injection=? ORDER BY seq", (injection,))]


def map_states(database: Path) -> dict[str, str]:
    """Return every injection with its state."""
    with sqlite3.connect(f"file:{database}?mode=ro", uri=True) as db:
        return dict(db.execute("SELECT id, state FROM injections"))


def read_revert_reason(database: Path, injection: str) -> str:
    """Return what ended an injection, as its last note says."""
    with sqlite3.connect(f"file:{database}?mode=ro", uri=True) as db:
        (note,) = db.execute("SELECT note FROM injections WHERE id=?", (injection,)).fetchone()
    return str(note).partition("; reason: ")[2]


def find_watchdog(database: Path) -> int | None:
    """Return the watchdog process of this database while it lives."""
    with contextlib.suppress(sqlite3.Error), sqlite3.connect(f"file:{database}?mode=ro", uri=True) as db:
        for (pid,) in db.execute("SELECT pid FROM leases WHERE name='watchdog'"):
            if str(database).encode() in _read_command_line(pid):
                return int(pid)
    return None


def kill_watchdog(database: Path, number: int = signal.SIGKILL) -> bool:
    """Kill that process; return False if there is none. (It would end by itself some seconds later.)"""
    pid = find_watchdog(database)
    if pid is not None:
        os.kill(pid, number)
    return pid is not None


def _read_command_line(pid: int) -> bytes:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return b""
