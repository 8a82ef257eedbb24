"""Test the HTTP client on real sockets: framing, limits, keep-alive and backpressure.

`serve_bytes(first, repeated)` responds with `first`, then sends `repeated` forever, or closes if there is none.
"""

import asyncio
import contextlib
import socket
import struct

import pytest

from console.monitor.observe import probe
from console.util.http.http_client import HttpError, HttpPool
from console.util.http.http_connection import MAX_UNREAD_BYTES
from console.util.http.http_proxy import HttpProxyPool
from console.util.http.http_request import encode_request, parse_url
from tests.util.input.hostile_server import serve_bytes

DEADLINE_S = 60.0
STATUS_LINE = b"HTTP/1.1 200 OK\r\n"
RESPONSE = STATUS_LINE + b"Content-Length: 2\r\n\r\nab"
CHUNKED = STATUS_LINE + b"Transfer-Encoding: chunked\r\n\r\n"
HANG_UP = None


@pytest.fixture
async def pool():
    pool = HttpPool()
    yield pool
    await pool.close()


async def fetch(pool, url, method="GET"):
    async with pool.stream(method, url, connect_s=DEADLINE_S, read_s=DEADLINE_S) as response:
        return b"".join([piece async for piece in response.aiter_raw()])


@contextlib.asynccontextmanager
async def serve_in_turn(*responses, bytewise=False):
    """Yield a URL, and the connection number of each request. Each request gets the next response, or HANG_UP."""
    waiting = list(responses)
    writers = []
    connection_numbers = []

    async def serve(reader, writer):
        writers.append(writer)
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, OSError):
            while await reader.readuntil(b"\r\n\r\n"):
                connection_numbers.append(writers.index(writer))
                if (response := waiting.pop(0)) is HANG_UP:
                    return
                for piece in [bytes([byte]) for byte in response] if bytewise else [response]:
                    writer.write(piece)
                    await asyncio.sleep(0)

    with contextlib.closing(await asyncio.start_server(serve, "127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", connection_numbers


@pytest.mark.parametrize("bytewise", [False, True])
@pytest.mark.parametrize(
    "response",
    [
        RESPONSE,
        CHUNKED + b"1;x=y\r\na\r\n1\r\nb\r\n0\r\nTrailer: 1\r\n\r\n",
        b"HTTP/1.1 100 Continue\r\n\r\n" + RESPONSE,
    ],
    ids=["length", "chunks", "interim"],
)
async def test_keep_alive_connection_is_reused(pool, response, bytewise):
    async with serve_in_turn(*[response] * 4, bytewise=bytewise) as (url, connection_numbers):
        assert await fetch(pool, url) == b"ab"
        assert await fetch(pool, url) == b"ab"

        with contextlib.closing(probe.Connection(keep_alive=True)) as connection:
            for _ in range(2):
                result = await connection.send_request(url, "/", DEADLINE_S)
                assert result["status"] == 200

    assert connection_numbers == [0, 0, 1, 1]  # one connection for the pool, and one for the probe


async def test_a_body_without_a_length_ends_with_its_connection(pool):
    async with serve_bytes(STATUS_LINE + b"\r\nab") as address:
        assert await fetch(pool, f"http://{address.replace('127.0.0.1', 'localhost')}") == b"ab"


async def test_unsolicited_response_is_not_taken_for_the_next(pool):
    async with serve_in_turn(RESPONSE + RESPONSE.replace(b"ab", b"no"), RESPONSE) as (url, connection_numbers):
        assert [await fetch(pool, url), await fetch(pool, url)] == [b"ab", b"ab"]
    assert connection_numbers == [0, 1]  # The connection with the extra response is discarded.


async def test_get_is_retried_once_if_keep_alive_connection_closes(pool):
    async with serve_in_turn(RESPONSE, HANG_UP, RESPONSE, HANG_UP, HANG_UP) as (url, connection_numbers):
        assert await fetch(pool, url) == b"ab"
        assert await fetch(pool, url) == b"ab"  # succeeds on the retry

        with pytest.raises(HttpError, match="without sending a response"):
            await fetch(pool, url)
    assert connection_numbers == [0, 0, 1, 1, 2]  # Each of the two retries opens a new connection.


async def test_post_is_never_retried(pool):
    async with serve_in_turn(RESPONSE, HANG_UP) as (url, connection_numbers):
        await fetch(pool, url)
        with pytest.raises(HttpError):
            await fetch(pool, url, "POST")
    assert connection_numbers == [0, 0]


@pytest.mark.parametrize(
    ("first", "repeated", "message"),
    [
        pytest.param(STATUS_LINE, b"A: b\r\n" * 100, "more than 128 headers", id="endless headers"),
        pytest.param(STATUS_LINE + b"A: ", b"b" * 10_000, "bytes of headers", id="endless header"),
        pytest.param(b"", b"HTTP/1.1 100 Continue\r\n\r\n" * 500, "bytes of headers", id="endless interim"),
        pytest.param(CHUNKED + b"1;", b"x" * 10_000, "bytes of headers", id="endless extension"),
        pytest.param(CHUNKED + b"0\r\nA: ", b"b" * 10_000, "bytes of headers", id="endless trailer"),
        pytest.param(CHUNKED + b"5\r\nab", b"", "complete response", id="closed in a chunk"),
        pytest.param(RESPONSE[:-1], b"", "complete response", id="closed in the body"),
        pytest.param(STATUS_LINE + b"A: \x1b[2J\r\n\r\n", b"", "invalid character", id="control character"),
        pytest.param(STATUS_LINE + b"Content-Length : 2\r\n\r\nab", b"", "invalid character", id="space in a name"),
        pytest.param(STATUS_LINE + b"A: b\r\n", b" c\r\n" * 5000, "bytes of headers", id="endless folding"),
        pytest.param(b"SSH-2.0\r\n", b"", "SSH-2.0", id="no HTTP"),
    ],
)
async def test_a_broken_response_is_a_protocol_error(pool, first, repeated, message):
    async with serve_bytes(first, repeated) as address:
        with pytest.raises(HttpError, match=message) as raised:
            await fetch(pool, f"http://{address}")
    assert raised.value.name == "RemoteProtocolError"


async def test_unread_body_applies_backpressure(pool):
    size = 20 * MAX_UNREAD_BYTES
    async with (
        serve_bytes(STATUS_LINE + b"\r\n" + bytes(size)) as address,
        pool.stream("GET", f"http://{address}", connect_s=DEADLINE_S, read_s=DEADLINE_S) as response,
    ):
        for _ in range(200):  # Give the client time to buffer the body.
            await asyncio.sleep(0)
        sizes = [len(piece) async for piece in response.aiter_raw()]
    assert sum(sizes) == size
    assert max(sizes) < 3 * MAX_UNREAD_BYTES  # Without backpressure, it would arrive as one large piece.


async def test_a_proxy_gets_a_plain_request_with_its_whole_url():
    async def echo(reader, writer):
        with contextlib.closing(writer):
            writer.write(STATUS_LINE + b"\r\n" + await reader.readuntil(b"\r\n\r\n"))

    with contextlib.closing(await asyncio.start_server(echo, "127.0.0.1", 0)) as proxy:
        pool = HttpProxyPool(f"http://me:secret@127.0.0.1:{proxy.sockets[0].getsockname()[1]}", None)
        request = await fetch(pool, "http://server.test:8080/a?b")
    assert request.startswith(b"GET http://server.test:8080/a?b HTTP/1.1\r\nHost: server.test:8080\r\n")
    assert b"\r\nProxy-Authorization: Basic bWU6c2VjcmV0\r\n" in request  # "me:secret" in Base64


def test_url_parser_escapes_the_request_line():
    assert parse_url("http://[::1]:80/a b?c=%2F").target == "/a%20b?c=%2F"


def test_line_break_in_a_url_is_rejected():
    with pytest.raises(ValueError, match="not a valid address"):
        parse_url("http://host/\r\nA: b")


def test_line_break_in_a_header_is_rejected():
    with pytest.raises(ValueError, match="header"):
        encode_request("GET", "/", "host", [("A", "b\r\nC: d")])


@pytest.mark.parametrize("bytewise", [False, True])
async def test_folded_headers_are_unfolded(pool, bytewise):
    folded = STATUS_LINE + b"A: b\r\n c\r\n\td\r\nContent-Length:\r\n 2\r\n\r\nab"
    async with (
        serve_in_turn(folded, bytewise=bytewise) as (url, _),
        pool.stream("GET", url, connect_s=DEADLINE_S, read_s=DEADLINE_S) as response,
    ):
        assert response.headers["a"].split() == ["b", "c", "d"]
        assert b"".join([piece async for piece in response.aiter_raw()]) == b"ab"


async def test_reset_does_not_complete_a_body_without_a_length(pool):
    has_head = asyncio.Event()

    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(STATUS_LINE + b"\r\n")
        await has_head.wait()
        # A linger time of zero makes the close send a TCP reset.
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        writer.transport.abort()

    with contextlib.closing(await asyncio.start_server(serve, "127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with pool.stream("GET", url, connect_s=DEADLINE_S, read_s=DEADLINE_S) as response:
            has_head.set()
            with pytest.raises(HttpError, match="reset"):
                await anext(response.aiter_raw())
