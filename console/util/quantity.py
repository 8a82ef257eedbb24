"""Parsing and formatting of quantities, such as user input (`30s`, `-10m`, `1m30s`) and PD's sizes (`99.5GiB`)."""

import re
from collections.abc import Collection

from .finite_number import parse_decimal

_BYTES_BY_UNIT = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40, "P": 1 << 50}
_SIZE_PATTERN = re.compile(r"\s*(\d+(?:\.\d+)?)\s*([KMGTP]?)i?B?\s*", re.IGNORECASE)


def parse_size(text: str | None) -> float | None:
    """Parse a size into bytes, or return None if the text is not a size.

    >>> parse_size("1.5KiB")
    1536.0
    """
    match = _SIZE_PATTERN.fullmatch(text or "")
    if match is None:
        return None
    number, unit = match.groups()
    return float(number) * _BYTES_BY_UNIT[unit.upper()]


def format_size(count: float) -> str:
    """Format a number of bytes with a binary unit.

    >>> format_size(1.5 * 2**30)
    '1.5 GiB'
    >>> format_size(1010 * 2**20)
    '1010 MiB'
    """
    for unit, unit_bytes in reversed(_BYTES_BY_UNIT.items()):
        if unit and abs(count) >= unit_bytes:
            value = count / unit_bytes
            digits = 4 if abs(value) >= 999.5 else 3  # avoids an exponent
            return f"{value:.{digits}g} {unit}iB"
    return f"{count:.0f} B"


# The size of each unit in seconds, in megabytes and in kbit/s, respectively.
_TIME_FACTORS = {"ms": 0.001, "s": 1.0, "sec": 1.0, "m": 60.0, "min": 60.0, "h": 3600.0, "d": 86400.0, "\u00b5s": 1e-6}
_SIZE_FACTORS = {
    "k": 1e-3,
    "kb": 1e-3,
    "kib": 2**-10,
    "m": 1.0,
    "mb": 1.0,
    "mib": 1.0,
    "g": 1024.0,
    "gb": 1024.0,
    "gib": 1024.0,
    "t": 2.0**20,
    "tb": 2.0**20,
    "tib": 2.0**20,
}
_RATE_FACTORS = {"kbit": 1.0, "kbps": 1.0, "mbit": 1e3, "mbps": 1e3, "gbit": 1e6, "gbps": 1e6}
# For each default unit, the accepted units and their conversion factors.
_FACTORS_BY_UNIT = {
    "s": _TIME_FACTORS,
    "ms": {word: seconds * 1000 for word, seconds in _TIME_FACTORS.items()},
    "min": {word: seconds / 60 for word, seconds in _TIME_FACTORS.items()},
    "days": {word: seconds / 86400 for word, seconds in _TIME_FACTORS.items()},
    "%": {"%": 1.0, "percent": 1.0},
    "MB": _SIZE_FACTORS,
    "kB/s": {word: factor * 1024 for word, factor in _SIZE_FACTORS.items()} | {"k": 1.0, "kb": 1.0, "kib": 1.0},
    "kbit/s": _RATE_FACTORS,
}
_UNIT_SYNONYMS = {  # also accepted, but not listed in error messages
    "us": "\u00b5s", "\u03bcs": "\u00b5s", "msec": "ms", "millis": "ms", "secs": "s", "second": "s", "seconds": "s",
    "mins": "min", "minute": "min", "minutes": "min", "hr": "h", "hrs": "h", "hour": "h", "hours": "h",
    "day": "d", "days": "d", "ki": "kib", "mi": "mib", "gi": "gib", "ti": "tib",
    "kbits": "kbit", "mbits": "mbit", "gbits": "gbit",
}  # fmt: skip
_QUANTITY_PART = re.compile(r"\s*(\d+(?:\.\d*)?|\.\d+)\s*([a-z\u00b5\u03bc%]+)\s*", re.IGNORECASE)


def parse_quantity(text: str, unit: str) -> float:
    """Parse a quantity and convert it to `unit`, which is also the default if the text has no unit.

    Raises ValueError with a message that lists the accepted units.

    >>> parse_quantity("30", "s")
    30.0
    >>> parse_quantity("1m30s", "s")
    90.0
    >>> parse_quantity("-10m", "s")
    -600.0
    """
    try:
        return parse_decimal(text)
    except ValueError:
        pass

    factors = _FACTORS_BY_UNIT.get(unit.split(" ")[0], {})
    sign, magnitude = _split_sign(text.strip().removesuffix("/s"))
    parts = []  # `1m30s` has two
    for number, written_unit in _QUANTITY_PART.findall(magnitude):
        word = written_unit.lower()
        parts.append((number, _UNIT_SYNONYMS.get(word, word)))

    has_only_parts = bool(parts) and _QUANTITY_PART.sub("", magnitude) == ""
    if not has_only_parts or any(word not in factors for _, word in parts):
        raise ValueError(_describe_invalid_quantity(text, unit, factors))
    total = sign * sum(float(number) * factors[word] for number, word in parts)
    return parse_decimal(str(total))  # rejects a total that is too large


def _split_sign(text: str) -> tuple[int, str]:
    """Return the sign as 1 or -1, and the text without it."""
    if text.startswith(("-", "\N{MINUS SIGN}")):
        return -1, text[1:]
    return 1, text.removeprefix("+")


def _describe_invalid_quantity(text: str, unit: str, accepted_units: Collection[str]) -> str:
    message = f"{text.strip() or 'nothing'} is not a finite number"
    if unit:
        message += f" of {unit}"
    if accepted_units:
        message += f"; accepted units: {', '.join(accepted_units)}"
    return message
