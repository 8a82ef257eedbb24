"""Test that displayed metrics suppress noise but follow real changes.

A displayed latency changes when the median of the last 9 samples differs from it by more than both 2ms and 2x.
"""

from console.monitor.impact.impact_text import round_rate
from console.ui.formatting import ROUND_TRIP_NOISE, SteadyFigures

METRIC = ("tikv0",)


def display_latencies(latencies_ms: list[float]) -> list[float]:
    """Record one sample per second, and return the value displayed after each."""
    smooth = SteadyFigures()
    return [smooth(METRIC, value, at=t, noise=ROUND_TRIP_NOISE) for t, value in enumerate(latencies_ms)]


def test_noise_does_not_change_displayed_value() -> None:
    displayed = display_latencies([1.2, 2.9, 0.8, 1.6, 30.0, 1.1, 0.9, 2.2, 1.4, 1.0])
    assert set(displayed) == {1.2}


def test_sustained_latency_increase_is_shown() -> None:
    displayed = display_latencies([1.0] * 9 + [101.0] * 6)
    assert displayed[-1] == 101.0


def test_throughput_drop_is_shown_immediately() -> None:
    """A rate within 10% of the baseline is displayed as the baseline."""
    displayed = [round_rate(ops, baseline_ops=3300) for ops in (3300, 3420, 3180, 1500)]
    assert displayed == [3300, 3300, 3300, 1500]


def test_repeated_sample_counts_once_and_rewind_resets() -> None:
    smooth = SteadyFigures()
    first = smooth(METRIC, value=1.0, at=5.0, noise=ROUND_TRIP_NOISE)
    repeated = [smooth(METRIC, value=90.0, at=6.0, noise=ROUND_TRIP_NOISE) for _ in range(9)]
    rewound = smooth(METRIC, value=40.0, at=2.0, noise=ROUND_TRIP_NOISE)

    assert first == 1.0
    assert repeated == [1.0] * 9
    assert rewound == 40.0
