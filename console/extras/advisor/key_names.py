"""Looks up the manual's entries: the answer to a known question, the meaning of a term, and what a key does."""

from __future__ import annotations

import re
from collections.abc import Sequence
from difflib import get_close_matches
from functools import cache

from . import manual_index
from .manual_index import Section
from .wording import parse_question

KEYS_PAGE = "docs/keys.md"
QUESTIONS_PAGE = "docs/questions.md"
GLOSSARY_PAGE = "docs/glossary.md"
MAX_DEFINITIONS = 2
MIN_SPELLED_LENGTH = 5  # characters; shorter terms must be right
MIN_SPELLING_SIMILARITY = 0.88  # from which on a word counts as a misspelt term
_SPELLED_KEYS = {"escape": "esc", "return": "enter", "spacebar": "space", "control+r": "ctrl+r", "strg+r": "ctrl+r"}
_LONG_KEY = r"(?:ctrl|shift|control|strg)[+-]\w+|f\d{1,2}|esc|escape|enter|return|space|spacebar|tab|home|end|pgup|pgdn"
_KEY_PATTERNS = tuple(
    re.compile(pattern)
    for pattern in (
        rf"(?i:\b(?:press|presses|pressing|pressed|hit|hitting|key|button|type))\s+(?:the\s+)?`?((?i:{_LONG_KEY})|\S)`?(?=[\s?.,!]|$)",
        rf"(?:^|\s)`?({_LONG_KEY}|[^\s`])`?(?:\s+(?i:key|button)\b|\s+does\s+(?:nothing|not)\b)",
        rf"(?i:\bdoes)\s+(?:the\s+)?`?({_LONG_KEY}|[^\s`])`?(?:\s+key)?\s+do\b",
        rf"(?:^|\s)`?({_LONG_KEY})`?(?=[\s?.,!]|$)",
    )
)
_ENTRY_PATTERN = re.compile(r"- \*\*(.+?)\*\*: ")
_DEFINITION_WORDS = re.compile(
    r"\b(what|whats|is|are|does|do|means?|meaning|definition|define|explain|of|an?|the (word|term)|please|pls|to me"
    r"|stands? for|in (one|a few|simple|plain|short)? ?(words?|sentences?)|simply|briefly|shortly)\b"
)
_KEY_ENTRY = re.compile(
    r"^- `(?P<keys>[^`]+)`: (?P<help>.*) \(`(?P<action>[^`]+)`(?:, (?P<command>`.+`))?\)$", re.MULTILINE
)


def find_answer(heading_start: str) -> Section | None:
    """Return the manual's answer to the question that begins so, or None without a manual."""
    sections = manual_index.list_sections(QUESTIONS_PAGE)
    return next((s for s in sections if s.title.startswith(heading_start)), None)


def find_asked_heading(words: Sequence[str]) -> str | None:
    """Return the heading of the page of questions that a question repeats, if its answer has all further words."""
    asked_words = set(normalize_words(" ".join(words)).split())
    for section in manual_index.list_sections(QUESTIONS_PAGE):
        for wording in section.title.split(", "):
            topic_words = set(normalize_words(" ".join(parse_question(wording, None).words)).split())
            if len(topic_words) > 1 and topic_words <= asked_words <= {
                *topic_words,
                *normalize_words(section.text).split(),
            }:
                return section.title
    return None


def find_definitions(text: str) -> list[Section]:
    """Return the glossary's entries for the terms that a text names: two for a comparison, else the rarest term."""
    phrase = f" {' '.join(map(_correct_term, normalize_words(text).split()))} "
    entries = {term: entry for term, entry in _read_glossary().items() if f" {term} " in phrase}
    terms = [t for t in sorted(entries, key=_count_uses) if not any(t in o and t != o for o in entries)]
    is_comparison = re.search(r"\b(differen\w*|vs|versus|or|and|between)\b", text, re.IGNORECASE) is not None
    return list(dict.fromkeys(entries[t] for t in terms))[: MAX_DEFINITIONS if is_comparison else 1]


def _correct_term(word: str) -> str:
    """Return the term of the glossary of which a word is a misspelling, or the word itself."""
    if len(word) < MIN_SPELLED_LENGTH or word in _read_glossary():
        return word
    return next(iter(get_close_matches(word, _read_glossary(), 1, MIN_SPELLING_SIMILARITY)), word)


def _count_uses(term: str) -> int:
    """Return how many entries of the glossary use a term."""
    return sum(f" {term} " in f" {normalize_words(s.text)} " for s in set(_read_glossary().values()))


def is_definition_question(text: str) -> bool:
    """Return whether a text asks for a term of the glossary and nothing else.

    `What is the latency?` asks for a value instead.
    """
    return _correct_term(normalize_words(_DEFINITION_WORDS.sub(" ", text.lower().replace("'", "")))) in _read_glossary()


@cache
def _read_glossary() -> dict[str, Section]:
    """Return the entries by each of their names, as `normalize_words` writes them."""
    entries = {}
    for section in manual_index.list_sections(GLOSSARY_PAGE):
        if (head := _ENTRY_PATTERN.match(section.text)) is not None:
            entry = Section(section.where, head[1], section.text.removeprefix("- "))
            entries.update({normalize_words(name): entry for name in head[1].split(", ")})
    return entries


def normalize_words(text: str) -> str:
    """Return the words in lower case and in the singular, without hyphens."""
    words = re.findall(r"\w+", text.lower().replace("'", ""))
    return " ".join(w[:-1] if len(w) > 3 and w.endswith("s") and not w.endswith("ss") else w for w in words)


def find_named_keys(text: str) -> tuple[str, ...]:
    """Return the keys that a question names, as the manual writes them."""
    key_names = [m[1] for pattern in _KEY_PATTERNS for m in pattern.finditer(text)]
    names = (n if len(n) == 1 else n.lower().replace("-", "+") for n in key_names)
    return tuple(dict.fromkeys(_SPELLED_KEYS.get(n, n) for n in names))


def describe_key(name: str) -> list[str]:
    """Return what a key does, one line for each place where it works."""
    return [_format_key(place, e) for place, e in _list_key_entries() if name in (e["keys"], *e["keys"].split("/"))]


def describe_key_of(action: str) -> list[str]:
    """Return the key for an action of the page of keys, one line for each place that has it."""
    return [_format_key(place, entry) for place, entry in _list_key_entries() if entry["action"] == action]


def _list_key_entries() -> list[tuple[str, re.Match[str]]]:
    """Return each entry of the page of keys with its heading."""
    sections = manual_index.read_whole_sections(KEYS_PAGE)
    return [(place, entry) for place, text in sections.items() for entry in _KEY_ENTRY.finditer(text)]


def _format_key(place: str, entry: re.Match[str]) -> str:
    """Return an entry of the page of keys with its place, such as `esc` (Every screen): back."""
    command = f"; as a command: {entry['command']}" if entry["command"] else ""
    return f"`{entry['keys']}` ({place}): {entry['help']}{command}"
