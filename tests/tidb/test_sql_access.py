"""Test that SQL monitoring is harmless: it never repeats a rejected login, and selects no literals."""

import asyncio
import re
import shutil
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import aiomysql
import pytest
import uvloop

from console.model.sql.sql_evidence import ConnectResult, InspectionTopic
from console.monitor.impact.sql_text import describe_statement
from console.settings import SqlSettings
from console.tidb import sql_access, sql_inspection
from console.tidb.login_history import LoginHistory
from console.tidb.sql_access import SqlAccess
from console.tidb.sql_inspection import MISSING_GRANT, STILL_RUNNING, inspect_sessions
from console.util.secrets import SQL_PASSWORD_VARIABLE
from tests.support.ports import reserve_port

GREETING = b"\x01\x00\x00\x00\x0a"  # a MySQL packet header and protocol version 10
ADDRESS = "127.0.0.1:4000"  # never contacted
DIGEST = "ab" * 32
ALL_TOPICS = tuple(InspectionTopic)


async def serve(greeting: bytes) -> tuple[asyncio.Server, str]:
    def greet(_reader, writer) -> None:
        writer.write(greeting)
        writer.close()

    server = await asyncio.start_server(greet, "127.0.0.1", 0)
    return server, f"127.0.0.1:{server.sockets[0].getsockname()[1]}"


@pytest.mark.parametrize(("greeting", "result"), [(GREETING, ConnectResult.ACCEPTED), (b"", ConnectResult.CLOSED)])
async def test_open_port_must_also_greet(greeting: bytes, result: ConnectResult) -> None:
    access = SqlAccess(SqlSettings(), Mock())
    server, address = await serve(greeting)
    async with server:
        assert await access.read_greeting(address) is result

    # The port is now closed.
    assert await access.read_greeting(address) is ConnectResult.REFUSED


@pytest.mark.parametrize(
    ("code", "logins", "result"),
    [(1045, 1, ConnectResult.ACCEPTED), (3118, 1, ConnectResult.ACCEPTED), (1040, 3, ConnectResult.REJECTED)],
    ids=["access denied", "account locked", "too many connections"],
)
async def test_only_an_overloaded_server_gets_another_login(monkeypatch, code: int, logins: int, result) -> None:
    """Retrying bad credentials could lock the account. They are not an outage, so the endpoint counts as ACCEPTED."""
    log_in = AsyncMock(side_effect=aiomysql.OperationalError(code, "rejected"))
    monkeypatch.setattr(sql_access, "open_connection", log_in)
    access = SqlAccess(SqlSettings(), Mock())
    server, address = await serve(GREETING)
    async with server:
        # Each of the three calls needs a login.
        (first_result, _), (second_result, _), inspection = await asyncio.gather(
            access.probe_login(address), access.probe_login(address), access.inspect(address)
        )

    assert log_in.call_count == logins
    assert first_result == result
    assert second_result == result
    assert str(code) in inspection.problem


async def test_queries_are_limited_and_select_no_literals() -> None:
    session = Mock(execute=AsyncMock(return_value=[]))
    inspection = await inspect_sessions(session, ALL_TOPICS)
    assert inspection.problem == ""
    assert session.execute.call_count == 4  # earlier queries, running statements, transactions and DDL jobs
    for (query,), _ in session.execute.call_args_list:
        assert query.startswith("SELECT /*+ MAX_EXECUTION_TIME(3000) */")
        assert re.search(r"LIMIT 10?$", query)
        # These columns can hold user data. Only the database and table names in `key_info` are safe.
        assert not re.search(r"\b((?<!INSTR\()info|query|key|key_info(?!->>'\$\.(db|table)_name'))\b", query)


@pytest.mark.parametrize(
    ("code", "problem"),
    [(1227, MISSING_GRANT), (1105, "query failed (error 1105)")],
    ids=["missing privilege", "other error"],
)
async def test_failed_query_is_reported_without_its_message(code: int, problem: str) -> None:
    """The server's message can quote user data."""
    session = Mock(execute=AsyncMock(side_effect=aiomysql.OperationalError(code, "near 'secret'")))
    inspection = await inspect_sessions(session, ALL_TOPICS)
    assert inspection.problem == problem


async def test_inspection_does_not_add_to_a_query_that_is_still_running() -> None:
    session = Mock(execute=AsyncMock(return_value=[(1,)]))
    inspection = await inspect_sessions(session, ALL_TOPICS)
    assert inspection.problem == STILL_RUNNING
    assert session.execute.call_count == 1


