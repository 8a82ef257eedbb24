"""The SQL client, the check and the built-in workload against a real MariaDB.

PD is simulated, and an ordinary table replaces TiDB's list of servers. Region splits and stale reads require TiDB.
The `lab` fixture is the simulated cluster, and `server` is the MariaDB server that poses as its TiDB.
The client accepts a server as part of the cluster only if its SERVER_ID is also registered with PD.
"""

import asyncio
import contextlib
import re
import uuid
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import aiomysql
import pytest
from msgspec.structs import asdict

from console.demo.tape.virtual_session import SETTLE_S, LoopClock, get_world_lab, open_virtual_session
from console.model.clients.builtin_load import BuiltinLoadState, LoadRequest
from console.model.component import Role
from console.model.consistency import CheckState, Model, OperationOutcome, Verdict, format_database
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.session.simulation.world_clients import WorldRecorder
from console.session.simulation.world_lab import WorldLab
from console.settings import Settings, SqlSettings
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.storage import Database
from console.tidb import sql_identity, sql_pool
from console.tidb.sql_errors import classify_error, describe_error
from console.tikv.cluster_identity import ClusterIdentity
from console.util.structs import replace
from console.workloads.builtin.config import LoadConfig
from console.workloads.builtin.traffic import Traffic
from console.workloads.consistency.config import RunningClient, build_config
from console.workloads.consistency.history import History
from console.workloads.consistency.keys import RemovalError
from console.workloads.consistency.sql_client import SqlClient, SqlProfile
from tests.support.mariadb import MariaDb, run_mariadb
from tests.support.ports import reserve_port

pytestmark = pytest.mark.thorough
SERVER_ID = "2bc87d9c-9500-43b4-95f0-43dbea2ad3d5"
NO_SUCH_TABLE = "1146"
CANNOT_CONNECT = "2003"
CONNECTION_LOST = "2013"
COMMIT_PACKET = b"\x07\0\0\0\x03COMMIT"  # the MySQL packet header, then COM_QUERY
ROLLBACK_PACKET = b"\x09\0\0\0\x03ROLLBACK"
RUN_ID = "a"
DATABASE = format_database(RUN_ID)
LONG_TIMEOUT_PROFILE = SqlProfile(connections=1, timeout_s=60.0)


@pytest.fixture(scope="module")
def mariadb() -> Iterator[MariaDb]:
    with run_mariadb() as server:
        server.run("CREATE DATABASE tidb", f"CREATE TABLE tidb.servers AS SELECT '{SERVER_ID}' AS ddl_id")
        yield server


@pytest.fixture
def server(mariadb: MariaDb, monkeypatch: pytest.MonkeyPatch) -> Iterator[MariaDb]:
    monkeypatch.setattr(sql_identity, "SERVERS_TABLE", "tidb.servers")
    yield mariadb
    mariadb.run(f"DROP DATABASE IF EXISTS {DATABASE}", "DROP USER IF EXISTS checker")


class Proxy:
    """Forwards to the server. `replacements` edit requests, and a request that contains `cut_at` loses its response."""

    def __init__(self, server: MariaDb) -> None:
        self._server = server
        self.port = 0
        self.connections = 0
        self.replacements: dict[bytes, bytes] = {}
        self.cut_at = b""
        self.is_hung = False

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        responses, requests = await asyncio.open_connection("127.0.0.1", self._server.port)
        with contextlib.closing(writer), contextlib.closing(requests), contextlib.suppress(OSError):
            copying = asyncio.create_task(self._copy(responses, writer))
            while data := await reader.read(65536):
                for old, new in self.replacements.items():
                    data = data.replace(old, new)
                if not self.is_hung:
                    requests.write(data)
                if self.cut_at and self.cut_at in data:
                    break
            copying.cancel()

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(65536):
                writer.write(data)

    @property
    def settings(self) -> SqlSettings:
        return SqlSettings(address=f"127.0.0.1:{self.port}")


