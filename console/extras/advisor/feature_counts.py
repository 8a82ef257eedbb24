"""Weighs a topic by all of its examples (naive Bayes), so that one example which is near by chance does not decide."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from math import exp, fsum, log

Label = tuple[str, str]  # a topic and a detail
UNSEEN_COUNT = 0.02  # added to each count, so that a missing feature rules no label out
LIKELIHOOD_POWER = 0.3  # 0 leaves the choice to the nearest examples


class FeatureCounts:
    """How many examples of each label have each feature."""

    def __init__(self, features: Sequence[set[str]], labels: Sequence[Label]) -> None:
        self._labels, self._overall = labels, Counter[str]()
        self._by_label = defaultdict[Label, Counter[str]](Counter)
        for named, label in zip(features, labels, strict=True):
            self._by_label[label].update(named)
            self._overall.update(named)
        unseen = UNSEEN_COUNT * len(self._overall)
        self._totals = {label: counts.total() + unseen for label, counts in self._by_label.items()}

    def reweigh_scores(
        self, scores: Mapping[Label, float], features: set[str], without: int
    ) -> list[tuple[Label, float]]:
        """Return the labels with their scores weighed by the likelihood of the features, the best first.

        The best label keeps its score. `without`: the number of the example that is asked and left out, or -1.
        """
        own_label = self._labels[without] if without >= 0 else None
        known = [f for f in features if self._overall[f] > (own_label is not None)]
        factors = {label: self._weigh_label(label, known, left_out=label == own_label) for label in scores}
        ranked = sorted(scores, key=lambda label: (-scores[label] * factors[label], label))
        return [(label, scores[label] * factors[label] / factors[ranked[0]]) for label in ranked]

    def _weigh_label(self, label: Label, features: Sequence[str], *, left_out: bool) -> float:
        counts, total = self._by_label[label], self._totals[label]
        logs = (log((max(0, counts[f] - left_out) + UNSEEN_COUNT) / total) for f in features)
        return exp(LIKELIHOOD_POWER * fsum(logs) / max(1, len(features)))
