"""Mock binaries for a scratch lab, and helpers that inspect a lab that runs them."""

import shutil
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import psutil
import pytest

from console.faults.scratch import lifecycle
from console.faults.scratch.record import (
    ScratchRecord,
)
from console.platforms.processes.scratch.scratch_programs import get_data_folder
from console.settings import get_state_dir

HERE = Path(__file__).parent


def write_programs(folder: Path, *names: str) -> Path:
    folder.mkdir(parents=True)
    shutil.copy(HERE / "standin.py", folder)
    for name in names:
        (folder / name).write_text(f"#!{sys.executable} -S\n{(HERE / 'scratch_standin.py').read_text()}")
        (folder / name).chmod(0o755)
    return folder


def list_lab_processes() -> list[psutil.Process]:
    folder = str(get_state_dir() / "scratch")
    return [p for p in psutil.process_iter(["cmdline"]) if any(folder in word for word in p.info["cmdline"] or ())]


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A directory of mock binaries. TiKV reports version 8.5.7, and TiDB 8.5.4.

    The setting `refuse=TEXT` makes a server exit with that error text, and `killed=true` makes a store SIGKILL itself.
    TiKV accepts `log-level` but omits it from `/config`, as it would a deprecated key.
    """
    monkeypatch.setattr(lifecycle, "POLL_S", 0.05)
    yield write_programs(tmp_path / "programs", "pd-server", "tikv-server", "tidb-server")
    for process in list_lab_processes():
        process.kill()


def write_file(record: ScratchRecord, name: str) -> Path:
    """Make the mock tikv0 create a data file, as a client write would, and return its path."""
    httpx.get(f"http://127.0.0.1:{record.ports['tikv0'].second}/write/{name}", trust_env=False).raise_for_status()
    return get_data_folder(record, "tikv0") / name


def find_backend(record: ScratchRecord) -> str:
    """Connect to the SQL endpoint, and return the server name that the mock TiDB sends in its greeting."""
    host, _, port = record.sql_endpoint.partition(":")
    with socket.create_connection((host, int(port)), timeout=30) as connection:
        return connection.makefile("rb").read()[5:].decode()  # skips the MySQL packet header and protocol version
