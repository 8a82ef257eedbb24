"""Test `status`, the demo and `cluster test` on real servers with TiDB: a scratch lab, and a cluster with TLS."""

from __future__ import annotations

import contextlib
import itertools
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pymysql
import pytest

from tests.support.ports import reserve_port
from tests.support.real_cluster import RealCluster, wait_until

from .cli import Cli

ROWS = 12  # each in its own region, so that every store leads some
WRITE_PERIOD_S = 0.5
# Each region elects its own leader, in rounds of 10s to 20s. Clients on different regions can be a whole round apart.
MIN_OUTAGE_S = 5


def run_scratch_lab(programs: Path, folder: Path) -> Iterator[Cli]:
    (folder / "console.toml").touch()
    output = Cli(folder).run("up", "--scratch", "--programs", str(programs), "--tidb", "1")
    try:
        yield Cli(folder, ("--live",), sql_port=int(re.search(r"--port (\d+)", output)[1]))
    finally:
        Cli(folder).run("down")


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


@pytest.fixture(scope="module", params=[run_scratch_lab, run_tls_cluster], ids=["plain", "tls"])
def cli(request, programs, tmp_path_factory):
    yield from request.param(programs, tmp_path_factory.mktemp("sql"))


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


def test_healthy_cluster_has_no_incident_or_warning(cli):
    with cli.watch() as incidents:
        time.sleep(60)
    assert incidents == []

    header, *lines = cli.run("status").splitlines()
    assert "LIVE  GREEN" in header
    assert [line for line in lines if line and not re.search(r"(?i)\bhealthy?\s*$", line)] == []


@pytest.mark.parametrize(("rto_s", "verdict", "exit_code"), [(60, "PASS", 0), (3, "FAIL", 1)])
def test_independent_client_confirms_the_verdict(cli, rto_s, verdict, exit_code):
    with run_independent_client(cli.sql_port) as commit_times:
        result = cli.run_json("cluster", "test", "--yes", "--only=store-kill", f"--rto={rto_s}s", exit_code=exit_code)
        ended = time.monotonic()
    longest_gap_s = max(later - earlier for earlier, later in itertools.pairwise([*commit_times, ended]))

    (scenario,) = result["scenarios"]
    print(f"console: {scenario['impact']['recovery_s']}s, independent client: {longest_gap_s:.1f}s")
    assert scenario["result"] == verdict
    assert (longest_gap_s <= rto_s) == (verdict == "PASS")
    assert min(scenario["impact"]["recovery_s"], longest_gap_s) >= MIN_OUTAGE_S
    assert (scenario["data"]["status"], scenario["rollback"]) == ("intact", "COMPLETE")


def test_demo_diagnoses_and_reverts_its_fault(cli):
    output = cli.run("demo", "--auto", "--plain")
    assert re.search(r"tikv\d+ was killed", output)

    status = cli.run_json("status")
    assert (status["level"], status["injections"]) == ("GREEN", [])
