"""Test the advisor's modes without a model.

A mode is a TOML file that lists the sections of an answer and the facts for each. The default mode is "answer".
`ask_advisor` takes a cluster view (None if not connected), a question and a mode.
"""

import time
from pathlib import Path

import pytest

from console.experiments import library
from console.extras.advisor.advisor import Advisor, Conversations
from console.extras.advisor.design_facts import load_change_kinds
from console.extras.advisor.fact import FactSources
from console.extras.advisor.manual_pages import read_whole_sections
from console.extras.advisor.prompts import ModeError, find_flaws, load_modes, read_mode
from console.extras.advisor.topics import SECTION_TOPICS
from console.model.incidents.diagnosis import RULES_AUTHOR, DiagnosisStatus
from console.session.history.run_reports import Reports
from console.session.history.text_search import TextSearch
from console.session.history.tickets import Tickets
from console.settings import Settings
from console.storage import Database, watch_log
from console.storage.database import open_database

from .grounds import ask_advisor, build_diagnosed_view, build_fact_sources, wait_for_answer

DIAGNOSED_VIEW = build_diagnosed_view()
COMPOSE_FILE = """
services:
  pd0:
    image: pingcap/pd
    ports: ["2379:2379", "127.0.0.1:9090:9090"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock"]
    environment: {ADMIN_PASSWORD: hunter2, OTHER_PASSWORD: "${OTHER:?}"}
    labels: {chaos-console.allow: "true", chaos-console.environment: production}
"""
CODE_DIFF = """diff --git a/app/run.py b/app/run.py
--- a/app/run.py
+++ b/app/run.py
@@ -10,2 +10,5 @@ def go():
 kept = 1
+subprocess.run(text, shell=True)
+requests.get(url, verify=False)
+call(token=token)
+password = "hunter2-is-long"
"""
POSTMORTEM_FILE = """# Post-mortem of a Monday
## Impact
Some users were unhappy.
## Timeline
- 10:02 the store was restarted
- 10:01 alert, throughput at zero
- 10:09 over
## Cause
Human error.
## Actions
- be more careful
"""


def test_all_twenty_one_modes_are_complete() -> None:
    assert len(load_modes()) == 20 + 1  # 20 modes and the default
    for mode in load_modes().values():
        assert {name for part in mode.section for name in part.facts} <= SECTION_TOPICS.keys(), mode.name
        assert mode.name == "answer" or any(part.facts for part in mode.section), mode.name


@pytest.mark.parametrize("name", [mode.name for mode in load_modes().values() if mode.takes != "file"])
async def test_rules_answer_in_every_mode(name: str) -> None:
    answer = await ask_advisor(DIAGNOSED_VIEW, "why was tikv1 killed?", name)
    assert answer.status is DiagnosisStatus.DONE
    assert answer.sources
    assert "{" not in answer.text  # no unfilled placeholder


@pytest.mark.parametrize(
    ("mode", "file", "findings"),
    [
        (
            "security",
            COMPOSE_FILE,
            ["port 2379 (PD)", "Docker socket", "ADMIN_PASSWORD is stored in plaintext", "labeled production"],
        ),
        (
            "review",
            CODE_DIFF,
            ["run.py:11", "shell injection", "run.py:12", "certificate", "run.py:14", "a secret", "without test"],
        ),
        ("postmortem", POSTMORTEM_FILE, ["not quantified", "entry 2 is earlier", "Human error", "cannot be verified"]),
        ("review", "title: x\nmethod: []\n", ["critical"]),
        (
            "review",
            '[safety]\nlimit = 5\n[diagnose]\nbase_url = "http://model.lan"\n',
            ["5 targets", "sent unencrypted"],
        ),
        (
            "logs",
            "2025/11/20 12:00:01 [ERROR] raft 17 lost\n" * 3 + "[INFO] x\n",
            ["3 ERROR", "3 times, first in line 1"],
        ),
    ],
    ids=["Compose file", "code diff", "postmortem", "invalid experiment file", "console config", "log"],
)
async def test_file_weaknesses_are_found_without_a_model(mode: str, file: str, findings: list[str]) -> None:
    text = (await ask_advisor(None, "", mode, file=file)).text
    for expected in findings:
        assert expected in text, expected

    # Harmless lines are not reported, and no secret is quoted.
    assert "OTHER_PASSWORD" not in text
    assert "run.py:13" not in text  # call(token=token)
    assert "hunter2" not in text


async def test_clean_file_is_reported_without_weaknesses() -> None:
    path = library.find_experiment("load-ramp")
    answer = await ask_advisor(None, str(path), "review")
    assert "No issues found" in answer.text


