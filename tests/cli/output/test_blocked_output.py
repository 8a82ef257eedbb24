"""Test that faults end on time while a real terminal is frozen or a real pipe is full."""

import contextlib
import json
import os
import pty
import signal
import subprocess
import sys
import termios
from collections.abc import Iterator
from pathlib import Path

import pytest

from console.util.output_queue import DROP_NOTICE, MAX_QUEUED_WRITES
from tests.experiments.served import ROOT, serve_cluster, wait_until
from tests.faults.journal_file import map_states, read_revert_reason
from tests.ui.terminal.pty_app import Terminal

pytestmark = pytest.mark.thorough

TIMEOUT_S = 60
INJECT = ("-m", "console", "inject", "pause", "tikv1", "10m")
FLOOD = """
import pathlib, sys, click
from console.cli.output.plain_output import emit_json
from console.cli.running import run_async
from console.cli.output.standard_streams import open_standard_streams

async def work():
    for number in range(int(sys.argv[1])):
        click.echo(number, err=number % 2 == 1)
    emit_json({"result": "x" * 1_000_000})
    pathlib.Path(sys.argv[2]).touch()

sys.stdout, sys.stderr = open_standard_streams()
run_async(work())
"""
# SIGUSR1 rings more bells than Textual's own queue holds, and then acts as SIGTERM. SIGUSR2 crashes the app.
DASHBOARD = """
import asyncio, pathlib, runpy, signal, sys
from console.ui.app import ConsoleApp
from console.ui.shutdown import Shutdown

closed = pathlib.Path(sys.argv.pop())
close_session, ready = Shutdown._close_session, ConsoleApp._ready

async def close_and_mark(self, reason):
    await close_session(self, reason)
    closed.touch()

def ring(app):
    for _ in range(100):
        app.bell()
    signal.raise_signal(signal.SIGTERM)

async def add_handlers(app):
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, ring, app)
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, app.call_later, app.panic, "crashed")
    await ready(app)

Shutdown._close_session, ConsoleApp._ready = close_and_mark, add_handlers
runpy.run_module("tests.ui.demo_app", run_name="__main__")
"""


class BlockedProcess:
    """A Python process whose stdout and stderr accept nothing until `finish` is called."""

    def __init__(self, sink: str, *words: str, env: dict[str, str] | None = None) -> None:
        self._reader, self._writer = pty.openpty() if sink == "terminal" else os.pipe()
        if sink == "terminal":
            termios.tcflow(self._writer, termios.TCOOFF)
        else:
            self._fill_pipe()
        streams = {"stdin": subprocess.DEVNULL, "stdout": self._writer, "stderr": self._writer}
        environment = (env or os.environ) | {"TERM": "xterm"}
        self.process = subprocess.Popen([sys.executable, *words], cwd=ROOT, env=environment, **streams)
        self._files = contextlib.ExitStack()
        self._files.callback(os.close, self._writer)

    def _fill_pipe(self) -> None:
        os.set_blocking(self._writer, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(self._writer, b"\n" * 4096)
        os.set_blocking(self._writer, True)

    def finish(self) -> tuple[int, str]:
        """Unblock the output, and return the exit code and everything that was written."""
        if os.isatty(self._writer):
            termios.tcflow(self._writer, termios.TCOON)
        self._files.close()
        output = bytearray()
        with contextlib.suppress(OSError):  # A pty reports its end as EIO.
            while chunk := os.read(self._reader, 65536):
                output += chunk
        return self.process.wait(TIMEOUT_S), output.decode().lstrip("\n")

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        self._files.close()
        os.close(self._reader)


@pytest.fixture
def runner(tmp_path: Path) -> Iterator:
    with serve_cluster(tmp_path, speed=1) as served:
        yield served


def wait_for_state(home: Path, state: str) -> str:
    """Wait until an injection is in this state, and return its ID."""
    found = []

    def find() -> bool:
        with contextlib.suppress(Exception):  # The journal may not exist yet.
            found.extend(name for name, each in map_states(home / "console.db").items() if each == state)
        return bool(found)

    wait_until(find, f"{state} injection", TIMEOUT_S)
    return found[0]


@pytest.mark.parametrize("sink", ["terminal", "pipe"])
def test_abort_condition_reverts_while_output_is_blocked(runner, sink: str) -> None:
    words = (*INJECT, "--abort-if", "stores < 3 for 1s")
    with contextlib.closing(BlockedProcess(sink, *words, env=runner.env)) as blocked:
        injection = wait_for_state(runner.home, "reverted")
        assert "stores < 3" in read_revert_reason(runner.home / "console.db", injection)
        assert blocked.process.poll() is None, "it must not exit before its output is written"

        _, output = blocked.finish()
        assert output.index("pause on tikv1") < output.index("COMPLETE")


def test_sigterm_reverts_while_output_is_blocked(runner) -> None:
    with contextlib.closing(BlockedProcess("pipe", *INJECT, "--watch", env=runner.env)) as blocked:
        injection = wait_for_state(runner.home, "verified")
        blocked.process.terminate()
        wait_for_state(runner.home, "reverted")
        assert "interrupted" in read_revert_reason(runner.home / "console.db", injection)
        assert blocked.finish()[0] == 128 + signal.SIGTERM


def test_live_checklist_does_not_stop_a_cluster_test(runner) -> None:
    words = ("-m", "console", "cluster", "test", "--sim", "--speed=20", "--yes", "--only", "store-kill")
    with contextlib.closing(BlockedProcess("terminal", *words, env=runner.env)) as blocked:
        wait_for_state(runner.home, "reverted")
        assert "store-kill" in blocked.finish()[1]


@pytest.mark.parametrize("count", [1000, MAX_QUEUED_WRITES + 1000], ids=["fits", "overflows"])
def test_output_keeps_its_order_and_its_result(tmp_path: Path, count: int) -> None:
    done = tmp_path / "done"
    with contextlib.closing(BlockedProcess("pipe", "-c", FLOOD, str(count), str(done))) as blocked:
        wait_until(done.exists, "end of the coroutine", TIMEOUT_S)
        code, output = blocked.finish()

    progress, brace, rest = output.partition("{")
    assert code == 0
    assert len(json.loads(brace + rest)["result"]) == 1_000_000
    assert progress.count(DROP_NOTICE) == (count > MAX_QUEUED_WRITES)
    numbers = [int(line) for line in progress.replace(DROP_NOTICE, "").split()]
    assert numbers == sorted(set(numbers))
    assert numbers[-1] == count - 1
    assert (len(numbers) == count) == (count < MAX_QUEUED_WRITES)


class Dashboard(Terminal):
    program = ("-c", DASHBOARD)


@pytest.mark.parametrize(
    ("ending", "code"),
    [(b"q", 0), (signal.SIGTERM, 143), (signal.SIGUSR1, 143), (signal.SIGUSR2, 1)],
    ids=["quit", "SIGTERM", "bells", "crash"],
)
def test_dashboard_closes_its_session_while_frozen(tmp_path: Path, ending: bytes | signal.Signals, code: int) -> None:
    closed = tmp_path / "closed"
    with Dashboard("--inject", str(closed)) as terminal:
        terminal.read_until("FAULT ACTIVE", TIMEOUT_S)
        with terminal.freeze():
            if isinstance(ending, bytes):
                terminal.send(ending)
            else:
                terminal.signal(ending)
            wait_until(closed.exists, "closed session", TIMEOUT_S)
        assert terminal.wait() == code
        assert terminal.restored
