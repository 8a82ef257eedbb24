"""Test the drills: a right answer passes, a wrong one fails, and the screen shows enough to solve each.

A drill is a training exercise on a simulated cluster. The learner identifies a hidden fault, performs a task, or both.
"""

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import cast
from unittest import mock

import pytest

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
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
from console.extras.drills.learner_session import LearnerSession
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
from console.model.session.listed_rows import FoundIn
from console.model.session.session_api import UnavailableError
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.session.live import Session
from console.sim.scenarios.scenario import load_scenarios
from console.storage.database import open_database
from console.storage.drill_attempts import Attempt, add_attempt, delete_attempts, list_attempts
from tests.support.builders import build_attempt
from tests.ui.fakes import build_view
from tests.ui.kill_samples import build_injection

SYMPTOM_DELAY_S = 40.0  # time until a slow disk, a cut between stores or a rolling restart shows
QUICK_DRILLS = ("silent-store", "smallest", "abort", "refuted", "postmortem", "runbook")  # one per scoring method
NOW = 1e9


def test_each_drill_teaches_a_known_failure_mode_or_none() -> None:
    modes = {drill.mode for drill in load_drills().values() if drill.mode}
    assert modes <= load_scenarios().keys()
    assert len(modes) > 10


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("unpause", "ACTION COMPONENT"),
        ("resume tikv1", "unknown repair 'resume'"),  # The action is called "unpause".
        ("start tikv1 now", "ACTION COMPONENT"),
    ],
)
def test_invalid_repair_command_is_explained(text: str, problem: str) -> None:
    with pytest.raises(RepairError, match=problem):
        parse_repair(text)


def test_twenty_drills_are_sorted_into_four_levels() -> None:
    levels = [drill.level for drill in load_drills().values()]
    assert len(levels) == 20
    assert levels == sorted(levels), "the learning path follows their order"
    assert set(levels) == LEVEL_NAMES.keys(), "a level without a drill would count as finished"


@pytest.mark.longest
@pytest.mark.parametrize("name", QUICK_DRILLS)
def test_a_scripted_operator_passes_and_a_wrong_one_does_not(name: str) -> None:
    """`chaos-console drill run all` tests all of them, with any seed."""
    result = try_drill(load_drills()[name], seed=2)
    assert result.right.passed, result.right.lines
    assert not result.wrong.passed, result.wrong.lines


@pytest.mark.longest
@pytest.mark.parametrize("name", [drill.name for drill in load_drills().values() if drill.faults])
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
    # A rolling restart appears as harmless incidents, and has no single component.
    if "rolling restart" in confirmed[-1].diagnosis.narrative and all(
        each.diagnosis.severity == "info" for each in confirmed
    ):
        return "rolling-restart"
    best = max(confirmed, key=lambda each: (each.diagnosis.fault in drill.faults, each.diagnosis.confidence)).diagnosis
    return f"{best.fault} {best.component}"


def _is_load_increase(diagnosed: DiagnosedIncident) -> bool:
    return diagnosed.diagnosis.severity == "info" and diagnosed.diagnosis.component == "ycsb"


# -- scoring -----------------------------------------------------------------------------------------------------------


def score_dead_store(answer: DrillAnswer) -> Score:
    """Score an answer to a drill in which tikv1 was killed at 100s.

    Fault type, component and speed earn 80 points. Onset (within 5s), evidence and action earn the other 20.
    """
    return evaluate_drill(load_drills()["dead-store"], answer, Truth(frozenset(("tikv1",)), began=100.0))


def test_complete_answer_gets_all_points() -> None:
    answer = DrillAnswer("kill", "tikv1", since=98.0, evidence="exit code 137", action="start it again")
    assert score_dead_store(answer).points == 100


def test_fault_type_and_component_alone_get_80_points() -> None:
    assert score_dead_store(DrillAnswer("kill", "tikv1")).points == 80


def test_hints_and_slow_answers_cost_points() -> None:
    assert score_dead_store(DrillAnswer("kill", "tikv1", hints=2)).points == 80 - 2 * HINT_PRICE
    assert score_dead_store(DrillAnswer("kill", "tikv1", elapsed_s=300.0)).points < 80


@pytest.mark.parametrize(("fault", "component"), [("kill", "tikv2"), ("pause", "tikv1")])
def test_wrong_fault_type_or_component_fails(fault: str, component: str) -> None:
    answer = DrillAnswer(fault, component, since=98.0, evidence="137", action="start")
    assert not score_dead_store(answer).passed


