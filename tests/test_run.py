"""Test that `make test` reports skipped tests and enforces its deadline.

`run_together` runs one pytest process per argument list and returns their exit codes. CI passes it a skip log, which
enforces an allowlist of skip reasons. That list has the entries "agg" ("no agg here") and "netem" ("no netem: ...").
"""

import re
from pathlib import Path

import pytest

from tests.tools.run import DEADLINE_VARIABLE, OUT_OF_TIME, count_skipped, list_other_shards, record_skips, run_together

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


def test_missing_report_counts_no_skips(tmp_path: Path) -> None:
    assert not count_skipped(tmp_path / "none.xml")


@pytest.mark.thorough
def test_no_test_begins_after_the_deadline_and_the_run_fails(monkeypatch, capfd) -> None:
    monkeypatch.setenv(DEADLINE_VARIABLE, "1")  # The deadline has already passed.
    assert run_together([[f"{__file__}::test_every_reason_is_counted", "-p", "no:cacheprovider"]]) == [1]
    assert f"1 left out: {OUT_OF_TIME}" in capfd.readouterr().out


def test_only_listed_skips_are_allowed(tmp_path: Path) -> None:
    unexpected = ["Porcupine needs Go and its module", "it needs root and strace", "no reason given"]
    allowed = ["no agg here", "corrupt: no netem: unknown qdisc"]

    rejected = record_skips([*allowed, *unexpected], tmp_path / "log")

    assert rejected == unexpected
    assert (tmp_path / "log").read_text() == "agg\nnetem\n"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("reason", "skip_log", "exit_code"),
    [("no agg here", "log", 0), ("new", "log", 1), ("new", "", 0)],
    ids=["allowed in CI", "unlisted in CI", "unlisted outside CI"],
)
def test_an_unexpected_skip_fails_only_in_ci(
    tmp_path: Path, monkeypatch, reason: str, skip_log: str, exit_code: int
) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.chdir(tmp_path)
    Path("test_skip.py").write_text(f"import pytest\ndef test_skip(): pytest.skip({reason!r})")
    assert run_together([["test_skip.py"]], skip_log) == [exit_code]


def test_each_file_is_in_exactly_one_shard() -> None:
    assert list_other_shards("1/1") == []
    ignored = list_other_shards("1/2") + list_other_shards("2/2")
    assert sorted(ignored) == sorted(Path(__file__).parent.rglob("test_*.py"))


SAMPLED_TEST = """
import pytest
from tests.support.marks import parametrize_first_quick

@parametrize_first_quick("seed", range(6))
@pytest.mark.sampled(every=3)
def test_seed(seed): ...
"""


@pytest.mark.thorough
@pytest.mark.parametrize(("selection", "seeds"), [("not longest", "014"), ("longest", "235")])
def test_unsampled_cases_run_with_the_longest_tests(selection: str, seeds: str, tmp_path: Path, capfd) -> None:
    path = tmp_path / "test_sampled.py"
    path.write_text(SAMPLED_TEST)

    assert run_together([[str(path), "-p", "tests.conftest", "--collect-only", "-m", selection]]) == [0]

    assert re.findall(r"test_seed\[(\d)\]", capfd.readouterr().out) == list(seeds)
