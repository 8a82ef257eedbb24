"""Measures whether SQL is available to a well-behaved client, so that the app's recovery can be compared with it.

Each round opens a new connection through the app's endpoint, which shows the proxy's failover, and one to each TiDB
server, which shows how fast that server recovers from a TiKV or PD fault. Every connection reads one row. Nothing is
written.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from random import Random

import aiomysql
import msgspec

from console.faults.lab import Lab
from console.model.application import APPLICATION, SQL_ROUND_KIND, SqlRound
from console.model.component import Role
from console.model.observation import Observation
from console.model.platform import PlatformError
from console.monitor.observe.clock import Clock
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.supervised_source import repeat_every
from console.settings import SqlSettings
from console.tikv.address import join_address
from console.tikv.command_line import find_bound_port
from console.util.safe_output import clean_line
from console.util.structs import replace

from .login_gate import LoginGate
from .sql_errors import (
    DENIED_CODES,
    MISSING_TABLE_CODES,
    classify_error,
    describe_error,
    suggest_login_remedy,
)
from .sql_identity import verify_cluster
from .sql_pool import LIST_PERIOD_S, SqlPool, SqlSession

OWN_ALIAS = "chaos_console_probe"  # identifies these statements in TiDB's statement summary
ROUND_PERIOD_S = 1.0
ROUND_TIMEOUT_S = 2.0  # the same limit as for an outage of the app
LOGIN_TIMEOUT_S = 1.5  # per server; a slower server counts as failed, and the proxy should avoid it
INSPECTION_TIMEOUT_S = 20.0
MAX_PROBED_SERVERS = 16
MAX_ERROR_LENGTH = 160


async def find_server_address(lab: Lab, server: InstanceFacts) -> str:
    """Return the `host:port` at which this host reaches a TiDB server's SQL port. Raises PlatformError."""
    port = find_bound_port(server.command, "-P") or Role.TIDB.traits.client_port
    return join_address(*await lab.open_port(server, port))


