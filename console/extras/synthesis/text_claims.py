"""Finds potentially contradictory statements with keyword heuristics. Each result names the heuristic that matched.

The heuristics look for objections, and for statements on the same subject that differ in a number, date, negation,
antonym, cause, or owner. They do not understand the text, so the results need to be reviewed.

Statements are compared as `Meaning` objects, which hold two sets of word stems. `content` is the main clause without
filler words and negations. `subject` is `content` without the words that have an antonym, so "The failover is fast" and
"The failover is slow" have the same subject. `statement.source` is the speaker, or the file name if there is none.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from enum import IntEnum
from itertools import combinations, pairwise
from typing import NamedTuple

from console.util.structs import replace

from .claim import Claim, Contradiction, Statement
from .statement_figures import EXACT_KINDS
from .statement_meaning import AntonymSides, Meaning, Words, load_lexicon, read_meaning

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
MIN_SIMILARITY = 0.33  # shared words as a fraction of the union of both subjects
MIN_DIALOGUE_SIMILARITY = 0.25  # the same, for two speakers who share a rare word or a measurement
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


class Suspicion(NamedTuple):
    """Why two statements may contradict each other."""

    heuristic: str  # its display name
    test: str  # a suggested way to check which statement is true
    figures: tuple[str, str] | None = None  # the two conflicting amounts, if that is the reason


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
    claim_meanings = [meaning for meaning in meanings if is_claim(meaning.statement)]
    mentions = Counter[str]()
    for meaning in meanings:
        mentions.update(meaning.subject)

    pairs = []
    for a, b in combinations(claim_meanings, 2):
        if a.content.isdisjoint(b.content):
            continue
        suspicion = _find_suspicion(a, b, mentions)
        if suspicion is not None:
            pairs.append(_SuspectedPair(a, b, suspicion))

    # An objection such as "I disagree" need not share any words with the statement that it follows.
    paired_replies = {pair.second.statement for pair in pairs}
    for previous, reply in pairwise(meanings):
        if reply.statement not in paired_replies and _is_objection(previous, reply):
            pairs.append(_SuspectedPair(previous, reply, Suspicion("an objection", "ask both for their evidence")))

    pairs.sort(key=lambda pair: -_measure_similarity(pair.first.content, pair.second.content))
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
    # A kind that `b` does not name defaults to the names in `a`, so it never counts as different.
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
    claims = (a.statement.claim, b.statement.claim)
    shared_terms = a.content & b.content
    topic = _quote_terms(a, shared_terms) or _quote_terms(b, shared_terms) or _quote_terms(a, a.content)
    proposal = propose_resolution(*claims, suspicion.figures)
    return Contradiction(
        topic, *claims, suspicion.test, found_by=f"rule of thumb: {suspicion.heuristic}", proposal=proposal
    )


def _quote_terms(meaning: Meaning, terms: Words) -> str:
    """Return the given terms as they are written in the statement."""
    written_words = re.findall(r"[a-z][\w'-]+", meaning.statement.assertion.lower())
    matching_words = [word for word in written_words if terms.intersection(load_lexicon().split_terms(word))]
    return " ".join(dict.fromkeys(matching_words))[:MAX_TOPIC_LENGTH]


def _find_suspicion(a: Meaning, b: Meaning, mentions: Mapping[str, int]) -> Suspicion | None:
    """Return the first heuristic that matches a pair, or None.

    Args:
        mentions: The number of statements that have each word in their subject.
    """
    if a.statement.text == b.statement.text:
        return None
    # These two apply even if the statements name different things, because the names may be the conflict.
    if suspicion := _compare_attributions(a, b) or _find_reversed_comparison(a, b):
        return suspicion
    if has_different_names(a, b):
        return None

    if _rejects_amount(a, b) or _rejects_amount(b, a):
        return Suspicion("an amount proposed and rejected", "find out which amount is needed")
    if _denies_subject(a, b) or _denies_subject(b, a):
        return Suspicion("present and absent", "check whether it exists")
    # Statements about different days either conflict in the day, or describe different events.
    if choices := _find_different_choices(a, b):
        return _compare_choices(a, b, *choices)

    is_dialogue = _is_dialogue(a, b, mentions)
    if not is_dialogue and not _is_same_subject(a.subject, b.subject):
        return None
    return _compare_antonyms(a, b) or _compare_figures(a, b) or _compare_negations(a, b, is_dialogue=is_dialogue)


def _is_dialogue(a: Meaning, b: Meaning, mentions: Mapping[str, int]) -> bool:
    """Return whether two speakers appear to discuss the same topic, based on shared measurements or rare words."""
    if a.statement.source == b.statement.source:
        return False

    shared_terms = a.subject & b.subject
    has_same_measure = a.figures and b.figures and len(a.content & b.content) >= MIN_SHARED_WORDS
    if not has_same_measure and not any(mentions[word] <= MAX_RARE_MENTIONS for word in shared_terms):
        return False

    is_covered = 2 * len(shared_terms) >= min(len(a.subject), len(b.subject))
    return is_covered and _measure_similarity(a.subject, b.subject) >= MIN_DIALOGUE_SIMILARITY


def _compare_attributions(a: Meaning, b: Meaning) -> Suspicion | None:
    """Detect different causes or owners: "The disk caused the outage" and "The network caused the outage"."""
    first = a.attribution
    second = b.attribution
    if first is None or second is None or _is_either_negated(a, b):
        return None
    is_same_question = first.attribute == second.attribute and _is_either_subset(first.topic, second.topic)
    if not is_same_question or _is_either_subset(first.answer, second.answer):
        return None
    answers = f"{_quote_terms(a, first.answer)} or {_quote_terms(b, second.answer)}"
    return Suspicion(f"another {first.attribute}", f"find out the {first.attribute}: {answers}")


def _find_reversed_comparison(a: Meaning, b: Meaning) -> Suspicion | None:
    """Detect swapped sides: "Reads are faster than writes" and "Writes are faster than reads"."""
    first = a.comparison
    second = b.comparison
    if first is None or second is None or first == second or _is_either_negated(a, b):
        return None
    has_swapped_sides = _is_same_subject(first.left, second.right) and _is_same_subject(first.right, second.left)
    if has_swapped_sides and _is_same_subject(first.comparative, second.comparative):
        return Suspicion("a reversed comparison", "compare the two under the same conditions")
    return None


def _find_different_choices(a: Meaning, b: Meaning) -> tuple[Words, Words] | None:
    """Return the words with which two statements name mutually exclusive options, such as Monday and Friday.

    Returns None if there are no such words.
    """
    for group in load_lexicon().choices:
        choice = a.content & group
        other_choice = b.content & group
        if choice and other_choice and choice.isdisjoint(other_choice):
            return choice, other_choice
    return None


def _compare_choices(a: Meaning, b: Meaning, choice: Words, other_choice: Words) -> Suspicion | None:
    """Detect one event at two times: "The release is on Monday" and "The release is on Friday"."""
    if _is_either_negated(a, b) or not _is_same_subject(a.subject - choice, b.subject - other_choice):
        return None
    return Suspicion("different times", f"look it up: {_quote_terms(a, choice)} or {_quote_terms(b, other_choice)}")


def _compare_antonyms(a: Meaning, b: Meaning) -> Suspicion | None:
    """Detect opposite words: "The failover is fast" and "The failover is slow"."""
    if not _is_opposed(a.antonym_sides, b.antonym_sides) or _is_either_negated(a, b):
        return None
    if _is_plan_and_fact(a, b) or _describes_change_over_time(a, b):
        return None
    if _has_two_opposites(a, b):  # these agree: "More replicas are slower" and "Fewer replicas are faster"
        return None
    return Suspicion("opposite words", "find a case that shows which of the two holds")


def _compare_figures(a: Meaning, b: Meaning) -> Suspicion | None:
    """Detect different numbers: "Recovery takes 10 seconds" and "Recovery takes 2 minutes"."""
    figures = _find_different_figures(a, b)
    if figures is None or _is_either_negated(a, b) or has_different_times(a, b) or _is_enumeration(a, b):
        return None
    own_figure, other_figure = figures
    is_time_or_date = any(figure.kind in EXACT_KINDS and figure.text == own_figure for figure in a.figures)
    if is_time_or_date:
        return Suspicion("different times", f"look it up: {own_figure} or {other_figure}")
    return Suspicion("different figures", f"measure it: {own_figure} or {other_figure}", figures)


def _compare_negations(a: Meaning, b: Meaning, *, is_dialogue: bool) -> Suspicion | None:
    """Detect a denial: "The backup covers PD" and "The backup does not cover PD"."""
    if a.is_negated == b.is_negated or has_different_times(a, b) or _is_plan_and_fact(a, b):
        return None
    # With an antonym or another number, the two may agree: "It is slow" and "It is not fast".
    if _is_opposed(a.antonym_sides, b.antonym_sides) or _find_different_figures(a, b):
        return None
    if not _is_denial(a, b, is_dialogue=is_dialogue):
        return None
    return Suspicion("with and without a not", "look for a case that contradicts the negative statement")


def _is_either_negated(a: Meaning, b: Meaning) -> bool:
    return a.is_negated or b.is_negated


def _describes_change_over_time(a: Meaning, b: Meaning) -> bool:
    """Return whether the statements refer to different times, and also differ in a number or in their subject."""
    if not has_different_times(a, b):
        return False
    return _find_different_figures(a, b) is not None or not _is_same_subject(a.subject, b.subject)


def _is_plan_and_fact(a: Meaning, b: Meaning) -> bool:
    """Return whether exactly one statement is a plan, which does not contradict the current state."""
    return _is_plan(a) != _is_plan(b)


def _is_plan(meaning: Meaning) -> bool:
    return _PLAN_PATTERN.search(meaning.statement.text.lower()) is not None


def _is_enumeration(a: Meaning, b: Meaning) -> bool:
    """Return whether one speaker lists figures for two different things."""
    return a.statement.source == b.statement.source and not _is_either_subset(a.subject, b.subject)


def _is_denial(a: Meaning, b: Meaning, *, is_dialogue: bool) -> bool:
    """Return whether two statements, one of them negated, share enough words for one to be a denial of the other."""
    shared_count = len(a.subject & b.subject)
    if a.antonym_sides.keys() & b.antonym_sides.keys():  # `subject` omits antonyms, so count them as one shared word
        shared_count += 1
    if not is_dialogue:
        shorter_length = min(len(a.content), len(b.content))
        return shared_count >= max(MIN_SHARED_WORDS, MIN_DENIED_SHARE * shorter_length)
    if shared_count >= MIN_SHARED_WORDS:
        return True

    # A count contradicts a `no`, as in `We lost no data` and `200 orders were lost`.
    denial, other = (a, b) if a.is_negated else (b, a)
    return bool(other.figures and not denial.antonym_sides and re.search(r"(?i)\bno\b", denial.statement.text))


def _is_opposed(sides: AntonymSides, other_sides: AntonymSides) -> bool:
    """Return whether two statements use opposite words from the same antonym pair, such as `fast` and `slow`."""
    # A pair that the other statement does not use defaults to the same side, so it never counts as opposed.
    return any(side != other_sides.get(pair_index, side) for pair_index, side in sides.items())


def _has_two_opposites(a: Meaning, b: Meaning) -> bool:
    return _count_opposed_terms(a, b) > 1 and _count_opposed_terms(b, a) > 1


def _count_opposed_terms(meaning: Meaning, other_meaning: Meaning) -> int:
    sides_by_term = load_lexicon().antonym_sides
    return sum(_is_opposed(sides_by_term.get(term, {}), other_meaning.antonym_sides) for term in meaning.content)


def _is_either_subset(words: Words, other_words: Words) -> bool:
    return words <= other_words or other_words <= words


def _is_same_subject(words: Words, other_words: Words) -> bool:
    """Return whether the shared words make up enough of both the smaller set and the union of the two sets."""
    is_covered = len(words & other_words) >= MIN_OVERLAP * min(len(words), len(other_words))
    return is_covered and _measure_similarity(words, other_words) >= MIN_SIMILARITY


def _measure_similarity(words: Words, other_words: Words) -> float:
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
    # The other statement must start with what is absent: "We have no backups" and "Backups run nightly".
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
