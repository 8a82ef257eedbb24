"""Test the simulated SQL layer: the load balancer, timestamps, row locks and the status port."""

import asyncio
from types import SimpleNamespace

import httpx
import pytest

from console.model.consistency import CheckRequest, Verdict
from console.monitor.observe.tidb_metrics import reduce_sql_metrics
from console.session.factory import open_session
from console.session.options import Options
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.sql.errors import SqlError
from console.sim.physics.sql.session import APP_LOGIN, CONSOLE_LOGIN, Login
from console.sim.physics.sql.summary import WINDOW_S
from console.sim.physics.world import World
from console.sim.server import SimServer
from console.tidb import app_queries
from console.tidb.app_queries import Category

ER_NO_SUCH_TABLE = "1146"
ER_LOCK_WAIT_TIMEOUT = "1205"
ER_NOT_SUPPORTED = "1235"
ER_PD_TIMEOUT = "9001"
ER_WRITE_CONFLICT = "9007"
INSERT = "INSERT INTO shop.orders VALUES (%s, %s)"  # (k, v); the simulator overwrites an existing key
SELECT = "SELECT v FROM shop.orders WHERE k = %s"
MAX_WAIT_S = 120


def finish(world: World, work):
    """Run a coroutine, advancing simulated time by each delay that it yields. Raises TimeoutError if it hangs."""
    deadline = world.now + MAX_WAIT_S
    try:
        while world.now < deadline:
            world.advance(world.now + work.send(None).seconds)
    except StopIteration as end:
        return end.value
    work.close()
    raise TimeoutError


class Client:
    """A SQL connection through the load balancer. `container` is the TiDB server that it reached."""

    def __init__(self, world: World, host: str = "haproxy", login: Login = CONSOLE_LOGIN) -> None:
        self.world = world
        self.session = finish(world, world.sql.connect(host, login))
        self.container = self.session.connection.server.container

    def execute(self, statement: str, *values):
        return finish(self.world, self.world.sql.execute(self.session, statement, values))

    async def query(self, read, *arguments):
        """Call one of the console's readers on this connection."""

        async def execute(statement: str, *values):
            return self.execute(statement, *values)

        return await read(SimpleNamespace(execute=execute), *arguments)


@pytest.fixture
def world() -> World:
    return World(ClusterSpec(tidb=2, zones=3))


def test_servers_share_data_and_connections(world: World) -> None:
    """The load balancer assigns connections round-robin."""
    first = Client(world)
    second = Client(world)
    first.execute(INSERT, 1, "book")
    assert first.container.service == "tidb0"
    assert second.container.service == "tidb1"
    assert second.execute(SELECT, 1) == [(b"book",)]


@pytest.mark.parametrize(
    ("has_http_check", "error"), [(False, TimeoutError), (True, SqlError)], ids=["TCP: hangs", "HTTP: disconnected"]
)
def test_only_http_checks_release_a_client_of_a_frozen_server(has_http_check: bool, error: type) -> None:
    """A frozen server still accepts TCP connections. It fails an HTTP check, and HAProxy then closes its sessions."""
    world = World(ClusterSpec(tidb=2, has_http_health_check=has_http_check))
    client = Client(world)
    world.calls.pause(client.container)
    world.advance(world.now + 1)
    with pytest.raises(error):
        client.execute(SELECT, 1)


def test_write_needs_a_timestamp(world: World) -> None:
    client = Client(world)
    for member in world.pd.members.values():
        world.crash(member.container)
    with pytest.raises(SqlError, match=ER_PD_TIMEOUT):
        client.execute(INSERT, 1, "book")


def test_open_transaction_blocks_writers_until_it_commits(world: World) -> None:
    holder = Client(world)
    waiter = Client(world)
    holder.execute("BEGIN")
    holder.execute(INSERT, 1, "first")
    assert waiter.execute(SELECT, 1) == []
    with pytest.raises(SqlError, match=ER_LOCK_WAIT_TIMEOUT):
        waiter.execute(INSERT, 1, "second")

    holder.execute("COMMIT")
    waiter.execute(INSERT, 1, "second")
    assert holder.execute(SELECT, 1) == [(b"second",)]


def test_locks_of_a_frozen_server_expire_and_its_commit_fails(world: World) -> None:
    holder = Client(world)
    waiter = Client(world)
    holder.execute("BEGIN")
    holder.execute(INSERT, 1, "first")

    world.calls.pause(holder.container)
    waiter.execute(INSERT, 1, "second")  # blocks from time 0 until the lock expires
    assert world.now == pytest.approx(20, abs=1)  # The lock TTL is 20s.

    world.calls.unpause(holder.container)
    with pytest.raises(SqlError, match=ER_WRITE_CONFLICT):
        holder.execute("COMMIT")


