"""Finds potentially contradictory statements with keyword heuristics. Each result names the heuristic that matched.

The heuristics look for objections, and for statements on the same subject that differ in a number, date, negation,
antonym, cause, or owner. They do not understand the text, so the results need to be reviewed.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import combinations, pairwise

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


def propose_resolution(first_claim: Claim, second_claim: Claim, figures: tuple[str, str] | None) -> str:
    """Suggest how to proceed until the two claims have been tested.

    Args:
        figures: The conflicting numbers in the two claims, if any.
    """
    weaker, stronger = sorted((first_claim, second_claim), key=_rate_support)
    if _rate_support(weaker) < _rate_support(stronger):
        reason = "it cites an observation" if _rate_support(stronger) > 0 else "the other is worded as a guess"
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


def _rate_support(claim: Claim) -> int:
    return -1 if _GUESS_PATTERN.search(claim.says) else int(bool(_OBSERVATION_PATTERN.search(claim.says)))


def find_contradictions(statements: Iterable[Statement]) -> list[Contradiction]:
    """Return potentially contradictory pairs of statements, most similar first."""
    meanings = [read_meaning(s) for s in statements]
    claims = [m for m in meanings if is_claim(m.statement)]
    mentions = Counter(word for m in meanings for word in m.subject)
    suspected_pairs = [
        (a, b, suspicion)
        for a, b in combinations(claims, 2)
        if not a.content.isdisjoint(b.content) and (suspicion := next(_find_suspicions(a, b, mentions), None))
    ]
    answered_statements = {b.statement for _, b, _ in suspected_pairs}
    suspected_pairs += [
        (a, b, ("an objection", "ask both for their evidence"))
        for a, b in pairwise(meanings)
        if b.statement not in answered_statements and _is_objection(a, b)
    ]
    suspected_pairs.sort(key=lambda pair: -_measure_likeness(pair[0].content, pair[1].content))
    return [build_contradiction(*pair) for pair in suspected_pairs[:MAX_FOUND]]


def settle_contradiction(contradiction: Contradiction, decisions: Sequence[str]) -> Contradiction:
    """Mark a contradiction as resolved by the latest decision on the same subject, if there is one."""
    list_content = load_lexicon().list_content
    subject = set(list_content(contradiction.first.says)).intersection(list_content(contradiction.second.says))
    for decision in reversed(decisions):
        if 2 * len(subject.intersection(list_content(decision))) > len(subject):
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
    times, other_times = (set(_TIME_PATTERN.findall(m.statement.text.lower())) for m in (a, b))
    return bool(times and other_times and not times & other_times)


def build_contradiction(a: Meaning, b: Meaning, suspicion: Suspicion) -> Contradiction:
    """Build a `Contradiction` for a pair of statements, including its topic and a proposed resolution."""
    (rule, test) = suspicion
    claims = (a.statement.claim, b.statement.claim)
    shared_terms = a.content & b.content
    topic = _quote_terms(a, shared_terms) or _quote_terms(b, shared_terms) or _quote_terms(a, a.content)
    proposal = propose_resolution(*claims, _find_different_figures(a, b) if rule == _FIGURES_RULE else None)
    return Contradiction(topic, *claims, test, found_by=f"rule of thumb: {rule}", proposal=proposal)


def _quote_terms(meaning: Meaning, terms: Words) -> str:
    """Return the given terms as they are written in the statement."""
    written_words = re.findall(r"[a-z][\w'-]+", meaning.statement.assertion.lower())
    return " ".join(dict.fromkeys(w for w in written_words if terms.intersection(load_lexicon().split_terms(w))))[:100]


def _find_suspicions(a: Meaning, b: Meaning, mentions: Mapping[str, int]) -> Iterator[Suspicion]:
    if a.statement.text == b.statement.text:
        return
    if not (a.is_negated or b.is_negated):
        yield from _compare_answers(a, b)
    if has_different_names(a, b):
        return
    if _rejects_amount(a, b) or _rejects_amount(b, a):
        yield "an amount proposed and rejected", "find out which amount is needed"
    if _denies_subject(a, b) or _denies_subject(b, a):
        yield "present and absent", "check whether it exists"
    for group in load_lexicon().choices:
        one = a.content & group
        other_terms = b.content & group
        if one and other_terms and not one & other_terms:
            if _is_same_subject(a.subject - one, b.subject - other_terms) and not (a.is_negated or b.is_negated):
                yield "different times", f"look it up: {_quote_terms(a, one)} or {_quote_terms(b, other_terms)}"
            return
    is_exchange = _is_exchange(a, b, mentions)
    if is_exchange or _is_same_subject(a.subject, b.subject):
        yield from _compare_claims(a, b, is_exchange=is_exchange)


def _is_exchange(a: Meaning, b: Meaning, mentions: Mapping[str, int]) -> bool:
    """Return whether two speakers appear to discuss the same topic, based on shared measurements or rare words."""
    shared_terms = a.subject & b.subject
    has_same_measure = a.figures and b.figures and len(a.content & b.content) >= MIN_SHARED_WORDS
    if a.statement.source == b.statement.source or not (
        has_same_measure or any(mentions[w] <= 2 for w in shared_terms)
    ):
        return False
    is_covered = 2 * len(shared_terms) >= min(len(a.subject), len(b.subject))
    return is_covered and _measure_likeness(a.subject, b.subject) >= MIN_EXCHANGE_LIKENESS


def _compare_answers(a: Meaning, b: Meaning) -> Iterator[Suspicion]:
    """Detect conflicting causes or owners, and reversed comparisons."""
    if a.role and b.role:
        (role, about, answer) = a.role
        (other_role, other_about, other_answer) = b.role
        is_same_question = role == other_role and (about <= other_about or other_about <= about)
        if is_same_question and answer - other_answer and other_answer - answer:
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
    texts = a.statement.text.lower(), b.statement.text.lower()
    is_same_mood = len({bool(_PLAN_PATTERN.search(text)) for text in texts}) == 1
    is_other_time = has_different_times(a, b)
    opposed_count = sum(end != b.ends.get(scale, end) for scale, end in a.ends.items())
    is_affirmed = not (a.is_negated or b.is_negated)
    figures = _find_different_figures(a, b)
    is_sequence = is_other_time and (figures or not _is_same_subject(a.subject, b.subject))
    # Statements with two pairs of antonyms agree: `more replicas are slower` and `fewer replicas are faster`.
    if opposed_count and is_affirmed and is_same_mood and not is_sequence and not _has_two_opposites(a, b):
        yield "opposite words", "find a case that shows which of the two holds"
    if is_other_time:
        return
    is_list = a.statement.source == b.statement.source and a.subject - b.subject and b.subject - a.subject
    if figures and is_affirmed and not is_list:
        is_time = any(kind in EXACT_KINDS and text == figures[0] for _, kind, text in a.figures)
        rule, test = ("different times", "look it up") if is_time else (_FIGURES_RULE, "measure it")
        yield rule, f"{test}: {figures[0]} or {figures[1]}"
    if a.is_negated != b.is_negated and is_same_mood and not (opposed_count or figures):
        shared_count = len(a.subject & b.subject)
        if a.ends.keys() & b.ends.keys():
            shared_count += 1
        denial, other = (a, b) if a.is_negated else (b, a)
        # For example, `We lost no data` and `200 orders were lost`.
        is_counted = bool(other.figures and not denial.ends and re.search(r"(?i)\bno\b", denial.statement.text))
        is_answer = is_exchange and (shared_count >= MIN_SHARED_WORDS or is_counted)
        if is_answer or shared_count >= max(MIN_SHARED_WORDS, MIN_DENIED_SHARE * min(len(a.content), len(b.content))):
            yield "with and without a not", "look for a case that contradicts the negative statement"


def _has_two_opposites(a: Meaning, b: Meaning) -> bool:
    ends = load_lexicon().ends
    return all(
        sum(
            any(end != other_meaning.ends.get(s, end) for s, end in ends.get(term, {}).items())
            for term in meaning.content
        )
        > 1
        for meaning, other_meaning in ((a, b), (b, a))
    )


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
    texts = rejection.statement.text, proposal.statement.text
    if rejection.statement.source == proposal.statement.source or proposal.is_negated:
        return False
    is_same_amount = any(
        rejected_figure[:2] == proposed_figure[:2]
        for rejected_figure in rejection.figures[:1]
        for proposed_figure in proposal.figures[:1]
    )
    is_dispute = _UNFIT_PATTERN.search(texts[0]) and _PROPOSAL_PATTERN.search(texts[1])
    return (
        is_same_amount
        and bool(is_dispute)
        and not _UNFIT_PATTERN.search(texts[1])
        and (rejection.subject <= proposal.subject)
    )


def _denies_subject(denial: Meaning, other_meaning: Meaning) -> bool:
    """Return whether `denial` states that the subject of the other statement does not exist."""
    if not denial.absent or other_meaning.is_negated or _PLAN_PATTERN.search(other_meaning.statement.text):
        return False
    return other_meaning.terms[: len(denial.absent)] == denial.absent


def _find_different_figures(a: Meaning, b: Meaning) -> tuple[str, str] | None:
    """Return the first pair of numbers that have the same kind of unit but different values."""
    other_figures = {kind: (value, text) for value, kind, text in b.figures}
    for value, kind, text in a.figures:
        other_figure = other_figures.get(kind)
        tolerance = 0.0 if kind in EXACT_KINDS else MIN_DIFFERENCE
        if other_figure is not None and abs(other_figure[0] - value) > tolerance * max(
            abs(value), abs(other_figure[0])
        ):
            return text, other_figure[1]
    return None
