"""Fill every free-text field of a report's data with Markdown syntax, and check that the report keeps its structure."""

import shlex
from collections.abc import Callable
from pathlib import Path
from random import Random

import msgspec
import pytest

from console.experiments.brief import KnownState, build_brief
from console.experiments.prompt_fields import PromptFields
from console.experiments.runs.follow_up import _write_file
from console.extras.advisor.checks import WARNING, Weakness, format_weaknesses
from console.extras.synthesis.claim import Claim, Contradiction
from console.extras.synthesis.decision_record import Decision
from console.extras.synthesis.steps import SessionFiles, write_summary
from console.model.crash import Crash, CrashLog
from console.model.experiment import Run
from console.model.results.campaign import Budget, CampaignSpending, CampaignState, ItemState
from console.model.results.checklist import Checklist, ChecklistRow
from console.model.results.run_values import Gate
from console.reports import campaign_report
from console.reports.finding_archive import Evidence, build_summary
from console.reports.kpi import UnplannedOutage
from console.reports.markup import align_tables, format_plain_text
from console.reports.period_report import ReportPeriod, build_period_report
from console.reports.postmortem import PostmortemCase, build_postmortem
from console.reports.run_comparison import compare_runs, to_markdown
from console.reports.run_report import build_report
from console.storage.campaigns import StoredCampaign, StoredItem
from console.storage.runs import StoredRun
from console.ui.results.result_export import format_markdown
from console.util.markdown import build_table, render, render_page
from console.util.structs import replace
from tests.experiments.fake_world import FakeWorld, run_experiment
from tests.support.hostile_markdown import generate_text, list_code, list_structure

from .postmortems import HISTORY, INCIDENT_REPORT, TICKET

CASES = 4
KEY_FIELDS = {"phase", "rollback", "status", "gravity"}  # The reports branch on these.
STORED_RUN = StoredRun(
    id="r1", experiment="a", source="a", type="a", scope="a", max_targets=1, status="HYPOTHESIS_REJECTED",
    rollback="PARTIAL", why="a", project="a", mode="a", folder="a", began_wall=0.0, ended_wall=60.0,
    journal={"chaos-console": {"advice": ["a"], "intended": ["a"]}}, detection_s=1.0, recovery_s=2.0,
)  # fmt: skip
CAMPAIGN = StoredCampaign("a", "a", "a", "a", Budget(60.0), (), {}, "a", "a", "a", 0.0, 1.0, CampaignState.STOPPED, "a")
ITEM = StoredItem(0, 0, "a", {"a|<b>": "a"}, "a", {}, ItemState.SKIPPED, "a", "a", 0.0, 1.0, CampaignSpending())
OUTAGE = UnplannedOutage("a", "a", began=0.0, ended=1.0, ticket="a", fault="a", cause="a", notes=("a",))
ROW = ChecklistRow(name="a", figure="a", clients="a", extra_cells=(("a", "a"),))
CHECKLIST = Checklist(id="a", task=None, project="a", mode="a", began_wall=0.0, title="a", facts=(("a", "a"),))
DECISION = Decision("a", "a", "a", ["a"], "open", ["a"], ["a"], [], ["a"], ["a"])
CONTRADICTION = Contradiction("a", Claim("a", "a", "a"), Claim("a", "a", "a"), "a", "a", "a", "a")


def replace_texts(data, create_text: Callable[[], str]):
    """Copy nested data, replacing every non-empty string that is not a key or an enum member."""
    if type(data) is str:
        return create_text() if data else data
    if isinstance(data, msgspec.Struct):
        names = [name for name in data.__struct_fields__ if name not in KEY_FIELDS]
        return replace(data, **{name: replace_texts(getattr(data, name), create_text) for name in names})
    if type(data) is dict:
        return {key: replace_texts(value, create_text) for key, value in data.items()}
    if type(data) in (list, tuple):
        return type(data)(replace_texts(item, create_text) for item in data)
    return data


def write_escalation(folder: Path, contact: str, run: Run) -> str:
    _write_file(folder / "escalation.md", contact, run)
    return (folder / "escalation.md").read_text()


