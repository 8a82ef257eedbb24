"""HTTP connections through an HTTP, HTTPS or SOCKS5 proxy."""

import asyncio
import ipaddress
import socket
import ssl
from typing import cast
from urllib.parse import SplitResult, unquote, urlsplit

from .http_client import HttpError, HttpPool, describe_cause
from .http_connection import CONNECTION_ERRORS, HttpConnection, build_tls_options, open_connection
from .http_request import Headers, Url, encode_request, format_authority, parse_url

SOCKS_SCHEMES = ("socks5", "socks5h")  # as in Go, the proxy resolves host names for both schemes
SOCKS_PORT = 1080
_NO_LOGIN = 0
_PASSWORD_LOGIN = 2
_REFUSAL_BY_CODE = {2: "not allowed", 3: "network unreachable", 4: "host unreachable", 5: "connection refused"}


class ProxyError(HttpError):
    """The connection through the proxy failed.

    Args:
        status: The HTTP status code if the proxy refused the tunnel, or None.
    """

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__("ProxyError", message)
        self.status = status


class HttpProxyPool(HttpPool):
    """A pool that connects through an HTTP proxy. Plain requests are forwarded, and TLS uses a CONNECT tunnel.

    Args:
        context: The TLS context for connecting to an `https` proxy when the server uses plain HTTP. If the server uses
            TLS, its context is also used for the proxy, as in Go.
    """

    def __init__(self, proxy: str, context: ssl.SSLContext | None) -> None:
        super().__init__()
        self._proxy = parse_url(proxy)
        self._context = context
        self._login = [("Proxy-Authorization", self._proxy.authorization)] if self._proxy.authorization else []

    def _encode_request(self, method: str, url: Url, headers: Headers, body: bytes) -> bytes:
        if url.scheme == "https":
            return super()._encode_request(method, url, headers, body)
        target = f"http://{url.authority}{url.target}"
        return encode_request(method, target, url.authority, [*headers, *self._login], body)

    async def _connect(self, url: Url, context: ssl.SSLContext | None, name: str, deadline_s: float) -> HttpConnection:
        proxy_context = (context or self._context) if self._proxy.scheme == "https" else None
        try:
            to_proxy = await open_connection(self._proxy, proxy_context, "", deadline_s)
        except OSError as error:
            raise ProxyError(describe_cause(error)) from error
        if context is None:
            return to_proxy
        try:
            await self._open_tunnel(to_proxy, format_authority(url.host, url.port))
            connection = HttpConnection()
            transport = await asyncio.get_running_loop().start_tls(
                to_proxy.transport, connection, context, server_hostname=name or url.host
            )
        except BaseException:
            to_proxy.close()
            raise
        connection.connection_made(cast("asyncio.Transport", transport))
        return connection

    async def _open_tunnel(self, to_proxy: HttpConnection, authority: str) -> None:
        to_proxy.send_request(encode_request("CONNECT", authority, authority, self._login), "CONNECT")
        try:
            response = await to_proxy.read_head(None)
        except CONNECTION_ERRORS as error:
            raise ProxyError(describe_cause(error)) from error
        if response.status_code >= 300:
            raise ProxyError(response.reason.decode("latin-1"), response.status_code)
        if to_proxy.transport.is_closing():
            raise ProxyError("it closed the connection")


class SocksPool(HttpPool):
    def __init__(self, proxy: str) -> None:
        super().__init__()
        self._proxy = proxy

    async def _connect(self, url: Url, context: ssl.SSLContext | None, name: str, _: float) -> HttpConnection:
        sock = await open_socks_tunnel(self._proxy, url.host, url.port)
        options = build_tls_options(url, context, name)
        return (await asyncio.get_running_loop().create_connection(HttpConnection, sock=sock, **options))[1]


async def open_socks_tunnel(proxy: str, host: str, port: int) -> socket.socket:
    """Return a socket that is connected to a server through a SOCKS5 proxy. Raises ProxyError."""
    try:
        return await _negotiate_tunnel(urlsplit(proxy), host, port)
    except EOFError as error:
        raise ProxyError("it closed the connection") from error
    except (OSError, ValueError) as error:
        raise ProxyError(describe_cause(error)) from error


async def _negotiate_tunnel(proxy: SplitResult, host: str, port: int) -> socket.socket:
    reader, writer = await asyncio.open_connection(proxy.hostname, proxy.port or SOCKS_PORT)
    try:
        await _log_in(proxy, reader, writer)
        writer.write(b"\5\1\0" + _encode_host(host) + port.to_bytes(2))
        _, outcome, _, kind = await reader.readexactly(4)
        if outcome:
            raise ValueError(
                f"it failed to connect to {host}:{port}: {_REFUSAL_BY_CODE.get(outcome, f'code {outcome}')}"
            )
        await reader.readexactly(({1: 4, 4: 16}.get(kind) or (await reader.readexactly(1))[0]) + 2)
        tunnel: socket.socket = writer.get_extra_info("socket").dup()
        return tunnel
    finally:
        writer.transport.abort()


async def _log_in(proxy: SplitResult, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    methods = (_NO_LOGIN, _PASSWORD_LOGIN) if proxy.username else (_NO_LOGIN,)
    writer.write(bytes((5, len(methods), *methods)))
    version, method = await reader.readexactly(2)
    if version != 5 or method not in methods:
        raise ValueError("it requires authentication" if version == 5 else "it does not support SOCKS5")
    if method == _PASSWORD_LOGIN:
        writer.write(b"\1" + b"".join(_encode_text(unquote(part or "")) for part in (proxy.username, proxy.password)))
        if (await reader.readexactly(2))[1]:
            raise ValueError("it rejected the username and password")


def _encode_host(host: str) -> bytes:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return b"\3" + _encode_text(host)
    return (b"\1" if address.version == 4 else b"\4") + address.packed


def _encode_text(text: str) -> bytes:
    return bytes([len(text.encode())]) + text.encode()
