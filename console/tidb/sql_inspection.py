"""Reads lock waits, transactions, running statements and DDL jobs from TiDB's system tables.

The queries are fixed and read-only. They never select a column that can hold a literal or a row value, such as `info`,
`query`, `key` or all of `key_info`. Statement text comes only from TiDB's digests.
"""

import asyncio
import re
from collections.abc import Collection, Sequence
from typing import Any

from console.model.sql.error_codes import describe_code
from console.model.sql.sql_evidence import (
    DdlJob,
    InspectionTopic,
    OpenTransaction,
    RunningStatements,
    SqlInspection,
    StatementHistory,
    StatementPlan,
)
from console.util.safe_output import clean_line
from console.util.structs import replace

from .sql_errors import DENIED_CODES, classify_error
from .sql_pool import SqlSession

QUERY_TIMEOUT_S = 3.0
MAX_ROWS = 10  # Background jobs must not crowd out the app's statements.
MAX_TEXT_LENGTH = 160
MAX_PLANNED_STATEMENTS = 4  # the most frequent ones, whose plans are read
RATE_INTERVAL_S = 1.0
MIN_SUMMARY_WINDOW_S = 120  # TiDB starts a new window every 30 minutes, which may show only the incident.
SELECT = f"SELECT /*+ MAX_EXECUTION_TIME({int(1000 * QUERY_TIMEOUT_S)}) */ /* chaos-console */"
# Some system tables ignore the time limit and a closed connection, so an earlier query of any console may still run.
_EARLIER_QUERIES = f"""{SELECT} COUNT(*) FROM information_schema.cluster_processlist
WHERE id != CONNECTION_ID() AND time >= {QUERY_TIMEOUT_S:.0f} AND INSTR(info, '{SELECT}') = 1 LIMIT 1"""
# A transaction ID is a timestamp, with Unix milliseconds above the low 18 bits. Unlike `start_time`, it has no zone.
_TRANSACTIONS = f"""{SELECT} trx.session_id, trx.user, UNIX_TIMESTAMP() - CAST((trx.id >> 18) DIV 1000 AS SIGNED),
trx.state, IFNULL(waits.waiters, 0), waits.table_name FROM information_schema.cluster_tidb_trx AS trx LEFT JOIN (
SELECT current_holding_trx_id AS id, COUNT(*) AS waiters,
MIN(CONCAT(key_info->>'$.db_name', '.', key_info->>'$.table_name')) AS table_name
FROM information_schema.data_lock_waits GROUP BY 1) AS waits ON waits.id = trx.id
WHERE trx.session_id != CONNECTION_ID() ORDER BY waits.id IS NULL, trx.state = 'LockWaiting', trx.id LIMIT {MAX_ROWS}"""
_STATEMENTS = f"""{SELECT} digest, user, COUNT(*), MAX(time) FROM information_schema.cluster_processlist
WHERE command != 'Sleep' AND id != CONNECTION_ID() GROUP BY 1, 2 ORDER BY 3 DESC, 4 DESC LIMIT {MAX_ROWS}"""
# These times are compared only with each other, because `NOW()` can be in another zone.
_HISTORY = f"""{SELECT} digest, MIN(text), TIMESTAMPDIFF(SECOND, MIN(opened), MAX(last_run)),
TIMESTAMPDIFF(SECOND, MIN(first_run), MAX(last_run)), TIMESTAMPDIFF(SECOND, MAX(first_run), MAX(last_run)),
SUM(executions), SUM(latency) / 1e9 FROM (SELECT digest, MIN(LEFT(digest_text, {MAX_TEXT_LENGTH})) AS text,
MIN(summary_begin_time) AS opened, MIN(first_seen) AS first_run, MAX(last_seen) AS last_run,
SUM(exec_count) AS executions, SUM(sum_latency) AS latency FROM information_schema.cluster_statements_summary
WHERE digest IN ({", ".join(["%s"] * MAX_ROWS)}) GROUP BY digest, plan_digest) AS plans GROUP BY 1 LIMIT {MAX_ROWS}"""
# With persistent summaries, every TiDB server reads days of log files unless the query bounds this column.
_LONG_HISTORY = _HISTORY.replace(
    "cluster_statements_summary\nWHERE",
    "cluster_statements_summary_history\nWHERE summary_end_time >= NOW() - INTERVAL 1 HOUR AND",
)
_PLANS = f"""{SELECT} digest, TIMESTAMPDIFF(SECOND, '2000-01-01', MIN(first_seen)) AS first_run,
TIMESTAMPDIFF(SECOND, '2000-01-01', MAX(last_seen)), SUM(exec_count), SUM(sum_latency) / 1e9, MAX(avg_total_keys),
MAX(max_mem), MIN(index_names) FROM information_schema.cluster_statements_summary_history
WHERE summary_end_time >= NOW() - INTERVAL 1 HOUR AND digest IN ({", ".join(["%s"] * MAX_PLANNED_STATEMENTS)})
GROUP BY digest, plan_digest ORDER BY first_run DESC LIMIT {MAX_ROWS}"""
_DDL_JOBS = f"""{SELECT} job_type, CONCAT_WS('.', NULLIF(db_name, ''), NULLIF(table_name, '')), state,
TIMESTAMPDIFF(SECOND, create_time, NOW()) FROM information_schema.ddl_jobs LIMIT {MAX_ROWS}"""
_DIGEST = re.compile(r"[0-9a-f]{64}")
MISSING_GRANT = "the SQL user needs GRANT PROCESS ON *.*"
STILL_RUNNING = "an earlier inspection query is still running in TiDB"


