"""Test the evaluation of the advisor: its questions are complete, rules answer them, and invented facts are found.

A "world" is a simulated situation with questions about it. `asks` is a question's text, and `says` has the patterns
that a correct answer matches. A score's `wrong` describes the answer's mistakes.
"""

import pytest

from console.extras.advisor.prompts import load_modes
from console.extras.assessment.advice_eval import score_advisor
from console.extras.assessment.question_file import EVERYDAY_GROUP, HELD_OUT_GROUP, load_worlds
from console.extras.assessment.scripted_model import answer_from_facts
from console.settings import Settings

QUICK_WORLDS = [world for world in load_worlds() if world.quick]


def answer_with_inventions(request: object) -> str:
    """Answer with plausible facts that were not given."""
    return "tikv9 lost 4,711 regions when T99 was closed [S88].\n\n:inject kill everything - to be sure"


def test_evaluation_has_sixty_questions_with_answers() -> None:
    questions = [question for world in load_worlds() for question in world.question]
    assert len(questions) == 60
    assert all(question.required for question in questions)
    assert {question.mode for question in questions if question.mode} <= load_modes().keys()


def test_evaluation_has_ninety_everyday_and_thirty_held_out_questions() -> None:
    everyday = {question.text for world in load_worlds(EVERYDAY_GROUP) for question in world.question}
    held_out = {question.text for world in load_worlds(HELD_OUT_GROUP) for question in world.question}
    assert len(everyday) == 90
    assert len(held_out) == 30
    assert not everyday & held_out


@pytest.mark.longest
def test_rules_answer_the_evaluation_questions() -> None:
    wrong = [
        (score.question, score.mistakes) for score in score_advisor(QUICK_WORLDS, Settings()) if not score.is_correct
    ]
    assert not wrong


@pytest.mark.longest
def test_a_model_that_keeps_to_the_facts_passes_and_one_that_invents_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    """The last argument of `score_advisor` writes the responses of a mock model server."""
    monkeypatch.setenv("ANTHROPIC_API_KEY", "sk-ant-canary-0123456789")
    worlds = [world for world in QUICK_WORLDS if world.name == "02-frozen"]
    wrong = [
        (score.question, score.mistakes)
        for score in score_advisor(worlds, Settings(), answer_from_facts)
        if not score.is_correct
    ]

    assert not wrong

    invented = score_advisor(worlds, Settings(), answer_with_inventions)
    assert not any(score.is_correct for score in invented)
    assert all("made up: tikv9, T99, 4,711" in score.mistakes for score in invented)
