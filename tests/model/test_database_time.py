"""Test database time against values computed by hand. `n` is statements per second, and `s` their total latency."""

import pytest

from console.model.sql import database_time
from console.model.sql.sql_evidence import SqlEvidence, SqlSample
from console.util.structs import replace
from tests.monitor.detect.sql_rates import build_rates

READS = ("Select", 1000, 0.003)  # 3 sessions
MIXED = build_rates(READS, ("Update", 50, 0.002), hung=0.5)
PLAIN = build_rates(n=100, s=2)  # no histograms


@pytest.mark.parametrize(
    ("rates", "foreground", "background"),
    [
        pytest.param(MIXED, 3.1, 0.5, id="quick"),
        pytest.param(build_rates(READS, ("Delete", 2, 3)), 3, 6, id="slow type"),
        # Within one type, each quick statement counts as half of its bucket's limit: 4 + 1.6 + 0.64.
        pytest.param(
            build_rates(READS, ("Select", 100, 0.02), ("Select", 10, 0.1), ("Select", 10, 0.5)),
            6.24,
            4.76,
            id="buckets",
        ),
        pytest.param(build_rates(READS, ("Delete", 999.5, 1)), 3, 999.5, id="quick majority"),
        pytest.param(build_rates(READS, ("Delete", 1000, 1)), 1003, 0, id="no majority"),
        pytest.param(build_rates(("Select", 0.25, 0.004), ("Delete", 1, 1)), 1.001, 0, id="sparse"),
        pytest.param(build_rates(n=10, s=5, throttled_s__job=2), 3, 2, id="quota"),
        pytest.param(build_rates(n=10, s=1, throttled_s__job=2), 0, 1, id="only quota"),
        pytest.param(replace(PLAIN, in_flight=1), 2, 0, id="low sample"),
    ],
)
def test_time_is_split_into_foreground_and_background(rates, foreground, background) -> None:
    assert database_time.measure_foreground_time(rates) == pytest.approx(foreground)
    assert database_time.measure_background_time(rates) == pytest.approx(background)


@pytest.mark.parametrize(
    ("usual_rate", "latency_s", "rise"),
    [(1, 0.74, {}), (1, 0.75, {"Update": 5}), (5, 1, {"Update": 7.5}), (0.9, 1, {})],
)
def test_frequent_type_has_risen_once_its_latency_triples(usual_rate, latency_s, rise) -> None:
    baseline = build_rates(("Update", usual_rate, 0.25))
    assert database_time.measure_rise_by_type(build_rates(("Update", 10, latency_s)), baseline) == rise
    assert database_time.measure_latency(baseline, "Delete") == 0


SLOW_UPDATES = build_rates(READS, ("Update", 50, 0.082), hung=0.5)


@pytest.mark.parametrize(
    ("rates", "baseline", "extra"),
    [
        pytest.param(build_rates(n=100, s=5.9), PLAIN, 0, id="not tripled"),
        pytest.param(build_rates(n=100, s=6), PLAIN, 4, id="tripled"),
        pytest.param(build_rates(n=150, s=10), PLAIN, 7, id="more traffic"),
        pytest.param(build_rates(n=100, s=1), PLAIN, 0, id="faster"),
        pytest.param(build_rates(n=2, s=10), build_rates(n=0.5, s=1), 8, id="almost idle baseline"),
        pytest.param(build_rates(n=100, s=12), build_rates(n=100, s=2, hung=3), 7, id="background job"),
        pytest.param(build_rates(n=100, s=3, hung=2), build_rates(n=100, s=2, hung=0.5), 1.5, id="unfinished"),
        pytest.param(replace(build_rates(n=100, s=1, hung=3.5), in_flight=9), PLAIN, 2.5, id="bounded by the total"),
        pytest.param(SLOW_UPDATES, MIXED, 4, id="one type"),
        pytest.param(replace(SLOW_UPDATES, in_flight=5.1), MIXED, 1.5, id="long statement ends"),
    ],
)
def test_extra_time(rates, baseline, extra) -> None:
    assert database_time.measure_extra_time(rates, baseline) == pytest.approx(extra)


@pytest.mark.parametrize(
    ("rates", "baseline", "slow"),
    [
        (build_rates(n=100, s=12.7, hung=1), PLAIN, 1),
        (build_rates(n=100, s=12.8), PLAIN, 10.8),
        (build_rates(READS, ("Update", 50, 0.202), hung=0.5), MIXED, 10),
        (build_rates(n=100, s=20, hung=3), None, 3),
        (build_rates(n=3, s=20), None, 14),
    ],
)
def test_only_slow_or_unfinished_statements_add_slow_time(rates, baseline, slow) -> None:
    assert database_time.measure_slow_time(rates, baseline) == pytest.approx(slow)


