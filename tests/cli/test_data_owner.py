"""Test that `sudo` leaves a user's data directory alone, and the error for one that root has taken over."""

import os
import pwd
from pathlib import Path
from unittest import mock

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.settings import get_state_dir

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="it needs root")
USER_ID = 4001


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A user's empty home directory. Root's is next to it."""
    root = pwd.struct_passwd(("root", "x", 0, 0, "", str(tmp_path / "root"), "/bin/sh"))
    monkeypatch.setattr(pwd, "getpwuid", lambda _: root)
    monkeypatch.delenv("CHAOS_CONSOLE_HOME")
    monkeypatch.delenv("XDG_STATE_HOME", raising=False)
    monkeypatch.delenv("SUDO_UID", raising=False)
    folder = tmp_path / "user"
    folder.mkdir()
    os.chown(folder, USER_ID, USER_ID)
    return folder


@pytest.mark.parametrize("variable", ["HOME", "XDG_STATE_HOME", "CHAOS_CONSOLE_HOME"])
def test_sudo_writes_nothing_to_the_users_home(home: Path, monkeypatch: pytest.MonkeyPatch, variable: str) -> None:
    monkeypatch.setenv("SUDO_UID", str(USER_ID))
    monkeypatch.setenv(variable, str(home))
    assert run(["injections"]) == ExitCode.OK
    assert list(home.iterdir()) == []
    assert get_state_dir().is_relative_to(home.with_name("root"))


def test_root_without_sudo_keeps_its_chosen_directory(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A container's root writes to a volume that a host user owns."""
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(home))
    assert run(["injections"]) == ExitCode.OK
    assert (home / "console.db").exists()


@pytest.mark.parametrize("command", ["revert", "injections", "doctor"])
def test_lockout_is_one_error_with_the_fix(
    home: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(home))
    (home / "console.db").touch()
    with mock.patch("os.geteuid", return_value=USER_ID), mock.patch("os.access", return_value=False):
        assert run([command]) != ExitCode.OK
        (line,) = capsys.readouterr().err.splitlines()
        assert f"`sudo chown -R {USER_ID}:{os.getegid()} {home}`" in line
        assert run([command, "--help"]) == ExitCode.OK
