"""Test the client latency and error rate KPIs, which exclude minutes with injected faults.

The targets are 50ms for the p95 of the per-minute latency, and 0.1% for failed requests.
"""

from console.model.session.listed_rows import KpiResult
from console.reports.period_figures import measure_answers, measure_service, select_quiet_minutes
from console.storage.fault_times import FaultTime
from console.storage.watch_log import ClientMinute, ResponseTime

HOUR_S = 3600.0


def build_minutes(lab: str = "lab", slow: tuple[int, ...] = ()) -> list[ClientMinute]:
    """Return an hour of minutes with 1,000 requests each; in a slow one a request takes 400 ms and 10 fail."""
    minutes = [ClientMinute(lab, minute, answer_ms=4.0, operations=1000, failed=0) for minute in range(60)]
    for minute in slow:
        minutes[minute] = ClientMinute(lab, minute, answer_ms=400.0, operations=990, failed=10)
    return minutes


def test_kpis_have_no_data_without_requests() -> None:
    assert {kpi.result for kpi in measure_service(since=0.0, until=HOUR_S, minutes=[])} == {KpiResult.NO_DATA}


def test_two_slow_minutes_per_hour_pass() -> None:
    latency, error_rate = measure_service(since=0.0, until=HOUR_S, minutes=build_minutes(slow=(3, 4)))
    assert latency.value == 4.0  # 2 of 60 minutes are too few to reach the p95.
    assert latency.result == KpiResult.PASS
    assert round(error_rate.value, 4) == 0.0333  # 20 of 60,000 requests, in percent
    assert error_rate.result == KpiResult.PASS


def test_seven_slow_minutes_per_hour_fail() -> None:
    latency, error_rate = measure_service(since=0.0, until=HOUR_S, minutes=build_minutes(slow=(3, 4, 5, 6, 7, 8, 9)))
    assert latency.value == 400.0
    assert latency.result == KpiResult.FAIL
    assert error_rate.result == KpiResult.FAIL  # 70 of 60,000 requests are 0.12%.


def test_minutes_with_an_injected_fault_do_not_count() -> None:
    """A fault counts until 30s after its revert: here from 200s (minute 3) to 320s (minute 5)."""
    fault = FaultTime("i1", "pause", "lab", frozenset({"tikv1"}), began_wall=200.0, ended_wall=290.0)
    minutes = [*build_minutes(slow=(3, 4, 5)), *build_minutes("another")]
    quiet = select_quiet_minutes(minutes, [fault])
    assert {m.minute for m in minutes if m not in quiet} == {3, 4, 5}
    assert len(quiet) == 117  # 60 minutes in each of two labs, minus those 3


def test_fault_excludes_pd_latency_but_not_chat_latency() -> None:
    """Chat commands belong to no lab, so no fault excuses them. The targets are 500ms for PD and 2,000ms for chat."""
    fault = FaultTime("i1", "latency", "lab", frozenset({"pd1"}), began_wall=200.0, ended_wall=290.0)
    latency = [
        ResponseTime(at_wall=10, lab="lab", service="PD", answer_ms=3),
        ResponseTime(at_wall=250, lab="lab", service="PD", answer_ms=900),
        ResponseTime(at_wall=250, lab="", service="chat", answer_ms=2500),
    ]
    pd, chat = measure_answers(since=0.0, until=HOUR_S, answers=select_quiet_minutes(latency, [fault]))

    assert pd.value == 3
    assert pd.result == KpiResult.PASS
    assert chat.value == 2500
    assert chat.result == KpiResult.FAIL
