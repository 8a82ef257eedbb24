"""Test the simulated engine with the real docker command line.

`sim` serves Engine API 1.41 with the Compose project tikvlab, whose network is tikvlab_chaos.
"""

import json
import os
import shutil
import subprocess

import pytest

from console.sim.server import SimServer
from tests.sim.wires import read_state, wait_until

DOCKER_PATH = shutil.which("docker")
pytestmark = pytest.mark.skipif(DOCKER_PATH is None, reason="the docker CLI is not installed")
STORE_CONTAINER = "tikvlab-tikv1-1"


def run_docker(sim: SimServer, *arguments: str, code: int = 0) -> str:
    """Return the output of `docker ...`; fails on another exit code."""
    assert DOCKER_PATH
    result = subprocess.run(
        [DOCKER_PATH, *arguments], env=_build_env(sim), capture_output=True, text=True, timeout=60, check=False
    )
    assert result.returncode == code, result.stdout + result.stderr
    return result.stdout + result.stderr


def _build_env(sim: SimServer) -> dict[str, str]:
    return {**os.environ, "DOCKER_HOST": sim.addresses.docker_host, "DOCKER_CONFIG": "/nonexistent"}


@pytest.mark.thorough
def test_read_only_commands_work(sim: SimServer) -> None:
    """The commands that only read: version, info, ps, inspect, network, images, top, stats."""
    assert "1.41" in run_docker(sim, "version")
    assert "Running: 7" in run_docker(sim, "info")  # 3 PD members, 3 stores and go-ycsb
    assert STORE_CONTAINER in run_docker(
        sim, "ps", "--filter", "label=com.docker.compose.service=tikv1", "--format", "{{.Names}}"
    )
    assert json.loads(run_docker(sim, "inspect", STORE_CONTAINER))[0]["State"]["Status"] == "running"
    assert "tikvlab_chaos" in run_docker(sim, "network", "ls")
    assert STORE_CONTAINER in run_docker(sim, "network", "inspect", "tikvlab_chaos")
    assert "pingcap/tikv" in run_docker(sim, "images")
    assert "/tikv-server" in run_docker(sim, "top", STORE_CONTAINER)
    assert STORE_CONTAINER in run_docker(sim, "stats", "--no-stream")
    assert "TOTAL" in run_docker(sim, "logs", "--tail", "3", "tikvlab-ycsb-1")  # go-ycsb's summary line


@pytest.mark.thorough
def test_lifecycle_commands_change_state_or_are_refused(sim: SimServer) -> None:
    """The commands that change a container's state or limits, and their refusals."""
    run_docker(sim, "kill", STORE_CONTAINER)
    assert "Exited (137)" in run_docker(sim, "ps", "-a", "--filter", f"name={STORE_CONTAINER}")
    assert "is not running" in run_docker(sim, "kill", STORE_CONTAINER, code=1)

    run_docker(sim, "start", STORE_CONTAINER)
    run_docker(sim, "pause", STORE_CONTAINER)
    assert "(Paused)" in run_docker(sim, "ps")
    assert "is paused" in run_docker(sim, "exec", STORE_CONTAINER, "true", code=1)

    run_docker(sim, "unpause", STORE_CONTAINER)
    run_docker(sim, "update", "--cpu-quota", "20000", STORE_CONTAINER)
    assert "20000" in run_docker(sim, "inspect", "-f", "{{.HostConfig.CpuQuota}}", STORE_CONTAINER)

    run_docker(sim, "stop", "-t", "5", STORE_CONTAINER)
    assert read_state(sim, "tikv1") == "exited"

    run_docker(sim, "restart", STORE_CONTAINER)
    assert read_state(sim, "tikv1") == "running"

    assert "No such container" in run_docker(sim, "kill", "nobody", code=1)


def test_network_commands_disconnect_and_connect(sim: SimServer) -> None:
    """disconnect, connect with the alias, and the refusal to disconnect twice."""
    run_docker(sim, "network", "disconnect", "tikvlab_chaos", STORE_CONTAINER)
    assert "is not connected" in run_docker(sim, "network", "disconnect", "tikvlab_chaos", STORE_CONTAINER, code=1)
    run_docker(sim, "network", "connect", "--alias", "tikv1", "tikvlab_chaos", STORE_CONTAINER)
    assert "tikv1" in run_docker(sim, "inspect", "-f", "{{json .NetworkSettings.Networks}}", STORE_CONTAINER)


@pytest.mark.thorough
def test_exec_and_run_carry_output_and_exit_codes(sim: SimServer) -> None:
    """As in Docker, a missing binary gives exit code 126 for `exec` and 127 for `run`."""
    assert run_docker(sim, "exec", STORE_CONTAINER, "echo", "hi") == "hi\n"
    run_docker(sim, "exec", STORE_CONTAINER, "sh", "-c", "exit 3", code=3)
    assert "executable file not found" in run_docker(sim, "exec", STORE_CONTAINER, "nosuch", code=126)

    store_network = ("--network", f"container:{STORE_CONTAINER}")
    assert run_docker(sim, "run", "--rm", *store_network, "busybox:1", "echo", "x") == "x\n"
    assert "executable file not found" in run_docker(sim, "run", "--rm", "busybox:1", "nosuch", code=127)

    # A detached container with the options of a fault helper can be started and removed.
    run_docker(sim, "run", "-d", "--name", "hx", "--cap-add", "NET_ADMIN", *store_network, "busybox:1", "sleep", "600")
    run_docker(sim, "rm", "-f", "hx")


def test_events_and_logs_are_followed(sim: SimServer) -> None:
    """The stream shows the commands of another terminal."""
    assert DOCKER_PATH
    events = subprocess.Popen(
        [DOCKER_PATH, "events", "--format", "{{.Action}}"], env=_build_env(sim), stdout=subprocess.PIPE, text=True
    )
    logs = subprocess.Popen(
        [DOCKER_PATH, "logs", "-f", "--tail", "0", "tikvlab-ycsb-1"],
        env=_build_env(sim),
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        wait_until(lambda: sim.call(lambda w: len(w.engine.bus.listeners)) > 0, "`docker events` to subscribe")
        assert logs.stdout
        assert " - Takes(s): " in logs.stdout.readline()  # go-ycsb's next report

        run_docker(sim, "kill", STORE_CONTAINER)
        assert events.stdout
        assert [events.stdout.readline().strip() for _ in range(3)] == ["kill", "die", "disconnect"]
    finally:
        for process in (events, logs):
            process.terminate()
            process.wait(10)
            if process.stdout:
                process.stdout.close()