async def inspect_sessions(session: SqlSession, topics: Collection[InspectionTopic]) -> SqlInspection:
    """Query the topics in turn. After a failure, close the session and return what was read."""
    found = SqlInspection(topics=tuple(sorted(topics)))
    try:
        if any(count for (count,) in await _query(session, _EARLIER_QUERIES)):
            return SqlInspection(problem=STILL_RUNNING)
        # This comes first, because the other queries need the stores.
        running = await _list_statements(session) if InspectionTopic.STATEMENTS in topics else []
        found = replace(found, statements=tuple(each for _, each in running))
        if InspectionTopic.LOCKS in topics:
            found = replace(found, transactions=tuple(map(_read_transaction, await _query(session, _TRANSACTIONS))))
        if InspectionTopic.DDL in topics:
            found = replace(found, ddl_jobs=tuple(map(_read_ddl_job, await _query(session, _DDL_JOBS))))
        plans = await _read_plans(session, list(dict.fromkeys(digest for digest, each in running if each.history)))
        found = replace(found, statements=tuple(replace(each, plans=plans.get(digest, ())) for digest, each in running))
    except Exception as error:  # noqa: BLE001 - the driver can raise any exception on malformed input
        session.close()
        code = classify_error(error)  # The message could quote a value.
        problem = MISSING_GRANT if code in DENIED_CODES else f"query failed ({describe_code(code)})"
        return replace(found, problem=problem)
    return found


async def _list_statements(session: SqlSession) -> list[tuple[str, RunningStatements]]:
    """Return the running statements with their digests. Two reads of the summary show how often they now finish."""
    running = await _query(session, _STATEMENTS)
    digests = [digest for digest, *_ in running if _DIGEST.fullmatch(str(digest))]
    clock = asyncio.get_running_loop().time
    query = _HISTORY
    before = await _read_histories(session, query, digests)
    if all(history.window_s < MIN_SUMMARY_WINDOW_S for _, history in before.values()):
        longer = await _read_histories(session, _LONG_HISTORY, digests)
        if longer:  # The time bound can exclude every row if a server reports its times in another zone.
            query = _LONG_HISTORY
            before = longer
    began = clock()
    await asyncio.sleep(RATE_INTERVAL_S if before else 0)
    after = await _read_histories(session, query, list(before))

    statements = []
    for digest, user, count, age_s in running:
        text, history = after.get(digest, ("", None))  # A statement has no summary until it has finished once.
        if history is not None and (finished := history.executions - before[digest][1].executions) >= 0:
            history = replace(history, current_per_s=round(finished / (clock() - began), 2))
        statements.append((digest, RunningStatements(text, _text(user), _count(count), _count(age_s), history)))
    return statements


async def _read_histories(
    session: SqlSession, query: str, digests: list[str]
) -> dict[str, tuple[str, StatementHistory]]:
    rows = await _query(session, query, *(digests * MAX_ROWS)[:MAX_ROWS]) if digests else ()
    histories = {}
    for digest, text, window_s, seen_s, plan_s, executions, seconds in rows:
        history = StatementHistory(_count(window_s), _count(seen_s), _count(plan_s), _count(executions), float(seconds))
        histories[digest] = (_text(text), history)
    return histories


async def _read_plans(session: SqlSession, digests: list[str]) -> dict[str, tuple[StatementPlan, ...]]:
    values = (digests * MAX_PLANNED_STATEMENTS)[:MAX_PLANNED_STATEMENTS]
    rows = await _query(session, _PLANS, *values) if digests else ()
    now = max((_count(row[2]) for row in rows), default=0)
    plans = dict[str, tuple[StatementPlan, ...]]()
    for digest, first_run, last_run, executions, seconds, keys, memory, indexes in rows:
        ages_s = (_count(now - first_run), _count(now - last_run))
        mean_s = round(float(seconds) / max(1, _count(executions)), 4)
        plan = StatementPlan(*ages_s, _count(executions), mean_s, _count(keys), _count(memory), _text(indexes))
        plans[digest] = (*plans.get(digest, ()), plan)
    return plans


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
