"""Reduces English text to word stems, so that different forms of a word compare equal."""

import re

_WORD_PATTERN = re.compile(r"[a-z][a-z'-]*")
_NOT_PATTERN = re.compile(r"\b(?:ca|wo)n't\b|n't\b")  # can't, isn't
_SHORT_FORM_PATTERN = re.compile(r"'(?:s|re|ve|ll|d|m)\b")  # it's, we'll
_FIGURE_BY_PHRASE = {
    "half an hour": "30 minutes", "an hour": "1 hour", "a minute": "1 minute", "a couple of": "2", "a few": "3",
    "a dozen": "12", "fifteen": "15", "twenty": "20", "thirty": "30", "forty": "40", "fifty": "50", "sixty": "60",
    "ninety": "90", "a hundred": "100",
}  # fmt: skip
_BASE_BY_FORM = {
    "took": "take", "taken": "take", "ran": "run", "lost": "lose", "kept": "keep", "went": "go",
    "gone": "go", "goes": "go", "going": "go", "grew": "grow", "fell": "fall", "fallen": "fall",
    "rose": "rise", "risen": "rise", "made": "make", "held": "hold", "wrote": "write", "sent": "send",
    "stood": "stand", "dead": "die", "died": "die", "using": "use", "used": "use", "told": "tell",
    "got": "get", "came": "come",
}  # fmt: skip
NUMBER_NAMES = ("one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve")
_NUMBER_WORDS = {word: str(value) for value, word in enumerate(NUMBER_NAMES, 1)} | _FIGURE_BY_PHRASE
_NUMBER_PATTERN = re.compile(rf"\b({'|'.join(_NUMBER_WORDS)})\b", re.IGNORECASE | re.ASCII)
_WORD_ENDINGS = (  # (suffix, minimum word length, replacement)
    ("ies", 5, "y"),
    ("ied", 5, "y"),
    ("sses", 6, "ss"),
    ("ing", 6, ""),
    ("ed", 5, ""),
    ("es", 5, ""),
    ("s", 4, ""),
)


def list_words(text: str) -> list[str]:
    """Split text into lowercase words, and reduce each word to its stem with simple rules."""
    text = text.lower().replace("\u2019", "'")
    text = _NOT_PATTERN.sub(" not", text)
    text = _SHORT_FORM_PATTERN.sub("", text)
    return [reduce_word(word) for word in _WORD_PATTERN.findall(write_digits(text))]


def write_digits(text: str) -> str:
    """Replace spelled-out numbers with digits, so that "half an hour" becomes "30 minutes"."""
    return _NUMBER_PATTERN.sub(lambda match: _NUMBER_WORDS[match[0].lower()], text)


def reduce_word(word: str) -> str:
    """Return the stem of a lowercase word."""
    word = _BASE_BY_FORM.get(word, word)
    for suffix, min_length, replacement in _WORD_ENDINGS:
        if word.endswith(suffix) and len(word) >= min_length and not word.endswith(("ss", "us", "is")):
            word = word[: -len(suffix)] + replacement
            word = re.sub(r"([gmnpt])\1$", r"\1", word)  # remove the doubled consonant in "stopped" or "running"
            break
    return word.removesuffix("e") if len(word) > 3 else word
