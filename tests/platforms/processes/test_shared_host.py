"""Test a console running as root on a host with two users: the cluster owner and an unrelated user.

Root must not access files on a user's behalf that the user could not. `plan_fault` and `kill_store` target tikv0.
Planning a fault returns its revert plan, or raises if the fault could not be reverted.
"""

import contextlib
import os
import shutil
import subprocess
import tempfile
import uuid
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import psutil
import pytest

from console.cli.main import run
from console.faults.platform import load_platform
from console.model.platform import PlatformError
from console.platforms.processes.lab import get_cluster_folder
from console.platforms.processes.local import process_settings
from console.platforms.processes.local.lab import LocalLab
from console.platforms.processes.local.local_choice import find_local_lab
from console.platforms.processes.users import User, find_account, open_as
from console.tikv.tls import NO_TLS

from .conftest import MockServers, wait_until
from .plans import plan_fault

SYSTEM_PYTHON = "/usr/bin/python3"  # other users may not have access to the test suite's interpreter
pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not all(map(shutil.which, ("useradd", "setpriv", "prlimit", SYSTEM_PYTHON))),
    reason="it needs root on Linux, util-linux and the system's Python",
)
ROOT_ONLY_CONFIG = '[server]\naddr = "only-root-knows:7"\n'


@pytest.fixture(scope="module")
def users() -> Iterator[list[User]]:
    names = [f"chaos-test-{uuid.uuid4().hex[:8]}" for _ in range(2)]
    with contextlib.ExitStack() as stack:
        for name in names:
            subprocess.run(["useradd", "--no-create-home", "--no-log-init", "--user-group", name], check=True)
            stack.callback(subprocess.run, ["userdel", "--force", name], check=True, capture_output=True)
        yield [find_account(name) for name in names]


class SharedHost(MockServers):
    """Mock servers owned by the first of two users. Only root can access the `private` directory."""

    def __init__(self, folder: Path, owner: User, other_user: User) -> None:
        super().__init__(folder)
        self.owner = owner
        self.other_user = other_user
        subprocess.run(["chmod", "-R", "a+rX", folder], check=True)
        subprocess.run(["chown", "-R", f"{owner.uid}:{owner.gid}", folder / "data"], check=True)
        self.private = folder / "private"
        self.private.mkdir(0o700)
        (self.private / "secret").write_text(ROOT_ONLY_CONFIG)

    def build_command(self, name: str) -> list[str]:
        return [SYSTEM_PYTHON, *super().build_command(name)[1:]]

    def start_as(self, user: User, name: str, *wrapper: str, **options: object) -> psutil.Process:
        """Start a server as `user`. A `wrapper` command replaces the user switch, and must make its own."""
        switch_user = ["setpriv", f"--reuid={user.uid}", f"--regid={user.gid}", "--clear-groups"]
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        command = [*(wrapper or switch_user), *self.build_command(name)]
        started = subprocess.Popen(command, cwd=self.folder[name], **quiet | options)
        self.wait(name)
        return psutil.Process(started.pid)

    def start_others(self) -> None:
        for name in ("pd0", "tikv1", "tikv2"):
            self.start_as(self.owner, name)

    @contextlib.asynccontextmanager
    async def open_lab(self) -> AsyncIterator[LocalLab]:
        lab = await find_local_lab(self.id, NO_TLS)
        try:
            await lab.list_instances()
            if not lab.is_allowed:
                lab.set_allowed(is_allowed=True, actor="a test")
            yield lab
        finally:
            await lab.disconnect()


@pytest.fixture
def host(own_network: bool, users: list[User]) -> Iterator[SharedHost]:
    """A host on which every server except tikv0 is running."""
    with tempfile.TemporaryDirectory() as folder:
        shared_host = SharedHost(Path(folder), *users)
        shared_host.start_others()
        yield shared_host
        shared_host.close()


async def kill_store(lab: LocalLab) -> dict:
    undo = await plan_fault(lab, "kill")
    await load_platform("processes").kinds["kill"].apply(lab, undo)
    return undo


async def revert_kill(host: SharedHost, undo: dict) -> None:
    """Revert as the watchdog does, with only the revert plan and the saved server list."""
    lab = LocalLab(host.id, "local", NO_TLS)
    try:
        await load_platform("processes").kinds["kill"].revert(lab, undo)
    finally:
        await lab.disconnect()


