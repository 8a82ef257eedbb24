"""Test the choice of pairs and the union with the rules, with a stand-in for the local models."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

import pytest

from console.extras.synthesis import local_reader
from console.extras.synthesis.claim import split_statements

REWORDED_PAIR = "Ann: We test a restore every month.\nBo: We have never tried restoring from a backup."
FIGURES = "Ann: The store recovers within 30 s.\nBo: The store recovers within 90 s."


@dataclass
class FakeClassifier:
    """Finds all sentences equally similar. `scores`: of the first question, and of all later ones."""

    similarity: float = 0.8
    scores: tuple[float, float] = (1.0, 1.0)
    name: str = "fake"
    asked: list[tuple[str, str]] = field(default_factory=list)

    def measure_similarities(self, sentences: Sequence[str]) -> list[list[float]]:
        return [[self.similarity] * len(sentences) for _ in sentences]

    def score_contradiction(self, premise: str, hypothesis: str) -> float:
        self.asked.append((premise, hypothesis))
        return self.scores[len(self.asked) > 1]


@pytest.mark.parametrize(
    ("text", "evaluate", "finders"),
    [
        (REWORDED_PAIR, FakeClassifier(), ["local model: fake"]),
        (REWORDED_PAIR, FakeClassifier(scores=(1.0, 0.5)), []),
        (REWORDED_PAIR, FakeClassifier(similarity=0.4), ["local model: fake"]),
        (REWORDED_PAIR, FakeClassifier(similarity=0.2), []),
        ("Logs go to Loki.\nMetrics stay in Prometheus.", FakeClassifier(similarity=0.4), []),
        (FIGURES, FakeClassifier(), ["rule of thumb: different figures; local model: fake"]),
        (FIGURES, FakeClassifier(scores=(0.0, 0.0)), ["rule of thumb: different figures"]),
    ],
)
def test_a_pair_is_listed_once_with_its_finders(text: str, evaluate: FakeClassifier, finders: list[str]) -> None:
    found, _ = local_reader.find_contradictions(split_statements({"n": text}), evaluate)
    assert [c.found_by for c in found] == finders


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
)
def test_statements_that_cannot_contradict_are_not_evaluated(text: str) -> None:
    evaluate = FakeClassifier()
    local_reader.find_contradictions(split_statements({"n": text}), evaluate)
    assert not evaluate.asked


def test_too_many_pairs_are_cut_with_a_note() -> None:
    evaluate, text = FakeClassifier(scores=(0.0, 0.0)), "\n".join(f"The job takes {n} s." for n in range(30))
    _, notes = local_reader.find_contradictions(split_statements({"n": text}), evaluate)
    assert len(evaluate.asked) == local_reader.MAX_EVALUATED_PAIRS
    assert "only the 300 most similar of 435 pairs" in notes[-1]
