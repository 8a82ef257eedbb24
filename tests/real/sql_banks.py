"""Builds and runs the SQL examples on a standalone TiDB server, with or without the text of their driver fix."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pymysql

from console.suites.app.drivers import DRIVER_FIXES, fit_timeouts
from console.tidb.sql_activity import SqlDriver
from tests.support.real_cluster import STOP_GRACE_S, Server, wait_until

EXAMPLES_FOLDER = Path(__file__).resolve().parents[2] / "docs" / "examples"
BUILD_TIMEOUT_S = 300
REQUEST_TIMEOUT_S = 90
HTTP = httpx.Client(timeout=REQUEST_TIMEOUT_S, limits=httpx.Limits(max_keepalive_connections=0), trust_env=False)
PIP_INSTALL = f"'{sys.executable}' -m venv .venv && .venv/bin/pip install -r requirements.txt"


@dataclass(frozen=True)
class Example:
    """One example's shell commands. They read the connection string from DATABASE_URL."""

    folder: str
    source: str  # receives the port, and the fix unless it is a URL suffix
    check_toolchain: str
    build: str
    url: str
    serve: str
    migrate: str = ""  # empty if `serve` creates the tables
    paste_before: str = ""  # empty to paste at the end of the source
    accounts_table: str = "accounts"


EXAMPLES = {
    SqlDriver.GO: Example(
        "sql-go",
        "main.go",
        check_toolchain="go version",
        build="go mod tidy && go build -buildvcs=false",
        url="root@tcp({sql})/{schema}",
        serve='./bank "$DATABASE_URL"',
    ),
    SqlDriver.CONNECTOR_J: Example(
        "sql-java",
        "src/main/java/Bank.java",
        check_toolchain="mvn --version",
        build="mvn package",
        url="jdbc:mysql://root@{sql}/{schema}",
        serve="java -cp 'target/classes:target/dependency/*' Bank \"$DATABASE_URL\"",
    ),
    SqlDriver.PYMYSQL: Example(
        "sql-python",
        "bank.py",
        check_toolchain=f"'{sys.executable}' -m ensurepip --version",
        build=PIP_INSTALL,
        url="mysql+pymysql://root@{sql}/{schema}",
        serve='.venv/bin/python bank.py "$DATABASE_URL"',
    ),
    SqlDriver.DJANGO: Example(
        "sql-django",
        "bank/settings.py",
        check_toolchain="cc --version && (pkg-config --exists libmariadb || pkg-config --exists mysqlclient)",
        build=PIP_INSTALL,
        url="mysql://root@{sql}/{schema}",
        serve='.venv/bin/python manage.py runserver --noreload "$PORT"',
        migrate=".venv/bin/python manage.py migrate",
        accounts_table="bank_account",
    ),
    SqlDriver.NODE: Example(
        "sql-node",
        "bank.js",
        check_toolchain="npm --version",
        build="npm install --no-audit",
        url="mysql://root@{sql}/{schema}",
        serve='node bank.js "$DATABASE_URL"',
        paste_before="const secondsSince",
    ),
    SqlDriver.PHP: Example(
        "sql-php",
        "bank.php",
        check_toolchain="php --ri pdo_mysql",
        build="true",
        url="mysql://root@{sql}/{schema}",
        serve='php -S "127.0.0.1:$PORT" bank.php',
        migrate="php bank.php",
        paste_before="    return new PDO",
    ),
    SqlDriver.RUBY: Example(
        "sql-ruby",
        "bank.rb",
        check_toolchain="ruby -r active_record -r mysql2 -r webrick -e ''",
        build="true",
        url="mysql2://root@{sql}/{schema}",
        serve='ruby bank.rb "$DATABASE_URL"',
    ),
}


def has_toolchain(driver: SqlDriver) -> bool:
    return subprocess.run(EXAMPLES[driver].check_toolchain, shell=True, capture_output=True, timeout=60).returncode == 0