@pytest.mark.thorough
def test_open_as_enforces_user_permissions(host: SharedHost) -> None:
    own = host.folder["tikv1"] / "tikv.log"
    own.chmod(0o600)
    os.close(open_as(host.owner, str(own)))

    # `/proc/self/environ` would expose the root console's environment.
    for user, path in (
        (host.other_user, own),
        (host.owner, host.private / "secret"),
        (host.owner, "/proc/self/environ"),
    ):
        with pytest.raises(PermissionError):
            open_as(user, str(path))


@pytest.mark.thorough
async def test_symlinked_log_does_not_expose_root_file(host: SharedHost) -> None:
    store = host.start_as(host.owner, "tikv0")
    log = host.folder["tikv0"] / "tikv.log"
    async with host.open_lab() as lab:
        facts = next(instance for instance in await lab.list_instances() if instance.pid == store.pid)
        assert "Welcome" in await lab.read_log_tail(facts.id, lines=5)  # the mock's startup line

        log.unlink()
        log.symlink_to(host.private / "secret")
        for reading in (lab.read_log_tail(facts.id, lines=5), lab.read_crash_log(facts)):
            with pytest.raises(PlatformError, match=f"cannot be read as {host.owner.name}"):
                await reading


@pytest.mark.thorough
async def test_root_only_config_is_not_read_for_user_process(host: SharedHost) -> None:
    """Without address options, discovery looks in the config file, which the store's owner cannot read."""
    command = [word for word in host.build_command("tikv0") if not word.startswith(("--addr", "--advertise-addr"))]
    with subprocess.Popen([*command, f"--config={host.private}/secret"], user=host.owner.uid, cwd="/") as store:
        try:
            host.wait("tikv0")
            async with host.open_lab() as lab:
                facts = next(instance for instance in await lab.list_instances() if instance.pid == store.pid)
        finally:
            store.kill()
    assert "only-root-knows" not in repr(facts)


@pytest.mark.thorough
async def test_restart_does_not_enter_root_only_directory(host: SharedHost) -> None:
    """The working directory becomes a link to a directory that the owner cannot reach, although root can."""
    host.start_as(host.owner, "tikv0")
    (host.private / "open").mkdir(0o777)
    async with host.open_lab() as lab:
        undo = await kill_store(lab)

    shutil.rmtree(host.folder["tikv0"])
    host.folder["tikv0"].symlink_to(host.private / "open")

    with pytest.raises(PlatformError, match=r"its working directory .* no longer exists"):
        await revert_kill(host, undo)
    assert host.find("tikv0") is None


@pytest.mark.thorough
async def test_restart_preserves_process_settings(host: SharedHost) -> None:
    owner = host.owner
    wrapper = (
        *("prlimit", "--nofile=500:900", "--nproc=400", "nice", "-n", "8", "taskset", "-c", "0", "ionice", "-c", "3"),
        *(
            "setpriv",
            f"--reuid={owner.uid}",
            f"--regid={owner.gid}",
            f"--groups={host.other_user.gid}",
            "--no-new-privs",
        ),
    )
    files = [host.folder["tikv0"] / name for name in ("out", "err")]
    with files[0].open("a") as output, files[1].open("a") as errors:
        before = host.start_as(owner, "tikv0", *wrapper, umask=0o077, stdout=output, stderr=errors)

    # Root owns the output files, so the store could not be restarted.
    async with host.open_lab() as lab:
        with pytest.raises(PlatformError, match=f"its user cannot open the output file {files[0]}"):
            await kill_store(lab)

        # Once the owner can open them, kill and restart the store.
        for file in files:
            os.chown(file, owner.uid, owner.gid)
        Path(f"/proc/{before.pid}/oom_score_adj").write_text("300")  # after the console has first seen it
        settings = process_settings.read_settings(before)
        undo = await kill_store(lab)
    await revert_kill(host, undo)
    host.wait("tikv0")

    after = host.find("tikv0")
    assert after.pid != before.pid
    assert process_settings.read_settings(after) == settings
    assert settings.umask == 0o077
    assert settings.cores == (0,)
    assert settings.has_no_new_privileges is True
    assert process_settings.ResourceLimit("open files", soft=500, hard=900) in settings.limits
    assert process_settings.read_user(after) == User(owner.uid, owner.gid, (host.other_user.gid,))
    assert os.readlink(f"/proc/{after.pid}/fd/1") == str(files[0])
    assert os.readlink(f"/proc/{after.pid}/fd/2") == str(files[1])


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("wrapper", "reason"),
    [
        ("setpriv --ruid=0 --euid={uid}", "real, effective and saved user or group differ"),
        ("setpriv --reuid={uid} --bounding-set=-net_raw", "different capabilities"),
        ("unshare --mount setpriv --reuid={uid}", "a separate namespace"),
    ],
)
async def test_fault_that_cannot_be_reverted_is_refused(host: SharedHost, wrapper: str, reason: str) -> None:
    """A restart could not reproduce these process attributes. A pause needs no restart."""
    host.start_as(host.owner, "tikv0", *wrapper.format(uid=host.owner.uid).split())
    async with host.open_lab() as lab:
        with pytest.raises(PlatformError, match=f"{reason}.*use pause"):
            await plan_fault(lab, "kill")
        assert await plan_fault(lab, "pause")


