"""A SQL connection pool that behaves like an application's, with no knowledge of the cluster's health.

It connects through the user's endpoint. Without one, it tries the TiDB servers in random order, like a driver with
several hosts in its URL. Connections to a hung server stay in use until their requests time out.
"""

import asyncio
import contextlib
import os
import ssl
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any

import aiomysql

from console.faults.lab import Lab, read_loop_time
from console.model.component import Role
from console.model.platform import PlatformError
from console.model.sql.error_codes import TIMEOUT_CODE
from console.monitor.observe.instance_facts import InstanceFacts
from console.settings import SqlSettings
from console.tikv.address import split_address
from console.tikv.command_line import find_bound_port
from console.util.input.secret_reference import MissingSecretError, resolve_secret
from console.util.secrets import SQL_PASSWORD_VARIABLE, SQL_USER_VARIABLE, register_names, register_secret

from .login_gate import LoginGate
from .login_history import MAX_UNANSWERED
from .sql_connection import open_connection
from .sql_errors import CANNOT_CONNECT_CODE, CONNECTION_LOST_CODE, OVERLOAD_CODES, SqlSetupError

MAX_LIFETIME_S = 10.0  # so that a server gets connections again soon after it returns
MIN_LIFETIME_S = 8.0  # lifetimes vary, so that the connections do not all expire together
CONNECT_TIMEOUT_S = 5.0  # per host, including the login
LIST_PERIOD_S = 1.0  # how long the platform's instance list is cached
_SESSION_SETUP = (
    "SET innodb_lock_wait_timeout = 1",
    # At READ COMMITTED, which may be the server's default, FOR UPDATE does not lock a row that is missing.
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
)


@dataclass
class SqlSession:
    """One connection slot in the pool. It connects on first use, and reconnects after an error or expiry."""

    host: str = ""  # the endpoint or the name of the TiDB server that it last tried
    connection: Any = None
    expires_at: float = 0.0

    async def execute(self, statement: str, *values: object) -> Sequence[Sequence[Any]]:
        """Run a statement, and return its rows."""
        cursor = await self.connection.cursor()
        await cursor.execute(statement, values or None)
        rows: Sequence[Sequence[Any]] = await cursor.fetchall()
        return rows

    def close(self) -> None:
        """Close the connection without waiting for the server, which rolls back any open transaction."""
        if self.connection is not None:
            self.connection.close()
            self.connection = None


