"""Counts the requests that reach the cluster, from every source that is available.

A total can hide a small client on a busy cluster, so requests are also counted by table, statement and local process.
"""

import asyncio
import contextlib
import logging
import os
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Hashable, Sequence
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from console.experiments.client_evidence import Rates
from console.faults.server_endpoint import open_store_endpoint
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.tidb_metrics import count_store_requests
from console.monitor.observe.tikv_metrics import reduce_metrics
from console.tikv.address import join_address, split_address
from console.workloads.tools.tcp_connections import Connection, list_connections, list_tree_sockets, map_socket_owners
lazy from console.tidb.sql_catalog import count_statements
lazy from console.tidb.sql_probe import SqlProbe, find_server_address

from .harness import RunHarness

LOG = logging.getLogger(__name__)
WINDOW_S = 2.0
READ_TIMEOUT_S = 8.0
MAX_SERVERS = 16  # of each role. A metrics page can have several megabytes.
MIN_RESPONSE_BYTES = 10  # MySQL's OK packet has 11.

# Cumulative counts. Each key lists the counters that its increase adds to, such as a statement and its tables.
_Counts = Counter[frozenset[Hashable]]


class _Reading(NamedTuple):
    t: float
    counts: _Counts


Readings = list[list[_Reading | None]]  # By time, then by source. None if that source did not respond.


