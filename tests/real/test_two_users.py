"""Test that two users cannot take away two of three stores, one each."""

import itertools
import os
import shutil
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from console.model.exit_codes import ExitCode
from tests.support.real_cluster import wait_until

from .cli import Cli
from .sql import run_independent_client, run_tls_cluster

MIN_COMMITS = 10


def can_use_sudo() -> bool:
    return shutil.which("sudo") is not None and subprocess.run(["sudo", "-n", "true"], check=False).returncode == 0


@pytest.fixture(scope="module")
def second(programs, tmp_path_factory):
    """The user who owns the servers."""
    yield from run_tls_cluster(programs, tmp_path_factory.mktemp("users"))


@pytest.fixture(scope="module")
def first(second):
    """Root if `sudo` allows it, or else the same Unix user with another data directory."""
    sudo = ["sudo", "-n"] if os.geteuid() and can_use_sudo() else []
    folder = Path(tempfile.mkdtemp())
    try:
        shutil.copy(second.folder / "console.toml", folder)
        if sudo:  # Root does not use a data directory or config file of another user.
            subprocess.run([*sudo, "chown", "-R", "root", folder], check=True)
        cli = replace(second, folder=folder, uses_sudo=bool(sudo))
        cli.run("allow", "--yes")
        yield cli
    finally:
        subprocess.run([*sudo, "rm", "-r", folder], check=True)


@pytest.mark.parametrize(("kind", "delay_s"), [("isolate-peers", 6), ("isolate-peers", 0), ("pause", 0)])
def test_second_fault_is_refused(first: Cli, second: Cli, kind: str, delay_s: float) -> None:
    if kind == "isolate-peers" and os.geteuid() and not first.uses_sudo:
        pytest.skip("network faults need root or passwordless sudo")
    wait_until(lambda: second.run_unchecked("inject", "kill", "tikv1", "--dry-run").returncode == 0, "a safe cluster")

    with run_independent_client(second.sql_port) as commit_times, ThreadPoolExecutor(2) as pool:
        try:
            earlier = pool.submit(first.run_unchecked, "inject", kind, "tikv2")
            time.sleep(delay_s)
            later = pool.submit(second.run_unchecked, "inject", "kill", "tikv1")
            results = [earlier.result(), later.result()]
            assert sorted(each.returncode for each in results) == [ExitCode.OK, ExitCode.REFUSED], results
            loser, refusal = (first, results[0].stderr) if results[0].returncode else (second, results[1].stderr)
            assert "QUORUM" in refusal
            assert loser is second or not delay_s

            count = len(commit_times)
            wait_until(lambda: len(commit_times) > count + MIN_COMMITS, "commits during the fault")
            (fault,) = loser.run_json("injections")
            assert (fault["state"], fault["target"]) == ("foreign", "tikv2" if loser is second else "tikv1")
            assert fault["owner"] in loser.run_unchecked("status").stdout
        finally:
            for user in (first, second):
                user.run_unchecked("revert", "--keep-armed")
    longest_gap_s = max(after - before for before, after in itertools.pairwise(commit_times))
    print(f"{refusal.strip()}\nindependent client: longest gap {longest_gap_s:.1f}s")
    assert first.run_json("injections") == second.run_json("injections") == []
