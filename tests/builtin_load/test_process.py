"""Test the built-in workload process over real sockets: sharing between consoles, faults and key cleanup."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from console.model.builtin_load import RECORDS, LoadRequest
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.session.factory import open_session
from console.session.options import Options
from console.sim.server import SimServer
from console.storage.leases import ProcessIdentity
from tests.cli.console_process import ROOT, run_console
from tests.consistency.stored_state import count_keys, list_journal
from tests.kubernetes.conftest import ADDRESS, TIMEOUT_S
from tests.sim.wires import wait_until
from tests.support.unhurried import relax_deadlines

from .labs import remove_generator

pytestmark = pytest.mark.thorough


@pytest.fixture
def server() -> Iterator[SimServer]:
    with SimServer(speed=2.0, warmup=30.0) as started:
        started.call(remove_generator)
        yield started


def start_command(server: SimServer, *words: str) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "console", "load", "--raw", "--rate", "20", *words]
    engine_option = ["--docker-host", server.addresses.docker_host]
    return subprocess.Popen([*command, *engine_option], cwd=ROOT, stdout=subprocess.PIPE, text=True)


def test_command_prints_intervals_and_removes_its_keys(server: SimServer) -> None:
    with start_command(server, "--for", "2", "--json") as command:
        answer = json.loads(command.communicate(timeout=2 * TIMEOUT_S)[0])
    assert (command.returncode, answer["trouble"], count_keys(server)) == (0, None, 0)
    assert answer["operations"] == sum(each["operations"] for each in answer["intervals"]) > 0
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
            await session.start()
            assert await session.wait_until(lambda: session.view().cluster.workload.last_summary is not None, TIMEOUT_S)
            assert count_keys(server) == RECORDS
            assert "another console" in await session.operations.set_load(on=True, request=LoadRequest())
            done = await session.operations.inject(InjectionRequest("overload", "load", {"threads": 2, "rate": 20}))
            assert not isinstance(done, Refusal), done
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
    wait_until(lambda: not load.alive, "the end of the load", TIMEOUT_S)
    if is_load_killed:
        reverted = run_console("revert")
        assert "found leftover keys from load" in reverted.stdout + reverted.stderr
    assert (count_keys(server), list_journal(tmp_path)) == (0, [])


async def test_client_faults_are_available_while_workload_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    def is_offered() -> bool:
        return any(each.fault.kind == "client-paused" and each.availability.ok for each in session.view().faults)

    relax_deadlines(monkeypatch.setattr)
    pause = InjectionRequest("client-paused", "load")
    with SimServer(speed=2.0, warmup=30.0, kube=True) as server:
        server.call(lambda _: server.kube.state.drop("pods", "ycsb"))
        monkeypatch.setenv("KUBECONFIG", server.addresses.kubeconfig)
        session = await open_session(Options(address=ADDRESS, record=False))
        try:
            await session.start()
            assert "press `y`" in (await session.operations.inject(pause)).reason
            assert "load on" in await session.operations.set_load(on=True, request=LoadRequest(rate=10, is_raw=True))
            assert await session.wait_until(is_offered, TIMEOUT_S)
            done = await session.operations.inject(pause)
            assert not isinstance(done, Refusal), done
            assert (await session.operations.revert(done[0].id)).outcome is Outcome.COMPLETE
            assert "load off" in await session.operations.toggle_load()
            assert (is_offered(), count_keys(server)) == (False, 0)
        finally:
            await session.close("the test is over")
