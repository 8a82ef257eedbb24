"""Test request headers, and the error names that recordings store for failed requests."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest
import pytest_asyncio

from console.tikv.http_connections import HttpConnections
from console.tikv.tls import NO_TLS
from console.util.http import http_body
from console.util.http.http_client import HttpError
from console.util.input.caps import PD_RESPONSE

COMPLETE_RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
request_heads: list[bytes] = []  # the request line and headers of each request in this test
StartServer = Callable[[bytes | None], Awaitable[str]]


@pytest_asyncio.fixture
async def start_server() -> AsyncIterator[StartServer]:
    """A factory of servers that answer each request with these bytes, or stay silent for None; it returns an address.

    A server closes the connection after anything but `COMPLETE_RESPONSE`.
    """
    request_heads.clear()
    servers: list[asyncio.Server] = []

    async def start(response: bytes | None) -> str:
        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            while head := await reader.readuntil(b"\r\n\r\n"):
                request_heads.append(head)
                if response is None:
                    await asyncio.sleep(5)
                writer.write(response or b"")
                if response != COMPLETE_RESPONSE:
                    break
            writer.close()

        async def answer_tolerantly(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                await answer(reader, writer)
            except asyncio.IncompleteReadError, ConnectionError:
                writer.close()

        servers.append(await asyncio.start_server(answer_tolerantly, "127.0.0.1", 0))
        return f"127.0.0.1:{servers[-1].sockets[0].getsockname()[1]}"

    yield start
    for server in servers:
        server.close()


async def fetch(connections: HttpConnections, url: str) -> tuple[int, bytes]:
    async with connections.stream("GET", url, deadline_s=0.3) as response:
        return response.status_code, await http_body.read_body(response, PD_RESPONSE)  # the size limit


async def test_request_sends_url_credentials_and_disables_compression(start_server: StartServer) -> None:
    connections = HttpConnections(NO_TLS)
    address = await start_server(COMPLETE_RESPONSE)

    response = await fetch(connections, f"http://me:p%40ss@{address}/")

    assert response == (200, b"{}")
    assert b"authorization: basic bwu6cebzcw==" in request_heads[0].lower()  # me:p@ss in Base64
    assert b"accept-encoding: identity" in request_heads[0].lower()
    await connections.close()


async def test_cancelled_requests_leak_no_connection(start_server: StartServer) -> None:
    """The pool has one connection, so a single leak would block the last request."""
    connections = HttpConnections(NO_TLS, at_once=1)
    url = f"http://{await start_server(COMPLETE_RESPONSE)}/"

    for _ in range(4):
        task = asyncio.create_task(fetch(connections, url))
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    assert await fetch(connections, url) == (200, b"{}")
    await connections.close()


@pytest.mark.parametrize(
    ("response", "name"),
    [
        (None, "ReadTimeout"),
        (b"", "RemoteProtocolError"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}", "RemoteProtocolError"),
        (b"what?\r\n\r\n", "RemoteProtocolError"),
    ],
    ids=["no response", "closed", "truncated body", "not HTTP"],
)
async def test_request_error_has_its_recorded_name(start_server: StartServer, response: bytes, name: str) -> None:
    connections = HttpConnections(NO_TLS)
    with pytest.raises(HttpError) as error:
        await fetch(connections, f"http://{await start_server(response)}/")
    assert error.value.name == name

    # Nothing listens on port 1.
    with pytest.raises(HttpError, match="Connection refused") as error:
        await fetch(connections, "http://127.0.0.1:1/")
    assert error.value.name == "ConnectError"
    await connections.close()
