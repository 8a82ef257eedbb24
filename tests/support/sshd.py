"""Runs a private sshd on loopback for the current user, and makes `ssh` trust it. It needs no root."""

import contextlib
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.support.real_cluster import wait_until

SSHD_PATH = shutil.which("sshd", path=f"{os.environ['PATH']}:/usr/sbin")


@contextlib.contextmanager
def run_sshd(
    folder: Path, hosts: Sequence[str], port: int, *, key: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[None]:
    """Create the client's private key at `key`, and accept it on each host during the block.

    `folder` is the remote home directory, and holds `sshd.log`. Its `bin` directory is first in the remote PATH.
    """
    for path in (key, folder / "host"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    (folder / "known").write_text(f"* {(folder / 'host.pub').read_text()}")
    addresses = "".join(f"ListenAddress {host}\n" for host in hosts)
    (folder / "sshd_config").write_text(
        f"Port {port}\n{addresses}HostKey {folder}/host\n"
        f"AuthorizedKeysFile {key}.pub\nPidFile none\nUsePAM no\nStrictModes no\nPasswordAuthentication no\n"
        f"SetEnv HOME={folder} PATH={folder}/bin:/usr/bin:/bin\n"
    )
    ssh = f'#!/bin/sh\nexec {shutil.which("ssh")} -F none -oUserKnownHostsFile={folder}/known "$@"\n'
    (folder / "ssh").write_text(ssh)
    (folder / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
    if os.getuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((hosts[-1], port)) == 0

    with subprocess.Popen([SSHD_PATH, "-D", "-E", folder / "sshd.log", "-f", folder / "sshd_config"]) as sshd:
        try:
            wait_until(is_listening, "sshd")
            yield
        finally:
            sshd.terminate()
