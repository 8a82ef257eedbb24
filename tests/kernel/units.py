"""The mock cluster in the guest's systemd units, deployed like `tiup cluster` for a user with `sudo`."""

import asyncio
import json
import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from shlex import quote
from typing import Any

import pytest

from tests.faults.docker.owned_cluster import OWN_WRITE_RATE, TARGET
from tests.faults.environment import STORES
from tests.platforms.processes.conftest import write_meta

from .deployment import GAUGE, PD, Deployment, wait_until
from .guest import Guest
from .guest_image import DEPLOY_USER

HOST = "127.0.0.1"
SERVERS = (PD, *STORES)
PORT_COUNT = len(SERVERS) + len(STORES)
_MOCK_SERVER = Path(__file__).parents[1] / "platforms" / "processes" / "standin.py"
_UNIT = f"""[Service]
User={DEPLOY_USER}
ExecStart=/bin/bash -c '{{script}}'
Restart=always
RestartSec=15s
[Install]
WantedBy=multi-user.target
"""
# TiUP sets these for `resource_control`.
_OWN_LIMITS = f"[Service]\nCPUQuota=80%\nMemoryLimit=96M\nIOWriteBandwidthMax=/dev/vda {OWN_WRITE_RATE}\n"
_OWN_RULES = """nft 'add table inet own; add chain inet own c { type filter hook input priority 0; }'
nft add rule inet own c tcp dport 9 drop
iptables -t mangle -A POSTROUTING -p tcp --dport 9 -j DROP"""
_SHOW_STATE = {
    "unit": "systemctl cat $unit; systemctl show $unit -p ActiveState,UnitFileState,NeedDaemonReload",
    "limits": "cd $group; grep -sH '^[0-9]' cpu.max memory.max memory.swap.max io.max || :",
    "cgroups": "find /sys/fs/cgroup -name 'chaos-console*'; cat /proc/$pid/cgroup",
    "tracer": "grep TracerPid /proc/$pid/status",
    "firewall": "nft --stateless list ruleset",
    "timers": "find /tmp -maxdepth 1 -name 'chaos-console*'",
}


class Units(Deployment):
    """Call `deploy` once, and `register` and `reset` before each test."""

    has_own_networks = False

    def __init__(self, guest: Guest, ports: Sequence[int]) -> None:
        super().__init__(guest, "--tiup", "lab")
        self._all_ports = ports
        self._ports = dict(zip(SERVERS, ports, strict=False))
        self._status_ports = dict(zip(STORES, ports[len(SERVERS) :], strict=True))
        self._units = {name: f"{name[:-1]}-{port}.service" for name, port in self._ports.items()}
        self._drop_in = f"/etc/systemd/system/{self._units[TARGET]}.d/own.conf"

    def deploy(self) -> None:
        """Install and enable the units. Docker is turned off, because it enables all controllers for every service."""
        stores = [(f"{HOST}:{self._ports[name]}", "Up") for name in STORES]
        cluster = {"id": 7, "name": PD, "pd": f"{HOST}:{self._ports[PD]}", "stores": stores}
        files = {
            "/deploy/bin/gauge.py": GAUGE.read_text(),
            "/deploy/bin/pd-server": _MOCK_SERVER.read_text(),
            "/deploy/bin/tikv-server": _MOCK_SERVER.read_text(),
            "/deploy/bin/cluster.json": json.dumps(cluster),
        }
        for name, unit in self._units.items():
            files[f"/deploy/{name}/run.sh"] = self._build_run_script(name)
            files[f"/etc/systemd/system/{unit}"] = _UNIT.format(script=f"/deploy/{name}/run.sh")
        self.guest.run_now("\n".join(_build_write_command(path, text) for path, text in files.items()))
        self.guest.run_now(f"chmod +x /deploy/*/run.sh; chown -R {DEPLOY_USER} /deploy")
        self.guest.run_now("systemctl mask --now docker.socket docker containerd")
        self.guest.run_now(f"systemctl enable {' '.join(self._units.values())}")
        for port in self._all_ports:
            self.guest.forward_port(port)

    def _build_run_script(self, name: str) -> str:
        address = f"{HOST}:{self._ports[name]}"
        if name == PD:
            command = f"pd-server --client-urls=http://{address} --log-file=log/pd.log"
        else:
            status = f"{HOST}:{self._status_ports[name]}"
            command = f"tikv-server --addr={address} --status-addr={status} --log-file=log/tikv.log"
        return f"#!/bin/sh\ncd /deploy/{name}\nmkdir -p data log\nexec python3 -S ../bin/gauge.py ../bin/{command}\n"

    def register(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        """Write TiUP's files on the host, and make `ssh` trust the guest's host key."""
        rows = {name: {"host": HOST, "deploy_dir": f"/deploy/{name}"} for name in SERVERS}
        topology = {
            "global": {"ssh_port": self.guest.ssh_port},
            "pd_servers": [rows[PD] | {"name": PD, "client_port": self._ports[PD]}],
            "tikv_servers": [
                rows[name] | {"port": self._ports[name], "status_port": self._status_ports[name]} for name in STORES
            ],
        }
        shutil.copy(self.guest.image / "key", write_meta(folder, monkeypatch, topology, DEPLOY_USER) / "ssh/id_rsa")
        known_hosts = quote(f"-oUserKnownHostsFile={self.guest.image}/known_hosts")
        (folder / "ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F none {known_hosts} "$@"\n')
        (folder / "ssh").chmod(0o755)
        monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")

    async def reset(self) -> None:
        """Remove the target's own settings, and start all servers."""
        await self.guest.run(f"nft flush ruleset; rm -f {self._drop_in}; systemctl daemon-reload")
        await self.guest.run(f"systemctl stop {self._units[TARGET]}; systemctl start {' '.join(self._units.values())}")
        await self.wait_until_up()

    async def has_timer(self) -> bool:
        return bool(await self.guest.run(_SHOW_STATE["timers"]))

    async def wait_until_up(self) -> None:
        await wait_until(self._is_listening)

    async def _is_listening(self) -> bool:
        listeners = await self.guest.run("ss -ltn")
        return all(f"{HOST}:{port} " in listeners for port in self._all_ports)

    async def find_pid(self, server: str) -> int:
        return int(await self.guest.run(f"systemctl show -P MainPID {self._units[server]}"))

    async def find_address(self, server: str) -> tuple[str, int]:
        return HOST, self._ports[server]

    async def configure(self, kind: str) -> None:
        await self.guest.run(f"{_build_write_command(self._drop_in, _OWN_LIMITS)}; systemctl daemon-reload")
        await self.guest.run(_OWN_RULES)

    async def capture(self) -> dict[str, Any]:
        unit = self._units[TARGET]
        variables = f"unit={unit} pid={await self.find_pid(TARGET)} group=/sys/fs/cgroup/system.slice/{unit}"
        return {name: await self.guest.run(f"{variables}\n{script}") for name, script in _SHOW_STATE.items()}

    async def reboot(self) -> None:
        await asyncio.to_thread(self.guest.reboot)
        await self.wait_until_up()


def _build_write_command(path: str, text: str) -> str:
    return f"mkdir -p {Path(path).parent}; printf %s {quote(text)} >{path}"
