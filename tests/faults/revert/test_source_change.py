"""Test a running console whose checkout is updated, moved or deleted."""

import asyncio
import shutil
from pathlib import Path

import pytest

from console.cli import main
from console.model.exit_codes import ExitCode
from console.model.fault import InjectionRequest
from console.session.crash_recovery.offline_revert import spawn_revert
from console.util import installation
from console.util.installation import RESTART_MESSAGE, has_source_changed
from console.util.own_process import PACKAGE_ROOT
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Sessions
from tests.ui.terminal.pty_app import Terminal


@pytest.fixture
def source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A file that the console takes for its own source."""
    path = tmp_path / "console" / "module.py"
    path.parent.mkdir()
    path.touch()
    monkeypatch.setattr(installation, "PACKAGE_ROOT", str(tmp_path))
    monkeypatch.setattr(installation, "_stamps", {})
    installation.remember_source()
    return path


def test_only_source_files_count_as_a_change(source: Path) -> None:
    source.with_name("__pycache__").mkdir()
    source.with_name(".module.py.swp").touch()
    assert not has_source_changed()
    source.write_text("updated = True")
    assert has_source_changed()


def test_failing_command_asks_for_a_restart(source: Path, monkeypatch, capsys) -> None:
    monkeypatch.setitem(main.COMMANDS, "status", ("cli.removed:status", ""))
    with pytest.raises(ImportError):
        main.run(["status"])
    source.unlink()
    assert main.run(["status"]) == ExitCode.NOT_RUN
    assert capsys.readouterr().err == f"chaos-console: {RESTART_MESSAGE}\n"


@pytest.mark.thorough
async def test_session_refuses_new_faults(source: Path, lab_env: LabEnv, sessions: Sessions) -> None:
    session = await sessions()
    await asyncio.to_thread(source.unlink)
    refusal = await session.operations.inject(InjectionRequest("pause", "tikv1"))
    assert RESTART_MESSAGE in refusal.reason
    assert not (await lab_env.inspect("tikv1"))["State"]["Paused"]


@pytest.mark.thorough
async def test_kill_switch_fallback_needs_no_new_process(source: Path, lab_env: LabEnv, injector, monkeypatch) -> None:
    await injector.inject_or_fail("pause", "tikv1")
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(injector.database.parent))
    monkeypatch.setattr("sys.executable", str(source))
    await asyncio.to_thread(source.unlink)
    await asyncio.to_thread(spawn_revert)
    assert not (await lab_env.inspect("tikv1"))["State"]["Paused"]


class ConsoleTerminal(Terminal):
    program = ("-P", "-m", "console")


@pytest.mark.thorough
def test_dashboard_asks_for_a_restart_and_quits(tmp_path: Path) -> None:
    checkout = tmp_path / "checkout"
    for name in ("console", "styles"):
        shutil.copytree(Path(PACKAGE_ROOT, name), checkout / name)
    with ConsoleTerminal("run", "--sim", PYTHONPATH=str(checkout)) as terminal:
        terminal.read_until("tikv0")
        shutil.rmtree(checkout)
        terminal.send(b"n")
        terminal.read_until("restart")
        terminal.send(b"\x12")
        terminal.read_until("re-arm")
        terminal.send(b"\x11")
        assert terminal.wait() == 0
    assert b"Error" not in terminal.output
