"""Test the SQL probe against a real MariaDB, a closed port, and a server that accepts connections but hangs."""

import socket
from collections.abc import Iterator
from typing import Any

import pymysql
import pytest

from console.model.component import Role
from console.model.platform import PlatformError
from console.model.retry import Backoff
from console.monitor.observe.instance_facts import InstanceFacts
from console.session.clients.application_sql import build_sql_probe
from console.settings import ApplicationSettings, SqlSettings
from console.tidb.sql_probe import SqlProbe
from tests.support.mariadb import MariaDb, run_mariadb
from tests.support.ports import reserve_port

pytestmark = pytest.mark.thorough


class SqlLab:
    """A mock cluster with one TiDB server for each local port, named tidb0, tidb1 and so on."""

    pd = connect_simulated_sql = None

    def __init__(self, *ports: int) -> None:
        self._servers = [InstanceFacts(str(port), "", f"tidb{n}", Role.TIDB, "lab") for n, port in enumerate(ports)]

    async def list_reachable(self) -> list[InstanceFacts]:
        return self._servers

    async def request_once(self, _question: str, send: Any, _keep_s: float) -> Any:
        return await send()

    def wait_for(self, _subject: str) -> Backoff:
        return Backoff(timeout_s=0)

    async def open_port(self, server: InstanceFacts, _port: int) -> tuple[str, int]:
        return "127.0.0.1", int(server.id)

    async def find_scratch(self) -> None:
        return None


@pytest.fixture(scope="module")
def database() -> Iterator[MariaDb]:
    with run_mariadb() as server:
        server.run("CREATE DATABASE shop", "CREATE TABLE shop.orders (id INT)")
        yield server


@pytest.fixture
def ports(database: MariaDb) -> Iterator[dict[str, int]]:
    with reserve_port() as closed, socket.create_server(("127.0.0.1", 0)) as hung:
        yield {"up": database.port, "closed": closed, "hung": hung.getsockname()[1]}


@pytest.mark.parametrize(
    ("endpoint", "servers", "error", "failed"),
    [
        # The endpoint is the app's load balancer. If it works, failed servers behind it are not an outage.
        ("up", ("up", "closed", "hung"), "", ("tidb1", "tidb2")),
        ("closed", ("up",), "new connections to", ()),
        ("hung", ("up",), "new connections to", ()),
        # Without an endpoint, clients can use any server, so an outage requires all of them to fail.
        ("", ("closed", "up"), "", ("tidb0",)),
        ("", ("closed",), "no TiDB server", ("tidb0",)),
    ],
)
async def test_failed_server_is_an_outage_only_while_clients_are_sent_to_it(
    ports: dict[str, int], endpoint: str, servers: tuple[str, ...], error: str, failed: tuple[str, ...]
) -> None:
    address = f"127.0.0.1:{ports[endpoint]}" if endpoint else ""
    result = await SqlProbe(SqlLab(*(ports[name] for name in servers)), SqlSettings(address=address)).probe_once()

    assert result.error.startswith(error)
    assert bool(result.error) == bool(error)
    assert result.failed_servers == failed


async def test_server_that_cannot_read_the_table_is_an_outage(database: MariaDb) -> None:
    probe = SqlProbe(SqlLab(database.port), SqlSettings())
    probe.table = "`shop`.`orders`"
    with pymysql.connect(host="127.0.0.1", port=database.port, user="root") as blocker:
        blocker.cursor().execute("LOCK TABLES shop.orders WRITE")
        result = await probe.probe_once()
        assert result.error == "queries on tidb0 fail: timeout"

        with probe.suspend_reads():  # It runs `SELECT 1` without the table.
            result = await probe.probe_once()
            assert result.error == ""

    # A missing table is not an outage.
    probe.table = "`shop`.`dropped`"
    result = await probe.probe_once()
    assert result.error == ""


async def test_login_check_rejects_other_databases_and_wrong_users(database: MariaDb) -> None:
    with pytest.raises(PlatformError, match="is not a TiDB server"):
        await SqlProbe(SqlLab(), SqlSettings(address=database.address)).check_login()
    with pytest.raises(PlatformError, match=r"see \[sql\]"):  # the config section with the credentials
        await SqlProbe(SqlLab(), SqlSettings(user="nobody", address=database.address)).check_login()


@pytest.mark.parametrize(
    ("argument", "tidb_ports", "endpoint"),
    [("{sql}", (1,), "127.0.0.1:1"), ("", (1, 2), "")],
    ids=["the only server is the endpoint", "two servers leave the endpoint unknown"],
)
async def test_app_on_a_tidb_cluster_gets_a_sql_probe(
    argument: str, tidb_ports: tuple[int, ...], endpoint: str
) -> None:
    probe = await build_sql_probe(SqlLab(*tidb_ports), ApplicationSettings(command=["app", argument]), SqlSettings())
    assert probe.endpoint == endpoint


@pytest.mark.parametrize(("argument", "tidb_ports"), [("{pd}", (1, 2)), ("", ())], ids=["asks only for PD", "no TiDB"])
async def test_kv_app_gets_no_sql_probe(argument: str, tidb_ports: tuple[int, ...]) -> None:
    probe = await build_sql_probe(SqlLab(*tidb_ports), ApplicationSettings(command=["app", argument]), SqlSettings())
    assert probe is None


@pytest.mark.parametrize(
    ("tidb_ports", "remedy"), [((), "--tidb 2"), ((1, 2), "--sql HOST:PORT")], ids=["no TiDB", "two servers"]
)
async def test_placeholder_without_an_endpoint_names_the_fix(tidb_ports: tuple[int, ...], remedy: str) -> None:
    with pytest.raises(PlatformError, match=remedy):
        await build_sql_probe(SqlLab(*tidb_ports), ApplicationSettings(command=["app", "{sql}"]), SqlSettings())
