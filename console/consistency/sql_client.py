"""The client of a check or a load through TiDB: registers, sets and accounts in a database of its own.

Every write is a pessimistic transaction. It was not done if it failed before COMMIT was sent, or COMMIT names a
conflict. Any other failure of COMMIT leaves it unknown. A connection that has failed is closed, and never used again.
"""

from __future__ import annotations

import asyncio
import os
import re
import ssl
import warnings
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from random import Random
from typing import Any

import aiomysql

from console.boundary.secret_reference import MissingSecretError, resolve_secret
from console.faults.lab import Lab, read_loop_time
from console.model.component import Role
from console.model.consistency import ACCOUNTS, DATABASE_PREFIX, OPENING_BALANCE, OperationOutcome, format_database
from console.model.own_load import RECORD_BYTES
from console.model.platform import PlatformError
from console.observe.instance_facts import InstanceFacts
from console.settings import SqlSettings
from console.tikv.cluster_identity import ClusterIdentity
from console.tikv.command_line import find_bound_port
from console.tikv.raw_client import DEADLINE_S, RawResult
from console.util.safe_output import clean_line
from console.util.secrets import SQL_PASSWORD_VARIABLE, register_secret

from .keys import RETRY_S, RemovalError

LOGIN_DEADLINE_S = 10.0
SCHEMA_DEADLINE_S = 90.0  # after the death of a TiDB, changes of the schema wait until its lease of a minute has ended
LIST_PERIOD_S = 1.0  # between two looks at the platform's TiDBs
USER_VARIABLE = "CHAOS_CONSOLE_SQL_USER"
# TiDB's "Error Codes": deadlock, a changed row of SELECT FOR UPDATE, a commit that is safe to retry, write conflict.
CONFLICT_CODES = (1213, 8002, 8022, 9007)
NO_DATABASE_CODE = 1008
TLS_REQUIRED_CODE = 3159
CONNECTION_LOST_CODE = 2013
LEADER_COLUMN = 4  # LEADER_STORE_ID of SHOW TABLE REGIONS
# At READ COMMITTED, which may be the server's default, FOR UPDATE does not lock a row that is missing.
_SESSION_SETUP = "SET innodb_lock_wait_timeout = 1, transaction_isolation = 'REPEATABLE-READ'"
_STALE_CLAUSE = "AS OF TIMESTAMP NOW(3) - INTERVAL 1 SECOND"
_Work = Callable[[Any], Awaitable[tuple[Any, ...] | None]]


class _DeclinedError(Exception):
    """A transaction has read that it must not write; `args` is what it found."""


async def _execute(connection: Any, statement: str, *values: object) -> Sequence[Sequence[Any]]:
    cursor = await connection.cursor()
    await cursor.execute(statement, values or None)
    rows: Sequence[Sequence[Any]] = await cursor.fetchall()
    return rows


