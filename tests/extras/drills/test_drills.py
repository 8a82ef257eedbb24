"""Test the drills: a right answer passes, a wrong one fails, and the screen shows enough to solve each."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import cast
from unittest import mock

import pytest

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.diagnose.pipeline import DiagnosedIncident
from console.extras.advisor.checks import postmortem_text
from console.extras.drills import learning_path
from console.extras.drills.drill import LEVEL_NAMES, NO_FAULT, Drill, DrillFileError, load_drills, read_drill
from console.extras.drills.drill_attempt import DrillAttempt
from console.extras.drills.drill_score import (
    HINT_PRICE,
    DrillAnswer,
    DrillAnswerError,
    Score,
    TaskResult,
    Truth,
    evaluate_drill,
    parse_answer,
)
from console.extras.drills.hidden_events import HiddenEvents, RepairError, parse_repair
from console.extras.drills.learner_session import build_learner_session
from console.extras.drills.learning_path import (
    REPEAT_AFTER_S,
    choose_next_drill,
    list_finished_levels,
    list_learners,
    list_progress,
)
from console.extras.drills.post_mortem_review import SECTION_TEXTS, build_post_mortem, evaluate_sections
from console.extras.drills.scripted_operator import play_drill, try_drill
from console.extras.drills.task_watch import TaskWatch
from console.model.fault import InjectionState
from console.model.listed_rows import FoundIn
from console.model.session_api import UnavailableError
from console.session.live import Session
from console.sim.scenarios.scenario import load_scenarios
from console.storage.database import open_database
from console.storage.drill_attempts import Attempt, add_attempt, delete_attempts, list_attempts
from tests.support.builders import build_attempt
from tests.ui.fakes import build_view
from tests.ui.happenings import build_injection

SYMPTOM_DELAY_S = 40.0  # time until a slow disk, a cut between stores or a rolling restart shows
QUICK_DRILLS = (
    "silent-store",
    "smallest",
    "abort",
    "refuted",
    "postmortem",
    "runbook",
)  # one drill for each way of evaluating
NOW = 1e9


def test_each_drill_teaches_a_known_failure_mode_or_none() -> None:
    modes = {d.mode for d in load_drills().values() if d.mode}
    assert modes <= load_scenarios().keys()
    assert len(modes) > 10


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("unpause", "ACTION COMPONENT"),
        ("resume tikv1", "unknown repair 'resume'"),
        ("start tikv1 now", "ACTION COMPONENT"),
    ],
)
def test_invalid_repair_command_is_explained(text: str, problem: str) -> None:
    with pytest.raises(RepairError, match=problem):
        parse_repair(text)


def test_twenty_drills_are_sorted_into_four_levels() -> None:
    levels = [d.level for d in load_drills().values()]
    assert len(levels) == 20
    assert levels == sorted(levels), "the learning path follows their order"
    assert set(levels) == LEVEL_NAMES.keys(), "a level without a drill would count as finished"


@pytest.mark.thorough
@pytest.mark.parametrize("name", QUICK_DRILLS)
def test_a_scripted_operator_passes_and_a_wrong_one_does_not(name: str) -> None:
    """`chaos-console drill run all` tests all of them, with any seed."""
    result = try_drill(load_drills()[name], seed=2)
    assert result.fair, (result.right.lines, result.wrong.lines)


@pytest.mark.thorough
@pytest.mark.parametrize("name", [d.name for d in load_drills().values() if d.faults])
def test_drill_can_be_solved_from_the_observations(name: str) -> None:
    score = play_drill(
        load_drills()[name], seed=4, right=True, answer=_answer_as_explained, answer_delay_s=SYMPTOM_DELAY_S
    )
    assert score.passed, score.lines


def _answer_as_explained(session: Session, drill: Drill) -> str:
    """Answer with the console's own explanation; a client that only sends more load does not count as a fault."""
    confirmed = [each for each in session.diagnosed if each.incident.is_confirmed and not _is_load_increase(each)]
    if not confirmed:
        return NO_FAULT
    if "rolling restart" in confirmed[-1].diagnosis.narrative and all(
        each.diagnosis.severity == "info" for each in confirmed
    ):
        return "rolling-restart"
    best = max(confirmed, key=lambda each: (each.diagnosis.fault in drill.faults, each.diagnosis.confidence)).diagnosis
    return f"{best.fault} {best.component}"


