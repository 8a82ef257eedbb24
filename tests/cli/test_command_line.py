"""Test the command line without a cluster: exit codes, one line per failure, and no heavy imports."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import RECORDS
from tests.support.marks import parametrize_first_quick

from .console_process import ROOT, run_console

RECORD_PATH = str(RECORDS / "kill_store_leader.jsonl.gz")
NO_ENGINE = ("--docker-host", "unix:///no/such.sock")


@parametrize_first_quick(
    ("arguments", "code", "message"),
    [
        (("stauts",), 2, "did you mean 'status'"),
        (("--bogus",), 2, "--bogus"),
        (("replay", "nowhere.jsonl", "--json"), 2, "nowhere.jsonl"),
        (("replay", "x", "--json", "--without", "dokcer"), 2, "dokcer"),
        (("inject", "kill"), 2, "TARGET"),
        (("inject", "--kube", "murder", "tikv0"), 2, "unknown fault type 'murder'"),
        (("inject", "kill", "tikv0", "--param", "grace"), 2, "grace"),
        (("inject", "kill", "tikv0", "--duration", "15m", *NO_ENGINE), 2, "must be 1s to 600s, got 900s"),
        (("inject", "stop", "tikv0", "--param", "grace=99", *NO_ENGINE), 2, "BAD_PARAMETER"),
        (("inject", "kill", "tikv0", "--abort-if", "soon", *NO_ENGINE), 2, "BAD_ABORT"),
        (("inject", "game-master", "random", *NO_ENGINE), 5, "the engine socket does not exist"),
        (("inject", "kill", "tikv0", "--sim", "--watch", "--read-only"), 3, "READ_ONLY"),
        (("status", "--pd", "127.0.0.1:1", "--sim"), 2, "--pd"),
        (("status", "--pd", ","), 2, "--pd"),
        (("status", "--docker-host", ""), 2, "--docker-host"),
        (("status", "--project", " "), 2, "--project"),
        (("status", "--sim", "--speed", "nan"), 2, "finite"),
        (("inject", "kill", "tikv0", "--duration", "nan"), 2, "finite"),
        (("inject", "kill", "tikv0", "--param", "grace=inf"), 2, "grace"),
        (("status", "--docker-host", "unix:///no/such.sock"), 5, "the engine socket does not exist"),
        (("inject", "kill", "tikv0", "--docker-host", "unix:///no/such.sock"), 5, "the engine socket does not exist"),
        (("status", "--pd", "127.0.0.1:1", "--wait", "1"), 5, "no cluster data received"),
        (("revert", "abc"), 2, "no active injection"),
        (("arm", " "), 2, "reason"),
        (("report",), 2, "--from"),
        (("export", "--out", "/no/such/folder/x"), 6, "no such directory"),
        (("experiment",), 2, "missing command; choose one of: "),
        (("kpi", "--route", "nobody"), 2, "unknown route"),
        (("bot", "register"), 2, "not configured"),
        (("demo",), 2, "--auto"),
        (("demo", "--auto", "--scenario", "x"), 2, "store-kill"),
        (("demo", "--auto", "--scenario", "./x.toml"), 2, "x.toml: No such file"),
        (("demo", "--record", "x.cast", "--kube"), 2, "requires a simulated cluster"),
        (("demo", "--record", "/proc/x.cast"), 2, "/proc/x.cast"),
        (("demo", "--record", "x.cast", "--target", "nobody"), 3, "'nobody' matches no target"),
        (("replay", RECORD_PATH, "--record", RECORD_PATH), 2, "refusing to overwrite"),
        (("run",), 2, "terminal"),
        ((), 2, "terminal"),
    ],
)
def test_failure_prints_one_line_and_sets_the_exit_code(arguments: tuple[str, ...], code: int, message: str) -> None:
    result = run_console(*arguments)
    assert result.returncode == code, result.stderr
    assert message in result.stderr
    assert "Traceback" not in result.stderr
    assert len(result.stderr.strip().splitlines()) == 1


@pytest.mark.thorough
def test_simulated_dry_run_prints_preview() -> None:
    result = run_console("inject", "kill", "tikv0", "--sim", "--dry-run")
    assert result.returncode == 0, result.stderr
    assert "symptoms        exit code 137" in result.stdout
    assert "expires         automatically after 300s" in result.stdout


def test_launcher_ignores_package_in_working_directory(tmp_path: Path) -> None:
    """The working directory may contain an unrelated package named `console`."""
    (tmp_path / "console").mkdir()
    (tmp_path / "console" / "__main__.py").write_text("print('somebody else')")
    (tmp_path / "console" / "__init__.py").touch()
    launcher = Path(sys.executable).with_name("chaos-console")
    result = subprocess.run([launcher, "--version"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.stdout.startswith("chaos-console, version"), result.stderr


@pytest.mark.thorough
@pytest.mark.parametrize("command", ["up", "down"])
def test_lab_without_an_engine_is_a_one_line_error(command: str) -> None:
    """Docker Compose would print eighty lines."""
    result = run_console(command, DOCKER_HOST="unix:///no/such.sock")
    assert (result.returncode, result.stdout) == (5, "")
    (line,) = result.stderr.strip().splitlines()
    assert line.startswith("chaos-console: no Docker engine is available: ")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "arguments",
    [("injections",), ("arm", "because"), ("revert",), ("revert", "x1"), ("audit", "show"), ("tickets", "list")],
)
def test_unusable_database_is_a_one_line_error(tmp_path: Path, arguments: tuple[str, ...]) -> None:
    """The error says that the injected faults cannot be determined."""
    (tmp_path / "home" / "console.db").mkdir(parents=True)
    result = run_console(*arguments, CHAOS_CONSOLE_HOME=str(tmp_path / "home"))
    assert result.returncode == 6
    assert result.stdout == ""
    (line,) = result.stderr.strip().splitlines()
    assert line.startswith("chaos-console: ")
    assert "console.db" in line


@pytest.mark.thorough
def test_bad_settings_file_is_a_one_line_error(tmp_path: Path) -> None:
    path = tmp_path / "bad.toml"
    path.write_text("[observe]\npoll='x'\n")
    result = run_console("status", "--pd", "127.0.0.1:1", CHAOS_CONSOLE_CONFIG=str(path))
    assert result.returncode == 2
    assert "observe.poll" in result.stderr
    assert str(path) in result.stderr


@parametrize_first_quick(
    "arguments",
    [
        ("--version",),
        ("--help",),
        ("revert",),
        ("injections",),
        ("audit", "verify"),
        ("tickets", "list"),
        ("bot", "commands"),
        ("services",),
        ("report", "weekly"),
    ],
)
def test_offline_commands_work_without_a_cluster(arguments: tuple[str, ...]) -> None:
    result = run_console(*arguments)
    assert result.returncode == 0, result.stderr
    assert result.stdout.strip()


@pytest.mark.thorough
def test_help_omits_unset_limits() -> None:
    said = run_console("inject", "--help").stdout
    assert "--for TIME" in said
    assert "None" not in said


@pytest.mark.thorough
def test_replay_prints_json() -> None:
    result = run_console("replay", RECORD_PATH, "--json", "--reveal")
    assert result.returncode == 0, result.stderr
    answer = json.loads(result.stdout)
    assert answer["record"] == 1
    assert answer["incidents"][0]["fault"] == "kill"
    assert answer["score"]["right"] is True


@pytest.mark.thorough
def test_broken_pipe_prints_no_error() -> None:
    command = f"{sys.executable} -m console replay {RECORD_PATH} --json | head -1"
    result = subprocess.run(
        ["bash", "-c", f"set -o pipefail; {command}"], capture_output=True, text=True, cwd=ROOT, timeout=60, check=False
    )
    assert result.stderr == ""
    assert result.stdout.strip() == "{"


def test_unusable_state_directory_is_a_one_line_error(tmp_path: Path) -> None:
    blocked = tmp_path / "file"
    blocked.write_text("in the way")
    result = run_console("audit", "verify", CHAOS_CONSOLE_HOME=str(blocked / "below"))
    assert result.returncode == 6
    assert "Traceback" not in result.stderr


def test_light_command_imports_no_heavy_module() -> None:
    code = (
        "import sys; from console.cli.main import run; run(['--version']);"
        "print([m for m in ('textual', 'docker', 'anthropic', 'httpx', 'aiohttp', 'pydantic') if m in sys.modules])"
    )
    result = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, cwd=ROOT, timeout=60, check=True
    )
    assert result.stdout.strip().endswith("[]")


def test_dumb_terminal_is_a_one_line_error() -> None:
    done = run_console("run", "--sim", TERM="dumb")
    assert done.returncode == 2
    assert "TERM=dumb" in done.stderr
    assert done.stderr.count("\n") == 1
