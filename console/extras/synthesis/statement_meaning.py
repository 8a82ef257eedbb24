"""Parses a statement into the features that the contradiction heuristics compare, such as subject and negation."""

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

from msgspec import Struct

from console.util.input import caps, toml_text

from .claim import Statement
from .statement_figures import Figure, list_figures, list_unit_words
from .word_stems import list_words

MIN_CLAUSE_WORDS = 4  # a shorter first clause is not the main clause
MEANINGS_FILE = Path(__file__).parent / "meanings.toml"
MAX_PHRASE_WORDS = 4

# "We have no backups yet". The group is what is absent.
_ABSENCE_PATTERN = re.compile(
    r"(?i)(?:we have no|there (?:is|are|was|were) no|we do(?: not|n't) have(?: any| an?)?) ([a-z -]{3,40}?)"
    r"(?: at all| yet)?[.!]?"
)
_NUMBERED_THINGS = "store|region|zone|node|host|server|member|replica|version|phase|step|room|team|ticket|run"
# "tikv1" or "store 2". The groups are the kind of thing and its number.
_NAME_PATTERN = re.compile(rf"\b([a-z]+(?=\d)|(?:{_NUMBERED_THINGS})(?= \d)) ?(\d{{1,6}})\b")

# Finding the main clause
_LINK_PATTERN = re.compile(r"https?://\S+|#\d+")
_REPLY_START = re.compile(r"(?i)^(?:no|yes|well|actually|sorry|agreed|ok)[,:] ")
_INTRODUCTION_START = re.compile(r"(?i)(?:if|when|after|before|during|as|in|on) ")
# A semicolon, a conjunction, or a comma before a new subject, as in "It failed, the disk was full".
_CLAUSE_END = re.compile(
    r"; |,? (?:because|although) |, (?=(?:it|we|they|i|so|but|and|which|the|there)\b|\w+ \w+ (?:is|are) )"
)

_COST_PATTERN = re.compile(r"(?i)\b(?:latency|lag|errors?|costs?|time|downtime)\b")  # lower is better for these
# "Reads are faster than writes"
_COMPARISON_PATTERN = re.compile(r"(?i)(.+) (\w+er|(?:more|less) \w+|worse) than (.+)")
# Patterns for statements about something that can have only one value, such as the cause or the owner.
_ATTRIBUTION_PATTERNS = tuple(
    (attribute, re.compile(pattern, re.IGNORECASE))
    for attribute, pattern in (
        ("cause", r"(?P<of>.+) (?:caused by|due to|came from|triggered by) (?P<answer>.+)"),
        ("cause", r"the (?:root |real |main )?(?:cause|reason|culprit)(?P<of>.*?) (?:is|was) (?P<answer>.+)"),
        ("cause", r"(?P<answer>.+) (?:caused|(?:is|was) the (?:root )?cause)(?P<of>.*)"),
        ("owner", r"(?P<of>.+) (?:owned by|belongs to) (?P<answer>.+)"),
        ("owner", r"(?P<answer>.+) (?:owns|is responsible for|is in charge of) (?P<of>.+)"),
        ("person on call", r"(?P<answer>.+) is on[ -](?:call|duty)(?P<of>.*)"),
        ("bottleneck", r"(?P<answer>.+) (?:is|are|was) the bottleneck(?P<of>.*)"),
        ("bottleneck", r"the bottleneck(?P<of>.*?) (?:is|was) (?P<answer>.+)"),
    )
)
Words = frozenset[str]
# Each antonym pair in the lexicon has an index and two sides, such as "fast, quick" and "slow, late". This maps the
# index of a pair to the side that is taken: True for the first, and False for the second.
AntonymSides = Mapping[int, bool]


class Attribution(NamedTuple):
    """A claim about something that has only one value, as in "the outage was caused by the disk"."""

    attribute: str  # such as "cause" or "owner"
    topic: Words  # the outage
    answer: Words  # the disk


class Comparison(NamedTuple):
    """A claim such as "reads are faster than writes"."""

    left: Words
    comparative: Words
    right: Words


class Lexicon(Struct, frozen=True):
    """The word lists from `meanings.toml`, reduced to stems."""

    negations: Words
    fillers: Words  # words that say nothing about the subject
    synonyms: Mapping[str, str]  # term -> canonical term
    contrasts: Sequence[Words]  # groups whose words name different things, such as staging and production
    choices: Sequence[Words]  # groups of which only one word can be true of a thing, such as the weekdays
    antonym_sides: Mapping[str, AntonymSides]  # by term; a term can be in several pairs

    def find_antonym_pair(self, term: str) -> int:
        """Return the index of the only antonym pair that contains a term."""
        (pair_index,) = self.antonym_sides[term].keys()
        return pair_index

    def split_terms(self, text: str) -> Iterator[str]:
        """Yield the words and known phrases in a text, replacing synonyms with their canonical term."""
        words = list_words(text)
        position = 0
        while position < len(words):
            term = self._find_term(words, position)
            position += term.count("_") + 1
            yield self.synonyms.get(term, term)

    def _find_term(self, words: Sequence[str], start: int) -> str:
        """Return the longest known phrase at `start`, joined with underscores, or else the single word."""
        tables = (self.negations, self.fillers, self.synonyms, self.antonym_sides)
        for length in range(MAX_PHRASE_WORDS, 1, -1):
            phrase = "_".join(words[start : start + length])
            if any(phrase in table for table in tables):
                return phrase
        return words[start]

    def list_content(self, text: str) -> list[str]:
        """Return the terms in a text, excluding filler words and negations."""
        return [t for t in self.split_terms(text) if t not in self.fillers and t not in self.negations]


