"""The SQL client of the consistency check and the built-in workload. Each run uses its own database.

The check's writes are pessimistic transactions. A write has definitely failed if the error occurred before COMMIT was
sent, or if COMMIT reports a conflict. Any other COMMIT failure leaves the outcome unknown.

Only schema changes verify the cluster. Every other statement names the run's unique database, so it cannot write
anywhere else. TiDB-only syntax is in `/*T! */` comments, which other MySQL servers ignore.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from random import Random
from typing import Any

from msgspec import Struct

from console.faults.lab import Lab, read_loop_time
from console.model.clients.builtin_load import RECORD_BYTES
from console.model.consistency import (
    CLIENTS,
    DATABASE_PREFIX,
    OperationOutcome,
    format_database,
)
from console.model.platform import PlatformError
from console.settings import SqlSettings
from console.tidb import sql_errors
from console.tidb.login_gate import LoginGate
from console.tidb.sql_errors import SqlSetupError
from console.tidb.sql_identity import verify_cluster
from console.tidb.sql_pool import CONNECT_TIMEOUT_S, SqlPool, SqlSession
from console.tikv.cluster_identity import ClusterIdentity, ClusterReplacedError
from console.tikv.raw_client import DEADLINE_S, RawResult
from console.util.safe_output import clean_line
from console.util.structs import replace

from .keys import RETRY_S, RemovalError
from .workloads.base import RollbackError, Workload

LOGIN_DEADLINE_S = 20.0
SCHEMA_DEADLINE_S = 90.0  # after a TiDB server dies, schema changes wait for its lease to expire
LEADER_COLUMN = 4  # LEADER_STORE_ID of SHOW TABLE REGIONS
_STALE_CLAUSE = "AS OF TIMESTAMP NOW(3) - INTERVAL 1 SECOND"
_CLUSTERED_KEY = "PRIMARY KEY /*T![clustered_index] CLUSTERED */"
# The statements of one request. The return value becomes `RawResult.found`: `(result,)`, or None if there is no result.
# The tuple distinguishes a missing key, `(None,)`, from no result. Raise `RollbackError(result)` to roll back instead.
_Work = Callable[[SqlSession], Awaitable[tuple[Any, ...] | None]]


class SqlProfile(Struct, frozen=True):
    """How a client uses its connections. The defaults are those of the consistency check."""

    connections: int = CLIENTS
    timeout_s: float = DEADLINE_S  # per request
    login_timeout_s: float = CONNECT_TIMEOUT_S
    autocommit: bool = False  # `put` is a single statement, so any failure leaves its outcome unknown


class SqlClient:
    """A SQL client with the same key-value interface as `RawClient`.

    A failed request is never retried, and its result includes the MySQL error code.
    """

    def __init__(
        self,
        lab: Lab,
        run_id: str,
        settings: SqlSettings,
        cluster: ClusterIdentity,
        profile: SqlProfile,
        seed: str = "",
    ) -> None:
        self._pd = lab.pd
        self._cluster = cluster
        self._profile = profile
        gate = LoginGate()
        self._pool = SqlPool(
            lab, settings, profile.connections, Random(seed or run_id), profile.login_timeout_s, gate=gate
        )
        # For schema changes and region lookups.
        self._admin_pool = SqlPool(lab, settings, 1, Random(seed or run_id), gate=gate)
        self.database = format_database(run_id)
        self._kv = f"{self.database}.kv"
        self._tables = [self._kv]
        self._pending_schema: list[str] | None = None  # the statements that `create_tables` has yet to run
        self._may_exist = True  # False if creating the database was denied
        self.sent = Counter[str]()  # by endpoint or TiDB server

    async def check_reach(self) -> None:
        """Raise PlatformError unless login succeeds and the endpoint belongs to the cluster under test."""
        result = await self._run_admin(self._verify_cluster, LOGIN_DEADLINE_S)
        if result.error:
            remedy = sql_errors.suggest_login_remedy(result.code)
            raise PlatformError(
                f"failed to connect to TiDB ({result.error}); {remedy}",
                retryable=self._admin_pool.is_transient(result.code),
            )

    async def _verify_cluster(self, session: SqlSession) -> None:
        await self._cluster.prove()  # raises unless PD confirms the expected cluster ID
        await verify_cluster(session, self._pd)

    async def create_tables(self, range_starts: Sequence[bytes], workloads: Sequence[Workload] = ()) -> None:
        """Create the database, with a region for each key range, and the workloads' tables. Raises PlatformError.

        After a retryable error, another call resumes. If a statement failed, it may still have taken effect, so that
        call drops the database and starts over.
        """
        starts = ", ".join(f"(x'{start.hex()}')" for start in range_starts)
        create_database = f"CREATE DATABASE {self.database}"
        statements = [
            create_database,
            f"CREATE TABLE {self._kv} (k VARBINARY(200) {_CLUSTERED_KEY}, v VARBINARY({RECORD_BYTES}) NOT NULL)",
            f"/*T! SPLIT TABLE {self._kv} BY {starts} */",
        ]
        self._tables = [self._kv]
        for workload in workloads:
            for table, table_statements in workload.list_tables(self.database).items():
                self._tables.append(table)
                statements += table_statements

        if self._pending_schema is None:
            self._pending_schema = [*statements]
        while self._pending_schema:
            statement = self._pending_schema[0]
            result = await self._change_schema(statement)
            if result.error:
                is_denied = result.code in sql_errors.DENIED_CODES
                self._may_exist = not (is_denied and statement == create_database)
                self._pending_schema = [f"DROP DATABASE IF EXISTS {self.database}", *statements]
                remedy = f"; the user requires all privileges on {DATABASE_PREFIX}%" if is_denied else ""
                message = f"failed to create database {self.database} ({result.error}){remedy}"
                raise PlatformError(message, retryable=self._admin_pool.is_transient(result.code))
            del self._pending_schema[0]

    async def drop_database(self, timeout_s: float) -> None:
        """Drop the database. Raises RemovalError and ClusterReplacedError."""
        deadline = read_loop_time() + timeout_s
        while self._may_exist:
            try:
                result = await self._change_schema(f"DROP DATABASE IF EXISTS {self.database}")
            except SqlSetupError as error:
                raise RemovalError(str(error)) from error
            except PlatformError as error:
                result = RawResult(OperationOutcome.NOT_DONE, "", error=str(error))
            self._cluster.raise_if_replaced()
            # This code means that an earlier DROP succeeded but its response was lost.
            if not result.error or result.code == sql_errors.NO_DATABASE_TO_DROP_CODE:
                return
            if read_loop_time() > deadline or result.code in sql_errors.DENIED_CODES:
                raise RemovalError(result.error)
            await asyncio.sleep(RETRY_S)

    async def _change_schema(self, statement: str) -> RawResult:
        async def change(session: SqlSession) -> None:
            await self._verify_cluster(session)
            await session.execute(statement)

        return await self._run_admin(change, SCHEMA_DEADLINE_S)

    async def map_leaders(self) -> dict[int, int]:
        """Map the tables' region IDs to their leader store IDs, in key order. Tables that fail are skipped."""
        leaders = {}
        for table in self._tables:
            result = await self._run_admin(partial(_select_all, statement=f"SHOW TABLE {table} REGIONS"), DEADLINE_S)
            if not result.found:
                continue
            (rows,) = result.found
            for row in rows:
                if len(row) > LEADER_COLUMN and isinstance(row[0], int) and isinstance(row[LEADER_COLUMN], int):
                    leaders[row[0]] = row[LEADER_COLUMN]
        return leaders

    async def get(self, key: bytes, _store: int | None = None, *, is_stale: bool = False) -> RawResult:
        """Read a key.

        Args:
            is_stale: Read the value as of one second ago.
        """

        async def read(session: SqlSession) -> tuple[Any, ...]:
            clause = _STALE_CLAUSE if is_stale else ""
            rows = await session.execute(f"SELECT v FROM {self._kv} {clause} WHERE k = %s", key.decode())
            value = rows[0][0] if rows else None
            return (value,)

        return await self.run(read)

    async def scan(self, prefix: bytes, limit: int) -> RawResult:
        """List the keys with a prefix."""

        async def read(session: SqlSession) -> tuple[Any, ...]:
            statement = f"SELECT k FROM {self._kv} WHERE k >= %s AND k < %s LIMIT %s"
            rows = await session.execute(statement, prefix.decode(), f"{prefix.decode()}~", limit)
            keys = [row[0] for row in rows]
            return (keys,)

        return await self.run(read)

    async def put(self, key: bytes, value: bytes) -> RawResult:
        result = await self.run(partial(self._write, key=key, value=value), commits=not self._profile.autocommit)
        is_unknown = self._profile.autocommit and bool(result.error)
        return replace(result, outcome=OperationOutcome.UNKNOWN) if is_unknown else result

    async def swap(self, key: bytes, expected: bytes | None, value: bytes) -> RawResult:
        """Write a key if it has the expected value."""

        async def write(session: SqlSession) -> None:
            rows = await session.execute(f"SELECT v FROM {self._kv} WHERE k = %s FOR UPDATE", key.decode())
            current_value = rows[0][0] if rows else None
            if current_value != expected:
                raise RollbackError(current_value)
            await self._write(session, key, value)

        return await self.run(write, commits=True)

    async def _write(self, session: SqlSession, key: bytes, value: bytes) -> None:
        statement = f"INSERT INTO {self._kv} VALUES (%s, %s) ON DUPLICATE KEY UPDATE v = VALUES(v)"
        await session.execute(statement, key.decode(), value.decode())

    def list_stores(self, _key: bytes) -> list[int]:
        """Return an empty list, because TiDB chooses the store."""
        return []

    def find_former_leader(self, _key: bytes) -> int | None:
        """Return None, because TiDB chooses the store."""
        return None

    async def run(self, work: _Work, *, commits: bool = False) -> RawResult:
        """Run one request, in a transaction if `commits` is set. Raises SqlSetupError."""
        return await self._run_in_pool(self._pool, work, self._profile.timeout_s, commits=commits)

    async def _run_admin(self, work: _Work, timeout_s: float) -> RawResult:
        """Run one request on a separate connection, so that the measured connections are unaffected."""
        return await self._run_in_pool(self._admin_pool, work, timeout_s, commits=False)

    async def _run_in_pool(self, pool: SqlPool, work: _Work, timeout_s: float, *, commits: bool) -> RawResult:
        is_committing = False
        try:
            with pool.borrow() as session:
                async with asyncio.timeout(timeout_s):
                    await pool.connect(session)
                    self.sent[session.host] += 1
                    if commits:
                        await session.execute("BEGIN /*T! PESSIMISTIC */")
                    result = await _run_or_roll_back(session, work)
                    if commits and result.outcome is OperationOutcome.DONE:
                        is_committing = True
                        await session.execute("COMMIT")
                    return result
        except SqlSetupError:
            raise
        except Exception as error:  # The library can raise any exception on malformed input.
            if pool is self._admin_pool and isinstance(error, PlatformError) and error.retryable:
                raise  # PD or the platform failed before the statement was sent.
            return await self._report_failure(error, session.host, is_committing=is_committing)

    async def _report_failure(self, error: Exception, host: str, *, is_committing: bool) -> RawResult:
        code = sql_errors.classify_error(error)
        if code in sql_errors.MISSING_TABLE_CODES:
            # The tables may be missing because the cluster was replaced, so compare the cluster ID. If it has changed,
            # `ClusterIdentity` cancels the whole run.
            with contextlib.suppress(ClusterReplacedError):
                await self._cluster.refute()
        is_unknown = is_committing and code not in sql_errors.CONFLICT_CODES
        outcome = OperationOutcome.UNKNOWN if is_unknown else OperationOutcome.NOT_DONE
        reason = sql_errors.describe_error(error)
        return RawResult(outcome, host, error=clean_line(f"{host}: {reason}" if host else reason, 200), code=code)

    async def close(self) -> None:
        self._pool.close()
        self._admin_pool.close()


async def _run_or_roll_back(session: SqlSession, work: _Work) -> RawResult:
    try:
        found = await work(session)
    except RollbackError as rollback:
        await session.execute("ROLLBACK")
        return RawResult(OperationOutcome.NOT_DONE, session.host, found=rollback.args)
    return RawResult(OperationOutcome.DONE, session.host, found=found or ())


async def _select_all(session: SqlSession, statement: str) -> tuple[Any, ...]:
    return (await session.execute(statement),)