class SqlClient:
    """Sends each request to one of the TiDBs that run, with the calls of `RawClient`."""

    def __init__(self, lab: Lab, run_id: str, settings: SqlSettings, cluster: ClusterIdentity) -> None:
        self._lab = lab
        self._cluster = cluster
        self._settings = settings
        self._random = Random(run_id)
        self._database = format_database(run_id)
        self._kv = f"{self._database}.kv"
        self._bank = f"{self._database}.bank"
        self._tables = [self._kv]
        self._idle_connections: dict[str, list[Any]] = defaultdict(list)  # connections by TiDB
        self._may_exist = True  # the database, unless its creation was denied
        self._login: dict[str, Any] = {}
        self.sent = Counter[str]()  # by TiDB
        warnings.filterwarnings("ignore", category=aiomysql.Warning)

    async def check_reach(self) -> None:
        """Raise PlatformError unless a TiDB lets the user in."""
        if error := (await self._run(lambda connection: _request_one(connection, "SELECT 1"), LOGIN_DEADLINE_S)).error:
            raise PlatformError(f"failed to connect to TiDB ({error}); {_suggest_remedy(error)}")

    async def create_tables(self, range_starts: Sequence[bytes], *, with_bank: bool = True) -> None:
        """Create the database, with a region for each range and each account. Raises PlatformError."""
        accounts = ", ".join(f"({number}, {OPENING_BALANCE})" for number in range(ACCOUNTS))
        starts = ", ".join(f"(x'{start.hex()}')" for start in range_starts)
        statements = [
            f"CREATE DATABASE {self._database}",
            f"CREATE TABLE {self._kv} (k VARBINARY(200) PRIMARY KEY CLUSTERED, v VARBINARY({RECORD_BYTES}) NOT NULL)",
            f"SPLIT TABLE {self._kv} BY {starts}",
        ]
        if with_bank:
            self._tables.append(self._bank)
            statements += [
                f"CREATE TABLE {self._bank} (id INT PRIMARY KEY CLUSTERED, balance BIGINT NOT NULL)",
                f"INSERT INTO {self._bank} VALUES {accounts}",
                f"SPLIT TABLE {self._bank} BY {', '.join(f'({number})' for number in range(1, ACCOUNTS))}",
            ]
        for statement in statements:
            if error := await self._change_schema(statement):
                self._may_exist = not (statement.startswith("CREATE DATABASE") and "denied" in error)
                remedy = f"; the user requires all privileges on {DATABASE_PREFIX}%" if "denied" in error else ""
                raise PlatformError(f"{' '.join(statement.split()[:3])} failed ({error}){remedy}")

    async def drop_database(self, timeout_s: float) -> None:
        """Drop the database. Raises RemovalError."""
        deadline = read_loop_time() + timeout_s
        while self._may_exist and (error := await self._change_schema(f"DROP DATABASE IF EXISTS {self._database}")):
            if f": {NO_DATABASE_CODE} " in error:  # an earlier DROP, whose answer was lost, came first
                break
            if read_loop_time() > deadline or "denied" in error:
                raise RemovalError(error)
            await asyncio.sleep(RETRY_S)

    async def _change_schema(self, statement: str) -> str:
        return (await self._run(partial(_request_one, statement=statement), SCHEMA_DEADLINE_S)).error

    async def map_leaders(self) -> dict[int, int]:
        """Return the leading store of each region of the tables, in the order of their keys, as far as TiDB tells."""
        leaders = {}
        for table in self._tables:
            result = await self._run(partial(_request_one, statement=f"SHOW TABLE {table} REGIONS"))
            if result.found:
                for row in result.found[0]:
                    if len(row) > LEADER_COLUMN and isinstance(row[0], int) and isinstance(row[LEADER_COLUMN], int):
                        leaders[row[0]] = row[LEADER_COLUMN]
        return leaders

    async def get(self, key: bytes, _store: int | None = None, *, is_stale: bool = False) -> RawResult:
        """Read a key.

        Args:
            is_stale: As it was a second ago.
        """

        async def read(connection: Any) -> tuple[Any, ...]:
            clause = _STALE_CLAUSE if is_stale else ""
            rows = await _execute(connection, f"SELECT v FROM {self._kv} {clause} WHERE k = %s", key.decode())
            return (rows[0][0] if rows else None,)

        return await self._run(read)

    async def scan(self, prefix: bytes, limit: int) -> RawResult:
        """List the keys with a prefix."""

        async def read(connection: Any) -> tuple[Any, ...]:
            statement = f"SELECT k FROM {self._kv} WHERE k >= %s AND k < %s LIMIT %s"
            return (
                [
                    row[0]
                    for row in await _execute(connection, statement, prefix.decode(), f"{prefix.decode()}~", limit)
                ],
            )

        return await self._run(read)

    async def put(self, key: bytes, value: bytes) -> RawResult:
        """Write a key."""
        return await self._run(lambda connection: self._write(connection, key, value), commits=True)

    async def swap(self, key: bytes, expected: bytes | None, value: bytes) -> RawResult:
        """Write a key if it has the expected value."""

        async def write(connection: Any) -> None:
            rows = await _execute(connection, f"SELECT v FROM {self._kv} WHERE k = %s FOR UPDATE", key.decode())
            first_value = rows[0][0] if rows else None
            if first_value != expected:
                raise _DeclinedError(first_value)
            await self._write(connection, key, value)

        return await self._run(write, commits=True)

    async def _write(self, connection: Any, key: bytes, value: bytes) -> None:
        statement = f"INSERT INTO {self._kv} VALUES (%s, %s) ON DUPLICATE KEY UPDATE v = VALUES(v)"
        await _execute(connection, statement, key.decode(), value.decode())

    async def read_balances(self) -> RawResult:
        """Read all accounts in one statement."""

        async def read(connection: Any) -> tuple[Any, ...]:
            rows = await _execute(connection, f"SELECT id, balance FROM {self._bank} LIMIT %s", 2 * ACCOUNTS)
            return ({str(account): int(balance) for account, balance in rows},)

        return await self._run(read)

    async def transfer(self, source: int, target: int, amount: int) -> RawResult:
        """Move an amount, if the source has it. The new balances are calculated here, so that a lost update shows."""

        async def write(connection: Any) -> None:
            balances = {}
            for account in sorted((source, target)):  # in one order for all clients, against deadlocks
                rows = await _execute(connection, f"SELECT balance FROM {self._bank} WHERE id = %s FOR UPDATE", account)
                balances[account] = rows[0][0] + (amount if account == target else -amount)
            if balances[source] < 0:
                raise _DeclinedError
            for account, balance in balances.items():
                await _execute(connection, f"UPDATE {self._bank} SET balance = %s WHERE id = %s", balance, account)

        return await self._run(write, commits=True)

    def list_stores(self, _key: bytes) -> list[int]:
        """Return no store: TiDB chooses which one it asks."""
        return []

    def find_former_leader(self, _key: bytes) -> int | None:
        """Return None, for the same reason."""
        return None

    async def _run(self, work: _Work, deadline_s: float = DEADLINE_S, *, commits: bool = False) -> RawResult:
        """Do one request, as a transaction if it `commits`."""
        name = ""
        connection = None
        is_committing = False
        try:
            async with asyncio.timeout(deadline_s):
                server = self._random.choice(await self._list_running())
                name = server.service
                self.sent[name] += 1
                connection = (
                    self._idle_connections[name].pop() if self._idle_connections[name] else await self._connect(server)
                )
                try:
                    if commits:
                        await _execute(connection, "BEGIN PESSIMISTIC")
                    result = RawResult(OperationOutcome.DONE, name, await work(connection) or ())
                except _DeclinedError as declined:
                    await _execute(connection, "ROLLBACK")
                    result = RawResult(OperationOutcome.NOT_DONE, name, declined.args)
                if is_committing := commits and result.outcome is OperationOutcome.DONE:
                    await _execute(connection, "COMMIT")
            self._idle_connections[name].append(connection)
            connection = None
            return result
        except Exception as error:  # noqa: BLE001 - the library raises whatever its parser meets in garbage
            is_conflict = isinstance(error, aiomysql.Error) and bool(error.args) and error.args[0] in CONFLICT_CODES
            outcome = OperationOutcome.UNKNOWN if is_committing and not is_conflict else OperationOutcome.NOT_DONE
            reason = _describe_error(error)
            return RawResult(outcome, name, error=clean_line(f"{name}: {reason}" if name else reason, 200))
        finally:
            if connection is not None:
                connection.close()

    async def _list_running(self) -> list[InstanceFacts]:
        instances = await self._lab.request_once("endpoints", self._lab.list_reachable, LIST_PERIOD_S)
        if running := [c for c in instances if c.role is Role.TIDB and c.running and not c.paused]:
            return running
        raise PlatformError("no TiDB is running")

    async def _connect(self, server: InstanceFacts) -> Any:
        """Return a connection that was open when PD told the cluster's id. It ends with its TiDB, so it stays there."""
        self._login = self._login or await asyncio.to_thread(_read_login, self._settings)
        number = find_bound_port(server.command, "-P") or Role.TIDB.traits.client_port
        host, port = await self._lab.open_port(server, number)
        connection = await aiomysql.connect(
            host=host, port=port, autocommit=True, init_command=_SESSION_SETUP, **self._login
        )
        try:
            # The question outlives this request's deadline, and so gets past a member that is silent.
            await self._lab.request_once("cluster id", self._cluster.prove, keep_s=0.0)
        except BaseException:
            connection.close()
            raise
        return connection

    async def close(self) -> None:
        """Close all connections."""
        for connections in self._idle_connections.values():
            while connections:
                connections.pop().close()


