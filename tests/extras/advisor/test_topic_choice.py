"""Test topic selection: every topic has example questions, and paraphrases match the right topic.

A topic is a type of question about the cluster or its history. A question without one goes to the manual.
"""

import pytest

from console.extras.advisor.example_index import (
    MANUAL_TOPIC,
    Example,
    ExampleIndex,
    load_index,
    split_words,
)
from console.extras.advisor.key_names import find_named_keys
from console.extras.advisor.topic_choice import choose_topic
from console.extras.advisor.topics import QUESTION_TOPICS
from console.extras.advisor.wording import parse_question
from console.extras.assessment.question_file import EVERYDAY_GROUP, HELD_OUT_GROUP, load_worlds
from console.util.structs import replace
from tests.ui import fakes

MAX_SHARED_WORDS = 0.75  # the word overlap at which an evaluation question duplicates an example


def choose_topic_name(question: str) -> str:
    """Return the name of the chosen topic, or "" if there is none."""
    chosen = choose_topic(parse_question(question, None))
    return "" if chosen is None else chosen.topic.name


def test_every_example_has_a_topic_and_main_topics_have_twenty_examples() -> None:
    index = load_index()
    assert {example.topic for example in index.examples} == {*QUESTION_TOPICS, MANUAL_TOPIC}

    texts = [example.text for example in index.examples if example.topic != MANUAL_TOPIC]
    assert len(texts) == len(set(texts)), "each example belongs to one topic"
    for name in ("health", "repair", "blocked", "injected", "history", "next"):
        assert sum(example.topic == name for example in index.examples) >= 20, name


@pytest.mark.thorough
def test_evaluation_questions_do_not_overlap_examples() -> None:
    """Otherwise, the evaluation would measure memorization."""
    examples = [set(split_words(example.text)) for example in load_index().examples if example.topic != MANUAL_TOPIC]
    for group in (EVERYDAY_GROUP, HELD_OUT_GROUP):
        questions = [question.text for world in load_worlds(group) for question in world.question]
        for question in questions:
            words = set(split_words(question))
            if len(words) <= 2:
                continue
            for example in examples:
                overlap = len(example & words) / len(example | words)
                assert overlap < MAX_SHARED_WORDS, (question, example)


@pytest.mark.parametrize(
    ("question", "topic"),
    [
        ("smething is brokn, no?", "health"),
        ("what was going on since tuesday", "history"),
        ("T3?", "history"),  # a ticket ID
        ("whats raft", ""),
        ("why can't I start a fault", "blocked"),
        ("how full are the discs", "capacity"),
        ("is the db on fire", "health"),
        ("how much traffic is the database handling", "load"),
        ("are there any tickets still waiting for somebody", "history"),
        ("how long did it take to notice the last outage", "detection"),
        ("how do I record a session to show my team", ""),
        ("paint my house green", ""),
        ("???", ""),
    ],
)
def test_new_wordings_find_their_topic(question: str, topic: str) -> None:
    assert choose_topic_name(question) == topic


def test_the_present_state_decides_between_close_topics() -> None:
    """An active fault favors the topic "injected", and a disarmed console favors "blocked"."""
    question = parse_question("put it back", None)
    diagnosed = fakes.STATES["diagnosed"]
    assert diagnosed.active

    chosen = choose_topic(question, diagnosed)
    assert chosen is not None
    assert chosen.topic.name == "injected"

    blocked = choose_topic(parse_question("why does it do nothing", None), replace(diagnosed, disarmed="kill switch"))
    assert blocked is not None
    assert blocked.topic.name == "blocked"


def test_rare_words_weigh_more_and_an_example_can_be_left_out() -> None:
    examples = [Example("is the disk full", "space"), Example("is the node dead", "health"), Example("is it", "health")]
    synonyms = {"volume": ("disk",), "disk": ("disk",)}
    index = ExampleIndex(examples, synonyms)
    assert index.rank_topics("the volume")[0].topic == "space"
    assert index.rank_topics("is the node full", excluded_index=0)[0].topic == "health"  # without "is the disk full"
    assert index.find_unknown_words("is the pizza full") == (["pizza"], 0.5)  # 1 of the 2 words that are not stop words


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        ("I pressed ctrl+r and now f does nothing", {"ctrl+r", "f"}),
        ("what does K do?", {"K"}),
        ("the x key is dead", {"x"}),
        ("hit Escape", {"esc"}),
        ("is a store down", set()),
    ],
)
def test_keys_are_recognised_by_their_names(text: str, keys: set[str]) -> None:
    assert set(find_named_keys(text)) == keys
