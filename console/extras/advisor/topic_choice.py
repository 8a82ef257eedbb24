"""Choose the topic of a question: by the ticket or term that it names, or by the example questions nearest to it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from msgspec import Struct
from msgspec.structs import replace

from console.model.text import describe_not_found, find_nearest
from console.model.view import View

from . import manual_index, manual_lookup
from .example_index import OUTSIDE_TOPIC, Match, load_index, split_words
from .example_index import PAGE_TOPIC as QUOTED_TOPIC
from .fact import AdviceRequest, Fact
from .prompts import DOCUMENT_QUESTION, RESOLVE_PREFIX, list_commands
from .tension_facts import load_tensions
from .topics import DOCUMENT_TOPIC, LIVE_PAGE_TOPICS, QUESTION_TOPICS, Topic
from .wording import Question

_COMMAND_PATTERN = re.compile(r"/[\w-]*")
MIN_SCORE = 1.0  # of the nearest examples; below it a question counts as not understood
MIN_LEAD = 0.5  # over the score of the next topic; with less, about half of all choices are wrong
CERTAIN_SCORE = 3.0  # from which on a question leaves the conversation of a ticket
LIKELY_FACTOR = 1.25  # of the score of a topic that the present state suggests
MIN_COVERAGE = 0.55  # share of a question that a page must contain to be named; rare words count most
FULL_COVERAGE = 0.8  # share from which on the page answers the question
MAX_UNEXPLAINED = 0.6  # share of a question that may be foreign to the examples of its answer
MIN_PAGE_WORDS = 3  # of a question; fewer stand on some page by chance
RESEARCH_FOLDER = "docs/facts/"  # notes for developers, which answer no operator
QUOTE_NOTICE = "The manual says"
NEAREST_PAGE_NOTICE = "I don't know. The nearest in the manual:"
# A request for a kind by its name alone, since not all kinds have examples.
_INJECT_KIND = r"^\W*(?:how (?:do|can) (?:i|we) |how to )?(?:inject|simulate) (?:an? )?{}(?:\W*$| (?:on|into) )"
UNDECIDED_NOTICE = "I don't know what you mean. These questions are the nearest that I can answer:"
_HOW_TO = r"^\W*(?:how (?:do|can|could|would|should) (?:i|we|you|one)|how to|is there a way|is it possible to)\b"
_MEANING = r"^\W*(?:explain|what is|what'?s)\b"
# These topics report a state, which answers no question about how to do something.
_REPORT_TOPICS = frozenset(
    ("health", "load", "leader", "stores", "system", "regions", "versions", "capacity", "redundancy", "history", "runs")
)
# The answers of these topics overlap, so a close choice between two of them does no harm.
_KINDRED_TOPICS = frozenset(
    ("health", "repair", "load", "stores", "detection", "rivals", "injected", "blocked", "history", "next")
)
NAMED_FAULT = "named"  # the detail of an example that names the kind of fault
NAMED_KEY = "pressed"  # the detail of an example that names a key


def describe_unknown_command(question: str, extra_commands: Iterable[str] = ()) -> str:
    """Return one line if the question begins with a command that does not exist, else an empty text.

    A path that begins a message, as in `/tmp is full`, is no command unless it resembles one.

    Args:
        extra_commands: The caller's own commands, with their slash.
    """
    first, *rest = question.split() or [""]
    if not _COMMAND_PATTERN.fullmatch(first):
        return ""
    names = (*list_commands(), *(f"{RESOLVE_PREFIX}{name}" for name in load_tensions()))
    commands = sorted({*(f"/{name}" for name in names), *extra_commands})
    if first in commands or (rest and not find_nearest(first[1:], (c[1:] for c in commands))):
        return ""
    return describe_not_found("command", first, commands)


class Choice(Struct, frozen=True):
    """The topic of a question."""

    topic: Topic
    # What of it the question asks for, a key in the files of examples; for `UNDECIDED_TOPIC` the nearest examples, and
    # for `PAGE_TOPIC` the words that the page must have, one a line.
    detail: str = ""
    understood_as: str = ""  # the known question that is answered, if examples have chosen the topic


def choose_topic(
    question: Question, view: View | None = None, ticket: str = "", *, may_guess: bool = False
) -> Choice | None:
    """Return the topic of a question, or None if it is not understood.

    Args:
        view: The present state, which makes some topics likelier.
        ticket: The ticket whose conversation it continues.
        may_guess: Take the best topic however close the next one is.
    """
    if question.text == DOCUMENT_QUESTION:
        return Choice(DOCUMENT_TOPIC)
    if question.tickets:
        return Choice(QUESTION_TOPICS["history"])
    if manual_lookup.is_definition_question(question.text):
        return Choice(QUESTION_TOPICS["term"])
    if any(question.has_match(_INJECT_KIND.format(kind.replace("-", "[ -]"))) for kind in question.faults):
        return Choice(QUESTION_TOPICS["faults"], NAMED_FAULT)
    if not question.components and (heading := manual_lookup.find_asked_heading(question.words)):
        topic = next((t for start, t in LIVE_PAGE_TOPICS.items() if heading.startswith(start)), None)
        return Choice(topic or QUESTION_TOPICS[QUOTED_TOPIC], heading, heading)
    return _choose_by_examples(question, view, ticket, may_guess=may_guess)


def _choose_by_examples(question: Question, view: View | None, ticket: str, *, may_guess: bool) -> Choice | None:
    strange_words, strange_share = load_index().find_strange_words(question.text)
    if strange_words and len(question.words) >= MIN_PAGE_WORDS and find_page(question, strange_words):
        return Choice(PAGE_TOPIC, "\n".join(strange_words))
    is_how_to = question.has_match(_HOW_TO)
    matches = [m for m in _rank_matches(question.text, view) if not (is_how_to and m.topic in _REPORT_TOPICS)]
    best = matches[0] if matches and matches[0].score * (1 - strange_share) ** 2 >= MIN_SCORE else None
    if ticket and not question.components and (best is None or _stays_with_ticket(best)):
        return Choice(QUESTION_TOPICS["history"])
    if (best is None or best.topic in ("faults", OUTSIDE_TOPIC)) and any("-" in kind for kind in question.faults):
        return Choice(QUESTION_TOPICS["faults"], NAMED_FAULT)
    if best is None:
        return Choice(PAGE_TOPIC, "\n".join(strange_words)) if _is_answered_by_page(question, strange_words) else None
    if best.topic == OUTSIDE_TOPIC:
        return Choice(QUESTION_TOPICS[OUTSIDE_TOPIC])
    if best.topic == "repair" and is_how_to and question.faults and view is not None and not _has_incident(view):
        return Choice(QUESTION_TOPICS["faults"], NAMED_FAULT)  # nothing is to be repaired, so the kind is meant
    return _compare_with_manual(question, matches, may_guess=may_guess)


def _compare_with_manual(question: Question, matches: Sequence[Match], *, may_guess: bool) -> Choice:
    """Return the best match, unless the question has words that it does not explain, or the next is as good."""
    best = matches[0]
    unexplained_words = load_index().find_unexplained_words(question.text, best)
    if unexplained_words and not question.components and _is_answered_by_page(question, unexplained_words):
        return Choice(PAGE_TOPIC, "\n".join(unexplained_words))
    # A quoted answer stands under its own question, so a wrong choice of it misleads nobody.
    is_undecided = len(matches) > 1 and best.topic != QUOTED_TOPIC and _is_undecided(question, best, matches[1])
    is_foreign = _measure_share(unexplained_words, question) > MAX_UNEXPLAINED
    if is_foreign and not question.components and find_page(question, unexplained_words):
        return Choice(PAGE_TOPIC, "\n".join(unexplained_words))
    if not may_guess and (is_undecided or is_foreign):
        return Choice(UNDECIDED_TOPIC, "\n".join(m.example for m in matches[:2] if m.topic != OUTSIDE_TOPIC))
    detail = _choose_detail(best, question)
    return Choice(LIVE_PAGE_TOPICS.get(detail, QUESTION_TOPICS[best.topic]), detail, _name_question(best, detail))


def _name_question(match: Match, detail: str) -> str:
    if detail == NAMED_KEY:  # The example names some other key.
        return ""
    answer = manual_lookup.find_answer(detail) if match.topic == QUOTED_TOPIC else None
    return match.example if answer is None else answer.title


def _measure_share(words: Sequence[str], question: Question) -> float:
    """Return the share of a question that these words of it make. Words that are rare in the manual count most."""
    return manual_index.measure_coverage(manual_index.Section("", "", " ".join(words)), question.words)


def _is_answered_by_page(question: Question, required_words: Sequence[str]) -> bool:
    """Return whether a part of the manual has the whole of a question that is long enough to rule chance out."""
    sections = find_page(question, required_words) if len(question.words) > 1 else []
    return bool(sections) and not sections[0].text.startswith(NEAREST_PAGE_NOTICE)


def _is_undecided(question: Question, best_match: Match, second_match: Match) -> bool:
    """Return whether the second match is nearly as good as the best, and would get another answer.

    An example itself is always answered, because the advisor offers it.
    """
    topics = {best_match.topic, second_match.topic}
    describes_kind = bool(question.faults) and best_match.topic in ("faults", "term") and question.has_match(_MEANING)
    is_close = best_match.score - second_match.score < MIN_LEAD and not (topics <= _KINDRED_TOPICS or describes_kind)
    return is_close and split_words(question.text) != split_words(best_match.example)


def _has_incident(view: View) -> bool:
    return any(i.ended is None and i.sure for i in view.incidents)


def _stays_with_ticket(match: Match) -> bool:
    """Return whether a question in the conversation of a ticket is about it: any that is not clearly about another."""
    return QUESTION_TOPICS[match.topic].of_incident or match.score < CERTAIN_SCORE


def _rank_matches(text: str, view: View | None) -> list[Match]:
    """Return the topics of the nearest examples, the best first; those that the present state suggests count more."""
    likely = _list_likely_topics(view)
    matches = [
        replace(m, score=m.score * LIKELY_FACTOR) if m.topic in likely else m for m in load_index().rank_topics(text)
    ]
    return sorted(matches, key=lambda m: -m.score)


def _list_likely_topics(view: View | None) -> set[str]:
    """Return the topics that the present state suggests."""
    if view is None:
        return set()
    likely = {"injected"} if view.active else set[str]()
    if _has_incident(view):
        likely |= {"health", "repair"}
    return likely | ({"blocked"} if view.disarmed or view.read_only else set())


def _choose_detail(match: Match, question: Question) -> str:
    """Return the nearest detail. That the question names a fault or a key can only be said of one that does."""
    names_nothing = {NAMED_FAULT: not question.faults, NAMED_KEY: not manual_lookup.find_named_keys(question.text)}
    return next((d for d in match.details if not names_nothing.get(d, False)), "")


def find_page(question: Question, required_words: Sequence[str] = (), *, is_outside: bool = False) -> list[Fact]:
    """Return the part of the manual that contains most of a question, and these words of it for certain; or nothing.

    One that does not contain all of it is marked as the nearest, and so is any for a question that is no business of
    the console (`is_outside`): a page has its words by chance.
    """
    if all(w.isdecimal() for w in question.words) or (is_outside and len(question.words) < MIN_PAGE_WORDS):
        return []
    coverages = {
        s: manual_index.measure_coverage(s, question.words)
        for s in manual_index.find_sections(question.words)
        if not s.where.startswith(RESEARCH_FOLDER)
    }
    near_sections = [
        s
        for s, share in coverages.items()
        if share >= MIN_COVERAGE and all(manual_index.measure_coverage(s, [word]) for word in required_words)
    ]
    if not near_sections or (coverages[near_sections[0]] >= FULL_COVERAGE and not is_outside):
        return [Fact(f"{QUOTE_NOTICE} ({s.where}):\n\n{s.text}", s.where) for s in near_sections[:1]]
    places = "; ".join(dict.fromkeys(s.where for s in near_sections))
    return [Fact(f"{NEAREST_PAGE_NOTICE} {places}.\n\n{near_sections[0].text}", near_sections[0].where)]


PAGE_TOPIC = Topic("page", lambda request: find_page(request.question, request.detail.splitlines()))


def _offer_questions(request: AdviceRequest) -> list[Fact]:
    lines = [f"- {example}" for example in request.detail.splitlines()]
    elsewhere = "`ctrl+f` searches everything that is written down, and docs/questions.md has the common questions."
    return [Fact("\n".join([UNDECIDED_NOTICE, "", *lines, "", elsewhere]), "the advisor's example questions")]


UNDECIDED_TOPIC = Topic("undecided", _offer_questions)


def narrow_request(request: AdviceRequest, detail: str) -> AdviceRequest:
    """Return the request with what it asks for. In the conversation of a ticket it is about that ticket."""
    question = request.question
    if request.ticket and not question.tickets:
        question = replace(question, tickets=(request.ticket,))
    return replace(request, question=question, detail=detail)
