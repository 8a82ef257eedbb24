"""Classifies a question's topic by its nearest example questions, based on shared words and synonyms.

Scores are reweighted with naive Bayes over all of a topic's examples, so that one accidental match does not decide the
result.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from difflib import get_close_matches
from functools import cache
from itertools import combinations, pairwise
from math import exp, fsum, log, sqrt
from pathlib import Path
from typing import Any, NamedTuple

from msgspec import Struct

from console.util.input import caps, toml_text

from .wording import STOP_WORDS, load_word_groups

_Neighbor = tuple[float, int]  # (similarity, example index); a plain tuple, because ranking creates thousands
UNSEEN_COUNT = 0.02  # additive smoothing, so that a missing feature does not rule out a label
LIKELIHOOD_POWER = 0.3  # weight of the naive Bayes term; 0 uses only the nearest examples
EXAMPLE_FOLDER = Path(__file__).parent / "examples"
MANUAL_TOPIC = "manual"  # questions that the manual search answers
MAX_NEIGHBOURS = 5  # nearest examples per topic that contribute to its score
MIN_SPELLING_SIMILARITY = 0.88  # threshold for treating an unknown word as a misspelling
MIN_SPELLED_LENGTH = 4  # shorter words are not spell-corrected
NEAREST_WEIGHT = 3  # weight of the nearest example, relative to each other neighbor
CHANCE_SHARE = 1e-5  # smoothing: the fraction of a topic's examples assumed to have any feature
_ENDINGS = ("s", "es", "d", "ed", "ing", "ly")  # suffixes stripped to find a known word
_WORD_PATTERN = re.compile(r"[a-z][\w+]*")
_COMPONENT_PATTERN = re.compile(r"\b(?:(tikv)|(pd))-?\d+\b")
_DERIVED_MARK = "="  # starts every feature that is not a plain word
_TICKET_PATTERN = re.compile(r"\bt\d+\b")


class Label(NamedTuple):
    """A category of questions, consisting of a topic and an optional subtopic (`detail`).

    Ranking has two stages: first by `Example.topic_label`, and then within a topic by `Example.detail_label`.
    """

    topic: str
    detail: str


class UnknownWords(NamedTuple):
    """The words of a question that are in no example or synonym group."""

    words: list[str]
    share: float  # their fraction of the question's words, ignoring stop words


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
        self, scores: Mapping[Label, float], features: set[str], excluded_index: int | None
    ) -> list[tuple[Label, float]]:
        """Reweight the scores by the likelihood of the features, and return the labels best first.

        Scores are scaled so that the best label keeps its original score.

        Args:
            excluded_index: An example to ignore, for leave-one-out testing.
        """
        excluded_label = None if excluded_index is None else self._labels[excluded_index]
        excluded_count = 0 if excluded_label is None else 1  # the excluded example has each feature once
        known_features = [f for f in features if self._overall[f] > excluded_count]
        factors = {
            label: self._weigh_label(label, known_features, has_excluded_example=label == excluded_label)
            for label in scores
        }
        ranked_labels = sorted(scores, key=lambda label: (-scores[label] * factors[label], label))
        return [(label, scores[label] * factors[label] / factors[ranked_labels[0]]) for label in ranked_labels]

    def has_feature(self, label: Label, feature: str) -> bool:
        return self._by_label[label][feature] > 0

    def _weigh_label(self, label: Label, features: Sequence[str], *, has_excluded_example: bool) -> float:
        counts = self._by_label[label]
        total = self._totals[label]
        excluded_count = 1 if has_excluded_example else 0
        log_likelihoods = (log((max(0, counts[f] - excluded_count) + UNSEEN_COUNT) / total) for f in features)
        return exp(LIKELIHOOD_POWER * fsum(log_likelihoods) / max(1, len(features)))


class Example(Struct, frozen=True):
    text: str
    topic: str
    detail: str = ""  # the subtopic, if any

    @property
    def topic_label(self) -> Label:
        """The label for ranking topics.

        The subtopic is omitted, except for the manual, whose examples are each ranked as a separate topic.
        """
        return Label(self.topic, self.text if self.topic == MANUAL_TOPIC else "")

    @property
    def detail_label(self) -> Label:
        """The label for ranking the subtopics of one topic."""
        return Label(self.topic, self.detail)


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
        self._vocabulary = set(groups_by_word)
        for example in examples:
            self._vocabulary.update(split_words(example.text))

        features = [self._list_features(e.text) for e in examples]
        self._topic_labels = [example.topic_label for example in examples]
        self._detail_labels = [example.detail_label for example in examples]
        self._weights = _weigh_features(features, self._topic_labels)
        self._topic_counts = FeatureCounts(features, self._topic_labels)
        self._detail_counts = FeatureCounts(features, self._detail_labels)
        self._unknown_weight = max(self._weights.values(), default=1.0)

        # The inverted index: each feature's examples, as (example index, feature weight in that example).
        self._postings = defaultdict[str, list[tuple[int, float]]](list)
        for index, example_features in enumerate(features):
            for feature, weight in self._normalize(example_features).items():
                self._postings[feature].append((index, weight))

    def rank_topics(self, text: str, excluded_index: int | None = None) -> list[Match]:
        """Return the topics that share any feature with the question, most similar first.

        Args:
            excluded_index: An example to ignore, for leave-one-out testing.
        """
        features = self._list_features(text)
        similarities = defaultdict[int, float](float)  # cosine similarity by example index
        for feature, weight in self._normalize(features).items():
            for index, example_weight in self._postings.get(feature, ()):
                similarities[index] += weight * example_weight
        if excluded_index is not None:
            similarities.pop(excluded_index, None)

        neighbors_by_label = defaultdict[Label, list[_Neighbor]](list)
        for index, similarity in similarities.items():
            neighbors_by_label[self._topic_labels[index]].append((similarity, index))
        scores = {label: _sum_nearest(neighbors) for label, neighbors in neighbors_by_label.items()}

        matches = []
        for label, score in self._topic_counts.reweigh_scores(scores, features, excluded_index):
            neighbors = neighbors_by_label[label]
            _, nearest_index = max(neighbors)
            nearest = self.examples[nearest_index]
            details = self._rank_details(neighbors, features, excluded_index)
            matches.append(Match(label.topic, details, score, nearest.text))
        return matches

    def _rank_details(
        self, neighbors: Sequence[_Neighbor], features: set[str], excluded_index: int | None
    ) -> tuple[str, ...]:
        """Rank the subtopics of one topic, best first, using the topic's examples that are similar to the question."""
        neighbors_by_label = defaultdict[Label, list[_Neighbor]](list)
        for similarity, index in neighbors:
            neighbors_by_label[self._detail_labels[index]].append((similarity, index))
        scores = {label: _sum_nearest(group) for label, group in neighbors_by_label.items()}
        ranking = self._detail_counts.reweigh_scores(scores, features, excluded_index)
        return tuple(label.detail for label, _ in ranking)

    def find_unknown_words(self, text: str) -> UnknownWords:
        """Return the question's words that stay unknown after spelling correction."""
        words = [w for w in split_words(text) if len(w) > 1 and w not in STOP_WORDS]
        unknown_words = [w for w in words if self._correct_spelling(w) not in self._vocabulary]
        return UnknownWords(unknown_words, len(unknown_words) / max(1, len(words)))

    def find_unexplained_words(self, text: str, match: Match) -> list[str]:
        """Return the question's words that appear in none of the matched topic's examples, even as a synonym."""
        label = Example(match.example, match.topic, match.details[0]).topic_label

        def is_explained(word: str) -> bool:
            features = [word, *map(_build_group_feature, self._groups.get(word, ()))]
            return any(self._topic_counts.has_feature(label, feature) for feature in features)

        words = [word for word in split_words(text) if len(word) > 1 and word not in STOP_WORDS]
        return [word for word in words if not is_explained(self._correct_spelling(word))]

    def find_shared_words(self, text: str, other_text: str) -> set[str]:
        """Return the question's keywords that also appear in another text, literally or as a synonym.

        Component names are ignored, because they do not indicate what is being asked.
        """
        other_features = self._list_features(other_text)
        shared_words = set()
        for word in split_words(_COMPONENT_PATTERN.sub("", text.lower())):
            if len(word) > 1 and word not in STOP_WORDS:
                spelling = self._correct_spelling(word)
                features = [word, spelling, *map(_build_group_feature, self._groups.get(spelling, ()))]
                if other_features.intersection(features):
                    shared_words.add(word)
        return shared_words

    def _list_features(self, text: str) -> set[str]:
        """Return a question's features: words, bigrams, synonym groups and pairs of groups.

        Each synonym group is also paired with the first word of the text, because that word often shows whether the
        user is asking for information or requesting an action.
        """
        words = [self._correct_spelling(word) for word in split_words(text)]
        group_names = set[str]()
        for word in words:
            group_names.update(self._groups.get(word, ()))
        groups = sorted(group_names)

        features = {*words, *map(_build_group_feature, groups)}
        for first, second in (*pairwise(words), *combinations(groups, 2)):
            features.add(_build_pair_feature(first, second))
        if words:
            features.update(_build_opening_feature(words[0], group) for group in groups)
        return features

    def _correct_spelling(self, word: str) -> str:
        """Return the known word that this is an inflection or misspelling of, or else the word itself."""
        if word in self._vocabulary or len(word) < MIN_SPELLED_LENGTH:
            return word

        for ending in _ENDINGS:
            if word.endswith(ending):
                stem = word.removesuffix(ending)
                for candidate in (stem, f"{stem}e"):
                    if candidate in self._vocabulary:
                        return candidate

        letters = sorted(word)
        anagrams = [known for known in self._vocabulary if len(known) == len(word) and sorted(known) == letters]
        if anagrams:
            return min(anagrams)

        candidates = [known for known in self._vocabulary if known[0] == word[0] and abs(len(known) - len(word)) <= 2]
        close_matches = get_close_matches(word, candidates, 1, MIN_SPELLING_SIMILARITY)
        return close_matches[0] if close_matches else word

    def _normalize(self, features: Iterable[str]) -> dict[str, float]:
        """Return the feature weights as a unit vector. Unknown words get the maximum weight."""
        weights = {}
        for feature in features:
            default = 0.0 if feature.startswith(_DERIVED_MARK) else self._unknown_weight
            weights[feature] = self._weights.get(feature, default)
        length = sqrt(sum(w * w for w in weights.values())) or 1.0
        return {f: w / length for f, w in weights.items()}


