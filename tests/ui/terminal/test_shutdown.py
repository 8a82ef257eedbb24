"""Test every exit path on a real pty: fault reverts, terminal restoration and exit codes.

`Terminal` runs the UI on a fake session, which logs its calls to the `--calls` file.
Closing the session is what reverts its faults. `--inject` and `--state detected` both start with tikv1 killed.
`--fail-on CALL` makes that call raise a RuntimeError with an API key in its message.
"""

import signal
from pathlib import Path

import pytest

from console.model.exit_codes import ExitCode

from .pty_app import Terminal


def list_closes(calls: Path) -> list[str]:
    return [row for row in calls.read_text().splitlines() if row.startswith("close")]


@pytest.mark.thorough
@pytest.mark.parametrize("exit_signal", [signal.SIGTERM, signal.SIGHUP, signal.SIGINT])
def test_signals_close_the_session_and_restore_the_terminal(exit_signal: signal.Signals, tmp_path: Path) -> None:
    calls = tmp_path / "calls"
    with Terminal("--inject", "--calls", str(calls)) as terminal:
        terminal.read_until("FAULT ACTIVE")
        terminal.signal(exit_signal)
        assert terminal.wait() == 128 + exit_signal
        assert terminal.restored
        assert list_closes(calls) == [f"close ('{exit_signal.name}',)"]
        assert b"COMPLETE kill on tikv1" in terminal.output


@pytest.mark.thorough
def test_signal_while_connecting_exits_immediately(tmp_path: Path) -> None:
    with Terminal("--connect-s", "60") as terminal:
        terminal.read_until("Topology")
        terminal.signal(signal.SIGTERM)
        assert terminal.wait() == 128 + signal.SIGTERM
        assert terminal.restored


@pytest.mark.thorough
@pytest.mark.parametrize("ignore_hup", [False, True], ids=["SIGHUP delivered", "started with nohup"])
def test_closed_terminal_ends_the_console_and_reverts_all(ignore_hup: bool, tmp_path: Path) -> None:
    calls = tmp_path / "calls"
    with Terminal("--inject", "--calls", str(calls), ignore_hup=ignore_hup) as terminal:
        terminal.read_until("FAULT ACTIVE")
        terminal.hang_up()
        assert terminal.wait() == 128 + signal.SIGHUP
        assert len(list_closes(calls)) == 1


@pytest.mark.thorough
def test_quit_key_restores_the_terminal(tmp_path: Path) -> None:
    calls = tmp_path / "calls"
    with Terminal("--inject", "--calls", str(calls)) as terminal:
        terminal.read_until("FAULT ACTIVE")
        terminal.send(b"q")
        assert terminal.wait() == 0
        assert terminal.restored
        assert list_closes(calls) == ["close ('quit',)"]


@pytest.mark.thorough
@pytest.mark.parametrize(("key", "call"), [(b"d", "diagnose"), (b"y", "toggle_load")], ids=["handler", "worker"])
def test_console_survives_handler_error_and_exits_cleanly(key: bytes, call: str, tmp_path: Path) -> None:
    calls = tmp_path / "calls"
    with Terminal("--inject", "--fail-on", call, "--state", "detected", "--calls", str(calls)) as terminal:
        terminal.read_until("FAULT ACTIVE")
        terminal.send(key)
        terminal.read_until("RuntimeError")
        terminal.pause()
        terminal.send(b"q")

        assert terminal.wait(has_errors=True) == 0
        assert terminal.restored
        assert list_closes(calls) == ["close ('quit',)"]
        assert b"sk-ant-secret" not in terminal.output


@pytest.mark.thorough
def test_failed_close_is_reported_with_exit_code_4(tmp_path: Path) -> None:
    with Terminal("--fail-on", "close", "--state", "detected") as terminal:
        terminal.read_until("FAULT ACTIVE")
        terminal.send(b"q")
        terminal.read_until("failed to close the session")
        terminal.pause()
        terminal.send(b"\r")  # Acknowledge the error.

        assert terminal.wait() == ExitCode.ROLLBACK
        assert terminal.restored


@pytest.mark.thorough
def test_connection_failure_is_shown_and_q_quits() -> None:
    with Terminal("--fail", "cannot connect to the Docker daemon") as terminal:
        terminal.read_until("cannot connect to the Docker daemon")
        terminal.read_until("NO SESSION")
        terminal.send(b"q")

        assert terminal.wait() == 0
        assert terminal.restored
