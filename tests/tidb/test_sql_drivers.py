"""Test driver detection, with the attributes and statements that the example apps sent to TiDB 8.5."""

import asyncio
import itertools
from unittest import mock

import msgspec
import pytest

from console.tidb.sql_activity import SqlDriver
from console.tidb.sql_drivers import MIN_CONNECTS_FOR_SAMPLING, list_drivers
from console.tidb.sql_probe import INSPECTION_TIMEOUT_S
from console.util.virtual_time import run_in_virtual_time

DJANGO = (
    "select `version` ( ) , @@sql_mode , @@default_storage_engine , @@sql_auto_is_null , @@lower_case_table_names , "
    "`convert_tz` ( ... ) is not ?"
)
ACTIVE_RECORD = (
    "set @@session.sql_mode = `concat` ( `concat` ( @@sql_mode , ? ) , ? ) , @@session.sql_auto_is_null = ? , "
    "@@session.wait_timeout = ?"
)
SQLALCHEMY = "select @@lower_case_table_names"
CONSOLE = ("aiomysql", 0)


class FakeSession:
    """Returns the given samples of open connections in order, and then only the console's connection."""

    def __init__(self, statements: dict[str, int], *samples: list[tuple[str, int]]) -> None:
        self._statements = statements
        self._samples = itertools.chain(samples, itertools.repeat([]))

    async def execute(self, query: str, *_values: object) -> list[tuple[object, ...]]:
        if "session_connect_attrs" in query:
            return [CONSOLE, *next(self._samples)]
        return [("shop", text, count) for text, count in self._statements.items()]


async def skip_sleep(_seconds: float) -> None:
    pass


@pytest.mark.parametrize(
    ("client_name", "has_program_name", "statements", "driver"),
    [
        ("Go-MySQL-Driver", 0, [], SqlDriver.GO),
        ("MySQL Connector/J", 0, [], SqlDriver.CONNECTOR_J),
        ("pymysql", 0, [SQLALCHEMY], SqlDriver.PYMYSQL),
        ("Node-MySQL-2", 0, [DJANGO, ACTIVE_RECORD], SqlDriver.NODE),
        ("mysqlnd", 0, [], SqlDriver.PHP),
        ("libmariadb", 0, [DJANGO], SqlDriver.DJANGO),
        ("libmysql", 0, [DJANGO, ACTIVE_RECORD], SqlDriver.DJANGO),
        ("pymysql", 0, [DJANGO], SqlDriver.DJANGO),
        ("libmariadb", 1, [DJANGO, ACTIVE_RECORD], SqlDriver.RUBY),
        pytest.param("libmariadb", 0, [], SqlDriver.UNKNOWN, id="mysqlclient without a framework"),
        pytest.param("libmariadb", 0, [SQLALCHEMY], SqlDriver.UNKNOWN, id="mysqlclient with SQLAlchemy"),
        pytest.param("libmysql", 1, [DJANGO], SqlDriver.UNKNOWN, id="mysql CLI"),
        pytest.param("pymysql", 0, [DJANGO, SQLALCHEMY], SqlDriver.UNKNOWN, id="two Python frameworks"),
        ("MySqlConnector", 0, [], SqlDriver.UNKNOWN),
    ],
)
async def test_driver_is_identified_only_from_unambiguous_evidence(
    client_name: str, has_program_name: int, statements: list[str], driver: SqlDriver
) -> None:
    session = FakeSession(dict.fromkeys(statements, 1), [(client_name, has_program_name)])

    assert await list_drivers(session, {"shop"}, skip_sleep) == {driver}


async def test_app_that_connects_for_each_request_is_found_beside_a_pool() -> None:
    pool = ("Go-MySQL-Driver", 0)
    session = FakeSession({"use `shop`": MIN_CONNECTS_FOR_SAMPLING}, [pool], [pool], [pool, ("mysqlnd", 0)])

    assert await list_drivers(session, {"shop"}, skip_sleep) == {SqlDriver.GO, SqlDriver.PHP}


@pytest.mark.parametrize(("round_trip_s", "connected_s"), [(0.002, 0.004), (0.3, 0.25)])
def test_sampling_finds_short_connections_and_ends_on_a_slow_link(round_trip_s: float, connected_s: float) -> None:
    async def list_php_clients(_session) -> set:
        await asyncio.sleep(round_trip_s)
        return {("mysqlnd", False)} if (asyncio.get_running_loop().time() - 0.005) % 0.252 < connected_s else set()

    async def sample() -> set[SqlDriver]:
        async with asyncio.timeout(INSPECTION_TIMEOUT_S):
            return await list_drivers(FakeSession({"use `shop`": MIN_CONNECTS_FOR_SAMPLING}), {"shop"}, asyncio.sleep)

    with mock.patch("console.tidb.sql_drivers._list_clients", list_php_clients):
        assert run_in_virtual_time(sample()) == {SqlDriver.PHP}


async def test_statements_of_a_disconnected_app_identify_no_driver() -> None:
    assert await list_drivers(FakeSession({DJANGO: 1}), {"shop"}, skip_sleep) == set()


@pytest.mark.parametrize("stored", ["unknown", "go-sql-driver/mysql", "Connector/J", "PyMySQL"])
def test_drivers_in_saved_results_still_load(stored: str) -> None:
    assert msgspec.convert(stored, SqlDriver) == stored
