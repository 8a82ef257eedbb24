"""Test the formatting of numbers and times."""

import pytest

from console.ui.formatting import (
    format_age,
    format_axis_number,
    format_bytes,
    format_clock,
    format_clock_tenths,
    format_count,
    format_milliseconds,
    format_seconds,
    shorten_number,
)


@pytest.mark.parametrize(
    ("seconds", "shown"),
    [(0, "0s"), (-3, "0s"), (59.9, "59s"), (99, "99s"), (240, "4m"), (7200, "2h"), (400_000, "4d")],
)
def test_age_is_formatted(seconds: float, shown: str) -> None:
    """An age is rounded down, is never negative, and stays in seconds while it has two digits."""
    assert format_age(seconds) == shown


def test_clock_is_formatted() -> None:
    assert format_clock(125) == "02:05"
    assert format_clock(3725) == "1:02:05"
    assert format_clock_tenths(12.39) == "00:12.3"  # truncated, like a stopwatch
    assert format_clock_tenths(-1) == "00:00.0"
    assert format_seconds(0.44) == "0.4s"


@pytest.mark.parametrize(
    ("number", "shown"),
    [(0, "0"), (812, "812"), (9812, "9.8k"), (12_300, "12k"), (999_960, "1.0M"), (1_230_000, "1.2M")],
)
def test_number_is_shortened(number: int, shown: str) -> None:
    assert shorten_number(number) == shown


def test_numbers_are_formatted() -> None:
    assert format_count(9812.4) == "9,812"
    assert format_axis_number(12_000) == "12k"
    assert format_axis_number(1_500) == "1.5k"
    assert format_bytes(610 * 1024**2) == "610M"


@pytest.mark.parametrize(("milliseconds", "shown"), [(None, "—"), (0.42, "0.4ms"), (12.3, "12ms"), (1200, "1.2s")])
def test_milliseconds_are_formatted(milliseconds: float | None, shown: str) -> None:
    assert format_milliseconds(milliseconds) == shown
