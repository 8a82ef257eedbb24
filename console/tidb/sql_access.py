"""The connections with which the console monitors the SQL path. They send no statement unless they inspect."""

import asyncio
import contextlib
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from typing import Any

import aiomysql

from console.model.sql.error_codes import OTHER_CODE, TIMEOUT_CODE, describe_code
from console.model.sql.sql_evidence import ConnectResult, InspectionTopic, SqlInspection
from console.settings import SqlSettings
from console.tikv.address import split_address
from console.tikv.deadlines import Deadlines
from console.tikv.pd_client import PdClient

from . import sql_errors
from .login_history import RETRY_ADVICE, LoginHistory, LoginRecord
from .sql_connection import open_connection
from .sql_grants import require_process_grant
from .sql_identity import verify_cluster
from .sql_inspection import QUERY_TIMEOUT_S, inspect_sessions
from .sql_pool import SqlSession, read_login

CONNECT_TIMEOUT_S = 2.5
GREETING_ROUND_TRIPS = 2
LOGIN_ROUND_TRIPS = 8  # with TLS, a change of the authentication method, and session settings
# A slow server may still reject the credentials, and that response must not be missed.
LOGIN_TIMEOUT_S = 10.0
FIRST_LOGIN_TIMEOUT_S = 30.0
_GREETING_BYTES = 5  # the packet header, and the protocol version or an error marker
_RESULT_BY_CODE = {
    TIMEOUT_CODE: ConnectResult.SILENT,
    OTHER_CODE: ConnectResult.CLOSED,
    sql_errors.CONNECTION_LOST_CODE: ConnectResult.CLOSED,
    sql_errors.CANNOT_CONNECT_CODE: ConnectResult.REFUSED,
}
_LoginResult = tuple[ConnectResult, str]  # with the error code of a failed login


