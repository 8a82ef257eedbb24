"""Finds contradictions in texts by combining the heuristics with a local model."""

import re
from collections.abc import Sequence
from itertools import combinations
from typing import Protocol

from console.util.structs import replace

from . import text_claims
from .claim import MAX_STATEMENTS, Contradiction, Statement
from .statement_meaning import Meaning, load_lexicon, read_meaning
from .text_claims import has_different_names, has_different_times

MIN_SIMILARITY = 0.5
MIN_NEAREST_SIMILARITY = 0.3  # lower threshold for a statement and its nearest neighbor, if they share a word
_SUBJECT_PATTERN = re.compile(r"(?i)(?:the|our) ((?:[\w-]+ ){1,3}?)(?:is|are|was|were|has|have|will)\b")
_SELF_REPORT = re.compile(r"(?:I|My)\b(?! (?:\S+ )?(?:think|believe|guess|heard|saw|found|checked|measured|sure)\b)")
MAX_EVALUATED_PAIRS = 300
MIN_CONTRADICTION_SCORE = 0.9  # required in both directions, because one direction alone gives false positives
MIN_CLAIM_WORDS = 3


def choose_pairs(claims: Sequence[Meaning], similarities: Sequence[Sequence[float]]) -> list[tuple[Meaning, Meaning]]:
    """Select the pairs for the model to evaluate, most similar first.

    An inference model assumes that both sentences describe the same situation, so it would label many unrelated pairs
    as contradictions.
    """
    nearest = [_find_highest_similarity(row, index) for index, row in enumerate(similarities)]
    scored_pairs = []
    for (i, a), (j, b) in combinations(enumerate(claims), 2):
        similarity = similarities[i][j]
        is_nearest = similarity == nearest[i] or similarities[j][i] == nearest[j]
        is_related = is_nearest and not a.content.isdisjoint(b.content)
        threshold = MIN_NEAREST_SIMILARITY if is_related else MIN_SIMILARITY
        if similarity >= threshold and _can_contradict(a, b):
            scored_pairs.append((similarity, a, b))

    scored_pairs.sort(key=lambda pair: -pair[0])
    return [(a, b) for _, a, b in scored_pairs]


def _find_highest_similarity(row: Sequence[float], own_index: int) -> float:
    """Return a claim's similarity to its nearest neighbor."""
    return max((similarity for index, similarity in enumerate(row) if index != own_index), default=0.0)


def _can_contradict(a: Meaning, b: Meaning) -> bool:
    first = a.statement
    second = b.statement
    if first.source != second.source and all(_SELF_REPORT.match(s.text) for s in (first, second)):
        return False  # two people who talk about themselves
    return not (has_different_names(a, b) or has_different_times(a, b) or _has_two_subjects(a, b))


def _has_two_subjects(a: Meaning, b: Meaning) -> bool:
    """Return whether the statements have different subjects, such as `the iOS app` and `the web app`."""
    first = _list_subject_terms(a)
    second = _list_subject_terms(b)
    may_be_synonyms = len(first) == len(second) == 1
    return not (may_be_synonyms or b.content.issuperset(first) or a.content.issuperset(second))


def _list_subject_terms(meaning: Meaning) -> list[str]:
    match = _SUBJECT_PATTERN.match(meaning.statement.assertion)
    return load_lexicon().list_content(match[1]) if match else []


class SentenceClassifier(Protocol):
    """The subset of the `LocalModels` interface that this module uses."""

    name: str

    def measure_similarities(self, sentences: Sequence[str]) -> list[list[float]]: ...

    def score_contradiction(self, premise: str, hypothesis: str) -> float: ...


def find_contradictions(
    statements: Sequence[Statement], evaluate: SentenceClassifier
) -> tuple[list[Contradiction], list[str]]:
    """Find contradictions with the heuristics and the model.

    Returns:
        The contradictions, and notes that name the model and report any truncation of the input.
    """
    notes = [f"analyzed locally with {evaluate.name} and heuristics"]
    if len(statements) >= MAX_STATEMENTS:
        notes.append(f"only the first {MAX_STATEMENTS} sentences were read; split the texts")
    pairs = _list_pairs(statements, evaluate)
    if len(pairs) > MAX_EVALUATED_PAIRS:
        notes.append(
            f"the model read only the {MAX_EVALUATED_PAIRS} most similar of {len(pairs)} pairs; split the texts"
        )

    contradictions = {(c.first, c.second): c for c in text_claims.find_contradictions(statements)}
    label = f"local model: {evaluate.name}"
    for a, b in pairs[:MAX_EVALUATED_PAIRS]:
        if not _is_contradiction(a.statement.assertion, b.statement.assertion, evaluate):
            continue
        key = (a.statement.claim, b.statement.claim)
        if key in contradictions:
            contradictions[key] = replace(contradictions[key], found_by=f"{contradictions[key].found_by}; {label}")
        else:
            contradiction = text_claims.build_contradiction(
                a, b, text_claims.Suspicion(label, "ask both for their evidence")
            )
            contradictions[key] = replace(contradiction, found_by=label)
    return list(contradictions.values()), notes


def _is_contradiction(first: str, second: str, classifier: SentenceClassifier) -> bool:
    for premise, hypothesis in ((first, second), (second, first)):
        if classifier.score_contradiction(premise, hypothesis) < MIN_CONTRADICTION_SCORE:
            return False
    return True


def _list_pairs(statements: Sequence[Statement], classifier: SentenceClassifier) -> list[tuple[Meaning, Meaning]]:
    first_by_text: dict[str, Statement] = {}
    for statement in filter(text_claims.is_claim, statements):
        first_by_text.setdefault(statement.assertion, statement)
    texts = [text for text in first_by_text if len(text.split()) >= MIN_CLAIM_WORDS]
    if len(texts) < 2:
        return []
    return choose_pairs([read_meaning(first_by_text[text]) for text in texts], classifier.measure_similarities(texts))
