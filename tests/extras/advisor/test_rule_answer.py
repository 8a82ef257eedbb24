"""Test rule-based answers from the current view, the fault catalog and the manual, and the sources they cite.

A view is a snapshot of the console's state. `fakes.build_view()` has three healthy stores, tikv0 to tikv2, and None
means that no cluster is connected. In an answer, manual excerpts start with "### ".
"""

import time
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from console.extras.advisor.advisor import Advisor, Conversations, is_cluster_needed
from console.extras.advisor.capacity_facts import compare_with_peak
from console.extras.advisor.fact import AdviceRequest
from console.extras.advisor.grounding import PROPOSABLE_COMMANDS
from console.extras.advisor.service import build_offline_advisor
from console.extras.advisor.wording import parse_question
from console.model.fault import InjectionState
from console.model.fault_types import FAULTS
from console.model.health.cluster_level import Level
from console.model.incidents.diagnosis import DiagnosisStatus
from console.model.incidents.ticket import Ticket
from console.model.session.listed_rows import FoundIn, ReportEntry, SearchResult
from console.model.view import View
from console.session.history.text_search import TextSearch
from console.settings import Settings
from console.storage.database import open_database
from console.ui.commands import Problem, parse_command
from console.ui.keys import list_command_keys
from console.util.structs import replace
from tests.ui import fakes, screen_data

from .grounds import ask_advisor, build_advisor, build_diagnosed_view, build_fact_sources, wait_for_answer

DIAGNOSED_VIEW = build_diagnosed_view()  # The console killed tikv1, and the rules diagnosed it.


@pytest.mark.parametrize(
    ("view", "question", "message", "source"),
    [
        (DIAGNOSED_VIEW, "what is wrong?", "kill of tikv1", "rule-based"),
        (DIAGNOSED_VIEW, "is the cluster healthy?", "kill of tikv1", "rule-based"),
        (fakes.build_view(), "is the cluster healthy?", "3 of 3 stores healthy", "live state: health"),
        (fakes.build_view(), "who leads pd?", "is the PD leader", "live state: PD"),
        (fakes.build_view(), "how is tikv2 doing", "tikv2", "live state: tikv2"),
        (fakes.build_view(), "what is the throughput", "ops/s", "live state: clients"),
        (DIAGNOSED_VIEW, "what did I inject?", "kill on tikv1", "live state: injections"),
        (None, "where is the guard implemented?", "console/faults/safety/guard.py", "console/faults/safety/guard.py"),
        (None, "what is wrong?", "Not connected to a cluster", "live state"),
    ],
)
async def test_a_question_is_answered_with_its_source(
    view: View | None, question: str, message: str, source: str
) -> None:
    answer = await ask_advisor(view, question)
    assert message in answer.text.replace("**", "")
    assert any(source in s for s in answer.sources)
    assert "with ANTHROPIC_API_KEY a model" in answer.note


@pytest.mark.parametrize("question", ["asdf", "???"])
async def test_unrecognized_question_is_not_answered(question: str) -> None:
    for view in (None, fakes.build_view()):
        answer = await ask_advisor(view, question)
        assert answer.text.startswith("I don't know")
        assert not answer.sources


@pytest.mark.parametrize(
    ("state", "message", "verbs"),
    [
        ({"disarmed": "kill switch (by ann)"}, "disarmed, so injection is blocked: kill switch (by ann)", ["arm"]),
        ({"read_only": True, "read_only_reason": "It was started so."}, "read-only", []),
        ({"journal": "disk full"}, "the journal is not writable: disk full", []),
        ({}, "Still active: kill on tikv1. The limit is 1 target", ["revert"]),
        ({"injections": ()}, "Nothing blocks injections now", []),
        ({"injections": (), "level": Level.BLIND}, "cannot observe the cluster", []),
        ({"injections": (), "blind": True}, "Nothing blocks", []),
    ],
    ids=["disarmed", "read-only", "journal", "target limit", "no active fault", "unobservable", "--blind option"],
)
async def test_disabled_key_is_explained_from_the_state(state: dict[str, Any], message: str, verbs: list[str]) -> None:
    """`f` is the key that injects a fault."""
    answer = await ask_advisor(replace(DIAGNOSED_VIEW, **state), "why does f do nothing?")
    assert message in answer.text

    proposed_verbs = [proposed.line.split()[0] for proposed in answer.proposals]
    assert proposed_verbs == verbs