@pytest.mark.parametrize(
    ("statement", "code"), [("SELECT 1 AS one FROM shop.missing", ER_NO_SUCH_TABLE), ("ANALYZE t", ER_NOT_SUPPORTED)]
)
def test_errors_have_mysql_codes(world: World, statement: str, code: str) -> None:
    with pytest.raises(SqlError, match=code):
        Client(world).execute(statement)


async def test_summary_omits_statements_that_fail_before_they_run(world: World) -> None:
    app, console = Client(world, "tidb0", APP_LOGIN), Client(world, "tidb0")
    for statement in (("BEGIN",), (INSERT, 1, "book"), ("COMMIT",), ("SET innodb_lock_wait_timeout = 1",)):
        app.execute(*statement)
    console.execute("SELECT 1 AS chaos_console_probe FROM shop.orders")
    world.sql.shared.users_without_write_privilege.add("shop")
    world.sql.shared.users_with_wrong_password.add("shop")
    with pytest.raises(SqlError, match="1142"):
        app.execute(INSERT, 1, "book")
    with pytest.raises(SqlError, match="1045"):
        Client(world, "tidb0", APP_LOGIN)

    await console.query(app_queries.CounterReader().read)
    counters = await console.query(app_queries.CounterReader().read)
    assert {(client.user, category): each.executions for (client, category), each in counters.statements.items()} == {
        ("shop", Category.BEGIN): 1,
        ("shop", Category.WORK): 1,
        ("shop", Category.COMMIT): 1,
        ("shop", Category.SETUP): 1,
        ("root", Category.MONITORING): 1,
        ("root", Category.POLL): 1,
    }
    assert {key: each.total for key, each in counters.errors.items()} == {("shop", "1142"): 1, ("shop", "1045"): 1}
    assert not (await Client(world, "tidb1").query(app_queries.CounterReader().read)).statements


async def test_waiting_statement_has_a_digest_whose_history_survives_a_rollover(world: World) -> None:
    app, console = Client(world, "tidb0", APP_LOGIN), Client(world, "tidb0")
    app.execute(INSERT, 1, "book")
    before = await console.query(app_queries.CounterReader().read)
    world.sql.servers["tidb0"].counters.by_user.windows[-1].began -= WINDOW_S
    console.execute("BEGIN")
    console.execute(INSERT, 1, "locked")
    blocked = world.sql.execute(app.session, INSERT, (1, "book"))
    blocked.send(None)
    world.advance(world.now + 2.5)

    after = await console.query(app_queries.CounterReader().read)
    (waiting,) = after.sessions
    assert (waiting.client, waiting.size, waiting.age_s) == (APP_LOGIN, 1, 2)
    assert (APP_LOGIN, Category.WORK) in before.statements.keys() - after.statements.keys()
    assert (await console.query(app_queries.read_profiles, [waiting.digest]))[waiting.digest].executions == 2
    assert Category.CHECK not in {
        each for _, each in (await console.query(app_queries.CounterReader().read)).statements
    }
    blocked.close()


def test_status_port_counts_statements() -> None:
    with SimServer(tidb=1, warmup=1) as server:
        server.call(lambda world: Client(world).execute(SELECT, 1))
        url = server.addresses.status["tidb0"]
        assert "TiDB" in httpx.get(f"{url}/status").json()["version"]
        assert reduce_sql_metrics(httpx.get(f"{url}/metrics").text)["sql_n"] == 1


@pytest.mark.longest
@pytest.mark.parametrize(("stale_reads", "verdict"), [(False, Verdict.VALID), (True, Verdict.VIOLATED)])
async def test_consistency_check_runs_over_sql_in_real_time(tmp_path, stale_reads: bool, verdict: Verdict) -> None:
    """Stale reads can miss acknowledged writes, so the check must report them as a violation."""
    session = await open_session(Options(sim=True, tidb=2, zones=3, home=tmp_path))
    check = session.consistency
    try:
        await session.start()
        await check.start(CheckRequest(stale_reads=stale_reads))
        assert await session.wait_until(lambda: check.state.analysis.checked > 300, 60)  # 60s timeout
        async with asyncio.timeout(60):
            await check.stop()
        assert check.state.analysis.verdict == verdict
        assert check.state.error == ""
    finally:
        await session.close("test finished")
