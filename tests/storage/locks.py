"""Locks a database as another program would."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_HOLD = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=30)
db.execute(f"PRAGMA locking_mode={sys.argv[2]}")
db.execute("BEGIN EXCLUSIVE")
print(flush=True)
sys.stdin.read()
"""


@contextmanager
def hold_lock(path: Path, *, blocks_reads: bool = False) -> Iterator[None]:
    """Hold the write lock in another process. To block reads too, no other process may have the file open."""
    command = [sys.executable, "-I", "-S", "-c", _HOLD, str(path), "EXCLUSIVE" if blocks_reads else "NORMAL"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline()
        yield
