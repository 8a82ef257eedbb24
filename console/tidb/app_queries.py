"""Reads one TiDB server's counters by SQL user and database.

The tables are the server's own, not the `cluster_` ones, so a poll needs neither PD nor another TiDB server. One
statement reads them all, because a proxy may send each statement to a different server. No statement text is selected.
"""

import asyncio
import hashlib
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, NamedTuple

from console.model.consistency import DATABASE_PREFIX
from console.model.sql.app_traffic import MAX_NAME_LENGTH, SLOW_POLL_S
from console.util.safe_output import clean_line

from .sql_inspection import QUERY_TIMEOUT_S, SELECT
from .sql_pool import SqlSession
from .sql_probe import OWN_ALIAS

MAX_ROWS = 5000
MAX_DIGESTS = 32
OUTLIER_SHARE = 0.25  # of a statement's executions, which earlier outages may have delayed
SYSTEM_DATABASES = ("information_schema", "performance_schema", "metrics_schema", "mysql")


class Category(StrEnum):
    """What a statement is for."""

    WORK = "work"  # it reads or changes an app's table
    BEGIN = "begin"
    COMMIT = "commit"
    ROLLBACK = "rollback"
    MONITORING = "monitoring"  # SHOW, system tables, and a console's probes
    CHECK = "check"  # the built-in workload or consistency check of any console
    SETUP = "setup"  # anything else, like SET, DDL or a pool's SELECT 1
    POLL = "poll"  # `_COUNTERS`, from any console
    EVICTED = "evicted"  # the total of the statements that no longer fit into the summary


REQUEST_CATEGORIES = (Category.WORK, Category.BEGIN, Category.COMMIT, Category.ROLLBACK)


def _to_seconds(timestamp: str) -> str:
    return f"TIMESTAMPDIFF(SECOND, '2000-01-01', {timestamp})"