async def _request_one(connection: Any, statement: str) -> tuple[Any, ...]:
    return (await _execute(connection, statement),)


def _read_login(settings: SqlSettings) -> dict[str, Any]:
    """Return the arguments of a connection that come from the settings. Raises PlatformError."""
    try:
        password = os.environ.get(SQL_PASSWORD_VARIABLE) or resolve_secret(settings.password)
    except MissingSecretError as error:
        raise PlatformError(f"sql.password: {error}") from error
    # aiomysql encodes a password as Latin-1, so each byte of its UTF-8 is given as one character.
    as_sent = password.encode(errors="surrogateescape").decode("latin-1")
    register_secret(password, as_sent)
    return {"user": os.environ.get(USER_VARIABLE) or settings.user, "password": as_sent, "ssl": _build_tls(settings)}


def _build_tls(settings: SqlSettings) -> ssl.SSLContext | None:
    """TiDB is reached at forwarded ports, and makes its own certificate by default.

    So its name is never checked, and its certificate only against `ca`.
    """
    if not (settings.tls or settings.ca):
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    if not settings.ca:
        context.verify_mode = ssl.CERT_NONE
        return context
    try:
        context.load_verify_locations(os.path.expanduser(settings.ca))
    except OSError as error:
        raise PlatformError(f"sql.ca: failed to read certificate {settings.ca} ({error.strerror})") from error
    return context


def _describe_error(error: Exception) -> str:
    if isinstance(error, UnicodeError):  # Its arguments hold the whole text, which may be a password.
        return "text encoding error"
    words = " ".join(map(str, error.args)) or "timeout"
    return f"{words}: {error.__cause__}" if isinstance(error.__cause__, ssl.SSLError) else words


def _suggest_remedy(error: str) -> str:
    if f": {TLS_REQUIRED_CODE} " in error:
        return "TLS is required: set `tls = true` under [sql] in the config file"
    if "SSL" in error:
        return "see `tls` and `ca` under [sql] in the config file"
    if "denied" in error or "sha2" in error:
        return "see [sql] in the config file; caching_sha2_password and REQUIRE SSL users require `tls = true`"
    if f": {CONNECTION_LOST_CODE} " in error:  # TiDB lacks the exchange of keys that this plugin needs without TLS
        return "see the TiDB log; caching_sha2_password users require `tls = true` under [sql] in the config file"
    if "sql." in error:
        return "see [sql] in the config file"
    has_answered = re.search(r": [1389]\d{3} ", error)  # Codes from 2000 to 2999 are the client's own.
    return "see [sql] in the config file, and the TiDB log" if has_answered else "is its SQL port published?"