class SqlPool:
    """Keeps `size` connections and uses them round-robin. The pool grows if more are needed concurrently.

    Example::

        with pool.borrow() as session:
            await pool.connect(session)
            rows = await session.execute("SELECT 1")
    """

    def __init__(
        self,
        lab: Lab,
        settings: SqlSettings,
        size: int,
        random: Random,
        login_timeout_s: float = CONNECT_TIMEOUT_S,
        *,
        gate: LoginGate | None = None,
    ) -> None:
        # With several hosts, the pool must give up on one in order to try the next.
        self._login_timeout_s = login_timeout_s if settings.address else CONNECT_TIMEOUT_S
        self._gate = gate or LoginGate()
        self._lab = lab
        self._settings = settings
        self._random = random
        self._idle = deque(SqlSession() for _ in range(size))
        self._servers: dict[str, InstanceFacts] = {}  # every TiDB server that the platform has ever listed
        self._login: dict[str, Any] = {}
        self._login_count = 0
        self._has_logged_in = False

    def is_transient(self, code: str) -> bool:
        """Return whether a request that failed with this code is worth repeating, and that cannot lock the account.

        Until a login has succeeded, a refused or closed connection suggests wrong settings, and TiDB may have counted
        an unanswered login as a failure.
        """
        if self._has_logged_in:
            return code in (TIMEOUT_CODE, CANNOT_CONNECT_CODE, CONNECTION_LOST_CODE, *OVERLOAD_CODES)
        return code in (TIMEOUT_CODE, *OVERLOAD_CODES) and self._login_count < MAX_UNANSWERED

    @contextlib.contextmanager
    def borrow(self) -> Iterator[SqlSession]:
        """Borrow a session for a block. If the block fails or is canceled, the session's connection is closed."""
        session = self._idle.popleft() if self._idle else SqlSession()
        try:
            yield session
        except BaseException:
            session.close()
            raise
        finally:
            self._idle.append(session)

    async def connect(self, session: SqlSession) -> None:
        """Connect the session, unless it already has an unexpired connection.

        If all hosts fail, raise the last error. A rejected login is not repeated on any host.
        """
        if session.connection is not None and read_loop_time() < session.expires_at:
            return
        await _retire(session)
        self._login = self._login or await asyncio.to_thread(read_login, self._settings)
        *first_hosts, last_host = await self._list_hosts()
        for host in first_hosts:
            with contextlib.suppress(aiomysql.Error, OSError):
                await self._open(session, host)
                return
            self._gate.raise_if_rejected()
        await self._open(session, last_host)

    async def _list_hosts(self) -> list[str]:
        if self._settings.address:
            return [self._settings.address]
        try:
            instances = await self._lab.request_once("endpoints", self._lab.list_reachable, LIST_PERIOD_S)
        except PlatformError:
            if not self._servers:
                raise
        else:
            self._servers |= {each.service: each for each in instances if each.role is Role.TIDB}
        if not self._servers:
            raise SqlSetupError("no TiDB server found; pass --sql HOST:PORT, or set `address` under [sql]")
        return self._random.sample(sorted(self._servers), len(self._servers))

    async def _open(self, session: SqlSession, host: str) -> None:
        session.close()
        session.host = host
        async with asyncio.timeout(self._login_timeout_s):
            address, port = await self._resolve(host)
            session.connection = await self._gate.log_in(partial(self._log_in, address, port))
            self._has_logged_in = True
            for statement in _SESSION_SETUP:
                await session.execute(statement)
        session.expires_at = read_loop_time() + self._random.uniform(MIN_LIFETIME_S, MAX_LIFETIME_S)

    async def _log_in(self, address: str, port: int | None) -> Any:
        self._login_count += 1
        if self._lab.connect_simulated_sql is not None:
            return await self._lab.connect_simulated_sql(address)
        return await open_connection(address, port, self._login)

    async def _resolve(self, host: str) -> tuple[str, int | None]:
        server = self._servers.get(host)
        if server is None:
            return split_address(host)
        port = find_bound_port(server.command, "-P") or Role.TIDB.traits.client_port
        try:
            return await self._lab.open_port(server, port)
        except PlatformError as error:
            raise aiomysql.OperationalError(int(CANNOT_CONNECT_CODE), str(error)) from error

    def close(self) -> None:
        """Close the idle connections."""
        for session in self._idle:
            session.close()


async def _retire(session: SqlSession) -> None:
    """Send COM_QUIT, which has no response, so that the server does not log an aborted connection."""
    if session.connection is not None:
        with contextlib.suppress(aiomysql.Error, OSError):
            await session.connection.ensure_closed()
    session.close()


def read_login(settings: SqlSettings) -> dict[str, Any]:
    """Return the connection arguments that come from the settings. Raises SqlSetupError."""
    try:
        password = os.environ.get(SQL_PASSWORD_VARIABLE) or resolve_secret(settings.password or "")
    except MissingSecretError as error:
        raise SqlSetupError(f"sql.password: {error}; see [sql] in the config file") from error
    # aiomysql encodes passwords as Latin-1, so pass each UTF-8 byte as one character.
    as_sent = password.encode(errors="surrogateescape").decode("latin-1")
    register_secret(password, as_sent)
    user = os.environ.get(SQL_USER_VARIABLE) or settings.user
    register_names(user)
    return {
        "user": user,
        "password": as_sent,
        "ssl": _build_tls(settings),
    }


def _build_tls(settings: SqlSettings) -> ssl.SSLContext | None:
    """Build the TLS context, or return None if TLS is off.

    The server certificate is verified only if `sql.ca` is set. The host name is never verified, because connections may
    use forwarded ports and TiDB's default certificate is self-signed.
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
        raise SqlSetupError(f"sql.ca: failed to read certificate {settings.ca} ({error.strerror})") from error
    return context
