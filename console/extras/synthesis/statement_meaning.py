"""Reads a statement as the rules of thumb compare it: its subject, and what it claims about that subject."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from console.boundary import caps, toml_text

from .claim import Statement
from .word_forms import list_figures, list_unit_words, list_words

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
_COST_PATTERN = re.compile(r"(?i)\b(?:latency|lag|errors?|costs?|time|downtime)\b")  # of these, less is better
_COMPARISON_PATTERN = re.compile(r"(?i)(.+) (\w+er|(?:more|less) \w+|worse) than (.+)")
# Questions that have one answer, each with the ways to state it.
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


@dataclass(frozen=True, slots=True)
class Lexicon:
    """The file of meanings, in base forms. `ends`: for a word, the number of each of its scales and its end there."""

    negations: Words
    fillers: Words
    synonyms: Mapping[str, str]
    contrasts: Sequence[Words]
    choices: Sequence[Words]
    ends: Mapping[str, Mapping[int, bool]]

    def split_terms(self, text: str) -> Iterator[str]:
        """Yield the words and known phrases of a text, each as the first of its synonyms."""
        words, at = list_words(text), 0
        tables = (self.negations, self.fillers, self.synonyms, self.ends)
        while at < len(words):
            phrases = ("_".join(words[at : at + n]) for n in range(MAX_PHRASE_WORDS, 1, -1))
            term = next((p for p in phrases if any(p in table for table in tables)), words[at])
            at += term.count("_") + 1
            yield self.synonyms.get(term, term)

    def list_content(self, text: str) -> list[str]:
        """Return the terms of a text without fillers and negations."""
        return [t for t in self.split_terms(text) if t not in self.fillers and t not in self.negations]


@dataclass(frozen=True, slots=True)
class Meaning:
    """The main clause of a statement, read once and not for each pair.

    `terms`: its content words in their order; `subject`: those that are on no scale; `ends`: its end of each scale;
    `names`: which one of a kind it names; `absent`: the thing of which it says that there is none; `role`: a question
    with one answer, what that is about, and the answer; `comparison`: one side, the comparative, the other side.
    """

    statement: Statement
    terms: Sequence[str]
    content: Words
    subject: Words
    is_negated: bool
    ends: Mapping[int, bool]
    names: Mapping[str, Words]
    figures: Sequence[tuple[float, str, str]]
    absent: Sequence[str]
    role: tuple[str, Words, Words] | None
    comparison: tuple[Words, ...]


@cache
def load_lexicon() -> Lexicon:
    """Load the file of meanings."""

    def list_terms(line: str) -> list[str]:
        return ["_".join(list_words(phrase)) for phrase in line.split()]

    data = toml_text.decode_toml(MEANINGS_FILE.read_bytes(), caps.SETTINGS_FILE)
    ends: dict[str, dict[int, bool]] = {}
    for scale, lines in enumerate(data["opposites"]):
        for line in lines:
            for term in list_terms(line):
                ends.setdefault(term, {})[scale] = line == lines[0]
    return Lexicon(
        frozenset(list_terms(data["negations"])),
        frozenset([*list_terms(data["fillers"]), *list_unit_words()]),
        {term: terms[0] for terms in map(list_terms, data["synonyms"]) for term in terms},
        [frozenset(list_terms(line)) for line in data["contrasts"]],
        [frozenset(list_terms(line)) for line in data["choices"]],
        ends,
    )


def read_meaning(statement: Statement) -> Meaning:
    """Read a statement."""
    lexicon, text = load_lexicon(), _find_main_clause(statement.assertion)
    terms = lexicon.list_content(text)
    content = frozenset(terms)
    names = {kind: frozenset([number]) for kind, number in _NAME_PATTERN.findall(text.lower())}
    absence, compared = _ABSENCE_PATTERN.fullmatch(text), " than " in text and _COMPARISON_PATTERN.match(text)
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
        comparison=tuple(frozenset(lexicon.list_content(part)) for part in compared.groups()) if compared else (),
    )


def _find_main_clause(text: str) -> str:
    """Return the text without links, and without a reason or an addition that follows a whole clause."""
    text = _REPLY_START.sub("", _LINK_PATTERN.sub("", text))
    first = _CLAUSE_END.split(text)[0]
    is_introduction = len(first.split()) < 4 or re.match(r"(?i)(?:if|when|after|before|during|as|in|on) ", first)
    return text if is_introduction else first


def _find_ends(terms: Sequence[str], *, is_cost: bool) -> dict[int, bool]:
    known = load_lexicon().ends
    ends = {scale: end for term in terms for scale, end in known.get(term, {}).items()}
    (amount,), (quality,) = known["higher"], known["better"]
    if is_cost and amount in ends:
        ends.setdefault(quality, not ends[amount])
    return ends


def _find_role(text: str) -> tuple[str, Words, Words] | None:
    list_content = load_lexicon().list_content
    for role, pattern in _ROLE_PATTERNS:
        if found := pattern.match(text):
            return role, frozenset(list_content(found["of"])), frozenset(list_content(found["answer"]))
    return None
