"""Test that a connection pool cannot lock an account, and still fails over."""

import asyncio
from random import Random
from unittest.mock import AsyncMock, Mock

import aiomysql
import pytest

from console.model.component import Role
from console.settings import SqlSettings
from console.tidb.sql_pool import SqlPool, SqlSession


@pytest.mark.parametrize(("code", "logins"), [(1045, 1), (3955, 1), (1040, 12), (2003, 12)])
async def test_only_a_rejection_stops_other_servers_and_sessions(code: int, logins: int) -> None:
    async def fail(_address: str) -> None:
        await asyncio.sleep(0.005)
        raise aiomysql.OperationalError(code, "failed")

    lab = Mock(
        request_once=AsyncMock(return_value=[Mock(service=f"tidb{n}", role=Role.TIDB, command=()) for n in range(3)]),
        open_port=AsyncMock(return_value=("mock", 4000)),
        connect_simulated_sql=AsyncMock(side_effect=fail),
    )
    pool = SqlPool(lab, SqlSettings(), 4, Random(0))
    errors = await asyncio.gather(*(pool.connect(SqlSession()) for _ in range(4)), return_exceptions=True)
    assert [error.args[0] for error in errors] == [code] * 4
    assert lab.connect_simulated_sql.call_count == logins
