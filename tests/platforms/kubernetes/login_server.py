"""A TLS server that records client credentials, with helpers to create kubeconfigs, exec plugins and proxies for it."""

import asyncio
import contextlib
import json
import shutil
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

from aiohttp import web

from console.platforms.kubernetes.api.client import KubeApi
from console.platforms.kubernetes.api.config import PLUGIN_VERSIONS, load_access
from console.util.http.listener import close_listener
from tests.support.pki import build_server_context

CERTIFICATE = {"client-certificate": "cert.pem", "client-key": "key.pem"}
UNAUTHORIZED = {"kind": "Status", "message": "Unauthorized"}


def format_answer(**status: str) -> str:
    """Return a shell command that prints an ExecCredential with the given status."""
    answer = {"apiVersion": PLUGIN_VERSIONS[0], "kind": "ExecCredential", "status": status}
    return f"printf %s '{json.dumps(answer)}'"


class LoginServer:
    """A mock API server for authentication tests.

    For each request, `seen` records the path, the authorization and impersonation headers, and whether the client
    presented a certificate.
    """

    def __init__(self, pki: Path, folder: Path) -> None:
        self.folder, self.config = folder, folder / "config"
        shutil.copytree(pki, folder, dirs_exist_ok=True)
        self.seen: list[tuple[str, list[str], bool]] = []
        self.token = ""  # required bearer token; if empty, all requests are accepted
        self.answer: Callable[[], web.Response] = lambda: web.json_response({})
        self.proxied: list[bytes] = []  # handshake messages received by the proxies
        self._cleanup = contextlib.AsyncExitStack()

    async def start(self) -> None:
        """Listen with TLS at `url` and without TLS at `plain_address`."""
        self.tls = build_server_context(self.folder)
        self.tls.verify_mode = ssl.CERT_OPTIONAL
        server, loop = web.Server(self._handle), asyncio.get_running_loop()
        self.port = self._keep(await loop.create_server(server, "127.0.0.1", 0, ssl=self.tls))
        self.url = f"https://127.0.0.1:{self.port}"
        self.plain_address = f"127.0.0.1:{self._keep(await loop.create_server(server, '127.0.0.1', 0))}"
        self._cleanup.push_async_callback(server.shutdown, 0.1)

    def _keep(self, listener: asyncio.Server) -> int:
        self._cleanup.push_async_callback(close_listener, listener)
        return int(listener.sockets[0].getsockname()[1])

    async def _handle(self, request: web.BaseRequest) -> web.Response:
        named = [f"{n.lower()}: {v}" for n, v in request.headers.items() if n.startswith(("Authorization", "Imperson"))]
        self.seen.append((request.path, sorted(named), bool(request.get_extra_info("peercert"))))
        if self.token and request.headers.get("Authorization") != f"Bearer {self.token}":
            return web.json_response(UNAUTHORIZED, status=401)
        return self.answer()

    def write_config(self, user: dict[str, Any], cluster: dict[str, Any] | None = None) -> None:
        """Write a kubeconfig for this server with the given user entry and cluster overrides."""
        entry = {"server": self.url, "certificate-authority": "ca.pem", **(cluster or {})}
        content = {
            "current-context": "lab",
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "me"}}],
            "clusters": [{"name": "lab", "cluster": entry}],
            "users": [{"name": "me", "user": user}],
        }
        self.config.write_text(json.dumps(content, indent="\t"))

    def open_api(self, user: dict[str, Any], cluster: dict[str, Any] | None = None) -> KubeApi:
        """Write a kubeconfig and return an API client that uses it."""
        self.write_config(user, cluster)
        api = KubeApi(load_access(files=[self.config]))
        self._cleanup.push_async_callback(api.close)
        return api

    def write_plugin(self, script: str, **fields: Any) -> dict[str, Any]:
        """Write an exec credential plugin that runs `script`, and return its kubeconfig user entry."""
        plugin = self.folder / "plugin"
        plugin.write_text(f"#!/bin/sh\ncd {self.folder}\necho >> runs\n{script}\n")
        plugin.chmod(0o755)
        return {"exec": {"command": "./plugin", "apiVersion": PLUGIN_VERSIONS[0], "interactiveMode": "Never", **fields}}

    def count_runs(self) -> int:
        """Return the number of times the plugin has run."""
        return len((self.folder / "runs").read_text())

    async def start_proxy(self, scheme: str, refusal: bytes = b"") -> str:
        """Start a proxy to this server and return its URL, including credentials.

        If `refusal` is given, the proxy sends it instead of a successful handshake.
        """

        async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError), contextlib.closing(writer):
                while piece := await reader.read(65536):
                    writer.write(piece)

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            socks = (b"\5\2", b"\1\0", b"\5\0\0\1\0\0\0\0\0\0")
            for reply in (refusal,) if refusal else socks if scheme == "socks5" else (b"HTTP/1.1 200 OK\r\n\r\n",):
                self.proxied.append(await reader.read(4096))
                writer.write(reply)
            behind, to_behind = await asyncio.open_connection("127.0.0.1", self.port)
            await asyncio.gather(copy(reader, to_behind), copy(behind, writer))

        listener = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=self.tls if scheme == "https" else None)
        return f"{scheme}://me:pass%40word@127.0.0.1:{self._keep(listener)}"

    async def close(self) -> None:
        """Close the clients, proxies and server."""
        await self._cleanup.aclose()
