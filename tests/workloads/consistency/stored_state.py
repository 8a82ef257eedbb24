"""Reads what a consistency check left in the cluster and in its journal."""

import contextlib
import sqlite3
from pathlib import Path

from console.sim.server import SimServer


def count_keys(server: SimServer) -> int:
    return server.call(lambda world: len(world.raw.committed))


def list_journal(tmp_path: Path) -> list[tuple[int, int, str]]:
    with contextlib.closing(sqlite3.connect(tmp_path / "state" / "console.db")) as db:
        return db.execute("SELECT pid, process, boot FROM check_keys").fetchall()
