"""Tests whether two sets of measurements differ, with Welch's t-test on their logarithms.

Timeouts make noise proportional to the value: default elections take 10 to 20s, and tuned ones 2 to 4s. On a
logarithmic scale, both have the same spread. A rank test cannot be used, because three runs per side never give it a
p-value below 0.1.
"""

import math
import statistics
from collections.abc import Sequence

# Several measures are compared, and `experiment tune` repeats the test after each pair of runs. This level keeps the
# overall false positive rate below 5% (tests/reports/test_significance.py).
SIGNIFICANCE_LEVEL = 0.01


def is_beyond_noise(
    first: Sequence[float], second: Sequence[float], resolution: float, level: float = SIGNIFICANCE_LEVEL
) -> bool:
    """Return whether two sets of at least two values differ significantly, and by more than the resolution."""
    if abs(statistics.median(first) - statistics.median(second)) <= resolution:
        return False
    return calculate_p_value(first, second, resolution) < level


def calculate_p_value(first: Sequence[float], second: Sequence[float], resolution: float, ratio: float = 1.0) -> float:
    """Return the two-sided p-value for the hypothesis that the first values are `ratio` times the second.

    Args:
        resolution: The measurement error, which must be positive. Values below twice the resolution cannot be
            distinguished from zero, so they are raised to twice the resolution.
    """
    floor = 2 * resolution
    first_logs = [math.log(max(value, floor)) for value in first]
    second_logs = [math.log(max(value, floor)) for value in second]
    difference = statistics.fmean(first_logs) - statistics.fmean(second_logs) - math.log(ratio)
    logs = (first_logs, second_logs)
    squared_errors = [statistics.variance(values) / len(values) for values in logs]
    total_error = sum(squared_errors)
    if total_error == 0:
        return 1.0 if math.isclose(difference, 0, abs_tol=1e-9) else 0.0
    # The Welch-Satterthwaite equation.
    weights = (error**2 / (len(values) - 1) for error, values in zip(squared_errors, logs, strict=True))
    degrees_of_freedom = round(total_error**2 / sum(weights))
    return calculate_t_tail(abs(difference) / math.sqrt(total_error), degrees_of_freedom)


def calculate_t_tail(t: float, degrees_of_freedom: int) -> float:
    """Return the probability that Student's t exceeds `t` in either direction (Abramowitz and Stegun, 26.7.3-4)."""
    angle = math.atan(t / math.sqrt(degrees_of_freedom))
    is_odd = degrees_of_freedom % 2 == 1
    term = math.cos(angle) if is_odd else 1.0
    series = 0.0
    for power in range(int(is_odd), degrees_of_freedom - 1, 2):
        series += term
        term *= math.cos(angle) ** 2 * (power + 1) / (power + 2)
    if is_odd:
        return 1 - 2 / math.pi * (angle + math.sin(angle) * series)
    return 1 - math.sin(angle) * series
