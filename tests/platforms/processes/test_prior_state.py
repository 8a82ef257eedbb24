"""Test that a revert restores the own settings of a bare process and its host, and that no fault loosens them.

The kernel's cgroup v1 and nftables are real. cgroup v2 and systemd are represented by files and a mock `systemctl`.
"""

import asyncio
import os
import re
import resource
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from console.faults.kind import InjectionSpec
from console.faults.platform import load_platform
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes.faults import host_fault
from console.platforms.processes.faults.control_groups import MOUNT, would_lose_limits
from console.platforms.processes.local.local_choice import find_local_lab
from console.platforms.processes.shell import Shell
from console.tikv.tls import NO_TLS
from console.util.host_identity import is_process_running
from tests.faults.prior_state import PROCESS_KINDS, check_state_is_restored

from .conftest import MockServers, inject, open_console, refuse, revert, wait_until
from .plans import plan_fault

KINDS = load_platform("processes").kinds
TARGET = "tikv0"
PARAMS = {"crash-loop": {"times": 2, "every": 1}, "cpu": {"percent": 50}}
IN_CI = ("cpu", "disk-slow", "latency")
OWN_TABLE = "table inet own { chain out { type filter hook output priority 0; tcp dport 9 drop; }; }"
OWN_MANGLE_RULE = "iptables -w -t mangle -A POSTROUTING -p tcp --dport 7 -j DROP"


def run_shell(script: str) -> str:
    return subprocess.run(["sh", "-ec", script], capture_output=True, text=True, check=True, timeout=60).stdout


def read_groups(pid: int) -> dict[str, Path]:
    """Return a process's cgroup v1 directories, by controller."""
    groups = {}
    for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        for controller in controllers.split(","):
            groups[controller] = Path(f"{MOUNT}/{controller}{path}")
    return groups


class OwnedProcess:
    """The store `TARGET`, with its own cgroups, limits and priority, on a host with its own firewall rules."""

    def __init__(self, servers: MockServers) -> None:
        self.servers = servers
        device = os.stat(servers.folder[TARGET]).st_dev
        block = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}")
        disk = (block / ("../dev" if (block / "partition").exists() else "dev")).read_text().strip()
        self.limits = {
            "cpu": {"cpu.cfs_period_us": "50000", "cpu.cfs_quota_us": "40000"},
            "memory": {"memory.limit_in_bytes": str(300 << 20)},
            "blkio": {
                "blkio.throttle.write_bps_device": f"{disk} {50 << 20}",
                "blkio.throttle.read_iops_device": f"{disk} 5000",
            },
        }
        self.groups = {name: read_groups(os.getpid())[name] / f"test-{servers.id}" for name in self.limits}

    async def configure(self, kind: str) -> None:
        process = self.servers.find(TARGET)
        for controller, group in self.groups.items():
            group.mkdir()
            for name, value in {**self.limits[controller], "cgroup.procs": str(process.pid)}.items():
                (group / name).write_text(value)
        process.nice(process.nice() + 1)
        process.rlimit(resource.RLIMIT_NOFILE, (900, 1000))
        run_shell(f"echo '{OWN_TABLE}' | nft -f -; {OWN_MANGLE_RULE}")

    async def capture(self) -> dict[str, Any]:
        process = self.servers.find(TARGET)
        groups = read_groups(process.pid)
        return {
            "cgroups": groups,
            "limits": [(groups[group] / name).read_text() for group, files in self.limits.items() for name in files],
            "process": (process.nice(), process.rlimit(resource.RLIMIT_NOFILE), process.status() == "stopped"),
            "firewall": re.sub(r"packets \d+ bytes \d+", "", run_shell("nft list ruleset; iptables -t mangle -S")),
        }

    def close(self) -> None:
        self.servers.end()
        for group in filter(Path.exists, self.groups.values()):
            wait_until(lambda group=group: not (group / "tasks").read_text())
            group.rmdir()


@pytest.fixture
def target(nftables: None, servers: MockServers) -> Iterator[OwnedProcess]:
    if not {"cpu", "memory", "blkio"} <= set(read_groups(os.getpid())):
        pytest.skip("the test makes a control group of version 1")
    servers.start()
    owned = OwnedProcess(servers)
    yield owned
    owned.close()


@pytest.mark.parametrize(
    "kind", [pytest.param(k, marks=pytest.mark.thorough if k in IN_CI else pytest.mark.longest) for k in PROCESS_KINDS]
)
async def test_own_settings_are_restored(target: OwnedProcess, kind: str) -> None:
    async def inject_and_revert() -> None:
        async with open_console(f"local://{target.servers.id}") as session:
            await inject(session, kind, TARGET, **PARAMS.get(kind, {}))
            if kind == "latency":  # A queued packet skips the rules that follow.
                assert "NFQUEUE" in run_shell("iptables -t mangle -S POSTROUTING").splitlines()[-1]
            if not KINDS[kind].spec.momentary:
                await revert(session)

    await check_state_is_restored(target, kind, inject_and_revert)


