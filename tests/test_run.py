"""Test that `make test` reports what it leaves out."""

from __future__ import annotations

from pathlib import Path

import pytest

from .run import DEADLINE_VARIABLE, OUT_OF_TIME, count_skipped, run_together

REPORT = """<testsuites><testsuite>
<testcase name="a"/>
<testcase name="b"><skipped type="pytest.skip" message="no docker command line on this machine"/></testcase>
<testcase name="c"><skipped type="pytest.skip" message="no docker command line on this machine"/></testcase>
<testcase name="d"><skipped type="pytest.skip" message="netem"/></testcase>
</testsuite></testsuites>"""


def test_every_reason_is_counted(tmp_path: Path) -> None:
    report = tmp_path / "report.xml"
    report.write_text(REPORT, encoding="utf-8")
    assert dict(count_skipped(report)) == {"no docker command line on this machine": 2, "netem": 1}


def test_a_run_without_a_report_left_nothing_out(tmp_path: Path) -> None:
    assert not count_skipped(tmp_path / "none.xml")


@pytest.mark.thorough
def test_no_test_begins_after_the_deadline_and_the_run_fails(monkeypatch, capfd) -> None:
    monkeypatch.setenv(DEADLINE_VARIABLE, "1")
    assert run_together([[f"{__file__}::test_every_reason_is_counted", "-p", "no:cacheprovider"]]) == [1]
    assert f"1 left out: {OUT_OF_TIME}" in capfd.readouterr().out
