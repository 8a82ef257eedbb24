"""Test an engine over SSH, using a private local sshd and the Docker CLI's `dial-stdio`."""

import getpass
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from console.platforms.docker.engine import Engine, EngineError, find_endpoint
from console.sim.server import SimServer
from tests.support.ports import reserve_port

SSHD_PATH = shutil.which("sshd") or ("/usr/sbin/sshd" if Path("/usr/sbin/sshd").exists() else None)
MISSING_PROGRAMS = [
    n
    for n, there in (("sshd", SSHD_PATH), ("ssh", shutil.which("ssh")), ("docker", shutil.which("docker")))
    if not there
]
pytestmark = pytest.mark.skipif(bool(MISSING_PROGRAMS), reason=f"not on this machine: {', '.join(MISSING_PROGRAMS)}")


@pytest.fixture
def port() -> Iterator[int]:
    with reserve_port() as reserved:
        yield reserved


def wait_until_started(process: subprocess.Popen[bytes], port: int) -> bool:
    for _ in range(100):
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return True
        if process.poll() is not None:
            return False
        time.sleep(0.05)
    return False


@pytest.fixture
def url(port: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The `ssh://` address of a simulated engine; keys and configurations are in the test's directory."""
    sim = SimServer(seed=5, engine="27.5")
    docker_host = sim.start().docker_host
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(tmp_path / name)], check=True)
    shutil.copy(tmp_path / "user.pub", tmp_path / "authorized")
    # The remote `docker` command finds the simulator through DOCKER_HOST.
    (tmp_path / "sshd_config").write_text(
        f"Port {port}\nListenAddress 127.0.0.1\nHostKey {tmp_path}/host\nAuthorizedKeysFile {tmp_path}/authorized\n"
        f"PidFile none\nUsePAM no\nStrictModes no\nPasswordAuthentication no\nPermitRootLogin prohibit-password\n"
        f"SetEnv DOCKER_HOST={docker_host} PATH={os.environ['PATH']}\n"
    )
    (tmp_path / "ssh_config").write_text(
        f"IdentityFile {tmp_path}/user\nIdentitiesOnly yes\nStrictHostKeyChecking no\n"
        f"UserKnownHostsFile /dev/null\nLogLevel ERROR\nBatchMode yes\n"
    )

    # Wrap `ssh`, so that it uses this config instead of the user's.
    tools = tmp_path / "bin"
    tools.mkdir()
    (tools / "ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {tmp_path}/ssh_config "$@"\n')
    (tools / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tools}:{os.environ['PATH']}")

    if os.getuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)  # sshd needs this directory to drop its privileges
    server = subprocess.Popen(
        [str(SSHD_PATH), "-D", "-e", "-f", str(tmp_path / "sshd_config")], stderr=subprocess.DEVNULL
    )
    try:
        assert wait_until_started(server, port)
        yield f"ssh://{getpass.getuser()}@127.0.0.1:{port}"
    finally:
        server.terminate()
        server.wait()
        sim.close()


@pytest.mark.thorough
async def test_an_engine_behind_ssh_is_used_like_any_other(url: str) -> None:
    endpoint = find_endpoint(url)
    assert endpoint.remote

    engine = Engine(endpoint, deadline_s=20)
    try:
        assert (await engine.read_version())["Version"] == "27.5.1"  # the simulated engine's version
        containers = await engine.list_containers({"com.docker.compose.project": "tikvlab"})
        assert len(containers) == 7  # 3 PD members, 3 stores and the load generator

        store = next(c for c in containers if c["Names"] == ["/tikvlab-tikv1-1"])
        await engine.pause(str(store["Id"]))
        assert (await engine.inspect(str(store["Id"])))["State"]["Paused"]
        await engine.remove("nothing")  # uses the Docker SDK's separate connection; a missing container is no error
    finally:
        await engine.close()


@pytest.mark.thorough
async def test_failed_ssh_login_is_a_one_line_error(url: str, tmp_path: Path) -> None:
    (tmp_path / "authorized").write_text("")  # sshd no longer accepts the user's key
    engine = Engine(find_endpoint(url), deadline_s=10)
    try:
        with pytest.raises(EngineError) as refused:
            await engine.read_version()
        assert "\n" not in str(refused.value)
    finally:
        await engine.close()
