"""Test anomaly detection against a baseline: noise tolerance, detection delay, scale invariance and recovery."""

import math
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.monitor.detect.baseline import NEW_NORMAL_S, Baseline, Tuning

# Anomalous after 5 consecutive values below 55% of the baseline, which is the median of the last 120 values.
FALL = Tuning(ratio=0.55, run=5, warm_up=8, window=120, adapts=True)
# Anomalous after 1 value that is over 3 times the baseline and at least 8 above it. A baseline needs 3 earlier values.
RISE = Tuning(ratio=3.0, least=8.0, run=1, warm_up=3, adapts=False)


def evaluate_values(tuning: Tuning, values: list[float]) -> tuple[Baseline, list[bool]]:
    """Add one value per second. Return the baseline, and whether it reported an anomaly after each value."""
    series = Baseline(tuning)
    return series, [series.add_value(t, value) for t, value in enumerate(values)]


def draw_noise(seed: int, n: int, level: float, spread: float = 0.15) -> list[float]:
    random = Random(seed)
    return [level * math.exp(random.gauss(0, spread)) for _ in range(n)]


@pytest.mark.parametrize("seed", range(5))
def test_hour_of_noise_is_not_anomalous(seed: int) -> None:
    _, unusual = evaluate_values(FALL, draw_noise(seed, n=3600, level=3000, spread=0.25))
    assert not any(unusual)


@pytest.mark.thorough
@given(st.integers(0, 1000), st.floats(1, 1e6))
def test_drop_and_its_start_time_are_detected_at_any_scale(seed: int, level: float) -> None:
    before = draw_noise(seed, n=60, level=level, spread=0.05)
    after = draw_noise(seed, n=20, level=level / 4, spread=0.05)

    series, unusual = evaluate_values(FALL, before + after)

    assert unusual.index(True) == 60 + FALL.run - 1
    assert series.since == 60
    assert series.expected == pytest.approx(level, rel=0.1), "the baseline predates the drop"
    assert series.level == pytest.approx(level / 4, rel=0.15)


def test_anomaly_ends_with_the_first_baseline_value() -> None:
    """The anomaly clears once 3 of the last 5 values are normal, and its end is backdated to the first of them."""
    series, unusual = evaluate_values(FALL, [100] * 30 + [10] * 30 + [100] * 3)
    assert unusual[-3:] == [True, True, False]
    assert series.since == 60


def test_no_anomaly_during_warm_up() -> None:
    _, unusual = evaluate_values(RISE, [1, 1, 500])
    assert not any(unusual)


@pytest.mark.parametrize(
    ("baseline", "new_value", "is_unusual"),
    [(1, 5, False), (1, 12, True), (100, 150, False)],
    ids=["ratio only", "both", "difference only"],
)
def test_anomaly_requires_both_ratio_and_difference_thresholds(
    baseline: float, new_value: float, is_unusual: bool
) -> None:
    series, _ = evaluate_values(RISE, [baseline] * 10 + [new_value])
    assert series.is_unusual is is_unusual


@pytest.mark.parametrize(("new_value", "is_extreme"), [(50, False), (100, True)])
def test_extreme_value_requires_higher_ratio(new_value: float, is_extreme: bool) -> None:
    """The threshold is the ratio squared: 9 times the baseline of 10."""
    series, _ = evaluate_values(RISE, [10] * 10 + [new_value])
    assert series.is_extreme is is_extreme


@pytest.mark.parametrize(("tuning", "new_value", "is_unusual"), [(FALL, 10, False), (RISE, 1000, True)])
def test_only_adaptive_series_accepts_new_baseline(tuning: Tuning, new_value: float, is_unusual: bool) -> None:
    series, _ = evaluate_values(tuning, [100] * 30 + [new_value] * int(NEW_NORMAL_S + 30))
    assert series.is_unusual is is_unusual