class SqlProbe:
    """Manages the console's own SQL connections in a session with a SQL app.

    Args:
        settings: The connection settings. `address` is the app's endpoint, or empty if it is unknown.
    """

    def __init__(self, lab: Lab, settings: SqlSettings) -> None:
        self.endpoint = settings.address
        self.table = ""  # the quoted name of the table to read; empty until the app's tables are known
        self._lab = lab
        self._settings = settings
        self._servers: list[InstanceFacts] = []
        self._pools: dict[str, SqlPool] = {}  # by address; each pool loads the credentials once
        self._gate = LoginGate()

    async def check_login(self) -> None:
        """Check that the console can log in to a TiDB server of this cluster. Raises `PlatformError` with a fix."""
        await self.query(lambda session: verify_cluster(session, self._lab.pd))

    async def query[T](self, read: Callable[[SqlSession], Awaitable[T]]) -> T:
        """Run read-only statements at the endpoint, retrying transient failures. Raises `PlatformError`."""

        async def attempt() -> T:
            async with self.inspect() as session:
                return await read(session)

        try:
            return await attempt()
        except PlatformError as error:
            if not error.retryable:
                raise
            return await self._lab.wait_for("TiDB").retry(attempt, after=error)

    async def choose_address(self) -> str:
        """Return the endpoint, or else the address of a TiDB server. Raises `PlatformError`."""
        if self.endpoint:
            return self.endpoint
        for server in await self.list_servers():
            if server.state == "running":
                return await find_server_address(self._lab, server)
        raise PlatformError("no TiDB server is running")

    @contextlib.asynccontextmanager
    async def inspect(self, server: InstanceFacts | None = None) -> AsyncIterator[SqlSession]:
        """Yield a time-limited connection to `server`, or to the endpoint by default. Raises `PlatformError`."""
        address = self.endpoint if server is None else await find_server_address(self._lab, server)
        try:
            async with asyncio.timeout(INSPECTION_TIMEOUT_S), self._connect(address) as session:
                yield session
        except (aiomysql.Error, OSError, EOFError) as error:
            reason = clean_line(describe_error(error), MAX_ERROR_LENGTH)
            code = classify_error(error)
            message = f"failed to query {address or 'TiDB'} ({reason}); {suggest_login_remedy(code)}"
            pool = self._pools.get(address)
            raise PlatformError(message, retryable=pool is not None and pool.is_transient(code)) from error

    async def list_servers(self) -> list[InstanceFacts]:
        """Return the TiDB servers in any state. If the platform does not respond, return the last list."""
        with contextlib.suppress(PlatformError):
            instances = await self._lab.request_once("endpoints", self._lab.list_reachable, LIST_PERIOD_S)
            self._servers = [each for each in instances if each.role is Role.TIDB][:MAX_PROBED_SERVERS]
        return self._servers

    @contextlib.contextmanager
    def suspend_reads(self) -> Iterator[None]:
        """Suspend table reads during a block, so that the stores receive only other clients' requests."""
        table = self.table
        self.table = ""
        try:
            yield
        finally:
            self.table = table

    async def run(self, clock: Clock, emit: Callable[[Observation], None]) -> None:
        """Run one round of probes per second and emit its result, until canceled."""

        async def emit_round() -> None:
            began = clock.now()
            sql_round = await self.probe_once()
            now = clock.now()
            sql_round = replace(sql_round, seconds=round(now - began, 3))
            emit(Observation(now, APPLICATION, SQL_ROUND_KIND, msgspec.to_builtins(sql_round)))

        await repeat_every(clock, ROUND_PERIOD_S, emit_round)

    async def probe_once(self) -> SqlRound:
        """Probe the endpoint and all servers concurrently."""
        servers = await self.list_servers()
        endpoint_error, server_errors = await asyncio.gather(
            self._probe_endpoint(), asyncio.gather(*map(self._probe_server, servers))
        )
        failed = tuple(each.service for each, error in zip(servers, server_errors, strict=True) if error is None)
        error = next(filter(None, (*server_errors, endpoint_error)), "")
        if not self.endpoint and len(failed) == len(servers):
            error = "no TiDB server accepts connections"
        return SqlRound(error=clean_line(error, MAX_ERROR_LENGTH), failed_servers=failed)

    async def _probe_endpoint(self) -> str:
        """Read a row through the app's SQL endpoint.

        Returns the error message, or an empty string if the read succeeds or no endpoint is known.
        """
        if not self.endpoint:
            return ""
        try:
            async with asyncio.timeout(ROUND_TIMEOUT_S), self._connect(self.endpoint) as session:
                await self._read_row(session)
        except Exception as error:  # noqa: BLE001 - the driver can raise any exception on malformed input
            return f"new connections to {self.endpoint} fail: {describe_error(error)}"
        return ""

    async def _probe_server(self, server: InstanceFacts) -> str | None:
        """Return the query error, an empty string on success, or None if the login failed."""
        has_logged_in = False
        try:
            async with asyncio.timeout(LOGIN_TIMEOUT_S) as limit:
                async with self._connect(await find_server_address(self._lab, server)) as session:
                    has_logged_in = True
                    limit.reschedule(asyncio.get_running_loop().time() + ROUND_TIMEOUT_S)
                    await self._read_row(session)
        except Exception as error:  # noqa: BLE001 - the driver can raise any exception on malformed input
            return f"queries on {server.service} fail: {describe_error(error)}" if has_logged_in else None
        return ""

    async def _read_row(self, session: SqlSession) -> None:
        source = f" FROM {self.table} LIMIT 1" if self.table else ""
        try:
            await session.execute(f"SELECT 1 AS {OWN_ALIAS}{source}")
        except aiomysql.Error as error:
            if classify_error(error) not in (*DENIED_CODES, *MISSING_TABLE_CODES):  # These are not outages.
                raise

    @contextlib.asynccontextmanager
    async def _connect(self, address: str) -> AsyncIterator[SqlSession]:
        """Yield a new connection. If the address is empty, connect to any available server."""
        if address not in self._pools:
            if len(self._pools) > 2 * MAX_PROBED_SERVERS:  # Forwarded ports change with each restart.
                self._pools.clear()
            settings = replace(self._settings, address=address)
            self._pools[address] = SqlPool(self._lab, settings, 0, Random(), gate=self._gate)
        pool = self._pools[address]
        with pool.borrow() as session:
            await pool.connect(session)
            yield session
            await session.connection.ensure_closed()
            session.close()
