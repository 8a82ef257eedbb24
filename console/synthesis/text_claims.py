"""Finds statements in texts that may contradict each other, by rules of thumb that are named with each result.

The rules do not understand the text. They find two statements with nearly the same words but different figures, with
and without a "not", or with opposite words. A person or a model decides what is meant; each pair names both places.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations

from console.model.text import clean_line

from .claim import Claim, Contradiction
from .resolution import propose_resolution
from .word_forms import NUMBER_NAMES, list_figures, list_unit_words, list_words

MAX_STATEMENTS = 2000
MAX_LINE_LENGTH, MAX_SENTENCE_LENGTH = 50_000, 1000  # characters; a paragraph may be one line
MAX_FOUND = 50
MIN_LIKENESS = 0.6  # shared words, as a share of the content words of both
MIN_OVERLAP = 0.75  # shared words, as a share of those of the shorter sentence
MIN_SHARED_WORDS = 2
MIN_DIFFERENCE = 0.1  # figures that differ by a smaller share count as the same
_SENTENCE_END = re.compile(r"(?<=[.!?])\s+(?=[A-Z\"'(])")
_SPEAKER_PATTERN = re.compile(r"^\W{0,4}([A-Za-z][\w .@-]{0,40}?)\W{0,3}:\s+(?=\S)")
_WORD_PATTERN = re.compile(r"[a-z][a-z'-]+")
_NEGATIONS = frozenset(
    _WORD_PATTERN.findall(
        "not never no none cannot can't won't don't doesn't didn't isn't aren't wasn't without nobody nothing neither"
    )
)
_STOP_WORDS = frozenset(
    _WORD_PATTERN.findall(
        "the an and or of to in on at by for with from as is are was were be been it its this that these those we "
        "you they he she our their will would can could should must may has have had do does did than then so if when "
        "which who there about more most very all any each per only also just"
    )
)
_OPEN_PATTERN = re.compile(
    r"^(?:still |to be )?(?:open|questions?|todo|to do|tbd|unclear|unknown)(?: questions?)?\s*:\s*", re.IGNORECASE
)
_ABSENCE_PATTERN = re.compile(
    r"(?i)(?:we have no|there (?:is|are) no|we do(?: not|n't) have(?: any| an?)?) ([a-z -]{3,40}?)"
    r"(?: at all| yet)?[.!]?"
)
_NEED_PATTERN = re.compile(r"(?i)\b(?:needs?|requires?|enough|suffices?|sufficient)\b")
_NEED_WORDS = frozenset(list_words("need require enough suffice sufficient least"))
_NUMBER_WORDS = frozenset(list_words(" ".join(NUMBER_NAMES)))
_PLAN_WORDS = frozenset({"should", "must", "will", "would", "could", "needed", "missing", "planned", "important"})
_NUMBERED_THINGS = "store|region|zone|node|host|server|member|replica|version|phase|step|room|team|ticket|run"
_NAME_PATTERN = re.compile(rf"\b([a-z]+(?=\d)|(?:{_NUMBERED_THINGS})(?= \d)) ?(\d{{1,6}})\b")
_TIME_WORDS = frozenset({"before", "after", "during", "yesterday", "today", "tomorrow", "last", "next", "now"})
# Words of which only one can be true of the same thing.
_EXCLUSIVE_WORDS = tuple(
    frozenset(list_words(group))
    for group in (
        "increase decrease", "faster slower", "higher lower", "safe unsafe", "healthy unhealthy", "enable disable",
        "before after", "up down", "always never", "accept reject", "possible impossible", "add remove", "first last",
        "open closed", "success failure", "synchronous asynchronous", "centralized decentralized", "on off",
        "automatic manual", "automatically manually", "hourly daily weekly monthly yearly", "enough insufficient",
        "more fewer less", "allow forbid", "start stop", "required optional", "public private", "encrypted plaintext",
    )
)  # fmt: skip
_FILLER_WORDS = frozenset([*list_words(" ".join(_STOP_WORDS | _NEGATIONS)), *list_unit_words()])


@dataclass(frozen=True, slots=True)
class Statement:
    """One sentence. `where`: its file and line; `is_open`: its line is labelled as an open question, or it asks one."""

    source: str
    text: str
    where: str
    is_open: bool = False

    @property
    def claim(self) -> Claim:
        """The statement as one side of a contradiction."""
        return Claim(self.source, self.text, self.where)


def split_statements(texts: Mapping[str, str]) -> list[Statement]:
    """Split texts, by their names, into sentences; a line that begins with `Name:` gets that name as its speaker."""
    found: list[Statement] = []
    for name, text in texts.items():
        speaker = name
        for number, row in enumerate(text.splitlines(), 1):
            line = clean_line(row, MAX_LINE_LENGTH).strip(" \t-*#>|")
            is_open = _OPEN_PATTERN.match(line) is not None
            if is_open:
                speaker, line = name, _OPEN_PATTERN.sub("", line)
            elif (named := _SPEAKER_PATTERN.match(line)) is not None:
                speaker, line = named[1].strip(), line[named.end() :]
            elif not line:
                speaker = name
            found += [
                Statement(speaker, s[:MAX_SENTENCE_LENGTH], f"{name}:{number}", is_open or s.endswith("?"))
                for s in _SENTENCE_END.split(line)
                if s.strip()
            ]
            if len(found) >= MAX_STATEMENTS:
                return found[:MAX_STATEMENTS]
    return found


def find_contradictions(statements: Iterable[Statement]) -> list[Contradiction]:
    """Return pairs that may not both be true, the most similar first."""
    readings = [r for r in map(_read_statement, statements) if len(r.content_words) >= MIN_SHARED_WORDS or r.absent]
    found: list[tuple[float, Contradiction]] = []
    for a, b in combinations(readings, 2):
        shared = a.content_words & b.content_words
        if not shared or a.text == b.text:
            continue
        likeness = len(shared) / len(a.content_words | b.content_words)
        for rule, test in _find_suspicions(a, b, shared, likeness):
            about = _find_subject(a.text, shared)
            claims = a.statement.claim, b.statement.claim
            found_by, proposal = f"rule of thumb: {rule}", propose_resolution(*claims, _find_different_figures(a, b))
            found.append((likeness, Contradiction(about, *claims, test, found_by=found_by, proposal=proposal)))
            break
    return [c for _, c in sorted(found, key=lambda f: -f[0])[:MAX_FOUND]]


def settle_contradiction(contradiction: Contradiction, decisions: Sequence[str]) -> Contradiction:
    """Return the contradiction with the last decision that names what both of its claims are about, if there is one."""

    def list_content_words(text: str) -> frozenset[str]:
        return _read_statement(Statement("", text, "")).content_words

    subject = list_content_words(contradiction.first.says) & list_content_words(contradiction.second.says)
    for decision in reversed(decisions):
        if 2 * len(subject & list_content_words(decision)) > len(subject):
            return replace(contradiction, result=f"decided: {decision}", proposal="")
    return contradiction


@dataclass(frozen=True, slots=True)
class _Reading:
    """One statement as the rules compare it, read once and not for each pair.

    `words`: base forms; `content_words`: those without common words and negations; `written_words`: as written;
    `absent`: the words for the thing of which it says that there is none.
    """

    statement: Statement
    words: frozenset[str]
    content_words: frozenset[str]
    written_words: frozenset[str]
    number_by_kind: Mapping[str, str]
    figures: Sequence[tuple[float, str, str]]
    absent: Sequence[str]

    @property
    def text(self) -> str:
        return self.statement.text


def _read_statement(statement: Statement) -> _Reading:
    text = statement.text
    words, written = frozenset(list_words(text)), frozenset(_WORD_PATTERN.findall(text.lower()))
    numbers = dict(_NAME_PATTERN.findall(text.lower()))
    absent = list_words(found[1]) if (found := _ABSENCE_PATTERN.fullmatch(text)) else []
    return _Reading(statement, words, words - _FILLER_WORDS, written, numbers, tuple(list_figures(text)), absent)


def _find_subject(text: str, shared: frozenset[str]) -> str:
    """Return the words of the text that both statements share, as written."""
    return " ".join(dict.fromkeys(w for w in _WORD_PATTERN.findall(text.lower()) if set(list_words(w)) & shared))[:100]


def _find_suspicions(a: _Reading, b: _Reading, shared: frozenset[str], likeness: float) -> Iterator[tuple[str, str]]:
    """Find each rule that the pair breaks, and how to find out which statement is true."""
    if _denies_subject(a, b) or _denies_subject(b, a):
        yield "present and absent", "look whether it exists"
    if min(len(a.content_words), len(b.content_words)) < MIN_SHARED_WORDS:
        return
    # The shorter sentence may say one thing, and the longer one the same with a reason.
    overlap = len(shared) / max(1, min(len(a.content_words), len(b.content_words)))
    for group in _EXCLUSIVE_WORDS:
        one, other = a.words & group, b.words & group
        if one and other and not one & other:
            rest = min(len(a.content_words - one), len(b.content_words - other))
            if len(shared) >= MIN_OVERLAP * rest:
                pair = (a.text, min(one)), (b.text, min(other))
                forms = " or ".join(_find_written_form(text, stem) for text, stem in pair)
                yield "opposite words", f"find a case that shows {forms}"
    if likeness < MIN_LIKENESS and overlap < MIN_OVERLAP and not _is_same_need(a, b):
        return
    if _is_about_another(a, b):
        return
    if (differing := _find_different_figures(a, b)) is not None:
        yield "different figures", f"measure it: {differing[0]} or {differing[1]}"
    if bool(_NEGATIONS & a.written_words) != bool(_NEGATIONS & b.written_words):
        yield "with and without a not", "look for a case that contradicts the negative statement"


def _denies_subject(denial: _Reading, other: _Reading) -> bool:
    """Return whether one sentence says that there is no such thing as the other one reports on."""
    if not denial.absent or other.statement.is_open or other.written_words & (_NEGATIONS | _PLAN_WORDS):
        return False
    return [w for w in list_words(other.text) if w not in _FILLER_WORDS][: len(denial.absent)] == denial.absent


def _is_same_need(a: _Reading, b: _Reading) -> bool:
    """Return whether both say how many of the same thing are needed: `three are enough`, `we need five`."""
    if not (a.figures and b.figures) or _NEGATIONS & (a.written_words | b.written_words):
        return False
    is_same_thing = a.content_words ^ b.content_words <= _NEED_WORDS | _NUMBER_WORDS
    return is_same_thing and all(_NEED_PATTERN.search(r.text) for r in (a, b))


def _find_written_form(text: str, base: str) -> str:
    """Return a word as the text has it, by its base form."""
    return next((word for word in _WORD_PATTERN.findall(text.lower()) if list_words(word) == [base]), base)


def _is_about_another(a: _Reading, b: _Reading) -> bool:
    """Return whether the sentences name different ones of a kind (`tikv0`, `store 2`), or different times."""
    if any(b.number_by_kind.get(kind, number) != number for kind, number in a.number_by_kind.items()):
        return True
    times_a, times_b = _TIME_WORDS & a.written_words, _TIME_WORDS & b.written_words
    return bool(times_a and times_b and not times_a & times_b)


def _find_different_figures(a: _Reading, b: _Reading) -> tuple[str, str] | None:
    """Return the first two different figures with the same kind of unit."""
    theirs = {kind: (value, text) for value, kind, text in b.figures}
    for value, kind, text in a.figures:
        other = theirs.get(kind)
        if other is not None and abs(other[0] - value) > MIN_DIFFERENCE * max(abs(value), abs(other[0])):
            return text, other[1]
    return None
