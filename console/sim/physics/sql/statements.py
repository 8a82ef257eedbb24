"""Answers the fixed statements that the console and the simulated apps send. Any other statement gets error 1235."""

import re
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Sequence
from functools import lru_cache
from typing import Any

from msgspec import Struct

from .errors import ErrorCode, SqlError
from .server import SQL_PORT, SQL_STATUS_PORT
from .session import TidbSession
from .summary import WINDOW_S, StatementTotals
from .tables import Table

Rows = list[tuple[Any, ...]]
HISTORY_S = 3600
NEW_STATEMENT_S = 3
_TABLE = r"(?P<table>[\w`.]+)"


class Statement(Struct, frozen=True):
    """A recognized statement, with the values of its placeholders."""

    session: TidbSession
    match: re.Match[str]
    values: Sequence[Any]

    @property
    def table_name(self) -> str:
        return _read_table_name(self.match)

    @property
    def table(self) -> Table:
        return self.session.shared.catalog.find_table(self.table_name)


@lru_cache(maxsize=256)
def _read_table_name(match: re.Match[str]) -> str:
    return (match.groupdict().get("table") or "").replace("`", "")


Handler = Callable[[Statement], Awaitable[Rows | None]]
_HANDLERS: dict[re.Pattern[str], Handler] = {}


def _answers(pattern: str) -> Callable[[Handler], Handler]:
    """Register the handler for statements that start with `pattern`."""
    return lambda handler: _HANDLERS.setdefault(re.compile(pattern, re.DOTALL), handler)


@lru_cache(maxsize=256)
def find_handler(text: str) -> tuple[Handler, re.Match[str]]:
    """Return the handler of a statement. Raises SqlError if there is none."""
    for pattern, handler in _HANDLERS.items():
        if match := pattern.match(text):
            return handler, match
    raise SqlError(ErrorCode.NOT_SUPPORTED)


# Sessions and transactions


@_answers(r"SET innodb_lock_wait_timeout = (\d+)")
async def _set_lock_wait_timeout(statement: Statement) -> None:
    statement.session.lock_wait_timeout_s = float(statement.match[1])


@_answers("SET autocommit = 0")
async def _disable_autocommit(statement: Statement) -> None:
    statement.session.is_autocommit = False


@_answers(r"SHOW VARIABLES |SET SESSION |CREATE DATABASE |SELECT tidb_partition_id ")
@_answers(r"SELECT DISTINCT .*session_connect_attrs|SELECT LOWER\(schema_name\) ")
@_answers(r"SELECT /\*.*information_schema\.(?:cluster_processlist|ddl_jobs)")
async def _return_no_rows(_statement: Statement) -> None:
    pass


@_answers("BEGIN")
async def _begin(statement: Statement) -> None:
    await statement.session.begin()


@_answers("COMMIT")
async def _commit(statement: Statement) -> None:
    await statement.session.commit()


@_answers("ROLLBACK")
async def _roll_back(statement: Statement) -> None:
    statement.session.end_transaction()


# Rows


@_answers(rf"SELECT (?:v|(?P<bank>balance, version)) FROM {_TABLE} (?P<stale>AS OF)?.*= %s(?P<locks> FOR UPDATE)?")
async def _select_row(statement: Statement) -> Rows:
    key = statement.table.build_key(statement.values[0])
    if statement.match["locks"]:
        await statement.session.lock(key)
    value = await statement.session.read(key, is_stale=bool(statement.match["stale"]))
    if value is None:
        return []
    return [_decode_account(value) if statement.match["bank"] else (value,)]


@_answers(rf"SELECT k FROM {_TABLE} WHERE k >= ")
async def _select_keys(statement: Statement) -> Rows:
    table = statement.table
    start, end, limit = statement.values
    rows = await statement.session.scan(table.build_key(start), table.build_key(end))
    return [(key.removeprefix(table.prefix),) for key in list(rows)[:limit]]


@_answers(rf"SELECT id, balance, version FROM {_TABLE}")
async def _select_accounts(statement: Statement) -> Rows:
    table = statement.table
    rows = await statement.session.scan(table.prefix, table.end)
    return [(int(key.removeprefix(table.prefix)), *_decode_account(value)) for key, value in rows.items()]


def _decode_account(value: bytes) -> tuple[int, ...]:
    return tuple(map(int, value.split(b",")))


@_answers("SELECT 1 FROM DUAL")
@_answers(rf"SELECT 1 AS \w+(?: FROM {_TABLE})?")
async def _select_one(statement: Statement) -> Rows:
    if statement.table_name:
        await statement.session.fetch_timestamp()
        await statement.session.read(statement.table.prefix)
    return [(1,)]


@_answers(rf"INSERT INTO {_TABLE} VALUES (?P<rows>.*)")
async def _insert(statement: Statement) -> None:
    rows = [statement.values] if statement.values else re.findall(r"\((\d+), ([\d, ]+)\)", statement.match["rows"])
    for primary_key, value in rows:
        await statement.session.write(statement.table.build_key(primary_key), str(value).encode())


@_answers(rf"UPDATE {_TABLE} SET .* = %s WHERE \w+ = %s")
async def _update(statement: Statement) -> None:
    *values, primary_key = statement.values
    await statement.session.write(statement.table.build_key(primary_key), ", ".join(map(str, values)).encode())


# Schema


