"""Extracts the figures in a statement: numbers with their units, times of day and dates."""

import re
from typing import NamedTuple

from .word_stems import list_words, reduce_word, write_digits

MAX_NUMBER_LENGTH = 40  # characters
MAX_FIGURES = 20  # numbers read from one statement
_FIGURE_PATTERN = re.compile(r"(?<![\w.])(\d[\d,]*(?:\.\d+)?)\s*(%|[a-zA-Zµ/]{1,12})?")  # 1,500.5 ms, 3 stores
_CLOCK_PATTERN = re.compile(r"\b(\d\d?):(\d\d)\b")  # 9:30
_MONTHS = "january|february|march|april|may|june|july|august|september|october|november|december"
_DAY = r"(\d\d?)(?:st|nd|rd|th)?"
# "March 3rd" or "3 of March", but not the verb in "3 may fail" or the time in "March 10:30".
_DATE_PATTERN = re.compile(rf"(?i)\b(?:(?:{_MONTHS}) {_DAY}|{_DAY} (?:of )?(?!may)(?:{_MONTHS}))\b(?![:.,]\d)")
_TIME_OF_DAY = "time of day"
_DAY_OF_MONTH = "day of month"
EXACT_KINDS = (_TIME_OF_DAY, _DAY_OF_MONTH)  # these are compared exactly, with no tolerance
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


class Figure(NamedTuple):
    """A number in a statement."""

    value: float  # in the base unit
    kind: str  # the base unit, the counted noun, or one of `EXACT_KINDS`
    text: str  # for display


def list_unit_words() -> list[str]:
    """Return the unit names, normalized by `list_words`."""
    return list_words(" ".join(_UNIT_FACTORS))


def list_figures(text: str) -> list[Figure]:
    """Extract the numbers in a text. Durations are in seconds and sizes are in bytes."""
    figures = []
    if clock := _CLOCK_PATTERN.search(text):
        hours, minutes = clock.groups()
        figures.append(Figure(60.0 * int(hours) + int(minutes), _TIME_OF_DAY, clock[0]))
    if date := _DATE_PATTERN.search(text):
        figures.append(Figure(float(date[1] or date[2]), _DAY_OF_MONTH, date[0]))

    remaining_text = write_digits(_CLOCK_PATTERN.sub("", _DATE_PATTERN.sub("", text)))
    for number, unit in _FIGURE_PATTERN.findall(remaining_text)[:MAX_FIGURES]:
        if len(number) < MAX_NUMBER_LENGTH:
            kind, factor = _UNIT_FACTORS.get(unit.lower(), (reduce_word(unit.lower()), 1.0))
            figures.append(Figure(float(number.replace(",", "")) * factor, kind, f"{number} {unit}".strip()))
    return figures
