"""The HTTP server for `watch`, which serves `/metrics`, `/health`, `/ready`, and the chat and GitHub webhooks.

Size, time, and rate limits are applied before a signature is checked. Requests with invalid signatures are aggregated
into at most one audit log entry per minute, so that they cannot flood the log.
"""

import asyncio
import logging
import time
from collections import Counter, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from aiohttp import web
from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest

from console.storage import StorageError
from console.storage.audit_log import audit
from console.storage.audit_log.audit_rows import FORGED_ACTION
from console.storage.database import open_database
from console.util.http.signed_request import ForbiddenError, Reply
from console.util.input import caps
from console.util.safe_output import clean_line

from .figures import MetricsCollector

LOG = logging.getLogger(__name__)
ROW_PERIOD_S = 60.0
IDLE_TIMEOUT_S = 15.0  # idle connections are closed after this time
RequestHandler = Callable[[Mapping[str, str], bytes], Awaitable[Reply]]
READ_TIMEOUT_S = 5.0  # time limit for reading a request body
MINUTE_S = 60.0
MAX_PER_MINUTE = 240  # requests per client address
MAX_PARALLEL_READS = 32  # maximum number of concurrent requests
MAX_HELD_BYTES = 64_000_000  # total size of all buffered request bodies, including unverified ones
MAX_ADDRESSES = 1000


class ForgedRequests:
    """Counts requests that failed verification, and writes them to the audit log in batches."""

    def __init__(self, home: Path) -> None:
        self._home = home
        self._by_path = Counter[str]()
        self._last_address = ""
        self._pending_event = asyncio.Event()

    def add_request(self, path: str, address: str) -> None:
        """Count a rejected request."""
        self._by_path[path] += 1
        self._last_address = address
        self._pending_event.set()

    async def run(self) -> None:
        """Write at most one audit log entry per minute until canceled."""
        while True:
            await self._pending_event.wait()
            await self.write_row()
            await asyncio.sleep(ROW_PERIOD_S)

    async def write_row(self) -> None:
        """Write one entry for all pending requests. If the write fails, they are kept for the next attempt."""
        by_path = self._by_path
        self._by_path = Counter()
        self._pending_event.clear()
        if not by_path:
            return
        row = {"count": by_path.total(), "paths": dict(by_path), "last_address": self._last_address}
        try:
            async with open_database(self._home) as db:
                await audit.append(db, "watch", FORGED_ACTION, row)
        except StorageError as error:
            LOG.error("failed to write the audit log: %s", error)
            self._by_path += by_path
            self._pending_event.set()


@asynccontextmanager
async def serve_status(
    host: str, port: int, figures: MetricsCollector, extra_routes: Sequence[web.RouteDef] = ()
) -> AsyncIterator[None]:
    """Run the HTTP server for the duration of the context. Raises OSError if the port is in use.

    Args:
        extra_routes: Additional routes to serve.
    """
    registry = CollectorRegistry(auto_describe=False)
    registry.register(figures)
    ProcessCollector(registry=registry)

    async def answer_metrics(_: web.Request) -> web.Response:
        return web.Response(body=generate_latest(registry), headers={"Content-Type": "text/plain; version=0.0.4"})

    async def answer_health(_: web.Request) -> web.Response:
        return web.Response(text="ok\n")

    async def answer_ready(_: web.Request) -> web.Response:
        waiting_for = figures.read_view().starting
        if waiting_for:
            return web.Response(status=503, text=f"waiting for {waiting_for}\n")
        return web.Response(status=200, text="ready\n")

    app = web.Application(client_max_size=1024)
    app.add_routes(
        [
            web.get("/metrics", answer_metrics),
            web.get("/health", answer_health),
            web.get("/ready", answer_ready),
            *extra_routes,
        ]
    )
    runner = web.AppRunner(app, access_log=None, keepalive_timeout=IDLE_TIMEOUT_S)
    await runner.setup()
    try:
        await web.TCPSite(runner, host, port).start()
        yield
    finally:
        await runner.cleanup()


class _OverloadError(Exception):
    """Raised when the buffered request bodies exceed `MAX_HELD_BYTES`."""


class Endpoints:
    """Webhook routes with size, time, and rate limits.

    Args:
        handlers: Request handlers, keyed by URL path. A handler raises ForbiddenError for an invalid signature and
            ValueError for a malformed body.
        larger: Size limits for paths that accept bodies larger than `WEBHOOK_BODY`.
        on_forged: Called with the path and client address of each request that fails verification.
    """

    def __init__(
        self,
        handlers: Mapping[str, RequestHandler],
        larger: Mapping[str, caps.Cap] | None = None,
        on_forged: Callable[[str, str], None] = lambda _path, _address: None,
    ) -> None:
        self._handlers = handlers
        self._larger = larger or {}
        self._on_forged = on_forged
        self._request_times: dict[str, deque[float]] = {}
        self._reads = self._held_bytes = 0

    @property
    def routes(self) -> list[web.RouteDef]:
        return [web.post(path, self._handle_request) for path in self._handlers]

    async def _handle_request(self, request: web.Request) -> web.Response:
        if self._is_too_frequent(request.remote or "") or self._reads >= MAX_PARALLEL_READS:
            return web.Response(status=429, headers={"Retry-After": "30"})
        self._reads += 1
        parts: list[bytes] = []
        try:
            body = await self._read_body(request, parts)
            reply = await self._handlers[request.path](request.headers, body)
        except ForbiddenError as error:
            LOG.warning("refused at %s: %s", request.path, error)
            self._on_forged(request.path, request.remote or "")
            return web.Response(status=401)
        except caps.ExcessError:
            return web.Response(status=413)
        except _OverloadError:
            return web.Response(status=429, headers={"Retry-After": "30"})
        except TimeoutError:
            return web.Response(status=408)
        except ValueError as error:
            LOG.warning("invalid request at %s: %s", request.path, clean_line(error, 200))
            return web.Response(status=400)
        finally:
            self._reads -= 1
            self._held_bytes -= sum(map(len, parts))
        return web.Response(status=reply.status) if reply.body is None else web.json_response(reply.body)

    async def _read_body(self, request: web.Request, parts: list[bytes]) -> bytes:
        """Read the request body into `parts` and return it.

        The caller owns `parts`, so that it can subtract their size from `_held_bytes` even if reading fails.
        Raises ExcessError, _OverloadError, or TimeoutError if a limit is exceeded.
        """
        if request.headers.get("Content-Encoding", "identity") != "identity":
            raise caps.ExcessError("compressed")
        cap = self._larger.get(request.path, caps.WEBHOOK_BODY)
        size = 0
        cap.check_size(request.content_length or 0)
        async with asyncio.timeout(READ_TIMEOUT_S):
            async for part in request.content.iter_any():
                size += len(part)
                cap.check_size(size)
                parts.append(part)
                self._held_bytes += len(part)
                if self._held_bytes > MAX_HELD_BYTES:
                    raise _OverloadError
        return b"".join(parts)

    def _is_too_frequent(self, address: str) -> bool:
        """Return whether an address has used up its requests for the last minute. If not, count this request."""
        now = time.monotonic()
        times = self._request_times.setdefault(address, deque())
        while times and times[0] < now - MINUTE_S:
            times.popleft()
        if len(self._request_times) > MAX_ADDRESSES:
            self._request_times = {a: t for a, t in self._request_times.items() if t and t[-1] > now - MINUTE_S}
        if len(times) >= MAX_PER_MINUTE:
            return True
        times.append(now)
        return False
