"""Converts raw Python and PD errors from observation sources into short, readable messages."""

import re

# Failures have the form `member: NAME message` or `member: STATUS text`. The first matching pattern replaces everything
# after the `member:` prefix.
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
    """Return a readable form of a failure. Unrecognized failures are returned unchanged."""
    for pattern, words in _WORDS_BY_PATTERN:
        if pattern.search(failure):
            return pattern.sub(words, failure)
    return failure
