"""Classifies a question's topic by its nearest example questions, based on shared words and synonyms.

Scores are reweighted with naive Bayes over all of a topic's examples, so that one accidental match does not decide the
result.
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

Label = tuple[str, str]  # (topic, detail)
UNSEEN_COUNT = 0.02  # additive smoothing, so that a missing feature does not rule out a label
LIKELIHOOD_POWER = 0.3  # weight of the naive Bayes term; 0 uses only the nearest examples
EXAMPLE_FOLDER = Path(__file__).parent / "examples"
QUESTIONS_PAGE = "docs/questions.md"
MANUAL_TOPIC = "manual"  # its examples are the headings in QUESTIONS_PAGE
MAX_NEIGHBOURS = 5  # nearest examples per topic that contribute to its score
MIN_SPELLING_SIMILARITY = 0.88  # threshold for treating an unknown word as a misspelling
MIN_SPELLED_LENGTH = 4  # shorter words are not spell-corrected
NEAREST_WEIGHT = 3  # weight of the nearest example, relative to each other neighbor
CHANCE_SHARE = 1e-5  # smoothing: the fraction of a topic's examples assumed to have any feature
_ENDINGS = ("s", "es", "d", "ed", "ing", "ly")  # suffixes stripped to find a known word
_WORD_PATTERN = re.compile(r"[a-z][\w+]*")
_COMPONENT_PATTERN = re.compile(r"\b(?:(tikv)|(pd))-?\d+\b")
_TICKET_PATTERN = re.compile(r"\bt\d+\b")


class FeatureCounts:
    """Per-label feature counts for the naive Bayes term."""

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
        """Reweight the scores by the likelihood of the features, and return the labels best first.

        Scores are scaled so that the best label keeps its original score.

        Args:
            without: The index of an example to exclude for leave-one-out testing, or -1.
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
    detail: str = ""  # the subtopic, if any

    @property
    def answer(self) -> tuple[str, str]:
        """The classification label: the topic, plus the section for the manual topic."""
        return self.topic, self.detail if self.topic == MANUAL_TOPIC else ""


class Match(Struct, frozen=True):
    """A topic that matches a question, with its nearest example."""

    topic: str
    details: tuple[str, ...]  # matching subtopics, best first
    score: float  # combined similarity of the nearest examples
    example: str  # text of the nearest example


class ExampleIndex:
    """An index of example questions. Features that occur in fewer topics have more weight."""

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
        """Return the topics that share any feature with the question, most similar first.

        Args:
            without: The index of an example to exclude.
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
        """Rank a topic's subtopics, given its examples as (similarity, index) pairs."""
        by_detail = defaultdict[tuple[str, str], list[float]](list)
        for similarity, number in scored_examples:
            by_detail[self.examples[number].topic, self.examples[number].detail].append(similarity)
        scores = {label: _sum_nearest(similarities) for label, similarities in by_detail.items()}
        return tuple(detail for (_, detail), _ in self._detail_counts.reweigh_scores(scores, features, without))

    def find_strange_words(self, text: str) -> tuple[list[str], float]:
        """Return the question's unknown words, and their fraction of all its words. Stop words are ignored."""
        words = [w for w in split_words(text) if len(w) > 1 and w not in IDLE_WORDS]
        strange = [w for w in words if self._correct_spelling(w) not in self._vocabulary]
        return strange, len(strange) / max(1, len(words))

    def find_unexplained_words(self, text: str, match: Match) -> list[str]:
        """Return the question's words that appear in none of the matched topic's examples, even as a synonym."""
        label = Example(match.example, match.topic, match.details[0]).answer

        def is_explained(word: str) -> bool:
            features = [word, *(f"={group}" for group in self._groups.get(word, ()))]
            return any(self._answer_counts.has_feature(label, feature) for feature in features)

        words = [word for word in split_words(text) if len(word) > 1 and word not in IDLE_WORDS]
        return [word for word in words if not is_explained(self._correct_spelling(word))]

    def _list_features(self, text: str) -> set[str]:
        """Return a question's features: words, bigrams, synonym groups and pairs of groups.

        Each group is also paired with the first word, which distinguishes a question from a request.
        """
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
        """Return the feature weights as a unit vector. Unknown words get the maximum weight."""
        weights = {f: self._weights.get(f, 0.0 if f.startswith("=") else self._unknown_weight) for f in features}
        length = sqrt(sum(w * w for w in weights.values())) or 1.0
        return {f: w / length for f, w in weights.items()}


def _sum_nearest(similarities: Iterable[float]) -> float:
    nearest, *others = sorted(similarities, reverse=True)[:MAX_NEIGHBOURS]
    return NEAREST_WEIGHT * nearest + sum(others)


def split_words(text: str) -> list[str]:
    """Split a question into lowercase words, replacing component names with their roles."""
    text = _COMPONENT_PATTERN.sub(lambda m: m[1] or m[2], text.lower().replace("'", ""))
    return _WORD_PATTERN.findall(_TICKET_PATTERN.sub("ticket", text))


def _weigh_features(features: Sequence[set[str]], answers: Sequence[tuple[str, str]]) -> dict[str, float]:
    """Return each feature's weight: its information gain about the topic, in nats."""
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
    """Build the index from the example files and synonym groups on first use."""
    return ExampleIndex([*_read_examples()], _read_groups())


def _read_examples() -> Iterable[Example]:
    """Yield the examples from all files, and the headings in `QUESTIONS_PAGE`."""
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