async def test_slow_store_keeps_the_statements(monkeypatch: pytest.MonkeyPatch) -> None:
    async def execute(query: str, *values: str) -> list[tuple]:
        if "data_lock_waits" in query:
            raise TimeoutError
        if "statements_summary" in query:
            assert set(values) == {DIGEST}
            assert "query_sample_text" not in query  # It has literals.
            return [(DIGEST, "select ?", 600, 5, 5, 40, 80.0)]
        return [(DIGEST, "app", 4, 9)] if "GROUP BY" in query else []

    monkeypatch.setattr(sql_inspection, "RATE_INTERVAL_S", 0.001)
    inspection = await inspect_sessions(Mock(execute=execute), ALL_TOPICS)
    (statement,) = inspection.statements
    assert describe_statement(statement, incident_age_s=5) == "select ? (user app, 4 sessions, new)."
    assert inspection.problem.startswith("query failed")


@pytest.mark.parametrize(("window_s", "expected_s"), [(119, 1900), (120, 120)])
async def test_earlier_summaries_are_read_only_early_in_a_window(monkeypatch, window_s: int, expected_s: int) -> None:
    async def execute(query: str, *values: str) -> list[tuple]:
        assert "summary_history" not in query or "summary_end_time >=" in query
        if "index_names" in query:
            return [(DIGEST, 990, 1000, 4, 2.0, 8000, 0, "t:new"), (DIGEST, 100, 990, 500, 1.0, 3, 0, None)]
        if "statements_summary" in query:
            return [(DIGEST, "select ?", 1900 if "summary_history" in query else window_s, 5, 5, 40, 80.0)]
        return [(DIGEST, "app", 4, 9)] if "digest, user" in query else []

    monkeypatch.setattr(sql_inspection, "RATE_INTERVAL_S", 0.001)
    (statement,) = (await inspect_sessions(Mock(execute=execute), ALL_TOPICS)).statements
    assert statement.history.window_s == expected_s
    assert [(each.first_s, each.last_s, each.mean_s, each.indexes) for each in statement.plans] == [
        (10, 0, 0.5, "t:new"),
        (900, 10, 0.002, ""),
    ]


@pytest.fixture
def log_in(monkeypatch: pytest.MonkeyPatch) -> AsyncMock:
    """Replaces the driver. By default, it rejects the password."""
    mock = AsyncMock(side_effect=aiomysql.OperationalError(1045, "denied"))
    monkeypatch.setattr(sql_access, "open_connection", mock)
    monkeypatch.setenv(SQL_PASSWORD_VARIABLE, "first-password")
    return mock


async def run_console(home: Path, address: str = ADDRESS, cluster_id: int | None = 7, configured: str = "") -> str:
    """Probe the login once, as a new process would, and return the reported problem."""
    pd = Mock(request_any=AsyncMock(return_value=Mock(body={"header": {"cluster_id": cluster_id}})))
    access = SqlAccess(SqlSettings(), pd, history=LoginHistory(home, pd, configured))
    await access.probe_login(address)
    await access.close()
    return access.login_problem


@pytest.mark.thorough
async def test_rejection_holds_for_concurrent_runs_and_other_addresses(log_in: AsyncMock, tmp_path: Path) -> None:
    problems = await asyncio.gather(*(run_console(tmp_path, f"127.0.0.1:{4000 + index}") for index in range(3)))
    assert log_in.call_count == 1
    assert all("was rejected" in problem for problem in problems)
    (record,) = (tmp_path / "sql-logins").iterdir()
    assert "first-password" not in record.name + record.read_text()


@pytest.mark.thorough
async def test_rejection_at_the_servers_is_remembered_and_spares_the_endpoint(
    log_in: AsyncMock, tmp_path: Path
) -> None:
    pd = Mock(request_any=AsyncMock(return_value=Mock(body={"header": {"cluster_id": 7}})))
    for _ in range(3):
        access = SqlAccess(SqlSettings(), pd, history=LoginHistory(tmp_path, pd, "servers", is_separate=True))
        assert await access.open_session(ADDRESS) is None
    assert log_in.await_count == 1

    log_in.side_effect = None
    log_in.return_value = Mock(ensure_closed=AsyncMock())
    assert await run_console(tmp_path) == ""


@pytest.mark.thorough
async def test_other_credentials_or_cluster_get_a_login(log_in: AsyncMock, tmp_path: Path, monkeypatch) -> None:
    await run_console(tmp_path)
    await run_console(tmp_path, cluster_id=8)
    monkeypatch.setenv(SQL_PASSWORD_VARIABLE, "second-password")
    await run_console(tmp_path)
    assert log_in.call_count == 3


@pytest.mark.thorough
async def test_configured_address_is_not_tried_again_beside_another_cluster(log_in: AsyncMock, tmp_path: Path) -> None:
    for cluster_id in (7, 8):
        assert "was rejected" in await run_console(tmp_path, cluster_id=cluster_id, configured=ADDRESS)
    assert log_in.call_count == 1


