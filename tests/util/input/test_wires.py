"""Test that every client reports a hostile server's response as a one-line error and keeps working.

`serve_bytes(first, repeated)` responds with `first`, then sends `repeated` forever, or closes if there is none.
ENDLESS_JSON is a response that opens a JSON array. `Engine` is the Docker Engine API client.
"""

import gzip
import itertools
from collections.abc import Iterator

import pytest

from console.monitor.observe import probe
from console.monitor.observe.clock import Clock
from console.monitor.observe.supervised_source import SourceError
from console.monitor.observe.tikv_metrics import StoreMetricsSource
from console.platforms.docker.engine import Engine, EngineEndpoint, EngineError
from console.platforms.docker.engine.output_streams import LineSplitter
from console.platforms.docker.engine.response_caps import collect_output
from console.tikv.http_connections import HttpConnections
from console.tikv.pd_client import PdClient, use_fixed_members
from console.tikv.tls import NO_TLS
from console.util.input.caps import COMMAND_OUTPUT, Cap

from .hostile_server import ENDLESS_JSON, GZIP_HEADER, JSON_HEADERS, serve_bytes

JSON_PIECE = b"1," * 50_000
DEEP_ANSWER = JSON_HEADERS + b"\r\n" + b"[" * 50_000 + b"]" * 50_000
LONG_ANSWER = JSON_HEADERS + b"\r\n[" + b"{}," * 300_000 + b"1]"  # 600,000 items: each `{` and `,` counts.
HOSTILE_ANSWERS = [
    pytest.param(ENDLESS_JSON, JSON_PIECE, "more than", id="endless"),
    pytest.param(JSON_HEADERS + GZIP_HEADER + gzip.compress(b" " * 10_000_000), b"", "compressed", id="bomb"),
    pytest.param(DEEP_ANSWER, b"", "nested deeper", id="deep"),
    pytest.param(LONG_ANSWER, b"", "00,000 items", id="many"),  # The limit is 500,000 for PD and 200,000 for Docker.
]


@pytest.mark.parametrize(("first", "repeated", "message"), HOSTILE_ANSWERS)
async def test_hostile_pd_response_is_a_bad_answer(first: bytes, repeated: bytes, message: str) -> None:
    async with serve_bytes(first, repeated) as address:
        client = PdClient(use_fixed_members({}), deadline_s=10)
        answer = await client.request_member("pd0", f"http://{address}", "GET", "/stores")
        await client.close()
    assert answer.error == "BadAnswer"
    assert message in answer.message


@pytest.mark.parametrize(("first", "repeated", "message"), HOSTILE_ANSWERS)
async def test_hostile_engine_response_is_an_error(first: bytes, repeated: bytes, message: str) -> None:
    async with serve_bytes(first, repeated) as address:
        engine = Engine(EngineEndpoint(f"tcp://{address}", "a test"), deadline_s=10)
        with pytest.raises(EngineError, match=message):
            await engine.read_version()
        await engine.close()


@pytest.mark.parametrize("body", [b"[1]", b'{"a": 1}', b'[{"Names": 3}]', b"3", b"null"])
async def test_invalid_container_list_is_an_engine_error(body: bytes) -> None:
    async with serve_bytes(JSON_HEADERS + b"\r\n" + body) as address:
        engine = Engine(EngineEndpoint(f"tcp://{address}", "a test"))
        engine._transport.api_version = "1.41"  # Skip version negotiation.
        with pytest.raises(EngineError, match="the engine returned an unexpected response"):
            await engine.list_containers()
        await engine.close()


