"""Test the command line without a cluster: exit codes, one line per failure, and no heavy imports.

`run_console` runs the CLI in a subprocess without a terminal. Its keyword arguments are environment variables.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from console.model.exit_codes import ExitCode
from tests.conftest import RECORDS
from tests.support.marks import parametrize_first_quick

from .console_process import ROOT, run_console

RECORD_PATH = str(RECORDS / "kill_store_leader.jsonl.gz")
NO_ENGINE = ("--docker-host", "unix:///no/such.sock")


@parametrize_first_quick(
    ("arguments", "code", "message"),
    [
        (("stauts",), ExitCode.USAGE, "did you mean 'status'"),
        (("--bogus",), ExitCode.USAGE, "--bogus"),
        (("replay", "nowhere.jsonl", "--json"), ExitCode.USAGE, "nowhere.jsonl"),
        (("replay", "x", "--json", "--without", "dokcer"), ExitCode.USAGE, "dokcer"),
        (("inject", "kill"), ExitCode.USAGE, "TARGET"),
        (("inject", "--kube", "murder", "tikv0"), ExitCode.USAGE, "unknown fault type 'murder'"),
        (("inject", "kill", "tikv0", "--param", "grace"), ExitCode.USAGE, "grace"),  # no value
        # A fault's arguments are validated before the Docker engine is contacted.
        (("inject", "kill", "tikv0", "--duration", "15m", *NO_ENGINE), ExitCode.USAGE, "must be 1s to 600s, got 900s"),
        (("inject", "stop", "tikv0", "--param", "grace=99", *NO_ENGINE), ExitCode.USAGE, "BAD_PARAMETER"),
        (("inject", "kill", "tikv0", "--abort-if", "soon", *NO_ENGINE), ExitCode.USAGE, "BAD_ABORT"),
        (("inject", "game-master", "random", *NO_ENGINE), ExitCode.UNREACHABLE, "the engine socket does not exist"),
        (("inject", "kill", "tikv0", "--sim", "--watch", "--read-only"), ExitCode.REFUSED, "READ_ONLY"),
        (("status", "--pd", "127.0.0.1:1", "--sim"), ExitCode.USAGE, "--pd"),  # two clusters
        (("status", "--pd", ","), ExitCode.USAGE, "--pd"),
        (("status", "--docker-host", ""), ExitCode.USAGE, "--docker-host"),
        (("status", "--project", " "), ExitCode.USAGE, "--project"),
        (("status", "--sim", "--speed", "nan"), ExitCode.USAGE, "finite"),
        (("inject", "kill", "tikv0", "--duration", "nan"), ExitCode.USAGE, "finite"),
        (("inject", "kill", "tikv0", "--param", "grace=inf"), ExitCode.USAGE, "grace"),
        (("status", *NO_ENGINE), ExitCode.UNREACHABLE, "the engine socket does not exist"),
        (("inject", "kill", "tikv0", *NO_ENGINE), ExitCode.UNREACHABLE, "the engine socket does not exist"),
        (("status", "--pd", "127.0.0.1:1", "--wait", "1"), ExitCode.UNREACHABLE, "no cluster data received"),
        (("revert", "abc"), ExitCode.USAGE, "no active injection"),
        (("arm", " "), ExitCode.USAGE, "REASON must not be empty"),
        (("report",), ExitCode.USAGE, "--from"),
        (("export", "--out", "/no/such/folder/x"), ExitCode.NOT_RUN, "no such directory"),
        (("experiment",), ExitCode.USAGE, "missing command; choose one of: "),
        (("kpi", "--route", "nobody"), ExitCode.USAGE, "unknown route"),
        (("bot", "register"), ExitCode.USAGE, "not configured"),
        (("demo",), ExitCode.USAGE, "--auto"),  # required without a terminal
        (("demo", "--auto", "--scenario", "x"), ExitCode.USAGE, "store-kill"),  # It lists the valid names.
        (("demo", "--auto", "--scenario", "./x.toml"), ExitCode.USAGE, "x.toml: No such file"),
        (("demo", "--record", "x.cast", "--kube"), ExitCode.USAGE, "requires --auto"),
        (("demo", "--record", "/proc/x.cast"), ExitCode.USAGE, "/proc/x.cast"),
        (("demo", "--record", "x.cast", "--target", "nobody"), ExitCode.REFUSED, "'nobody' matches no target"),
        (("replay", RECORD_PATH, "--record", RECORD_PATH), ExitCode.USAGE, "refusing to overwrite"),
        (("run",), ExitCode.USAGE, "terminal"),
        ((), ExitCode.USAGE, "terminal"),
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
    assert result.returncode == ExitCode.OK, result.stderr
    assert "symptoms        exit code 137" in result.stdout
    assert "expires         automatically after 300s" in result.stdout  # the default duration


@pytest.mark.thorough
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
    assert result.returncode == ExitCode.UNREACHABLE
    assert result.stdout == ""
    (line,) = result.stderr.strip().splitlines()
    assert line.startswith("chaos-console: no Docker engine is available: ")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "arguments",
    [("injections",), ("arm", "because"), ("revert",), ("revert", "x1"), ("audit", "show"), ("tickets", "list")],
)
def test_unusable_database_is_a_one_line_error(tmp_path: Path, arguments: tuple[str, ...]) -> None:
    (tmp_path / "home" / "console.db").mkdir(parents=True)  # a directory in place of the file
    result = run_console(*arguments, CHAOS_CONSOLE_HOME=str(tmp_path / "home"))
    assert result.returncode == ExitCode.NOT_RUN
    assert result.stdout == ""
    (line,) = result.stderr.strip().splitlines()
    assert line.startswith("chaos-console: ")
    assert "console.db" in line


@pytest.mark.thorough
def test_bad_settings_file_is_a_one_line_error(tmp_path: Path) -> None:
    path = tmp_path / "bad.toml"
    path.write_text("[observe]\npoll='x'\n")
    result = run_console("status", "--pd", "127.0.0.1:1", CHAOS_CONSOLE_CONFIG=str(path))

    assert result.returncode == ExitCode.USAGE
    assert "observe.poll" in result.stderr
    assert str(path) in result.stderr


@pytest.mark.thorough
@pytest.mark.parametrize(
    "arguments",
    [
        ("--version",),
        ("--help",),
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
    assert result.returncode == ExitCode.OK, result.stderr
    assert result.stdout.strip()


@pytest.mark.thorough
def test_help_omits_unset_limits() -> None:
    help_text = run_console("inject", "--help").stdout
    assert "--for, --duration TIME" in help_text
    assert "None" not in help_text


@pytest.mark.thorough
def test_replay_prints_json() -> None:
    result = run_console("replay", RECORD_PATH, "--json", "--reveal")
    assert result.returncode == ExitCode.OK, result.stderr
    answer = json.loads(result.stdout)
    assert answer["record"] == 1  # the version of the output format
    assert answer["incidents"][0]["fault"] == "kill"
    assert answer["score"]["right"] is True  # The diagnosis matches the fault in the recording.


@pytest.mark.longest
def test_broken_pipe_prints_no_error() -> None:
    command = f"{sys.executable} -m console replay {RECORD_PATH} --json | head -1"
    result = subprocess.run(
        ["bash", "-c", f"set -o pipefail; {command}"], capture_output=True, text=True, cwd=ROOT, timeout=60, check=False
    )
    assert result.stderr == ""
    assert result.stdout.strip() == "{"


@pytest.mark.thorough
def test_unusable_state_directory_is_a_one_line_error(tmp_path: Path) -> None:
    blocked = tmp_path / "file"
    blocked.write_text("in the way")
    result = run_console("audit", "verify", CHAOS_CONSOLE_HOME=str(blocked / "below"))
    assert result.returncode == ExitCode.NOT_RUN
    assert "Traceback" not in result.stderr


@pytest.mark.thorough
def test_light_command_imports_no_heavy_module() -> None:
    code = (
        "import sys; from console.cli.main import run; run(['--version']);"
        "print([m for m in ('textual', 'docker', 'anthropic', 'httpx', 'aiohttp', 'pydantic') if m in sys.modules])"
    )
    result = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, cwd=ROOT, timeout=60, check=True
    )
    assert result.stdout.strip().endswith("[]")


@pytest.mark.thorough
def test_dumb_terminal_is_a_one_line_error() -> None:
    result = run_console("run", "--sim", TERM="dumb")
    assert result.returncode == ExitCode.USAGE
    assert "TERM=dumb" in result.stderr
    assert result.stderr.count("\n") == 1
