"""Finds the topic of a question by its nearest examples: those that share words, or words that mean the same.

All examples of a topic weigh in too (naive Bayes), so that one which is near by chance does not decide.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from difflib import get_close_matches
from functools import cache
from itertools import combinations, pairwise
from math import exp, fsum, log, sqrt
from pathlib import Path
from typing import Any

from msgspec import Struct

from console.boundary import caps, toml_text

from .manual_pages import read_whole_sections
from .wording import IDLE_WORDS, load_word_groups

Label = tuple[str, str]  # a topic and a detail
UNSEEN_COUNT = 0.02  # added to each count, so that a missing feature rules no label out
LIKELIHOOD_POWER = 0.3  # 0 leaves the choice to the nearest examples
EXAMPLE_FOLDER = Path(__file__).parent / "examples"
QUESTIONS_PAGE = "docs/questions.md"
MANUAL_TOPIC = "manual"  # its examples are the headings of the page of questions
MAX_NEIGHBOURS = 5  # examples of a topic whose similarities count together
MIN_SPELLING_SIMILARITY = 0.88  # from which on an unknown word counts as a misspelt known one
MIN_SPELLED_LENGTH = 4  # characters; shorter words must be right
NEAREST_WEIGHT = 3  # of the nearest example, beside the others
CHANCE_SHARE = 1e-5  # the share of a topic's examples that have a feature by chance
_ENDINGS = ("s", "es", "d", "ed", "ing", "ly")  # that a question may add to a known word
_WORD_PATTERN = re.compile(r"[a-z][\w+]*")
_COMPONENT_PATTERN = re.compile(r"\b(?:(tikv)|(pd))-?\d+\b")
_TICKET_PATTERN = re.compile(r"\bt\d+\b")


class FeatureCounts:
    """How many examples of each label have each feature."""

    def __init__(self, features: Sequence[set[str]], labels: Sequence[Label]) -> None:
        self._labels = labels
        self._overall = Counter[str]()
        self._by_label = defaultdict[Label, Counter[str]](Counter)
        for example_features, label in zip(features, labels, strict=True):
            self._by_label[label].update(example_features)
            self._overall.update(example_features)
        unseen = UNSEEN_COUNT * len(self._overall)
        self._totals = {label: counts.total() + unseen for label, counts in self._by_label.items()}

    def reweigh_scores(
        self, scores: Mapping[Label, float], features: set[str], without: int
    ) -> list[tuple[Label, float]]:
        """Return the labels with their scores weighed by the likelihood of the features, the best first.

        The best label keeps its score.

        Args:
            without: The number of the example that is asked and left out, or -1.
        """
        own_label = self._labels[without] if without >= 0 else None
        known_features = [f for f in features if self._overall[f] > (own_label is not None)]
        factors = {label: self._weigh_label(label, known_features, left_out=label == own_label) for label in scores}
        ranked_labels = sorted(scores, key=lambda label: (-scores[label] * factors[label], label))
        return [(label, scores[label] * factors[label] / factors[ranked_labels[0]]) for label in ranked_labels]

    def has_feature(self, label: Label, feature: str) -> bool:
        """Return whether any example of a label has a feature."""
        return self._by_label[label][feature] > 0

    def _weigh_label(self, label: Label, features: Sequence[str], *, left_out: bool) -> float:
        counts = self._by_label[label]
        total = self._totals[label]
        logs = (log((max(0, counts[f] - left_out) + UNSEEN_COUNT) / total) for f in features)
        return exp(LIKELIHOOD_POWER * fsum(logs) / max(1, len(features)))


class Example(Struct, frozen=True):
    """An example question."""

    text: str
    topic: str
    detail: str = ""  # what of the topic it asks for, or empty

    @property
    def answer(self) -> tuple[str, str]:
        """The topic; for pages of the manual, with the page."""
        return self.topic, self.detail if self.topic == MANUAL_TOPIC else ""


class Match(Struct, frozen=True):
    """A topic that fits a question, with the example that fits best."""

    topic: str
    details: tuple[str, ...]  # those of its examples, the nearest first
    score: float  # the similarity of its nearest examples together
    example: str  # the text of the nearest one


class ExampleIndex:
    """The weighted features of all examples. A feature tells the more, the fewer topics have it."""

    def __init__(self, examples: Sequence[Example], groups_by_word: dict[str, tuple[str, ...]]) -> None:
        self.examples = examples
        self._groups = groups_by_word
        self._vocabulary = {w for e in examples for w in split_words(e.text)} | groups_by_word.keys()
        features = [self._list_features(e.text) for e in examples]
        self._weights = _weigh_features(features, [e.answer for e in examples])
        self._answer_counts = FeatureCounts(features, [e.answer for e in examples])
        self._detail_counts = FeatureCounts(features, [(e.topic, e.detail) for e in examples])
        self._unknown_weight = max(self._weights.values(), default=1.0)
        self._found_in = defaultdict[str, list[tuple[int, float]]](list)
        for number, example_features in enumerate(features):
            for feature, share in self._normalize(example_features).items():
                self._found_in[feature].append((number, share))

    def rank_topics(self, text: str, without: int = -1) -> list[Match]:
        """Return the topics that share anything with the question, the most similar first.

        Args:
            without: The number of an example that is left out.
        """
        similarities = defaultdict[int, float](float)
        features = self._list_features(text)
        for feature, share in self._normalize(features).items():
            for number, other_weight in self._found_in.get(feature, ()):
                similarities[number] += share * other_weight
        similarities.pop(without, None)
        by_answer = defaultdict[tuple[str, str], list[tuple[float, int]]](list)
        for number, similarity in similarities.items():
            by_answer[self.examples[number].answer].append((similarity, number))
        scores = {answer: _sum_nearest([s for s, _ in scores]) for answer, scores in by_answer.items()}
        return [
            Match(
                answer[0],
                self._rank_details(by_answer[answer], features, without),
                score,
                self.examples[max(by_answer[answer])[1]].text,
            )
            for answer, score in self._answer_counts.reweigh_scores(scores, features, without)
        ]

    def _rank_details(
        self, scored_examples: Sequence[tuple[float, int]], features: set[str], without: int
    ) -> tuple[str, ...]:
        """Return the details of a topic's examples, given as (similarity, number), the best first."""
        by_detail = defaultdict[tuple[str, str], list[float]](list)
        for similarity, number in scored_examples:
            by_detail[self.examples[number].topic, self.examples[number].detail].append(similarity)
        scores = {label: _sum_nearest(similarities) for label, similarities in by_detail.items()}
        return tuple(detail for (_, detail), _ in self._detail_counts.reweigh_scores(scores, features, without))

    def find_strange_words(self, text: str) -> tuple[list[str], float]:
        """Return the words of a question that no example has, and their share, 0 to 1.

        Words that occur in all kinds of questions do not count.
        """
        words = [w for w in split_words(text) if len(w) > 1 and w not in IDLE_WORDS]
        strange = [w for w in words if self._correct_spelling(w) not in self._vocabulary]
        return strange, len(strange) / max(1, len(words))

    def find_unexplained_words(self, text: str, match: Match) -> list[str]:
        """Return the words of a question that no example of this answer has, nor another word of the same meaning."""
        label = Example(match.example, match.topic, match.details[0]).answer

        def is_explained(word: str) -> bool:
            features = [word, *(f"={group}" for group in self._groups.get(word, ()))]
            return any(self._answer_counts.has_feature(label, feature) for feature in features)

        words = [word for word in split_words(text) if len(word) > 1 and word not in IDLE_WORDS]
        return [word for word in words if not is_explained(self._correct_spelling(word))]

    def _list_features(self, text: str) -> set[str]:
        """Return the words of a question, each two in a row, their groups, all pairs of groups, and each group with the
        first word, which tells a question from a wish."""
        words = [self._correct_spelling(w) for w in split_words(text)]
        groups = sorted({g for w in words for g in self._groups.get(w, ())})
        pairs = [*pairwise(words), *combinations(groups, 2), *((f"^{w}", g) for w in words[:1] for g in groups)]
        return {
            *words,
            *(f"={g}" for g in groups),
            *(f"={first_word}={second_word}" for first_word, second_word in pairs),
        }

    def _correct_spelling(self, word: str) -> str:
        if word in self._vocabulary or len(word) < MIN_SPELLED_LENGTH:
            return word
        stems = [word.removesuffix(e) + end for e in _ENDINGS if word.endswith(e) for end in ("", "e")]
        if stem := next((s for s in stems if s in self._vocabulary), ""):
            return stem
        letters = sorted(word)
        if swapped_word := min(
            (w for w in self._vocabulary if len(w) == len(word) and sorted(w) == letters), default=""
        ):
            return swapped_word
        near_words = [w for w in self._vocabulary if w[0] == word[0] and abs(len(w) - len(word)) <= 2]
        return next(iter(get_close_matches(word, near_words, 1, MIN_SPELLING_SIMILARITY)), word)

    def _normalize(self, features: Iterable[str]) -> dict[str, float]:
        """Return the weights of the features as a vector of length 1. An unknown feature counts as the rarest."""
        weights = {f: self._weights.get(f, 0.0 if f.startswith("=") else self._unknown_weight) for f in features}
        length = sqrt(sum(w * w for w in weights.values())) or 1.0
        return {f: w / length for f, w in weights.items()}


