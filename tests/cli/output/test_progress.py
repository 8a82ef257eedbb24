"""Test the progress line of slow commands."""

import io
import sys
import threading

import pytest

from console.cli.output import progress


class Terminal(io.StringIO):
    def __init__(self) -> None:
        super().__init__()
        self.has_output = threading.Event()

    def isatty(self) -> bool:
        return True

    def write(self, text: str) -> int:
        self.has_output.set()
        return super().write(text)


@pytest.mark.parametrize(("total", "unit"), [(10, "%"), (None, "s")])
def test_blocking_work_shows_a_line_and_clears_it(monkeypatch, total, unit):
    monkeypatch.setattr(progress, "SILENT_PERIOD_S", 0)
    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    with progress.show_progress("exporting", total):
        assert terminal.has_output.wait(30)
    *_, line, blanks, rest = terminal.getvalue().split("\r")
    assert line.startswith("exporting: ")
    assert line.endswith(f"{unit} (ctrl+c cancels)")
    assert (blanks, rest) == (" " * len(line), "")


def test_quick_work_shows_nothing(monkeypatch):
    monkeypatch.setattr(progress, "SILENT_PERIOD_S", 600)
    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    with progress.show_progress("exporting"):
        pass
    assert not terminal.getvalue()


def test_a_pipe_gets_no_progress(monkeypatch, capsys):
    monkeypatch.setattr(progress, "SILENT_PERIOD_S", 0)
    with progress.show_progress("exporting"):
        assert "progress" not in [thread.name for thread in threading.enumerate()]
    assert capsys.readouterr() == ("", "")