@pytest.mark.longest
@pytest.mark.parametrize(
    ("kind", "params"), [("cpu", {"percent": 50}), ("memory", {"megabytes": 128}), ("disk-slow", {"kilobytes": 512})]
)
async def test_timer_restores_own_limit_without_a_console(
    target: OwnedProcess, monkeypatch: pytest.MonkeyPatch, kind: str, params: dict[str, float]
) -> None:
    monkeypatch.setattr(host_fault, "TIMER_MARGIN_S", -27)  # `plan_fault` asks for 30s

    async def apply_and_leave() -> None:
        lab = await find_local_lab(target.servers.id, NO_TLS)
        undo = await plan_fault(lab, kind, **params)
        await KINDS[kind].apply(lab, undo)
        await lab.disconnect()
        limit_file = Path(undo["group"], undo["file"])
        await asyncio.to_thread(wait_until, lambda: limit_file.read_text().strip() != undo["limit"])

    await check_state_is_restored(target, kind, apply_and_leave)


@pytest.mark.thorough
async def test_stricter_limits_are_not_loosened(target: OwnedProcess) -> None:
    await target.configure("")
    before = await target.capture()
    lab = await find_local_lab(target.servers.id, NO_TLS)
    for kind, params, limit in (
        ("cpu", {"percent": 90}, "80% of a core"),
        ("memory", {"megabytes": 400}, "300 MB"),
        ("disk-slow", {"kilobytes": 60_000}, "51200 kB/s"),
    ):
        with pytest.raises(PlatformError, match=f"already limited to {limit}"):
            await plan_fault(lab, kind, **params)
    await lab.disconnect()
    assert await target.capture() == before


@pytest.mark.longest
async def test_process_does_not_escape_a_shared_disk_limit(target: OwnedProcess) -> None:
    await target.configure("")
    (target.groups["blkio"] / "cgroup.procs").write_text(str(target.servers.find("tikv1").pid))
    async with open_console(f"local://{target.servers.id}") as session:
        assert "escape the limit" in await refuse(session, "disk-slow", TARGET)


class UnifiedHost(Shell):
    """Runs scripts against a directory that is laid out like cgroup v2, with the target in `tikv.service`."""

    def __init__(self, folder: Path, files: dict[str, str], unit_properties: str = "") -> None:
        super().__init__()
        self.folder = folder
        self.unit = folder / "system.slice/tikv.service"
        self.unit.mkdir(parents=True)
        (folder / "cgroup.controllers").write_text("cpu io memory")
        (folder / "dev").mkdir()
        (folder / "dev/dev").write_text("8:0")
        for name, text in {"cgroup.procs": "7", **files}.items():
            (self.unit / name).write_text(f"{text}\n")
        self._mocks = (
            f"unified={folder}; find_group() {{ root=$unified group={self.unit}; }}\n"
            f"systemctl() {{ echo '{unit_properties}'; }}\n"
        )

    async def run(self, script: str, **_: Any) -> str:  # type: ignore[override]
        paths = {
            MOUNT: self.folder,
            "/run/systemd/system ": f"{self.folder} ",
            "/sys/dev/block/$disk": self.folder / "dev",
        }
        for path, mock_path in paths.items():
            script = script.replace(path, str(mock_path))
        return (await super().run(self._mocks + script)).replace(str(self.folder), MOUNT)

    async def plan(self, kind: str, **params: float) -> Any:
        lab = SimpleNamespace(
            get_shell=lambda _: self,
            get_instance=lambda _: None,
            find_data_device=AsyncMock(return_value="8:0"),
            plan_signal=AsyncMock(return_value={}),
        )
        store = InstanceFacts("store@db1:20160", TARGET, TARGET, Role.STORE, "lab", pid=7)
        return await KINDS[kind].plan(lab, store, InjectionSpec("0a", params, duration_s=30))


@pytest.mark.parametrize(
    ("kind", "params", "file", "own_limit"),
    [
        ("cpu", {"percent": 10}, "cpu.max", "40000 50000"),
        ("memory", {"megabytes": 128}, "memory.max", "314572800"),
        ("disk-slow", {"kilobytes": 512}, "io.max", "8:0 rbps=524288 wbps=52428800 riops=max wiops=500"),
    ],
)
async def test_own_v2_limit_is_restored(tmp_path: Path, kind: str, params: dict, file: str, own_limit: str) -> None:
    host = UnifiedHost(tmp_path, {file: own_limit})
    undo = await host.plan(kind, **params)

    await KINDS[kind].apply_on(host, undo)
    assert await host.run(KINDS[kind].build_check_script(undo))
    await host.run(KINDS[kind].build_revert_script(undo))

    assert (host.unit / file).read_text().strip() == own_limit
    assert not await host.run(KINDS[kind].build_check_script(undo))