def test_correct_answer_with_a_harmful_repair_fails() -> None:
    """In this drill, the learner must also repair a paused store. `share` is the credit for that task, from 0 to 1."""
    drill = load_drills()["put-back"]
    truth = Truth(frozenset(("tikv1",)), began=100.0)
    answer = DrillAnswer("pause", "tikv1", since=99.0, evidence="paused", action="unpause")

    assert evaluate_drill(drill, answer, truth, TaskResult(share=1.0, message="well")).points == 100
    assert not evaluate_drill(drill, answer, truth, TaskResult(share=0.0, message="not done")).passed


def score_abort(*, state_when_due: InjectionState) -> float:
    """Return the credit, from 0 to 1, for reverting a fault that was in this state when the abort became due."""
    task = load_drills()["abort"].task
    assert task is not None
    view_when_due = build_view(injections=(build_injection(state_when_due),))
    watch = TaskWatch(task, build_view())
    watch.start(view_when_due)
    watch.check_view(view_when_due)
    watch.check_view(build_view(injections=(build_injection(InjectionState.REVERTED),)))
    assert watch.result is not None
    return watch.result.share


def test_abort_drill_penalizes_early_abort() -> None:
    assert score_abort(state_when_due=InjectionState.VERIFIED) == 1.0  # The fault was still active.
    assert score_abort(state_when_due=InjectionState.REVERTED) < 0.5


def test_answer_is_parsed() -> None:
    answer = parse_answer("pause tikv1; since 0:42; evidence silent, but accepts; action docker unpause", now=60.0)
    assert answer == DrillAnswer("pause", "tikv1", since=42.0, evidence="silent, but accepts", action="docker unpause")
    assert parse_answer("none", now=60.0) == DrillAnswer("none")
    assert parse_answer("kill pd0; since 30 s", now=60.0).since == 30.0  # 30s before `now`


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("pauze tikv1", "did you mean pause"),
        ("kill x; since soon", "expected a timeline position"),
        ("kill x; because y", "since, evidence or action"),
        ("", "KIND"),
    ],
)
def test_invalid_answer_is_rejected_with_a_hint(text: str, hint: str) -> None:
    with pytest.raises(DrillAnswerError, match=hint):
        parse_answer(text, now=60.0)


@pytest.mark.parametrize("seed", range(8))
def test_planted_postmortem_flaws_match_review_findings(seed: int) -> None:
    postmortem = build_post_mortem(seed)
    weaknesses = postmortem_text.find_weaknesses(postmortem.text)
    assert {weakness.where for weakness in weaknesses if weakness.gravity != "note"} == postmortem.flawed_sections


@pytest.mark.parametrize("seed", range(8))
def test_only_flawed_postmortem_sections_earn_credit(seed: int) -> None:
    postmortem = build_post_mortem(seed)

    correct = evaluate_sections(postmortem, " ".join(postmortem.flawed_sections))
    wrong = evaluate_sections(postmortem, " ".join(SECTION_TEXTS.keys() - postmortem.flawed_sections))

    assert correct == TaskResult(share=1.0, message="all mistakes found")
    assert isinstance(wrong, TaskResult)
    assert wrong.share == 0


def test_unknown_postmortem_section_is_rejected() -> None:
    with pytest.raises(DrillAnswerError, match="weather is not a section"):
        evaluate_sections(build_post_mortem(1), "weather")


# -- stored attempts -------------------------------------------------------------------------------------------------


def _build_passed_attempts(who: str = "ann", at: float = NOW) -> list[Attempt]:
    """Return a 90-point attempt at each of the 20 drills, in order and one second apart."""
    return [
        build_attempt(who, drill=d.name, level=d.level, points=90, at_wall=at + n)
        for n, d in enumerate(load_drills().values())
    ]


def test_next_drill_is_the_first_that_was_not_passed() -> None:
    names = list(load_drills())
    passed = _build_passed_attempts()
    assert choose_next_drill([], load_drills(), NOW) == names[0]
    assert choose_next_drill(passed[:1], load_drills(), NOW) == names[1]
    assert choose_next_drill(passed, load_drills(), NOW) == ""


