"""WebSocket connections to an API server, using aiohttp. This module is only imported for port-forwarding."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any

import aiohttp

from console.util.http.http_client import HttpError
from console.util.http.http_proxy import ProxyError, open_socks_tunnel

from .config import KubeAccess
from .credentials import Credentials
from .proxy import is_socks

CLOSE_DEADLINE_S = 1.0  # how long to wait for the peer's close frame
SWITCHING_STATUS = 101


class NoUpgradeError(Exception):
    """A WebSocket handshake got a regular HTTP response. Implements `ApiResponse`, and must be closed."""

    def __init__(self, response: aiohttp.ClientResponse) -> None:
        self._response = response
        self.status_code = response.status
        self.reason = response.reason or ""
        self.headers: Mapping[str, str] = response.headers

    async def aiter_raw(self) -> AsyncIterator[bytes]:
        """Yield the response body, stopping silently on a connection error."""
        with contextlib.suppress(aiohttp.ClientError):
            async for piece in self._response.content.iter_any():
                yield piece

    def close(self) -> None:
        self._response.close()


class WebSockets:
    def __init__(self, access: KubeAccess, connect_s: float) -> None:
        self._access = access
        self._session = aiohttp.ClientSession(
            connector=_SocksConnector(access.proxy or "") if is_socks(access.proxy) else aiohttp.TCPConnector(limit=0),
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=connect_s),
            cookie_jar=aiohttp.DummyCookieJar(),
            auto_decompress=False,
            middlewares=(_demand_upgrade,),
        )

    @contextlib.asynccontextmanager
    async def connect(
        self, path: str, parameters: Mapping[str, Sequence[str]], protocol: str, credentials: Credentials
    ) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
        """Yield a WebSocket. Raises NoUpgradeError, HttpError and OSError."""
        try:
            async with self._session.ws_connect(
                self._access.server + path,
                params=parameters,
                protocols=(protocol,),
                timeout=aiohttp.ClientWSTimeout(ws_close=CLOSE_DEADLINE_S),
                headers=credentials.headers,
                ssl=credentials.tls or True,
                server_hostname=(self._access.cluster.tls_server_name or None) if credentials.tls else None,
                proxy=None if is_socks(self._access.proxy) else self._access.proxy,
            ) as connection:
                yield connection
        except aiohttp.ClientError as error:
            raise _translate_error(error) from error.__cause__

    async def close(self) -> None:
        await self._session.close()


def _translate_error(error: aiohttp.ClientError) -> HttpError:
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return ProxyError(error.message, error.status)
    if isinstance(error, aiohttp.ClientProxyConnectionError):
        return ProxyError(str(error))
    if isinstance(error, aiohttp.ClientResponseError):  # its default message includes the whole request
        return HttpError("RemoteProtocolError", f"the response is not HTTP ({' '.join(error.message.split())[:100]})")
    return HttpError("ConnectError", str(error))


async def _demand_upgrade(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Raise NoUpgradeError before aiohttp can follow a redirect or discard the error body."""
    response = await send(request)
    if response.status != SWITCHING_STATUS:
        raise NoUpgradeError(response)
    return response


class _SocksConnector(aiohttp.BaseConnector):
    """An aiohttp connector that connects through a SOCKS5 proxy. Proxy failures raise ProxyError."""

    allowed_protocol_schema_set = frozenset({"http", "https", "ws", "wss"})

    def __init__(self, proxy: str) -> None:
        super().__init__(limit=0)
        self._proxy = proxy

    async def _create_connection(self, req: Any, traces: Any, timeout: aiohttp.ClientTimeout) -> Any:  # noqa: ASYNC109
        del traces
        async with asyncio.timeout(timeout.sock_connect):
            tunnel = await open_socks_tunnel(self._proxy, req.url.raw_host, req.port)
        context = req.ssl if req.is_ssl() and isinstance(req.ssl, ssl.SSLContext) else None
        name = (req.server_hostname or req.url.raw_host) if context else None
        _, protocol = await self._loop.create_connection(self._factory, sock=tunnel, ssl=context, server_hostname=name)
        return protocol
