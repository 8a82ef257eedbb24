"""Decides whether a question is about the cluster's state or history, and picks its topic from the examples."""

import re
from collections.abc import Iterable

from msgspec import Struct

from console.model.view import View
from console.util.formatting import describe_not_found, find_nearest
from console.util.structs import replace

from .example_index import MANUAL_TOPIC, Match, load_index, split_words
from .fact import AdviceRequest
from .manual_search import PLAIN_WORDS, load_manual_index
from .prompts import DOCUMENT_QUESTION, RESOLVE_PREFIX, list_commands
from .tension_facts import load_trade_offs
from .topics import CODE_TOPIC, DOCUMENT_TOPIC, QUESTION_TOPICS, Topic
from .wording import Question

_COMMAND_PATTERN = re.compile(r"/[\w-]*")
MIN_SCORE = 1.0  # minimum score for a question to count as being about cluster state
CERTAIN_SCORE = 3.0  # minimum score to skip the manual search or to leave a ticket's conversation
MIN_LEAD = 1.0  # margin above the manual's score that is needed to skip the manual search
MIN_MANUAL_SHARE = 0.75  # a topic must reach this fraction of the manual's score
MIN_UNRELATED_WORDS = 2  # reject a topic if this many question words appear in none of its examples
MIN_MANUAL_WORDS = 2  # question keywords that a manual section must match to come before a likely topic
LIKELY_FACTOR = 1.25  # score multiplier for topics suggested by the current state
# Matches questions about how to use the console or what a term means.
_ABOUT_USE = (
    r"\bhow (?:(?:do|can|could|would|should) (?:i|we|you|one)|to)\b|\bis there a way\b|\bis it possible to\b"
    r"|\b(?:which|what) (?:key|button|shortcut|command|option|flag|setting)\b|\bwhere (?:do|can) (?:i|we)\b"
    r"|^\W*(?:explain|define|simulate|inject|make)\b|\bwhat(?: is|'?s) an? |\bmean(?:s|ing)?\W*$|\bdifference\b"
    r"|\bwhich (?:kind of )?fault(?! is (?:active|injected|on|running))\b|\bhow does .* work\b|\bstands? for\b"
)
# Matches questions about what is happening now, as in "why is that?".
_ABOUT_PRESENT = r"\b(?:now|currently)\b|\b(?:this|that|it)(?: \w+)?\W*$"
# Matches direct questions. A request such as "stop a store" could be about either state or usage.
_ASKS_FOR_STATE = r"^\W*(?:wh\w+|how|is|are|was|were|did|has|have)\b"
# Matches questions about what is or was the case, which can share many words with the description of a fault.
_ASKS_FOR_OBSERVATION = r"^\W*(?:wh\w+ )?(?:is|are|was|were|did|has|have)\b|\b(?:now|currently)\b"
_ABOUT_CODE = r"\b(?:modules?|implemented|source code|in the code|which (?:class|function))\b"
# These topics recommend an action for the current state, so they can also answer "how do I" questions.
_ACTION_TOPICS = frozenset(("repair", "injected", "blocked", "next", "rivals", "health"))


def describe_unknown_command(question: str, extra_commands: Iterable[str] = ()) -> str:
    """Return an error message if the question starts with an unknown slash command, or an empty string.

    A leading path, as in `/tmp is full`, is not treated as a command unless it resembles one.

    Args:
        extra_commands: Additional valid commands, including the slash.
    """
    first, *rest = question.split() or [""]
    if not _COMMAND_PATTERN.fullmatch(first):
        return ""

    names = (*list_commands(), *(f"{RESOLVE_PREFIX}{name}" for name in load_trade_offs()))
    commands = sorted({*(f"/{name}" for name in names), *extra_commands})
    if first in commands:
        return ""
    if rest and not find_nearest(first[1:], (command[1:] for command in commands)):
        return ""  # a path
    return describe_not_found("command", first, commands)


class Choice(Struct, frozen=True):
    """The topic of a question."""

    topic: Topic
    detail: str = ""  # the subtopic, as a key in the example files
    understood_as: str = ""  # the matched example question, if any
    is_certain: bool = True  # if false, manual sections are included in the answer
    is_likely: bool = True  # if false, the manual sections come first