def test_passed_drill_is_due_again_after_the_repeat_interval() -> None:
    drills = load_drills()
    passed = _build_passed_attempts()
    later = NOW + REPEAT_AFTER_S + 60
    assert choose_next_drill(passed, drills, later) == next(iter(drills))

    passed_drill, unattempted_drill, *_ = list_progress(passed[:1], drills, later)
    assert passed_drill.due is True
    assert unattempted_drill.due is False


def test_team_summary_shows_levels_and_retention() -> None:
    again = [build_attempt("ann", seed=9, points=p, at_wall=NOW + 2 * REPEAT_AFTER_S) for p in (20, 95)]
    ann, bob = list_learners(
        [*_build_passed_attempts(), *again, build_attempt("bob", points=30, seconds=9.0, at_wall=NOW)], load_drills()
    )

    # `kept` is the pass rate of repeated drills: Ann passed one of two.
    assert ann.who == "ann"
    assert ann.passed == 20
    assert ann.levels == (1, 2, 3, 4)
    assert ann.kept == 0.5
    assert bob.passed == 0
    assert bob.levels == ()
    assert bob.kept is None


async def test_attempts_are_stored_by_person(tmp_path: Path) -> None:
    async with open_database(tmp_path) as db:
        for who, points in (("ann", 90), ("bob", 20), ("ann", 40)):
            await add_attempt(db, build_attempt(who, seed=7, points=points, hints=1, seconds=20.5, answer="kill tikv1"))
        assert [attempt.points for attempt in await list_attempts(db, "ann")] == [90, 40]
        assert await delete_attempts(db, "ann", "dead-store") == 2  # the default drill of `build_attempt`
        assert [attempt.who for attempt in await list_attempts(db)] == ["bob"]


def test_level_is_finished_only_when_all_its_drills_are_passed() -> None:
    all_but_last = _build_passed_attempts()[:-1]
    assert list_finished_levels(all_but_last, load_drills()) == (1, 2, 3)


async def test_certificate_is_sealed_and_tampering_is_detected(tmp_path: Path) -> None:
    page = learning_path.build_page("Ann <b>", 1, _build_passed_attempts(), load_drills(), NOW)
    assert "Find the dead store | 90" in page
    assert "<b>" not in page

    async with open_database(tmp_path) as db:
        certificate = await learning_path.write_certificate(db, tmp_path, "Ann <b>", page, level=1)
        assert await learning_path.find_changes(db, certificate) == []

        certificate.write_text(page.replace("90", "100"))
        assert any(
            "changed since it was sealed" in change for change in await learning_path.find_changes(db, certificate)
        )


def test_invalid_drill_file_is_a_one_line_error(tmp_path: Path) -> None:
    bad = tmp_path / "01-x.toml"
    bad.write_text('title = "x"\n')
    with pytest.raises(DrillFileError, match=r"01-x\.toml"):
        read_drill(bad)


async def test_tickets_are_hidden_during_a_drill() -> None:
    """The incident's ticket names the fault, and a search would find the ticket."""
    session = cast(Session, mock.Mock(lookups=mock.Mock(tickets="tickets", search="search")))
    during = LearnerSession(session, cast(DrillAttempt, SimpleNamespace(hidden=True)))
    after = LearnerSession(session, cast(DrillAttempt, SimpleNamespace(hidden=False)))

    with pytest.raises(UnavailableError, match="tickets are hidden until you answer the drill"):
        await during.lookups.tickets.list_tickets()
    results = await during.lookups.search.find("pause")
    assert {result.where for result in results} <= {FoundIn.FAULT, FoundIn.SCENARIO}  # static catalogs only
    assert [str(after.lookups.tickets), str(after.lookups.search)] == ["tickets", "search"]


@pytest.mark.thorough
def test_an_answer_during_an_update_is_scored_once() -> None:
    """The attempt awaits each simulator update through `run_blocking`. The answer arrives during that wait."""

    async def run_drill() -> list[Score]:
        async with open_virtual_session(seed=1) as session:
            scores = list[Score]()
            events = HiddenEvents(load_drills()["dead-store"], 1, lambda work: work(get_world_lab(session).world))

            async def answer_meanwhile(work: Callable[..., object], *arguments: object) -> None:
                work(*arguments)
                if attempt.began is not None:
                    attempt.answer("kill tikv1")

            attempt = DrillAttempt(
                session, events, lambda score, _: scores.append(score), run_blocking=answer_meanwhile
            )
            await attempt.run()
            return scores

    assert len(run_in_virtual_time(run_drill())) == 1
