"""Finds the keys that a question mentions, and looks them up in the key table."""

import re

lazy from console.ui.keys import KEY_TABLE, Key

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
    return [_format_key(key) for key in _find_keys(name)]


def find_actions(name: str) -> set[str]:
    """Return the IDs of the actions that a key is bound to."""
    return {key.id for key in _find_keys(name)}


def _find_keys(name: str) -> list[Key]:
    # The text is one key, which may be `/`, or several separated by slashes.
    return [key for key in KEY_TABLE if key.keys and name in (key.key_text, *key.key_text.split("/"))]


def _format_key(key: Key) -> str:
    """Format a key, such as "`esc` (Secondary screens): back to the previous screen"."""
    suffix = f"; as a command: `:{key.command_text}`" if key.verb else ""
    return f"`{key.key_text}` ({key.where.value}): {key.help}{suffix}"
