"""Test that a slow terminal does not block the console, and catches up to the latest frame."""

import os
import time

import pytest

from console.ui.terminal.app import MAX_WAITING_FRAMES, TerminalLink
from console.ui.terminal.key_queue import MAX_COMMANDS_AHEAD

from .pty_app import Terminal


def test_short_backlog_does_not_defer_frames() -> None:
    link = TerminalLink()
    assert link.is_free(waiting=MAX_WAITING_FRAMES - 1)
    assert link.redraw_due is False


def test_backlog_defers_frames() -> None:
    link = TerminalLink()
    assert not link.is_free(waiting=MAX_WAITING_FRAMES)
    assert link.redraw_due is True


@pytest.mark.longest
def test_stalled_terminal_catches_up_to_latest_frame() -> None:
    """Keys still work while output is blocked, as with a paused tmux or a stalled connection."""
    with Terminal("--inject", COLORTERM="truecolor") as terminal:
        terminal.read_until("FAULT ACTIVE")
        for _ in range(MAX_COMMANDS_AHEAD // 2 - 2):  # Each key causes a redraw, but the output is not read.
            os.write(terminal.master, b"\x0cz")  # ctrl+l redraws, and z toggles full screen.
            time.sleep(0.02)
        os.write(terminal.master, b"i")
        terminal.read_until("Incidents", deadline_s=120)  # The last key opens it. A busy host redraws slowly.
        terminal.pause()
        terminal.send(b"q")
