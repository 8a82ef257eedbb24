"""Test that an outage in several stretches is told as one, in the statistics and on the chart alike."""

from __future__ import annotations

import pytest

from console.diagnose.client_words import describe_client_stats
from console.model.client_stats import build_client_stats, measure_read_stall
from console.model.cluster import Cluster, Interval, Workload
from console.model.reads import OwnReads, ReadRound
from console.model.throughput_series import build_throughput_series

CALM = [100] * 20


def build_cluster(percents):
    intervals = tuple(Interval(t, 1.0, ops, ops, 1000.0, 0, None) for t, ops in enumerate([*CALM, *percents], 1))
    return Cluster(t=intervals[-1].t, workload=Workload(intervals=intervals))


# The first four series are of go-ycsb on a real TiKV, under a kill, a pause, a kill and flapping.
@pytest.mark.parametrize(
    ("percents", "summary"),
    [
        ([0] * 10 + [18, 0, 145, 23, 412, 510, 478], "clients stalled 14s, longest gap 10s"),
        ([0] * 16 + [12, 62, 0, 0, 77, 227, 682], "clients stalled 20s, longest gap 16s"),
        ([0] * 9 + [17, 2, 3, 25, 108, 0, 118, 727], "clients stalled 15s, longest gap 9s"),
        ([0] * 4 + [182, 400, 333, 102, 88, 8] + [0] * 4 + [210, 483], "clients stalled 4s"),
        ([0] * 9 + [40, 35, 60, 0, 0, 0, 0, 0, 300], "clients stalled 17s, longest gap 9s"),
        ([0, 0, 0] + [10] * 60 + [100], "clients stalled 3s"),
        ([0, 0] + [40] * 60 + [0, 0, 0, 100], "clients stalled 3s"),
        ([0, 20, 100, 100, 100], "clients stalled 2s"),
        ([0, 50, 100, 100, 100], "clients slowed by 50%"),
    ],
)
def test_an_outage_counts_from_its_first_second_to_its_last(percents, summary):
    cluster = build_cluster(percents)
    stats = build_client_stats(cluster, len(CALM), cluster.t)
    assert stats.summarize() == summary
    charted_s = max(loss.stall.longest_s for loss in build_throughput_series(cluster, ()).losses)
    assert charted_s == stats.load.stall.longest_s


def test_the_count_goes_on_in_the_second_stretch():
    cluster = build_cluster([0] * 9 + [40, 135, 60, 0])
    stats = build_client_stats(cluster, len(CALM), None)
    assert build_throughput_series(cluster, ()).present_loss.stall.present_s == 13
    assert describe_client_stats(stats, is_open=True) == "Clients have been stalled for 13s."
    assert stats.summarize(is_final=False) == "clients stalled 13s or more, longest gap 9s"


@pytest.mark.parametrize(("served_rounds", "longest_s"), [(1, 10), (2, 11), (3, 5)])
def test_own_reads_that_are_served_for_a_moment_have_one_outage(served_rounds, longest_s):
    waits = [1, 2, 3, 4, 5, *[0] * served_rounds, 1, 2, 3, 4, 0]
    stall = measure_read_stall([ReadRound(1.0, 3, waited_s=wait, t=t) for t, wait in enumerate(waits, 1)])
    assert (stall.longest_s, stall.longest_gap_s, stall.present_s) == (longest_s, 5, 0)


def test_a_later_incident_does_not_inherit_the_stall_of_a_load_that_has_ended():
    rates = [60] * 10 + [0] * 20
    intervals = tuple(
        Interval(5.0 * n, 5.0, 5 * ops, ops, None, 0, None, scraped_at=5.0 * n) for n, ops in enumerate(rates, 1)
    )
    rounds = tuple(ReadRound(1.0, 3, waited_s=t - 50 if 50 < t <= 60 else 0, t=t) for t in range(1, 151))
    cluster = Cluster(t=150.0, workload=Workload(intervals=intervals, by_stores=True), reads=OwnReads(rounds))
    assert build_client_stats(cluster, 85.0, 150.0).summarize() == "read probes did not stall"