class RequestMeter:
    """Reads the servers' metrics, the statement summary, and this host's connections to the cluster.

    Call `prepare` first::

        without = await meter.read_windows(5)
        await tool.start()
        rates_without, rates_with = compute_rates([without, await meter.read_windows(5)])

    Args:
        sql: A login that is known to lead to this cluster, if there is one.
        counts_sql_bytes: Whether traffic on a SQL connection counts, although it may never reach the stores.
    """

    def __init__(self, harness: RunHarness, sql: SqlProbe | None, *, counts_sql_bytes: bool) -> None:
        self._counts_sql_bytes = counts_sql_bytes
        self._lab = harness.actor.lab
        self._clock = harness.clock
        self._sql = sql
        self._addresses: set[tuple[str, int]] = set()  # The IP addresses and ports that serve this cluster's data.
        self._sources: list[Callable[[], Awaitable[_Counts]]] = [partial(asyncio.to_thread, self._count_by_process)]

    async def prepare(self) -> None:
        """Find the servers and their addresses. Raises PlatformError."""
        instances = await self._lab.wait_for("the server list").retry(self._lab.list_reachable)
        for role in (Role.STORE, Role.TIDB):
            servers = [each for each in instances if each.role is role and each.running]
            self._sources += [partial(self._scrape, each) for each in servers[:MAX_SERVERS]]
            if role is Role.STORE or self._counts_sql_bytes:
                await asyncio.gather(*map(self._add_server_address, servers[:MAX_SERVERS]))
        if self._sql is not None:
            self._sources.append(partial(_count_statements, self._sql))
            if self._sql.endpoint and self._counts_sql_bytes:
                await self._add_address(self._sql.endpoint)

    async def _add_server_address(self, server: InstanceFacts) -> None:
        with contextlib.suppress(PlatformError):  # The console has no route to it, so a local client has none either.
            if server.role is Role.STORE:
                endpoint = await open_store_endpoint(self._lab, server, "")
                await self._add_address(join_address(endpoint.host, endpoint.port))
            else:
                await self._add_address(await find_server_address(self._lab, server))

    async def _add_address(self, address: str) -> None:
        host, port = split_address(address)
        with contextlib.suppress(OSError):  # Nobody on this host can connect to a name that it cannot resolve.
            async with asyncio.timeout(READ_TIMEOUT_S):
                found = await asyncio.get_running_loop().getaddrinfo(host, port)
            self._addresses.update((str(entry[4][0]), port or 0) for entry in found)

    async def measure_process_tree(self, pid: int) -> float:
        """Return at most how many responses per second a process and its descendants get from the cluster."""

        def count() -> _Counts:
            inodes = list_tree_sockets(pid)
            own = (each for each in self._list_connections() if each.inode in inodes)
            return Counter({frozenset({each.inode, "tree"}): each.received_bytes // MIN_RESPONSE_BYTES for each in own})

        (windows,) = compute_rates([await self._read_sources([partial(asyncio.to_thread, count)], 1)])
        return windows[0].get("tree", 0.0)

    async def read_windows(self, count: int) -> Readings:
        """Read all sources before and after each of `count` consecutive windows."""
        return await self._read_sources(self._sources, count)

    async def _read_sources(self, sources: Sequence[Callable[[], Awaitable[_Counts]]], count: int) -> Readings:
        readings = [await asyncio.gather(*map(self._read, sources))]
        for _ in range(count):
            await self._clock.sleep(WINDOW_S)
            readings.append(await asyncio.gather(*map(self._read, sources)))
        return readings

    async def _read(self, source: Callable[[], Awaitable[_Counts]]) -> _Reading | None:
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                counts = await source()
        except (PlatformError, OSError) as error:
            LOG.info("a source of request counts is unavailable: %s", str(error) or "timeout")
            return None
        return _Reading(self._clock.now(), counts)

    def _list_connections(self) -> list[Connection]:
        return [each for each in list_connections() if (each.remote_ip, each.remote_port) in self._addresses]

    def _count_by_process(self) -> _Counts:
        owners = map_socket_owners()
        counts = _Counts()
        for each in self._list_connections():
            if (owner := owners.get(each.inode, -each.inode)) != os.getpid():
                counts[frozenset({("socket", each.inode), ("process", owner)})] = (
                    each.received_bytes // MIN_RESPONSE_BYTES
                )
        return counts

    async def _scrape(self, server: InstanceFacts) -> _Counts:
        """Count the client requests that a store has received, or that a TiDB server has sent to the stores."""
        url = self._lab.build_url(server, server.role.health_port)
        if url is None:
            raise PlatformError(f"{server.service} has no reachable status port")
        counts = _Counts()

        def add_lines(text: str) -> None:
            is_store = server.role is Role.STORE
            requests = reduce_metrics(text).get("grpc_n", 0) if is_store else count_store_requests(text).total()
            counts[frozenset({("server", server.service), server.role})] += int(requests)

        response = await self._lab.pd.request_member(
            server.service, url, "GET", "/metrics", deadline_s=READ_TIMEOUT_S, on_lines=add_lines
        )
        if not response.ok:
            raise PlatformError(f"{server.service}: {response.failure}")
        return counts


async def _count_statements(sql: SqlProbe) -> _Counts:
    """Count the statements on stored tables. One like `SELECT 1` can succeed while the data is unavailable."""
    async with sql.inspect() as session:
        groups = await count_statements(session)
    counts = _Counts()
    for group, executions in groups.items():
        if group.tables:
            tables = [("table", name) for name in group.tables]
            schemas = [("schema", name.partition(".")[0]) for name in group.tables]
            counts[frozenset({group, ("digest", group.digest), *tables, *schemas})] = executions
    return counts


def compute_rates(series: Sequence[Readings]) -> list[list[Rates]]:
    """Return the rates of each window in each series. A source that missed a reading is left out of all of them."""
    by_source = zip(*(moment for readings in series for moment in readings), strict=True)
    complete = [index for index, readings in enumerate(by_source) if None not in readings]

    def compute_window(start: Sequence[_Reading | None], end: Sequence[_Reading | None]) -> Rates:
        rates = defaultdict[Hashable, float](float)
        for index in complete:
            before, after = start[index], end[index]
            assert before is not None
            assert after is not None
            for counters, increase in (after.counts - before.counts).items():
                for counter in counters:
                    rates[counter] += increase / (after.t - before.t)
        return rates

    return [[compute_window(*ends) for ends in pairwise(readings)] for readings in series]
