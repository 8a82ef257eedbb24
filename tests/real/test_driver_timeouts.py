"""Paste each driver fix into its example, and compare it with the unchanged example on a real TiDB server.

All examples go through each stall together, so the module takes about four minutes. `-s` prints the measurements.
"""

import asyncio
import contextlib
import itertools
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

import aiomysql
import pytest

from console.model.application import PROBES_PER_S
from console.suites.app.drivers import DRIVER_FIXES, READ_TIMEOUT_S
from console.tidb.sql_drivers import MIN_CONNECTS_FOR_SAMPLING, list_drivers
from console.tidb.sql_pool import SqlSession
from tests.support.ports import reserve_port
from tests.support.real_cluster import wait_until

from .sql_banks import Bank, Response, Tidb, has_toolchain, run_tidb

FAILOVER_S = 20
MAX_FAILURE_S = READ_TIMEOUT_S + 8  # Active Record also tries to reconnect before it fails
HANG_S = READ_TIMEOUT_S + 15
LONG_DDL_S = READ_TIMEOUT_S + 10
ACCOUNT_CYCLE = 15  # Transfers whose IDs differ by a multiple of this use the same accounts.


@pytest.fixture(scope="module")
def ports() -> Iterator[Iterator[int]]:
    with contextlib.ExitStack() as stack:
        yield (stack.enter_context(reserve_port()) for _ in itertools.count())


@pytest.fixture(scope="module")
def tidb(programs, ports, tmp_path_factory) -> Iterator[Tidb]:
    with run_tidb(programs, tmp_path_factory.mktemp("tidb"), next(ports), next(ports)) as server:
        yield server


@pytest.fixture(scope="module")
def banks(tidb, ports, tmp_path_factory) -> list[Bank]:
    folder = tmp_path_factory.mktemp("banks")
    banks = [
        Bank(driver, tidb, folder, next(ports), is_fixed=is_fixed)
        for driver in filter(has_toolchain, DRIVER_FIXES)
        for is_fixed in (False, True)
    ]
    for bank in banks:
        bank.build()
        tidb.query(f"CREATE DATABASE {bank.schema}")
    return banks


@pytest.fixture(params=DRIVER_FIXES, ids=lambda driver: driver.name.lower())
def pair(request, banks) -> tuple[Bank, Bank]:
    """Return one driver's unchanged example and its fixed example."""
    pair = tuple(bank for bank in banks if bank.driver is request.param)
    if not pair:
        pytest.skip(f"the toolchain for {request.param} is not installed")
    return pair


@pytest.fixture(scope="module")
def migrations(tidb, banks) -> dict[Bank, Future]:
    """Migrate every example, while the first DDL statement of each fixed example waits for longer than the timeout.

    An open transaction blocks an ALTER TABLE. That blocks an ALTER DATABASE, which blocks all later DDL in the schema.
    """
    schemas = [bank.schema for bank in banks if bank.is_fixed]

    def wait_for_statements(prefix: str) -> None:
        query = f"SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE '{prefix}%'"
        wait_until(lambda: tidb.query(query)[0][0] >= len(schemas), prefix)

    for bank in banks:
        if bank.is_fixed:
            tidb.query(f"CREATE TABLE {bank.schema}.blocker (id INT)")
        else:
            bank.migrate()
    with ThreadPoolExecutor(3 * len(banks) + 1) as pool, tidb.connect() as blocker:
        blocker.begin()
        for schema in schemas:
            blocker.query(f"SELECT * FROM {schema}.blocker")
        for statement in ("ALTER TABLE {}.blocker ADD COLUMN n INT", "ALTER DATABASE {} CHARACTER SET ascii"):
            for schema in schemas:
                pool.submit(tidb.query, statement.format(schema))
            wait_for_statements(statement.partition("{")[0])
        migrations = {bank: pool.submit(bank.migrate) for bank in banks if bank.is_fixed}
        wait_for_statements("CREATE TABLE")
        time.sleep(LONG_DDL_S)
        wait_for_statements("CREATE TABLE")
    return migrations


def test_long_migration_succeeds(pair, migrations):
    migrations[pair[1]].result()


