"""Test that child processes get their user and settings without Python code between `fork` and `exec`."""

import os
import resource
import sys
from pathlib import Path

import pytest

from console.model.platform import PlatformError
from console.platforms.processes.users import ChildSettings, User, get_own_user, open_as, run_as
from console.util.own_process import PACKAGE_ROOT

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="Linux only")
OTHER = User(61234, 61235, (61236,)) if os.geteuid() == 0 else get_own_user()


def test_no_source_passes_a_function_to_run_after_the_fork() -> None:
    """Ruff finds the argument only in a call of `Popen`, and not in `run` or asyncio's functions."""
    paths = [path for folder in ("console", "tests") for path in Path(PACKAGE_ROOT, folder).rglob("*.py")]
    assert [path for path in paths if b"preexec" + b"_fn" in path.read_bytes()] == []


def test_script_gets_its_user_settings_and_environment() -> None:
    settings = ChildSettings(
        lambda pid: resource.prlimit(pid, resource.RLIMIT_NOFILE, (77, 77)), 0o027, has_no_new_privileges=True
    )
    script = (
        'id -u; id -g; ulimit -n; umask; grep -c "NoNewPrivs:.1" /proc/self/status; echo "$1$TEXT$SCRIPT_ENVIRONMENT"'
    )
    output = run_as(OTHER, script, ["a b"], environment={"TEXT": "'$(false)"}, settings=settings)
    assert output.splitlines() == [str(OTHER.uid), str(OTHER.gid), "77", "0027", "1", "a b'$(false)"]
    for each in (settings, None):
        assert set(map(int, run_as(OTHER, "id -G", settings=each).split())) == {OTHER.gid, *OTHER.groups}


def test_script_does_not_run_if_a_setting_fails(tmp_path: Path) -> None:
    def refuse(_pid: int) -> None:
        raise OSError("cannot restore it")

    with pytest.raises(PlatformError, match=r"^cannot restore it$"):
        run_as(get_own_user(), 'touch "$1"', [str(tmp_path / "ran")], settings=ChildSettings(refuse))
    assert not (tmp_path / "ran").exists()


def test_file_is_opened_as_the_user() -> None:
    os.close(open_as(OTHER, "/etc/passwd"))
    with pytest.raises(FileNotFoundError):
        open_as(OTHER, "/nonexistent")
