"""Test request headers, and the error names recorded for failed requests."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest
import pytest_asyncio

from console.boundary import http_body
from console.boundary.caps import PD_RESPONSE
from console.boundary.http_client import HttpError
from console.tikv.http_connections import HttpConnections
from console.tikv.tls import NO_TLS

WHOLE_ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
asked: list[bytes] = []
Answering = Callable[[bytes | None], Awaitable[str]]


@pytest_asyncio.fixture
async def answering() -> AsyncIterator[Answering]:
    """A factory of servers that answer each request with these bytes, or stay silent for None; it returns an address.

    A server hangs up after bytes that are no whole answer.
    """
    asked.clear()
    servers: list[asyncio.Server] = []

    async def start(said: bytes | None) -> str:
        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            while head := await reader.readuntil(b"\r\n\r\n"):
                asked.append(head)
                if said is None:
                    await asyncio.sleep(5)
                writer.write(said or b"")
                if said != WHOLE_ANSWER:
                    break
            writer.close()

        async def answer_tolerantly(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                await answer(reader, writer)
            except (asyncio.IncompleteReadError, ConnectionError):
                writer.close()

        servers.append(await asyncio.start_server(answer_tolerantly, "127.0.0.1", 0))
        return f"127.0.0.1:{servers[-1].sockets[0].getsockname()[1]}"

    yield start
    for server in servers:
        server.close()


async def read_whole(connections: HttpConnections, url: str) -> tuple[int, bytes]:
    async with connections.stream("GET", url, deadline_s=0.3) as response:
        return response.status_code, await http_body.read_body(response, PD_RESPONSE)


async def test_request_sends_url_credentials_and_disables_compression(answering: Answering) -> None:
    connections = HttpConnections(NO_TLS)
    assert await read_whole(connections, f"http://me:p%40ss@{await answering(WHOLE_ANSWER)}/") == (200, b"{}")
    assert b"authorization: basic bwu6cebzcw==" in asked[0].lower()
    assert b"accept-encoding: identity" in asked[0].lower()
    await connections.close()


async def test_cancelled_requests_leak_no_connection(answering: Answering) -> None:
    """A busy host cancels many requests with a deadline, more often than there are connections."""
    connections, url = HttpConnections(NO_TLS, at_once=1), f"http://{await answering(WHOLE_ANSWER)}/"
    for _ in range(4):
        task = asyncio.create_task(read_whole(connections, url))
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    assert await read_whole(connections, url) == (200, b"{}")
    await connections.close()


@pytest.mark.parametrize(
    ("said", "name"),
    [
        (None, "ReadTimeout"),
        (b"", "RemoteProtocolError"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}", "RemoteProtocolError"),
        (b"what?\r\n\r\n", "RemoteProtocolError"),
    ],
)
async def test_request_error_has_its_recorded_name(answering: Answering, said: bytes, name: str) -> None:
    connections = HttpConnections(NO_TLS)
    with pytest.raises(HttpError) as error:
        await read_whole(connections, f"http://{await answering(said)}/")
    assert error.value.name == name
    with pytest.raises(HttpError, match="Connection refused") as error:
        await read_whole(connections, "http://127.0.0.1:1/")
    assert error.value.name == "ConnectError"
    await connections.close()