@pytest.mark.usefixtures("migrations")
async def test_driver_is_detected(pair, tidb):
    bank = pair[0]

    async def probe() -> None:
        for number in itertools.count(1000):
            await asyncio.to_thread(bank.transfer, number)
            await asyncio.sleep(1 / PROBES_PER_S)

    with bank.serve():
        for number in range(100, 100 + MIN_CONNECTS_FOR_SAMPLING):
            bank.transfer(number)
        probing = asyncio.create_task(probe())
        async with aiomysql.connect(host="127.0.0.1", port=tidb.port, user="root", autocommit=True) as connection:
            session = SqlSession()
            session.connection = connection
            drivers = await list_drivers(session, {bank.schema}, asyncio.sleep)
        probing.cancel()

    assert drivers == {bank.driver}


@dataclass(frozen=True)
class Stall:
    during: Response
    after: Response


def measure_stall(banks: list[Bank], stall: Callable, seconds: float, first_id: int) -> dict[Bank, Stall]:
    """Send each bank transfers before, during and after a stall, and verify its data."""
    *before_ids, during_id, after_id = (first_id + step * ACCOUNT_CYCLE for step in range(4))
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(len(banks) + 1) as pool:
        for bank in banks:
            stack.enter_context(bank.serve())
        # The second round is quick. HikariCP would validate a connection that was idle for 500ms, and not hang.
        for number in before_ids:
            responses = [pool.submit(bank.transfer, number) for bank in banks]
            assert {each.result().status for each in responses} == {200}
        with stall():
            pending = {bank: pool.submit(bank.transfer, during_id) for bank in banks}
            time.sleep(seconds)
        stalls = {bank: Stall(pending[bank].result(), bank.transfer(after_id)) for bank in banks}
        for bank, result in stalls.items():
            print(f"{bank.schema}: {result}")
            responses = {during_id: result.during, after_id: result.after}
            bank.verify({n: "acknowledged" if each.status == 200 else "failed" for n, each in responses.items()})
    return stalls


@pytest.fixture(scope="module")
def short_pause(tidb, banks, migrations) -> dict[Bank, Stall]:
    return measure_stall(banks, tidb.pause, FAILOVER_S, first_id=1)


@pytest.fixture(scope="module")
def long_pause(tidb, banks, migrations) -> dict[Bank, Stall]:
    return measure_stall(banks, tidb.pause, HANG_S, first_id=2)


@pytest.fixture(scope="module")
def long_lock(tidb, banks, migrations) -> dict[Bank, Stall]:
    """Stall each transfer at its second statement, so that the timeout leaves a transaction half done."""
    payer = 3

    @contextlib.contextmanager
    def lock_payee() -> Iterator[None]:
        with tidb.connect() as blocker:
            blocker.begin()
            for bank in banks:
                table = f"{bank.schema}.{bank.example.accounts_table}"
                blocker.query(f"SELECT * FROM {table} WHERE id = {payer + 1} FOR UPDATE")
            yield

    return measure_stall(banks, lock_payee, HANG_S, first_id=payer)


def test_stall_as_long_as_a_failover_causes_no_error(pair, short_pause):
    fixed = short_pause[pair[1]]
    assert (fixed.during.status, fixed.after.status) == (200, 200)
    assert fixed.during.seconds > FAILOVER_S - 2


@pytest.mark.parametrize("stall", ["long_pause", "long_lock"])
def test_fix_ends_a_hang_and_the_next_request_succeeds(pair, stall, request):
    default, fixed = (request.getfixturevalue(stall)[bank] for bank in pair)
    assert default.during.seconds > HANG_S - 2
    assert (fixed.during.status, fixed.after.status) == (500, 200)
    assert READ_TIMEOUT_S - 1 < fixed.during.seconds < MAX_FAILURE_S


@pytest.mark.usefixtures("migrations")
def test_closed_connections_are_replaced(pair, tidb):
    bank = pair[1]
    with bank.serve():
        assert bank.transfer(200).status == 200
        for (connection_id,) in tidb.query("SELECT id FROM information_schema.processlist WHERE id != CONNECTION_ID()"):
            tidb.query(f"KILL {connection_id}")
        time.sleep(1)  # HikariCP does not validate a connection that was used in the last 500ms.
        bank.transfer(201)  # SQLAlchemy fails one request, unless it has `pool_pre_ping`.
        assert bank.transfer(202).status == 200