@pytest.mark.parametrize(("cluster_id", "configured"), [(7, ""), (8, ADDRESS)], ids=["same cluster", "same address"])
async def test_rejection_survives_an_upgrade(log_in: AsyncMock, tmp_path: Path, cluster_id, configured) -> None:
    """Version 0.9.0 wrote these files in `run_console(home, configured=ADDRESS)`."""
    shutil.copytree(Path(__file__).with_name("sql-logins-0.9.0"), tmp_path / "sql-logins")
    assert "was rejected" in await run_console(tmp_path, cluster_id=cluster_id, configured=configured)
    log_in.assert_not_called()


async def test_no_login_is_sent_if_its_rejection_cannot_be_recorded(log_in: AsyncMock, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    assert "could not be recorded" in await run_console(tmp_path / "file")
    assert "cluster ID" in await run_console(tmp_path, cluster_id=None)
    log_in.assert_not_called()


@pytest.mark.thorough
@pytest.mark.parametrize(("was_accepted", "logins"), [(False, 2), (True, 3)])
async def test_unanswered_logins_count_until_one_is_accepted(log_in, tmp_path: Path, was_accepted, logins) -> None:
    """A slow TiDB can count a wrong password after the console has stopped waiting."""
    if was_accepted:
        log_in.side_effect = [Mock(ensure_closed=AsyncMock())]
        await run_console(tmp_path)
        log_in.reset_mock()
    log_in.side_effect = TimeoutError
    for _ in range(3):
        await run_console(tmp_path)
    assert log_in.call_count == logins


async def test_slow_login_is_awaited_instead_of_repeated(log_in: AsyncMock, monkeypatch) -> None:
    answered = asyncio.Event()

    async def reject_late(*_args) -> None:
        await answered.wait()
        raise aiomysql.OperationalError(1045, "denied")

    log_in.side_effect = reject_late
    monkeypatch.setattr(sql_access, "CONNECT_TIMEOUT_S", 0.01)
    access = SqlAccess(SqlSettings(), Mock())
    for _ in range(3):
        assert await access.probe_login(ADDRESS) == (ConnectResult.LOGIN_HANGS, "")

    monkeypatch.setattr(sql_access, "CONNECT_TIMEOUT_S", 60)
    answered.set()
    await access.probe_login(ADDRESS)
    assert "was rejected" in access.login_problem
    assert log_in.call_count == 1


async def test_login_that_is_cut_off_is_retried(log_in: AsyncMock) -> None:
    log_in.side_effect = [aiomysql.OperationalError(2013, "lost"), aiomysql.OperationalError(1040, "too many")]
    access = SqlAccess(SqlSettings(), Mock())
    assert await access.probe_login(ADDRESS) == (ConnectResult.ACCEPTED, "")
    assert "2013" in access.login_problem
    assert await access.probe_login(ADDRESS) == (ConnectResult.REJECTED, "1040")
    assert access.login_problem == ""


async def test_rejected_direct_login_is_never_repeated(log_in: AsyncMock) -> None:
    """The account may accept logins only from the proxy's host."""
    connection = Mock(ensure_closed=AsyncMock())
    log_in.side_effect = [connection, connection, aiomysql.OperationalError(1045, "denied")]
    access = SqlAccess(SqlSettings(), Mock())
    await access.probe_login(ADDRESS)
    assert [await access.probe_direct_login(ADDRESS) for _ in range(3)] == [ConnectResult.ACCEPTED, None, None]
    assert log_in.call_count == 3


async def test_login_outage_lasts_until_a_login_succeeds(log_in: AsyncMock, tmp_path: Path, monkeypatch) -> None:
    log_in.side_effect = [TimeoutError, TimeoutError, Mock(ensure_closed=AsyncMock())]
    pd = Mock(request_any=AsyncMock(return_value=Mock(body={"header": {"cluster_id": 7}})))
    access = SqlAccess(SqlSettings(), pd, history=LoginHistory(tmp_path, pd))
    for _ in range(4):
        assert await access.probe_login(ADDRESS) == (ConnectResult.LOGIN_HANGS, "")
    assert log_in.call_count == 2

    monkeypatch.setenv(SQL_PASSWORD_VARIABLE, "second-password")
    access.reload_credentials()
    assert await access.probe_login(ADDRESS) == (ConnectResult.ACCEPTED, "")


@pytest.mark.parametrize("loop_factory", [asyncio.EventLoop, uvloop.new_event_loop], ids=["commands", "dashboard"])
@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_greeting_is_read_on_each_event_loop(loop_factory, host: str) -> None:
    async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(bytes(64))
        writer.close()

    async def probe(port: int) -> list[ConnectResult]:
        access = SqlAccess(SqlSettings(), Mock())
        results = [await access.read_greeting(f"{host}:{port}")]
        async with await asyncio.start_server(greet, "127.0.0.1", port):
            return [*results, await access.read_greeting(f"{host}:{port}")]

    with reserve_port() as port:
        assert asyncio.run(probe(port), loop_factory=loop_factory) == [ConnectResult.REFUSED, ConnectResult.ACCEPTED]