@contextlib.asynccontextmanager
async def open_proxy(server: MariaDb) -> AsyncIterator[Proxy]:
    proxy = Proxy(server)
    with contextlib.closing(await asyncio.start_server(proxy.serve, "127.0.0.1", 0)) as listener:
        proxy.port = listener.sockets[0].getsockname()[1]
        yield proxy


class SqlLab(WorldLab):
    """A simulated cluster, whose platform also lists `sql_servers`."""

    sql_servers: tuple[InstanceFacts, ...] = ()

    async def list_reachable(self) -> list[InstanceFacts]:
        return [*await super().list_reachable(), *self.sql_servers]


@pytest.fixture
async def lab() -> AsyncIterator[SqlLab]:
    world = World(ClusterSpec())
    world.advance(SETTLE_S)
    world.pd.registered[f"/tidb/server/info/{SERVER_ID}".encode()] = b"{}"
    lab = SqlLab(world, LoopClock(world.spec.epoch))

    async def advance() -> None:
        while lab.advance_world():  # noqa: ASYNC110
            await asyncio.sleep(0.05)

    advancing = asyncio.create_task(advance())
    yield lab
    advancing.cancel()


def build_tidb(name: str, port: int) -> InstanceFacts:
    return InstanceFacts(name, name, name, Role.TIDB, "lab", published={"4000/tcp": ("127.0.0.1", port)})


@contextlib.asynccontextmanager
async def open_client(
    lab: WorldLab,
    settings: SqlSettings,
    profile: SqlProfile = LONG_TIMEOUT_PROFILE,
    cluster: ClusterIdentity | None = None,
) -> AsyncIterator[SqlClient]:
    client = SqlClient(lab, RUN_ID, settings, cluster or ClusterIdentity(lab.pd, str(lab.world.pd.id)), profile)
    try:
        yield client
    finally:
        await client.close()


def list_databases(server: MariaDb) -> list[str]:
    return [row[0] for row in server.run("SHOW DATABASES LIKE 'chaos%'")]


async def run_check(lab: WorldLab, settings: SqlSettings, folder: Path) -> CheckState:
    db = Database.open_in_memory(folder)
    config = replace(build_config(lab, db.path, Settings(sql=settings), RUN_ID, range_count=3), through_sql=True)
    running = WorldRecorder(lab, db, config)
    async for state in running.follow_states():
        if state.analysis.checked >= 300:
            running.stop()
    assert not await db.fetch_rows("SELECT 1 FROM check_keys")  # No cleanup is pending.
    await db.close()
    return state


def check_history(folder: Path, model: Model) -> Verdict:
    return History(next(folder.rglob(f"{model}.jsonl")), model).evaluate().verdict


async def test_correct_database_passes_and_is_dropped(server: MariaDb, lab: SqlLab, tmp_path: Path) -> None:
    state = await run_check(lab, SqlSettings(address=server.address), tmp_path)
    verdicts = [check_history(tmp_path, model) for model in Model]

    assert state.analysis.verdict is Verdict.VALID
    assert verdicts == [Verdict.VALID] * 3  # one per model
    assert state.error == ""
    assert lab.world.raw.committed == {}  # Nothing was written through RawKV.
    assert list_databases(server) == []


@pytest.mark.parametrize(
    ("statement", "planted", "reason"),
    [
        # Five accounts start with 100 each. The replacement has the same length, so the packet header stays valid.
        (b"SET balance = ", b"SET balance=1+", "read a total of 500 in 5 accounts"),
        (b", version = ", b",version=0& ", "read version 0 of account"),
        (COMMIT_PACKET, ROLLBACK_PACKET, "acknowledged"),
    ],
    ids=["inflated balance", "version never advances", "commit packet becomes rollback"],
)
async def test_planted_bug_is_found(
    server: MariaDb, lab: SqlLab, tmp_path: Path, statement: bytes, planted: bytes, reason: str
) -> None:
    async with open_proxy(server) as proxy:
        proxy.replacements = {statement: planted}
        analysis = (await run_check(lab, proxy.settings, tmp_path)).analysis
    assert analysis.verdict is Verdict.VIOLATED
    assert reason in analysis.reason


