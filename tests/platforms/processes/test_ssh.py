"""Test SSH logins against a real loopback sshd: user settings, noisy shell startup files and failure messages."""

import asyncio
import getpass
import os
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from console.model.platform import PlatformError
from console.platforms.processes.faults.host_fault import check_need
from console.platforms.processes.shell import MAX_LOCAL_SCRIPTS, LoginError, Shell
from console.platforms.processes.tiup.ssh import MAX_SESSIONS, SshShell
from console.util.revert_priority import prioritize_revert
from tests.support.ports import reserve_port
from tests.support.sshd import SSHD_PATH

from .conftest import is_listening, wait_until

pytestmark = pytest.mark.thorough


@dataclass
class Host:
    """An sshd and its client, configured by files in `folder`, which is also the remote home directory.

    The server has `authorized` (authorized_keys) and `login` (a shell startup file). The client has `config`
    (ssh_config), `known` (known_hosts), `key` (the cluster's private key) and `ssh` (a wrapper that is first in PATH).
    """

    folder: Path
    port: int

    def open_shell(self) -> SshShell:
        return SshShell("127.0.0.1", self.port, getpass.getuser(), self.folder / "key")

    async def run(self, script: str, deadline_s: float = 30) -> str:
        shell = self.open_shell()
        try:
            return await shell.run(script, deadline_s=deadline_s)
        finally:
            await shell.close()


def make_key(path: Path, passphrase: str = "") -> None:
    path.unlink(missing_ok=True)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", passphrase, "-f", path], check=True)


