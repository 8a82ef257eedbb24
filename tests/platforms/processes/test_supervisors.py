"""Test that a supervised local server is restarted by its supervisor, or the fault is refused.

`servers` runs mock processes for pd0 and tikv0 to tikv2. They log "receive signal" on SIGTERM.
`plan_fault` targets tikv0, and raises if the fault could not be reverted.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import ANY, AsyncMock

import psutil
import pytest

from console.faults.kind import InjectionSpec
from console.faults.platform import load_platform
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes.faults import control_groups, limits
from console.platforms.processes.local.local_choice import find_local_lab
from console.settings import get_state_dir
from console.tikv.tls import NO_TLS

from .conftest import MockServers, inject, open_console, revert, wait_until
from .plans import plan_fault

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs Linux")


@pytest.fixture
def unit(servers: MockServers, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Run tikv0 in a service's cgroup under the mock systemctl, and yield the unit's state file."""
    name = f"tikv-{servers.id}.service"
    roots = (Path(control_groups.MOUNT, "unified"), Path(control_groups.MOUNT))
    root = next((root for root in roots if os.access(root / "cgroup.procs", os.W_OK)), None)
    if root is None:
        pytest.skip("it needs root and cgroup v2")
    (root / name).mkdir()
    shutil.copy(Path(__file__).with_name("systemctl"), servers.bin)
    command = shlex.join(servers.build_command("tikv0"))
    # The mock runs the script HOST-UNIT, where HOST is empty without SSH. It saves the PID in HOST-UNIT.state.
    (servers.bin / f"-{name}").write_text(
        f"echo $$ >{root / name}/cgroup.procs; cd {servers.folder['tikv0']}; exec {command}"
    )
    monkeypatch.setenv("PATH", f"{servers.bin}:{os.environ['PATH']}")
    monkeypatch.delenv("SSH_CONNECTION", raising=False)
    subprocess.run(["systemctl", "start", name], check=True)
    servers.start("pd0", "tikv1", "tikv2")
    servers.wait()
    yield servers.bin / f"-{name}.state"
    servers.end()
    wait_until(lambda: not (root / name / "cgroup.procs").read_text())
    (root / name).rmdir()


async def end_and_revert(servers: MockServers, fault_type: str) -> psutil.Process:
    """Return the process of tikv0 after a fault and its revert."""
    lab = await find_local_lab(servers.id, NO_TLS)
    kind = load_platform("processes").kinds[fault_type]
    before = servers.find("tikv0")
    try:
        undo = await plan_fault(lab, fault_type, grace=20)
        await kind.apply(lab, undo)
        # After `kill` or `stop`, the supervisor must not restart the store before the revert.
        assert fault_type == "restart" or servers.find("tikv0") is None
        was_graceful = "receive signal" in (servers.folder["tikv0"] / "tikv.log").read_text()
        assert was_graceful == (fault_type != "kill")
        await kind.revert(lab, undo)
    finally:
        await lab.disconnect()
    servers.wait()
    assert servers.find("tikv0").pid != before.pid
    return servers.find("tikv0")


@pytest.mark.thorough
@pytest.mark.parametrize("fault_type", ["kill", "restart"])
async def test_restarted_unit_stays_under_systemd(servers: MockServers, unit: Path, fault_type: str) -> None:
    after = await end_and_revert(servers, fault_type)
    assert f"pid={after.pid} " in unit.read_text()


@pytest.mark.thorough
async def test_fault_is_refused_if_systemctl_fails(servers: MockServers, unit: Path) -> None:
    (servers.bin / "systemctl").write_text("#!/bin/sh\necho no bus >&2; exit 1")
    assert "systemctl failed (no bus); try --tiup" in await find_refusal(servers)


@pytest.mark.thorough
@pytest.mark.parametrize("fault_type", ["kill", "stop"])
@pytest.mark.parametrize("program", ["runsv", "supervisord"])
async def test_restarted_server_stays_under_its_supervisor(servers: MockServers, program: str, fault_type: str) -> None:
    if not shutil.which(program):
        pytest.skip(f"it needs {program}")
    folder = servers.folder["tikv0"]
    command = shlex.join(servers.build_command("tikv0"))
    (folder / "run").write_text(f"#!/bin/sh\nexec {command}\n")
    (folder / "run").chmod(0o755)
    (folder / "own.conf").write_text(
        "[supervisord]\nnodaemon=true\nsilent=true\n"
        "[unix_http_server]\nfile=socket\n[supervisorctl]\nserverurl=unix://socket\n"
        "[rpcinterface:supervisor]\nsupervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface\n"
        f"[program:store]\ncommand={folder}/run\nautorestart=true\nstartsecs=0\n"
        "stdout_logfile=NONE\nstderr_logfile=NONE\n"
    )
    args = [program, "."] if program == "runsv" else [program, "-c", "own.conf"]
    with subprocess.Popen(args, cwd=folder) as supervisor:
        try:
            servers.start("pd0", "tikv1", "tikv2")
            servers.wait()
            assert (await end_and_revert(servers, fault_type)).ppid() == supervisor.pid
        finally:
            supervisor.kill()