async def test_missing_file_is_a_one_line_error(tmp_path: Path) -> None:
    for question, expected in (
        ("", "requires a file"),
        ("/nowhere.diff", "No such file"),
        (str(tmp_path), "not a regular file"),
    ):
        answer = await ask_advisor(None, question, "review")
        assert answer.status is DiagnosisStatus.FAILED
        assert expected in answer.error


async def test_disk_growth_is_extrapolated_linearly(tmp_path: Path) -> None:
    """The disk holds 100 GB, of which 50 GB are free, and fills by 1 GB a day: full in 50 days."""
    async with open_database(tmp_path) as db:
        now = time.time()
        for hours_ago in range(48, 0, -1):
            free_bytes = 50e9 + 1e9 * hours_ago / 24
            await watch_log.record_sizes(db, "lab", now - hours_ago * 3600, {"tikv0": (100e9, free_bytes)})
        answer = await wait_for_answer(_build_advisor(db).ask("", "capacity"))
    assert "full in 50 days" in answer.text


def _build_advisor(db: Database) -> Advisor:
    sources = FactSources(lambda: DIAGNOSED_VIEW, Tickets(db), Reports(db), TextSearch(db), db=db, lab="lab")
    return Advisor(sources, Settings(), Conversations(db, "lab"))


def test_answer_is_checked_against_its_sections() -> None:
    mode = load_modes()["hypothesis"]  # It allows 250 words, and its first section is "Hypothesis".
    complete_answer = "\n".join(f"## {part.name}\nsomething" for part in mode.section)
    assert find_flaws(mode, complete_answer) == []
    # An empty section counts as missing.
    assert find_flaws(mode, complete_answer.replace("something", "", 1)) == ["no section 'Hypothesis'"]
    assert "the limit is 250" in find_flaws(mode, complete_answer + " word" * 2000)[0]


def test_invalid_mode_file_is_named(tmp_path: Path) -> None:
    bad = tmp_path / "x.toml"
    bad.write_text('title = "x"\n')
    with pytest.raises(ModeError, match=r"x\.toml"):
        read_mode(bad)


async def test_remote_user_gets_no_file_read_and_no_paid_model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ANTHROPIC_API_KEY", "nobody-asks-for-it")
    secret = tmp_path / "compose.yaml"
    secret.write_text(COMPOSE_FILE)
    remote = Advisor(build_fact_sources(DIAGNOSED_VIEW), Settings(), Conversations(None, ""), remote=True)
    answer = await wait_for_answer(remote.ask(f"{secret} is it safe?", "security"))

    assert answer.status is DiagnosisStatus.DONE
    assert "ADMIN_PASSWORD" not in answer.text
    assert answer.author == RULES_AUTHOR

    refused = await wait_for_answer(remote.ask(str(secret), "review"))
    assert refused.error == "review reads a local file and only works on the console host"


@pytest.mark.parametrize(
    ("question", "expected"),
    [
        ("support postgres instead of sqlite", "`storage` uses "),
        ("add a new fault kind", "**Add a fault type**"),
        ("add a fault that fills the inode table", "**Add a fault type**"),
        ("support Podman on a Mac", "**Add a platform**"),
        ("how is the system structured", "Each package imports only"),
        ("forward every event to Splunk", "Without code: Add an `[[alerts]]` route"),
        ("can this run on Nomad", "**Add a platform**"),
        ("should we go from three stores to five", "require a quorum"),
        ("add a symptom", "**Add a symptom**"),
        ("add a scenario", "**Add a simulator scenario**"),
        ("add a scenario to cluster test", "**Add a cluster scenario**"),
        ("add a mode to the advisor", "**Add an advisor mode"),
        ("bake bread", "No package matches"),
    ],
)
async def test_architecture_question_is_answered_without_model(question: str, expected: str) -> None:
    """The questions are about changing the console or cluster. Bold texts are headings of its extension guide."""
    answer = await ask_advisor(None, question, "architecture")
    assert expected in answer.text


def test_each_kind_of_change_in_the_manual_has_examples() -> None:
    _page_title, *headings = read_whole_sections("docs/internals/extending.md")
    _, kinds_with_examples = load_change_kinds()
    not_extensions = {"cluster", "present"}  # questions about the cluster's design and the console's current design
    assert set(headings) == kinds_with_examples.keys() - not_extensions


async def test_an_empty_change_is_not_reviewed() -> None:
    """`gh pr diff` writes nothing into the pipe if it fails."""
    answer = await ask_advisor(None, "", "review", file="\n")
    assert "nothing was checked" in answer.text


async def test_pull_request_number_suggests_gh_command() -> None:
    answer = await ask_advisor(None, "#7", "review")
    assert "gh pr diff 7 | " in answer.error
