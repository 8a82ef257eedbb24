"""Test the built-in workload process over real sockets: sharing between consoles, faults and key cleanup.

`count_keys` counts the keys in the simulated cluster. `list_journal` lists the processes whose keys still need cleanup.
"""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from console.model.clients.builtin_load import RECORDS, LoadRequest
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.session.factory import open_session
from console.session.options import Options
from console.sim.server import SimServer
from console.util.host_identity import ProcessIdentity
from tests.cli.console_process import NO_ENGINE, ROOT, run_console
from tests.platforms.kubernetes.conftest import ADDRESS, TIMEOUT_S
from tests.sim.wires import wait_until
from tests.support.relaxed_timeouts import relax_deadlines
from tests.workloads.consistency.stored_state import count_keys, list_journal

from .labs import remove_generator

pytestmark = pytest.mark.thorough


@pytest.fixture
def server() -> Iterator[SimServer]:
    with SimServer(speed=2.0, warmup=30.0) as started:
        started.call(remove_generator)  # The built-in workload is refused if the cluster has go-ycsb.
        yield started


def start_command(server: SimServer, *words: str) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "console", "load", "--raw", "--rate", "20", *words]
    engine_option = ["--docker-host", server.addresses.docker_host]
    return subprocess.Popen([*command, *engine_option], cwd=ROOT, stdout=subprocess.PIPE, text=True)


@pytest.mark.longest
def test_command_prints_intervals_and_removes_its_keys(server: SimServer) -> None:
    with start_command(server, "--for", "2", "--json") as command:
        report = json.loads(command.communicate(timeout=2 * TIMEOUT_S)[0])
    assert command.returncode == 0
    assert report["trouble"] is None
    assert count_keys(server) == 0
    assert report["operations"] == sum(each["operations"] for each in report["intervals"]) > 0

    actions = [row["action"] for row in json.loads(run_console("audit", "show", "--json").stdout)]
    assert {"load", "load-ended"} <= set(actions)


@pytest.mark.parametrize("is_load_killed", [False, True])
async def test_workload_is_shared_and_keys_are_removed_after_sigkill(
    server: SimServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_load_killed: bool
) -> None:
    relax_deadlines(monkeypatch.setattr)
    session = await open_session(Options(address=server.addresses.docker_host, record=False))
    with start_command(server, "--for", "1h") as command:
        try:
            # A second console sees the workload and can inject into it, but cannot start another.
            await session.start()
            assert await session.wait_until(lambda: session.view().cluster.workload.last_summary is not None, TIMEOUT_S)
            assert count_keys(server) == RECORDS
            assert "another console" in await session.operations.set_load(on=True, request=LoadRequest())
            injections = await session.operations.inject(
                InjectionRequest("overload", "load", {"threads": 2, "rate": 20})
            )
            assert not isinstance(injections, Refusal), injections

            # Kill the console that owns the workload, and optionally the workload process too.
            load = ProcessIdentity(*list_journal(tmp_path)[0])
            if is_load_killed:
                os.kill(load.pid, signal.SIGSTOP)  # Keep it from cleaning up when its console dies.
            command.kill()
            if is_load_killed:
                os.kill(load.pid, signal.SIGKILL)
            assert await session.wait_until(lambda: session.view().load_on is None, TIMEOUT_S)
        finally:
            command.kill()
            reverts = await session.close("the test is over")
    assert all(each.outcome is Outcome.COMPLETE for each in reverts)

    # The workload removes its keys. If it was killed, `revert` does.
    wait_until(lambda: not load.alive, "the end of the load", TIMEOUT_S)
    if is_load_killed:
        reverted = run_console("revert", DOCKER_HOST=NO_ENGINE)
        assert "found leftover keys from load" in reverted.stdout + reverted.stderr
    assert count_keys(server) == 0
    assert list_journal(tmp_path) == []


@pytest.mark.longest
async def test_client_faults_are_available_while_workload_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    def is_offered() -> bool:
        return any(each.fault.kind == "client-paused" and each.availability.ok for each in session.view().faults)

    relax_deadlines(monkeypatch.setattr)
    pause = InjectionRequest("client-paused", "load")
    with SimServer(speed=2.0, warmup=30.0, kube=True) as server:
        server.call(lambda _: server.kube.state.drop("pods", "ycsb"))  # Remove the cluster's own load generator.
        monkeypatch.setenv("KUBECONFIG", server.addresses.kubeconfig)
        session = await open_session(Options(address=ADDRESS, record=False))
        try:
            await session.start()
            refusal = await session.operations.inject(pause)
            assert "press `y`" in refusal.reason  # the key that starts the workload

            # Starting the workload makes the fault available.
            assert "load on" in await session.operations.set_load(on=True, request=LoadRequest(rate=10, is_raw=True))
            assert await session.wait_until(is_offered, TIMEOUT_S)
            injections = await session.operations.inject(pause)
            assert not isinstance(injections, Refusal), injections
            assert (await session.operations.revert(injections[0].id)).outcome is Outcome.COMPLETE

            # Stopping it withdraws the fault and removes the keys.
            assert "load off" in await session.operations.toggle_load()
            assert is_offered() is False
            assert count_keys(server) == 0
        finally:
            await session.close("the test is over")
