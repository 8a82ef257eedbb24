"""A keep-alive HTTP connection pool for PD members and stores, using the cluster's certificates."""

import json
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any

from console.util.http.http_client import HttpPool, Response

from .tls import TlsAccess

MAX_CONNECTIONS = 16  # per server


class HttpConnections:
    """A pool of connections.

    Args:
        at_once: Maximum number of simultaneous requests to one server.
    """

    def __init__(self, tls: TlsAccess, at_once: int = MAX_CONNECTIONS) -> None:
        self._tls = tls
        self._pool = HttpPool(at_once)

    def stream(
        self,
        method: str,
        url: str,
        *,
        deadline_s: float,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
        name: str = "",
    ) -> AbstractAsyncContextManager[Response]:
        """Send a request and yield the response before its body is read. Raises HttpError.

        Args:
            deadline_s: The timeout for connecting, and for each read.
            body: Sent as JSON unless None.
            name: The name that the server's certificate must contain.
        """
        content_type = {} if body is None else {"Content-Type": "application/json"}
        return self._pool.stream(
            method,
            url,
            connect_s=deadline_s,
            read_s=deadline_s,
            headers={**content_type, **(headers or {})}.items(),
            body=b"" if body is None else json.dumps(body).encode(),
            context=self._tls.get_context(url),
            name=name,
        )

    async def close(self) -> None:
        """Close all connections. This is idempotent, and the pool can be reused afterward."""
        await self._pool.close()
