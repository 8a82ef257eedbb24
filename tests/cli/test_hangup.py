"""Test SIGHUP on real processes: it reverts faults and ends a command, unless the command inherited it as ignored."""

import asyncio
import contextlib
import os
import pty
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from console.cli.commands import inject
from console.workloads.app import guardian
from tests.experiments.served import ROOT, serve_cluster, wait_until
from tests.faults.journal_file import map_states

TIMEOUT_S = 90
SIGHUP_EXIT = 129
SIGTERM_EXIT = 143
PRINT_DISPOSITION = "import signal; print(signal.getsignal(signal.SIGHUP).name)"
SLOW_CLEANUP = """
import asyncio, os, signal
from console.cli.running import run_async

async def work():
    try:
        os.kill(os.getpid(), signal.SIGHUP)
        await asyncio.sleep(600)
    finally:
        os.kill(os.getpid(), signal.SIGHUP)
        await asyncio.sleep(0.1)
        print("reverted")

run_async(work())
"""
# The tests themselves may run under `nohup`.
WITH_DEFAULT_SIGHUP = (
    sys.executable,
    "-c",
    "import os, signal, sys; signal.signal(signal.SIGHUP, signal.SIG_DFL); os.execvp(sys.argv[1], sys.argv[1:])",
)


@contextlib.contextmanager
def start_process(*command: str, **options: object) -> Iterator[subprocess.Popen[str]]:
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, cwd=ROOT, text=True, start_new_session=True, **(streams | options)) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("words", "code"), [(("watch", "--sim"), SIGTERM_EXIT), (("load", "--sim"), SIGTERM_EXIT), (("sim",), 0)]
)
def test_a_command_under_nohup_is_ended_by_sigterm_but_not_by_sighup(words: tuple[str, ...], code: int) -> None:
    """`sim` serves a cluster until it is stopped, so SIGTERM is its normal exit."""
    with start_process("nohup", sys.executable, "-u", "-m", "console", *words) as process:
        assert process.stdout.readline()  # It has started.

        os.killpg(process.pid, signal.SIGHUP)
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(2)
        process.terminate()
        process.communicate(timeout=TIMEOUT_S)
        assert process.returncode == code


@pytest.mark.parametrize(("launcher", "expected"), [(("nohup",), "SIG_IGN"), (WITH_DEFAULT_SIGHUP, "SIG_DFL")])
def test_the_app_inherits_the_disposition(launcher: tuple[str, ...], expected: str) -> None:
    # The console starts every app through the guardian script, whose arguments are USER MODE PROGRAM.
    run_guarded = (sys.executable, "-I", "-S", guardian.__file__, "", "command")
    command = (*run_guarded, sys.executable, "-c", PRINT_DISPOSITION)
    with start_process(*launcher, *command, stdin=subprocess.PIPE) as process:
        assert process.stdout.read().strip() == expected


@pytest.mark.thorough
def test_a_second_sighup_does_not_interrupt_the_cleanup() -> None:
    with start_process(*WITH_DEFAULT_SIGHUP, sys.executable, "-c", SLOW_CLEANUP) as process:
        assert process.stdout.read().strip() == "reverted"
        assert process.wait() == SIGHUP_EXIT


@pytest.mark.thorough
def test_a_closed_terminal_ends_the_command_and_reverts_its_fault(tmp_path: Path) -> None:
    database = tmp_path / "console.db"
    terminal, device = pty.openpty()
    command = (sys.executable, "-m", "console", "inject", "pause", "tikv1", "--watch", "--for", "10m")
    with (
        serve_cluster(tmp_path, speed=1) as runner,
        start_process(*WITH_DEFAULT_SIGHUP, *command, env=runner.env, stdout=device) as process,
    ):
        os.close(device)
        assert os.read(terminal, 1)

        # `map_states` reads each injection's state from the journal. "verified" means that the fault is active.
        wait_until(lambda: database.exists() and "verified" in map_states(database).values(), "fault", TIMEOUT_S)
        os.close(terminal)
        os.killpg(process.pid, signal.SIGHUP)
        # A write to the closed terminal can fail before the signal is handled, which exits with 1.
        assert process.wait(TIMEOUT_S) in (SIGHUP_EXIT, 1)
        assert list(map_states(database).values()) == ["reverted"]


async def test_signal_after_a_failed_write_does_not_cancel_the_revert(monkeypatch: pytest.MonkeyPatch) -> None:
    """A closing terminal fails a write, which starts the revert, and then sends SIGHUP."""
    finished_reverts = []

    async def revert_during_signal(_session: object, reason: str) -> None:
        watch.cancel()  # as the SIGHUP handler does
        await asyncio.sleep(0)
        finished_reverts.append(reason)

    monkeypatch.setattr(inject, "start_session", AsyncMock())
    monkeypatch.setattr(inject, "_TimelineWatcher", Mock())
    monkeypatch.setattr(inject, "_require_observed", AsyncMock(side_effect=BrokenPipeError))  # the failed write
    monkeypatch.setattr(inject, "_end_watch", revert_during_signal)
    watch = asyncio.create_task(inject._inject_and_watch(Mock(), Mock(), as_json=False))
    await asyncio.wait([watch])

    assert finished_reverts == ["watch stopped"]
