"""Test that a failed command never leaves the report of an earlier run, and that every JUnit suite is complete."""

from pathlib import Path
from xml.etree import ElementTree

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.reports.results import build_case, build_suite
from tests.cli.command_tree import walk_commands

OLD_REPORT = "<passed/>"


def test_every_command_replaces_its_reports_after_a_usage_error(tmp_path: Path) -> None:
    report = tmp_path / "report"
    for words, command in walk_commands():
        for flag in {"--junit", "--html"}.intersection(param.opts[0] for param in command.params):
            report.write_text(OLD_REPORT)
            assert run([*words, "--no-such-option", flag, str(report)]) == ExitCode.USAGE
            assert "exited with code 2" in report.read_text(), (words, flag)


@pytest.mark.parametrize("line", ["test --only typo", "test --rto soon", "test --during true hunter22", "tset"])
def test_early_error_gives_a_complete_junit_report(tmp_path: Path, line: str) -> None:
    report = tmp_path / "junit.xml"
    report.write_text(OLD_REPORT)
    assert run(["cluster", *line.split(), "--sim", f"--junit={report}"]) == ExitCode.USAGE

    root = ElementTree.parse(report).getroot()
    assert root.attrib["errors"] == "1"
    assert root.attrib.keys() >= {"tests", "failures", "skipped", "time"}
    assert root[0].attrib.keys() >= {"tests", "failures", "errors", "skipped", "time", "timestamp"}
    assert "hunter22" not in report.read_text()


def test_file_that_is_not_a_report_is_kept(tmp_path: Path) -> None:
    experiment = tmp_path / "mine.yaml"
    experiment.write_text("title: mine")
    assert run(["experiment", "run", "--junit", str(experiment)]) == ExitCode.USAGE
    assert experiment.read_text() == "title: mine"


def test_suite_lasts_as_long_as_its_cases() -> None:
    cases = [build_case("suite", "one", seconds=1.5), build_case("suite", "two", seconds=2)]
    assert build_suite("suite", cases).attrib["time"] == "3.500"
