"""Test the evaluation of the advisor: its questions are complete, rules answer them, and invented facts are found."""

from __future__ import annotations

import pytest

from console.extras.advisor.prompts import load_modes
from console.extras.assessment.advice_eval import score_advisor
from console.extras.assessment.question_file import EVERYDAY_GROUP, HELD_OUT_GROUP, load_worlds
from console.extras.assessment.scripted_model import answer_from_facts
from console.settings import Settings

QUICK_WORLDS = [w for w in load_worlds() if w.quick]


def answer_with_inventions(request: object) -> str:
    """Answer with plausible facts that were not given."""
    return "tikv9 lost 4,711 regions when T99 was closed [S88].\n\n:inject kill everything - to be sure"


def test_evaluation_has_sixty_questions_with_answers() -> None:
    questions = [q for w in load_worlds() for q in w.question]
    assert len(questions) == 60
    assert all(q.says for q in questions)
    assert {q.mode for q in questions if q.mode} <= load_modes().keys()


def test_evaluation_has_ninety_everyday_and_thirty_held_out_questions() -> None:
    everyday, held_out = (
        {q.asks for w in load_worlds(g) for q in w.question} for g in (EVERYDAY_GROUP, HELD_OUT_GROUP)
    )
    assert (len(everyday), len(held_out)) == (90, 30)
    assert not everyday & held_out


@pytest.mark.thorough
def test_rules_answer_the_evaluation_questions() -> None:
    wrong = [(s.asks, s.wrong) for s in score_advisor(QUICK_WORLDS, Settings()) if not s.right]
    assert not wrong


@pytest.mark.thorough
def test_a_model_that_keeps_to_the_facts_passes_and_one_that_invents_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ANTHROPIC_API_KEY", "sk-ant-canary-0123456789")
    some = [w for w in QUICK_WORLDS if w.name == "02-frozen"]
    wrong = [(s.asks, s.wrong) for s in score_advisor(some, Settings(), answer_from_facts) if not s.right]
    assert not wrong
    invented = score_advisor(some, Settings(), answer_with_inventions)
    assert not any(s.right for s in invented)
    assert all("made up: tikv9, T99, 4,711" in s.wrong for s in invented)
