"""Numbers from untrusted input: finite and of limited size, or None."""

from __future__ import annotations

from typing import Any

MAX_MAGNITUDE = 1e18  # above any count, size or time of a cluster; far below the largest float
MAX_DIGITS = 18
COUNTERS_END = 2**63  # the engine reports a value just below it for a memory without a limit


def is_in_counter_range(number: float) -> bool:
    """Return whether a number is finite and fits a counter of 64 bits, which every JSON reader accepts."""
    return -COUNTERS_END <= number < 2 * COUNTERS_END


def read_finite(value: Any) -> float | None:
    """Return the number as a float; None for other types, infinities, NaN and magnitudes above MAX_MAGNITUDE."""
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return None
    return float(value) if -MAX_MAGNITUDE <= value <= MAX_MAGNITUDE else None


def parse_decimal(text: str) -> float:
    """Return the number that a user typed. Raises ValueError, also for `nan` and `inf`, which `float` accepts."""
    number = read_finite(float(text))
    if number is None:
        raise ValueError(f"{text} is not a finite number")
    return number


def parse_int(text: object) -> int | None:
    """Return the whole number that a text of decimal digits means, or that the value is; None for anything else.

    `str.isdigit` is no sufficient check before `int`: it accepts ² and ① too, and texts of thousands of digits."""
    if isinstance(text, int) and not isinstance(text, bool):
        return text if 0 <= text < COUNTERS_END else None
    if not isinstance(text, str) or not text.isdecimal() or len(text) > MAX_DIGITS:
        return None
    return int(text)