@dataclass
class Tidb:
    """A TiDB server with its embedded store, which needs no PD or TiKV."""

    port: int
    process: subprocess.Popen

    def connect(self) -> pymysql.Connection:
        return pymysql.connect(host="127.0.0.1", port=self.port, user="root", autocommit=True, read_timeout=120)

    def query(self, statement: str) -> tuple:
        with self.connect() as connection, connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall()

    @contextlib.contextmanager
    def pause(self) -> Iterator[None]:
        self.process.send_signal(signal.SIGSTOP)
        try:
            os.waitpid(self.process.pid, os.WUNTRACED)
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def run_tidb(programs: Path, folder: Path, port: int, status_port: int) -> Iterator[Tidb]:
    (folder / "tidb.toml").write_text("enable-telemetry = false\n")
    command = [
        str(programs / "tidb-server"),
        "--store=unistore",
        f"--path={folder}/data",
        "--host=127.0.0.1",
        "--status-host=127.0.0.1",
        f"-P={port}",
        f"--status={status_port}",
        f"--config={folder}/tidb.toml",
        f"--socket={folder}/tidb.sock",
        f"--temp-dir={folder}/tidb",
        f"--log-file={folder}/tidb.log",
        f"--log-slow-query={folder}/tidb-slow.log",
    ]
    server = Server("tidb", command, f"http://127.0.0.1:{status_port}/status")
    server.start()
    try:
        wait_until(lambda: _responds(server.health_url), "TiDB")
        yield Tidb(port, server.process)
    finally:
        server.process.kill()
        server.process.wait(STOP_GRACE_S)


def _responds(url: str) -> bool:
    with contextlib.suppress(httpx.TransportError):
        return HTTP.get(url, timeout=5).is_success
    return False


@dataclass(frozen=True)
class Response:
    status: int
    seconds: float
    text: str


class Bank:
    """A copy of an example, with its own port and schema."""

    def __init__(self, driver: SqlDriver, tidb: Tidb, folder: Path, port: int, *, is_fixed: bool) -> None:
        self.driver = driver
        self.is_fixed = is_fixed
        self.example = EXAMPLES[driver]
        self.schema = f"{driver.name.lower()}_{'fixed' if is_fixed else 'default'}"
        self._folder = folder / self.schema
        self._port = port
        self._original_url = self.example.url.format(sql=f"127.0.0.1:{tidb.port}", schema=self.schema)
        fix = fit_timeouts(DRIVER_FIXES[driver], [self._original_url]).config if is_fixed else ""
        self._url_suffix, self._snippet = (fix, "") if DRIVER_FIXES[driver].url_marker else ("", fix)

    def build(self) -> None:
        shutil.copytree(EXAMPLES_FOLDER / self.example.folder, self._folder)
        source = self._folder / self.example.source
        text = source.read_text().replace("8080", str(self._port))
        position = text.index(self.example.paste_before) if self.example.paste_before else len(text)
        source.write_text(f"{text[:position]}{self._snippet}\n{text[position:]}")
        with self._start(f'sh -c "{self.example.build}"', "") as process:
            assert process.wait(BUILD_TIMEOUT_S) == 0, self._read_log()

    def migrate(self) -> None:
        """Create the tables as the fix says: with any pasted code in place, but with the original URL."""
        if self.example.migrate:
            with self._start(self.example.migrate, self._original_url) as process:
                assert process.wait(REQUEST_TIMEOUT_S) == 0, self._read_log()
        else:
            with self._serve(self._original_url):
                pass

    def serve(self) -> contextlib.AbstractContextManager[None]:
        return self._serve(self._original_url + self._url_suffix)

    def transfer(self, number: int) -> Response:
        began = time.monotonic()
        url = f"http://127.0.0.1:{self._port}/transfer"
        response = HTTP.post(url, content=str(number))
        return Response(response.status_code, time.monotonic() - began, response.text[:100])

    def verify(self, outcomes: dict[int, str]) -> None:
        probe_log = self._folder / "probes.log"
        probe_log.write_text("".join(f"{number} {outcome}\n" for number, outcome in outcomes.items()))
        command = [sys.executable, EXAMPLES_FOLDER / "verify.py", probe_log, f"http://127.0.0.1:{self._port}/dump"]
        subprocess.run(command, check=True, timeout=REQUEST_TIMEOUT_S)

    @contextlib.contextmanager
    def _serve(self, url: str) -> Iterator[None]:
        with self._start(self.example.serve, url) as process:
            wait_until(lambda: process.poll() is not None or _responds(f"http://127.0.0.1:{self._port}/dump"), "a bank")
            assert process.poll() is None, self._read_log()
            yield

    @contextlib.contextmanager
    def _start(self, command: str, url: str) -> Iterator[subprocess.Popen]:
        with (self._folder / "output.log").open("a") as log:
            process = subprocess.Popen(
                f"exec {command}",
                shell=True,
                cwd=self._folder,
                env={**os.environ, "DATABASE_URL": url, "PORT": str(self._port)},
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        try:
            yield process
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait(STOP_GRACE_S)

    def _read_log(self) -> str:
        return (self._folder / "output.log").read_text()[-2000:]
