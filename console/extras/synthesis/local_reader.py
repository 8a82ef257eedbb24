"""Finds contradictions in texts with the rules of thumb and a model on this machine, and says who found each."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Protocol

from . import text_claims
from .candidate_pairs import choose_pairs
from .claim import Contradiction
from .statement import MAX_STATEMENTS, Statement
from .statement_meaning import Meaning, read_meaning

MAX_JUDGED_PAIRS = 300
MIN_CONTRADICTION_SCORE = 0.9  # in both directions: one alone also flags statements that merely differ
MIN_CLAIM_WORDS = 3


class SentenceJudge(Protocol):
    """The part of `LocalModels` that the reader uses."""

    name: str

    def measure_similarities(self, sentences: Sequence[str]) -> list[list[float]]: ...

    def score_contradiction(self, premise: str, hypothesis: str) -> float: ...


def find_contradictions(statements: Sequence[Statement], judge: SentenceJudge) -> tuple[list[Contradiction], list[str]]:
    """Return the contradictions of the rules and of the model, and notes on who read the texts and on what was cut."""
    notes = [f"texts read on this machine by {judge.name} and by rules of thumb"]
    if len(statements) >= MAX_STATEMENTS:
        notes.append(f"only the first {MAX_STATEMENTS} sentences were read; split the texts")
    pairs = _list_pairs(statements, judge)
    if len(pairs) > MAX_JUDGED_PAIRS:
        notes.append(f"the model read only the {MAX_JUDGED_PAIRS} most similar of {len(pairs)} pairs; split the texts")
    found = {(c.first, c.second): c for c in text_claims.find_contradictions(statements)}
    label = f"local model: {judge.name}"
    for a, b in pairs[:MAX_JUDGED_PAIRS]:
        texts, key = (a.statement.assertion, b.statement.assertion), (a.statement.claim, b.statement.claim)
        if any(judge.score_contradiction(*order) < MIN_CONTRADICTION_SCORE for order in (texts, texts[::-1])):
            continue
        if key in found:
            found[key] = replace(found[key], found_by=f"{found[key].found_by}; {label}")
        else:
            contradiction = text_claims.build_contradiction(a, b, (label, "ask both for their evidence"))
            found[key] = replace(contradiction, found_by=label)
    return list(found.values()), notes


def _list_pairs(statements: Sequence[Statement], judge: SentenceJudge) -> list[tuple[Meaning, Meaning]]:
    first_by_text: dict[str, Statement] = {}
    for statement in filter(text_claims.is_claim, statements):
        first_by_text.setdefault(statement.assertion, statement)
    texts = [text for text in first_by_text if len(text.split()) >= MIN_CLAIM_WORDS]
    if len(texts) < 2:
        return []
    return choose_pairs([read_meaning(first_by_text[text]) for text in texts], judge.measure_similarities(texts))
