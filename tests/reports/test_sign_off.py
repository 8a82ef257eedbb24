"""Test the comparison of saved tests, and the document that it writes."""

from __future__ import annotations

import json
import re
from html import unescape
from pathlib import Path

import pytest

from console.cli.main import run
from console.model.checks import DATA_CHECK, CheckResult, CheckStatus
from console.model.result_summary import Advice, ResultSummary
from console.model.results.checklist import Checklist, ChecklistRow
from console.model.results.scenario_text import SCENARIO_TEXTS
from console.model.session.tasks import Task
from console.reports.result_history import group_results
from console.reports.result_page import build_test_page
from console.settings import get_state_dir
from console.storage.checklists import FOLDER, save_checklist
from console.suites.app.faults import APPLICATION_FAULTS
from console.suites.cluster.scenarios import SCENARIOS
from console.util.structs import replace

GAPS = "PASS WITH GAPS: 1 of 1 scenario passed"
STATUS_BY_VERDICT = {"FAIL": CheckStatus.FAIL, "INCONCLUSIVE": CheckStatus.UNKNOWN, "PASS": CheckStatus.PASS}


def build_result(pause: str = "", kill: str = "", **fields) -> Checklist:
    """Return an app test with these verdicts for `tidb-pause` and `store-kill`."""
    rows = []
    for name, verdict in (("tidb-pause", pause), ("store-kill", kill)):
        status = STATUS_BY_VERDICT.get(verdict)
        summary = ResultSummary(status=status, verdict=f"{verdict}: The reason.")
        row = ChecklistRow(name=name, verdict=verdict, status=status, summary=summary, is_unreached=verdict == "SKIP")
        rows += [row] if verdict else []
    worst = next((each for each in STATUS_BY_VERDICT if each in (pause, kill)), "INCONCLUSIVE")
    summary = ResultSummary(status=STATUS_BY_VERDICT[worst], verdict=f"{worst}: the headline")
    defaults = {"id": "a", "task": Task.APP_TEST, "project": "lab", "mode": "LIVE", "began_wall": 0, "subject": "shop"}
    return Checklist(rows=tuple(rows), summary=summary, **defaults | fields)


def read_text(*results: Checklist) -> str:
    body = build_test_page(group_results(results)).partition("<body>")[2]
    return " ".join(unescape(re.sub(r"<[^>]+>", " ", body)).split())


@pytest.mark.parametrize(
    ("verdicts", "label", "is_worse"),
    [
        pytest.param([("FAIL", "PASS"), ("PASS", "PASS")], "PASS", False, id="fixed"),
        pytest.param([("FAIL", "PASS"), ("PASS", "FAIL")], "FAIL", True, id="the fix breaks another"),
        pytest.param([("FAIL", ""), ("PASS", "FAIL")], "FAIL", None, id="the rerun adds a failure"),
        pytest.param([("FAIL", ""), ("PASS", ""), ("FAIL", "")], "FAIL", True, id="fails again"),
        pytest.param([("FAIL", "FAIL"), ("PASS", "")], "FAIL", False, id="a failure is not rerun"),
        pytest.param([("FAIL", ""), ("", "PASS")], "FAIL", None, id="nothing in common"),
        pytest.param([("FAIL", ""), ("SKIP", "PASS")], "FAIL", None, id="a skip does not erase a failure"),
        pytest.param([("FAIL", ""), ("INCONCLUSIVE", "")], "INCONCLUSIVE", None, id="inconclusive rerun"),
        pytest.param([("SKIP", "FAIL"), ("", "PASS")], "INCONCLUSIVE", False, id="never reached"),
    ],
)
def test_last_verdict_of_each_scenario_stands(verdicts, label: str, is_worse: bool | None) -> None:
    (history,) = group_results([build_result(*each) for each in verdicts])
    assert (history.verdict.partition(":")[0], history.is_worse) == (label, is_worse)


@pytest.mark.parametrize("other", [{"mode": "SIMULATED"}, {"subject": "billing"}, {"task": Task.CLUSTER_TEST}])
def test_pass_of_something_else_does_not_fix_a_failure(other: dict) -> None:
    text = read_text(build_result("FAIL"), build_result("PASS", **other))
    assert "FAIL: 1 of 2 scenarios passed, 1 failed" in text
    assert "FAIL → PASS" not in text


def test_weaker_rerun_does_not_fix_a_failure() -> None:
    failed = build_result("FAIL", limit_s=10)
    lost = replace(failed, rows=(replace(failed.rows[0], checks=(CheckResult(DATA_CHECK, CheckStatus.FAIL),)),))
    assert "FAIL: 0 of 1 scenario passed" in read_text(lost, build_result("PASS"))

    gap = replace(build_result("INCONCLUSIVE", "PASS"), summary=ResultSummary(status=CheckStatus.PASS, verdict=GAPS))
    assert "FAIL: 1 of 2 scenarios passed" in read_text(failed, gap)
    assert "PASS WITH GAPS: 1 of 2 scenarios passed" in read_text(gap, gap)

    verdict_box = read_text(failed, build_result("PASS", limit_s=45)).partition("What was tested")[0]
    assert "raised from 10s to 45s" in verdict_box