def _is_load_increase(diagnosed: DiagnosedIncident) -> bool:
    return diagnosed.diagnosis.severity == "info" and diagnosed.diagnosis.component == "ycsb"


# -- scoring -----------------------------------------------------------------------------------------------------------


def test_score_weighs_kind_and_component_first() -> None:
    drill = load_drills()["dead-store"]
    truth = Truth(frozenset(("tikv1",)), began=100.0)
    complete = DrillAnswer("kill", "tikv1", since=98.0, evidence="exit code 137", action="start it again")
    assert evaluate_drill(drill, complete, truth).points == 100
    assert evaluate_drill(drill, DrillAnswer("kill", "tikv1"), truth).points == 80
    assert evaluate_drill(drill, DrillAnswer("kill", "tikv1", hints=2), truth).points == 80 - 2 * HINT_PRICE
    assert evaluate_drill(drill, DrillAnswer("kill", "tikv1", elapsed_s=300.0), truth).points < 80
    assert not evaluate_drill(
        drill, DrillAnswer("kill", "tikv2", since=98.0, evidence="137", action="start"), truth
    ).passed
    assert not evaluate_drill(
        drill, DrillAnswer("pause", "tikv1", since=98.0, evidence="137", action="start"), truth
    ).passed


def test_correct_answer_with_a_harmful_repair_fails() -> None:
    drill = load_drills()["put-back"]
    truth = Truth(frozenset(("tikv1",)), began=100.0)
    answer = DrillAnswer("pause", "tikv1", since=99.0, evidence="paused", action="unpause")
    assert evaluate_drill(drill, answer, truth, TaskResult(1.0, "well")).points == 100
    assert not evaluate_drill(drill, answer, truth, TaskResult(0.0, "not done")).passed


def test_abort_drill_penalizes_early_abort() -> None:
    task = load_drills()["abort"].task
    assert task is not None
    active_view, reverted_view = (
        build_view(injections=(build_injection(s),)) for s in (InjectionState.VERIFIED, InjectionState.REVERTED)
    )
    shares = []
    for view_when_due in (active_view, reverted_view):
        watch = TaskWatch(task, build_view())
        watch.start(view_when_due)
        watch.check_view(view_when_due)
        watch.check_view(reverted_view)
        shares.append(watch.result.share if watch.result else None)
    assert shares[0] == 1.0
    assert shares[1] is not None
    assert shares[1] < 0.5


def test_answer_is_parsed_or_rejected_with_hint() -> None:
    answer = parse_answer("pause tikv1; since 0:42; evidence silent, but accepts; action docker unpause", 60.0)
    assert answer == DrillAnswer("pause", "tikv1", since=42.0, evidence="silent, but accepts", action="docker unpause")
    assert parse_answer("none", 60.0) == DrillAnswer("none")
    assert parse_answer("kill pd0; since 30 s", 60.0).since == 30.0
    for text, problem in (
        ("pauze tikv1", "did you mean pause"),
        ("kill x; since soon", "expected a timeline position"),
        ("kill x; because y", "since, evidence or action"),
        ("", "KIND"),
    ):
        with pytest.raises(DrillAnswerError, match=problem):
            parse_answer(text, 60.0)


def test_planted_postmortem_flaws_match_review_findings() -> None:
    for seed in range(8):
        postmortem = build_post_mortem(seed)
        found = {w.where for w in postmortem_text.find_weaknesses(postmortem.text) if w.gravity != "note"}
        assert found == postmortem.flawed_sections
        assert evaluate_sections(postmortem, " ".join(postmortem.flawed_sections)) == TaskResult(
            1.0, "all mistakes found"
        )
        other = evaluate_sections(postmortem, " ".join(SECTION_TEXTS.keys() - postmortem.flawed_sections))
        assert isinstance(other, TaskResult)
        assert other.share == 0
    with pytest.raises(DrillAnswerError, match="weather is not a section"):
        evaluate_sections(build_post_mortem(1), "weather")


# -- stored attempts -------------------------------------------------------------------------------------------------


def _build_passed_attempts(who: str = "ann", at: float = NOW) -> list[Attempt]:
    return [
        build_attempt(who, drill=d.name, level=d.level, points=90, at_wall=at + n)
        for n, d in enumerate(load_drills().values())
    ]


