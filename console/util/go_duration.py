"""Parsing of Go duration strings, which PD uses in its configuration."""

import re

_SECONDS_BY_UNIT = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 0.001, "us": 1e-6, "µs": 1e-6, "ns": 1e-9}
MAX_LENGTH = 64  # characters; the pattern is slow on a long run of digits
DURATION_PART = re.compile(r"(\d+(?:\.\d+)?)(h|ms|us|µs|ns|m|s)")


def parse_go_duration(text: str) -> float:
    """Parse a Go duration into seconds. Raises ValueError.

    >>> parse_go_duration("30m0s")
    1800.0
    """
    pieces = DURATION_PART.findall(text[:MAX_LENGTH])
    if not pieces or "".join(n + u for n, u in pieces) != text:
        raise ValueError(f'time: invalid duration "{text}"')
    return sum(float(n) * _SECONDS_BY_UNIT[u] for n, u in pieces)
