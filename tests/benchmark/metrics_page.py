"""Measure the dashboard while it scrapes the metrics page of a TiDB server in a large cluster."""

import multiprocessing
import statistics
import time
from contextlib import ExitStack
from itertools import cycle
from multiprocessing.connection import Connection
from multiprocessing.synchronize import Event
from typing import NamedTuple
from unittest import mock

from aiohttp import web

from console.sim.server import SimServer
from console.sim.wire.tidb import TidbStatusPort

from .pty_probe import WatchedProgram
from .side_by_side import CONSOLE_COMMAND, TERMINAL_SIZE, Environment

_SERIES = b'tidb_tikvclient_request_seconds_%s{scope="false",stale_read="false",store="1",type="Get"%s} 1\n'
_HISTOGRAM = _SERIES % (b"bucket", b',le="0.5"') * 30 + _SERIES % (b"sum", b"")
BLOCK = (_HISTOGRAM * 30).ljust(99_972, b"#") + b"\ntidb_server_query_total 10\n"  # 100 kB
QPS = 11  # The map shows two digits, so scrape jitter does not change this value.
MEASURED_S = 60.0  # six scrapes of the large page
QPS_TIMEOUT_S = 60.0
KEY_GAP_S = 0.05
MAX_LATENCY_RATIO = 2.0
MAX_EXTRA_MEMORY_MB = 20.0
WITHIN_LIMITS = "60 MB metrics page within limits"


class _Measurement(NamedTuple):
    keys_ms: list[float]
    scrape_keys_ms: list[float]  # the keys pressed during a download
    peak_memory_mb: float


def _serve_cluster(megabytes: int, is_scraping: Event, parent: Connection) -> None:
    """Serve a simulated cluster whose TiDB server has a padded page, until this process receives a message."""

    async def handle(_port: TidbStatusPort, _listener: object, request: web.BaseRequest) -> web.StreamResponse:
        if request.path != "/metrics":
            return web.json_response({})
        response = web.StreamResponse()
        await response.prepare(request)
        is_scraping.set()
        try:
            for _ in range(10 * megabytes):
                await response.write(BLOCK)
            await response.write(b"tidb_server_query_total %f\n" % (QPS * time.monotonic()))
        finally:
            is_scraping.clear()
        return response

    with mock.patch.object(TidbStatusPort, "handle", handle), ExitStack() as stack:
        server = SimServer(seed=1, tidb=1)
        stack.callback(server.close)
        addresses = server.start()
        parent.send(["--docker-host", addresses.docker_host, "--project", addresses.project])
        parent.recv()


def _wait_for_qps(console: WatchedProgram) -> None:
    console.wait_for_text("PD leader is")
    deadline = time.monotonic() + QPS_TIMEOUT_S
    while f"{QPS} QPS".encode() not in console.screen_text:
        if time.monotonic() > deadline:
            raise TimeoutError(f"the map did not show {QPS} QPS")
        for _ in range(2):  # Only changed cells are painted, so switch to the table and back to get the whole text.
            console.send(b"v")
            console.read(1.0)


def _measure_dashboard(megabytes: int, env: Environment) -> _Measurement:
    """Time each key until the selection is painted. Raises TimeoutError if the correct QPS never appears."""
    is_scraping = multiprocessing.Event()
    connection, child_connection = multiprocessing.Pipe()
    cluster = multiprocessing.Process(target=_serve_cluster, args=(megabytes, is_scraping, child_connection))
    with ExitStack() as stack:
        cluster.start()
        child_connection.close()
        stack.callback(cluster.join)
        stack.callback(connection.send, "stop")
        console = WatchedProgram([*CONSOLE_COMMAND, "run", *connection.recv()], *TERMINAL_SIZE, env)
        stack.callback(console.stop)
        _wait_for_qps(console)

        keys_ms, scrape_keys_ms = [], []
        moves = cycle([(b"j", "▸tikv1"), (b"k", "▸tikv0")])
        deadline = time.monotonic() + MEASURED_S
        while time.monotonic() < deadline:
            key, selection = next(moves)
            console.read(KEY_GAP_S)
            is_during_scrape = is_scraping.is_set()
            console.send(key)
            keys_ms.append(console.wait_for_text(selection))
            if is_during_scrape:
                scrape_keys_ms.append(keys_ms[-1])
        return _Measurement(keys_ms, scrape_keys_ms, console.read_memory_mb(peak=True))


def measure_metrics_page(env: Environment) -> dict[str, float]:
    """Compare a 60 MB page with a small one.

    The latency limit applies during scrapes, because most keys fall between them and would hide any delay.
    """
    small = _measure_dashboard(1, env)
    large = _measure_dashboard(60, env)
    figures = {}
    for name, measurement in (("1 MB", small), ("60 MB", large)):
        figures[f"{name} page, key to paint ms"] = round(statistics.median(measurement.keys_ms), 1)
        figures[f"{name} page, peak memory MB"] = round(measurement.peak_memory_mb)
    scrape_ms = statistics.median(large.scrape_keys_ms)
    ratio = scrape_ms / statistics.median(small.keys_ms)
    extra_memory_mb = large.peak_memory_mb - small.peak_memory_mb
    return figures | {
        "60 MB scrape, keys pressed": len(large.scrape_keys_ms),
        "60 MB scrape, key to paint ms": round(scrape_ms, 1),
        "key during a 60 MB scrape / with 1 MB": round(ratio, 2),
        WITHIN_LIMITS: ratio <= MAX_LATENCY_RATIO and extra_memory_mb <= MAX_EXTRA_MEMORY_MB,
    }
