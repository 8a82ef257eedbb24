"""Test the comparison of saved tests, and the document that it writes."""

import json
import re
from html import unescape
from pathlib import Path
from random import Random
from xml.etree.ElementTree import fromstring

import pytest

from console.cli.main import run
from console.model.advice import Advice
from console.model.results.checklist import Checklist
from console.model.results.scenario_text import SCENARIO_TEXTS
from console.model.results.verdict import judge
from console.model.session.tasks import Task
from console.reports import sign_off
from console.reports.result_page import build_test_page
from console.reports.results import Results, build_junit
from console.settings import get_state_dir
from console.storage.checklists import FOLDER, find_checklist, save_checklist
from console.suites.app.faults import APPLICATION_FAULTS
from console.suites.checklist import summarize_test
from console.suites.cluster.scenarios import SCENARIOS
from console.util.structs import replace
from tests.support.results import format_result
from tests.support.saved_tests import HTTP, build_row, build_test, generate_tests


def build_result(pause: str = "", kill: str = "", **fields) -> Checklist:
    """Return an app test with these verdicts for `tidb-pause` and `store-kill`."""
    rows = [build_row(name, verdict) for name, verdict in (("tidb-pause", pause), ("store-kill", kill)) if verdict]
    return build_test(*rows, **{"id": "a", "task": Task.APP_TEST, "app": "shop"} | fields)


def read_text(*results: Checklist) -> str:
    body = build_test_page(results).partition("<body>")[2]
    return " ".join(unescape(re.sub(r"<[^>]+>", " ", body)).split())


def check_views(tests: list[Checklist], capsys) -> None:
    """Check that each view of the last test, and of the comparison, has the judge's verdict and the rows' figures."""
    last = tests[-1]
    verdict = judge([last])
    save_checklist(get_state_dir(), last)
    saved = find_checklist(get_state_dir(), last.id)
    terminal = " ".join(format_result(saved, 400).split())
    page = read_text(saved)
    junit = fromstring(build_junit(Results("cluster test", document=saved)))
    assert f"{verdict.status.label} {verdict.reason}" in terminal
    assert verdict.headline in page
    assert verdict.headline in junit.find(".//testcase[@name='verdict']/system-out").text
    assert (junit.get("failures") == junit.get("errors") == "0") == (verdict.exit_code == 0)
    assert "{result}: {reason}".format(**summarize_test(saved)) == verdict.headline
    for row in (each for each in last.rows if each.figures):
        errors = f"{row.figures.errors:,}"
        assert re.search(rf"{row.name} {row.figure} \D*{errors} 17s", terminal)
        assert re.search(rf"{row.name}\S* (\S+ )?{row.verdict} {row.figure} 17s {errors} ", page)

    for test in tests:
        save_checklist(get_state_dir(), test)
    verdict = judge(tests)
    command = ["experiment", "compare", *(each.id for each in reversed(tests)), "--fail-if-worse"]
    assert run([*command, "--json"]) == verdict.gate_code
    assert "{result}: {reason}".format(**json.loads(capsys.readouterr().out)) == verdict.headline
    assert run(command) == verdict.gate_code
    assert verdict.headline in " ".join(capsys.readouterr().out.split())
    assert verdict.headline in read_text(*tests)


@pytest.mark.thorough
def test_every_view_states_the_same_verdict_and_figures(capsys) -> None:
    for seed in range(40):
        check_views(generate_tests(Random(seed)), capsys)


@pytest.mark.thorough
def test_view_with_its_own_verdict_is_found(monkeypatch, capsys) -> None:
    monkeypatch.setattr(sign_off, "judge", lambda tests: judge(tests[-1:]))
    with pytest.raises(AssertionError):
        test_every_view_states_the_same_verdict_and_figures(capsys)


def test_report_of_a_test_prints_a_command_that_works(tmp_path: Path, monkeypatch, capsys) -> None:
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    save_checklist(get_state_dir(), build_result("PASS"))

    assert run(["experiment", "report", "a"]) == 2
    assert run(capsys.readouterr().err.split("`")[1].split()[1:]) == 0
    assert "tidb-pause" in (tmp_path / "report.html").read_text()


def test_document_says_what_changed_and_what_is_unknown() -> None:
    before = build_result("FAIL", "PASS")
    advice = Advice(fix="Change the proxy.", commands=("chaos-console app test",))
    before = replace(before, summary=replace(before.summary, advice=(advice,)), facts=(("Warning", "A busy host."),))
    text = read_text(before, build_result("PASS", at=1, limit_s=45, settings=HTTP, other_failures=2))

    in_order = (
        "PASS: 2 of 2 scenarios passed; tidb-pause failed at first, and passed after proxy.health-check changed",
        "store-kill did not run again",
        "App test of shop",
        "2 more requests failed between scenarios",
        "tidb-pause FAIL → PASS 60s → 3s 17s → 17s",
        "objective, from run 2: outage of at most 45s Before: outage of at most 10s",
        "proxy.health-check, from run 2: http Before: tcp",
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
    for at, (name, verdict) in enumerate((("a", "FAIL"), ("b", "PASS"))):
        result = build_result(verdict, id=name, at=at, change=name)
        save_checklist(get_state_dir(), replace(result, rows=(replace(result.rows[0], runs=(f"run-{name}",)),)))
    page = tmp_path / "out" / "report.html"

    assert run(["experiment", "compare", "a", "b", "--fail-if-worse", "--html", str(page)]) == 0
    assert re.search(r"tidb-pause +FAIL → PASS", capsys.readouterr().out)
    assert "failed at first" in page.read_text()
    assert run(["experiment", "compare", "run-b", "run-a", "--fail-if-worse", "--json"]) == 0
    (test,) = json.loads(capsys.readouterr().out)["tests"]
    assert [each["result"] for each in test["scenarios"][0]["attempts"]] == ["FAIL", "PASS"]

    (get_state_dir() / FOLDER / "c.json").write_text("{")
    for other, message in (("c", "Restore or delete"), ("../a", "no cluster test or app test ../a")):
        assert run(["experiment", "compare", "a", other, "--html", str(page)]) == 2
        assert message in capsys.readouterr().err
    assert run(["experiment", "compare", "a", "--fail-if-worse", "--html", str(page)]) == 1
    assert "tidb-pause" in page.read_text(), "no exit code replaces the report"
