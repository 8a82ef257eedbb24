"""Connections of aiohttp through a SOCKS5 proxy, such as that of `ssh -D` (RFC 1928, and RFC 1929 for the login)."""

from __future__ import annotations

import asyncio
import ipaddress
import socket
import ssl
from typing import Any
from urllib.parse import unquote, urlsplit

import aiohttp

DEFAULT_PORT = 1080
_NO_LOGIN, _PASSWORD_LOGIN = 0, 2
_REFUSAL_BY_CODE = {2: "not allowed", 3: "network unreachable", 4: "host unreachable", 5: "connection refused"}


class SocksConnector(aiohttp.BaseConnector):
    """A pool whose connections all go through one proxy. A failure of the proxy is a SocksError."""

    allowed_protocol_schema_set = frozenset({"http", "https", "ws", "wss"})

    def __init__(self, proxy: str, keepalive_s: float) -> None:
        super().__init__(limit=0, keepalive_timeout=keepalive_s)
        self._proxy = urlsplit(proxy)

    async def _create_connection(self, req: Any, traces: Any, timeout: aiohttp.ClientTimeout) -> Any:  # noqa: ASYNC109
        del traces
        try:
            async with asyncio.timeout(timeout.sock_connect):
                carrier = await self._open_carrier(req.url.raw_host, req.port)
        except (OSError, EOFError, ValueError) as error:
            raise SocksError(str(error) or "no answer in time") from error
        context = req.ssl if req.is_ssl() and isinstance(req.ssl, ssl.SSLContext) else None
        name = (req.server_hostname or req.url.raw_host) if context else None
        _, protocol = await self._loop.create_connection(self._factory, sock=carrier, ssl=context, server_hostname=name)
        return protocol

    async def _open_carrier(self, host: str, port: int) -> socket.socket:
        reader, writer = await asyncio.open_connection(self._proxy.hostname, self._proxy.port or DEFAULT_PORT)
        try:
            await self._log_in(reader, writer)
            writer.write(b"\5\1\0" + _encode_host(host) + port.to_bytes(2))
            _, outcome, _, kind = await reader.readexactly(4)
            if outcome:
                raise ValueError(
                    f"it does not connect to {host}:{port}: {_REFUSAL_BY_CODE.get(outcome, f'code {outcome}')}"
                )
            await reader.readexactly(({1: 4, 4: 16}.get(kind) or (await reader.readexactly(1))[0]) + 2)
            carrier: socket.socket = writer.get_extra_info("socket").dup()
            return carrier
        except EOFError as error:
            raise EOFError("it closed the connection") from error
        finally:
            writer.transport.abort()

    async def _log_in(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        methods = (_NO_LOGIN, _PASSWORD_LOGIN) if self._proxy.username else (_NO_LOGIN,)
        writer.write(bytes((5, len(methods), *methods)))
        version, method = await reader.readexactly(2)
        if version != 5 or method not in methods:
            raise ValueError("it demands a login" if version == 5 else "it does not speak SOCKS5")
        if method == _PASSWORD_LOGIN:
            pair = (self._proxy.username, self._proxy.password)
            writer.write(b"\1" + b"".join(_encode_text(unquote(part or "")) for part in pair))
            if (await reader.readexactly(2))[1]:
                raise ValueError("it refuses the user and password")


class SocksError(aiohttp.ClientError):
    """The proxy cannot be reached, or refuses."""


def _encode_host(host: str) -> bytes:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return b"\3" + _encode_text(host)
    return (b"\1" if address.version == 4 else b"\4") + address.packed


def _encode_text(text: str) -> bytes:
    return bytes([len(text.encode())]) + text.encode()
