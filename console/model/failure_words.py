"""Plain words for the failure of a source, whose record keeps the names of Python's errors and of PD's."""

from __future__ import annotations

import re

# A failure reads `member: NAME message` or `member: STATUS text`; the first pattern that fits replaces all but
# `member`.
_WORDS_BY_PATTERN = tuple(
    (re.compile(rf"(?:^|(?<=: ))(?:{pattern}).*"), words)
    for pattern, words in (
        (r"Connect(?:ionRefused)?Error\b.*(?:No route|unreachable)|ConnectTimeout\b", "unreachable"),
        (r"Connect(?:ionRefused)?Error\b", "connection refused"),
        (r"(?:ReadTimeout|WriteTimeout|TimeoutError)\b", "no response"),
        (r"(?:RemoteProtocolError|ReadError|WriteError|ConnectionResetError)\b", "connection closed"),
        (r"5\d\d .*(?:ErrRedirect|ErrSendRequest|no leader)", "PD leader unreachable"),
    )
)


def describe_failure(failure: str) -> str:
    """Return a failure in plain words; one that has none stays as it is."""
    for pattern, words in _WORDS_BY_PATTERN:
        if pattern.search(failure):
            return pattern.sub(words, failure)
    return failure