@pytest.fixture
async def run() -> Run:
    """A rejected run in which every optional text is set."""
    result = await run_experiment(FakeWorld(loss=0.9))
    crash = Crash("tikv1", 1.0, CrashLog("a", "a", excerpt=("a", "a")))
    return replace(
        result, crashes=(crash,), versions={"<b>|": "a"}, unexpected=("a",), advice=("a",), manual_steps=("a",),
        explained="a", outage="a", how="a", rerun_command="a", experiment=replace(result.experiment, on_call="a"),
    )  # fmt: skip


REPORTS = {
    "run": lambda fill, run, folder: build_report(replace(fill(run), rerun_command=fill("a").replace("\n", " "))),
    "finding": lambda fill, run, folder: build_summary(fill(run), fill("a"), fill(Evidence({}, {}, gaps=("a",)))),
    "brief": lambda fill, run, folder: build_brief(fill(run.experiment), KnownState(*fill(("a", ["a"], ["a"])))),
    "escalation": lambda fill, run, folder: write_escalation(folder, fill("a"), fill(run)),
    "postmortem": lambda fill, run, folder: build_postmortem(fill(PostmortemCase(TICKET, HISTORY, INCIDENT_REPORT))),
    "postmortem without a recording": lambda fill, run, folder: build_postmortem(
        fill(PostmortemCase(TICKET, [replace(HISTORY[1], text="a")], None, "a"))
    ),
    "period": lambda fill, run, folder: build_period_report([fill(STORED_RUN)], ReportPeriod(0, 9), [fill(OUTAGE)]),
    "comparison": lambda fill, run, folder: to_markdown(
        fill(compare_runs([STORED_RUN], [STORED_RUN])), with_details=True
    ),
    "campaign": lambda fill, run, folder: campaign_report.build_report(
        campaign_report.CampaignRecord(
            fill(CAMPAIGN), [fill(ITEM), replace(fill(ITEM), seq=1, run="r1")], {"r1": fill(STORED_RUN)}
        )
    ),
    "result": lambda fill, run, folder: format_markdown(fill(replace(CHECKLIST, rows=(ROW,))), "card.svg"),
    "review": lambda fill, run, folder: render(format_weaknesses([fill(Weakness(WARNING, "a", "a", "a"))], "")),
    "synthesis": lambda fill, run, folder: write_summary(
        SessionFiles(folder, "a"), fill(DECISION), [fill(CONTRADICTION)], [f"{'0' * 64}  {fill('a')}"]
    ).read_text(),
}


@pytest.mark.parametrize("name", REPORTS)
def test_hostile_text_does_not_change_the_structure(name: str, run: Run, tmp_path: Path) -> None:
    random = Random(1)
    ordinary = REPORTS[name](lambda data: replace_texts(data, lambda: f"a{random.random()}"), run, tmp_path)
    for _ in range(CASES):
        hostile = REPORTS[name](lambda data: replace_texts(data, lambda: generate_text(random)), run, tmp_path)
        assert list_structure(hostile) == list_structure(ordinary), hostile


@pytest.mark.parametrize(
    "app", ["./app <order.json >log 2>&1", "echo `date` | cut -d'\t' -f1 **", "[a](b) &lt; \\", "a\n```\nb", "a " * 400]
)
def test_repeat_command_can_be_pasted(app: str, run: Run) -> None:
    command = shlex.join(["chaos-console", "app", "test", "--app", app])
    assert list_code(build_report(replace(run, rerun_command=command)))[-1].removesuffix("\n") == command


def test_repeatability_gate_quotes_its_command(run: Run) -> None:
    command = "app --check 'a <in | b `c`'"
    gates = tuple(replace(gate, message=command) for gate in run.gates if gate.name == Gate.REPEATABILITY)
    assert command in list_code(build_report(replace(run, gates=gates)))


def test_a_brief_is_read_back_without_escapes(run: Run) -> None:
    experiment = replace(run.experiment, title="<b> a*b*c", hypothesis="# _id [a](b) stays")
    fields = PromptFields(build_brief(experiment, None))
    assert (fields.title, fields.consume_text("hypothesis")) == (experiment.title, experiment.hypothesis)


def test_plain_text_and_chat_tables_show_no_escapes() -> None:
    page = render_page(t"**{'<b>'}** `{'ls **'}`", build_table(["name"], [["<b> a*b|c"], ["```"]]))
    assert format_plain_text(page) == "<b> `ls **`\n\nname\n<b> a*b|c\n```\n"
    assert align_tables(page).endswith("```\nname\n<b> a*b|c\n'''\n```\n")
