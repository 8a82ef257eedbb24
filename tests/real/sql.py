"""A real cluster with TiDB, and a SQL client that shares no code with the console."""

import contextlib
import itertools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pymysql

from tests.support.ports import reserve_port
from tests.support.real_cluster import RealCluster, wait_until

from .cli import Cli

ROWS = 12  # each in its own region, so that every store leads some
WRITE_PERIOD_S = 0.5


def run_tls_cluster(programs: Path, folder: Path) -> Iterator[Cli]:
    with contextlib.ExitStack() as stack:
        ports = (stack.enter_context(reserve_port()) for _ in itertools.count())
        cluster = RealCluster(programs, folder, ports, has_tls=True)
        sql_port = next(ports)
        cluster.add_tidb(programs, sql_port, status_port=next(ports))
        with cluster.run():
            wait_until(cluster.is_replicated, "replication")
            cli = Cli(folder, ("--local", str(cluster.request_pd("/members")["header"]["cluster_id"])), sql_port)
            cli.run("allow", "--yes")
            yield cli


@contextlib.contextmanager
def run_independent_client(port: int) -> Iterator[list[float]]:
    """Update all rows of a scattered table during the block. The list receives the time of each commit."""
    commit_times = []
    should_stop = threading.Event()
    connection = pymysql.connect(host="127.0.0.1", port=port, user="root", autocommit=True, read_timeout=300)
    connection.query("DROP TABLE IF EXISTS test.counters")
    connection.query("CREATE TABLE test.counters (id INT PRIMARY KEY, n INT DEFAULT 0)")
    cursor = connection.cursor()
    cursor.executemany("INSERT INTO test.counters (id) VALUES (%s)", [(1000 * row,) for row in range(ROWS)])
    cursor.execute("SPLIT TABLE test.counters BETWEEN (0) AND (%s) REGIONS %s", (1000 * ROWS, ROWS))

    def write() -> None:
        while not should_stop.wait(WRITE_PERIOD_S):
            with contextlib.suppress(pymysql.OperationalError):
                cursor.execute("UPDATE test.counters SET n = n + 1")
                commit_times.append(time.monotonic())

    with connection, ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield commit_times
        finally:
            should_stop.set()
        writing.result()
        cursor.execute("SELECT MIN(n), MAX(n) FROM test.counters")
        lowest, highest = cursor.fetchone()
        assert lowest == highest >= len(commit_times), "an acknowledged write was lost"
