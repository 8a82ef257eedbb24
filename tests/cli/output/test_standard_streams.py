"""Test error messages and exit codes when stdout is full or closed, or the open file limit is reached."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from console.model.exit_codes import ExitCode
from console.model.fault import Injection
from console.settings import get_state_dir
from console.storage import Database
from console.storage.journal import Journal
from console.storage.labs import remember_lab
from tests.support.child_setup import build_set_up_command

ROOT = Path(__file__).resolve().parents[3]
COMMANDS = [["--version"], ["--help"], ["injections"], ["injections", "--json"], ["catalogue", "list"], ["export"]]


@contextmanager
def open_full_disk() -> Iterator[int]:
    """Yield a file descriptor on which every write fails with ENOSPC."""
    with open("/dev/full", "wb", buffering=0) as sink:
        yield sink.fileno()


@contextmanager
def open_closed_pipe() -> Iterator[int]:
    """Yield a pipe whose reader has gone, as after `| head`."""
    reader, writer = os.pipe()
    os.close(reader)
    yield writer
    os.close(writer)


def run_console(*words: str, stdout: Any, setup: str = "", **more: Any) -> tuple[int, str]:
    """Run the console and return its exit code and standard error."""
    env = {**os.environ, "PYTHONPATH": str(ROOT), "DOCKER_HOST": "unix:///nowhere.sock"}
    command = build_set_up_command(setup, sys.executable, "-m", "console", *words)
    result = subprocess.run(
        command, stdout=stdout, stderr=subprocess.PIPE, text=True, env=env,
        timeout=60, check=False, stdin=subprocess.DEVNULL, **more,
    )  # fmt: skip
    return result.returncode, result.stderr


@pytest.mark.thorough
@pytest.mark.parametrize("words", COMMANDS, ids=" ".join)
def test_unwritable_stdout_sets_the_exit_code(words: list[str]) -> None:
    with open_full_disk() as stdout:
        stderr = "chaos-console: failed to write to standard output: No space left on device\n"
        assert run_console(*words, stdout=stdout) == (1, stderr)
    with open_closed_pipe() as stdout:
        assert run_console(*words, stdout=stdout) == (141, ""), "141 is the shell's exit code for SIGPIPE"


@pytest.mark.thorough
@pytest.mark.parametrize("open_unwritable", [open_full_disk, open_closed_pipe])
async def test_failed_revert_keeps_its_exit_code_without_stdout(open_unwritable) -> None:
    """A failed revert is reported by its exit code, even if nobody can read the output."""
    # Journal a fault on a Docker engine that does not exist. An autouse fixture makes the state directory temporary.
    db = await Database.open_in(get_state_dir())
    await remember_lab(db, "e/lab", "unix:///nowhere.sock", "lab")
    await Journal(db, "e/lab").begin(Injection("x", "e/lab", "kill", (), undo={"container": "c"}))
    await db.close()

    with open_unwritable() as stdout:
        code, _ = run_console("revert", "--json", stdout=stdout)
    assert code == ExitCode.UNREACHABLE


@pytest.mark.thorough
def test_open_file_limit_is_a_one_line_error() -> None:
    limit = "resource.setrlimit(resource.RLIMIT_NOFILE, (20, 20))"
    code, stderr = run_console("status", "--sim", stdout=subprocess.DEVNULL, setup=limit)
    assert code == ExitCode.NOT_RUN, stderr
    assert stderr.count("\n") == 1, stderr
    assert "Too many open files; the open file limit is 20" in stderr


# Without the last two variables, Python would upgrade the C locale to UTF-8.
ASCII_ENVIRONMENT = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"}


@pytest.mark.longest
@pytest.mark.parametrize("environ", [ASCII_ENVIRONMENT, {"PYTHONIOENCODING": "latin-1"}], ids=["ascii", "latin-1"])
def test_unencodable_characters_are_replaced(environ: dict[str, str]) -> None:
    """The terminal gets "yes" instead of "✓". The report file is always written in UTF-8."""
    words = [sys.executable, "-m", "console", "demo", "--auto", "--sim", "--seed", "1"]
    env = {**os.environ, "PYTHONPATH": str(ROOT), **environ}
    result = subprocess.run(words, env=env, capture_output=True, timeout=120, check=False, stdin=subprocess.DEVNULL)

    assert result.returncode == 0
    assert [line.partition(b": ")[0] for line in result.stderr.splitlines()] == [b"Report"]
    assert b"type yes component yes" in result.stdout
    assert any("✓" in path.read_text(encoding="utf-8") for path in get_state_dir().rglob("*.md"))


@pytest.mark.thorough
def test_ascii_stream_still_redacts_secrets() -> None:
    """click bypasses the wrapped stream if it can, when that stream says that it is ASCII."""
    code = (
        "import sys, click; from console.cli.output.standard_streams import open_standard_streams;"
        "from console.util.secrets import register_secret; register_secret('hunter22');"
        " sys.stdout, sys.stderr = open_standard_streams(); click.echo('✓ hunter22')"
    )
    env = {**os.environ, "PYTHONPATH": str(ROOT), "PYTHONIOENCODING": "ascii"}
    result = subprocess.run(
        [sys.executable, "-c", code], env=env, capture_output=True, text=True, check=True, timeout=60
    )
    assert result.stdout == "yes [redacted]\n"  # "yes" is the ASCII replacement for "✓".


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("line", "moment"),
    [("cluster test --yes --only store-kill", b" workload "), ("experiment run blast-measure", b"before the fault")],
    ids=["progress on stderr", "progress on stdout"],
)
def test_interrupt_that_also_ends_the_reader_keeps_the_result(tmp_path: Path, line: str, moment: bytes) -> None:
    """In `chaos-console ... 2>&1 | tee log`, Ctrl+C also ends `tee`."""
    report = tmp_path / "junit.xml"
    command = [sys.executable, "-m", "console", *line.split(), "--sim", "--speed=5", f"--junit={report}"]
    with subprocess.Popen(
        build_set_up_command("signal.signal(signal.SIGINT, signal.SIG_DFL)", *command),  # A background job ignores it.
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTHONUNBUFFERED": ""},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as process:
        assert process.stdout is not None
        assert any(moment in output for output in process.stdout)
        process.send_signal(signal.SIGSTOP)  # Makes the next two events simultaneous.
        process.stdout.close()
        process.send_signal(signal.SIGINT)
        process.send_signal(signal.SIGCONT)

    assert process.returncode in (ExitCode.INTERRUPTED, ExitCode.NOT_RUN)
    assert 'message="interrupted"' in report.read_text()
    assert "OutputLostError" not in report.read_text()
