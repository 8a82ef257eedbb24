"""Measure a scrape of the metrics page of a TiDB server in a large cluster."""

from __future__ import annotations

import asyncio
import time
import tracemalloc

from console.model.component import Role
from console.model.observation import Observation
from console.observe.clock import Clock
from console.observe.pace import Pace
from console.observe.tikv_metrics import StoreMetricsSource
from console.tikv.http_connections import HttpConnections
from console.tikv.tls import NO_TLS

_SERIES = b'tidb_tikvclient_request_seconds_%s{scope="false",stale_read="false",store="1",type="Get"%s} 1\n'
_HISTOGRAM = _SERIES % (b"bucket", b',le="0.5"') * 30 + _SERIES % (b"sum", b"")
BLOCK = (_HISTOGRAM * 30).ljust(99_972, b"#") + b"\ntidb_server_query_total 10\n"  # 100 kB


async def scrape_page(megabytes: int) -> tuple[float, float]:
    """Scrape a page with 100 statements per MB. Return the statement count and the interval until the next scrape."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % (10 * megabytes * len(BLOCK)))
            for _ in range(10 * megabytes):
                writer.write(BLOCK)
                await writer.drain()
        finally:
            writer.close()

    seen: list[Observation] = []
    connections = HttpConnections(NO_TLS)
    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        source = StoreMetricsSource("tidb0", lambda: url, Clock(), seen.append, pace=Pace(lambda: 1), role=Role.TIDB)
        try:
            await source._observe_once(connections)
        finally:
            await connections.close()
    return seen[0].data["sql_n"], source.health.period_s


async def _measure_stall_ms(megabytes: int) -> float:
    scrape = asyncio.create_task(scrape_page(megabytes))
    longest_s = 0.0
    while not scrape.done():
        began = time.perf_counter()
        await asyncio.sleep(0)
        longest_s = max(longest_s, time.perf_counter() - began)
    assert scrape.result()[0] == 100 * megabytes
    return round(1000 * longest_s, 1)


def measure_metrics_page() -> dict[str, float]:
    """Compare a 60 MB page with a small one. An event loop stall adds directly to input latency."""
    figures = {}
    for megabytes in (1, 60):
        name = f"{megabytes} MB metrics page"
        began = time.perf_counter()
        figures[f"{name}, longest stall ms"] = asyncio.run(_measure_stall_ms(megabytes))
        figures[f"{name} s"] = round(time.perf_counter() - began, 2)
        tracemalloc.start()
        asyncio.run(scrape_page(megabytes))
        figures[f"{name}, peak memory MB"] = round(tracemalloc.get_traced_memory()[1] / 1e6, 1)
        tracemalloc.stop()
    return figures