@pytest.mark.parametrize(
    ("state", "remaining_s", "expected"),
    [
        (InjectionState.VERIFIED, 90, "expires in 90s"),
        (InjectionState.VERIFIED, -1, "is being reverted"),
        (InjectionState.FAILED, 90, "failed to revert"),
    ],
)
async def test_unreverted_injection_is_not_described_as_ending(
    state: InjectionState, remaining_s: int, expected: str
) -> None:
    (injection,) = DIAGNOSED_VIEW.active
    changed = replace(injection, state=state, expires_wall=DIAGNOSED_VIEW.wall + remaining_s)
    answer = await ask_advisor(replace(DIAGNOSED_VIEW, injections=(changed,)), "what did I inject?")
    assert expected in answer.text


async def test_a_key_that_works_elsewhere_is_explained() -> None:
    """`m` marks a run for comparison, and is bound only on the Results screen."""
    answer = await ask_advisor(replace(DIAGNOSED_VIEW, injections=()), "I press m and nothing happens")
    assert "`m` works only here" in answer.text
    assert "Results" in answer.text


@pytest.mark.parametrize("question", ["what is wrong?", "what do I do now?"])
async def test_own_fault_gets_a_revert_and_not_a_repair(question: str) -> None:
    answer = await ask_advisor(DIAGNOSED_VIEW, question)
    assert "This console injected it: `ctrl+r` reverts it" in answer.text
    assert "docker start" not in answer.text


@pytest.mark.parametrize(
    "question", ["what is wrong?", "how do I try a slow disk on tikv2?", "what did I inject?", "who leads pd?"]
)
async def test_every_proposed_command_parses(question: str) -> None:
    answer = await ask_advisor(DIAGNOSED_VIEW, question)
    assert answer.proposals, question
    for proposal in answer.proposals:
        assert not isinstance(parse_command(proposal.line, DIAGNOSED_VIEW), Problem), proposal


def test_proposable_commands_exist_in_the_console() -> None:
    assert set(PROPOSABLE_COMMANDS) <= {key.verb for key in list_command_keys()}


@pytest.mark.parametrize(
    ("question", "mode", "expected"), [("", "", "a question is required"), ("x", "anser", "did you mean answer?")]
)
async def test_bad_input_is_a_one_line_error(question: str, mode: str, expected: str) -> None:
    answer = await ask_advisor(None, question, mode)
    assert answer.status is DiagnosisStatus.FAILED
    assert expected in answer.error


async def test_question_without_subject_is_a_follow_up() -> None:
    advisor = build_advisor(DIAGNOSED_VIEW)
    await wait_for_answer(advisor.ask("how is tikv2?"))
    follow_up = await wait_for_answer(advisor.ask("and why?"))
    assert "tikv2" in follow_up.text


@pytest.mark.parametrize(
    "question", ["what is wrong?", "what do I do now?", "what should we try next?", "why can I not inject?", "undo it"]
)
async def test_drill_does_not_reveal_the_fault_type(question: str) -> None:
    answer = await ask_advisor(DIAGNOSED_VIEW, question, exam=True)  # A drill is running.
    before_manual, _, _ = answer.text.partition("### ")
    assert "kill" not in before_manual


@pytest.mark.parametrize("question", ["what was injected?", "why can I not inject?", "what happened today?"])
async def test_game_does_not_reveal_the_target(question: str) -> None:
    answer = await ask_advisor(DIAGNOSED_VIEW, question, secret=True)  # The injected fault is hidden from players.
    assert "tikv1" not in answer.text


