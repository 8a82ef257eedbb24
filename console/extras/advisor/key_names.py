"""Finds the keys that a question mentions, and looks them up in the manual's key reference."""

from __future__ import annotations

import re

from .manual_pages import read_whole_sections

KEYS_PAGE = "docs/keys.md"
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
_KEY_ENTRY = re.compile(
    r"^- `(?P<keys>[^`]+)`: (?P<help>.*) \(`(?P<action>[^`]+)`(?:, (?P<command>`.+`))?\)$", re.MULTILINE
)


def find_named_keys(text: str) -> tuple[str, ...]:
    """Return the keys mentioned in a question, in the manual's notation."""
    key_names = [m[1] for pattern in _KEY_PATTERNS for m in pattern.finditer(text)]
    names = (n if len(n) == 1 else n.lower().replace("-", "+") for n in key_names)
    return tuple(dict.fromkeys(_SPELLED_KEYS.get(n, n) for n in names))


def describe_key(name: str) -> list[str]:
    """Describe a key, with one line for each context in which it is bound."""
    return [_format_key(place, e) for place, e in _list_key_entries() if name in (e["keys"], *e["keys"].split("/"))]


def find_actions(name: str) -> set[str]:
    """Return the IDs of the actions that a key is bound to."""
    return {e["action"] for _, e in _list_key_entries() if name in (e["keys"], *e["keys"].split("/"))}


def _list_key_entries() -> list[tuple[str, re.Match[str]]]:
    """Return each entry in the key reference with its section heading."""
    sections = read_whole_sections(KEYS_PAGE)
    return [(place, entry) for place, text in sections.items() for entry in _KEY_ENTRY.finditer(text)]


def _format_key(place: str, entry: re.Match[str]) -> str:
    """Format a key reference entry, such as "`esc` (Every screen): back"."""
    command = f"; as a command: {entry['command']}" if entry["command"] else ""
    return f"`{entry['keys']}` ({place}): {entry['help']}{command}"
