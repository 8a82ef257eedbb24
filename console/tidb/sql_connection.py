"""Opens a SQL connection, and never falls back from TLS to plaintext."""

import warnings
from typing import Any

import aiomysql

from .sql_errors import TLS_FAILED_CODE

_CLIENT_SSL = 0x800  # the capability flag with which a server's greeting offers TLS


class _TlsOnlyConnection(aiomysql.Connection):  # type: ignore[misc]  # aiomysql has no type hints
    """Refuses a server that does not offer TLS, where aiomysql would log in unencrypted.

    aiomysql has no public hook between the greeting and the login. A separate probe connection would not be enough,
    because a proxy can route each connection to a different server.
    """

    async def _request_authentication(self) -> None:
        if not self.server_capabilities & _CLIENT_SSL:
            message = f"{self.host} does not offer TLS, so no credentials were sent"
            raise aiomysql.OperationalError(int(TLS_FAILED_CODE), message)
        await super()._request_authentication()


async def open_connection(host: str, port: int | None, login: dict[str, Any]) -> Any:
    """Connect and log in. If `login` has an SSL context, a server without TLS causes MySQL error 2026."""
    warnings.filterwarnings("ignore", category=aiomysql.Warning)  # The driver prints the server's warnings to stderr.
    if login["ssl"] is None:
        return await aiomysql.connect(host=host, port=port, autocommit=True, **login)
    connection = _TlsOnlyConnection(host=host, port=port, autocommit=True, **login)
    await connection._connect()
    return connection