def _sum_nearest(similarities: Iterable[float]) -> float:
    nearest, *others = sorted(similarities, reverse=True)[:MAX_NEIGHBOURS]
    return NEAREST_WEIGHT * nearest + sum(others)


def split_words(text: str) -> list[str]:
    """Return the words of a question in lower case; the name of a component becomes its role."""
    text = _COMPONENT_PATTERN.sub(lambda m: m[1] or m[2], text.lower().replace("'", ""))
    return _WORD_PATTERN.findall(_TICKET_PATTERN.sub("ticket", text))


def _weigh_features(features: Sequence[set[str]], answers: Sequence[tuple[str, str]]) -> dict[str, float]:
    """Return the weight of each feature: the information in nats that it gives about the topic."""
    sizes = Counter(answers)
    counts_by_feature = defaultdict[str, Counter[tuple[str, str]]](Counter)
    for example_features, answer in zip(features, answers, strict=True):
        for feature in example_features:
            counts_by_feature[feature][answer] += 1
    weights = {}
    for feature, counts in counts_by_feature.items():
        shares = [n / sizes[a] + CHANCE_SHARE for a, n in counts.items()]
        absent = len(sizes) - len(counts)
        total_share = sum(shares) + absent * CHANCE_SHARE
        remaining_share = CHANCE_SHARE
        entropy = -sum(s * log(s / total_share) for s in shares) - absent * remaining_share * log(
            remaining_share / total_share
        )
        weights[feature] = log(len(sizes)) - entropy / total_share
    return weights


@cache
def load_index() -> ExampleIndex:
    """Load the examples and the groups of words, on the first question."""
    return ExampleIndex([*_read_examples()], _read_groups())


def _read_examples() -> Iterable[Example]:
    """Yield the examples of all files, and the headings of the manual's page of questions."""
    for path in sorted(EXAMPLE_FOLDER.glob("*.toml")):
        for topic, topic_examples in _read_table(path).items():
            details = topic_examples if isinstance(topic_examples, dict) else {"": topic_examples}
            yield from (Example(text, topic, detail) for detail, texts in details.items() for text in texts)
    yield from (Example(heading, MANUAL_TOPIC, heading) for heading in read_whole_sections(QUESTIONS_PAGE))


def _read_groups() -> dict[str, tuple[str, ...]]:
    groups = defaultdict[str, list[str]](list)
    for group, words in load_word_groups().items():
        for word in words:
            groups[word].append(group)
    return {word: tuple(group_words) for word, group_words in groups.items()}


def _read_table(path: Path) -> dict[str, Any]:
    return dict(toml_text.decode_toml(path.read_bytes(), caps.SETTINGS_FILE))