def choose_topic(question: Question, view: View | None = None, ticket: str = "") -> Choice | None:
    """Return a question's topic, or None if only the manual should be searched.

    A few fixed patterns are checked first. Otherwise the topic comes from the nearest example questions. It is rejected
    if the question is about how to use the console, or has too many words that the topic's examples lack.

    Args:
        view: The current state, which makes some topics more likely.
        ticket: The ticket whose conversation is being continued.
    """
    if question.text == DOCUMENT_QUESTION:
        return Choice(DOCUMENT_TOPIC)
    if question.tickets:
        return Choice(QUESTION_TOPICS["history"])
    if question.has_match(_ABOUT_CODE):
        return Choice(CODE_TOPIC, is_certain=False)

    # A "how do I" question goes to the manual, unless it matches one of `allowed_use_topics`.
    is_about_use = question.has_match(_ABOUT_USE)
    allowed_use_topics = _ACTION_TOPICS if question.has_match(_ABOUT_PRESENT) else _list_likely_topics(view)
    if is_about_use and not allowed_use_topics:
        return None

    best, manual_score = _find_best_match(question, view)
    if ticket and not question.components and _stays_with_ticket(best):
        return Choice(QUESTION_TOPICS["history"], is_certain=best is not None and not is_about_use)
    if best is None:
        return None
    if is_about_use and best.topic not in allowed_use_topics:
        return None
    unexplained_words = load_index().find_unexplained_words(question.text, best)
    if len(unexplained_words) >= MIN_UNRELATED_WORDS and not question.components:
        return None

    asks_for_state = question.has_match(_ASKS_FOR_STATE) and not is_about_use
    is_clear_match = best.score >= max(CERTAIN_SCORE, manual_score + MIN_LEAD) and not unexplained_words
    # Live state cannot show what a fault might do to data.
    is_certain = asks_for_state and is_clear_match and best.topic != "data"

    is_suggested = bool(question.components) or best.topic in _list_likely_topics(view)
    is_known_question = asks_for_state and split_words(best.example) == split_words(question.text)
    has_live_answer = asks_for_state and view is not None and QUESTION_TOPICS[best.topic].needs_cluster
    is_likely = is_certain or is_suggested or is_known_question or has_live_answer
    return Choice(QUESTION_TOPICS[best.topic], best.details[0], best.example, is_certain, is_likely)


def is_manual_closer(question: Question, choice: Choice, view: View | None) -> bool:
    """Return whether the best manual section matches more of a question's keywords than the topic's example does.

    Only the section's heading and needs are compared, because a long text contains most words by chance. The topic
    takes precedence if the current state suggests it, or if the question asks for an observation.
    """
    if not choice.understood_as or choice.topic.name in _list_likely_topics(view):
        return False
    if question.has_match(_ASKS_FOR_OBSERVATION):
        return False
    results = load_manual_index().search(question, limit=1)
    if not results:
        return False

    index = load_index()
    section_summary = f"{results[0].section.heading} {results[0].needs}"
    manual_words = index.find_shared_words(question.text, section_summary) - PLAIN_WORDS
    example_words = index.find_shared_words(question.text, choice.understood_as) - PLAIN_WORDS
    topic_word_count = len(example_words) + len(question.components)  # only the topic can describe a named component
    return len(manual_words) >= MIN_MANUAL_WORDS and len(manual_words) > topic_word_count


def _find_best_match(question: Question, view: View | None) -> tuple[Match | None, float]:
    """Return a pair: the best matching topic other than the manual, and the score of the best manual match.

    The topic is None if it scores too low.
    """
    unknown_share = load_index().find_unknown_words(question.text).share
    matches = _rank_matches(question.text, view)
    manual_matches = [match for match in matches if match.topic == MANUAL_TOPIC]
    topic_matches = [match for match in matches if match.topic != MANUAL_TOPIC]
    manual_score = manual_matches[0].score if manual_matches else 0.0
    if not topic_matches:
        return None, manual_score

    best = topic_matches[0]
    # The more words of the question are unknown, the more likely it is that the match is accidental.
    discounted_score = best.score * (1 - unknown_share) ** 2
    if discounted_score < max(MIN_SCORE, MIN_MANUAL_SHARE * manual_score):
        return None, manual_score
    return best, manual_score


def _has_incident(view: View) -> bool:
    return any(i.ended is None and i.is_confirmed for i in view.incidents)


def _stays_with_ticket(match: Match | None) -> bool:
    """Return whether a follow-up question is still about the current ticket.

    This is assumed unless the question clearly matches a topic that is unrelated to incidents.
    """
    return match is None or match.score < CERTAIN_SCORE or QUESTION_TOPICS[match.topic].of_incident


def _rank_matches(text: str, view: View | None) -> list[Match]:
    """Rank the matching topics, boosting those that the current state suggests."""
    likely = _list_likely_topics(view)
    matches = []
    for match in load_index().rank_topics(text):
        if match.topic in likely:
            match = replace(match, score=match.score * LIKELY_FACTOR)
        matches.append(match)
    return sorted(matches, key=lambda m: -m.score)


def _list_likely_topics(view: View | None) -> set[str]:
    """Return the topics that the current state makes more likely."""
    if view is None:
        return set()
    likely = {"injected"} if view.active else set[str]()
    if _has_incident(view):
        likely |= {"health", "repair"}
    if view.disarmed or view.read_only:
        likely.add("blocked")
    return likely


def narrow_request(request: AdviceRequest, detail: str) -> AdviceRequest:
    """Return the request with its subtopic set, and with the conversation's ticket as the default subject."""
    question = request.question
    if request.ticket and not question.tickets:
        question = replace(question, tickets=(request.ticket,))
    return replace(request, question=question, detail=detail)