@_answers(r"CREATE TABLE (\S+)")
async def _create_table(statement: Statement) -> None:
    await statement.session.fetch_timestamp()
    statement.session.shared.catalog.create_table(statement.match[1])


@_answers(r"DROP DATABASE IF EXISTS (\S+)")
async def _drop_database(statement: Statement) -> None:
    await statement.session.fetch_timestamp()
    statement.session.shared.catalog.drop_database(statement.match[1])


@_answers(rf"/\*T! SPLIT TABLE {_TABLE} BY (?P<keys>.*)")
async def _split_table(statement: Statement) -> None:
    literals = re.findall(r"\((?:x'(\w+)'|(\d+))\)", statement.match["keys"])
    keys = [statement.table.prefix + (bytes.fromhex(binary) or number.encode()) for binary, number in literals]
    statement.session.shared.pd.split_regions(keys)


# System tables


@_answers(rf"SHOW TABLE {_TABLE} REGIONS")
async def _show_regions(statement: Statement) -> Rows:
    await statement.session.fetch_timestamp()
    regions = statement.session.shared.catalog.list_regions(statement.table.prefix, statement.table.end)
    return [(region.id, "", "", 0, region.reported_leader) for region in regions]


@_answers(r"SELECT /\*.*information_schema\.data_lock_waits")
async def _list_blockers(statement: Statement) -> Rows:
    shared = statement.session.shared
    waiters = Counter[tuple[TidbSession, str]]()
    for session, key in shared.lock_waits.items():
        tables = [name for name, table in shared.catalog.tables.items() if key.startswith(table.prefix)]
        if tables and (blocker := session.find_blocker(key)):
            waiters[blocker, tables[0]] += 1
    now = shared.pd.kernel.now
    rows: Rows = []
    for (blocker, table), count in waiters.items():
        state = "LockWaiting" if blocker in shared.lock_waits else "Idle"
        rows.append((blocker.id, blocker.login.user, now - (blocker.began_at or now), state, count, table))
    return rows


@_answers(r"SELECT /\*.*?\*/ 'server', @@hostname")
async def _count_by_user(statement: Statement) -> Rows:
    session = statement.session
    server = session.connection.server
    summary = server.counters.by_user
    rows: Rows = [("server", server.name, str(SQL_PORT), "0", 1, 0, 0, 0, 0, 0)]

    window = summary.windows[-1]
    groups = defaultdict[tuple[str, str, str], StatementTotals](StatementTotals)
    for key, totals in window.statements.items():
        groups[key.user, key.database, key.category].add(totals)
    for group, totals in groups.items():
        times = map(int, (totals.first_seen, totals.last_seen, window.began))
        rows.append(("statements", *group, totals.executions, totals.errors, int(totals.seconds * 1e9), *times))

    for (user, number), errors in summary.errors.items():
        age_s = int(session.shared.pd.kernel.get_wall_time() - errors.last_seen)
        rows.append(
            ("errors", user, "", str(number), errors.count, int(errors.last_seen - errors.first_seen), age_s, 0, 0, 0)
        )

    ages = defaultdict[tuple[str, str, str], list[int]](list)
    transactions = Counter[tuple[str, str, str]]()
    for other in session.shared.sessions:
        if other is not session and other.connection.server is server and other.connection.is_open:
            age_s = int(session.shared.pd.kernel.now - other.state_since)
            group = (other.login.user, other.login.database, other.digest if age_s else "")
            ages[group].append(age_s)
            transactions[group] += other.began_at is not None and age_s <= NEW_STATEMENT_S
    return rows + [
        ("sessions", *group, len(each), max(each), transactions[group], 0, 0, 0) for group, each in ages.items()
    ]


@_answers(r"SELECT /\*.*?\*/ digest, SUM\(exec_count\)")
async def _sum_latencies(statement: Statement) -> Rows:
    session = statement.session
    oldest_end = session.shared.pd.kernel.get_wall_time() - HISTORY_S
    digests = defaultdict[str, StatementTotals](StatementTotals)
    for window in session.connection.server.counters.by_user.windows:
        for key, totals in window.statements.items():
            is_selected = key.digest in statement.values and key.category in ("work", "begin", "commit", "rollback")
            if is_selected and window.began + WINDOW_S >= oldest_end:
                digests[key.digest].add(totals)
    return [(digest, each.executions, each.seconds, each.min_s, each.max_s, None) for digest, each in digests.items()]


@_answers("SHOW GRANTS")
async def _show_grants(_statement: Statement) -> Rows:
    return [("GRANT ALL PRIVILEGES ON *.* TO 'root'@'%'",)]


@_answers("SELECT ddl_id ")
async def _list_server_ids(statement: Statement) -> Rows:
    return [(server.server_id,) for server in statement.session.shared.servers.values()]


@_answers("SELECT table_schema, table_name, tidb_table_id ")
async def _find_table_id(statement: Statement) -> Rows:
    table = statement.session.shared.catalog.tables.get(".".join(statement.values))
    return [] if table is None else [(*statement.values, table.id)]


@_answers("SELECT instance, summary_begin_time, ")
async def _summarize_statements(statement: Statement) -> Rows:
    excluded_text = statement.values[0].strip("%")
    rows: Rows = []
    for server in statement.session.shared.servers.values():
        for (text, table), executions in server.counters.summary.items():
            if server.is_serving and excluded_text not in text:
                rows.append((f"{server.name}:{SQL_STATUS_PORT}", server.generation, text, table, "", "", executions))
    return rows
