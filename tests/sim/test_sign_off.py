"""Follow a failed app test to its sign-off on the simulator: paste the printed rerun, compare, and record."""

import json
import re
import shlex
from pathlib import Path

import pytest

from console.cli.main import run

pytestmark = pytest.mark.thorough


def run_test(arguments: list[str], exit_code: int, capsys) -> tuple[str, list[str], list[list[str]]]:
    """Return a test's ID, its replay command, and the commands that it advises."""
    assert run(arguments) == exit_code
    output = capsys.readouterr().out
    (test_id,), (replay,), tries = (
        re.findall(rf"^{label} +(?:chaos-console )?(.*)$", output, re.MULTILINE) for label in ("ID", "Replay", "Try")
    )
    return test_id, shlex.split(replay), [shlex.split(each) for each in tries]


@pytest.mark.longest
@pytest.mark.parametrize("fix", [0, 1], ids=["proxy", "timeouts"])
def test_each_printed_rerun_passes(fix: int, capsys) -> None:
    before, _, reruns = run_test(["app", "test", "--url", "sim:sql-no-timeout", "--only", "tidb-pause"], 1, capsys)
    after, _, _ = run_test(reruns[fix], 0, capsys)

    assert run(["experiment", "compare", before, after, "--json"]) == 0
    (test,) = json.loads(capsys.readouterr().out)["tests"]
    results = {each["name"]: [attempt["result"] for attempt in each["attempts"]] for each in test["scenarios"]}
    assert results == {"tidb-pause": ["FAIL", "PASS"], "store-kill": ["PASS"]}
    assert [each["label"] for each in test["changes"]] == [["proxy.health-check"], ["objective", "app.command"]][fix]


@pytest.mark.longest
def test_failed_requests_match_the_probe_log(capsys) -> None:
    run(["app", "test", "--url", "sim:sql-no-timeout", "--only", "store-kill", "--json"])
    (fault,) = json.loads(capsys.readouterr().out)["faults"]
    lines = Path(fault["logs"][0]).read_text().splitlines()
    timeouts = sum("timed out" in line for line in lines)
    assert (fault["errors"], fault["timeouts"]) == (len(lines) - timeouts, timeouts)
    assert lines


@pytest.mark.longest
def test_screencast_names_each_scenario_and_ends_on_the_verdict(tmp_path: Path, monkeypatch, capsys) -> None:
    monkeypatch.chdir(tmp_path)
    _, replay, _ = run_test(["cluster", "test", "--sim", "--tidb=2", "--only=store-kill,tidb-pause"], 1, capsys)
    assert run(replay) == 0

    _, *events = map(json.loads, (tmp_path / "test.cast").read_text().splitlines())
    assert [text for _, kind, text in events if kind == "m"] == ["store-kill", "tidb-pause"]
    assert events[-1][0] < 60  # The test lasts three minutes.
    first, *_, last, _ = (re.sub(r"\x1b\[[\d;?]*\w", " ", text).split() for _, kind, text in events if kind == "o")
    assert "is killed, as in a crash." in " ".join(first)
    assert {"FAIL", "missed", "httpchk"} <= set(last)
