"""Chooses the pairs of statements that are about the same thing.

An inference model assumes that two sentences describe one situation, so it calls many unrelated ones contradictory.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import combinations

from .statement_meaning import Meaning, load_lexicon
from .text_claims import has_different_names, has_different_times

MIN_SIMILARITY = 0.5
MIN_NEAREST_SIMILARITY = 0.3  # for a statement and the one most similar to it, if they share a word
_SUBJECT_PATTERN = re.compile(r"(?i)(?:the|our) ((?:[\w-]+ ){1,3}?)(?:is|are|was|were|has|have|will)\b")
_SELF_REPORT = re.compile(r"(?:I|My)\b(?! (?:\S+ )?(?:think|believe|guess|heard|saw|found|checked|measured|sure)\b)")


def choose_pairs(claims: Sequence[Meaning], similarities: Sequence[Sequence[float]]) -> list[tuple[Meaning, Meaning]]:
    """Return the pairs that a model should judge, the most similar first."""
    nearest = [max((s for j, s in enumerate(row) if j != i), default=0.0) for i, row in enumerate(similarities)]
    chosen = []
    for (i, a), (j, b) in combinations(enumerate(claims), 2):
        similarity = similarities[i][j]
        is_nearest = similarity == nearest[i] or similarities[j][i] == nearest[j]
        is_related = is_nearest and not a.content.isdisjoint(b.content)
        if similarity >= (MIN_NEAREST_SIMILARITY if is_related else MIN_SIMILARITY) and _can_contradict(a, b):
            chosen.append((similarity, a, b))
    return [(a, b) for _, a, b in sorted(chosen, key=lambda pair: -pair[0])]


def _can_contradict(a: Meaning, b: Meaning) -> bool:
    first, second = a.statement, b.statement
    is_about_two_people = first.source != second.source and all(_SELF_REPORT.match(s.text) for s in (first, second))
    return not (
        is_about_two_people or has_different_names(a, b) or has_different_times(a, b) or _has_two_subjects(a, b)
    )


def _has_two_subjects(a: Meaning, b: Meaning) -> bool:
    """Return whether each statement begins with a thing that the other does not name: `the iOS app`, `the web app`."""
    first, second = (_list_subject_terms(m) for m in (a, b))
    may_be_synonyms = len(first) == len(second) == 1
    return not (may_be_synonyms or b.content.issuperset(first) or a.content.issuperset(second))


def _list_subject_terms(meaning: Meaning) -> list[str]:
    found = _SUBJECT_PATTERN.match(meaning.statement.assertion)
    return load_lexicon().list_content(found[1]) if found else []
