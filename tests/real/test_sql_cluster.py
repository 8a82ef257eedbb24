"""Test `status`, the demo and `cluster test` on real servers with TiDB: a scratch lab, and a cluster with TLS."""

import itertools
import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from .cli import Cli
from .sql import run_independent_client, run_tls_cluster

# Each region elects its own leader, in rounds of 10s to 20s. Clients on different regions can be a whole round apart.
MIN_OUTAGE_S = 5


def run_scratch_lab(programs: Path, folder: Path) -> Iterator[Cli]:
    (folder / "console.toml").touch()
    output = Cli(folder).run("up", "--scratch", "--programs", str(programs), "--tidb", "1")
    try:
        yield Cli(folder, ("--live",), sql_port=int(re.search(r"--port (\d+)", output)[1]))
    finally:
        Cli(folder).run("down")


@pytest.fixture(scope="module", params=[run_scratch_lab, run_tls_cluster], ids=["plain", "tls"])
def cli(request, programs, tmp_path_factory):
    yield from request.param(programs, tmp_path_factory.mktemp("sql"))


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