# TiDB records no tables for a batch point get, such as `WHERE id IN (1, 2)`, so only its plan tells it from `SELECT 1`.
# Decoding every plan would make a poll 13 times as costly, so such a SELECT has its digest in place of a category.
_IS_BATCH_GET = "INSTR(plan, 'Batch_Point_Get')"
_TRAITS = f"""stmt_type, table_names, IF(table_names IS NULL, digest, '') AS bare_digest,
digest_text LIKE 'select ? as `{OWN_ALIAS}%%' AS is_probe"""
_TABLE_DATABASE = "SUBSTRING_INDEX(table_names, '.', 1)"
_ROLLBACK_DIGEST = hashlib.sha256(b"rollback").hexdigest()  # ROLLBACK TO SAVEPOINT has the same statement type.
# A UNION has the type `other`.
_CATEGORY = f"""CASE WHEN IFNULL(stmt_type, '') = '' THEN '{Category.EVICTED}'
WHEN stmt_type = 'Begin' THEN '{Category.BEGIN}' WHEN stmt_type = 'Commit' THEN '{Category.COMMIT}'
WHEN bare_digest = '{_ROLLBACK_DIGEST}' THEN '{Category.ROLLBACK}'
WHEN INSTR(table_names, '.client_errors_summary_by_user') THEN '{Category.POLL}'
WHEN INSTR(table_names, '{DATABASE_PREFIX}') THEN '{Category.CHECK}'
WHEN stmt_type = 'Show' OR is_probe OR {_TABLE_DATABASE} IN {SYSTEM_DATABASES} THEN '{Category.MONITORING}'
WHEN stmt_type IN ('Insert', 'Replace', 'Update', 'Delete', 'LoadData')
OR stmt_type IN ('Select', 'other') AND table_names IS NOT NULL THEN '{Category.WORK}'
WHEN stmt_type = 'Select' THEN bare_digest ELSE '{Category.SETUP}' END"""
# Grouping first means that `_CATEGORY` is evaluated for a few rows, instead of thousands.
_GROUPS = f"""SELECT sample_user, schema_name, {_TRAITS}, SUM(exec_count) AS executions, SUM(sum_errors) AS failures,
SUM(sum_latency) AS latency, MIN(first_seen) AS first_run, MAX(last_seen) AS last_run, MAX(summary_begin_time) AS opened
FROM information_schema.statements_summary GROUP BY 1, 2, 3, 4, 5, 6"""  # noqa: S608
# TiDB truncates a UNION's column to the longest length that it can infer, so the port is cast to that of a name.
# Database names are not case-sensitive, and the summary has them in lowercase.
_COUNTERS = f"""{SELECT} 'server', @@hostname, CAST(@@port AS CHAR({MAX_NAME_LENGTH})), CONCAT(CONNECTION_ID()),
@@global.tidb_enable_stmt_summary, 0, 0, 0, 0, 0
UNION ALL SELECT 'statements', sample_user, IFNULL(schema_name, {_TABLE_DATABASE}), {_CATEGORY},
SUM(executions), SUM(failures), SUM(latency), {_to_seconds("MIN(first_run)")}, {_to_seconds("MAX(last_run)")},
{_to_seconds("MAX(opened)")} FROM ({_GROUPS}) AS g GROUP BY 2, 3, 4
UNION ALL SELECT 'errors', user, '', CONCAT(error_number), error_count, TIMESTAMPDIFF(SECOND, first_seen, last_seen),
TIMESTAMPDIFF(SECOND, last_seen, NOW()), 0, 0, 0 FROM information_schema.client_errors_summary_by_user
WHERE error_count > 0 AND user != ''
UNION ALL SELECT 'sessions', user, LOWER(db), IF(command != 'Sleep' AND time > 0, digest, ''), COUNT(*), MAX(time),
SUM(INSTR(state, 'in transaction') AND time <= {SLOW_POLL_S}), 0, 0, 0
FROM information_schema.processlist WHERE id != CONNECTION_ID() GROUP BY 2, 3, 4 LIMIT {MAX_ROWS}"""  # noqa: S608
_DIGESTS = "DIGESTS"  # replaced with one placeholder per digest
_BATCH_GETS = f"""{SELECT} digest, MAX({_IS_BATCH_GET}) FROM information_schema.statements_summary
WHERE digest IN ({_DIGESTS}) GROUP BY 1 LIMIT {MAX_ROWS}"""
# With persistent summaries, TiDB reads days of log files unless the query bounds `summary_end_time`.
_HISTORY = f"""{SELECT} digest, SUM(exec_count), SUM(sum_latency) / 1e9, MIN(min_latency) / 1e9, MAX(max_latency) / 1e9,
MIN({_TABLE_DATABASE}) FROM (SELECT digest, {_TRAITS}, plan, exec_count, sum_latency, min_latency, max_latency
FROM information_schema.statements_summary_history WHERE summary_end_time >= NOW() - INTERVAL 1 HOUR
AND digest IN ({_DIGESTS})) AS s
WHERE {_CATEGORY} IN {tuple(map(str, REQUEST_CATEGORIES))} OR table_names IS NULL AND {_IS_BATCH_GET}
GROUP BY 1 LIMIT {MAX_DIGESTS}"""  # noqa: S608


class Client(NamedTuple):
    user: str
    database: str  # in lowercase; the session's, or else that of the statement's first table


class Totals(NamedTuple):
    """The statements of one client and category since the summary's window opened. Times are the server's own."""

    executions: int = 0
    errors: int = 0
    seconds: float = 0.0
    first_seen: int = 0
    last_seen: int = 0

    @property
    def successes(self) -> int:
        return self.executions - self.errors

    def combine(self, other: Totals) -> Totals:
        return Totals(
            self.executions + other.executions,
            self.errors + other.errors,
            self.seconds + other.seconds,
            min(self.first_seen, other.first_seen),
            max(self.last_seen, other.last_seen),
        )


class Errors(NamedTuple):
    """The errors of one user and code since the server started."""

    total: int = 0
    span_s: int = 0  # from the first to the last
    age_s: int = 0  # of the last, plus the difference between two time zones


class Sessions(NamedTuple):
    """The sessions of one client that have run the same statement for a second or more. Without a digest, the rest."""

    client: Client
    digest: str
    size: int
    age_s: int  # of the oldest statement
    transactions: int = 0  # the sessions that are in a transaction, and have sent a statement since the last poll


