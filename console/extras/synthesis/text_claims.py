"""Finds potentially contradictory statements with keyword heuristics. Each result names the heuristic that matched.

The heuristics look for objections, and for statements on the same subject that differ in a number, date, negation,
antonym, cause, or owner. They do not understand the text, so the results need to be reviewed.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from itertools import combinations, pairwise
from typing import NamedTuple

from console.util.structs import replace

from .claim import Claim, Contradiction, Statement
from .statement_meaning import EXACT_KINDS, Meaning, Words, load_lexicon, read_meaning

_FIGURES_RULE = "different figures"
_OBSERVATION_PATTERN = re.compile(
    r"\b(?:(?:i|we) (?:have )?(?:measured|timed|tested|checked|saw|observed)|as measured"
    r"|(?:logs?|graphs?|metrics|dashboard|benchmark|report) (?:shows?|showed|says?))\b",
    re.IGNORECASE,
)
_GUESS_PATTERN = re.compile(
    r"\b(?:i (?:think|guess|believe|assume|heard)|probably|maybe|perhaps|might)\b", re.IGNORECASE
)
_GOAL_PATTERN = re.compile(r"\b(?:should|shouldn't|must|ought|let's|want|prefer|propose)\b", re.IGNORECASE)
MAX_FOUND = 50
MIN_OVERLAP = 0.66  # shared words as a fraction of the shorter subject
MIN_LIKENESS = 0.33  # shared words as a fraction of the union of both subjects
MIN_EXCHANGE_LIKENESS = 0.25
MIN_SHARED_WORDS = 2  # shared words required for a negation to count as a contradiction
MIN_DENIED_SHARE = 0.75  # fraction of the shorter statement that must be shared for a negation to count
MIN_DIFFERENCE = 0.1  # numbers with a smaller relative difference are treated as equal
MAX_RARE_MENTIONS = 2  # a word is rare if at most this many statements have it in their subject
MAX_TOPIC_LENGTH = 100  # characters
_PLAN_PATTERN = re.compile(r"(?i)\b(?:should|must|will|would|could|needs?|needed|missing|planned|important|let's)\b")
_TIME_PATTERN = re.compile(r"\b(?:before|after|during|yesterday|today|tomorrow|last|next|now)\b")
_OBJECTION_PATTERN = re.compile(
    r"(?i)no, |i (?:disagree|object|doubt (?:that|it)|(?:do not|don.t) (?:agree|think so))|on the contrary"
    r"|(?:(?:that|this)(?:.s| is) )?(?:not (?:true|right|correct)|wrong[,.:])"
)
_PROPOSAL_PATTERN = re.compile(r"(?i)\b(?:should|let's|propose|suggest|keep|stay|stick)\b")
_UNFIT_PATTERN = re.compile(r"(?i)(?:\bnot|n.t) (?:be )?(?:enough|sufficient)\b|\btoo \w+|\binsufficient\b")
_NO_SPEAKERS = ("action", "decision", "decided")  # line labels that mark outcomes rather than speakers
Suspicion = tuple[str, str]  # (heuristic name, suggested way to check which statement is true)


class _Support(IntEnum):
    """How well a claim is supported, judging by its wording."""

    GUESS = -1
    ASSERTION = 0
    OBSERVATION = 1


class _SuspectedPair(NamedTuple):
    first: Meaning
    second: Meaning
    suspicion: Suspicion


def propose_resolution(first_claim: Claim, second_claim: Claim, figures: tuple[str, str] | None) -> str:
    """Suggest how to proceed until the two claims have been tested.

    Args:
        figures: The conflicting numbers in the two claims, if any.
    """
    weaker, stronger = sorted((first_claim, second_claim), key=_rate_support)
    if _rate_support(weaker) < _rate_support(stronger):
        is_observed = _rate_support(stronger) is _Support.OBSERVATION
        reason = "it cites an observation" if is_observed else "the other is worded as a guess"
        return f"go with the statement by {stronger.source} ({stronger.evidence}), because {reason}"

    goals = [claim for claim in (first_claim, second_claim) if _GOAL_PATTERN.search(claim.says)]
    if len(goals) == 1:
        goal = f"{goals[0].source} ({goals[0].evidence})"
        return f"treat the statement by {goal} as the goal, and the other as the state to change"
    if goals:
        return "both are preferences: agree on exit criteria, then try the one that is easier to revert"
    if figures is not None:
        return f"plan for the worse of {figures[0]} and {figures[1]} until both are measured under the same conditions"
    return "neither is better supported: plan for the worse case, and ask each side when and where it was true"


def _rate_support(claim: Claim) -> _Support:
    if _GUESS_PATTERN.search(claim.says):
        return _Support.GUESS
    if _OBSERVATION_PATTERN.search(claim.says):
        return _Support.OBSERVATION
    return _Support.ASSERTION


def find_contradictions(statements: Iterable[Statement]) -> list[Contradiction]:
    """Return potentially contradictory pairs of statements, most similar first."""
    meanings = [read_meaning(statement) for statement in statements]
    claims = [meaning for meaning in meanings if is_claim(meaning.statement)]
    mentions = Counter[str]()
    for meaning in meanings:
        mentions.update(meaning.subject)

    pairs = []
    for a, b in combinations(claims, 2):
        if a.content.isdisjoint(b.content):
            continue
        suspicion = next(_find_suspicions(a, b, mentions), None)
        if suspicion is not None:
            pairs.append(_SuspectedPair(a, b, suspicion))

    paired_replies = {pair.second.statement for pair in pairs}
    for previous, reply in pairwise(meanings):
        if reply.statement not in paired_replies and _is_objection(previous, reply):
            pairs.append(_SuspectedPair(previous, reply, ("an objection", "ask both for their evidence")))

    pairs.sort(key=lambda pair: -_measure_likeness(pair.first.content, pair.second.content))
    return [build_contradiction(*pair) for pair in pairs[:MAX_FOUND]]


def settle_contradiction(contradiction: Contradiction, decisions: Sequence[str]) -> Contradiction:
    """Mark a contradiction as resolved by the latest decision on the same subject, if there is one."""
    list_content = load_lexicon().list_content
    subject = set(list_content(contradiction.first.says)).intersection(list_content(contradiction.second.says))
    for decision in reversed(decisions):
        shared_terms = subject.intersection(list_content(decision))
        if len(shared_terms) > len(subject) / 2:
            return replace(contradiction, result=f"decided: {decision}", proposal="")
    return contradiction


def is_claim(statement: Statement) -> bool:
    """Return whether a statement is a claim rather than a question, action item, or decision."""
    return not statement.is_open and statement.source.lower() not in _NO_SPEAKERS


def has_different_names(a: Meaning, b: Meaning) -> bool:
    """Return whether the statements refer to different instances of the same kind, such as `tikv1` and `tikv2`."""
    return any(names.isdisjoint(b.names.get(kind, names)) for kind, names in a.names.items())


def has_different_times(a: Meaning, b: Meaning) -> bool:
    """Return whether the statements refer to different times, such as `before` and `after`."""
    times = set(_TIME_PATTERN.findall(a.statement.text.lower()))
    other_times = set(_TIME_PATTERN.findall(b.statement.text.lower()))
    if not times or not other_times:
        return False
    return times.isdisjoint(other_times)


def build_contradiction(a: Meaning, b: Meaning, suspicion: Suspicion) -> Contradiction:
    """Build a `Contradiction` for a pair of statements, including its topic and a proposed resolution."""
    rule, test = suspicion
    claims = (a.statement.claim, b.statement.claim)
    shared_terms = a.content & b.content
    topic = _quote_terms(a, shared_terms) or _quote_terms(b, shared_terms) or _quote_terms(a, a.content)
    figures = _find_different_figures(a, b) if rule == _FIGURES_RULE else None
    proposal = propose_resolution(*claims, figures)
    return Contradiction(topic, *claims, test, found_by=f"rule of thumb: {rule}", proposal=proposal)


def _quote_terms(meaning: Meaning, terms: Words) -> str:
    """Return the given terms as they are written in the statement."""
    written_words = re.findall(r"[a-z][\w'-]+", meaning.statement.assertion.lower())
    matching_words = [word for word in written_words if terms.intersection(load_lexicon().split_terms(word))]
    return " ".join(dict.fromkeys(matching_words))[:MAX_TOPIC_LENGTH]


def _find_suspicions(a: Meaning, b: Meaning, mentions: Mapping[str, int]) -> Iterator[Suspicion]:
    """Yield the heuristics that match a pair, in order of precedence. The caller uses only the first.

    Args:
        mentions: The number of statements that have each word in their subject.
    """
    if a.statement.text == b.statement.text:
        return
    is_affirmed = not (a.is_negated or b.is_negated)
    if is_affirmed:
        yield from _compare_answers(a, b)
    if has_different_names(a, b):
        return
    if _rejects_amount(a, b) or _rejects_amount(b, a):
        yield "an amount proposed and rejected", "find out which amount is needed"
    if _denies_subject(a, b) or _denies_subject(b, a):
        yield "present and absent", "check whether it exists"

    for group in load_lexicon().choices:  # mutually exclusive words, such as weekdays
        choice = a.content & group
        other_choice = b.content & group
        if choice and other_choice and choice.isdisjoint(other_choice):
            if is_affirmed and _is_same_subject(a.subject - choice, b.subject - other_choice):
                yield "different times", f"look it up: {_quote_terms(a, choice)} or {_quote_terms(b, other_choice)}"
            return

    is_exchange = _is_exchange(a, b, mentions)
    if is_exchange or _is_same_subject(a.subject, b.subject):
        yield from _compare_claims(a, b, is_exchange=is_exchange)


def _is_exchange(a: Meaning, b: Meaning, mentions: Mapping[str, int]) -> bool:
    """Return whether two speakers appear to discuss the same topic, based on shared measurements or rare words."""
    if a.statement.source == b.statement.source:
        return False

    shared_terms = a.subject & b.subject
    has_same_measure = a.figures and b.figures and len(a.content & b.content) >= MIN_SHARED_WORDS
    if not has_same_measure and not any(mentions[word] <= MAX_RARE_MENTIONS for word in shared_terms):
        return False

    is_covered = 2 * len(shared_terms) >= min(len(a.subject), len(b.subject))
    return is_covered and _measure_likeness(a.subject, b.subject) >= MIN_EXCHANGE_LIKENESS


def _compare_answers(a: Meaning, b: Meaning) -> Iterator[Suspicion]:
    """Detect conflicting causes or owners, and reversed comparisons."""
    if a.role and b.role:
        role, about, answer = a.role
        other_role, other_about, other_answer = b.role
        if role == other_role and _is_either_subset(about, other_about) and not _is_either_subset(answer, other_answer):
            yield (
                f"another {role}",
                f"find out the {role}: {_quote_terms(a, answer)} or {_quote_terms(b, other_answer)}",
            )

    both_compare = a.comparison and b.comparison and a.comparison != b.comparison
    if both_compare and all(map(_is_same_subject, a.comparison, reversed(b.comparison))):
        yield "a reversed comparison", "compare the two under the same conditions"


def _compare_claims(a: Meaning, b: Meaning, *, is_exchange: bool) -> Iterator[Suspicion]:
    """Detect conflicts between two statements on the same subject.

    A plan does not count as contradicting the current state.
    """
    is_same_mood = _is_plan(a) == _is_plan(b)
    is_other_time = has_different_times(a, b)
    is_affirmed = not (a.is_negated or b.is_negated)
    has_antonyms = _is_opposed(a.ends, b.ends)
    figures = _find_different_figures(a, b)

    is_sequence = False  # whether the statements describe a change over time
    if is_other_time:
        is_sequence = figures is not None or not _is_same_subject(a.subject, b.subject)
    is_comparable = is_affirmed and is_same_mood and not is_sequence
    # Statements with two pairs of antonyms agree: `more replicas are slower` and `fewer replicas are faster`.
    if has_antonyms and is_comparable and not _has_two_opposites(a, b):
        yield "opposite words", "find a case that shows which of the two holds"
    if is_other_time:
        return

    if figures and is_affirmed and not _is_enumeration(a, b):
        own_figure, other_figure = figures
        if any(figure.kind in EXACT_KINDS and figure.text == own_figure for figure in a.figures):
            yield "different times", f"look it up: {own_figure} or {other_figure}"
        else:
            yield _FIGURES_RULE, f"measure it: {own_figure} or {other_figure}"

    if has_antonyms or figures:
        return
    if a.is_negated != b.is_negated and is_same_mood and _is_denial(a, b, is_exchange=is_exchange):
        yield "with and without a not", "look for a case that contradicts the negative statement"


def _is_plan(meaning: Meaning) -> bool:
    return _PLAN_PATTERN.search(meaning.statement.text.lower()) is not None


def _is_enumeration(a: Meaning, b: Meaning) -> bool:
    """Return whether one speaker lists figures for two different things."""
    return a.statement.source == b.statement.source and not _is_either_subset(a.subject, b.subject)


def _is_denial(a: Meaning, b: Meaning, *, is_exchange: bool) -> bool:
    """Return whether the negated statement of a pair shares enough with the other one to deny it."""
    shared_count = len(a.subject & b.subject)
    if a.ends.keys() & b.ends.keys():
        shared_count += 1
    if not is_exchange:
        shorter_length = min(len(a.content), len(b.content))
        return shared_count >= max(MIN_SHARED_WORDS, MIN_DENIED_SHARE * shorter_length)
    if shared_count >= MIN_SHARED_WORDS:
        return True

    # A count contradicts a `no`, as in `We lost no data` and `200 orders were lost`.
    denial, other = (a, b) if a.is_negated else (b, a)
    return bool(other.figures and not denial.ends and re.search(r"(?i)\bno\b", denial.statement.text))


def _is_opposed(ends: Mapping[int, bool], other_ends: Mapping[int, bool]) -> bool:
    """Return whether the two take opposite sides of any antonym pair."""
    return any(side != other_ends.get(pair_index, side) for pair_index, side in ends.items())


def _has_two_opposites(a: Meaning, b: Meaning) -> bool:
    return _count_opposed_terms(a, b) > 1 and _count_opposed_terms(b, a) > 1


def _count_opposed_terms(meaning: Meaning, other_meaning: Meaning) -> int:
    known_ends = load_lexicon().ends
    return sum(_is_opposed(known_ends.get(term, {}), other_meaning.ends) for term in meaning.content)


def _is_either_subset(words: Words, other_words: Words) -> bool:
    return words <= other_words or other_words <= words


def _is_same_subject(words: Words, other_words: Words) -> bool:
    is_covered = len(words & other_words) >= MIN_OVERLAP * min(len(words), len(other_words))
    return is_covered and _measure_likeness(words, other_words) >= MIN_LIKENESS


def _measure_likeness(words: Words, other_words: Words) -> float:
    return len(words & other_words) / max(1, len(words | other_words))


def _is_objection(claim: Meaning, reply: Meaning) -> bool:
    """Return whether a reply objects to another speaker's claim.

    A `no` that follows a question or a negative statement is not an objection.
    """
    match = _OBJECTION_PATTERN.match(reply.statement.text)
    if match is None or claim.statement.is_open or claim.statement.source == reply.statement.source:
        return False
    return not (claim.is_negated and match[0].lower() == "no, ")


def _rejects_amount(rejection: Meaning, proposal: Meaning) -> bool:
    """Return whether one speaker says that an amount proposed by another speaker is too small or too large."""
    if rejection.statement.source == proposal.statement.source or proposal.is_negated:
        return False
    if not rejection.figures or not proposal.figures:
        return False

    rejected = rejection.figures[0]
    proposed = proposal.figures[0]
    if rejected.value != proposed.value or rejected.kind != proposed.kind:
        return False

    proposal_text = proposal.statement.text
    if not _PROPOSAL_PATTERN.search(proposal_text) or _UNFIT_PATTERN.search(proposal_text):
        return False
    return bool(_UNFIT_PATTERN.search(rejection.statement.text)) and rejection.subject <= proposal.subject


def _denies_subject(denial: Meaning, other_meaning: Meaning) -> bool:
    """Return whether `denial` states that the subject of the other statement does not exist."""
    if not denial.absent or other_meaning.is_negated or _PLAN_PATTERN.search(other_meaning.statement.text):
        return False
    return other_meaning.terms[: len(denial.absent)] == denial.absent


def _find_different_figures(a: Meaning, b: Meaning) -> tuple[str, str] | None:
    """Return the first pair of numbers that have the same kind of unit but different values."""
    other_by_kind = {figure.kind: figure for figure in b.figures}
    for figure in a.figures:
        other = other_by_kind.get(figure.kind)
        if other is None:
            continue
        tolerance = 0.0 if figure.kind in EXACT_KINDS else MIN_DIFFERENCE
        if abs(other.value - figure.value) > tolerance * max(abs(figure.value), abs(other.value)):
            return figure.text, other.text
    return None
