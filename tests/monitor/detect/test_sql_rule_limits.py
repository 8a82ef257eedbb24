"""Test the SQL baseline, the exact limits of the rules, and the times and values that the detectors report."""

import math
from unittest.mock import Mock, call

import pytest

from console.model.cluster import Cluster
from console.model.sql.sql_causes import find_error_group
from console.model.sql.sql_evidence import ConnectResult, SqlEvidence, SqlProbeRound, SqlRates, SqlSample
from console.monitor.detect import sql_rules as rules
from console.monitor.detect.detectors.sql import SqlEndpointDetector, SqlTrafficDetector
from console.monitor.detect.sql_baseline import SqlBaseline
from tests.monitor.detect.sql_rates import build_rates

HEALTHY = build_rates(n=100)
IDLE = build_rates()
READ_ONLY = build_rates(n=300, errors=100, error__1290=100)


def learn(windows: list[SqlRates]) -> SqlBaseline:
    """Return the baseline of these windows. Eight more follow them, which must still be pending."""
    baseline = SqlBaseline()
    for window in windows + [build_rates(n=9999)] * 8:
        baseline.add_healthy(window)
    return baseline


@pytest.mark.parametrize(
    ("traffic", "recent", "normal"),
    [
        ([], None, None),
        ([10] * 4, 10, None),
        ([1, 1, 1, 1, 6], 1, 2),
        ([0.9] * 5, 0.9, None),
        ([10] * 20 + [30] * 4, 20, 10),
        ([10] * 5 + [30] * 20, 30, 20),
        ([10] * 25 + [90] * 20, 90, 10),
        ([10] * 1005 + [30] * 900, 30, 20),  # Half of the last 30 minutes.
    ],
)
def test_baselines_follow_the_traffic(traffic, recent, normal) -> None:
    baseline = learn([build_rates(n=rate) for rate in traffic])
    assert [each and each.successes for each in (baseline.recent, baseline.normal)] == [recent, normal]


@pytest.mark.parametrize(
    ("windows", "normal"),
    [
        pytest.param([build_rates(n=120, s=0.5)] * 20, 110, id="little extra time"),
        pytest.param([build_rates(n=120, s=0.6)] * 20, 100, id="slowdown"),
        pytest.param([build_rates(n=199, s=5)] * 10, 100, id="more traffic"),
        pytest.param([build_rates(n=200, s=5)] * 10, 200, id="twice the traffic"),
        pytest.param([build_rates(n=250, s=5)] * 10, 250, id="surge"),
        pytest.param([IDLE] * 8 + [build_rates(n=1, s=5)] * 6, 1, id="after an idle time"),
        pytest.param([IDLE] * 8 + [build_rates(n=0.9, s=5)] * 6, 100, id="still idle"),
        pytest.param([build_rates(n=1, s=5)] * 14, 100, id="almost stalled"),
    ],
)
def test_slow_statements_become_normal_only_with_a_new_workload(windows, normal) -> None:
    assert learn([HEALTHY] * 5 + windows).normal.successes == normal


@pytest.mark.parametrize(("quiet_s", "sessions"), [(119, 4), (120, 0)])
def test_background_work_is_remembered_for_two_minutes(quiet_s, sessions) -> None:
    assert max(learn([build_rates(hung=4)] + [IDLE] * quiet_s).backgrounds) == sessions


@pytest.mark.parametrize(("peaks", "usual"), [([], math.inf), (range(1, 9), 3), (range(8, 0, -1), 3)])
def test_usual_peak_is_the_lower_of_the_oldest_and_newest_periods(peaks, usual) -> None:
    baseline = SqlBaseline()
    baseline.periods.extend(build_rates(n=peak) for peak in peaks)
    assert baseline.measure_usual(lambda each: each.successes) == usual