@pytest.fixture
def host(own_network: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    if not SSHD_PATH:
        pytest.skip("it needs sshd")
    make_key(tmp_path / "key")
    make_key(tmp_path / "host")
    shutil.copy(tmp_path / "key.pub", tmp_path / "authorized")
    (tmp_path / "known").write_text(f"* {(tmp_path / 'host.pub').read_text()}")
    (tmp_path / "config").touch()
    (tmp_path / "login").touch()
    options = f"-F {tmp_path}/config -oUserKnownHostsFile={tmp_path}/known"
    (tmp_path / "ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} {options} "$@"\n')
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    if os.getuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)
    with reserve_port() as port:
        (tmp_path / "sshd_config").write_text(
            f"ListenAddress 127.0.0.1:{port}\nHostKey {tmp_path}/host\nAuthorizedKeysFile {tmp_path}/authorized\n"
            f"PidFile none\nUsePAM no\nStrictModes no\nPasswordAuthentication no\nSetEnv HOME={tmp_path}\n"
            f'ForceCommand . {tmp_path}/login; eval "$SSH_ORIGINAL_COMMAND"\n'
        )
        with subprocess.Popen([SSHD_PATH, "-D", "-E", os.devnull, "-f", tmp_path / "sshd_config"]) as sshd:
            try:
                wait_until(lambda: is_listening(f"127.0.0.1:{port}"))
                yield Host(tmp_path, port)
            finally:
                sshd.terminate()


@pytest.fixture
def agent(tmp_path: Path, host: Host, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """An agent with six keys, `other0` to `other5`, which are enough to use up sshd's six login attempts."""
    with subprocess.Popen(["ssh-agent", "-D"], stdout=subprocess.PIPE, text=True) as process:
        try:
            monkeypatch.setenv("SSH_AUTH_SOCK", process.stdout.readline().partition("=")[2].partition(";")[0])
            for number in range(6):
                make_key(tmp_path / f"other{number}")
                subprocess.run(["ssh-add", "-q", tmp_path / f"other{number}"], check=True)
            yield
        finally:
            process.terminate()


async def test_a_script_is_unaffected_by_interactive_settings_and_a_noisy_login(host: Host) -> None:
    (host.folder / "config").write_text(
        "RequestTTY force\nRemoteCommand tmux attach\nPermitLocalCommand yes\n"
        f"LocalCommand touch {host.folder}/made\nControlMaster yes\nControlPath {host.folder}/own\n"
        f"LocalForward {host.port} 127.0.0.1:1\nExitOnForwardFailure yes\nPreferredAuthentications password\n"
    )
    (host.folder / "login").write_text(
        "echo '#'; printf welcome; echo 'Error: no quota' >&2; read answer; cd /; trap 'echo bye; echo bye >&2' EXIT"
    )
    # The login's output, `read` and `cd` affect neither the script's output nor its error message.
    assert await host.run("pwd; printf end") == f"{host.folder}\nend"
    with pytest.raises(PlatformError, match=r"^127\.0\.0\.1: its own cause$"):
        await host.run("echo 'its own cause' >&2; exit 1")
    assert not (host.folder / "made").exists()  # LocalCommand did not run


@pytest.mark.usefixtures("agent")
@pytest.mark.parametrize("accepted", ["key", "other0"])
async def test_login_works_with_cluster_key_or_agent_key(host: Host, accepted: str) -> None:
    shutil.copy(host.folder / f"{accepted}.pub", host.folder / "authorized")
    assert await host.run("echo in") == "in\n"


async def test_a_setting_that_an_older_ssh_lacks_is_left_out(host: Host) -> None:
    refusal = "echo 'command-line: line 0: Bad configuration option: sessiontype' >&2; exit 255"
    client = host.folder / "ssh"
    # Insert a line after the wrapper's shebang, so that it rejects SessionType as an older OpenSSH does.
    client.write_text(client.read_text().replace("\n", f'\ncase "$*" in *SessionType*) {refusal};; esac\n', 1))
    assert await host.run("echo in") == "in\n"


async def test_script_on_a_lost_connection_may_still_take_effect(host: Host) -> None:
    shell = host.open_shell()
    await shell.run("true")
    client = host.folder / "ssh"
    client.write_text(client.read_text().replace("\n", '\ncase "$*" in *"sh -c"*) exit 255;; esac\n', 1))
    with pytest.raises(PlatformError, match="the SSH connection was lost") as raised:
        await shell.run("true")
    await shell.close()
    assert raised.value.may_take_effect


async def test_a_slow_login_is_not_counted_against_the_script(host: Host) -> None:
    (host.folder / "login").write_text("sleep 1")
    assert await host.run("echo in", deadline_s=0.9) == "in\n"


@pytest.mark.parametrize(
    ("damage", "cause"),
    [
        ("ssh-keygen -q -p -N 'two words' -f key", "has a passphrase; .*ssh-add /"),
        ("chmod 644 key", "too open.*chmod 600 /"),
        ("rm key", "is missing"),
        ("echo text >key", "no valid key"),
        (": >authorized", "authorized_keys"),
        ('echo "* $(cat key.pub)" >known', "has changed; .*ssh-keygen -R"),
        ("echo 'UseKeychain yes' >config", "invalid ssh config: .*config: line 1"),
        (
            "echo 'echo This account is not available; exit 1' >login",
            "failed to run a script .*account is not available",
        ),
        ("echo 'cat >/dev/null' >login", "failed to run a script"),  # the login consumes the script from stdin
    ],
)
async def test_a_failed_login_names_its_cause(host: Host, damage: str, cause: str) -> None:
    subprocess.run(["sh", "-c", damage], cwd=host.folder, check=True, capture_output=True)
    shell = host.open_shell()
    with pytest.raises(LoginError, match=cause):
        await check_need(shell, "root")  # must raise, instead of reporting that root access is missing
    await shell.close()


@pytest.mark.parametrize("is_remote", [True, False])
async def test_hung_scripts_are_bounded_and_do_not_block_a_revert(host: Host, is_remote: bool) -> None:
    shell, limit = (host.open_shell(), MAX_SESSIONS) if is_remote else (Shell(), MAX_LOCAL_SCRIPTS)
    started = host.folder / "started"
    started.touch()
    # Each script appends one byte to `started`, and runs until that file is removed.
    script = f"setsid sh -c 'echo >>{started}; while [ -e {started} ]; do sleep 0.5; done' & wait"
    calls = [asyncio.create_task(shell.run(script, deadline_s=120)) for _ in range(limit)]
    try:
        # Fill every slot with a script that keeps running after its caller gives up.
        await asyncio.to_thread(wait_until, lambda: len(started.read_text()) == limit)
        for call in calls:
            call.cancel()
        await asyncio.wait(calls)

        # An ordinary script gets no slot. A revert does, and ends the hung scripts.
        with pytest.raises(PlatformError, match="did not respond"):
            await shell.run(":", deadline_s=1)
        with prioritize_revert():
            assert await shell.run(f"rm {started}; echo reverted", deadline_s=60) == "reverted\n"
        assert await shell.run("sleep 1; echo polled", deadline_s=60) == "polled\n"
    finally:
        started.unlink(missing_ok=True)
        await shell.close()


async def test_concurrent_closes_release_the_connection_once(host: Host) -> None:
    shell = host.open_shell()
    await shell.run("true")
    folder = shell._folder  # holds the connection's control socket
    assert await asyncio.gather(shell.close(), shell.close(), return_exceptions=True) == [None, None]
    assert not await asyncio.to_thread(Path(folder).exists)
