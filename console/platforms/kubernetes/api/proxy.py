"""The proxy before an API server: the one of `proxy-url`, else the one that Go takes from the environment."""

from __future__ import annotations

import asyncio
import ipaddress
import os
import socket
import ssl
from typing import Any
from urllib.parse import unquote, urlsplit

import aiohttp

from console.model.text import register_credentials

DEFAULT_PORT = 1080
_NO_LOGIN = 0
_PASSWORD_LOGIN = 2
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


SOCKS_SCHEMES = ("socks5", "socks5h")  # Go lets the proxy resolve the name with both


def choose_proxy(server: str, proxy_url: str) -> str | None:
    """Return the URL of the proxy that leads to a server, or None. Raises ValueError for one that cannot be used."""
    origin = "proxy-url"
    proxy = proxy_url
    if not proxy:
        origin = f"{urlsplit(server).scheme}_proxy"
        proxy = _read_variable(origin)
        if not proxy or _is_exempt(server):
            return None
        proxy = proxy if "://" in proxy else f"http://{proxy}"
    try:
        parts = urlsplit(register_credentials(proxy))
        is_valid = parts.scheme in ("http", "https", *SOCKS_SCHEMES) and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError(f"{origin} must be a URL with http, https or socks5, not {describe_proxy(proxy)!r}")
    return parts.geturl()


def describe_proxy(proxy: str) -> str:
    """Return the URL without its login."""
    scheme, separator, rest = proxy.rpartition("://")
    return scheme + separator + rest.rpartition("@")[2]


def _read_variable(name: str) -> str:
    return (os.environ.get(name.upper()) or os.environ.get(name, "")).strip()


def _is_exempt(server: str) -> bool:
    """Return whether the server is on the loopback, or `no_proxy` lists it."""
    parts = urlsplit(server)
    host = parts.hostname or ""
    port = parts.port or (443 if parts.scheme == "https" else 80)
    entries = ("127.0.0.0/8", "::1", *_read_variable("no_proxy").lower().split(","))
    return host == "localhost" or any(_is_listed(host, port, entry.strip()) for entry in entries)


def _is_listed(host: str, port: int, entry: str) -> bool:
    """Return whether an entry names the host: as `*`, a network, an address, a domain, or `.domain` for the names
    below it."""
    entry = entry.removesuffix(f":{port}").strip("[]")
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False)
    except ValueError:
        domain = entry.removeprefix("*")
        return entry in ("*", host) or (bool(domain) and host.endswith(f".{domain.removeprefix('.')}"))
