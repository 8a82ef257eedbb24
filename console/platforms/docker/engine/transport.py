"""HTTP requests to one Docker engine: API version negotiation, deadlines, concurrency limits and error mapping."""

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any
from urllib.parse import quote

from console.util.http import http_body
from console.util.http.http_client import HttpError, Response
from console.util.input import caps, json_text
from console.util.revert_priority import is_reverting

from .api_version import choose_version
from .connections import EngineConnections
from .endpoint import EngineEndpoint
from .errors import EngineError, describe_engine_error, shorten_id

LOG = logging.getLogger(__name__)
Query = Mapping[str, str | int]
NO_QUERY: Query = {}


class EngineTransport:
    """Sends the requests of one `Engine`. SDK calls share its API version and concurrency limits."""

    def __init__(self, where: EngineEndpoint, deadline_s: float) -> None:
        self.where = where
        self.deadline_s = deadline_s
        # Separate limits, so that reverts never wait behind reads that hang.
        self._reading = asyncio.Semaphore(8)
        self._urgent = asyncio.Semaphore(64)
        self.host_prefix = f"{where.host}: " if where.host else ""
        self.closed = False
        self.api_version = ""
        self.is_podman: bool | None = None  # None until the version has been fetched
        self._connections = EngineConnections(where)
        self._commands: set[asyncio.Task[None]] = set()

    def choose_limit(self, *, urgent: bool) -> asyncio.Semaphore:
        """Return the semaphore that a request must hold."""
        return self._urgent if urgent or is_reverting() else self._reading

    @contextmanager
    def explain_failure(self, what: str, deadline_s: float) -> Iterator[None]:
        """Convert any request failure in the block to an EngineError that names the request."""
        if self.closed:
            raise EngineError(f"the engine connection is closed: {what}")
        try:
            yield
        except EngineError as error:
            raise EngineError(f"{what}: {error}", error.status, retryable=error.retryable) from error
        except TimeoutError as error:
            raise self.build_timeout(what, deadline_s) from error
        except (HttpError, OSError) as error:
            raise EngineError(f"{self.host_prefix}{what}: {describe_engine_error(error)}", retryable=True) from error
        except caps.ExcessError as error:
            raise EngineError(f"{what}: response rejected: {error}") from error
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            raise EngineError(f"{what}: the engine returned an unexpected response ({type(error).__name__})") from error

    def build_timeout(self, what: str, deadline_s: float) -> EngineError:
        message = f"{self.where.label} did not respond within {deadline_s:g}s: {what}{self.where.timeout_hint}"
        return EngineError(message, retryable=True)

    async def get_api_version(self) -> str:
        """Return the API version, negotiating it on the first call."""
        if not self.api_version:
            await self._fetch_version()
        return self.api_version

    async def _fetch_version(self) -> dict[str, Any]:
        async with self._connections.stream("GET", "/version", NO_QUERY, self.deadline_s) as response:
            version = dict(await read_json(response))
        self.api_version = self.api_version or choose_version(version)
        self.is_podman = any("podman" in str(c.get("Name", "")).lower() for c in version.get("Components") or [])
        return version

    @asynccontextmanager
    async def request(
        self,
        what: str,
        method: str,
        path: str,
        query: Query = NO_QUERY,
        *,
        deadline_s: float | None = None,
        urgent: bool = False,
    ) -> AsyncIterator[Response]:
        """Yield a successful response. The deadline and error conversion also apply to the caller's block."""
        deadline = deadline_s or self.deadline_s
        with self.explain_failure(what, deadline):
            async with asyncio.timeout(deadline), self.choose_limit(urgent=urgent):
                version = await self.get_api_version()
                async with self._connections.stream(method, f"/v{version}{path}", query, deadline) as response:
                    yield response

    async def read_object(
        self, what: str, path: str, query: Query = NO_QUERY, *, deadline_s: float | None = None, urgent: bool = False
    ) -> dict[str, Any]:
        async with self.request(what, "GET", path, query, deadline_s=deadline_s, urgent=urgent) as response:
            return dict(await read_json(response))

    async def send_command(
        self, command: str, container: str, query: Query = NO_QUERY, *, deadline_s: float | None = None
    ) -> None:
        """Send a command without a body.

        The request continues if the caller is canceled, because the engine may abort a command when its client
        disconnects.
        """
        what = f"{command} {shorten_id(container)}"
        path = build_path(container, command)

        async def send() -> None:
            async with self.request(what, "POST", path, query, deadline_s=deadline_s, urgent=True) as response:
                await http_body.read_body(response, caps.ENGINE_RESPONSE)

        LOG.info("engine: %s", what)
        task = asyncio.create_task(send(), name=f"engine-{what}")
        self._commands.add(task)
        task.add_done_callback(self._forget_command)
        await asyncio.wait({task})
        task.result()

    def _forget_command(self, task: asyncio.Task[None]) -> None:
        self._commands.discard(task)
        if not task.cancelled():
            task.exception()  # prevents asyncio's "exception was never retrieved" log message

    async def follow(self, path: str, query: Query) -> AsyncGenerator[bytes]:
        """Yield the chunks of a streaming response. A broken connection ends the stream without an error."""
        async with asyncio.timeout(self.deadline_s):
            version = await self.get_api_version()
        async with self._connections.stream("GET", f"/v{version}{path}", query, self.deadline_s) as response:
            with suppress(HttpError):
                async for piece in response.aiter_raw():
                    yield piece

    async def read_version(self) -> dict[str, Any]:
        """Return the response to `GET /version`."""
        with self.explain_failure("version", self.deadline_s):
            async with asyncio.timeout(self.deadline_s), self._reading:
                return await self._fetch_version()

    async def close(self) -> None:
        """Close all connections and reject further requests."""
        self.closed = True
        await self._connections.close()


def build_path(container: str, operation: str) -> str:
    return f"/containers/{quote(container, safe='')}/{operation}"


async def read_json(response: Response) -> Any:
    return json_text.decode_json(await http_body.read_body(response, caps.ENGINE_RESPONSE), caps.ENGINE_RESPONSE)
