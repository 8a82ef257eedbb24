"""Test that displayed metrics suppress noise but follow real changes."""

from console.impact.words import round_rate
from console.ui.formatting import ROUND_TRIP_NOISE, SteadyFigures


def show_figures(values: list[float], noise: object = ROUND_TRIP_NOISE) -> list[float]:
    steady = SteadyFigures()
    return [steady(("tikv0",), v, float(t), noise) for t, v in enumerate(values)]  # type: ignore[arg-type]


def test_noise_does_not_change_displayed_value() -> None:
    assert set(show_figures([1.2, 2.9, 0.8, 1.6, 30.0, 1.1, 0.9, 2.2, 1.4, 1.0])) == {1.2}


def test_sustained_latency_increase_is_shown() -> None:
    assert show_figures([1.0] * 9 + [101.0] * 6)[-1] == 101.0


def test_throughput_drop_is_shown_immediately() -> None:
    assert [round_rate(ops, 3300) for ops in (3300, 3420, 3180, 1500)] == [3300, 3300, 3300, 1500]


def test_repeated_sample_counts_once_and_rewind_resets() -> None:
    steady = SteadyFigures()
    assert [steady(("a",), 1.0, 5.0, ROUND_TRIP_NOISE)] + [
        steady(("a",), 90.0, 6.0, ROUND_TRIP_NOISE) for _ in range(9)
    ] == [1.0] * 10
    assert steady(("a",), 40.0, 2.0, ROUND_TRIP_NOISE) == 40.0
