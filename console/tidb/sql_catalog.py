"""Queries TiDB's system tables for the app's statements per server, and its tables."""

import re
from collections import Counter
from collections.abc import Iterable

from console.tidb.sql_activity import SqlTable, StatementGroup

from .sql_pool import SqlSession
from .sql_probe import OWN_ALIAS

MAX_ROWS = 5000
MAX_TABLES = 20
MAX_PARTITIONS = 20
_MEMORY_SCHEMAS = ("information_schema.", "performance_schema.", "metrics_schema.")
# The summary restarts every 30 minutes. Its history includes the current window, and keeps the previous one.
_STATEMENTS = """SELECT instance, summary_begin_time, digest, IFNULL(table_names, ''), IFNULL(schema_name, ''),
IF(table_names IS NULL AND plan LIKE '%%Batch_Point_Get%%', LEFT(digest_text, 4096), ''), SUM(exec_count)
FROM information_schema.cluster_statements_summary_history
WHERE summary_end_time > NOW() - INTERVAL 10 MINUTE AND digest_text NOT LIKE %s
AND (table_names IS NOT NULL OR stmt_type IN ('Select', 'Show', 'Update', 'Delete'))
GROUP BY 1, 2, 3, 4, 5, 6 ORDER BY 7 DESC LIMIT %s"""
_IDENTIFIER = r"`[^`]+`|\w+"  # TiDB does not quote an identifier that was written as an unquoted keyword.
_SINGLE_TABLE = re.compile(rf"(?:^update| from) (?:(?P<schema>{_IDENTIFIER}) \. )?(?P<table>{_IDENTIFIER})")
_TABLE = """SELECT table_schema, table_name, tidb_table_id FROM information_schema.tables
WHERE LOWER(table_schema) = %s AND LOWER(table_name) = %s AND table_type = 'BASE TABLE' LIMIT 1"""
_PARTITIONS = """SELECT tidb_partition_id FROM information_schema.partitions
WHERE table_schema = %s AND table_name = %s AND tidb_partition_id IS NOT NULL LIMIT %s"""


async def count_statements(session: SqlSession) -> Counter[StatementGroup]:
    """Count the statements run by clients other than the console, excluding transaction control and `SET`."""
    counts = Counter[StatementGroup]()
    rows = await session.execute(_STATEMENTS, f"%{OWN_ALIAS}%", MAX_ROWS)
    for server, window, digest, names, schema, batch_get, count in rows:
        table_names = str(names) or _parse_table_name(str(batch_get), str(schema))
        tables = [name for name in table_names.split(",") if name]
        stored_tables = tuple(name for name in tables if not name.startswith(_MEMORY_SCHEMAS))
        counts[StatementGroup(str(server), str(window), str(digest), stored_tables)] += int(count)
    return counts


def _parse_table_name(digest_text: str, default_schema: str) -> str:
    """Return the `schema.table` of a single-table statement, or an empty string.

    TiDB omits the table name from the summary of a batch point get, such as `WHERE id IN (1, 2)`.
    """
    match = _SINGLE_TABLE.search(digest_text)
    if match is None:
        return ""
    schema = match["schema"] or default_schema
    table = match["table"]
    return f"{schema}.{table}".replace("`", "").lower()


async def find_tables(session: SqlSession, names: Iterable[str]) -> list[SqlTable]:
    """Look up tables by lowercase `schema.table` name, preserving order. Views and dropped tables are skipped."""
    tables = []
    for name in list(names)[:MAX_TABLES]:
        schema, _, table = name.partition(".")
        for exact_schema, exact_table, table_id in await session.execute(_TABLE, schema, table):
            partitions = await session.execute(_PARTITIONS, exact_schema, exact_table, MAX_PARTITIONS)
            ids = (int(table_id), *(int(row[0]) for row in partitions))
            tables.append(SqlTable(name, f"{_quote(exact_schema)}.{_quote(exact_table)}", ids))
    return tables


def _quote(identifier: str) -> str:
    return "`" + identifier.replace("`", "``") + "`"