async def test_endpoint_of_another_cluster_gets_no_write(server: MariaDb, lab: SqlLab, tmp_path: Path) -> None:
    lab.world.pd.registered = {f"/tidb/server/info/{uuid.uuid4()}".encode(): b"{}"}
    count_database_statements = "SHOW GLOBAL STATUS LIKE 'Com\\_%\\_db'"  # such as CREATE and DROP DATABASE
    before = server.run(count_database_statements)

    state = await run_check(lab, SqlSettings(address=server.address), tmp_path)
    assert f"{server.address} belongs to another cluster" in state.error

    async with open_client(lab, SqlSettings(address=server.address)) as client:
        with pytest.raises(PlatformError, match="another cluster"):
            await client.create_tables([b"a"])
        with pytest.raises(RemovalError, match="another cluster"):
            await client.drop_database(timeout_s=1.0)

    assert server.run(count_database_statements) == before


async def test_plain_mysql_server_is_refused(mariadb: MariaDb, lab: SqlLab) -> None:
    """Without the `server` fixture, the client looks for TiDB's real server table, which MariaDB lacks."""
    async with open_client(lab, SqlSettings(address=mariadb.address)) as client:
        with pytest.raises(PlatformError, match="is not a TiDB server; check --sql"):
            await client.check_reach()


async def test_replaced_cluster_is_noticed_and_not_modified(server: MariaDb, lab: SqlLab) -> None:
    cluster = ClusterIdentity(lab.pd, cluster_id="7")  # not the ID that PD reports
    async with open_client(lab, SqlSettings(address=server.address), cluster=cluster) as client:
        result = await client.put(b"k", b"v")
        assert result.outcome == OperationOutcome.NOT_DONE
        assert result.code == NO_SUCH_TABLE
        assert cluster.is_gone is True  # The missing table made the client recheck the cluster ID.

        with pytest.raises(PlatformError, match="the cluster was replaced"):
            await client.create_tables([b"a"])
    assert list_databases(server) == []


@pytest.mark.parametrize(
    ("cut_at", "outcome"), [(b"INSERT", OperationOutcome.NOT_DONE), (b"COMMIT", OperationOutcome.UNKNOWN)]
)
async def test_lost_connection_is_replaced(
    server: MariaDb, lab: SqlLab, cut_at: bytes, outcome: OperationOutcome
) -> None:
    """A transaction that is disconnected before COMMIT rolls back. Once COMMIT is sent, it may have applied."""
    async with open_proxy(server) as proxy, open_client(lab, proxy.settings) as client:
        await client.create_tables([b"a"])

        proxy.cut_at = cut_at
        result = await client.put(b"k", b"1")
        assert result.outcome == outcome
        assert result.code == CONNECTION_LOST

        after_reconnect = await client.get(b"other")
        assert after_reconnect.found == (None,)  # The read succeeds and finds no value.


@pytest.mark.parametrize(
    ("code", "outcome"),
    [("9007", OperationOutcome.NOT_DONE), ("1213", OperationOutcome.NOT_DONE), ("9005", OperationOutcome.UNKNOWN)],
    ids=["write conflict", "deadlock", "region unavailable"],
)
async def test_only_a_conflict_code_proves_that_a_commit_failed(
    server: MariaDb, lab: SqlLab, code: str, outcome: OperationOutcome
) -> None:
    # Replace COMMIT with a statement that raises the error. Its text always suggests a conflict, and must be ignored.
    failure = f"\x03SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = {code}, MESSAGE_TEXT = 'Write conflict, denied'".encode()
    async with open_proxy(server) as proxy, open_client(lab, proxy.settings) as client:
        await client.create_tables([b"a"])
        proxy.replacements = {COMMIT_PACKET: len(failure).to_bytes(4, "little") + failure}
        result = await client.put(b"k", b"1")
    assert result.outcome == outcome
    assert result.code == code


