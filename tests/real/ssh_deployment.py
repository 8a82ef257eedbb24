"""Presents running loopback servers as a `tiup cluster` deployment, whose SSH link a test can cut.

The console logs in to a real sshd through a relay. Only `systemctl` is a mock, because real units need a systemd user
session. Requests to PD and to the status ports do not cross the link.
"""

import contextlib
import getpass
import shlex
import shutil
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.platforms.processes import conftest as mock_hosts
from tests.support.ports import reserve_port
from tests.support.real_cluster import Server, wait_until
from tests.support.slow_link import SlowLink
from tests.support.sshd import run_sshd

HOST = "127.0.0.1"
# Runs the mock, and then withholds its response for as long as the file `hold-VERB` exists.
SYSTEMCTL = """#!/bin/sh
"$0.mock" "$@"; code=$?
hold=${0%/*}/hold-$2
while [ -e "$hold" ]; do : >"$hold.reached"; sleep 0.05; done
exit $code
"""


@dataclass
class SshDeployment:
    link: SlowLink
    bin: Path
    cluster_options = ("--tiup", "lab")

    @contextlib.contextmanager
    def hold_response(self, verb: str) -> Iterator[None]:
        """Let `systemctl VERB` take effect during the block, but not return."""
        hold = self.bin / f"hold-{verb}"
        hold.touch()
        try:
            yield
        finally:
            hold.unlink()

    def wait_for_held_call(self, verb: str) -> None:
        reached = self.bin / f"hold-{verb}.reached"
        reached.unlink(missing_ok=True)
        wait_until(reached.exists, f"systemctl {verb}")


@contextlib.contextmanager
def deploy_over_ssh(folder: Path, members: Iterable[Server], stores: Iterable[Server]) -> Iterator[SshDeployment]:
    """Describe the servers to the commands that start during the block. `tikvN` is the store at index N."""
    (folder / "bin").mkdir(parents=True)
    shutil.copy(Path(mock_hosts.__file__).with_name("systemctl"), folder / "bin/systemctl.mock")
    (folder / "bin/systemctl").write_text(SYSTEMCTL)
    (folder / "bin/systemctl").chmod(0o755)
    with pytest.MonkeyPatch.context() as monkeypatch, reserve_port() as port, SlowLink(0, 0).run() as link:
        topology = {
            "global": {"ssh_port": link.forward(port), "systemd_mode": "user"},
            "pd_servers": [_adopt_server(folder, "pd", server) for server in members],
            "tikv_servers": [_adopt_server(folder, "tikv", server) for server in stores],
        }
        key = mock_hosts.write_meta(folder, monkeypatch, topology, getpass.getuser()) / "ssh/id_rsa"
        with run_sshd(folder, [HOST], port, key=key, monkeypatch=monkeypatch):
            yield SshDeployment(link, folder / "bin")


def _adopt_server(folder: Path, component: str, server: Server) -> dict:
    """Make a running server the main process of a new unit, and return its row of `meta.yaml`."""
    flags = dict(word.split("=", 1) for word in server.command if word.startswith("--"))

    def read_port(flag: str) -> int:
        return int(flags[flag].rpartition(":")[2])

    port = read_port("--client-urls" if component == "pd" else "--addr")
    unit = folder / f"bin/{HOST}-{component}-{port}.service"
    unit.write_text(f"exec {shlex.join(server.command)}")
    Path(f"{unit}.state").write_text(f"pid={server.find_process().pid} started={time.time()} status=0")

    logs = folder / f"{component}-{port}"
    logs.mkdir()
    (logs / f"{component}.log").symlink_to(flags["--log-file"])
    row = {"host": HOST, "log_dir": str(logs), "data_dir": flags["--data-dir"]}
    if component == "pd":
        return row | {"name": flags["--name"], "client_port": port, "peer_port": read_port("--peer-urls")}
    return row | {"port": port, "status_port": read_port("--status-addr")}
