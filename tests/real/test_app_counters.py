"""Read the counters of each app from a real TiDB server."""

from __future__ import annotations

import asyncio

from console.tidb.app_queries import Category, Client, read_counters, read_latencies
from console.tidb.sql_connection import open_connection
from console.tidb.sql_pool import SqlSession
from tests.support.ports import reserve_port

from .sql_banks import run_tidb


def test_long_names_are_not_truncated(programs, tmp_path) -> None:
    app = Client("u" * 32, "d" * 64)  # TiDB's limits

    async def poll(port: int):
        session = SqlSession(connection=await open_connection("127.0.0.1", port, {"user": "root", "ssl": None}))
        await session.execute(f"CREATE DATABASE {app.database}")
        await session.execute(f"CREATE TABLE {app.database}.orders (id INT)")
        await session.execute(f"CREATE USER {app.user}")
        await session.execute(f"GRANT SELECT ON {app.database}.* TO {app.user}")
        login = {"user": app.user, "db": app.database, "ssl": None}
        client = SqlSession(connection=await open_connection("127.0.0.1", port, login))
        await client.execute("SELECT id FROM orders")
        waiting = asyncio.create_task(client.execute("SELECT SLEEP(60)"))
        await read_latencies(session, ["0"])  # Its text contains the prefix of a check's database.
        counters = await read_counters(session)
        async with asyncio.timeout(30):  # Only a statement that has run for a second has a digest.
            while not any(each.digest for each in counters.sessions):
                await asyncio.sleep(0.2)
                counters = await read_counters(session)
        waiting.cancel()
        client.close()
        session.close()
        return counters

    with reserve_port() as port, reserve_port() as status_port, run_tidb(programs, tmp_path, port, status_port):
        counters = asyncio.run(poll(port))

    assert [client for client, category in counters.statements if category is Category.WORK] == [app]
    assert Category.CHECK not in {category for _, category in counters.statements}
    assert [(each.client, len(each.digest)) for each in counters.sessions] == [(app, 64)]
