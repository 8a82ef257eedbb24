"""Test that text sent before a y/N prompt cannot answer it."""

import os
import pty

import pytest

from console.util.pending_input import discard_pending_input


def test_terminal_input_before_the_question_is_discarded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("console.util.pending_input.PASTE_PAUSE_S", 0.01)
    master, slave = pty.openpty()
    with os.fdopen(master, "wb", buffering=0) as terminal, os.fdopen(slave) as stdin:
        monkeypatch.setattr("sys.stdin", stdin)
        terminal.write(b"y\nyes\ny")
        discard_pending_input()
        terminal.write(b"\n")
        assert stdin.readline() == "\n"


def test_piped_answer_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    read_end, write_end = os.pipe()
    os.write(write_end, b"y\n")
    os.close(write_end)
    with os.fdopen(read_end) as stdin:
        monkeypatch.setattr("sys.stdin", stdin)
        discard_pending_input()
        assert stdin.readline() == "y\n"
