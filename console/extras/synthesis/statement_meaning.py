"""Parses a statement into the features that the contradiction heuristics compare, such as subject and negation."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path

from msgspec import Struct

from console.boundary import caps, toml_text

from .claim import Statement

MAX_NUMBER_LENGTH = 40  # characters
_WORD_PATTERN = re.compile(r"[a-z][a-z'-]*")
_FIGURE_PATTERN = re.compile(r"(?<![\w.])(\d[\d,]*(?:\.\d+)?)\s*(%|[a-zA-Zµ/]{1,12})?")
_CLOCK_PATTERN = re.compile(r"\b(\d\d?):(\d\d)\b")
_NOT_PATTERN = re.compile(r"\b(?:ca|wo)n't\b|n't\b")
_SHORT_FORM_PATTERN = re.compile(r"'(?:s|re|ve|ll|d|m)\b")
_MONTHS = "january|february|march|april|may|june|july|august|september|october|november|december"
_DAY = r"(\d\d?)(?:st|nd|rd|th)?"
_DATE_PATTERN = re.compile(rf"(?i)\b(?:(?:{_MONTHS}) {_DAY}|{_DAY} (?:of )?(?!may)(?:{_MONTHS}))\b(?![:.,]\d)")
EXACT_KINDS = ("time of day", "day of month")  # these are compared exactly, with no tolerance
_FIGURE_BY_PHRASE = {
    "half an hour": "30 minutes", "an hour": "1 hour", "a minute": "1 minute", "a couple of": "2", "a few": "3",
    "a dozen": "12", "fifteen": "15", "twenty": "20", "thirty": "30", "forty": "40", "fifty": "50", "sixty": "60",
    "ninety": "90", "a hundred": "100",
}  # fmt: skip
_BASE_BY_FORM = {
    form: base
    for base, forms in {
        "take": "took taken",
        "run": "ran",
        "lose": "lost",
        "keep": "kept",
        "go": "went gone goes going",
        "grow": "grew",
        "fall": "fell fallen",
        "rise": "rose risen",
        "make": "made",
        "hold": "held",
        "write": "wrote",
        "send": "sent",
        "stand": "stood",
        "die": "dead died",
        "use": "using used",
        "tell": "told",
        "get": "got",
        "come": "came",
    }.items()
    for form in forms.split()
}
NUMBER_NAMES = ("one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve")
_NUMBER_WORDS = {word: str(value) for value, word in enumerate(NUMBER_NAMES, 1)} | _FIGURE_BY_PHRASE
_NUMBER_PATTERN = re.compile(rf"\b({'|'.join(_NUMBER_WORDS)})\b", re.IGNORECASE | re.ASCII)
_WORD_ENDINGS = (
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
    word: (kind, factor)
    for kind, factors in {
        "s": {
            "ms": 0.001,
            "s sec secs second seconds": 1.0,
            "min mins minute minutes": 60.0,
            "h hr hrs hour hours": 3600.0,
            "day days d": 86400.0,
            "week weeks": 604800.0,
            "month months": 2592000.0,
        },
        "b": {"kb kib": 1e3, "mb mib": 1e6, "gb gib": 1e9, "tb tib": 1e12},
        "%": {"% percent": 1.0},
    }.items()
    for words, factor in factors.items()
    for word in words.split()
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


def list_unit_words() -> list[str]:
    """Return the unit names, normalized by `list_words`."""
    return list_words(" ".join(_UNIT_FACTORS))


def list_words(text: str) -> list[str]:
    """Split text into lowercase words, and reduce each word to its stem with simple rules."""
    text = _SHORT_FORM_PATTERN.sub("", _NOT_PATTERN.sub(" not", text.lower().replace("\u2019", "'")))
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


def list_figures(text: str) -> list[tuple[float, str, str]]:
    """Extract numbers as (value, unit kind, text) tuples. Durations are in seconds and sizes are in bytes."""
    spelt = _write_digits(_CLOCK_PATTERN.sub("", _DATE_PATTERN.sub("", text)))
    figures = [(60.0 * int(h) + int(m), EXACT_KINDS[0], f"{h}:{m}") for h, m in _CLOCK_PATTERN.findall(text)[:1]]
    if date := _DATE_PATTERN.search(text):
        figures.append((float(date[1] or date[2]), EXACT_KINDS[1], date[0]))
    for number, unit in _FIGURE_PATTERN.findall(spelt)[:20]:
        if len(number) < MAX_NUMBER_LENGTH:
            kind, factor = _UNIT_FACTORS.get(unit.lower(), (_reduce_word(unit.lower()), 1.0))
            figures.append((float(number.replace(",", "")) * factor, kind, f"{number} {unit}".strip()))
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
        at = 0
        tables = (self.negations, self.fillers, self.synonyms, self.ends)
        while at < len(words):
            phrases = ("_".join(words[at : at + n]) for n in range(MAX_PHRASE_WORDS, 1, -1))
            term = next((p for p in phrases if any(p in table for table in tables)), words[at])
            at += term.count("_") + 1
            yield self.synonyms.get(term, term)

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
    figures: Sequence[tuple[float, str, str]]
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
    for scale, lines in enumerate(data["opposites"]):
        for line in lines:
            for term in list_terms(line):
                ends.setdefault(term, {})[scale] = line == lines[0]
    return Lexicon(
        negations=frozenset(list_terms(data["negations"])),
        fillers=frozenset([*list_terms(data["fillers"]), *list_unit_words()]),
        synonyms={term: terms[0] for terms in map(list_terms, data["synonyms"]) for term in terms},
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
    absence = _ABSENCE_PATTERN.fullmatch(text)
    comparison = " than " in text and _COMPARISON_PATTERN.match(text)
    return Meaning(
        statement,
        terms,
        content,
        subject=content.difference(lexicon.ends),
        is_negated=not lexicon.negations.isdisjoint(lexicon.split_terms(text)),
        ends=_find_ends(terms, is_cost=bool(_COST_PATTERN.search(text))),
        names=names | {min(group): group & content for group in lexicon.contrasts if group & content},
        figures=list_figures(_NAME_PATTERN.sub(r"\1", text.lower()) if names else text),
        absent=lexicon.list_content(absence[1]) if absence else [],
        role=_find_role(text),
        comparison=tuple(frozenset(lexicon.list_content(part)) for part in comparison.groups()) if comparison else (),
    )


def _find_main_clause(text: str) -> str:
    """Return the main clause of a text, without links or an opening word such as `Well,`.

    If the first clause is very short or introductory, the later clauses are kept.
    """
    text = _REPLY_START.sub("", _LINK_PATTERN.sub("", text))
    first = _CLAUSE_END.split(text)[0]
    is_introduction = len(first.split()) < 4 or re.match(r"(?i)(?:if|when|after|before|during|as|in|on) ", first)
    return text if is_introduction else first


def _find_ends(terms: Sequence[str], *, is_cost: bool) -> dict[int, bool]:
    known_ends = load_lexicon().ends
    ends = {scale: end for term in terms for scale, end in known_ends.get(term, {}).items()}
    (amount,) = known_ends["higher"]
    (quality,) = known_ends["better"]
    if is_cost and amount in ends:
        ends.setdefault(quality, not ends[amount])
    return ends


def _find_role(text: str) -> tuple[str, Words, Words] | None:
    list_content = load_lexicon().list_content
    for role, pattern in _ROLE_PATTERNS:
        if match := pattern.match(text):
            return role, frozenset(list_content(match["of"])), frozenset(list_content(match["answer"]))
    return None
