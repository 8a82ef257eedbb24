"""Test that JUnit and HTML results cover every outcome and escape external text."""

from __future__ import annotations

import asyncio
import json
from html.parser import HTMLParser
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element, fromstring

import pytest

from console.cli.common import CommandError
from console.cli.main import run as run_command
from console.cli.result_output import UNFINISHED, collect_results
from console.experiments.chaoslib_journal import build_journal
from console.model.exit_codes import ExitCode
from console.model.experiment import CriterionVerdict, Run, RunMark
from console.model.fault import Outcome, Refusal
from console.reports.campaign_report import build_report, to_data
from console.reports.result_page import build_page
from console.reports.results import Results, build_junit
from console.settings import get_state_dir
from console.storage import runs
from console.storage.database import open_database
from console.util.structs import replace
from tests.experiments.fake_world import FakeWorld, run_experiment
from tests.experiments.runs.campaigns import (
    CampaignSession,
    begin_campaign,
    build_campaign,
    create_runner,
    read_campaign_record,
)

MARKUP = """<script>x</script> ]]> &amp; *a* ![b](c) "d" <!-- </title>"""


class Page(HTMLParser):
    """The tags and texts of a page."""

    def __init__(self, html: str) -> None:
        super().__init__()
        self.tags = set[str]()
        self.texts = list[str]()
        self.feed(html)

    def handle_starttag(self, tag: str, attrs: Any) -> None:
        self.tags.add(tag)

    def handle_data(self, data: str) -> None:
        self.texts.append(data)


def parse_junit(path: Path) -> Element:
    return fromstring(path.read_bytes())


def report_run(run: Run, folder: Path, without: tuple[str, ...] = ()) -> tuple[Element, Page]:
    """Store a run, `without` some keys of its journal, and return the files of `experiment report`."""
    journal = build_journal(run)
    journal["chaos-console"] = {k: v for k, v in journal["chaos-console"].items() if k not in without}

    async def store() -> None:
        async with open_database(get_state_dir()) as db:
            await runs.add_run(db, run, str(folder), journal)

    asyncio.run(store())
    junit, html = folder / "new" / "junit.xml", folder / "page.html"
    assert run_command(["experiment", "report", run.id, "--json", "--junit", str(junit), "--html", str(html)]) == 0
    return parse_junit(junit), Page(html.read_text())


@pytest.mark.parametrize(
    ("world_options", "junit_tag", "status"),
    [
        ({}, None, "Hypothesis confirmed"),
        ({"loss": 1.0}, "failure", "Hypothesis rejected"),
        ({"halt_at": 20.0}, "error", "Experiment failed"),
        ({"refusal": Refusal("QUORUM", "a majority")}, "error", "Refused"),
        ({"outcome": Outcome.PARTIAL}, "error", "rollback PARTIAL"),
    ],
)
def test_each_run_outcome_has_its_junit_element(
    world_options: dict[str, Any], junit_tag: str | None, status: str, tmp_path: Path
) -> None:
    run = asyncio.run(run_experiment(FakeWorld(**world_options)))
    root, page = report_run(run, tmp_path)
    (verdict,) = root.findall(".//testcase[@name='verdict']")
    expected_tags = [junit_tag, "system-out"] if junit_tag else ["system-out"]

    assert [child.tag for child in verdict] == expected_tags
    assert run.outage in verdict.findtext("system-out", "")
    for count, tag in (("tests", "testcase"), ("failures", "failure"), ("errors", "error")):
        assert root.get(count) == str(len(root.findall(f".//{tag}")))
    assert any(status in text for text in page.texts)
    assert not run.outage or run.outage in page.texts


def test_markup_is_escaped_in_junit(tmp_path: Path) -> None:
    run = asyncio.run(run_experiment(FakeWorld()))
    text = f"\x1b[31m\x00\uffff{MARKUP}"
    run = replace(
        run,
        experiment=replace(run.experiment, title=text, hypothesis=text),
        why=text,
        marks=(RunMark(1, "injected", text),),
        advice=(text, "password=hunter2secret"),
        verdicts=(CriterionVerdict("logged_secrets = 0", "0", passed=True),),
    )
    root, page = report_run(run, tmp_path)

    assert root[0].get("name") == MARKUP
    assert root.find(".//testcase[@name='logged_secrets = 0']") is not None
    assert page.texts.count(MARKUP) == 5
    assert page.tags.isdisjoint({"script", "img", "link", "em"})
    assert "hunter2secret" not in "".join(page.texts)


def test_run_from_older_version_shows_no_outage_value(tmp_path: Path) -> None:
    run = asyncio.run(run_experiment(FakeWorld()))
    _, page = report_run(run, tmp_path, without=("outage", "outage_s", "timeline", "hypothesis", "unexpected", "how"))
    assert page.texts[page.texts.index("Longest outage") + 1] == "–"
    assert "polyline" in page.tags


@pytest.mark.parametrize("command", ["run", "campaign run", "campaign resume", "report", "campaign report"])
def test_invalid_experiment_is_junit_error(command: str, tmp_path: Path) -> None:
    (tmp_path / "bad.json").write_text(json.dumps({"title": 1}))
    line = ["experiment", *command.split(), str(tmp_path / "bad.json"), "--junit", str(tmp_path / "junit.xml")]
    assert run_command(line) == ExitCode.USAGE
    assert [e.get("type") for e in parse_junit(tmp_path / "junit.xml").iter("error")] == ["exit 2"]


def test_interrupted_run_overwrites_previous_junit_file(tmp_path: Path) -> None:
    junit = tmp_path / "junit.xml"
    junit.write_text("<testsuites/>")

    def interrupt(_: Results) -> int:
        assert parse_junit(junit).findtext(".//error") == UNFINISHED
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        collect_results("x", junit, html=None, work=interrupt)
    assert parse_junit(junit).findtext(".//error") == "interrupted"


def test_unwritable_path_fails_before_run(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(CommandError, match="failed to write"):
        collect_results("x", tmp_path / "file" / "junit.xml", html=None, work=lambda _: pytest.fail("it ran"))


async def test_stopped_campaign_reports_outage_and_skipped_runs(campaign_session: CampaignSession) -> None:
    campaign_session.ends = {
        "tier-client": {"outage": "Nothing was served for 3 s", "outage_s": 3.0},
        "domain-n-1": {"outage": "Nothing was served for 10 s", "outage_s": 10.0},
    }
    await begin_campaign(campaign_session, build_campaign(budget={"time": 120}))
    await create_runner(campaign_session).run()

    record = await read_campaign_record(campaign_session)
    results = Results("")
    results.add_campaign(record)
    root = fromstring(build_junit(results))
    outage = "Nothing was served for 10 s (domain-n-1)"

    assert [suite.get("name") for suite in root if suite.get("skipped") == "1"] == ["tier-storage"]
    assert "time budget" in root.findtext(".//failure", "")
    assert outage in Page(build_page(results)).texts
    assert build_report(record).splitlines()[4] == f"**{outage}.**"
    assert to_data(record)["outage"] == outage
    assert to_data(record)["outage_s"] == 10.0
