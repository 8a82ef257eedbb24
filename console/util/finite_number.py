"""Parsing of numbers from untrusted input, which must be finite and within bounds."""

from typing import Any

MAX_MAGNITUDE = 1e18  # larger than any count, size or time in a cluster, but far below the float limit
MAX_DIGITS = 18
COUNTERS_END = 2**63  # the engine reports a value just below this for unlimited memory


def is_in_counter_range(number: float) -> bool:
    """Return whether a number is finite and fits in a 64-bit counter, so that any JSON parser accepts it."""
    return -COUNTERS_END <= number < 2 * COUNTERS_END


def read_finite(value: Any) -> float | None:
    """Return the value as a float, or None if it is not a finite number or its magnitude exceeds `MAX_MAGNITUDE`."""
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return None
    return float(value) if -MAX_MAGNITUDE <= value <= MAX_MAGNITUDE else None


def parse_decimal(text: str) -> float:
    """Parse a number entered by the user. Raises ValueError, including for `nan` and `inf`."""
    number = read_finite(float(text))
    if number is None:
        raise ValueError(f"{text} is not a finite number")
    return number


def parse_int(text: object) -> int | None:
    """Parse a non-negative integer from an int or a string of decimal digits. Returns None for anything else.

    Checking `str.isdigit` before calling `int` is not enough, because it also accepts ², ① and strings with thousands
    of digits.
    """
    if isinstance(text, int) and not isinstance(text, bool):
        return text if 0 <= text < COUNTERS_END else None
    if not isinstance(text, str) or not text.isdecimal() or len(text) > MAX_DIGITS:
        return None
    return int(text)
