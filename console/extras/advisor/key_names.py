"""Finds the keys that a question mentions, and looks them up in the manual's key reference."""

import re

from .manual_pages import read_whole_sections

KEYS_PAGE = "docs/reference/keybindings.md"
_SPELLED_KEYS = {"escape": "esc", "return": "enter", "spacebar": "space", "control+r": "ctrl+r", "strg+r": "ctrl+r"}
_LONG_KEY = r"(?:ctrl|shift|control|strg)[+-]\w+|f\d{1,2}|esc|escape|enter|return|space|spacebar|tab|home|end|pgup|pgdn"
_KEY_PATTERNS = tuple(
    re.compile(pattern)
    for pattern in (
        # "press f"
        rf"(?i:\b(?:press|presses|pressing|pressed|hit|hitting|key|button|type))\s+(?:the\s+)?`?((?i:{_LONG_KEY})|\S)`?(?=[\s?.,!]|$)",
        # "the f key", "f does nothing"
        rf"(?:^|\s)`?({_LONG_KEY}|[^\s`])`?(?:\s+(?i:key|button)\b|\s+does\s+(?:nothing|not)\b)",
        # "what does f do"
        rf"(?i:\bdoes)\s+(?:the\s+)?`?({_LONG_KEY}|[^\s`])`?(?:\s+key)?\s+do\b",
        # a long key name on its own, such as "ctrl+r"
        rf"(?:^|\s)`?({_LONG_KEY})`?(?=[\s?.,!]|$)",
    )
)
_KEY_ENTRY = re.compile(
    r"^- `(?P<keys>[^`]+)`: (?P<help>.*) \(`(?P<action>[^`]+)`(?:, (?P<command>`.+`))?\)$", re.MULTILINE
)


def find_named_keys(text: str) -> tuple[str, ...]:
    """Return the keys mentioned in a question, in the manual's notation."""
    keys = []
    for pattern in _KEY_PATTERNS:
        keys += [_normalize_key(match[1]) for match in pattern.finditer(text)]
    return tuple(dict.fromkeys(keys))


def _normalize_key(name: str) -> str:
    if len(name) == 1:  # single characters are case-sensitive
        return name
    name = name.lower().replace("-", "+")
    return _SPELLED_KEYS.get(name, name)


def describe_key(name: str) -> list[str]:
    """Describe a key, with one line for each context in which it is bound."""
    return [_format_key(place, entry) for place, entry in _find_key_entries(name)]


def find_actions(name: str) -> set[str]:
    """Return the IDs of the actions that a key is bound to."""
    return {entry["action"] for _, entry in _find_key_entries(name)}


def _find_key_entries(name: str) -> list[tuple[str, re.Match[str]]]:
    """Return a key's entries in the key reference, each with its section heading."""
    entries = []
    for heading, text in read_whole_sections(KEYS_PAGE).items():
        for entry in _KEY_ENTRY.finditer(text):
            keys = entry["keys"]  # one key, which may be `/`, or several separated by slashes
            if name == keys or name in keys.split("/"):
                entries.append((heading, entry))
    return entries


def _format_key(place: str, entry: re.Match[str]) -> str:
    """Format a key reference entry, such as "`esc` (Every screen): back"."""
    command = f"; as a command: {entry['command']}" if entry["command"] else ""
    return f"`{entry['keys']}` ({place}): {entry['help']}{command}"
