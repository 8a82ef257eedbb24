"""Reads the journal and watchdog lease directly from the database file, independently of the console's code."""

import asyncio
import contextlib
import os
import signal
import sqlite3
from pathlib import Path

STOP_TIMEOUT_S = 20.0


def _open(database: Path) -> contextlib.closing[sqlite3.Connection]:
    return contextlib.closing(sqlite3.connect(f"file:{database}?mode=ro", uri=True))


def list_steps(database: Path, injection: str) -> list[str]:
    """Return an injection's state history in order."""
    with _open(database) as db:
        return [r[0] for r in db.execute("SELECT state FROM steps WHERE injection=? ORDER BY seq", (injection,))]


def map_states(database: Path) -> dict[str, str]:
    """Map each injection ID to its current state."""
    with _open(database) as db:
        return dict(db.execute("SELECT id, state FROM injections"))


def read_revert_reason(database: Path, injection: str) -> str:
    """Return the revert reason recorded in the injection's note."""
    with _open(database) as db:
        (note,) = db.execute("SELECT note FROM injections WHERE id=?", (injection,)).fetchone()
    return str(note).partition("; reason: ")[2]


def find_watchdog(database: Path) -> int | None:
    """Return the PID of this database's watchdog, or None if it is not running."""
    with contextlib.suppress(sqlite3.Error), _open(database) as db:
        for (pid,) in db.execute("SELECT pid FROM leases WHERE name='watchdog'"):
            if str(database).encode() in _read_command_line(pid):
                return int(pid)
    return None


def kill_watchdog(database: Path, number: int = signal.SIGKILL) -> bool:
    """Signal the watchdog instead of waiting several seconds for it to exit. Return False if there is none.

    SIGKILL also ends the shell that would restart it, as a power loss does.
    """
    pid = find_watchdog(database)
    if pid is not None and number == signal.SIGKILL:
        assert os.getpgid(pid) != os.getpgrp()
        os.killpg(os.getpgid(pid), number)
    elif pid is not None:
        os.kill(pid, number)
    return pid is not None


async def stop_watchdog(database: Path) -> None:
    """Let the watchdog finish its current engine calls and exit. Kill it if that takes too long.

    Use this on an engine that later tests share. The engine completes the `create` call of a killed watchdog, so its
    helper container can appear after the teardown has looked for leftovers.
    """
    pid = find_watchdog(database)
    if pid is None:
        return
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGTERM)
        try:
            async with asyncio.timeout(STOP_TIMEOUT_S):
                while _read_command_line(pid):  # noqa: ASYNC110 - it is not our child, so it cannot be awaited
                    await asyncio.sleep(0.02)
        except TimeoutError:
            kill_watchdog(database)


def _read_command_line(pid: int) -> bytes:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return b""
