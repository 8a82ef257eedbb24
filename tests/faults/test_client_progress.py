"""Test the client throughput calculated between two log summaries."""

from console.faults.load_generator import Summary, calculate_baseline_rate, calculate_rate


def test_rate_covers_the_requested_period() -> None:
    # Each summary has the elapsed seconds and the total number of operations.
    summaries = [Summary(10.0, 1000), Summary(20.0, 2000), Summary(30.0, 2000), Summary(40.0, 2900)]
    assert calculate_rate(summaries[:2]) == 100
    assert calculate_rate(summaries, since_s=20) == 45
    assert calculate_rate(summaries, since_s=30) == 90
    assert calculate_rate(summaries, since_s=40) is None, "a rate needs two summaries"


def test_baseline_of_stuck_or_catching_up_client_is_its_average() -> None:
    rates = [
        calculate_baseline_rate([Summary(99.0, 10_000 - latest_rate), Summary(100.0, 10_000)])
        for latest_rate in (0, 70, 300)
    ]
    assert rates == [100, 70, 100]  # stuck, slower than its average of 100, catching up
    assert calculate_baseline_rate([]) == 0
