"""Test the client throughput calculated between two log summaries."""

import pytest

from console.faults.load_generator import Summary, calculate_baseline_rate, calculate_rate


def test_rate_covers_the_requested_period() -> None:
    summaries = [
        Summary(seconds=10.0, operations=1000),
        Summary(seconds=20.0, operations=2000),
        Summary(seconds=30.0, operations=2000),
        Summary(seconds=40.0, operations=2900),
    ]
    assert calculate_rate(summaries[:2]) == 100
    assert calculate_rate(summaries, since_s=20) == 45  # 900 operations in 20s
    assert calculate_rate(summaries, since_s=30) == 90  # 900 operations in 10s
    assert calculate_rate(summaries, since_s=40) is None, "a rate needs two summaries"


@pytest.mark.parametrize(
    ("latest_rate", "baseline"),
    [pytest.param(0, 100, id="stuck"), pytest.param(70, 70, id="slow"), pytest.param(300, 100, id="catching up")],
)
def test_baseline_of_stuck_or_catching_up_client_is_its_average(latest_rate: int, baseline: int) -> None:
    """The baseline is the latest rate if that is 20% to 100% of the average, which is 100 ops/s here."""
    summaries = [Summary(seconds=99.0, operations=10_000 - latest_rate), Summary(seconds=100.0, operations=10_000)]
    assert calculate_baseline_rate(summaries) == baseline


def test_baseline_without_summaries_is_zero() -> None:
    assert calculate_baseline_rate([]) == 0
