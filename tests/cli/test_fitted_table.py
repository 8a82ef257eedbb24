"""Test that result tables fit the terminal."""

import pytest

from console.cli.wrapped_text import print_fitted_table


def test_wide_table_wraps_between_words(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setenv("COLUMNS", "30")
    print_fitted_table([("pd-leader-pause", "only after revert", "")], ("fault", "verdict", ""))
    lines = capsys.readouterr().out.splitlines()
    assert lines == ["FAULT            VERDICT", "pd-leader-pause  only after", "                 revert"]
