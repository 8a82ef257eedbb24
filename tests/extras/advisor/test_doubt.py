"""Test that the rules say "I don't know" instead of giving a page that is near by chance."""

import pytest

from console.extras.advisor.prompts import translate_question
from console.extras.advisor.rule_answer import NO_ANSWER
from console.extras.advisor.topic_choice import UNDECIDED_NOTICE, UNDECIDED_TOPIC, choose_topic
from console.extras.advisor.wording import parse_question
from console.model.fault_catalogue import FAULTS

from .grounds import ask_advisor

CLOSE_QUESTION = "how do I copy text out of the window"


async def test_two_close_topics_are_offered_as_questions_that_have_an_answer():
    text = (await ask_advisor(None, CLOSE_QUESTION)).text
    assert text.startswith(UNDECIDED_NOTICE)
    offered = [line.removeprefix("- ") for line in text.splitlines() if line.startswith("- ")]
    assert len(offered) == 2
    for question in offered:
        assert "I don't know" not in (await ask_advisor(None, question)).text


def test_a_model_gets_the_nearest_topic_all_the_same():
    assert choose_topic(parse_question(CLOSE_QUESTION, None), may_guess=True).topic is not UNDECIDED_TOPIC


def test_a_question_about_how_to_do_something_gets_no_report():
    assert choose_topic(parse_question("is there a way to fill up a disk on purpose", None)).detail == "disk-full"


@pytest.mark.parametrize("question", ["how old are you", "what time is it", "book a flight"])
async def test_unrelated_question_gets_no_page_by_word_overlap(question):
    assert (await ask_advisor(None, question)).text == NO_ANSWER


@pytest.mark.thorough
def test_no_command_is_undecided():
    for line in ("/status", "/incidents", "/diagnose", "/invite", *(f"/docs {kind}" for kind in FAULTS)):
        chosen = choose_topic(parse_question(translate_question("", line)[1], None))
        assert chosen is None or chosen.topic is not UNDECIDED_TOPIC, line


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("how long does a fault last by default", "How long does a fault last?"),
        ("what happens to a fault if my ssh connection drops", "What happens if the console crashes?"),
        ("is any data lost", "Is my data safe, is any data lost?"),
    ],
)
def test_a_quoted_answer_names_its_question(text: str, expected: str) -> None:
    assert choose_topic(parse_question(text, None)).understood_as == expected


def test_a_word_that_no_example_explains_is_looked_up_in_the_manual() -> None:
    choice = choose_topic(parse_question("can I get JUnit output", None))
    assert (choice.topic.name, choice.detail) == ("page", "junit")


def test_the_words_of_a_kind_name_it_in_any_order() -> None:
    assert parse_question("how do I cut the link between two stores", None).faults == ("cut-between",)