@pytest.mark.thorough
@pytest.mark.parametrize("consent", ["current format", "older format"])
async def test_foreign_process_does_not_replace_a_killed_server(host: SharedHost, consent: str) -> None:
    host.start_as(host.owner, "tikv0")
    async with host.open_lab() as lab:
        if consent == "older format":  # does not list the users that `allow` covered
            (get_cluster_folder() / f"{host.id}.allowed").write_text('{"who": "a test", "at": 1}')
        undo = await kill_store(lab)

        # Another user starts a server with the same command line.
        (host.folder["tikv0"] / "tikv.log").chmod(0o666)
        impostor = host.start_as(host.other_user, "tikv0")
        assert [instance.service for instance in await lab.list_instances() if not instance.running] == ["tikv0"]
        assert (
            f"servers owned by {host.other_user.name} reference this cluster but are excluded" in lab.describe_start()
        )
        assert lab.read_allowed_users() == {host.owner.uid}

    # The revert restarts the owner's server.
    impostor.kill()
    wait_until(lambda: host.find("tikv0") is None)
    await revert_kill(host, undo)
    host.wait("tikv0")
    assert host.find("tikv0").uids().real == host.owner.uid


@pytest.mark.thorough
def test_allow_names_the_users_that_it_covers(host: SharedHost, capsys: pytest.CaptureFixture[str]) -> None:
    """`allow` covers the users who own the cluster's servers at the time it runs."""
    args = ["allow", "--local", host.id, "--yes", "--json"]
    assert run(args) == 0
    assert host.other_user.name not in capsys.readouterr().out

    host.folder["tikv0"].chmod(0o777)
    host.start_as(host.other_user, "tikv0")
    assert run(args) == 0
    assert f"(user {host.other_user.name})" in capsys.readouterr().out
    assert LocalLab(host.id, "local", NO_TLS).read_allowed_users() == {host.owner.uid, host.other_user.uid}


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name", ["a\\nfile=b", "a\rfile=b", 'a"b', "a#"], ids=["escaped newline", "carriage return", "quote", "comment"]
)
async def test_cgroup_name_is_never_executed(host: SharedHost, name: str) -> None:
    """Users choose cgroup names, which end up in root scripts and firewall rules."""
    store = host.start_as(host.owner, "tikv0")
    groups = process_settings.read_settings(store).control_groups
    parent_cgroup = next((group for group in groups if os.access(f"{group}/cpu.cfs_quota_us", os.W_OK)), None)
    if parent_cgroup is None:
        pytest.skip("the test makes a control group of version 1")
    group = Path(parent_cgroup, f"{host.id}{name}")
    group.mkdir()
    try:
        (group / "cgroup.procs").write_text(str(store.pid))
        async with host.open_lab() as lab:
            with pytest.raises(PlatformError, match="has an unexpected name"):
                await plan_fault(lab, "cpu", percent=50)
    finally:
        Path(parent_cgroup, "cgroup.procs").write_text(str(store.pid))
        group.rmdir()