class Meaning(Struct, frozen=True):
    """The parsed main clause of a statement. It is computed once and reused for every comparison."""

    statement: Statement
    terms: Sequence[str]  # content words, in order
    content: Words
    subject: Words  # content words that have no opposite in the lexicon
    is_negated: bool
    antonym_sides: AntonymSides
    names: Mapping[str, Words]  # identifiers by kind, such as {"tikv": {"1"}}
    figures: Sequence[Figure]
    absent: Sequence[str]  # terms for something that the statement says does not exist
    attribution: Attribution | None
    comparison: Comparison | None


@cache
def load_lexicon() -> Lexicon:

    def list_terms(line: str) -> list[str]:
        return ["_".join(list_words(phrase)) for phrase in line.split()]

    data = toml_text.decode_toml(MEANINGS_FILE.read_bytes(), caps.SETTINGS_FILE)
    antonym_sides: dict[str, dict[int, bool]] = {}
    for pair_index, sides in enumerate(data["opposites"]):
        for side in sides:
            for term in list_terms(side):
                antonym_sides.setdefault(term, {})[pair_index] = side == sides[0]

    synonyms = {}
    for line in data["synonyms"]:
        terms = list_terms(line)
        for term in terms:
            synonyms[term] = terms[0]

    return Lexicon(
        negations=frozenset(list_terms(data["negations"])),
        fillers=frozenset([*list_terms(data["fillers"]), *list_unit_words()]),
        synonyms=synonyms,
        contrasts=[frozenset(list_terms(line)) for line in data["contrasts"]],
        choices=[frozenset(list_terms(line)) for line in data["choices"]],
        antonym_sides=antonym_sides,
    )


def read_meaning(statement: Statement) -> Meaning:
    """Parse the main clause of a statement."""
    lexicon = load_lexicon()
    text = _find_main_clause(statement.assertion)
    terms = lexicon.list_content(text)
    content = frozenset(terms)

    names = {kind: frozenset([number]) for kind, number in _NAME_PATTERN.findall(text.lower())}
    # The number in a name such as `store 2` is not a figure.
    figures = list_figures(_NAME_PATTERN.sub(r"\1", text.lower()) if names else text)
    for group in lexicon.contrasts:  # contrasting words tell instances apart, as numbers do
        if group & content:
            group_key = min(group)  # any fixed word identifies the group
            names[group_key] = group & content

    absence = _ABSENCE_PATTERN.fullmatch(text)
    return Meaning(
        statement,
        terms,
        content,
        subject=content.difference(lexicon.antonym_sides),
        is_negated=not lexicon.negations.isdisjoint(lexicon.split_terms(text)),
        antonym_sides=_find_antonym_sides(terms, is_cost=bool(_COST_PATTERN.search(text))),
        names=names,
        figures=figures,
        absent=lexicon.list_content(absence[1]) if absence else [],
        attribution=_find_attribution(text),
        comparison=_find_comparison(text),
    )


def _find_main_clause(text: str) -> str:
    """Return the main clause of a text, without links or an opening word such as `Well,`.

    If the first clause is very short or introductory, the later clauses are kept.
    """
    text = _REPLY_START.sub("", _LINK_PATTERN.sub("", text))
    first = _CLAUSE_END.split(text)[0]
    is_introduction = len(first.split()) < MIN_CLAUSE_WORDS or _INTRODUCTION_START.match(first)
    return text if is_introduction else first


def _find_antonym_sides(terms: Sequence[str], *, is_cost: bool) -> dict[int, bool]:
    """Map the index of each antonym pair that occurs in the terms to which of its two opposites is used.

    If the statement is about a cost, `higher` also counts as `worse`, and `lower` as `better`.
    """
    lexicon = load_lexicon()
    sides: dict[int, bool] = {}
    for term in terms:
        sides.update(lexicon.antonym_sides.get(term, {}))

    higher_or_lower = lexicon.find_antonym_pair("higher")
    better_or_worse = lexicon.find_antonym_pair("better")
    if is_cost and higher_or_lower in sides:
        is_higher = sides[higher_or_lower]
        sides.setdefault(better_or_worse, not is_higher)
    return sides


def _find_comparison(text: str) -> Comparison | None:
    if " than " not in text:  # a fast prefilter for the pattern
        return None
    match = _COMPARISON_PATTERN.match(text)
    if match is None:
        return None
    left, comparative, right = map(_collect_content, match.groups())
    return Comparison(left, comparative, right)


def _find_attribution(text: str) -> Attribution | None:
    for attribute, pattern in _ATTRIBUTION_PATTERNS:
        if match := pattern.match(text):
            return Attribution(attribute, _collect_content(match["of"]), _collect_content(match["answer"]))
    return None


def _collect_content(text: str) -> Words:
    return frozenset(load_lexicon().list_content(text))