class SqlAccess:
    """Tests addresses and inspects TiDB. It does not repeat a rejected login, so it cannot lock an account.

    Args:
        connect_simulated: Replaces the network with the simulator.
        history: Stores rejections across runs. Without it, they last until `reload_credentials`.
    """

    def __init__(
        self,
        settings: SqlSettings,
        pd: PdClient,
        connect_simulated: Callable[[str], Awaitable[Any]] | None = None,
        history: LoginHistory | None = None,
    ) -> None:
        self._settings = settings
        self._pd = pd
        self.deadlines = Deadlines()  # a session replaces this with its own measurements
        self._connect_simulated = connect_simulated
        self._history = history
        self._login: dict[str, Any] = {}
        self._login_lock = asyncio.Lock()
        self._inspection_lock = asyncio.Lock()
        self._slow_login: asyncio.Task[_LoginResult] | None = None
        self._last_result: _LoginResult = (ConnectResult.ACCEPTED, "")
        self._has_logged_in = False
        self._is_cluster_verified = False
        self._is_blocked = False
        self._is_direct_login_safe = True
        self.login_problem = ""  # why the console cannot log in, if the cause is not an outage

    async def read_greeting(self, address: str) -> ConnectResult:
        """Test whether a MySQL server answers at an address, without sending anything."""
        host, port = split_address(address)
        is_connecting = False
        try:
            async with asyncio.timeout(self.deadlines.compute_unprobed(CONNECT_TIMEOUT_S, GREETING_ROUND_TRIPS)):
                if self._connect_simulated is not None:
                    (await self._connect_simulated(host)).close()
                else:
                    is_connecting = True
                    reader, writer = await _connect(host, port)
                    is_connecting = False
                    with contextlib.closing(writer):
                        await reader.readexactly(_GREETING_BYTES)
        except ConnectionRefusedError:
            return ConnectResult.REFUSED
        except (OSError, EOFError, UnicodeError, aiomysql.Error) as error:
            if is_connecting:
                return ConnectResult.UNREACHABLE
            return _RESULT_BY_CODE.get(sql_errors.classify_error(error), ConnectResult.ACCEPTED)
        return ConnectResult.ACCEPTED

    async def probe_login(self, address: str) -> _LoginResult:
        """Log in and out. A problem with the credentials is no outage, so it only sets `login_problem`.

        TiDB enforces `max_connections` only after the greeting, so `read_greeting` cannot detect that limit.
        A slow login continues in the background, and the next call waits for it instead of starting another.
        While no login can be attempted, the last result holds, so an outage does not appear to end.
        """
        with contextlib.suppress(sql_errors.SqlSetupError):  # This is not timed, because it may wait for PD or Vault.
            await self._load_credentials()
        login = self._slow_login or asyncio.create_task(self._try_login(address))
        self._slow_login = None
        try:
            await asyncio.wait({login}, timeout=self.deadlines.compute_unprobed(CONNECT_TIMEOUT_S, LOGIN_ROUND_TRIPS))
        finally:
            if not login.done():
                self._slow_login = login
        self._last_result = login.result() if login.done() else (ConnectResult.LOGIN_HANGS, "")
        return self._last_result

    async def probe_direct_login(self, address: str) -> ConnectResult | None:
        """Log in at a TiDB server, for comparison with the endpoint. Return None if that could lock the account.

        The account may be limited to the proxy's host, so an attempt is repeated only if the last one succeeded.
        """
        if self.login_problem or not self._is_direct_login_safe:
            return None
        if not self._has_logged_in:  # Untested credentials go through the history, one login at a time.
            if self._slow_login is not None:
                return None
            result, _ = await self._try_login(address)
            return None if self.login_problem else result
        self._is_direct_login_safe = False
        host, port = split_address(address)
        try:
            async with asyncio.timeout(self.deadlines.compute_unprobed(CONNECT_TIMEOUT_S, LOGIN_ROUND_TRIPS)):
                await (await self._open_connection(host, port)).ensure_closed()
        except TimeoutError:
            return ConnectResult.LOGIN_HANGS
        except Exception as error:  # noqa: BLE001 - as above
            return ConnectResult.REJECTED if sql_errors.classify_error(error) in sql_errors.OVERLOAD_CODES else None
        self._is_direct_login_safe = True
        return ConnectResult.ACCEPTED

    def reload_credentials(self) -> None:
        """Let the next login read the credentials and their history again, in case the user has changed either."""
        if self._is_blocked:
            self._is_blocked = False
            self._login = {}

    async def inspect(
        self, address: str, topics: Collection[InspectionTopic] = tuple(InspectionTopic)
    ) -> SqlInspection:
        """Run the fixed queries for these topics. Only one inspection runs at a time."""
        async with self._inspection_lock:
            try:
                async with self._log_in(address) as session:
                    await self._verify_cluster(session)
                    return await inspect_sessions(session, topics)
            except sql_errors.SqlSetupError as error:
                return SqlInspection(problem=str(error))
            except Exception as error:  # noqa: BLE001 - the driver can raise any exception on malformed input
                reason = f"login failed ({describe_code(sql_errors.classify_error(error))})"
                return SqlInspection(problem=self.login_problem or reason)

    async def open_session(self, address: str, *, is_own_server: bool = False) -> SqlSession | None:
        """Log in to monitor, and leave the connection open. Return None if that fails, or could lock the account.

        Raises SqlSetupError if the login works, but at another cluster or without the privilege to monitor.

        Args:
            is_own_server: The platform lists this server, so PD need not confirm it. PD may be down.
        """
        session = SqlSession(address)
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(session.close)
            try:
                await self._open_session(session)
                if not is_own_server:
                    await self._verify_cluster(session)
                async with asyncio.timeout(QUERY_TIMEOUT_S):
                    await require_process_grant(session)
            except Exception as error:  # The driver can raise any exception on malformed input.
                if isinstance(error, sql_errors.SqlSetupError) and session.connection is not None:
                    raise
                return None
            cleanup.pop_all()
        return session

    @property
    def is_login_accepted(self) -> bool:
        """Whether the credentials have worked, and have not been rejected since."""
        return self._has_logged_in and not self._is_blocked

    async def close(self) -> None:
        """Abandon a login that is still in flight."""
        if self._slow_login is not None:
            self._slow_login.cancel()
            await asyncio.wait({self._slow_login})

    async def _try_login(self, address: str) -> _LoginResult:
        try:
            async with self._log_in(address):
                return ConnectResult.ACCEPTED, ""
        except TimeoutError:
            return ConnectResult.LOGIN_HANGS, ""
        except Exception as error:  # noqa: BLE001 - as above
            if self.login_problem:
                return self._last_result
            code = sql_errors.classify_error(error)
            return _RESULT_BY_CODE.get(code, ConnectResult.REJECTED), code

    async def _verify_cluster(self, session: SqlSession) -> None:
        """Only a success is cached, because PD can briefly lack the registration of a TiDB server."""
        if not self._is_cluster_verified:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                await verify_cluster(session, self._pd)
            self._is_cluster_verified = True

    async def _load_credentials(self) -> None:
        """Raises SqlSetupError."""
        if self._is_blocked:
            raise sql_errors.SqlSetupError(self.login_problem)
        try:
            login = self._login or await asyncio.to_thread(read_login, self._settings)
            if self._history is not None:
                # TLS is included, because TiDB also rejects a correct password if the account requires it.
                await self._history.select_credentials((login["user"], login["password"], bool(login["ssl"])))
        except sql_errors.SqlSetupError as error:
            self._block_logins(str(error))
            raise
        self._login = login

    @contextlib.asynccontextmanager
    async def _log_in(self, address: str) -> AsyncIterator[SqlSession]:
        session = SqlSession(address)
        with contextlib.closing(session):
            await self._open_session(session)
            yield session
            if session.connection is not None:
                with contextlib.suppress(OSError):
                    await session.connection.ensure_closed()

    async def _open_session(self, session: SqlSession) -> None:
        timeout_s = LOGIN_TIMEOUT_S if self._has_logged_in else FIRST_LOGIN_TIMEOUT_S
        await self._load_credentials()
        async with asyncio.timeout(timeout_s), self._login_lock:
            await self._connect_unless_rejected(session)

    async def _connect_unless_rejected(self, session: SqlSession) -> None:
        await self._load_credentials()  # The login that held the lock may have been rejected.
        self.login_problem = ""
        attempt = contextlib.nullcontext(LoginRecord()) if self._history is None else self._history.attempt()
        try:
            async with attempt as record:
                await self._connect(session, record)
        except sql_errors.SqlSetupError as error:
            self._block_logins(str(error))
            raise

    async def _connect(self, session: SqlSession, record: LoginRecord) -> None:
        host, port = split_address(session.host)
        try:
            session.connection = await self._open_connection(host, port)
        except Exception as error:
            code = sql_errors.classify_error(error)
            if code != TIMEOUT_CODE:
                record.unanswered -= 1
            self._note_failure(session.host, code, record)
            raise
        self._has_logged_in = True
        record.was_accepted = True
        record.unanswered = 0

    async def _open_connection(self, host: str, port: int | None) -> Any:
        if self._connect_simulated is not None:
            return await self._connect_simulated(host)
        return await open_connection(host, port, self._login)

    def _note_failure(self, address: str, code: str, record: LoginRecord) -> None:
        login = f"the SQL login of {self._login['user']} at {address}"
        cause = f"({describe_code(code)}); {sql_errors.suggest_login_remedy(code)}"
        # TiDB rejects some authentication methods by closing the connection, but so does a proxy during a failover.
        is_closed_at_first_login = _RESULT_BY_CODE.get(code) is ConnectResult.CLOSED and not self._has_logged_in
        if is_closed_at_first_login or code == sql_errors.TLS_FAILED_CODE:
            self.login_problem = f"{login} failed {cause}"
        elif code not in (*_RESULT_BY_CODE, *sql_errors.OVERLOAD_CODES):
            record.rejection = f"{login} was rejected on {time.strftime('%Y-%m-%d %H:%M')} {cause}; {RETRY_ADVICE}"
            self._block_logins(record.rejection)
            self._last_result = (ConnectResult.ACCEPTED, "")  # The server has processed a login.

    def _block_logins(self, problem: str) -> None:
        self._is_blocked = True
        self.login_problem = problem


async def _connect(host: str, port: int | None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Try each address of a host. If all fail, raise ConnectionRefusedError if any was refused, or else OSError.

    `open_connection` merges the errors of several addresses into text, and uvloop lacks its `all_errors` option.
    """
    errors = []
    for *_, address in await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM):
        try:
            return await asyncio.open_connection(str(address[0]), port)
        except OSError as error:
            errors.append(error)
    raise max(errors, key=lambda error: isinstance(error, ConnectionRefusedError))