@pytest.mark.parametrize(
    ("usual", "quietest", "now", "latency_s", "share"),
    [
        pytest.param(100, 80, 60, 0.03, 0.75, id="quietest window"),
        pytest.param(101, 10, 10.1, 0.03, 0.2, id="at least half the usual rate"),
        pytest.param(100, 80, 200, 0.03, 1, id="more traffic"),
        pytest.param(100, 80, 100, 0.04, 0, id="two buckets slower"),
        pytest.param(1, 1, 1, 1, 0, id="rare"),
        pytest.param(1, 0.9, 1, 1, 1, id="too rare"),
    ],
)
def test_timely_share_is_that_of_the_worst_type(usual, quietest, now, latency_s, share) -> None:
    recent, quiet = (build_rates(READS, ("Update", rate, 0.002)) for rate in (usual, quietest))
    rates = build_rates(READS, READS, ("Update", now, latency_s))
    assert database_time.measure_timely_share(rates, recent, [recent, quiet]) == pytest.approx(share)


@pytest.mark.parametrize(
    ("rates", "baseline", "share"),
    [
        (build_rates(("Select", 30, 0.002), ("Select", 70, 0.01)), MIXED, 0.7),
        (build_rates(("Select", 1, 1)), MIXED, 1),
        (build_rates(("Select", 0.9, 1)), MIXED, 0),
        (SLOW_UPDATES, MIXED, 0),
        # The normal latency is the bucket of the 90th percentile.
        (build_rates(("Select", 10, 0.01)), build_rates(("Select", 90, 0.002), ("Select", 10, 0.01)), 1),
        (build_rates(("Select", 10, 0.01)), build_rates(("Select", 89, 0.002), ("Select", 11, 0.01)), 0),
        (build_rates(n=100, s=7), PLAIN, 1),
        (build_rates(n=100, s=7, throttled_s__job=1), PLAIN, 1),
        (build_rates(n=100, s=7, throttled_s__job=1.1), PLAIN, 0),
    ],
)
def test_late_share_is_that_of_the_most_frequent_type(rates, baseline, share) -> None:
    assert database_time.measure_late_share(rates, baseline) == pytest.approx(share)


@pytest.mark.parametrize(
    ("hung", "normal", "chosen"), [(0, MIXED, MIXED), (0.5, MIXED, MIXED), (0.6, MIXED, PLAIN), (0.6, None, None)]
)
def test_recent_baseline_is_used_only_if_it_shows_the_slowdown(hung, normal, chosen) -> None:
    evidence = SqlEvidence(baseline=normal, recent=PLAIN)
    assert database_time.choose_baseline(build_rates(n=100, s=2, hung=hung), evidence) is chosen


@pytest.mark.parametrize(
    ("metrics", "lock_time", "quota_time"),
    [
        ({"lock_s": 7, "lock_waits": 50, "throttled_s__job": 7}, 4, 5),
        ({"lock_s": 1, "throttled_s__job": 1}, 0, 0),
        ({"lock_waits": 8}, 5, 0),
        ({"lock_waits": 50}, 10, 0),
    ],
)
def test_usual_lock_waits_scale_with_traffic_and_quota_waits_do_not(metrics, lock_time, quota_time) -> None:
    baseline = build_rates(n=100, lock_s=2, lock_waits=2, throttled_s__job=2)
    rates = build_rates(n=150, s=10, **metrics)
    assert database_time.measure_lock_time(rates, baseline) == lock_time
    assert database_time.measure_quota_time(rates, baseline) == quota_time


@pytest.mark.parametrize(
    ("evidence", "metrics", "remainder"),
    [
        (SqlEvidence(), {}, ("TiDB itself", 17.5)),
        (SqlEvidence(baseline=PLAIN), {}, ("TiDB itself", 15.5)),
        (SqlEvidence(), {"store_s": 0}, ("unrecorded waits", 17.5)),
        (SqlEvidence((SqlSample(1, "tidb0", 1, {}, 0, 0, uses_tiflash=True),)), {}, ("TiFlash or TiDB", 17.5)),
    ],
)
def test_waits_add_up_to_the_extra_time(evidence, metrics, remainder) -> None:
    waits = {"pd_s": 0.5, "read_s__0": 9, "read_s__1": 4, "write_s__2": 2, "backoff_s__busy": 3, "throttled_s__job": 3}
    listed = database_time.list_waits(build_rates(n=100, s=30, **waits, **metrics), evidence, {"1": "tikv0"})
    assert [(wait.name, wait.seconds) for wait in listed] == [
        remainder,
        ("reads from tikv0", 4),
        ("busy backoffs", 3),
        ("writes to store 2", 2),
        ("PD timestamps", 0.5),
    ]
    assert [wait.name for wait in listed if wait.is_read] == ["reads from tikv0"]


def test_parallel_requests_leave_no_negative_remainder() -> None:
    assert [wait.seconds for wait in database_time.list_waits(build_rates(s=1, pd_s=1.5), SqlEvidence(), {})] == [1.5]


@pytest.mark.parametrize(("usual", "waits"), [(1, [19.5, 9.5]), (2, [20, 9]), (4, [23, 6]), (12, [29])])
def test_reads_above_the_foreground_time_do_not_fall_with_traffic(usual, waits) -> None:
    evidence = SqlEvidence(baseline=build_rates(n=100, s=2, read_s__1=usual))
    listed = database_time.list_waits(build_rates(n=50, s=30, read_s__1=10), evidence, {})
    assert [wait.seconds for wait in listed] == waits
