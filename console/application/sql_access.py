"""The connections with which the console monitors the SQL path. They send no statement unless they inspect."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from console.consistency import sql_errors
from console.consistency.sql_connection import open_connection
from console.consistency.sql_identity import verify_cluster
from console.consistency.sql_pool import SqlSession, read_login
from console.model.error_codes import OTHER_CODE, TIMEOUT_CODE, describe_code
from console.model.sql_evidence import ConnectResult, SqlInspection
from console.settings import SqlSettings
from console.tikv.address import split_address
from console.tikv.pd_client import PdClient

from .sql_inspection import MISSING_GRANT, QUERY_TIMEOUT_S, inspect_sessions

CONNECT_TIMEOUT_S = 2.5
_GREETING_BYTES = 5  # the packet header, and the protocol version or an error marker
_RESULT_BY_CODE = {
    TIMEOUT_CODE: ConnectResult.SILENT,
    OTHER_CODE: ConnectResult.CLOSED,
    sql_errors.CONNECTION_LOST_CODE: ConnectResult.CLOSED,
    sql_errors.CANNOT_CONNECT_CODE: ConnectResult.REFUSED,
}
# These say nothing about the credentials.
_OVERLOAD_CODES = ("1040", "1053", "1105", "1203", "1226", "8027", "9001", "9002", "9003", "9005")


class SqlAccess:
    """Tests addresses and inspects TiDB. After one rejected login it never logs in again, so it cannot lock an account.

    Args:
        connect_simulated: Replaces the network with the simulator.
    """

    def __init__(
        self, settings: SqlSettings, pd: PdClient, connect_simulated: Callable[[str], Awaitable[Any]] | None = None
    ) -> None:
        self._settings = settings
        self._pd = pd
        self._connect_simulated = connect_simulated
        self._login: dict[str, Any] = {}
        self._login_lock = asyncio.Lock()
        self._inspection_lock = asyncio.Lock()
        self._has_logged_in = False
        self._is_cluster_verified = False
        self._lacks_grant = False
        self.is_wrong_cluster = False
        self.login_problem = ""  # why the console no longer logs in

    async def read_greeting(self, address: str) -> ConnectResult:
        """Test whether a MySQL server answers at an address, without sending anything."""
        host, port = split_address(address)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                if self._connect_simulated is not None:
                    (await self._connect_simulated(host)).close()
                else:
                    reader, writer = await asyncio.open_connection(host, port)
                    with contextlib.closing(writer):
                        await reader.readexactly(_GREETING_BYTES)
        except ConnectionRefusedError:
            return ConnectResult.REFUSED
        except Exception as error:  # noqa: BLE001 - every failure is a result
            return _RESULT_BY_CODE.get(sql_errors.classify_error(error), ConnectResult.ACCEPTED)
        return ConnectResult.ACCEPTED

    async def probe_endpoint(self, address: str) -> tuple[ConnectResult, str]:
        """Return the result of a login and its error code. TiDB enforces `max_connections` only after the greeting."""
        result = await self.read_greeting(address)
        if result is not ConnectResult.ACCEPTED:
            return result, ""
        try:
            async with self._log_in(address):
                return result, ""
        except TimeoutError:
            return ConnectResult.LOGIN_HANGS, ""
        except Exception as error:  # noqa: BLE001 - the driver can raise any exception on malformed input
            code = sql_errors.classify_error(error)
            return (result, "") if self.login_problem else (_RESULT_BY_CODE.get(code, ConnectResult.REJECTED), code)

    async def inspect(self, address: str) -> SqlInspection:
        """Run the fixed queries. Only one inspection runs at a time."""
        async with self._inspection_lock:
            if self._lacks_grant:
                return SqlInspection(problem=MISSING_GRANT)
            try:
                async with self._log_in(address) as session:
                    await self._verify_cluster(session)
                    inspection = await inspect_sessions(session)
            except Exception as error:  # noqa: BLE001 - as above
                reason = f"login failed ({describe_code(sql_errors.classify_error(error))})"
                return SqlInspection(problem=self.login_problem or reason)
            self._lacks_grant = inspection.problem == MISSING_GRANT
            return inspection

    async def _verify_cluster(self, session: SqlSession) -> None:
        if self._is_cluster_verified:
            return
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                await verify_cluster(session, self._pd)
        except sql_errors.SqlSetupError as error:
            self.login_problem = str(error)
            self.is_wrong_cluster = True
            raise
        self._is_cluster_verified = True

    @contextlib.asynccontextmanager
    async def _log_in(self, address: str) -> AsyncIterator[SqlSession]:
        async with self._login_lock:
            if self.login_problem:
                raise sql_errors.SqlSetupError(self.login_problem)
            try:
                session = SqlSession(address, await self._connect(address))
            except Exception as error:
                self.login_problem = self._find_login_problem(error)
                raise
        self._has_logged_in = True
        with contextlib.closing(session):
            yield session
            with contextlib.suppress(OSError):
                await session.connection.ensure_closed()

    async def _connect(self, address: str) -> Any:
        host, port = split_address(address)
        self._login = self._login or await asyncio.to_thread(read_login, self._settings)
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            if self._connect_simulated is not None:
                return await self._connect_simulated(host)
            return await open_connection(host, port, self._login)

    def _find_login_problem(self, error: Exception) -> str:
        """Describe a login failure that a retry cannot fix, or return an empty string."""
        if isinstance(error, sql_errors.SqlSetupError):
            return str(error)
        code = sql_errors.classify_error(error)
        # TiDB rejects some authentication methods by closing the connection.
        is_closed_at_first_login = _RESULT_BY_CODE.get(code) is ConnectResult.CLOSED and not self._has_logged_in
        if code in (*_RESULT_BY_CODE, *_OVERLOAD_CODES) and not is_closed_at_first_login:
            return ""
        return f"the SQL login was rejected ({describe_code(code)}); {sql_errors.suggest_login_remedy(code)}"
