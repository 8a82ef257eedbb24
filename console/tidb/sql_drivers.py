"""Identifies the SQL drivers of a TiDB server's clients, from their connection attributes and session statements."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection
from enum import Enum

from .sql_activity import SqlDriver
from .sql_pool import SqlSession
from .sql_probe import OWN_ALIAS

MAX_ROWS = 100
# An app that connects for each request is absent from most samples of the open connections.
MIN_CONNECTS_FOR_SAMPLING = 10
SAMPLES = 500
SAMPLE_PERIOD_S = 0.002  # A per-request connection can last as little as 3ms.
MAX_SAMPLING_S = 4.0  # for a slow link

_CLIENTS = f"""SELECT DISTINCT MAX(IF(attr_name = '_client_name', attr_value, '')) AS {OWN_ALIAS},
MAX(attr_name = 'program_name') FROM performance_schema.session_connect_attrs GROUP BY processlist_id LIMIT %s"""
_SETUP_STATEMENTS = f"""SELECT LOWER(schema_name) AS {OWN_ALIAS}, LEFT(digest_text, 256), SUM(exec_count)
FROM information_schema.cluster_statements_summary_history
WHERE FIND_IN_SET(LOWER(schema_name), %s) AND table_names IS NULL
AND (stmt_type = 'Use' OR digest_text REGEXP 'sql_auto_is_null|lower_case_table_names') GROUP BY 1, 2 LIMIT %s"""

_OWN_CLIENT_NAME = "aiomysql"
_C_LIBRARIES = ("libmariadb", "libmysql")  # shared by mysqlclient, Ruby's mysql2, the mysql CLI and many others
_DRIVER_BY_CLIENT_NAME = {
    "Go-MySQL-Driver": SqlDriver.GO,
    "MySQL Connector/J": SqlDriver.CONNECTOR_J,
    "pymysql": SqlDriver.PYMYSQL,
    "Node-MySQL-2": SqlDriver.NODE,
    "mysqlnd": SqlDriver.PHP,
}


class _Framework(Enum):
    """A framework, with part of a statement that it runs after connecting, as TiDB normalizes it."""

    DJANGO = "@@sql_auto_is_null , @@lower_case_table_names , `convert_tz`"
    ACTIVE_RECORD = "@@session.sql_auto_is_null = ? , @@session.wait_timeout = ?"
    SQLALCHEMY = "select @@lower_case_table_names"


async def list_drivers(
    session: SqlSession, schemas: Collection[str], sleep: Callable[[float], Awaitable[object]]
) -> set[SqlDriver]:
    """Return the drivers connected to this server, including UNKNOWN if any client is unrecognized or ambiguous.

    Call this while the app serves requests. If it connects often, this samples connections for a few seconds.

    Args:
        schemas: The app's schemas, in lowercase. Statements in other schemas are not used as evidence.
    """
    statements = await _count_setup_statements(session, schemas)
    frameworks = {each for each in _Framework if any(each.value in text for text in statements)}
    connects = sum(count for text, count in statements.items() if text.startswith("use "))

    clients = await _list_clients(session)
    if connects >= MIN_CONNECTS_FOR_SAMPLING:
        clock = asyncio.get_running_loop().time
        deadline = clock() + MAX_SAMPLING_S
        for _ in range(SAMPLES):
            if clock() > deadline:
                break
            await sleep(SAMPLE_PERIOD_S)
            clients |= await _list_clients(session)
    return {_identify_driver(name, frameworks, has_program_name=is_named) for name, is_named in clients}


async def _count_setup_statements(session: SqlSession, schemas: Collection[str]) -> Counter[str]:
    """Count the statements that clients ran after connecting. TiDB records a `use` for each connection to a schema."""
    counts = Counter[str]()
    if schemas:
        for _, text, count in await session.execute(_SETUP_STATEMENTS, ",".join(schemas), MAX_ROWS):
            counts[str(text)] += int(count)
    return counts


async def _list_clients(session: SqlSession) -> set[tuple[str, bool]]:
    """Return the `_client_name` of each open connection, and whether it has a `program_name`."""
    rows = await session.execute(_CLIENTS, MAX_ROWS)
    return {(str(name), bool(is_named)) for name, is_named in rows if name and name != _OWN_CLIENT_NAME}


def _identify_driver(client_name: str, frameworks: Collection[_Framework], *, has_program_name: bool) -> SqlDriver:
    is_c_library = client_name in _C_LIBRARIES
    if is_c_library and has_program_name:  # Ruby's mysql2 sends this attribute, and mysqlclient does not.
        return SqlDriver.RUBY if _Framework.ACTIVE_RECORD in frameworks else SqlDriver.UNKNOWN
    if _Framework.DJANGO in frameworks and (is_c_library or client_name == "pymysql"):  # Django can use either.
        return SqlDriver.UNKNOWN if _Framework.SQLALCHEMY in frameworks else SqlDriver.DJANGO
    return _DRIVER_BY_CLIENT_NAME.get(client_name, SqlDriver.UNKNOWN)
