"""Formatting of counts, lists, durations, timestamps and "did you mean" suggestions."""

import re
import time
from collections.abc import Collection, Iterable, Sequence
lazy from difflib import get_close_matches

from .safe_output import clean_line


def find_nearest(word: str, choices: Iterable[str]) -> str:
    """Return the choice that is most similar to the word, or an empty string if none is close."""
    names = list(choices)
    matches = get_close_matches(word, names, n=1)
    if not matches:  # A compound word can contain the name, as `packet-loss` does.
        matches = [part for part in word.split("-") if part in names]
    return str(matches[0]) if matches else ""  # `str` converts enum members


def pluralize(number: int, word: str) -> str:
    """Format a count with its noun.

    >>> pluralize(1, "store")
    '1 store'
    >>> pluralize(3, "store")
    '3 stores'
    """
    suffix = "" if number == 1 else "s"
    return f"{number:,} {word}{suffix}"


def join_words(words: Sequence[str]) -> str:
    """Join words as an English list.

    >>> join_words(["a"])
    'a'
    >>> join_words(["a", "b"])
    'a and b'
    >>> join_words(["a", "b", "c"])
    'a, b and c'
    """
    if not words:
        return ""
    all_but_last = ", ".join(words[:-1])
    return " and ".join(part for part in (all_but_last, words[-1]) if part)


MAX_LISTED_CHOICES = 12  # maximum number of choices listed next to a suggestion


def format_sentence(clause: str) -> str:
    """Capitalize a clause, unless it starts with a name such as `tikv1`, and end it with a period.

    >>> format_sentence("the app hung"), format_sentence("tikv1 crashed.")
    ('The app hung.', 'tikv1 crashed.')
    """
    if clause.partition(" ")[0].isalpha():
        clause = clause[0].upper() + clause[1:]
    return f"{clause.removesuffix('.')}." if clause else ""


def describe_not_found(noun: str, word: str, choices: Collection[str]) -> str:
    """Return a one-line error for an unknown name, with the closest match and all choices if there are few."""
    nearest_name = find_nearest(word, choices)
    message = f"unknown {noun} {clean_line(word, 80)!r}"
    if nearest_name:
        message += f"; did you mean {nearest_name!r}?"
    if not nearest_name or len(choices) <= MAX_LISTED_CHOICES:
        available = ", ".join(choices) or "none"
        message += f" (available: {available})"
    return message


def format_quantity(value: float, unit: str, spec: str = "g") -> str:
    """Format a value with its unit. Durations and percentages have no space.

    >>> format_quantity(14, "s")
    '14s'
    >>> format_quantity(98, "%")
    '98%'
    >>> format_quantity(60, "ops/s")
    '60 ops/s'
    """
    separator = "" if unit in {"ms", "s", "min", "h"} or unit.startswith("%") else " "
    return f"{value:{spec}}{separator}{unit}"


def elide_middle(text: str, limit: int) -> str:
    """Shorten text to `limit` characters. Both ends are kept, because nested errors put their root cause last."""
    if len(text) <= limit:
        return text
    kept_length = limit - 1  # the ellipsis takes one character
    head_length = kept_length // 2
    tail_length = kept_length - head_length
    return f"{text[:head_length]}…{text[-tail_length:]}"


def compact_units(text: str) -> str:
    """Remove the space before duration and percent units, to display text that is stored with one.

    >>> compact_units("recovery < 120 s")
    'recovery < 120s'
    """
    return re.sub(r"(?<=\d) (?=(?:ms|s|min|h)\b|%)", "", text)


def format_duration(seconds: float) -> str:
    """Format a duration, rounded to the largest unit that gives a value of at least 2.

    >>> format_duration(90)
    '90s'
    >>> format_duration(300)
    '5min'
    >>> format_duration(3 * 3600)
    '3h'
    >>> format_duration(9 * 86400)
    '9d'
    """
    if seconds < 120:
        return f"{max(1, round(seconds))}s"
    if seconds < 2 * 3600:
        return f"{seconds / 60:.0f}min"
    if seconds < 2 * 86400:
        return f"{seconds / 3600:.0f}h"
    return f"{seconds / 86400:.0f}d"


def format_outage(seconds: float) -> str:
    """Format the length of an outage. It stays in seconds for longer than `format_duration`, and is never overstated.

    >>> format_outage(220)
    '220s'
    >>> format_outage(1190)
    '19min'
    """
    if seconds < 1000:
        return f"{max(1, round(seconds))}s"
    return f"{seconds // 60:.0f}min" if seconds < 2 * 3600 else f"{seconds // 3600:.0f}h"


def format_utc(wall: float) -> str:
    """Format a Unix timestamp with its time zone.

    >>> format_utc(1_769_860_800)
    '2026-01-31 12:00:00 UTC'
    """
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(wall))


def format_utc_date(wall: float) -> str:
    """Format the UTC date of a Unix timestamp.

    >>> format_utc_date(1_769_860_800)
    '2026-01-31'
    """
    return time.strftime("%Y-%m-%d", time.gmtime(wall))


def format_utc_minute(wall: float) -> str:
    """Format a Unix timestamp in UTC, to the minute.

    >>> format_utc_minute(1_769_860_800)
    '2026-01-31 12:00'
    """
    return time.strftime("%Y-%m-%d %H:%M", time.gmtime(wall))


def format_utc_second(wall: float) -> str:
    """Format a Unix timestamp in UTC, to the second.

    >>> format_utc_second(1_769_860_800)
    '2026-01-31 12:00:00'
    """
    return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(wall))


def format_utc_clock(wall: float) -> str:
    """Format the UTC time of day of a Unix timestamp.

    >>> format_utc_clock(1_769_860_800)
    '12:00:00'
    """
    return time.strftime("%H:%M:%S", time.gmtime(wall))