async def test_connections_are_reused_until_they_expire(
    server: MariaDb, lab: SqlLab, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def count_connections(lifetime_s: float) -> int:
        monkeypatch.setattr(sql_pool, "MIN_LIFETIME_S", lifetime_s)
        monkeypatch.setattr(sql_pool, "MAX_LIFETIME_S", lifetime_s)
        profile = replace(LONG_TIMEOUT_PROFILE, connections=3)
        async with open_proxy(server) as proxy, open_client(lab, proxy.settings, profile) as client:
            await client.create_tables([b"a"])
            proxy.connections = 0
            for _ in range(9):
                await client.get(b"k")
            connections = proxy.connections
            await client.drop_database(timeout_s=60.0)
        return connections

    assert await count_connections(lifetime_s=3600.0) == 3  # the pool size
    assert await count_connections(lifetime_s=0.0) == 9  # one per request


async def test_pool_ignores_what_the_platform_knows(server: MariaDb, lab: SqlLab) -> None:
    """Like a real client, the pool still sends requests to tidb1, although the platform reports it as paused."""
    async with open_proxy(server) as first, open_proxy(server) as second:
        lab.sql_servers = (build_tidb("tidb0", first.port), replace(build_tidb("tidb1", second.port), paused=True))
        async with open_client(lab, SqlSettings(), SqlProfile(connections=12, timeout_s=3.0)) as client:
            await client.create_tables([b"a"])
            await asyncio.gather(*(client.get(b"k") for _ in range(12)))

            second.is_hung = True
            results = await asyncio.gather(*(client.get(b"k") for _ in range(12)))

    assert {(result.store, result.code) for result in results} == {("tidb0", ""), ("tidb1", "timeout")}


async def test_refused_connection_moves_on_to_the_next_server(server: MariaDb, lab: SqlLab) -> None:
    with reserve_port() as closed_port:
        lab.sql_servers = (build_tidb("tidb0", closed_port), build_tidb("tidb1", server.port))
        async with open_client(lab, SqlSettings(), replace(LONG_TIMEOUT_PROFILE, connections=12)) as client:
            await client.create_tables([b"a"])
            client.sent.clear()
            for _ in range(12):
                await client.get(b"k")
            assert client.sent == {"tidb1": 12}

        # An endpoint is never bypassed.
        async with open_client(lab, SqlSettings(address=f"127.0.0.1:{closed_port}")) as client:
            assert (await client.get(b"k")).code == CANNOT_CONNECT


async def test_workload_counts_errors_by_code_and_recovers(server: MariaDb, lab: SqlLab, tmp_path: Path) -> None:
    common = replace(build_config(lab, tmp_path, Settings(), RUN_ID, range_count=3), through_sql=True)
    config = LoadConfig(**asdict(common), rate=40, threads=4, records=10)
    profile = SqlProfile(connections=4, timeout_s=60.0, autocommit=True)
    async with open_proxy(server) as proxy, open_client(lab, proxy.settings, profile) as client:
        await client.create_tables([b"a"])
        traffic = Traffic(client, config, asyncio.get_running_loop().time)
        await traffic.write_records()
        assert server.run(f"SELECT COUNT(*) FROM {DATABASE}.kv") == [(10,)]

        # Every query on the table loses its connection.
        proxy.cut_at = b".kv"
        running = asyncio.create_task(traffic.run())
        while not (tick := traffic.take_tick()).errors:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        assert tick.error_codes == {CONNECTION_LOST: tick.errors}

        # The proxy forwards normally again.
        proxy.cut_at = b""
        while not (tick := traffic.take_tick()).count or tick.errors:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        assert tick.error_codes == {}

        running.cancel()
        await asyncio.wait({running})


async def test_session_runs_its_workload_through_the_endpoint(server: MariaDb) -> None:
    async with open_virtual_session(seed=1, cluster=ClusterSpec()) as session:
        world = get_world_lab(session).world
        world.pd.registered[f"/tidb/server/info/{SERVER_ID}".encode()] = b"{}"
        session.resources.settings.sql.address = server.address
        get_world_lab(session).connect_simulated_sql = None  # Use real connections.
        loop = asyncio.get_running_loop()
        start_load = session.resources.start_load

        async def start_on_loop(config: LoadConfig) -> RunningClient[BuiltinLoadState]:
            return start_load(config)

        # Outside virtual time, the session starts its workload from a thread.
        session.resources.start_load = lambda config: asyncio.run_coroutine_threadsafe(
            start_on_loop(config), loop
        ).result()

        load = session.builtin_load
        assert f"over SQL via {server.address}" in await load.start(LoadRequest(rate=40))
        assert await session.wait_until(lambda: load.state.tick is not None and load.state.tick.count > 0, 60.0)
        assert len(list_databases(server)) == 1
        assert world.raw.committed == {}

        await load.stop()
        assert load.state.error == ""
        assert list_databases(server) == []


async def test_login_and_privilege_errors_name_their_fix(
    server: MariaDb, lab: SqlLab, monkeypatch: pytest.MonkeyPatch
) -> None:
    server.run("CREATE USER checker IDENTIFIED BY 'Grüße-密码-2026'", "GRANT SELECT ON tidb.* TO checker")
    settings = SqlSettings("checker", "env:OF_TIDB", address=server.address)

    # The password is wrong, and the error does not reveal it.
    monkeypatch.setenv("OF_TIDB", "wrong-2026")
    async with open_client(lab, settings) as client:
        with pytest.raises(PlatformError, match=r"1045 .*see \[sql\]") as raised:
            await client.check_reach()
    assert "wrong" not in str(raised.value)

    # The password is right, but the user cannot create databases.
    monkeypatch.setenv("OF_TIDB", "Grüße-密码-2026")
    async with open_client(lab, settings) as client:
        await client.check_reach()
        with pytest.raises(PlatformError, match=r"1044 .*requires all privileges on chaos_console_check_%"):
            await client.create_tables([b"a"])
        await client.drop_database(timeout_s=0.0)  # Nothing was created, so the missing privilege does not matter.


@pytest.mark.parametrize(
    ("error", "remedy"),
    [
        pytest.param(
            aiomysql.OperationalError(3159, "Verbindung abgelehnt"),
            "TLS is required",
            id="insecure transport in another language",
        ),
        pytest.param(
            aiomysql.OperationalError(2013, "Lost connection"),
            "caching_sha2_password",
            id="TiDB disconnects on some auth methods",
        ),
        pytest.param(
            aiomysql.OperationalError(1040, "SSL denied: 3159 "),
            "and the TiDB log",
            id="misleading text gets the generic remedy",
        ),
        pytest.param(
            aiomysql.OperationalError(2003, "Can't connect"), "its SQL port is reachable", id="cannot connect"
        ),
    ],
)
async def test_login_remedy_depends_on_the_code_alone(
    lab: SqlLab, monkeypatch: pytest.MonkeyPatch, error: Exception, remedy: str
) -> None:
    async def refuse(**_: object) -> None:
        raise error

    monkeypatch.setattr(aiomysql, "connect", refuse)
    async with open_client(lab, SqlSettings(address="127.0.0.1:1")) as client:
        with pytest.raises(PlatformError, match=re.escape(remedy)):
            await client.check_reach()


ENCODING_ERROR = UnicodeEncodeError("latin-1", "密码-2026", 0, 2, "out of range")


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (TimeoutError(), "timeout"),
        (ConnectionResetError(), CONNECTION_LOST),
        (IndexError(9007), "other"),  # It looks like a TiDB code, but is not from the driver.
        (aiomysql.InterfaceError(0, ""), "other"),
        (ENCODING_ERROR, "other"),
    ],
)
def test_errors_without_a_mysql_code(error: Exception, code: str) -> None:
    assert classify_error(error) == code


def test_encoding_error_does_not_reveal_the_password() -> None:
    assert "2026" not in describe_error(ENCODING_ERROR)