@pytest.mark.parametrize(
    ("container", "displayed_name"),
    [("chaos-console_tikv0_1", "chaos-console_tikv0_1"), ("ab" * 32, "ab" * 6)],
    ids=["name", "ID"],
)
async def test_error_shortens_container_id_but_not_name(container: str, displayed_name: str) -> None:
    async with serve_bytes(b"HTTP/1.1 500 Failed\r\nContent-Length: 0\r\n\r\n") as address:
        engine = Engine(EngineEndpoint(f"tcp://{address}", "a test"))
        engine._transport.api_version = "1.41"  # Skip version negotiation.
        with pytest.raises(EngineError, match=f"^start {displayed_name}: "):
            await engine.start(container)
        await engine.close()


async def test_trickling_engine_response_times_out() -> None:
    async with serve_bytes(ENDLESS_JSON, b" ", pause_s=0.01) as address:
        engine = Engine(EngineEndpoint(f"tcp://{address}", "a test"), deadline_s=0.3)
        with pytest.raises(EngineError, match=r"within 0.3s|more than 0.3s"):
            await engine.read_version()
        await engine.close()


@pytest.mark.parametrize(
    ("first", "repeated", "message"),
    [
        pytest.param(JSON_HEADERS + b"\r\n", b"x 1\n" * 20_000, "more than 6 MB", id="endless"),
        pytest.param(JSON_HEADERS + b"\r\n" + b"\n" * 300_000, b"", "more than 200,000 lines", id="many"),
        pytest.param(JSON_HEADERS + GZIP_HEADER + gzip.compress(b"\n" * 10_000_000), b"", "compressed", id="bomb"),
    ],
)
async def test_hostile_metrics_page_is_a_source_error(first: bytes, repeated: bytes, message: str) -> None:
    async with serve_bytes(first, repeated) as address:
        source = StoreMetricsSource("tikv0", lambda: f"http://{address}", Clock(), lambda _: None)
        connections = HttpConnections(NO_TLS)
        with pytest.raises(SourceError, match=message):
            await source._observe_once(connections)
        await connections.close()


@pytest.mark.parametrize("first", [b"HTTP/1.1 " + b"2" * 200_000, b"\x00" * 70_000 + b"\n"], ids=["long", "zeros"])
async def test_hostile_status_response_is_a_bad_answer(first: bytes) -> None:
    async with serve_bytes(first) as address:
        result = await probe.get(f"http://{address}", "/status", 5)
    assert result["error"] == "BadAnswer"


async def test_truncated_keep_alive_response_is_an_error() -> None:
    async with serve_bytes(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc") as address:
        connection = probe.Connection(keep_alive=True)
        result = await connection.send_request(f"http://{address}", "/status", 5)
        assert result["error"] == "BadAnswer"
        connection.close()


def test_line_splitter_joins_chunks_and_truncates_long_lines() -> None:
    splitter = LineSplitter(max_bytes=10)
    pieces = [b"ab", b"c\nd", b"\n", b"x" * 50, b"y" * 50, b"z\nlast\nrest"]
    # The x, y and z pieces form one long line. "rest" is held back until its newline arrives.
    assert [line for piece in pieces for line in splitter.split(piece)] == [b"abc", b"d", b"x" * 10, b"last"]


def test_endless_command_output_is_truncated() -> None:
    """The limit also applies to the console's helpers, because they run third-party binaries."""
    chunks_read = 0

    def print_endlessly() -> Iterator[bytes]:
        nonlocal chunks_read
        while True:
            chunks_read += 1
            yield b"x" * 50_000

    with pytest.raises(EngineError, match="output rejected: more than 1 MB"):
        collect_output(print_endlessly(), COMMAND_OUTPUT, whole_s=60)
    assert chunks_read == 21  # The 21st chunk of 50 kB exceeds 1 MB.


def test_endless_command_output_times_out() -> None:
    with pytest.raises(EngineError, match="more than 0s"):
        collect_output(itertools.repeat(b"x" * 50_000), COMMAND_OUTPUT, whole_s=0)


def test_command_output_at_the_limit_is_accepted() -> None:
    assert collect_output([b"a", b"b"], Cap(most_bytes=2), whole_s=60) == b"ab"