async def find_refusal(servers: MockServers) -> str:
    """Return why killing tikv0 is refused."""
    lab = await find_local_lab(servers.id, NO_TLS)
    try:
        with pytest.raises(PlatformError) as refused:
            await plan_fault(lab, "kill")
    finally:
        await lab.disconnect()
    return str(refused.value)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("script", "reason"),
    [
        # The shell would restart the store, and the console cannot tell it to wait.
        ('while :; do "$@"; sleep 1; done', "restarts it in a loop"),
        # The config file is deleted after startup, so the store could not be restarted.
        ('echo >made.toml; "$@" --config made.toml & rm made.toml; wait', "can no longer read made.toml"),
    ],
)
async def test_kill_without_a_revert_is_refused(servers: MockServers, script: str, reason: str) -> None:
    servers.start("pd0", "tikv1", "tikv2")
    with subprocess.Popen(
        ["sh", "-c", script, "sh", *servers.build_command("tikv0")], cwd=servers.folder["tikv0"]
    ) as shell:
        try:
            servers.wait()
            wait_until(lambda: not (servers.folder["tikv0"] / "made.toml").exists())
            assert reason in await find_refusal(servers)
        finally:
            children = psutil.Process(shell.pid).children()
            shell.kill()
            for child in children:
                child.kill()


@pytest.mark.thorough
async def test_command_line_secret_is_stored_only_until_revert(servers: MockServers) -> None:
    """The revert plan needs the full command line to restart the store. The saved server list never does."""
    build_plain_command = servers.build_command
    servers.build_command = lambda name: [*build_plain_command(name), "--storage.s3.secret_access_key=hunter2"]
    servers.start()

    def is_secret_in_cluster_files() -> bool:
        files = (get_state_dir() / "clusters").iterdir()
        return any("hunter2" in file.read_text() for file in files)

    async with open_console(f"local://{servers.id}") as session:
        journal = session.resources.actor.registry.journal
        injection = await inject(session, "kill", "tikv1")
        assert "hunter2" in json.dumps((await journal.get(injection.id)).undo)
        assert not is_secret_in_cluster_files()

        await revert(session)
        assert servers.find("tikv1")
        assert "hunter2" not in json.dumps((await journal.get(injection.id)).undo)
    assert not is_secret_in_cluster_files()


@pytest.mark.parametrize(
    ("group", "unit_and_uid"),
    [
        ("system.slice/tikv-20160.service/chaos-console-net-7", ("tikv-20160.service", None)),
        ("user.slice/user-1000.slice/user@1000.service/app.slice/ssh.service", ("ssh.service", 1000)),
        ("user.slice/user-1000.slice/user@1000.service/user@0.service", ("user@0.service", 1000)),
        ("system.slice/docker-1.scope/ssh.service", None),
        ("user.slice/user-1000.slice/session-3.scope", None),
    ],
)
def test_user_cgroup_cannot_impersonate_system_unit(group: str, unit_and_uid: tuple | None) -> None:
    """The outermost unit counts, because a unit can name its children freely. The UID is None for a system service.

    The children of the first `user@UID.service` are that user's services. A scope is not a service.
    """
    assert control_groups.find_unit(f"/sys/fs/cgroup/{group}") == unit_and_uid


async def apply_cpu_limit(monkeypatch: pytest.MonkeyPatch, cgroup_facts: dict) -> str:
    """Return the script that sets a 50% CPU limit on a store whose v2 cgroup has no `cpu.max` file.

    In `cgroup_facts`, `known` means that the kernel has the CPU controller, `giver` is the nearest ancestor that
    enables it, and `systemd` means that systemd manages the host.
    """
    group = {"version": "2", "group": "/sys/fs/cgroup/system.slice/tikv.service", "processes": "1", **cgroup_facts}
    monkeypatch.setattr(limits, "_read_group", AsyncMock(return_value=group))
    kind = load_platform("processes").kinds["cpu"]
    target = InstanceFacts("store@db1:20160", "tikv0", "tikv0", Role.STORE, "lab", pid=7)
    shell = AsyncMock()

    undo = await kind.plan(None, target, InjectionSpec("0a", {"percent": 50}, duration_s=30))
    await kind.apply_on(shell, undo)
    shell.run.assert_awaited_once_with(ANY, as_root=True)
    return shell.run.call_args.args[0]


async def test_cpu_limit_without_delegation_is_set_through_systemd(monkeypatch: pytest.MonkeyPatch) -> None:
    script = await apply_cpu_limit(monkeypatch, {"systemd": "yes", "known": "yes"})
    assert "systemctl set-property --runtime tikv.service CPUQuota=50%" in script


async def test_cpu_limit_without_systemd_uses_a_new_cgroup(monkeypatch: pytest.MonkeyPatch) -> None:
    script = await apply_cpu_limit(monkeypatch, {"known": "yes", "giver": "/sys/fs/cgroup/system.slice"})
    assert "mkdir /sys/fs/cgroup/system.slice/chaos-console-" in script


async def test_cpu_limit_is_refused_if_the_controller_is_disabled_or_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(PlatformError, match="the controller cpu is not enabled"):
        await apply_cpu_limit(monkeypatch, {"known": "yes"})
    with pytest.raises(PlatformError, match="has no cpu cgroup controller"):
        await apply_cpu_limit(monkeypatch, {})