class StatementProfile(NamedTuple):
    """What the last hour shows of a statement that is part of an app's requests."""

    executions: int
    seconds: float
    min_s: float
    max_s: float
    database: str = ""  # of its first table

    @property
    def usual_s(self) -> float:
        """Its mean latency without outliers, which are assumed to be as slow as the slowest.

        Of 100 executions that took 160s in all and at most 40s, up to four waited in an outage. The plain mean of 1.6s
        would hide the next outage for 16s.
        """
        trimmed_s = (self.seconds / self.executions - OUTLIER_SHARE * self.max_s) / (1 - OUTLIER_SHARE)
        return max(self.min_s, trimmed_s)

    def combine(self, other: StatementProfile) -> StatementProfile:
        return StatementProfile(
            self.executions + other.executions,
            self.seconds + other.seconds,
            min(self.min_s, other.min_s),
            max(self.max_s, other.max_s),
            self.database or other.database,
        )


@dataclass
class ServerCounters:
    """One poll of one TiDB server."""

    server: str = ""  # identifies the process, even behind a proxy
    is_summary_enabled: bool = False
    is_truncated: bool = False
    window: int = 0  # changes when the summary rolls over, which resets `statements`
    statements: dict[tuple[Client, Category], Totals] = field(default_factory=dict)
    errors: dict[tuple[str, str], Errors] = field(default_factory=dict)  # by user and code
    sessions: list[Sessions] = field(default_factory=list)


class CounterReader:
    """Polls TiDB servers, and remembers which SELECTs without recorded tables are batch point gets."""

    def __init__(self) -> None:
        self._is_batch_get: dict[str, bool] = {}  # by digest

    async def read(self, session: SqlSession) -> ServerCounters:
        """Poll a server. Raises the driver's errors, and TimeoutError."""
        async with asyncio.timeout(QUERY_TIMEOUT_S):
            rows = (await session.execute(_COUNTERS))[:MAX_ROWS]
        if len(self._is_batch_get) > 2 * MAX_ROWS:
            self._is_batch_get = {}
        known = self._is_batch_get  # Another server's poll may replace it meanwhile.
        digests = {key for table, _, _, key, *_ in rows if table == "statements" and key not in Category}
        if new := sorted(digests - known.keys()):
            known |= {digest: bool(position) for digest, position in await _look_up(session, _BATCH_GETS, new)}
        return _read_rows(rows, {digest for digest in digests if known.get(digest)})


def _read_rows(rows: Sequence[Sequence[Any]], batch_gets: Collection[str]) -> ServerCounters:
    counters = ServerCounters(is_truncated=len(rows) >= MAX_ROWS)
    for table, user, database, key, count, second, third, first_seen, last_seen, window in rows:
        client = Client(_read_name(user), _read_name(database))
        if table == "statements":
            totals = Totals(int(count), int(second), float(third) / 1e9, int(first_seen or 0), int(last_seen or 0))
            group = client, _read_category(key, batch_gets)
            earlier = counters.statements.get(group)
            counters.statements[group] = totals if earlier is None else earlier.combine(totals)
            counters.window = max(counters.window, int(window))
        elif table == "errors":
            counters.errors[client.user, str(key)] = Errors(int(count), int(second), int(third))
        elif table == "sessions":
            counters.sessions.append(Sessions(client, str(key or ""), int(count), int(second), int(third or 0)))
        else:
            counters.server = f"{user}:{database}/{_read_server_id(int(key))}"
            counters.is_summary_enabled = bool(int(count))
    return counters


def _read_category(key: str, batch_gets: Collection[str]) -> Category:
    if key in Category:
        return Category(key)
    return Category.WORK if key in batch_gets else Category.SETUP


def _read_server_id(connection_id: int) -> int:
    """Return the ID that PD gave the server. It is in the high bits of a 32-bit or 64-bit connection ID."""
    return connection_id >> (41 if connection_id >= 2**32 else 21)


async def read_profiles(session: SqlSession, digests: Sequence[str]) -> dict[str, StatementProfile]:
    """Return the profiles of those statements that are part of an app's requests. Raises like `CounterReader.read`."""
    rows = await _look_up(session, _HISTORY, digests)
    return {
        str(digest): StatementProfile(int(count), float(seconds), float(min_s), float(max_s), _read_name(database))
        for digest, count, seconds, min_s, max_s, database in rows
        if count
    }


async def _look_up(session: SqlSession, query: str, digests: Sequence[str]) -> Sequence[Sequence[Any]]:
    async with asyncio.timeout(QUERY_TIMEOUT_S):
        rows = await session.execute(query.replace(_DIGESTS, ", ".join(["%s"] * len(digests))), *digests)
    return rows[: len(digests)]


def _read_name(value: object) -> str:
    return clean_line(value, MAX_NAME_LENGTH) if value else ""