def test_pair_of_different_subjects_keeps_no_earlier_pass() -> None:
    (history,) = group_results([build_result("FAIL", "PASS"), build_result("PASS", subject="billing")], is_pair=True)
    assert ([each.name for each in history.scenarios], "store-kill" in history.unselected) == (["tidb-pause"], True)
    assert list(history.list_caveats()) == ["The runs tested shop, and then billing."]


def test_result_of_an_older_version_shows_no_false_change() -> None:
    old = build_result("FAIL", subject="", limit_s=10, setup=(("Cluster", "3 PD"),))
    new = build_result("PASS", limit_s=10, objective="Back in 10s.", setup=(("Cluster", "lab: 3 PD"),))
    (history,) = group_results([old, new], is_pair=True)
    (caveat,) = history.list_caveats()
    assert (history.changes, caveat.endswith("changes to the setup are unknown.")) == ([], True)


def test_report_of_a_test_prints_a_command_that_works(tmp_path: Path, monkeypatch, capsys) -> None:
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    save_checklist(get_state_dir(), build_result("PASS"))

    assert run(["experiment", "report", "a"]) == 2
    assert run(capsys.readouterr().err.split("`")[1].split()[1:]) == 0
    assert "tidb-pause" in (tmp_path / "report.html").read_text()


def test_document_says_what_changed_and_what_is_unknown() -> None:
    before = build_result("FAIL", "PASS", objective="Back in 10s.", setup=(("Proxy", "TCP checks"),))
    advice = Advice(fix="Change the proxy.", commands=("chaos-console app test",))
    before = replace(before, summary=replace(before.summary, advice=(advice,)), facts=(("Warning", "A busy host."),))
    text = read_text(before, build_result("PASS", objective="Back in 45s.", setup=(("Proxy", "HTTP checks"),)))

    in_order = (
        "PASS: 2 of 2 scenarios passed, 1 of them after failing at first",
        "tidb-pause failed at first, and passed after a change to the objective and proxy.",
        "store-kill did not run again.",
        "App test of shop",
        "tidb-pause FAIL → PASS",
        "Objective, from run 2: Back in 45s. Before: Back in 10s.",
        "Proxy, from run 2: HTTP checks Before: TCP checks",
        "One SQL server (TiDB) is frozen",
        "later changes could affect them: store-kill",
        "rolling-restart All servers restart",
        "A busy host.",
        "chaos-console app test",
    )
    positions = [text.index(each) for each in in_order]
    assert positions == sorted(positions)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("/tmp/wei/shop/bin/app --config=/etc/shop/app.toml", "…/app --config=…/app.toml"),
        ('File "~/订单/views.py", unix:///var/run/docker.sock', 'File "…/views.py", …/docker.sock'),
        ("cc -I/usr/include/x ../../wei/a.c", "cc -I…/x …/a.c"),
        ("http://[::1]:80/api/v1/pay root@tcp({sql})/a/b GET /api/status 4 ops/s", None),
    ],
)
def test_document_has_no_local_paths(text: str, shown: str | None) -> None:
    assert f"App {shown or text} " in read_text(build_result("PASS", setup=(("App", text),)))


def test_every_scenario_has_a_sentence() -> None:
    assert set(SCENARIO_TEXTS[Task.CLUSTER_TEST]) == {each.name for each in SCENARIOS}
    assert set(SCENARIO_TEXTS[Task.APP_TEST]) == {each.name for each in APPLICATION_FAULTS}


def test_compare_accepts_saved_tests(tmp_path: Path, capsys) -> None:
    for name, verdict in (("a", "FAIL"), ("b", "PASS")):
        result = build_result(verdict, id=name, subject=f"shop-{name}")
        save_checklist(get_state_dir(), replace(result, rows=(replace(result.rows[0], runs=(f"run-{name}",)),)))
    page = tmp_path / "out" / "report.html"

    assert run(["experiment", "compare", "a", "b", "--fail-if-worse", "--html", str(page)]) == 0
    assert re.search(r"tidb-pause +FAIL → PASS", capsys.readouterr().out)
    assert "after failing at first" in page.read_text()
    assert run(["experiment", "compare", "run-b", "run-a", "--fail-if-worse", "--json"]) == 1
    (test,) = json.loads(capsys.readouterr().out)["tests"]
    assert [each["result"] for each in test["scenarios"][0]["attempts"]] == ["PASS", "FAIL"]

    (get_state_dir() / FOLDER / "c.json").write_text("{")
    for other, message in (("c", "Restore or delete"), ("../a", "no cluster test or app test ../a")):
        assert run(["experiment", "compare", "a", other]) == 2
        assert message in capsys.readouterr().err
