"""Test that large responses are streamed, and polled less often."""

import asyncio
from collections.abc import AsyncIterator
from itertools import pairwise
from types import SimpleNamespace

import pytest

from console.model.component import Role
from console.model.observation import Observation
from console.model.servers.state import StoreMetrics
from console.model.sql.sql_evidence import SqlEvidence
from console.monitor.observe.clock import Clock
from console.monitor.observe.pace import Pace
from console.monitor.observe.pd import PdMemberProbe
from console.monitor.observe.tikv_metrics import StoreMetricsSource
from console.monitor.state.sql_evidence import add_sample
from console.tikv.http_connections import HttpConnections
from console.tikv.pd_client import PdResponse
from console.tikv.tls import NO_TLS
from console.util.http.http_body import BLOCK_BYTES, stream_lines
from console.util.input.caps import Cap, ExcessError
from tests.benchmark.metrics_page import BLOCK


async def scrape_page(megabytes: int) -> tuple[float, float]:
    """Scrape a page with 100 statements per MB. Return the statement count and the interval until the next scrape."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % (10 * megabytes * len(BLOCK)))
            for _ in range(10 * megabytes):  # a block is about 100 kB
                writer.write(BLOCK)
                await writer.drain()
        finally:
            writer.close()

    observations: list[Observation] = []
    connections = HttpConnections(NO_TLS)
    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        source = StoreMetricsSource(
            "tidb0", lambda: url, Clock(), observations.append, pace=Pace(count_processes=lambda: 1), role=Role.TIDB
        )
        try:
            await source._observe_once(connections)
        finally:
            await connections.close()
    return observations[0].data["sql_n"], source.health.period_s


@pytest.mark.parametrize(("megabytes", "period_s"), [(1, 1), (12, 2)])
async def test_large_page_is_counted_and_scraped_less_often(megabytes: int, period_s: float) -> None:
    """A busy TiDB server is scraped every second, but at no more than 6 MB/s."""
    statement_count, next_scrape_s = await scrape_page(megabytes)
    assert statement_count == 100 * megabytes
    assert next_scrape_s == period_s


async def read_blocks(*parts: bytes) -> list[str]:
    async def send_parts() -> AsyncIterator[bytes]:
        for part in parts:
            yield part

    blocks: list[str] = []
    await stream_lines(SimpleNamespace(headers={}, aiter_raw=send_parts), Cap(most_bytes=2_000_000), blocks.append)
    return blocks


async def test_blocks_are_small_and_hold_whole_lines() -> None:
    assert await read_blocks(b"a 1\nb", b" 2\nc 3") == ["a 1\n", "b 2\n", "c 3"]
    assert max(map(len, await read_blocks(b"a 1\n" * 100_000))) <= BLOCK_BYTES


@pytest.mark.parametrize(
    ("unit", "limit"), [(b"x", "1 MB"), (b"x\n", "2 MB")], ids=["one 1.5 MB line", "3 MB of short lines"]
)
async def test_oversized_line_or_page_is_rejected(unit: bytes, limit: str) -> None:
    """The line limit is built in, and `read_blocks` sets the page limit."""
    with pytest.raises(ExcessError, match=limit):
        await read_blocks(unit * 1_500_000)


@pytest.mark.parametrize(
    ("regions", "polls"),
    [(500, 24), (250_000, 8), (10**8, 2), (-1, 24), (None, 24)],
    ids=["small: every round", "large: every 3rd", "huge: every 12th", "invalid count", "no count"],
)
async def test_region_statistics_are_polled_less_often_as_they_grow(regions: int | None, polls: int) -> None:
    """PD scans all regions under a lock, so one round is skipped per 100,000 regions, up to 11 in a row."""

    async def respond(*_: object, **__: object) -> PdResponse:
        return PdResponse("pd0", 200, {"count": regions})

    observations = []
    client = SimpleNamespace(tls=NO_TLS, request_member=respond)
    probe = PdMemberProbe(
        "pd0",
        client,
        get_published_url=lambda: "mock",
        get_direct_url=lambda: None,
        clock=Clock(),
        emit=observations.append,
        poll_s=1,
        get_leader=lambda: "pd0",
        pace=Pace(count_processes=lambda: 1),
    )
    for _ in range(24):
        await probe._request_leader_only()
    assert sum(each.kind == "regions" for each in observations) == polls


def test_sql_evidence_lasts_between_slow_scrapes() -> None:
    scrapes = [StoreMetrics(t, values={"sql_errors": t}, rates={"sql_errors": 1}, seconds=10) for t in (0, 10, 20, 30)]
    evidence = SqlEvidence()
    for before, after in pairwise(scrapes):
        evidence = add_sample(evidence, "tidb0", before, after)

    assert evidence.is_sustained("sql_errors")  # rose in three samples
    # The last scrape, at t=30, is current for its 10s interval plus 40%, so until t=44.
    assert evidence.measure_rates(now=40).rates == {"sql_errors": 1}
    assert evidence.measure_rates(now=45) is None


async def test_other_tasks_get_several_turns_per_block() -> None:
    """The reader yields 8 times per block, because handling a key press takes dozens of event loop iterations."""
    reading = asyncio.create_task(read_blocks(b"a 1\n" * 100_000))
    turns = 0
    while not reading.done():
        await asyncio.sleep(0)
        turns += 1
    assert turns > 4 * len(reading.result())
