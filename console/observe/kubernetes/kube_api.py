"""Requests to a Kubernetes API server: limited in time and size, with its refusals as one line."""

from __future__ import annotations

import asyncio
import contextlib
import random
import ssl
from collections.abc import AsyncIterator, Mapping
from typing import TYPE_CHECKING, Any

from console.boundary import caps, http_body, json_text
from console.boundary.shapes import read_mapping
from console.model.finite_number import parse_whole
from console.model.platform_error import PlatformError
from console.model.text import clean_line

from .kube_config import KubeAccess

if TYPE_CHECKING:
    import aiohttp

DEADLINE_S = 10.0
MAX_WAIT_S = 5.0  # of a server that asks to come back later
JSON_TYPE, MERGE_PATCH = "application/json", "application/merge-patch+json"
TOO_MANY_REQUESTS, UNAUTHORIZED_STATUS, FORBIDDEN_STATUS = 429, 401, 403


class KubeApi:
    """One API server. `path` of a request begins with `/api` or `/apis`."""

    def __init__(self, access: KubeAccess) -> None:
        self.access = access
        self._session: aiohttp.ClientSession | None = None

    async def ask(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        parameters: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        deadline_s: float = DEADLINE_S,
    ) -> Any:
        """Return the decoded answer. Waits as long as a busy server asks for. Raises PlatformError."""
        what, status = f"{method} {path}", None
        try:
            async with asyncio.timeout(deadline_s):
                while True:
                    async with self.open(method, path, body, parameters=parameters, headers=headers) as answer:
                        raw = await http_body.read_body(_Raw(answer), caps.KUBE_ANSWER)
                    if answer.status != TOO_MANY_REQUESTS:
                        return _read_answer(answer.status, raw, what)
                    status = answer.status
                    await wait_as_asked(answer)
        except TimeoutError as error:
            failure = f"was too busy (HTTP {status}) for" if status else "did not answer within"
            raise PlatformError(f"the API server {failure} {deadline_s:g} s: {what}", status, away=True) from error
        except caps.Excess as error:
            raise PlatformError(f"{what}: {error}") from error

    @contextlib.asynccontextmanager
    async def open(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        parameters: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Yield an answer whose body has not been read yet. `body`: sent as JSON_TYPE, or as it is if it is bytes."""
        import aiohttp

        content = JSON_TYPE if method != "PATCH" else MERGE_PATCH
        data = body if isinstance(body, bytes) or body is None else _encode(body)
        try:
            for attempt in (False, True):
                sent = {**http_body.PLAIN_ONLY, **await self.access.build_headers(renew=attempt), **(headers or {})}
                if data is not None:
                    sent.setdefault("Content-Type", content)
                async with self._get_session().request(
                    method, self.access.server + path, data=data, params=parameters, headers=sent,
                    ssl=self.access.tls or True, server_hostname=self.access.server_name, proxy=self.access.proxy,
                    allow_redirects=False,
                ) as answer:  # fmt: skip
                    if answer.status == UNAUTHORIZED_STATUS and not attempt:
                        continue  # a token may have run out
                    yield answer
                    return
        except (aiohttp.ClientError, ssl.SSLError, OSError) as error:
            why = _describe_error(error)
            raise PlatformError(
                f"the API server at {self.access.server} cannot be reached: {why}", away=True
            ) from error

    @contextlib.asynccontextmanager
    async def connect(
        self, path: str, parameters: Mapping[str, str], protocol: str
    ) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
        """Yield a WebSocket that the API server connects with a pod. Raises PlatformError."""
        import aiohttp

        try:
            async with self._get_session().ws_connect(
                self.access.server + path, params=parameters, protocols=(protocol,),
                headers=await self.access.build_headers(renew=False), ssl=self.access.tls or True,
                server_hostname=self.access.server_name, proxy=self.access.proxy,
            ) as connection:  # fmt: skip
                yield connection
        except (aiohttp.ClientError, ssl.SSLError, OSError) as error:
            status = error.status if isinstance(error, aiohttp.ClientResponseError) else None
            why = _describe_error(error)
            raise PlatformError(f"{path}: {why}", status, away=True) from error

    def _get_session(self) -> aiohttp.ClientSession:
        import aiohttp

        if self._session is None:
            connector = aiohttp.TCPConnector(limit=0, keepalive_timeout=30.0)
            timeout = aiohttp.ClientTimeout(total=None, sock_connect=DEADLINE_S)
            self._session = aiohttp.ClientSession(
                connector=connector, timeout=timeout, cookie_jar=aiohttp.DummyCookieJar(), auto_decompress=False
            )
        return self._session

    async def close(self) -> None:
        """Close all connections. Idempotent."""
        session, self._session = self._session, None
        if session is not None:
            await session.close()


class _Raw:
    """An answer of aiohttp as `http_body` reads it."""

    def __init__(self, answer: aiohttp.ClientResponse) -> None:
        self.headers: Mapping[str, str] = answer.headers
        self._answer = answer

    def aiter_raw(self) -> AsyncIterator[bytes]:
        return self._answer.content.iter_any()


async def wait_as_asked(answer: aiohttp.ClientResponse) -> None:
    """Wait as long as a busy server asks for, and a little at random: requests refused together would meet again."""
    wait_s = min(parse_whole(answer.headers.get("Retry-After", "")) or 1, MAX_WAIT_S)
    await asyncio.sleep(wait_s * random.uniform(1.0, 1.25))


def read_status_message(raw: bytes) -> str | None:
    """Return the message of the API server's own refusal; None for any other body."""
    try:
        body = read_mapping(json_text.decode_json(raw, caps.KUBE_OBJECT))
    except (caps.Excess, ValueError):
        return None
    return clean_line(str(body.get("message")), 400) if body.get("kind") == "Status" else None


def _describe_error(error: Exception) -> str:
    import aiohttp

    if isinstance(error, aiohttp.ClientPayloadError):
        return "the connection was cut"
    if isinstance(error.__cause__, ConnectionRefusedError):
        return "connection refused"
    return clean_line(str(error) or type(error).__name__, 200)


def _encode(body: Any) -> bytes:
    import msgspec

    return msgspec.json.encode(body)


def _read_answer(status: int, raw: bytes, what: str) -> Any:
    """Return the decoded body. Raises PlatformError with the server's own message for a refusal."""
    try:
        body = json_text.decode_json(raw, caps.KUBE_ANSWER) if raw else None
    except caps.Excess:
        raise
    except ValueError:
        body = None  # a proxy or a busy server answers in plain text
    if status < 400:
        return body
    said = read_mapping(body).get("message") or raw[:300].decode("utf-8", "replace") or f"HTTP {status}"
    raise PlatformError(f"{what}: {clean_line(said, 400)}", status)
