"""Runs a temporary MariaDB server as a substitute for TiDB, which uses the same protocol and error codes."""

import contextlib
import getpass
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pymysql
import pytest

from tests.support.ports import reserve_port

START_TIMEOUT_S = 120.0
MAX_DATA_BYTES = 2 << 30
_OPTIONS = ("--innodb-buffer-pool-size=32M", "--innodb-log-file-size=8M", "--innodb-flush-log-at-trx-commit=0")


@dataclass
class MariaDb:
    """A MariaDB server on the loopback interface. The `root` user has no password."""

    port: int

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    def run(self, *statements: str) -> list[Any]:
        """Execute the statements and return the rows from the last one."""
        with pymysql.connect(host="127.0.0.1", port=self.port, user="root", autocommit=True) as connection:
            cursor = connection.cursor()
            for statement in statements:
                cursor.execute(statement)
            return list(cursor.fetchall())


@contextlib.contextmanager
def run_mariadb() -> Iterator[MariaDb]:
    """Run a server with a new data directory, or skip the test if MariaDB is not installed."""
    program = shutil.which("mariadbd", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        pytest.skip("mariadbd is not installed (Debian packages mariadb-server-core and mariadb-client-core)")
    with tempfile.TemporaryDirectory() as folder, reserve_port() as port:
        common = ("--no-defaults", f"--datadir={folder}/data", f"--user={getpass.getuser()}", *_OPTIONS)
        install = ("mariadb-install-db", *common, "--auth-root-authentication-method=normal", "--skip-test-db")
        subprocess.run(install, check=True, capture_output=True, timeout=START_TIMEOUT_S)
        log = Path(folder, "error.log")
        place = ("--bind-address=127.0.0.1", f"--port={port}", f"--socket={folder}/socket", f"--log-error={log}")
        command = ("prlimit", f"--data={MAX_DATA_BYTES}", program, *common, *place, "--skip-name-resolve")
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            try:
                server = MariaDb(port)
                _wait_until_ready(server, process, log)
                yield server
            finally:
                process.kill()


def _wait_until_ready(server: MariaDb, process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + START_TIMEOUT_S
    while process.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(pymysql.OperationalError):
            server.run("SELECT 1")
            return
        time.sleep(0.1)
    pytest.fail(f"MariaDB did not start: {log.read_text()[-2000:]}")