@pytest.mark.skipif(not Path("/proc/self").exists(), reason="it needs Linux")
async def test_overwritten_limit_ends_the_fault(tmp_path: Path) -> None:
    host = UnifiedHost(tmp_path, {"cpu.max": "80000 100000"})
    undo = await host.plan("cpu", percent=10) | {"pid": os.getpid()}
    store = InstanceFacts(undo["container"], TARGET, TARGET, Role.STORE, "lab")
    lab = SimpleNamespace(get_shell=lambda _: host, inspect_instance=AsyncMock(return_value=store))
    await KINDS["cpu"].apply_on(host, undo)
    assert await KINDS["cpu"].find_end(lab, undo) == ""

    (host.unit / "cpu.max").write_text("80000 100000\n")  # as systemd does on a reload
    assert "cpu.max was overwritten" in await KINDS["cpu"].find_end(lab, undo)
    assert await KINDS["cpu"].find_end(lab, undo | {"pid": 0}) == ""  # An exit removes the cgroup, and is no reload.


SHARED_UNIT = {"cgroup.procs": "7\n8", "../cgroup.subtree_control": "cpu memory", "cpu.max": "max 100000"}
DROP_IN = "/run/systemd/system.control/tikv.service.d/50-CPUQuota.conf"


@pytest.mark.parametrize(
    ("files", "unit_properties", "reason"),
    [
        ({"cpu.max": "2500 50000"}, "", "already limited to 5% of a core"),
        ({**SHARED_UNIT, "memory.max": "314572800"}, "", "escape the limit in .*memory.max"),
        ({}, f"DropInPaths=/etc/own.conf {DROP_IN}", "would overwrite"),
        ({}, "NeedDaemonReload=yes", "pending changes"),
    ],
)
async def test_v2_limit_is_refused_if_it_would_change_own_settings(
    tmp_path: Path, files: dict[str, str], unit_properties: str, reason: str
) -> None:
    with pytest.raises(PlatformError, match=reason):
        await UnifiedHost(tmp_path, files, unit_properties).plan("cpu", percent=10)


@pytest.mark.parametrize(
    ("files", "unit_properties"), [({**SHARED_UNIT, "memory.max": "max"}, ""), ({}, "DropInPaths=/etc/own.conf")]
)
async def test_unrelated_v2_settings_do_not_block_a_limit(tmp_path: Path, files: dict, unit_properties: str) -> None:
    assert (await UnifiedHost(tmp_path, files, unit_properties).plan("cpu", percent=10))["limit"] == "10000 100000"


@pytest.mark.parametrize(("task_limit", "is_lost"), [("100", True), ("4194304", False), ("max", False)])
def test_restart_would_lose_the_task_limit_of_a_scope(tmp_path: Path, task_limit: str, is_lost: bool) -> None:
    (scope := tmp_path / "tikv.scope").mkdir()
    (scope / "cgroup.procs").write_text("7")
    (scope / "pids.max").write_text(task_limit)
    assert would_lose_limits(str(scope)) is is_lost


async def test_process_keeps_its_task_limit_in_a_new_cgroup(tmp_path: Path) -> None:
    host = UnifiedHost(tmp_path, {**SHARED_UNIT, "pids.max": "300"})
    undo = await host.plan("cpu", percent=10)
    await KINDS["cpu"].apply_on(host, undo)
    assert await host.run(f"cat {undo['group']}/pids.max") == "300\n"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("script", "is_killed", "has_timer"), [("true", False, False), ("false", False, True), ("true", True, True)]
)
async def test_only_a_successful_timer_leaves_no_sign(
    tmp_path: Path, script: str, is_killed: bool, has_timer: bool
) -> None:
    owner, other_user = Shell("127.0.0.1"), Shell()
    injection = uuid.uuid4().hex[:8]
    pid_file = tmp_path / "pid"
    step = "kill -9 $$" if is_killed else script
    revert_script = host_fault._TIMED_REVERT.format(script=f"echo $$ >{pid_file}\n{step}")
    try:
        await owner.arm_timer(injection, 2, revert_script, as_root=False)
        await asyncio.to_thread(wait_until, lambda: pid_file.exists() and pid_file.read_text())
        await asyncio.to_thread(wait_until, lambda: not is_process_running(int(pid_file.read_text() or os.getpid())))
        assert await other_user.has_timer(injection) == has_timer
    finally:
        await owner.cancel_timer(injection, as_root=False)
    assert not await other_user.has_timer(injection)
