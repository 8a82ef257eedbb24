"""Read the counters of each app from a real TiDB server."""

import asyncio

from console.tidb.app_queries import Category, Client, CounterReader, read_profiles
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
        await read_profiles(session, ["0"])  # Its text contains the prefix of a check's database.
        counters = await CounterReader().read(session)
        async with asyncio.timeout(30):  # Only a statement that has run for a second has a digest.
            while not any(each.digest for each in counters.sessions):
                await asyncio.sleep(0.2)
                counters = await CounterReader().read(session)
        waiting.cancel()
        client.close()
        session.close()
        return counters

    with reserve_port() as port, reserve_port() as status_port, run_tidb(programs, tmp_path, port, status_port):
        counters = asyncio.run(poll(port))

    assert [client for client, category in counters.statements if category is Category.WORK] == [app]
    assert Category.CHECK not in {category for _, category in counters.statements}
    assert [(each.client, len(each.digest)) for each in counters.sessions] == [(app, 64)]


LONG_COLUMNS = ", ".join(f"n AS column_with_a_long_alias_{number}" for number in range(200))
STATEMENTS = {
    f"SELECT {LONG_COLUMNS} FROM t WHERE id = 1": Category.WORK,
    f"SELECT {LONG_COLUMNS} FROM t WHERE id IN (1, 2)": Category.WORK,
    "SELECT n FROM t UNION SELECT id FROM t": Category.WORK,
    "DELETE FROM t WHERE id IN (8, 9)": Category.WORK,
    "SELECT 1 FROM DUAL": Category.SETUP,
    "SELECT * FROM (SELECT 1 IN (1, 2)) AS x": Category.SETUP,
    "SELECT COUNT(*) FROM information_schema.tables": Category.MONITORING,
    "START TRANSACTION": Category.BEGIN,
    "ROLLBACK": Category.ROLLBACK,
}


def test_statements_are_classified_by_what_they_touch(programs, tmp_path) -> None:
    async def classify(port: int):
        session = SqlSession(connection=await open_connection("127.0.0.1", port, {"user": "root", "ssl": None}))
        for statement in ("CREATE DATABASE Shop", "USE Shop", "CREATE TABLE t (id INT PRIMARY KEY, n INT)"):
            await session.execute(statement)
        client = SqlSession(
            connection=await open_connection("127.0.0.1", port, {"user": "root", "db": "Shop", "ssl": None})
        )
        await session.execute("USE mysql")
        reader = CounterReader()
        categories = {}
        for statement in STATEMENTS:
            before = await reader.read(session)
            await client.execute(statement)
            after = await reader.read(session)
            changed = (key for key, totals in after.statements.items() if totals != before.statements.get(key))
            (categories[statement],) = (category for each, category in changed if each.database == "shop")
        client.close()
        session.close()
        return categories, [each.client for each in after.sessions]

    with reserve_port() as port, reserve_port() as status_port, run_tidb(programs, tmp_path, port, status_port):
        assert asyncio.run(classify(port)) == (STATEMENTS, [Client("root", "shop")])
