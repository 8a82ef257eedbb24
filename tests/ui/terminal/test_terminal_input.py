"""Test that the kill switch and the next key work on a real pty after any input.

`Terminal` runs the UI on a fake session. `--inject` starts it with one fault, and `--calls` logs the session's calls.
"""

from pathlib import Path

import pytest

from console.ui.terminal import driver as terminal_driver

from .pty_app import Terminal

CTRL_R = b"\x12"
SIGTERM_EXIT_CODE = 143
HOSTILE_INPUT = {
    "invalid UTF-8": b"\xff\xfe\xc3",
    "key code outside Unicode": b"\x1b[99999999999;5u",
    "huge and zero window sizes": b"\x1b[48;99999;99999;0;0t\x1b[48;0;0;0;0t",
    "flood of focus events": b"\x1b[I\x1b[O" * 1000,
    "partial mouse report": b"\x1b[<35;",
    "an unfinished paste": b"\x1b[200~f\r\r",  # comes last, because it swallows all later keys but the kill switch
}


@pytest.mark.thorough
def test_no_input_delays_the_kill_switch(tmp_path: Path) -> None:
    calls = tmp_path / "calls"
    with Terminal("--inject", "--calls", str(calls)) as terminal:
        terminal.read_until("FAULT ACTIVE")
        for sent in HOSTILE_INPUT.values():
            terminal.send(sent)
        terminal.send(CTRL_R)
        terminal.read_until("reverted, verified")
        terminal.process.terminate()

        assert terminal.wait() == SIGTERM_EXIT_CODE
        assert terminal.restored
    call_log = calls.read_text()

    assert "close ('kill switch',)" in call_log  # The fake session logs a revert of all faults as a close.
    assert call_log.count("inject") == 1, "the pasted keys (f, enter, enter) must not inject a second fault"


@pytest.mark.thorough
def test_keys_that_arrive_together_reach_the_dialog_that_they_open() -> None:
    with Terminal() as terminal:
        terminal.read_until("tikv0")
        terminal.send(b":note " + b"quiet " * 30 + b"END")
        terminal.read_until("END")
        terminal.pause()
        terminal.send(b"\r")
        terminal.read_until("note added")
        terminal.send(b"fpart\r")  # Open the fault picker, filter by "part", and select.
        terminal.read_until("partition on")

        assert terminal.process.poll() is None, "a q in the note did not quit the console"


@pytest.mark.thorough
def test_long_input_method_commit_reaches_the_field(tmp_path: Path) -> None:
    calls = tmp_path / "calls"
    text = "订单没有丢失？\u3000" * 100 + "完"
    with Terminal("--state", "detected", "--calls", str(calls)) as terminal:
        terminal.read_until("tikv0")
        terminal.send(f"：note {text}".encode())
        terminal.read_until("完")
        terminal.pause(after_paste=True)
        terminal.send(b"\r")
        terminal.read_until("note added")
        terminal.send(b"\x11")
        assert terminal.wait() == 0
    assert f"note {(text,)}" in calls.read_text()


@pytest.mark.longest
@pytest.mark.parametrize("quit_key", [b"\x11", b"\x03"], ids=["ctrl+q", "ctrl+c"])
def test_quit_key_works_behind_any_backlog(quit_key: bytes) -> None:
    with Terminal() as terminal:
        terminal.read_until("tikv0")
        terminal.send(b"tiLK" * 4000 + quit_key)
        assert terminal.wait() == 0


def test_woken_waiter_finds_the_event_set(monkeypatch: pytest.MonkeyPatch) -> None:
    """A `WakingEvent` wakes a thread in `select` by writing to a pipe."""
    is_set_at_wakeup: list[bool] = []
    event = terminal_driver.WakingEvent()
    monkeypatch.setattr("console.ui.terminal.driver.os.write", lambda *_: is_set_at_wakeup.append(event.is_set()))
    event.set()
    event.set()

    assert is_set_at_wakeup == [True], "the waiter must be woken once, after the event is set"
