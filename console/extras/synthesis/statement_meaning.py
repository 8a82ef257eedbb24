"""Parses a statement into the features that the contradiction heuristics compare, such as subject and negation."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

from msgspec import Struct

from console.boundary import caps, toml_text

from .claim import Statement

MAX_NUMBER_LENGTH = 40  # characters
MAX_FIGURES = 20  # numbers read from one statement
MIN_CLAUSE_WORDS = 4  # a shorter first clause is not the main clause
_WORD_PATTERN = re.compile(r"[a-z][a-z'-]*")
_FIGURE_PATTERN = re.compile(r"(?<![\w.])(\d[\d,]*(?:\.\d+)?)\s*(%|[a-zA-Zµ/]{1,12})?")
_CLOCK_PATTERN = re.compile(r"\b(\d\d?):(\d\d)\b")
_NOT_PATTERN = re.compile(r"\b(?:ca|wo)n't\b|n't\b")
_SHORT_FORM_PATTERN = re.compile(r"'(?:s|re|ve|ll|d|m)\b")
_MONTHS = "january|february|march|april|may|june|july|august|september|october|november|december"
_DAY = r"(\d\d?)(?:st|nd|rd|th)?"
_DATE_PATTERN = re.compile(rf"(?i)\b(?:(?:{_MONTHS}) {_DAY}|{_DAY} (?:of )?(?!may)(?:{_MONTHS}))\b(?![:.,]\d)")
_TIME_OF_DAY = "time of day"
_DAY_OF_MONTH = "day of month"
EXACT_KINDS = (_TIME_OF_DAY, _DAY_OF_MONTH)  # these are compared exactly, with no tolerance
_FIGURE_BY_PHRASE = {
    "half an hour": "30 minutes", "an hour": "1 hour", "a minute": "1 minute", "a couple of": "2", "a few": "3",
    "a dozen": "12", "fifteen": "15", "twenty": "20", "thirty": "30", "forty": "40", "fifty": "50", "sixty": "60",
    "ninety": "90", "a hundred": "100",
}  # fmt: skip
_BASE_BY_FORM = {
    "took": "take", "taken": "take", "ran": "run", "lost": "lose", "kept": "keep", "went": "go",
    "gone": "go", "goes": "go", "going": "go", "grew": "grow", "fell": "fall", "fallen": "fall",
    "rose": "rise", "risen": "rise", "made": "make", "held": "hold", "wrote": "write", "sent": "send",
    "stood": "stand", "dead": "die", "died": "die", "using": "use", "used": "use", "told": "tell",
    "got": "get", "came": "come",
}  # fmt: skip
NUMBER_NAMES = ("one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve")
_NUMBER_WORDS = {word: str(value) for value, word in enumerate(NUMBER_NAMES, 1)} | _FIGURE_BY_PHRASE
_NUMBER_PATTERN = re.compile(rf"\b({'|'.join(_NUMBER_WORDS)})\b", re.IGNORECASE | re.ASCII)
_WORD_ENDINGS = (  # (suffix, minimum word length, replacement)
    ("ies", 5, "y"),
    ("ied", 5, "y"),
    ("sses", 6, "ss"),
    ("ing", 6, ""),
    ("ed", 5, ""),
    ("es", 5, ""),
    ("s", 4, ""),
)
# Maps each unit to its kind and its conversion factor to the base unit.
_UNIT_FACTORS = {
    "ms": ("s", 0.001),
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), ("s", 1.0)),
    **dict.fromkeys(("min", "mins", "minute", "minutes"), ("s", 60.0)),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), ("s", 3600.0)),
    **dict.fromkeys(("day", "days", "d"), ("s", 86400.0)),
    **dict.fromkeys(("week", "weeks"), ("s", 604800.0)),
    **dict.fromkeys(("month", "months"), ("s", 2592000.0)),
    **dict.fromkeys(("kb", "kib"), ("b", 1e3)),
    **dict.fromkeys(("mb", "mib"), ("b", 1e6)),
    **dict.fromkeys(("gb", "gib"), ("b", 1e9)),
    **dict.fromkeys(("tb", "tib"), ("b", 1e12)),
    **dict.fromkeys(("%", "percent"), ("%", 1.0)),
}
MEANINGS_FILE = Path(__file__).parent / "meanings.toml"
MAX_PHRASE_WORDS = 4
_ABSENCE_PATTERN = re.compile(
    r"(?i)(?:we have no|there (?:is|are|was|were) no|we do(?: not|n't) have(?: any| an?)?) ([a-z -]{3,40}?)"
    r"(?: at all| yet)?[.!]?"
)
_NUMBERED_THINGS = "store|region|zone|node|host|server|member|replica|version|phase|step|room|team|ticket|run"
_NAME_PATTERN = re.compile(rf"\b([a-z]+(?=\d)|(?:{_NUMBERED_THINGS})(?= \d)) ?(\d{{1,6}})\b")
_LINK_PATTERN = re.compile(r"https?://\S+|#\d+")
_REPLY_START = re.compile(r"(?i)^(?:no|yes|well|actually|sorry|agreed|ok)[,:] ")
_INTRODUCTION_START = re.compile(r"(?i)(?:if|when|after|before|during|as|in|on) ")
_CLAUSE_END = re.compile(
    r"; |,? (?:because|although) |, (?=(?:it|we|they|i|so|but|and|which|the|there)\b|\w+ \w+ (?:is|are) )"
)
_COST_PATTERN = re.compile(r"(?i)\b(?:latency|lag|errors?|costs?|time|downtime)\b")  # lower is better for these
_COMPARISON_PATTERN = re.compile(r"(?i)(.+) (\w+er|(?:more|less) \w+|worse) than (.+)")
# Patterns for statements about something that can have only one value, such as the cause or the owner.
_ROLE_PATTERNS = tuple(
    (role, re.compile(pattern, re.IGNORECASE))
    for role, pattern in (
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


class Figure(NamedTuple):
    """A number in a statement."""

    value: float  # in the base unit
    kind: str  # the base unit, the counted noun, or one of `EXACT_KINDS`
    text: str  # for display


def list_unit_words() -> list[str]:
    """Return the unit names, normalized by `list_words`."""
    return list_words(" ".join(_UNIT_FACTORS))


def list_words(text: str) -> list[str]:
    """Split text into lowercase words, and reduce each word to its stem with simple rules."""
    text = text.lower().replace("\u2019", "'")
    text = _NOT_PATTERN.sub(" not", text)
    text = _SHORT_FORM_PATTERN.sub("", text)
    return [_reduce_word(word) for word in _WORD_PATTERN.findall(_write_digits(text))]


def _write_digits(text: str) -> str:
    return _NUMBER_PATTERN.sub(lambda match: _NUMBER_WORDS[match[0].lower()], text)


def _reduce_word(word: str) -> str:
    word = _BASE_BY_FORM.get(word, word)
    for suffix, min_length, replacement in _WORD_ENDINGS:
        if word.endswith(suffix) and len(word) >= min_length and not word.endswith(("ss", "us", "is")):
            word = word[: -len(suffix)] + replacement
            word = re.sub(r"([gmnpt])\1$", r"\1", word)  # remove the doubled consonant in "stopped" or "running"
            break
    return word.removesuffix("e") if len(word) > 3 else word


def list_figures(text: str) -> list[Figure]:
    """Extract the numbers in a text. Durations are in seconds and sizes are in bytes."""
    figures = []
    if clock := _CLOCK_PATTERN.search(text):
        hours, minutes = clock.groups()
        figures.append(Figure(60.0 * int(hours) + int(minutes), _TIME_OF_DAY, clock[0]))
    if date := _DATE_PATTERN.search(text):
        figures.append(Figure(float(date[1] or date[2]), _DAY_OF_MONTH, date[0]))

    remaining_text = _write_digits(_CLOCK_PATTERN.sub("", _DATE_PATTERN.sub("", text)))
    for number, unit in _FIGURE_PATTERN.findall(remaining_text)[:MAX_FIGURES]:
        if len(number) < MAX_NUMBER_LENGTH:
            kind, factor = _UNIT_FACTORS.get(unit.lower(), (_reduce_word(unit.lower()), 1.0))
            figures.append(Figure(float(number.replace(",", "")) * factor, kind, f"{number} {unit}".strip()))
    return figures


class Lexicon(Struct, frozen=True):
    """The word lists from `meanings.toml`, reduced to stems."""

    negations: Words
    fillers: Words
    synonyms: Mapping[str, str]
    contrasts: Sequence[Words]
    choices: Sequence[Words]
    ends: Mapping[str, Mapping[int, bool]]  # word -> {index of an antonym pair: whether it is on the first side}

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
        tables = (self.negations, self.fillers, self.synonyms, self.ends)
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
    ends: Mapping[int, bool]  # index of an antonym pair -> whether the statement uses its first side
    names: Mapping[str, Words]  # identifiers by kind, such as {"tikv": {"1"}}
    figures: Sequence[Figure]
    absent: Sequence[str]  # terms for something that the statement says does not exist
    role: tuple[str, Words, Words] | None  # (question type, topic, answer), for example for a cause or owner
    comparison: tuple[Words, ...]  # (left side, comparative, right side)


@cache
def load_lexicon() -> Lexicon:
    """Load the lexicon from `meanings.toml`."""

    def list_terms(line: str) -> list[str]:
        return ["_".join(list_words(phrase)) for phrase in line.split()]

    data = toml_text.decode_toml(MEANINGS_FILE.read_bytes(), caps.SETTINGS_FILE)
    ends: dict[str, dict[int, bool]] = {}
    for pair_index, sides in enumerate(data["opposites"]):
        for side in sides:
            for term in list_terms(side):
                ends.setdefault(term, {})[pair_index] = side == sides[0]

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
        ends=ends,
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
            names[min(group)] = group & content

    absence = _ABSENCE_PATTERN.fullmatch(text)
    return Meaning(
        statement,
        terms,
        content,
        subject=content.difference(lexicon.ends),
        is_negated=not lexicon.negations.isdisjoint(lexicon.split_terms(text)),
        ends=_find_ends(terms, is_cost=bool(_COST_PATTERN.search(text))),
        names=names,
        figures=figures,
        absent=lexicon.list_content(absence[1]) if absence else [],
        role=_find_role(text),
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


def _find_ends(terms: Sequence[str], *, is_cost: bool) -> dict[int, bool]:
    """Return the side that the terms take in each antonym pair. For a cost, `higher` also means `worse`."""
    known_ends = load_lexicon().ends
    ends: dict[int, bool] = {}
    for term in terms:
        ends.update(known_ends.get(term, {}))

    (amount_pair,) = known_ends["higher"]
    (quality_pair,) = known_ends["better"]
    if is_cost and amount_pair in ends:
        ends.setdefault(quality_pair, not ends[amount_pair])
    return ends


def _find_comparison(text: str) -> tuple[Words, ...]:
    if " than " not in text:  # a fast prefilter for the pattern
        return ()
    match = _COMPARISON_PATTERN.match(text)
    if match is None:
        return ()
    return tuple(frozenset(load_lexicon().list_content(part)) for part in match.groups())


def _find_role(text: str) -> tuple[str, Words, Words] | None:
    list_content = load_lexicon().list_content
    for role, pattern in _ROLE_PATTERNS:
        if match := pattern.match(text):
            return role, frozenset(list_content(match["of"])), frozenset(list_content(match["answer"]))
    return None
