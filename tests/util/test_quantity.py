"""Test parsing quantities with units. The error for an invalid unit lists the valid ones."""

import pytest

from console.util.quantity import parse_quantity


@pytest.mark.parametrize(
    ("text", "unit", "number"),
    [
        ("30", "s", 30), ("30s", "s", 30), ("5m", "s", 300), ("1m30s", "s", 90), ("1.5 min", "s", 90),
        ("500ms", "s", 0.5), ("100ms", "ms", 100), ("2s", "ms", 2000), ("10%", "%", 10), ("50 %", "% of a core", 50),
        ("1GiB", "MB", 1024), ("512m", "MB", 512), ("2MB/s", "kB/s", 2048), ("20Mbit", "kbit/s", 20_000), ("7", "", 7),
        ("-10m", "s", -600), ("+30s", "s", 30), ("30 seconds", "s", 30), ("2 minutes", "s", 120), ("1 Hour", "s", 3600),
        ("500us", "ms", 0.5), ("500\u00b5s", "ms", 0.5), ("512Mi", "MB", 512), ("1Gi", "MB", 1024),
    ],
)  # fmt: skip
def test_valid_quantity_is_parsed(text: str, unit: str, number: float) -> None:
    """The result is in `unit`, which also decides whether "m" is minutes or megabytes.

    Byte units are powers of 1024, with or without the "i". Bit rates are powers of 1000.
    """
    assert parse_quantity(text, unit) == pytest.approx(number)


@pytest.mark.parametrize(
    ("text", "unit", "message"),
    [
        ("5 GiB", "s", "5 GiB is not a finite number of s; accepted units: ms, s, sec, m, min, h"),
        ("soon", "s", "soon is not a finite number of s"),
        ("5s and more", "s", "is not a finite number"),
        ("--5s", "s", "is not a finite number"),
        ("", "ms", "nothing is not a finite number of ms"),
        ("3x", "", "3x is not a finite number$"),
        ("nan", "s", "is not a finite number"),
    ],
)
def test_invalid_quantity_is_refused(text: str, unit: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_quantity(text, unit)
