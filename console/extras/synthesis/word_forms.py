"""Brings words and figures of a text to one form, so that `took 40 seconds` and `takes 2 min` can be compared."""

from __future__ import annotations

import re

MAX_NUMBER_LENGTH = 40  # characters
_WORD_PATTERN = re.compile(r"[a-z][a-z'-]*")
_FIGURE_PATTERN = re.compile(r"(?<![\w.])(\d[\d,]*(?:\.\d+)?)\s*(%|[a-zA-Zµ/]{1,12})?")
_CLOCK_PATTERN = re.compile(r"\b(\d\d?):(\d\d)\b")
_NOT_PATTERN = re.compile(r"\b(?:ca|wo)n't\b|n't\b")
_SHORT_FORM_PATTERN = re.compile(r"'(?:s|re|ve|ll|d|m)\b")
_MONTHS = "january|february|march|april|may|june|july|august|september|october|november|december"
_DAY = r"(\d\d?)(?:st|nd|rd|th)?"
_DATE_PATTERN = re.compile(rf"(?i)\b(?:(?:{_MONTHS}) {_DAY}|{_DAY} (?:of )?(?!may)(?:{_MONTHS}))\b(?![:.,]\d)")
EXACT_KINDS = ("time of day", "day of month")  # any difference counts, and a calendar or a log decides
_FIGURE_BY_PHRASE = {
    "half an hour": "30 minutes", "an hour": "1 hour", "a minute": "1 minute", "a couple of": "2", "a few": "3",
    "a dozen": "12", "fifteen": "15", "twenty": "20", "thirty": "30", "forty": "40", "fifty": "50", "sixty": "60",
    "ninety": "90", "a hundred": "100",
}  # fmt: skip
_BASE_BY_FORM = {
    form: base
    for base, forms in {
        "take": "took taken", "run": "ran", "lose": "lost", "keep": "kept", "go": "went gone goes going",
        "grow": "grew", "fall": "fell fallen", "rise": "rose risen", "make": "made", "hold": "held", "write": "wrote",
        "send": "sent", "stand": "stood", "die": "dead died", "use": "using used", "tell": "told", "get": "got",
        "come": "came",
    }.items()
    for form in forms.split()
}  # fmt: skip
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
# Each unit as a factor of the first one of its kind.
_UNIT_FACTORS = {
    word: (kind, factor)
    for kind, factors in {
        "s": {"ms": 0.001, "s sec secs second seconds": 1.0, "min mins minute minutes": 60.0,
              "h hr hrs hour hours": 3600.0, "day days d": 86400.0, "week weeks": 604800.0, "month months": 2592000.0},
        "b": {"kb kib": 1e3, "mb mib": 1e6, "gb gib": 1e9, "tb tib": 1e12},
        "%": {"% percent": 1.0},
    }.items()
    for words, factor in factors.items()
    for word in words.split()
}  # fmt: skip


def list_unit_words() -> list[str]:
    """Return the words for units, in the form in which `list_words` returns them."""
    return list_words(" ".join(_UNIT_FACTORS))


def list_words(text: str) -> list[str]:
    """Return the words in lower case, each in its base form as far as simple rules know it."""
    text = _SHORT_FORM_PATTERN.sub("", _NOT_PATTERN.sub(" not", text.lower().replace("\u2019", "'")))
    return [_reduce_word(word) for word in _WORD_PATTERN.findall(_write_digits(text))]


def _write_digits(text: str) -> str:
    return _NUMBER_PATTERN.sub(lambda match: _NUMBER_WORDS[match[0].lower()], text)


def _reduce_word(word: str) -> str:
    word = _BASE_BY_FORM.get(word, word)
    for ending, least, kept in _WORD_ENDINGS:
        if word.endswith(ending) and len(word) >= least and not word.endswith(("ss", "us", "is")):
            word = word[: -len(ending)] + kept
            word = re.sub(r"([gmnpt])\1$", r"\1", word)  # stopped, running
            break
    return word.removesuffix("e") if len(word) > 3 else word


def list_figures(text: str) -> list[tuple[float, str, str]]:
    """Return each figure as (value, kind of unit, its own words): times in seconds, sizes in bytes."""
    spelt = _write_digits(_CLOCK_PATTERN.sub("", _DATE_PATTERN.sub("", text)))
    found = [(60.0 * int(h) + int(m), EXACT_KINDS[0], f"{h}:{m}") for h, m in _CLOCK_PATTERN.findall(text)[:1]]
    found += [(float(date[1] or date[2]), EXACT_KINDS[1], date[0]) for date in [_DATE_PATTERN.search(text)] if date]
    for number, unit in _FIGURE_PATTERN.findall(spelt)[:20]:
        if len(number) < MAX_NUMBER_LENGTH:
            kind, factor = _UNIT_FACTORS.get(unit.lower(), (_reduce_word(unit.lower()), 1.0))
            found.append((float(number.replace(",", "")) * factor, kind, f"{number} {unit}".strip()))
    return found