def _build_group_feature(group: str) -> str:
    return f"{_DERIVED_MARK}{group}"


def _build_pair_feature(first: str, second: str) -> str:
    return f"{_DERIVED_MARK}{first}={second}"


def _build_opening_feature(first_word: str, group: str) -> str:
    return _build_pair_feature(f"^{first_word}", group)


def _sum_nearest(neighbors: Iterable[_Neighbor]) -> float:
    similarities = sorted([similarity for similarity, _ in neighbors], reverse=True)
    nearest, *others = similarities[:MAX_NEIGHBOURS]
    return NEAREST_WEIGHT * nearest + sum(others)


def split_words(text: str) -> list[str]:
    """Split a question into lowercase words, replacing component names with their roles."""
    text = _COMPONENT_PATTERN.sub(lambda m: m[1] or m[2], text.lower().replace("'", ""))
    return _WORD_PATTERN.findall(_TICKET_PATTERN.sub("ticket", text))


def _weigh_features(features: Sequence[set[str]], labels: Sequence[Label]) -> dict[str, float]:
    """Return each feature's weight: its information gain about the topic, in nats."""
    sizes = Counter(labels)
    counts_by_feature = defaultdict[str, Counter[Label]](Counter)
    for example_features, label in zip(features, labels, strict=True):
        for feature in example_features:
            counts_by_feature[feature][label] += 1

    weights = {}
    for feature, counts in counts_by_feature.items():
        # Each label's share is the fraction of its examples with the feature, or `CHANCE_SHARE` if none has it.
        shares = [count / sizes[label] + CHANCE_SHARE for label, count in counts.items()]
        absent_count = len(sizes) - len(counts)
        total_share = sum(shares) + absent_count * CHANCE_SHARE
        present_entropy = -sum(share * log(share / total_share) for share in shares)
        absent_entropy = -absent_count * CHANCE_SHARE * log(CHANCE_SHARE / total_share)
        entropy = present_entropy + absent_entropy
        weights[feature] = log(len(sizes)) - entropy / total_share
    return weights


@cache
def load_index() -> ExampleIndex:
    """Build the index from the example files and synonym groups on first use."""
    return ExampleIndex([*_read_examples()], _read_groups())


def _read_examples() -> Iterable[Example]:
    for path in sorted(EXAMPLE_FOLDER.glob("*.toml")):
        for topic, topic_examples in _read_table(path).items():
            details = topic_examples if isinstance(topic_examples, dict) else {"": topic_examples}
            for detail, texts in details.items():
                yield from (Example(text, topic, detail) for text in texts)


def _read_groups() -> dict[str, tuple[str, ...]]:
    groups = defaultdict[str, list[str]](list)
    for group, words in load_word_groups().items():
        for word in words:
            groups[word].append(group)
    return {word: tuple(names) for word, names in groups.items()}


def _read_table(path: Path) -> dict[str, Any]:
    return dict(toml_text.decode_toml(path.read_bytes(), caps.SETTINGS_FILE))