async def test_a_matching_note_comes_before_the_manual() -> None:
    class Notes(TextSearch):
        async def find(self, question: str) -> tuple[SearchResult, ...]:
            kinds = (FoundIn.HISTORY, FoundIn.AUDIT) if question == "zebra crossing" else ()
            return tuple(SearchResult(kind, "T4", "a note", "the zebra crossing") for kind in kinds)

    sources = replace(build_fact_sources(None), search=Notes())
    answer = await wait_for_answer(Advisor(sources, Settings(), Conversations(None, "")).ask("the zebra crossing?"))
    assert (answer.text.splitlines()[0], answer.sources[0]) == ("a note: the zebra crossing", "history T4")


@pytest.mark.parametrize(
    "question", ["what is wrong?", "which stores are there?", "which version runs?", "who leads pd?"]
)
async def test_hostile_names_stay_text(question: str) -> None:
    """Component names from the cluster are quoted and never produce a proposed command."""
    answer = await ask_advisor(fakes.STATES["hostile"], question)  # Its names contain escape sequences.
    assert "\x1b" not in answer.text
    for proposal in answer.proposals:
        assert not isinstance(parse_command(proposal.line, fakes.STATES["hostile"]), Problem)


async def test_short_question_with_subject_is_not_a_follow_up() -> None:
    advisor = build_advisor(DIAGNOSED_VIEW)
    question = "why are my queries so slow"
    await wait_for_answer(advisor.ask("which machine is the busiest"))

    in_conversation = await wait_for_answer(advisor.ask(question))
    standalone = await ask_advisor(DIAGNOSED_VIEW, question)

    assert in_conversation.text == standalone.text


def test_cluster_is_needed_only_for_state_dependent_questions() -> None:
    assert is_cluster_needed("why does f do nothing?", "")
    assert is_cluster_needed("locality", "tension")  # This mode backs design trade-offs with live measurements.
    assert not is_cluster_needed("what is a region?", "")


async def test_component_history_is_available_without_cluster(tmp_path) -> None:
    async with open_database(tmp_path) as db:
        advisor = build_offline_advisor(db, Settings(), "")
        text = (await wait_for_answer(advisor.ask("has tikv1 failed before"))).text
        notice, answer, *_ = text.split("\n\n")

        assert notice == 'The closest known question is "has tikv1 crashed before":'
        assert answer == "There is no ticket about tikv1."


async def test_a_key_that_injects_nothing_is_not_blamed_on_the_kill_switch() -> None:
    answer = await ask_advisor(replace(DIAGNOSED_VIEW, disarmed="kill switch"), "I press d and nothing happens")
    assert "`d` works only here" in answer.text
    assert "disarmed" not in answer.text


async def test_past_detection_time_comes_from_ticket(monkeypatch: pytest.MonkeyPatch) -> None:
    async def list_tickets(_: object) -> tuple[Ticket, ...]:
        return (replace(screen_data.build_ticket(4), evidence=("+11.2s pd: no heartbeat",)),)

    monkeypatch.setattr("console.session.history.tickets.Tickets.list_tickets", list_tickets)
    answer = await ask_advisor(fakes.build_view(), "how fast was it detected?")
    assert "T4" in answer.text
    assert "+11.2s pd: no heartbeat" in answer.text


async def test_the_present_throughput_is_given_if_no_peak_is_known() -> None:
    answer = await ask_advisor(fakes.build_view(), "", "capacity")
    assert "ops/s. No peak" in answer.text


@pytest.mark.parametrize(("peaks", "expected"), [([0], "No peak"), ([5000, 0.0], "Peak throughput is 5,000 ops/s")])
async def test_a_peak_of_zero_is_ignored(peaks: list[float], expected: str, tmp_path, monkeypatch) -> None:
    # The load step without a percentage is the one that measures the peak.
    stored_runs = [SimpleNamespace(id="r1", facts={"loads": [{"percent": None, "reached": peak}]}) for peak in peaks]
    monkeypatch.setattr("console.storage.runs.list_run_summaries", AsyncMock(return_value=stored_runs))
    view = fakes.build_view()
    async with open_database(tmp_path) as db:
        request = AdviceRequest(parse_question("", view), replace(build_fact_sources(view), db=db), view)
        (fact,) = await compare_with_peak(request)

    assert expected in fact.text


