"""Test the recorder, the process that runs the consistency check's clients: store connectivity and key cleanup.

`count_keys` counts the keys in the simulated cluster. `list_journal` lists the processes whose keys still need cleanup.
"""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from console.model.consistency import CheckRequest, Verdict
from console.session.factory import open_session
from console.session.options import Options
from console.sim.server import SimServer
from console.util.host_identity import ProcessIdentity
from tests.cli.console_process import NO_ENGINE, ROOT, run_console
from tests.monitor.observe.conftest import pki  # noqa: F401  (a fixture)
from tests.platforms.kubernetes.conftest import ADDRESS, TIMEOUT_S
from tests.platforms.kubernetes.settings import build_settings
from tests.sim.wires import wait_until
from tests.support.pki import build_server_context

from .stored_state import count_keys, list_journal

pytestmark = pytest.mark.thorough


def list_completed_events(history: Path) -> list[dict[str, Any]]:
    """Return the events that count as checked: successes, and failed swaps that report the value they found."""
    events = (json.loads(line) for path in history.iterdir() for line in path.read_text().splitlines())
    return [event for event in events if event["type"] == "ok" or "found" in event]


@pytest.mark.longest
async def test_check_reaches_tls_pods_and_leaves_no_key(
    pki: Path,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with SimServer(speed=5.0, warmup=30.0, kube=True, tls=build_server_context(pki)) as server:
        monkeypatch.setenv("KUBECONFIG", server.addresses.kubeconfig)
        session = await open_session(Options(address=ADDRESS, home=tmp_path, settings=build_settings(pki)))
        try:
            check = session.consistency
            await check.start(CheckRequest())
            assert await session.wait_until(lambda: bool(check.state and check.state.analysis.checked > 50), TIMEOUT_S)
            assert count_keys(server) > 0
            state = await check.stop()
        finally:
            await session.close("the test is over")

        assert state is not None
        assert state.analysis.verdict == Verdict.VALID
        assert state.error == ""
        assert count_keys(server) == 0

    completed = list_completed_events(Path(state.history))
    assert len(completed) == state.analysis.checked
    assert {event["node"] for event in completed} == {"tikv0", "tikv1", "tikv2"}


@pytest.mark.parametrize("is_recorder_killed", [False, True])
def test_no_key_is_left_after_a_sigkill(tmp_path: Path, is_recorder_killed: bool) -> None:
    """The recorder removes its keys when the console dies. If it dies too, `revert` does."""
    with SimServer(speed=5.0, warmup=30.0) as server:
        arguments = ("history", "record", "--docker-host", server.addresses.docker_host)
        with subprocess.Popen([sys.executable, "-m", "console", *arguments], cwd=ROOT) as console:
            try:
                wait_until(lambda: count_keys(server) > 10, "the first keys", TIMEOUT_S)
                recorder = ProcessIdentity(*list_journal(tmp_path)[0])
                if is_recorder_killed:
                    os.kill(recorder.pid, signal.SIGSTOP)  # Keep it from cleaning up when its console dies.
            finally:
                console.kill()

        if is_recorder_killed:
            os.kill(recorder.pid, signal.SIGKILL)
        wait_until(lambda: not recorder.alive, "the end of the recorder", TIMEOUT_S)

        if is_recorder_killed:
            assert count_keys(server) > 10
            reverted = run_console("revert", DOCKER_HOST=NO_ENGINE)
            assert reverted.returncode == 0
            assert "found leftover keys from consistency check" in reverted.stdout + reverted.stderr
        assert count_keys(server) == 0
        assert list_journal(tmp_path) == []
