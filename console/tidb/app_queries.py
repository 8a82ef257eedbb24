"""Reads one TiDB server's counters by SQL user and database.

The tables are the server's own, not the `cluster_` ones, so a poll needs neither PD nor another TiDB server. One
statement reads them all, because a proxy may send each statement to a different server. No statement text is selected.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from console.model.consistency import DATABASE_PREFIX
from console.model.sql.app_traffic import MAX_NAME_LENGTH
from console.util.safe_output import clean_line

from .sql_inspection import QUERY_TIMEOUT_S, SELECT
from .sql_pool import SqlSession
from .sql_probe import OWN_ALIAS

MAX_ROWS = 5000
MAX_DIGESTS = 32
STANDING_ERROR_S = 3600
RECENT_ERROR_S = 10
ZONE_STEP_S = 900  # `NOW()` can be in another time zone, and all zones differ by a multiple of this.


class Category(StrEnum):
    """What a statement is for."""

    WORK = "work"  # it reads or changes an app's table
    COMMIT = "commit"
    CONTROL = "control"  # BEGIN and ROLLBACK
    MONITORING = "monitoring"  # SHOW, system tables, and a console's probes
    CHECK = "check"  # the built-in workload or consistency check of any console
    SETUP = "setup"  # anything else, like SET, DDL or a pool's SELECT 1
    POLL = "poll"  # `_COUNTERS`, from any console
    EVICTED = "evicted"  # the total of the statements that no longer fit into the summary


# TiDB omits the table names of a batch point get, such as `WHERE id IN (1, 2)`, and gives a UNION the type `other`.
_TRAITS = f"""stmt_type, table_names, digest_text LIKE '%% from %%' AS has_from,
digest_text LIKE 'select ? as `{OWN_ALIAS}%%' AS is_probe"""
_CATEGORY = f"""CASE WHEN IFNULL(stmt_type, '') = '' THEN '{Category.EVICTED}'
WHEN stmt_type = 'Commit' THEN '{Category.COMMIT}' WHEN stmt_type IN ('Begin', 'Rollback') THEN '{Category.CONTROL}'
WHEN INSTR(table_names, '.client_errors_summary_by_user') THEN '{Category.POLL}'
WHEN INSTR(table_names, '{DATABASE_PREFIX}') THEN '{Category.CHECK}' WHEN stmt_type = 'Show' OR is_probe
OR SUBSTRING_INDEX(table_names, '.', 1) IN ('information_schema', 'performance_schema', 'metrics_schema', 'mysql')
THEN '{Category.MONITORING}' WHEN stmt_type IN ('Insert', 'Replace', 'Update', 'Delete', 'LoadData')
OR stmt_type IN ('Select', 'other') AND has_from THEN '{Category.WORK}' ELSE '{Category.SETUP}' END"""
# Grouping first means that `_CATEGORY` is evaluated for a few rows, instead of thousands.
_GROUPS = f"""SELECT sample_user, schema_name, {_TRAITS}, SUM(exec_count) AS executions, SUM(sum_errors) AS failures,
SUM(sum_latency) AS latency, MAX(last_seen) AS last_run, MAX(summary_begin_time) AS opened
FROM information_schema.statements_summary GROUP BY 1, 2, 3, 4, 5, 6"""  # noqa: S608
# TiDB truncates a UNION's column to the longest length that it can infer, so the port is cast to that of a name.
_COUNTERS = f"""{SELECT} 'server', @@hostname, CAST(@@port AS CHAR({MAX_NAME_LENGTH})), '',
@@global.tidb_enable_stmt_summary, 0, 0, 0, 0
UNION ALL SELECT 'statements', sample_user, IFNULL(schema_name, SUBSTRING_INDEX(table_names, '.', 1)), {_CATEGORY},
SUM(executions), SUM(failures), SUM(latency), MAX(last_run) + 0, MAX(opened) + 0 FROM ({_GROUPS}) AS g GROUP BY 2, 3, 4
UNION ALL SELECT 'errors', user, '', CONCAT(error_number), error_count, TIMESTAMPDIFF(SECOND, first_seen, last_seen),
TIMESTAMPDIFF(SECOND, last_seen, NOW()), 0, 0 FROM information_schema.client_errors_summary_by_user
WHERE error_count > 0 AND user != ''
UNION ALL SELECT 'sessions', user, db, IF(command != 'Sleep' AND time > 0, digest, ''), COUNT(*), MAX(time), 0, 0, 0
FROM information_schema.processlist WHERE id != CONNECTION_ID() GROUP BY 2, 3, 4 LIMIT {MAX_ROWS}"""  # noqa: S608
# With persistent summaries, TiDB reads days of log files unless the query bounds `summary_end_time`.
_LATENCIES = f"""{SELECT} digest, SUM(exec_count), SUM(sum_latency) / 1e9
FROM (SELECT digest, {_TRAITS}, exec_count, sum_latency FROM information_schema.statements_summary_history
WHERE summary_end_time >= NOW() - INTERVAL 1 HOUR AND digest IN ({", ".join(["%s"] * MAX_DIGESTS)})) AS s
WHERE {_CATEGORY} IN ('{Category.WORK}', '{Category.COMMIT}', '{Category.CONTROL}')
GROUP BY 1 LIMIT {MAX_DIGESTS}"""  # noqa: S608


class Client(NamedTuple):
    user: str
    database: str  # the session's, or else that of the statement's first table


class Totals(NamedTuple):
    """The statements of one client and category since the summary's window opened."""

    executions: int = 0
    errors: int = 0
    seconds: float = 0.0
    last_seen: int = 0  # only for comparison with the same server's


