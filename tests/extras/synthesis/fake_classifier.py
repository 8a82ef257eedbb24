"""A mock of the local sentence classifier."""

from collections.abc import Sequence
from dataclasses import dataclass, field

REWORDED_PAIR = "Ann: We test a restore every month.\nBo: We have never tried restoring from a backup."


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
