"""Test changing the proxy settings of a running scratch lab, with real HAProxy in front of mock TiDB servers."""

import asyncio
import shlex
import shutil
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from console.cli.main import run
from console.faults.scratch.evidence import format_up_command
from console.faults.scratch.record import ScratchRecord, find_running_record, lock_lab
from console.model.exit_codes import ExitCode
from console.platforms.processes.scratch.scratch_programs import SYSTEM_PATH
from console.platforms.processes.scratch.startup_monitor import MONITOR_NAME
from console.session import scratch_labs

from .conftest import inject, open_console, revert
from .mock_scratch import find_backend, list_lab_processes, write_file

HTTP = "proxy.health-check=http"
TCP = "proxy.health-check=tcp"
HAPROXY = shutil.which("haproxy", path=SYSTEM_PATH)
pytestmark = [pytest.mark.thorough, pytest.mark.skipif(not HAPROXY, reason="it needs haproxy")]


@pytest.fixture
def lab(programs: Path) -> ScratchRecord:
    """A lab whose HAProxy exits if it has an HTTP check and the file `broken` is in the binary directory."""
    wrapper = programs / "haproxy"
    wrapper.write_text(
        f'#!/bin/sh\nif [ -e {programs}/broken ] && grep -q httpchk "$7"; then exit 1; fi\nexec {HAPROXY} "$@"\n'
    )
    wrapper.chmod(0o755)
    options = ["--stores", "1", "--tidb", "2", "--set", "pd:lease=3"]
    assert run(["up", "--scratch", "--programs", str(programs), *options]) == ExitCode.OK
    return find_running_record()


def repeat_up(*options: str) -> int:
    return run([*shlex.split(format_up_command(find_running_record()))[1:], *options])


def list_server_pids() -> set[int]:
    return {process.pid for process in list_lab_processes() if "-db" not in process.cmdline()}


def has_http_check(lab: ScratchRecord) -> bool:
    return "httpchk" in (lab.folder / "haproxy.cfg").read_text()


def test_only_the_proxy_restarts(lab: ScratchRecord, capsys: pytest.CaptureFixture[str]) -> None:
    data = write_file(lab, "table")
    pids = list_server_pids()

    for setting in (HTTP, TCP, HTTP, HTTP):
        assert repeat_up("--set", setting) == ExitCode.OK
        assert f"restarted HAProxy at {lab.sql_endpoint} with {setting}" in capsys.readouterr().out
        assert find_running_record().spec.settings == ("pd:lease=3", setting)
        assert has_http_check(lab) == (setting == HTTP)
        assert find_backend(lab).startswith("tidb")

    assert run(shlex.split(format_up_command(lab))[1:]) == ExitCode.OK  # the original command restores the default
    assert find_running_record() == lab
    assert not has_http_check(lab)
    assert list_server_pids() == pids
    assert len(list_lab_processes()) == len(pids) + 1
    assert all(MONITOR_NAME not in process.parent().cmdline() for process in list_lab_processes())
    assert data.exists()
    run(["audit", "list"])
    assert capsys.readouterr().out.count("scratch-proxy") == 5


def test_other_differences_are_refused(lab: ScratchRecord, capsys: pytest.CaptureFixture[str]) -> None:
    assert repeat_up() == ExitCode.REFUSED
    for old, new in (("--stores 1", "--stores 2"), ("lease=3", "lease=5"), ("/programs ", "/other ")):
        command = format_up_command(lab).replace(old, new)
        assert run([*shlex.split(command)[1:], "--set", HTTP]) == ExitCode.REFUSED
        assert f"run `{format_up_command(lab)} --set {HTTP}`" in capsys.readouterr().err
    assert find_running_record() == lab


def test_failure_restores_the_previous_proxy(lab: ScratchRecord, capsys: pytest.CaptureFixture[str]) -> None:
    Path(lab.programs["haproxy"]).with_name("broken").touch()

    assert repeat_up("--set", HTTP) == ExitCode.NOT_RUN

    assert "HAProxy is running with its previous settings" in capsys.readouterr().err
    assert find_running_record() == lab
    assert not has_http_check(lab)
    assert find_backend(lab).startswith("tidb")


def test_busy_lab_is_refused(lab: ScratchRecord, monkeypatch: pytest.MonkeyPatch) -> None:
    async def expect_refusal(reason: str) -> None:
        with pytest.raises(scratch_labs.LabBusyError, match=reason):
            await scratch_labs.change_proxy(lab.name, (HTTP,), print, timeout_s=60)

    async def use_lab() -> None:
        async with lock_lab(lab.name, is_shared=True):
            await expect_refusal("another command")
        async with open_console(lab.address, is_allowed=False, store_count=1) as session:
            await inject(session, "pause", "tikv0")
            await expect_refusal("a fault is active")
            await revert(session)

    asyncio.run(use_lab())
    monkeypatch.setattr(scratch_labs, "has_run_in_progress", AsyncMock(return_value=True))
    assert repeat_up("--set", HTTP) == ExitCode.REFUSED
    assert not has_http_check(lab)
