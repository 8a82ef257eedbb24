"""Test that SQL monitoring is harmless: it never repeats a rejected login, and selects no literals."""

from __future__ import annotations

import asyncio
import re
from unittest.mock import AsyncMock, Mock

import aiomysql
import pytest

from console.application import sql_access
from console.application.sql_access import SqlAccess
from console.application.sql_inspection import MISSING_GRANT, inspect_sessions
from console.model.sql_evidence import ConnectResult
from console.settings import SqlSettings

GREETING = b"\x01\x00\x00\x00\x0a"  # a MySQL packet header and protocol version 10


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
            access.probe_endpoint(address), access.probe_endpoint(address), access.inspect(address)
        )

    assert log_in.call_count == logins
    assert first_result == result
    assert second_result == result
    assert str(code) in inspection.problem


async def test_queries_are_limited_and_select_no_literals() -> None:
    session = Mock(execute=AsyncMock(return_value=[]))
    inspection = await inspect_sessions(session)
    assert inspection.problem == ""
    assert session.execute.call_count == 3  # transactions, running statements and DDL jobs
    for (query,), _ in session.execute.call_args_list:
        assert query.startswith("SELECT /*+ MAX_EXECUTION_TIME(3000) */")
        assert "LIMIT 5" in query
        # These columns can hold user data. Only the database and table names in `key_info` are safe.
        assert not re.search(r"\b(info|query|key|key_info(?!->>'\$\.(db|table)_name'))\b", query)


@pytest.mark.parametrize(
    ("code", "problem"),
    [(1227, MISSING_GRANT), (1105, "query failed (error 1105)")],
    ids=["missing privilege", "other error"],
)
async def test_failed_query_is_reported_without_its_message(code: int, problem: str) -> None:
    """The server's message can quote user data."""
    session = Mock(execute=AsyncMock(side_effect=aiomysql.OperationalError(code, "near 'secret'")))
    inspection = await inspect_sessions(session)
    assert inspection.problem == problem
