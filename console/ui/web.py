"""Serves the console to a browser on localhost, protected by a token."""

import asyncio
import hmac
import logging
import os
import secrets
import shlex
import socket
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from aiohttp import web
from textual_serve.app_service import AppService
from textual_serve.server import Server

from console.util.own_process import build_own_command

LOOPBACK_HOST = "127.0.0.1"
RELOAD_GRACE_S = 0.25  # A reloaded page may connect just before the old one is seen to close.
MAX_CLOSE_WAIT_S = 120.0
_READ_BYTES = 65_536
PAGE_FOLDER = Path(__file__).parent / "web_page"
Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class WebConsole(Server):
    """Textual's web server with an added access check, because every page is a console that can inject faults."""

    def __init__(self, command: str, port: int, print_line: Callable[[str], None]) -> None:
        super().__init__(command, host=LOOPBACK_HOST, port=port, title="Chaos Console", templates_path=PAGE_FOLDER)
        self._print_line = print_line
        self.token = secrets.token_urlsafe(24)
        self._open_pages = 0
        self._closing_consoles = set[asyncio.Task[None]]()

    @property
    def address(self) -> str:
        """The URL to open, including the token."""
        return f"{self.public_url}/?token={self.token}"

    def initialize_logging(self) -> None:
        """Disable the access log to keep page requests out of the console log."""
        logging.getLogger("aiohttp.access").disabled = True

    async def on_startup(self, app: web.Application) -> None:  # noqa: ARG002  (Textual's signature)
        """Print the address as soon as the server accepts connections."""
        self._announcing = asyncio.create_task(self._announce_address())

    async def _announce_address(self) -> None:
        while True:
            try:
                _, writer = await asyncio.open_connection(LOOPBACK_HOST, self.port)
            except OSError:
                await asyncio.sleep(0.05)
                continue
            writer.close()
            self._print_line(f"{self.address}\nctrl+c stops the server; closing a page reverts its faults")
            return

    async def _make_app(self) -> web.Application:
        app = await super()._make_app()

        @web.middleware
        async def check_access(request: web.Request, handler: Handler) -> web.StreamResponse:
            return await self._check_access(request, handler)

        app.middlewares.append(check_access)
        app.router.add_get("/ws/{token}", self.handle_websocket)  # The page's script replaces any query.
        return app

    async def _check_access(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Reject requests that have no valid token or that come from another origin.

        The token is always in the URL, because a browser sends a cookie to every port of its host. The static files are
        public libraries, and need none.
        """
        given_token = request.match_info.get("token") or request.query.get("token", "")
        is_allowed = request.match_info.route.resource is request.app.router["static"] or hmac.compare_digest(
            given_token.encode(), self.token.encode()
        )
        foreign = (
            request.host != f"{LOOPBACK_HOST}:{self.port}"
            or request.headers.get("Origin", self.public_url) != self.public_url
        )
        if foreign or not is_allowed:
            return web.Response(status=403, text="open the URL printed by `chaos-console run --web`\n")
        return await handler(request)

    async def handle_websocket(self, request: web.Request) -> web.WebSocketResponse:
        """Start a page's console once those of closed pages have exited. It would be read-only while they revert."""
        if self._open_pages:
            await asyncio.sleep(RELOAD_GRACE_S)
        if self._closing_consoles:
            await asyncio.wait(self._closing_consoles, timeout=MAX_CLOSE_WAIT_S)
        if request.transport is None:  # This page was closed too.
            raise web.HTTPGone
        return await super().handle_websocket(request)

    async def _process_messages(self, websocket: web.WebSocketResponse, app_service: AppService) -> None:
        self._open_pages += 1
        try:
            await super()._process_messages(websocket, app_service)
        finally:
            self._open_pages -= 1
            closing = asyncio.create_task(_close_console(app_service))
            self._closing_consoles.add(closing)
            closing.add_done_callback(self._closing_consoles.discard)
            await asyncio.wait([closing], timeout=MAX_CLOSE_WAIT_S)


async def _close_console(app_service: AppService) -> None:
    """Stop a console and wait for it to exit. `stop` returns early if the console draws on its closed page."""
    await app_service.stop()
    process = app_service._process
    if process is not None and process.stdout is not None:
        while await process.stdout.read(_READ_BYTES):
            pass
        await process.wait()


def serve_console(arguments: Sequence[str], port: int, print_line: Callable[[str], None]) -> None:
    """Serve consoles started with these arguments until interrupted. Raises OSError if the port is unavailable."""
    socket.create_server((LOOPBACK_HOST, port)).close()  # Fail before printing a URL that would not work.
    command = shlex.join(build_own_command("console", "run", *arguments))
    os.environ.pop("NO_COLOR", None)  # The browser supports color even if this terminal does not.
    WebConsole(command, port, print_line).serve()
