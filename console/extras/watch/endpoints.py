"""Requests from outside over HTTP: their size, duration and number are limited before a handler checks the
signature."""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Awaitable, Callable, Mapping

from aiohttp import web

from console.boundary import caps
from console.boundary.signed_request import Forbidden, Reply
from console.model.text import clean_line

LOG = logging.getLogger(__name__)
RequestHandler = Callable[[Mapping[str, str], bytes], Awaitable[Reply]]
READ_TIMEOUT_S = 5.0  # for a body to arrive
MINUTE_S, MAX_PER_MINUTE = 60.0, 240  # requests from one address
MAX_PARALLEL_READS = 32  # requests whose bodies are being read
MAX_HELD_BYTES = 64_000_000  # of all bodies together, most of which nobody may have signed
MAX_ADDRESSES = 1000


class _TooMuchAtOnce(Exception):
    """The requests that are being read take too much memory together."""


class Endpoints:
    """Routes with limits. `handlers`: the handler of each path; it raises Forbidden for a wrong signature and
    ValueError for a body that cannot be read. `larger`: the cap of each path whose requests may exceed `WEBHOOK_BODY`.
    """

    def __init__(
        self,
        handlers: Mapping[str, RequestHandler],
        larger: Mapping[str, caps.Cap] | None = None,
        on_forged: Callable[[str, str], None] = lambda _path, _address: None,
    ) -> None:
        self._handlers, self._larger, self._on_forged = handlers, larger or {}, on_forged
        self._request_times: dict[str, deque[float]] = {}
        self._reads = self._held_bytes = 0

    @property
    def routes(self) -> list[web.RouteDef]:
        """The routes for an aiohttp application."""
        return [web.post(path, self._handle_request) for path in self._handlers]

    async def _handle_request(self, request: web.Request) -> web.Response:
        if self._is_too_frequent(request.remote or "") or self._reads >= MAX_PARALLEL_READS:
            return web.Response(status=429, headers={"Retry-After": "30"})
        self._reads += 1
        parts: list[bytes] = []
        try:
            body = await self._read_body(request, parts)
            reply = await self._handlers[request.path](request.headers, body)
        except Forbidden as error:
            LOG.warning("refused at %s: %s", request.path, error)
            self._on_forged(request.path, request.remote or "")
            return web.Response(status=401)
        except caps.Excess:
            return web.Response(status=413)
        except _TooMuchAtOnce:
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
        """Read the whole body into `parts`, and return it. Raises Excess, _TooMuchAtOnce, TimeoutError."""
        if request.headers.get("Content-Encoding", "identity") != "identity":
            raise caps.Excess("compressed")
        cap, size = self._larger.get(request.path, caps.WEBHOOK_BODY), 0
        cap.check_size(request.content_length or 0)
        async with asyncio.timeout(READ_TIMEOUT_S):
            async for part in request.content.iter_any():
                size += len(part)
                cap.check_size(size)
                parts.append(part)
                self._held_bytes += len(part)
                if self._held_bytes > MAX_HELD_BYTES:
                    raise _TooMuchAtOnce
        return b"".join(parts)

    def _is_too_frequent(self, address: str) -> bool:
        now, times = time.monotonic(), self._request_times.setdefault(address, deque())
        while times and times[0] < now - MINUTE_S:
            times.popleft()
        if len(self._request_times) > MAX_ADDRESSES:
            self._request_times = {a: t for a, t in self._request_times.items() if t and t[-1] > now - MINUTE_S}
        if len(times) >= MAX_PER_MINUTE:
            return True
        times.append(now)
        return False
