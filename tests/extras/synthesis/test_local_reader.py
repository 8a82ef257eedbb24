"""Test selecting statement pairs and merging model results with rule results, using mock local models.

A pair is evaluated if its similarity is at least 0.5, or 0.3 for nearest neighbors that share a word. It must then
score at least 0.9 in both directions. `FakeClassifier` defaults to a similarity of 0.8 and scores of 1.0.
`REWORDED_PAIR` contradicts itself about restoring backups, in words that the rules do not catch.
"""

import pytest

from console.extras.synthesis import local_reader
from console.extras.synthesis.claim import split_statements

from .fake_classifier import REWORDED_PAIR, FakeClassifier

CONFLICTING_NUMBERS = "Ann: The store recovers within 30 s.\nBo: The store recovers within 90 s."


@pytest.mark.parametrize(
    ("text", "classifier", "finders"),
    [
        (REWORDED_PAIR, FakeClassifier(), ["local model: fake"]),
        (REWORDED_PAIR, FakeClassifier(scores=(1.0, 0.5)), []),
        (REWORDED_PAIR, FakeClassifier(similarity=0.4), ["local model: fake"]),
        (REWORDED_PAIR, FakeClassifier(similarity=0.2), []),
        ("Logs go to Loki.\nMetrics stay in Prometheus.", FakeClassifier(similarity=0.4), []),
        (CONFLICTING_NUMBERS, FakeClassifier(), ["rule of thumb: different figures; local model: fake"]),
        (CONFLICTING_NUMBERS, FakeClassifier(scores=(0.0, 0.0)), ["rule of thumb: different figures"]),
    ],
    ids=[
        "model only",
        "low reverse score",
        "shared word",
        "not similar",
        "no shared word",
        "rule and model",
        "rule only",
    ],
)
def test_pair_is_listed_once_with_its_detection_methods(
    text: str, classifier: FakeClassifier, finders: list[str]
) -> None:
    contradictions, _ = local_reader.find_contradictions(split_statements({"n": text}), classifier)
    assert [contradiction.found_by for contradiction in contradictions] == finders


@pytest.mark.parametrize(
    "text",
    [
        "",
        "The store is up.\nThe store is up.",
        "The store is up.\nIs the store down?\nAction: take the store down.",
        "The Android app is in review.\nThe iOS app has been published.",
        "tikv1 is up again.\ntikv2 is still down.",
        "Before the test it was up.\nAfter the test it was down.",
        "Ann: I am on vacation.\nBo: I am in the office.",
    ],
    ids=["empty", "duplicate", "question and action item", "two subjects", "two stores", "two times", "self-reports"],
)
def test_statements_that_cannot_contradict_are_not_evaluated(text: str) -> None:
    classifier = FakeClassifier()
    local_reader.find_contradictions(split_statements({"n": text}), classifier)
    assert not classifier.asked


def test_pair_count_is_capped_with_a_note() -> None:
    classifier = FakeClassifier(scores=(0.0, 0.0))
    text = "\n".join(f"The job takes {n} s." for n in range(30))
    _, notes = local_reader.find_contradictions(split_statements({"n": text}), classifier)

    assert len(classifier.asked) == local_reader.MAX_EVALUATED_PAIRS
    assert "only the 300 most similar of 435 pairs" in notes[-1]  # 30 * 29 / 2
