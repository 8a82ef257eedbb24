"""Formats numbers and times compactly for display, and smooths noisy metrics so that they do not flicker."""

import math
from collections import deque
from statistics import median_low

from msgspec import Struct


class FigureNoise(Struct, frozen=True):
    """The noise tolerance of a displayed metric.

    A change is noise if it is at most `min_change` (in the metric's unit) or at most a factor of `max_factor`. The
    displayed value is the median of the last `median_of` samples. A window of 9 hides a single slow response, and a
    window of 1 shows a drop immediately.
    """

    min_change: float
    max_factor: float
    median_of: int = 9

    def is_within(self, shown: float, value: float) -> bool:
        """Return whether `value` differs from the displayed value only by noise."""
        low, high = sorted((abs(shown), abs(value)))
        return high - low <= self.min_change or high <= low * self.max_factor


ROUND_TRIP_NOISE = FigureNoise(2.0, 2.0)
CPU_NOISE = FigureNoise(4.0, 1.5)
MEMORY_NOISE = FigureNoise(1 << 20, 1.1)
FLOW_NOISE = FigureNoise(2048.0, 1.5)  # bytes/s
LATENCY_NOISE = FigureNoise(0.3, 1.5, median_of=3)


class _Figure(Struct):
    shown: float  # The displayed value.
    at: float  # Time of the latest sample.
    recent: deque[float]


class SteadyFigures:
    """Smooths a widget's metrics, keyed by name, so that noise does not change the display."""

    def __init__(self) -> None:
        self._figures: dict[tuple[str, ...], _Figure] = {}

    def __call__(self, name: tuple[str, ...], value: float, at: float, noise: FigureNoise) -> float:
        """Record a sample taken at time `at` and return the value to display.

        The displayed value changes only when the median of the recent samples differs from it by more than `noise`.
        """
        figure = self._figures.get(name)
        if figure is None or at < figure.at:  # Reset when a replay is rewound.
            figure = self._figures[name] = _Figure(value, at, deque((value,), noise.median_of))
        elif at > figure.at:
            figure.at = at
            figure.recent.append(value)
            middle = median_low(figure.recent)
            if not noise.is_within(figure.shown, middle):
                figure.shown = middle
        return figure.shown


def format_age(seconds: float) -> str:
    """Format a duration in one unit, rounded down.

    >>> format_age(59)
    '59s'
    >>> format_age(299)
    '4m'
    >>> format_age(2 * 3600)
    '2h'
    >>> format_age(3 * 86400)
    '3d'
    """
    s = max(0, int(seconds))
    if s < 100:
        return f"{s}s"
    if s < 100 * 60:
        return f"{s // 60}m"
    if s < 48 * 3600:
        return f"{s // 3600}h"
    return f"{s // 86400}d"


def format_clock(seconds: float) -> str:
    """Format seconds as a clock. Hours appear only when needed.

    >>> format_clock(125)
    '02:05'
    >>> format_clock(3725)
    '1:02:05'
    """
    s = max(0, int(seconds))
    if s < 3600:
        return f"{s // 60:02d}:{s % 60:02d}"
    return f"{s // 3600}:{s // 60 % 60:02d}:{s % 60:02d}"


def format_clock_tenths(seconds: float) -> str:
    """Format seconds as a clock with tenths, which are truncated so that a running clock is never ahead.

    >>> format_clock_tenths(12.39)
    '00:12.3'
    """
    tenths = max(0, int(seconds * 10 + 1e-6))
    return f"{tenths // 600:02d}:{tenths // 10 % 60:02d}.{tenths % 10}"


def format_seconds(seconds: float) -> str:
    """Format seconds with one decimal place.

    >>> format_seconds(0.42)
    '0.4s'
    """
    return f"{max(0.0, seconds):.1f}s"


def format_count(value: float) -> str:
    """Format a number as an integer with thousands separators.

    >>> format_count(9812.3)
    '9,812'
    """
    return f"{value:,.0f}"


def round_to_two_digits(value: float) -> float:
    """Round to two significant digits, so 3,322 becomes 3,300. Values below 100 are rounded to an integer."""
    return round(value, 1 - math.floor(math.log10(abs(value)))) if abs(value) >= 100 else round(value)


def shorten_number(value: float) -> str:
    """Format a number compactly, with a metric suffix.

    >>> shorten_number(812)
    '812'
    >>> shorten_number(9812)
    '9.8k'
    >>> shorten_number(12_345)
    '12k'
    >>> shorten_number(1_200_000)
    '1.2M'
    """
    # The thresholds anticipate rounding: 999.5 becomes `1.0k` instead of `1000`, and 9,960 `10k` instead of `10.0k`.
    for limit, unit in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if abs(value) >= limit * 0.9995:
            scaled_value = value / limit
            return f"{scaled_value:.0f}{unit}" if abs(scaled_value) >= 9.95 else f"{scaled_value:.1f}{unit}"
    return f"{value:.0f}"


def format_axis_number(value: float) -> str:
    """Format an axis label like `shorten_number`, but without a trailing `.0`.

    >>> format_axis_number(1500)
    '1.5k'
    >>> format_axis_number(2000)
    '2k'
    """
    return shorten_number(value).replace(".0", "")


def format_bytes(n: float) -> str:
    """Format a number of bytes with a one-letter binary unit.

    >>> format_bytes(512 * 2**20)
    '512M'
    >>> format_bytes(1.2 * 2**30)
    '1.2G'
    """
    for limit, unit in ((1 << 40, "T"), (1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K")):
        if n >= limit:
            scaled_value = n / limit
            return f"{scaled_value:.0f}{unit}" if scaled_value >= 9.95 else f"{scaled_value:.1f}{unit}"
    return f"{n:.0f}B"


def format_milliseconds(ms: float | None) -> str:
    """Format milliseconds, switching to seconds from 1000ms. None becomes an em dash.

    >>> format_milliseconds(0.42)
    '0.4ms'
    >>> format_milliseconds(12.3)
    '12ms'
    >>> format_milliseconds(1200)
    '1.2s'
    """
    if ms is None:
        return "—"
    if ms >= 1000:
        return f"{ms / 1000:.1f}s"
    return f"{ms:.0f}ms" if ms >= 9.95 else f"{ms:.1f}ms"


def format_optional(value: object) -> str:
    """Format a value with `str`, and None as an em dash."""
    return "—" if value is None else str(value)
