"""Reads lock waits, transactions, running statements and DDL jobs from TiDB's system tables.

The queries are fixed and read-only. They never select a column that can hold a literal or a row value, such as `info`,
`query`, `key` or all of `key_info`. Statement text comes only from TiDB's digests.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

from console.consistency.sql_errors import DENIED_CODES, classify_error
from console.consistency.sql_pool import SqlSession
from console.model.error_codes import describe_code
from console.model.sql_evidence import DdlJob, OpenTransaction, RunningStatements, SqlInspection
from console.util.safe_output import clean_line
from console.util.structs import replace

QUERY_TIMEOUT_S = 3.0
MAX_ROWS = 5
MAX_TEXT_LENGTH = 160
_SELECT = f"SELECT /*+ MAX_EXECUTION_TIME({int(1000 * QUERY_TIMEOUT_S)}) */"
_TRANSACTIONS = f"""{_SELECT} trx.session_id, trx.user, TIMESTAMPDIFF(SECOND, trx.start_time, NOW()), trx.state,
IFNULL(waits.waiters, 0), waits.table_name FROM information_schema.cluster_tidb_trx AS trx LEFT JOIN (
SELECT current_holding_trx_id AS id, COUNT(*) AS waiters,
MIN(CONCAT(key_info->>'$.db_name', '.', key_info->>'$.table_name')) AS table_name
FROM information_schema.data_lock_waits GROUP BY 1) AS waits ON waits.id = trx.id
WHERE trx.session_id != CONNECTION_ID() ORDER BY waits.id IS NULL, trx.state = 'LockWaiting', trx.id LIMIT {MAX_ROWS}"""
_STATEMENTS = f"""{_SELECT} JSON_UNQUOTE(JSON_EXTRACT(TIDB_DECODE_SQL_DIGESTS(JSON_ARRAY(digest), {MAX_TEXT_LENGTH}),
'$[0]')), user, running, age FROM (SELECT digest, user, COUNT(*) AS running, MAX(time) AS age
FROM information_schema.cluster_processlist WHERE command != 'Sleep' AND time >= 1 AND id != CONNECTION_ID()
GROUP BY 1, 2 ORDER BY 3 DESC LIMIT {MAX_ROWS}) AS statements ORDER BY 3 DESC"""
_DDL_JOBS = f"""{_SELECT} job_type, CONCAT_WS('.', NULLIF(db_name, ''), NULLIF(table_name, '')), state,
TIMESTAMPDIFF(SECOND, create_time, NOW()) FROM information_schema.ddl_jobs LIMIT {MAX_ROWS}"""
MISSING_GRANT = "the SQL user needs GRANT PROCESS ON *.*"


async def inspect_sessions(session: SqlSession) -> SqlInspection:
    """Run the queries one at a time. After a failure, return what was read, and the caller must close the session."""
    found = SqlInspection()
    try:
        found = replace(found, transactions=tuple(map(_read_transaction, await _query(session, _TRANSACTIONS))))
        found = replace(found, statements=tuple(map(_read_statements, await _query(session, _STATEMENTS))))
        return replace(found, ddl_jobs=tuple(map(_read_ddl_job, await _query(session, _DDL_JOBS))))
    except Exception as error:  # noqa: BLE001 - the driver can raise any exception on malformed input
        code = classify_error(error)  # The message could quote a value.
        return replace(
            found, problem=MISSING_GRANT if code in DENIED_CODES else f"query failed ({describe_code(code)})"
        )


async def _query(session: SqlSession, statement: str) -> Sequence[Sequence[Any]]:
    async with asyncio.timeout(QUERY_TIMEOUT_S + 1):
        return (await session.execute(statement))[:MAX_ROWS]


def _read_transaction(row: Sequence[Any]) -> OpenTransaction:
    session, user, age_s, state, waiters, table = row
    return OpenTransaction(str(int(session)), _text(user), _count(age_s), _text(state), _count(waiters), _text(table))


def _read_statements(row: Sequence[Any]) -> RunningStatements:
    text, user, count, age_s = row
    return RunningStatements("" if text == "null" else _text(text), _text(user), _count(count), _count(age_s))


def _read_ddl_job(row: Sequence[Any]) -> DdlJob:
    job_type, target, state, age_s = row
    return DdlJob(_text(job_type), _text(target), _text(state), _count(age_s))


def _text(value: object) -> str:
    return clean_line(value or "", MAX_TEXT_LENGTH)


def _count(value: Any) -> int:
    return max(0, int(value or 0))