def test_next_drill_advances_and_repeats_after_days() -> None:
    names = list(load_drills())
    passed = _build_passed_attempts()
    assert choose_next_drill([], load_drills(), NOW) == names[0]
    assert choose_next_drill(passed[:1], load_drills(), NOW) == names[1]
    assert choose_next_drill(passed, load_drills(), NOW) == ""
    assert choose_next_drill(passed, load_drills(), NOW + REPEAT_AFTER_S + 60) == names[0]
    assert [s.due for s in list_progress(passed[:1], load_drills(), NOW + REPEAT_AFTER_S + 60)][:2] == [True, False]


def test_team_summary_shows_levels_and_retention() -> None:
    again = [build_attempt("ann", seed=9, points=p, at_wall=NOW + 2 * REPEAT_AFTER_S) for p in (20, 95)]
    ann, bob = list_learners(
        [*_build_passed_attempts(), *again, build_attempt("bob", points=30, seconds=9.0, at_wall=NOW)], load_drills()
    )
    # `kept` is the pass rate of repeated drills: Ann passed one of two.
    assert (ann.who, ann.passed, ann.levels, ann.kept) == ("ann", 20, (1, 2, 3, 4), 0.5)
    assert (bob.passed, bob.levels, bob.kept) == (0, (), None)


async def test_attempts_are_stored_by_person(tmp_path: Path) -> None:
    async with open_database(tmp_path) as db:
        for who, points in (("ann", 90), ("bob", 20), ("ann", 40)):
            await add_attempt(db, build_attempt(who, seed=7, points=points, hints=1, seconds=20.5, answer="kill tikv1"))
        assert [a.points for a in await list_attempts(db, "ann")] == [90, 40]
        assert await delete_attempts(db, "ann", "dead-store") == 2
        assert [a.who for a in await list_attempts(db)] == ["bob"]


async def test_certificate_is_sealed_and_tampering_is_detected(tmp_path: Path) -> None:
    assert list_finished_levels(_build_passed_attempts()[:-1], load_drills()) == (1, 2, 3)
    page = learning_path.build_page("Ann <b>", 1, _build_passed_attempts(), load_drills(), NOW)
    assert "Find the dead store | 90" in page
    assert "<b>" not in page
    async with open_database(tmp_path) as db:
        written = await learning_path.write_certificate(db, tmp_path, "Ann <b>", page, 1)
        assert await learning_path.find_changes(db, written) == []
        written.write_text(page.replace("90", "100"))
        assert any("changed since it was sealed" in w for w in await learning_path.find_changes(db, written))


def test_invalid_drill_file_is_a_one_line_error(tmp_path: Path) -> None:
    bad = tmp_path / "01-x.toml"
    bad.write_text('title = "x"\n')
    with pytest.raises(DrillFileError, match=r"01-x\.toml"):
        read_drill(bad)


async def test_tickets_are_hidden_during_a_drill() -> None:
    """The incident's ticket names the fault, and a search would find the ticket."""
    session = cast(Session, mock.Mock(lookups=mock.Mock(tickets="tickets", search="search")))
    before, after = (
        build_learner_session(session, cast(DrillAttempt, SimpleNamespace(hidden=h))) for h in (True, False)
    )
    with pytest.raises(UnavailableError, match="tickets are hidden until you answer the drill"):
        await before.lookups.tickets.list_tickets()
    found = await before.lookups.search.find("pause")
    assert {f.where for f in found} <= {FoundIn.FAULT, FoundIn.SCENARIO}
    assert [str(after.lookups.tickets), str(after.lookups.search)] == ["tickets", "search"]


@pytest.mark.thorough
def test_an_answer_during_an_update_is_scored_once() -> None:
    async def run_drill() -> list[Score]:
        async with open_virtual_session(seed=1) as session:
            scores = list[Score]()
            events = HiddenEvents(load_drills()["dead-store"], 1, lambda work: work(get_world_lab(session).world))

            async def answer_meanwhile(work: Callable[..., object], *arguments: object) -> None:
                work(*arguments)
                if attempt.began is not None:
                    attempt.answer("kill tikv1")

            attempt = DrillAttempt(session, events, lambda score, _: scores.append(score), answer_meanwhile)
            await attempt.run()
            return scores

    assert len(run_in_virtual_time(run_drill())) == 1