async def test_a_fault_for_the_pd_leader_is_not_proposed_for_a_random_target() -> None:
    answer = await ask_advisor(fakes.build_view(), "how do I pause the PD leader")
    # 60s is the default duration.
    assert "inject pause pd-leader 60" in [proposal.line for proposal in answer.proposals]


async def test_undetectable_fault_gets_no_unrelated_repair_advice() -> None:
    answer = await ask_advisor(None, "clock-skew", "blast-radius")
    assert "**clock-skew**" in answer.text
    assert "Restore connectivity" not in answer.text


@pytest.mark.longest
async def test_every_fault_type_is_found_by_name() -> None:
    for kind in FAULTS:
        answer = await ask_advisor(None, f"how do I inject {kind}")
        assert f"docs/reference/faults.md: {kind}" in answer.sources


async def test_demos_are_counted_apart_from_experiments(monkeypatch: pytest.MonkeyPatch) -> None:
    entries = tuple(
        ReportEntry(name, name, "", rollback="", why="", mode="LIVE", began_wall=time.time(), took_s=1.0)
        for name in ("N-1", "Demo: a", "Demo: b")
    )
    monkeypatch.setattr("console.session.history.run_reports.Reports.list_runs", AsyncMock(return_value=entries))
    monkeypatch.setattr("console.session.history.tickets.Tickets.list_tickets", AsyncMock(return_value=()))
    answer = await ask_advisor(None, "what happened since yesterday")

    assert "1 experiment, 2 demos." in answer.text


@pytest.mark.parametrize("question", ["which experiments failed", "did my last experiment pass"])
async def test_a_demo_does_not_hide_a_failed_experiment(question: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Runs are listed newest first, so N-1 is both the last experiment and the only failed one."""
    results = {"Demo: a": "HYPOTHESIS_CONFIRMED", "N-1": "HYPOTHESIS_REJECTED", "N-2": "HYPOTHESIS_CONFIRMED"}
    entries = tuple(
        ReportEntry("r1", name, status, rollback="", why="", mode="LIVE", began_wall=0.0, took_s=1.0)
        for name, status in results.items()
    )
    monkeypatch.setattr("console.session.history.run_reports.Reports.list_runs", AsyncMock(return_value=entries))
    answer = await ask_advisor(None, question)

    assert "HYPOTHESIS_REJECTED" in answer.text
    assert "HYPOTHESIS_CONFIRMED" not in answer.text


@pytest.mark.parametrize(
    ("view", "question", "message"),
    [
        (fakes.build_view(), "can I take tikv2 down for maintenance?", "tikv2 can be taken down now"),
        (DIAGNOSED_VIEW, "would it be safe to restart tikv2 now", "Do not take tikv2 down now"),  # tikv1 is down.
        (fakes.build_view(), "how much disk space is left on tikv7", "This cluster has no tikv7."),
        (fakes.build_view(), "what is the p99 latency right now", "store-side p99"),
        (DIAGNOSED_VIEW, "is it the disk or the network?", "Neither."),  # It is a kill.
        (fakes.build_view(), "is it the disk or the network?", "The cluster is GREEN"),
        (DIAGNOSED_VIEW, "how many regions are under-replicated", "are missing a replica on tikv1"),
        (DIAGNOSED_VIEW, "are we losing any data", "are missing a replica on tikv1"),
        (DIAGNOSED_VIEW, "is this us or a real outage?", "This console injected"),
    ],
)
async def test_specific_question_gets_direct_answer(view: View | None, question: str, message: str) -> None:
    answer = await ask_advisor(view, question)
    assert message in answer.text


async def test_proposal_uses_requested_fault_type_and_duration() -> None:
    answer = await ask_advisor(fakes.build_view(), "how do I simulate a partition for 30 seconds")
    assert "inject partition random 30" in [proposal.line for proposal in answer.proposals]


async def test_live_answer_precedes_manual_sections() -> None:
    answer = await ask_advisor(DIAGNOSED_VIEW, "Which store has the most leaders right now")
    before_manual, _, _ = answer.text.partition("### ")
    assert "tikv0" in before_manual
