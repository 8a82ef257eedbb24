"""Test the hysteresis of slowdowns, stalls and high latency."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from console.model.client_stats import measure_load_stall
from console.model.cluster import Cluster, Interval, Workload
from console.model.throughput_series import ThroughputSeries, build_throughput_series, is_lagging

CALM_S = 30


def build_cluster(percents: Sequence[int], latencies_ms: Sequence[float] = ()) -> Cluster:
    """Return a cluster whose client ran at 100 ops/s and 1ms, and then for a second at each of these values."""
    rates = [*[100] * CALM_S, *percents]
    latencies = [*[1.0] * CALM_S, *(latencies_ms or [1.0] * len(percents))]
    intervals = tuple(
        Interval(t=t, seconds=1.0, count=ops, ops=ops, mean_us=1000 * ms, errors=0, p99_us=None)
        for t, (ops, ms) in enumerate(zip(rates, latencies, strict=True), start=1)
    )
    return Cluster(t=len(intervals), workload=Workload(intervals=intervals))


def build_series(*percents: int) -> ThroughputSeries:
    return build_throughput_series(build_cluster(percents), ())


def test_a_rate_that_hovers_around_the_threshold_is_one_slowdown() -> None:
    percents = (40, 40, 60, 25, 25, 78, 90, 95, 70, 25, 25)
    assert all(build_series(*percents[:count]).present_loss for count in range(2, len(percents) + 1))
    assert len(build_series(*percents).losses) == 1


def test_a_slowdown_ends_after_a_hold_time_but_is_dated_by_its_last_low_interval() -> None:
    assert build_series(40, 40, 100, 100, 100).present_loss is not None
    series = build_series(40, 40, 100, 100, 100, 100)
    assert series.present_loss is None
    assert [(loss.began, loss.ended) for loss in series.losses] == [(CALM_S, CALM_S + 2)]


@pytest.mark.parametrize("percents", [(60, 70, 60, 70), (20, 100, 20, 100)])
def test_noise_is_no_slowdown(percents: Sequence[int]) -> None:
    assert not build_series(*percents).losses


def test_a_moderate_drop_that_detection_never_confirms_is_a_change_of_load() -> None:
    assert build_series(*[40] * 10).present_loss is not None
    assert build_series(*[40] * 25).present_loss is None
    assert build_series(*[20] * 25).present_loss is not None


def test_a_stall_ends_in_the_second_that_clients_resume() -> None:
    assert build_series(0, 0, 0, 100).present_loss is None


@pytest.mark.parametrize(("after", "stalled_s"), [((10,), 4), ((10, 0), 5), ((50,), 0), ((10, 10, 10, 10), 0)])
def test_a_brief_trickle_does_not_end_a_stall(after: Sequence[int], stalled_s: int) -> None:
    loss = build_series(0, 0, 0, *after).present_loss
    assert loss is not None
    assert loss.stall.present_s == stalled_s


@pytest.mark.parametrize(
    ("latencies_ms", "is_expected"),
    [((9, 9, 9), False), ((9, 9, 9, 9), True), ((9, 9, 9, 9, 1, 1, 1), True), ((9, 9, 9, 9, 1, 1, 1, 1), False)],
)
def test_high_latency_begins_and_ends_only_once_it_lasts(latencies_ms: Sequence[float], is_expected: bool) -> None:
    cluster = build_cluster([100] * len(latencies_ms), latencies_ms)
    assert is_lagging(cluster, build_throughput_series(cluster, ()), CALM_S) is is_expected


def test_a_short_outage_includes_the_requests_missing_at_both_edges() -> None:
    """A tuned TiKV gave these rates for a store kill whose longest write stall was 2.5s."""
    rates = (60, 60, 42, 0, 7, 61, 60)
    intervals = [Interval(t, 1.0, ops, ops, None, 0, None) for t, ops in enumerate(rates, 1)]
    assert measure_load_stall(intervals, 60.0).longest_s == pytest.approx(2.2, abs=0.05)
