"""Reads lock waits, transactions, running statements and DDL jobs from TiDB's system tables.

The queries are fixed and read-only. They never select a column that can hold a literal or a row value, such as `info`,
`query`, `key` or all of `key_info`. Statement text comes only from TiDB's digests.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Collection, Sequence
from typing import Any

import msgspec

from console.consistency.sql_errors import DENIED_CODES, classify_error
from console.consistency.sql_pool import SqlSession
from console.model.error_codes import describe_code
from console.model.sql_evidence import DdlJob, InspectionTopic, OpenTransaction, RunningStatements, SqlInspection
from console.util.safe_output import clean_line
from console.util.structs import replace

QUERY_TIMEOUT_S = 3.0
MAX_ROWS = 5
MAX_TEXT_LENGTH = 160
MAX_CACHED_DIGESTS = 500
_SELECT = f"SELECT /*+ MAX_EXECUTION_TIME({int(1000 * QUERY_TIMEOUT_S)}) */ /* chaos-console */"
# Some system tables ignore the time limit and a closed connection, so an earlier query of any console may still run.
_EARLIER_QUERIES = f"""{_SELECT} COUNT(*) FROM information_schema.cluster_processlist
WHERE id != CONNECTION_ID() AND time >= {QUERY_TIMEOUT_S:.0f} AND INSTR(info, '{_SELECT}') = 1 LIMIT 1"""
# A transaction ID is a timestamp, with Unix milliseconds above the low 18 bits. Unlike `start_time`, it has no zone.
_TRANSACTIONS = f"""{_SELECT} trx.session_id, trx.user, UNIX_TIMESTAMP() - CAST((trx.id >> 18) DIV 1000 AS SIGNED),
trx.state, IFNULL(waits.waiters, 0), waits.table_name FROM information_schema.cluster_tidb_trx AS trx LEFT JOIN (
SELECT current_holding_trx_id AS id, COUNT(*) AS waiters,
MIN(CONCAT(key_info->>'$.db_name', '.', key_info->>'$.table_name')) AS table_name
FROM information_schema.data_lock_waits GROUP BY 1) AS waits ON waits.id = trx.id
WHERE trx.session_id != CONNECTION_ID() ORDER BY waits.id IS NULL, trx.state = 'LockWaiting', trx.id LIMIT {MAX_ROWS}"""
_STATEMENTS = f"""{_SELECT} digest, user, COUNT(*), MAX(time) FROM information_schema.cluster_processlist
WHERE command != 'Sleep' AND time >= 1 AND id != CONNECTION_ID() GROUP BY 1, 2 ORDER BY 3 DESC LIMIT {MAX_ROWS}"""
_DIGEST_TEXTS = f"{_SELECT} TIDB_DECODE_SQL_DIGESTS(%s, {MAX_TEXT_LENGTH}) LIMIT 1"
_DDL_JOBS = f"""{_SELECT} job_type, CONCAT_WS('.', NULLIF(db_name, ''), NULLIF(table_name, '')), state,
TIMESTAMPDIFF(SECOND, create_time, NOW()) FROM information_schema.ddl_jobs LIMIT {MAX_ROWS}"""
_DIGEST = re.compile(r"[0-9a-f]{64}")
MISSING_GRANT = "the SQL user needs GRANT PROCESS ON *.*"
STILL_RUNNING = "an earlier inspection query is still running in TiDB"


class SessionInspector:
    """Runs the queries, and caches the text of digests, because each lookup can scan every statement summary."""

    def __init__(self) -> None:
        self._text_by_digest: dict[str, str] = {}

    async def inspect(self, session: SqlSession, topics: Collection[InspectionTopic]) -> SqlInspection:
        """Query the topics in turn. After a failure, close the session and return what was read."""
        found = SqlInspection()
        try:
            if any(count for (count,) in await _query(session, _EARLIER_QUERIES)):
                return SqlInspection(problem=STILL_RUNNING)
            # This comes first, because the other queries need the stores.
            if InspectionTopic.STATEMENTS in topics:
                found = replace(found, statements=await self._list_statements(session))
            if InspectionTopic.LOCKS in topics:
                found = replace(found, transactions=tuple(map(_read_transaction, await _query(session, _TRANSACTIONS))))
            if InspectionTopic.DDL in topics:
                found = replace(found, ddl_jobs=tuple(map(_read_ddl_job, await _query(session, _DDL_JOBS))))
        except Exception as error:  # noqa: BLE001 - the driver can raise any exception on malformed input
            session.close()
            code = classify_error(error)  # The message could quote a value.
            problem = MISSING_GRANT if code in DENIED_CODES else f"query failed ({describe_code(code)})"
            return replace(found, problem=problem)
        return found

    async def _list_statements(self, session: SqlSession) -> tuple[RunningStatements, ...]:
        rows = await _query(session, _STATEMENTS)
        await self._look_up_digests(session, {str(digest) for digest, *_ in rows})
        return tuple(
            RunningStatements(self._text_by_digest.get(digest, ""), _text(user), _count(count), _count(age_s))
            for digest, user, count, age_s in rows
        )

    async def _look_up_digests(self, session: SqlSession, digests: set[str]) -> None:
        if len(self._text_by_digest) > MAX_CACHED_DIGESTS:
            self._text_by_digest.clear()
        missing = sorted(filter(_DIGEST.fullmatch, digests - self._text_by_digest.keys()))
        if not missing:
            return
        for (encoded,) in await _query(session, _DIGEST_TEXTS, msgspec.json.encode(missing).decode()):
            texts = msgspec.json.decode(encoded or "[]", type=list[str | None])
            for digest, text in zip(missing, texts, strict=False):
                if text:  # A statement has no text until it has finished once.
                    self._text_by_digest[digest] = _text(text)


async def _query(session: SqlSession, statement: str, *values: str) -> Sequence[Sequence[Any]]:
    async with asyncio.timeout(QUERY_TIMEOUT_S + 1):
        return (await session.execute(statement, *values))[:MAX_ROWS]


def _read_transaction(row: Sequence[Any]) -> OpenTransaction:
    session, user, age_s, state, waiters, table = row
    return OpenTransaction(str(int(session)), _text(user), _count(age_s), _text(state), _count(waiters), _text(table))


def _read_ddl_job(row: Sequence[Any]) -> DdlJob:
    job_type, target, state, age_s = row
    return DdlJob(_text(job_type), _text(target), _text(state), _count(age_s))


def _text(value: object) -> str:
    return clean_line(value or "", MAX_TEXT_LENGTH)


def _count(value: Any) -> int:
    return max(0, int(value or 0))