class Sessions(NamedTuple):
    """The sessions of one client that have run the same statement for a second or more. Without a digest, the rest."""

    client: Client
    digest: str
    size: int
    age_s: int  # of the oldest statement


@dataclass
class ServerCounters:
    """One poll of one TiDB server."""

    server: str = ""  # identifies the process behind a proxy
    is_summary_enabled: bool = False
    is_truncated: bool = False
    window: int = 0  # changes when the summary rolls over, which resets `statements`
    statements: dict[tuple[Client, Category], Totals] = field(default_factory=dict)
    errors: Counter[tuple[str, str]] = field(default_factory=Counter)  # by user and code, since the server started
    standing_errors: set[tuple[str, str]] = field(default_factory=set)  # those that have recurred for over an hour
    recent_errors: set[tuple[str, str]] = field(default_factory=set)  # can include a few older ones
    sessions: list[Sessions] = field(default_factory=list)


async def read_counters(session: SqlSession) -> ServerCounters:
    """Poll a server. Raises the driver's errors, and TimeoutError."""
    async with asyncio.timeout(QUERY_TIMEOUT_S):
        rows = await session.execute(_COUNTERS)
    counters = ServerCounters(is_truncated=len(rows) >= MAX_ROWS)
    for table, user, database, key, count, second, third, last_seen, window in rows[:MAX_ROWS]:
        client = Client(_read_name(user), _read_name(database))
        if table == "statements":
            totals = Totals(int(count), int(second), float(third) / 1e9, int(last_seen))
            counters.statements[client, Category(key)] = totals
            counters.window = max(counters.window, int(window))
        elif table == "errors":
            counters.errors[client.user, str(key)] += int(count)
            if second > STANDING_ERROR_S:
                counters.standing_errors.add((client.user, str(key)))
            if int(third) % ZONE_STEP_S < RECENT_ERROR_S:
                counters.recent_errors.add((client.user, str(key)))
        elif table == "sessions":
            counters.sessions.append(Sessions(client, str(key or ""), int(count), int(second)))
        else:
            counters.server = f"{user}:{database}"
            counters.is_summary_enabled = bool(int(count))
    return counters


async def read_latencies(session: SqlSession, digests: Sequence[str]) -> dict[str, Totals]:
    """Return the last hour's totals of those statements that are an app's work. Raises like `read_counters`."""
    async with asyncio.timeout(QUERY_TIMEOUT_S):
        rows = await session.execute(_LATENCIES, *(list(digests) * MAX_DIGESTS)[:MAX_DIGESTS])
    return {str(digest): Totals(int(count), seconds=float(seconds)) for digest, count, seconds in rows[:MAX_DIGESTS]}


def _read_name(value: object) -> str:
    return clean_line(value, MAX_NAME_LENGTH) if value else ""