@pytest.mark.parametrize(
    ("rule", "before", "now", "errors", "holds"),
    [
        (rules.has_mostly_errors, {"n": 100}, {"n": 100}, 90, True),
        (rules.has_new_errors, {"n": 10}, {"n": 10}, 0.5, True),
        (rules.has_new_errors, {"n": 10}, {"n": 10}, 0.4, False),
        (rules.has_new_errors, {"n": 100, "type_n__Insert": 1}, {"n": 100}, 1, True),
        (rules.has_new_errors, {"n": 100, "type_n__Insert": 0.9}, {"n": 100}, 1, False),
        (rules.has_replaced_successes, {"n": 100}, {"n": 110}, 20, False),
        (rules.has_replaced_successes, {"n": 100}, {"n": 110}, 21, True),
        (rules.has_replaced_successes, {"n": 100}, {"n": 80}, 20, True),
        (rules.has_replaced_successes, {"n": 100}, {"n": 79}, 20, False),
        (rules.has_replaced_successes, {"n": 100}, {"n": 260}, 200, False),
        (rules.has_replaced_successes, {"n": 100}, {"n": 259}, 200, True),
        (rules.has_replaced_successes, {"n": 100, "error__1146": 5}, {"n": 100}, 14, False),
        (rules.has_replaced_successes, {"n": 100, "error__1146": 5}, {"n": 100}, 15, True),
        (rules.has_replaced_successes, {"type_n__Insert": 5}, {"type_n__Insert": 5}, 10, True),
        (rules.has_replaced_successes, {"type_n__Insert": 5}, {"type_n__Insert": 5}, 11, False),
    ],
)
def test_error_limits(rule, before, now, errors, holds) -> None:
    rates = build_rates(**now, error__1146=errors)
    assert rule(rules.SqlWindow(rates, rates, learn([build_rates(**before)] * 5)), find_error_group("1146")) == holds


@pytest.mark.parametrize(("margin", "holds"), [(-0.1, False), (0, True), (0.1, True)])
def test_session_limits_are_inclusive(margin, holds) -> None:
    baseline = learn([HEALTHY] * 5)
    assert (
        rules.has_late_statements(build_rates(n=50, s=1.5 + margin), baseline, was_slow=False, is_app_waiting=False)
        == holds
    )
    assert rules.has_general_slowdown(build_rates(n=100, s=2.5 + margin, throttled_s__job=1), HEALTHY) == holds
    assert rules.has_backlog(build_rates(hung=10 + margin), HEALTHY) == holds
    assert rules.has_quota_queue(build_rates(n=3, throttled_s__job=6 + margin)) == holds

    late = build_rates(("Select", 20 - margin, 0.001), ("Select", 80 + margin, 1))
    assert rules.has_general_slowdown(late, build_rates(("Select", 100, 0.001))) == holds

    # A job of 5 sessions has paused all but 2 of them.
    baseline = learn([HEALTHY] * 5 + [build_rates(n=100, hung=5)] + [build_rates(n=100, hung=2)] * 8)
    assert (
        rules.has_late_statements(build_rates(n=50, hung=6.5 + margin), baseline, was_slow=False, is_app_waiting=False)
        == holds
    )
    assert rules.has_late_statements(build_rates(n=50, hung=4), baseline, was_slow=False, is_app_waiting=True)


@pytest.mark.parametrize(
    ("timely", "late", "connections", "is_harmful"),
    [
        (1, 0, 44, False),
        (0.9, 0, 44, True),
        (50, 0, 43, True),
        (45, 15, 90, False),
        (44, 16, 90, True),
        (75, 50, 99, False),
        (74, 50, 99, True),
    ],
)
def test_new_job_is_harmful_only_if_the_remaining_statements_are_late(timely, late, connections, is_harmful) -> None:
    baseline = learn([build_rates(("Select", 100, 0))] * 5)
    rates = build_rates(("Select", timely, 0), ("Select", late, 1), hung=4, connections=connections)
    assert rules.has_late_statements(rates, baseline, was_slow=False, is_app_waiting=False) == is_harmful


def detect(seconds: list[SqlRates], *, is_endpoint_down: bool = False) -> Mock:
    """Return the ledger after one sample per second from 100s on. The detector also runs between samples."""
    ledger = Mock(find=lambda *_: is_endpoint_down)
    detector = SqlTrafficDetector()
    samples = []
    for t, second in enumerate(seconds, start=101):
        samples.append(SqlSample(t, "tidb0", 1.0, second.rates, second.in_flight, second.connections))
        for now in (t, t + 0.25):
            detector.update_findings(Cluster(t=now, sql=SqlEvidence(tuple(samples[-12:]))), ledger)
    return ledger


