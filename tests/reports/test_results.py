"""Test that JUnit and HTML results cover every outcome and escape external text.

`run_experiment` kills tikv1 in a mock cluster. Its hypothesis is that at least 50% of the throughput remains, and the
default `FakeWorld` loses 20%. Each test has its own empty state directory.
"""

import asyncio
import json
from html.parser import HTMLParser
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element, fromstring

import pytest

from console.cli.common import CommandError
from console.cli.main import run as run_command
from console.cli.output.result_output import UNFINISHED, collect_results
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.model.exit_codes import ExitCode
from console.model.experiment import CriterionVerdict, Run, RunMark
from console.model.fault import Outcome, Refusal
from console.model.injections.refusal_code import RefusalCode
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
    ("world_options", "problem_tags", "status"),
    [
        pytest.param({}, [], "PASS: ", id="most throughput remains"),
        pytest.param({"loss": 1.0}, ["failure"], "FAIL: ", id="all throughput lost"),
        pytest.param({"halt_at": 20.0}, ["error"], "INCONCLUSIVE: ", id="kill switch at 20s"),
        pytest.param(
            {"refusal": Refusal(RefusalCode.QUORUM, "a majority")}, ["error"], "REFUSED: ", id="injection refused"
        ),
        pytest.param({"outcome": Outcome.PARTIAL}, ["error"], "REVERT PARTIAL: ", id="incomplete revert"),
    ],
)
def test_each_run_outcome_has_its_junit_element(
    world_options: dict[str, Any], problem_tags: list[str], status: str, tmp_path: Path
) -> None:
    run = asyncio.run(run_experiment(FakeWorld(**world_options)))
    root, page = report_run(run, tmp_path)
    (verdict,) = root.findall(".//testcase[@name='verdict']")

    assert [child.tag for child in verdict] == [*problem_tags, "system-out"]
    assert run.outage in verdict.findtext("system-out", "")
    for count, tag in (("tests", "testcase"), ("failures", "failure"), ("errors", "error")):
        assert root.get(count) == str(len(root.findall(f".//{tag}")))
    assert any(status in text for text in page.texts)
    assert not run.outage or run.outage in page.texts  # a sentence about the outage, if the run has one


@pytest.mark.parametrize("has_client", [True, False])
def test_data_gate_is_skipped_if_nothing_was_checked(has_client: bool, tmp_path: Path) -> None:
    world = FakeWorld() if has_client else FakeWorld(canary_missing="no go-ycsb container", has_client=False)
    root, _ = report_run(asyncio.run(run_experiment(world)), tmp_path)
    (gate,) = root.findall(".//testcase[@name='No Data Corruption']")

    assert [child.tag for child in gate] == ["system-out" if has_client else "skipped"]
    assert (root.get("failures"), root.get("errors")) == ("0", "0")


def test_markup_is_escaped_in_junit_and_html(tmp_path: Path) -> None:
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

    assert root[0].get("name") == MARKUP  # Only the control characters were removed.
    # The criterion looks like the assignment of a secret, but must not be redacted.
    assert root.find(".//testcase[@name='logged_secrets = 0']") is not None
    assert page.texts.count(MARKUP) == 4  # title, hypothesis, mark and advice
    assert f"PASS: {MARKUP}" in page.texts
    assert page.tags.isdisjoint({"script", "img", "link", "em"})
    assert "hunter2secret" not in "".join(page.texts)


def test_run_from_older_version_shows_no_outage_value(tmp_path: Path) -> None:
    run = asyncio.run(run_experiment(FakeWorld()))
    _, page = report_run(run, tmp_path, without=("outage", "outage_s", "timeline", "hypothesis", "unexpected", "how"))
    assert page.texts[page.texts.index("Clients") + 1] == "not measured"
    assert "polyline" in page.tags  # The throughput chart is still drawn.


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
    """The campaign plans tier-client, domain-n-1 and tier-storage. Each takes 60s, so a 120s budget allows two."""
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
    outage = "Nothing was served for 10 s (domain-n-1)"  # the longest of the campaign

    assert [suite.get("name") for suite in root if suite.get("skipped") == "1"] == ["tier-storage"]
    assert "time budget" in root.findtext(".//failure", "")
    assert outage in Page(build_page(results)).texts
    assert build_report(record).splitlines()[4] == f"**{outage}.**"
    assert to_data(record)["outage"] == outage
    assert to_data(record)["outage_s"] == 10.0
