"""HTTP connections to a Docker engine over a Unix socket, TCP, TLS or SSH."""

import asyncio
import os
import socket
import ssl
import subprocess
import threading
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import cached_property
from urllib.parse import SplitResult, urlencode, urlsplit

from console.util.http import http_body
from console.util.http.http_client import HttpPool, Response, UnixPool
from console.util.http.http_connection import HttpConnection
from console.util.http.http_request import format_authority
from console.util.input import caps

from .endpoint import DEFAULT_URL, UNIX_SCHEMES, EngineEndpoint, EngineTls
from .errors import EngineError
from .refusals import MAX_REFUSAL_BYTES, build_refusal, is_refusal

IDLE_SSH_S = 600.0  # keep idle connections, because each new one requires a login
_HIDDEN_FROM_SSH = ("LD_LIBRARY_PATH", "SSL_CERT_FILE")  # matches the SDK, which also removes them


class EngineConnections:
    """The connection pool for one engine. Proxy environment variables are ignored."""

    def __init__(self, where: EngineEndpoint) -> None:
        self._where = where
        self._pool: HttpPool | None = None
        self._base_url = "http://docker"

    @asynccontextmanager
    async def stream(
        self, method: str, path: str, query: Mapping[str, str | int], connect_s: float
    ) -> AsyncIterator[Response]:
        """Send a request and yield the successful response with its body unread. The caller must set a deadline.

        Raises EngineError for an error response or an invalid address, OSError for unreadable certificates, HttpError,
        or ExcessError.
        """
        pool = self._get_pool()
        url = f"{self._base_url}{path}?{urlencode(query)}"
        context = self._context if url.startswith("https://") else None
        async with pool.stream(method, url, connect_s=connect_s, read_s=None, context=context) as response:
            http_body.refuse_compressed(response.headers)
            if is_refusal(response.status_code, response.headers):
                content = await http_body.read_body(response, caps.ENGINE_RESPONSE, MAX_REFUSAL_BYTES)
                raise build_refusal(method, path, response.status_code, content)
            yield response

    async def close(self) -> None:
        if self._pool is not None:
            await self._pool.close()

    @cached_property
    def _context(self) -> ssl.SSLContext:
        return (self._where.tls or EngineTls()).build_context()

    def _get_pool(self) -> HttpPool:
        if self._pool is None:
            try:
                self._pool = self._build_pool(self._where.url.strip())
            except ValueError as error:
                raise EngineError(f"invalid engine address: {error}", retryable=True) from error
        return self._pool

    def _build_pool(self, url: str) -> HttpPool:
        """Create the pool for an engine URL. For a TCP address, this also sets `_base_url`. Raises ValueError."""
        scheme, _, location = url.rpartition("://")
        if scheme in UNIX_SCHEMES:
            return UnixPool(location.rstrip("/") or DEFAULT_URL.removeprefix("unix://"))

        parts = urlsplit(url if scheme else f"tcp://{url}")
        if parts.query or parts.fragment or parts.password:
            raise ValueError("the URL must not contain a password, query or fragment")
        if parts.scheme == "ssh":
            return _SshPool(parts)
        if parts.scheme not in ("tcp", "http", "https"):
            raise ValueError("the URL must begin with unix://, tcp://, http://, https:// or ssh://")
        if not parts.port:
            raise ValueError("a port is required")

        http_scheme = parts.scheme
        if parts.scheme == "tcp":
            http_scheme = "http" if self._where.tls is None else "https"
        authority = format_authority(parts.hostname or "127.0.0.1", parts.port)
        self._base_url = f"{http_scheme}://{authority}{parts.path.rstrip('/')}"
        return HttpPool()


class _SshPool(HttpPool):
    """A pool whose connections each run `docker system dial-stdio` over SSH, like the Docker CLI."""

    def __init__(self, address: SplitResult) -> None:
        super().__init__(idle_s=IDLE_SSH_S)
        if not address.hostname or address.path.strip("/"):
            raise ValueError("the URL must have the form ssh://[USER@]HOST[:PORT]")
        user = ["-l", address.username] if address.username else []
        port = ["-p", str(address.port)] if address.port else []
        # `address.hostname` is lowercased, but an SSH alias must keep its case.
        _, _, host_and_port = address.netloc.rpartition("@")
        host = host_and_port.removesuffix(f":{address.port}").strip("[]")
        # Ctrl-C and SIGHUP reach every process on the terminal, but the revert that follows needs this connection.
        ignoring_interrupts = ["/bin/sh", "-c", 'trap "" INT HUP; exec "$@"', "sh"]
        self._command = [*ignoring_interrupts, "ssh", *user, *port, "--", host, "docker system dial-stdio"]

    async def _connect(self, *_: object) -> HttpConnection:
        own_end, ssh_end = socket.socketpair()
        try:
            with ssh_end:
                process = self._start_ssh(ssh_end)
        except OSError:
            own_end.close()
            raise
        connection = _SshConnection(process)
        await asyncio.get_running_loop().create_unix_connection(lambda: connection, sock=own_end)
        return connection

    def _start_ssh(self, stdio: socket.socket) -> subprocess.Popen[bytes]:
        environment = {name: value for name, value in os.environ.items() if name not in _HIDDEN_FROM_SSH}
        process = subprocess.Popen(self._command, stdin=stdio.fileno(), stdout=stdio.fileno(), env=environment)
        threading.Thread(target=process.wait, name="engine-ssh", daemon=True).start()
        return process


class _SshConnection(HttpConnection):
    """A connection that terminates its `ssh` process when it closes."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        super().__init__()
        self._process = process

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self._process.terminate()