@pytest.mark.parametrize(
    ("second", "symptom", "onsets", "value"),
    [
        (READ_ONLY, "sql-errors", [100, 101], 33.3),
        (build_rates(n=3, hung=40, lock_s=40), "sql-stuck", [100, 100], 13333.3),
        (build_rates(hung=4, lock_s=4), "sql-stuck", [100, 100], 4000),
    ],
)
def test_symptom_is_reported_once_per_second_after_a_full_window(second, symptom, onsets, value) -> None:
    assert detect([second] * 5).report.mock_calls == [call(symptom, None, onset, value=value) for onset in onsets]


@pytest.mark.parametrize(("now", "opens"), [(103.25, False), (103.5, True)])
def test_window_may_be_half_a_second_short(now, opens) -> None:
    samples = tuple(SqlSample(t, "tidb0", 1.0, {"sql_lock_s": 4}, in_flight=4, connections=4) for t in (101, 102, 103))
    ledger = Mock()
    SqlTrafficDetector().update_findings(Cluster(t=now, sql=SqlEvidence(samples)), ledger)
    assert ledger.report.called == opens


def test_symptom_clears_after_the_hold_time_as_of_its_last_evidence() -> None:
    outage = [build_rates(hung=4, lock_s=4)] * 4
    assert detect(outage + [HEALTHY] * 4).clear.mock_calls == []
    assert detect(outage + [HEALTHY] * 5).clear.mock_calls == [call("sql-stuck", None, 104)]


@pytest.mark.parametrize(
    ("statements", "lock_waits", "opens"),
    [(8, 0, True), (9, 0, False), (100, 1.4, False), (100, 1.5, True), (100, 2, True)],
)
def test_stall_opens_without_the_hold_time(statements, lock_waits, opens) -> None:
    assert detect([build_rates(n=statements, hung=4, lock_s=4, lock_waits=lock_waits)] * 4).report.called == opens


@pytest.mark.parametrize(("statements", "opens"), [(0.9, False), (1, True)])
def test_slowdown_needs_recent_traffic(statements, opens) -> None:
    seconds = [HEALTHY] * 10 + [build_rates(n=statements)] * 20 + [build_rates(n=20, s=20)] * 12
    assert detect(seconds).report.called == opens


def test_partial_recovery_does_not_restart_the_hold_time() -> None:
    healthy = [build_rates(n=100, s=0.1)] * 20
    mild = [build_rates(n=90, hung=4)] * 10
    assert not detect(healthy + mild).report.called
    assert detect(healthy + [build_rates(n=50, hung=4)] * 4 + mild).report.called


def test_burst_of_failed_logins_is_ignored() -> None:
    assert not detect([HEALTHY] * 16 + [build_rates(failed_logins=500)] * 2).report.called


def test_nothing_is_learned_during_an_outage() -> None:
    assert detect([HEALTHY] * 12).sql_recent is not None
    assert detect([HEALTHY] * 12, is_endpoint_down=True).sql_recent is None
    assert detect([READ_ONLY] * 12).sql_recent is None


DOWN_SINCE_FIRST_PROBE = [call.report("sql-endpoint-down", None, 8, detail="lb:3390")]


def clear_endpoint(t: float) -> list:
    return [call.clear(symptom, None, t) for symptom in SqlEndpointDetector.raises]


@pytest.mark.parametrize(
    ("probes", "now", "calls"),
    [
        ("......", 16, clear_endpoint(16)),
        ("xxxx..", 16, clear_endpoint(14)),
        ("xxxx..", 30, []),
        ("x.x.x.", 16, DOWN_SINCE_FIRST_PROBE),
        ("xxxxxx", 16, DOWN_SINCE_FIRST_PROBE),
        ("xx", 16, DOWN_SINCE_FIRST_PROBE),
        ("...x.x", 16, []),
    ],
)
def test_endpoint_outage_lasts_from_the_first_failed_probe_to_the_last(probes, now, calls) -> None:
    """The first probe ends at 11s. Each `x` is a timeout after 3s."""
    results = {".": ConnectResult.ACCEPTED, "x": ConnectResult.SILENT}
    rounds = tuple(SqlProbeRound("lb:3390", results[probe], 3, t=t) for t, probe in enumerate(probes, start=11))
    ledger = Mock()
    SqlEndpointDetector().update_findings(Cluster(t=now, sql=SqlEvidence(rounds=rounds)), ledger)
    assert ledger.mock_calls == calls
