"""Test what is reported after a client has exited during a fault."""

import pytest

from console.model.application import Period
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.sql.database_time import Wait
from console.model.sql.sql_causes import Layer
from console.model.sql.sql_evidence import SqlMetric, SqlRates
from console.monitor.impact.attribution import FaultSpan, summarize_faults
from console.monitor.impact.impact_text import SEE_OTHER_INCIDENT, summarize_impact
from console.monitor.impact.merging import interpret_server_periods
from console.monitor.impact.sql_text import describe_database_time
from tests.support.impact import measure_impact

from .clusters import FAULT_AT, build_cluster, build_stall, fold_rounds

FIRST = FaultSpan("first", FAULT_AT, FAULT_AT + 20, is_exact=True)
LATER = FaultSpan("later", 270, 290, is_exact=True)


def summarize_both(cluster) -> dict:
    return summarize_faults(measure_impact(cluster, (FIRST.span, LATER.span)), [FIRST, LATER])


@pytest.mark.parametrize(
    ("percent_later", "words", "stalled_s"),
    [
        pytest.param(0, SEE_OTHER_INCIDENT, None, id="still stopped"),
        pytest.param(100, "QPS did not drop", 0, id="restarted"),
    ],
)
def test_later_fault_is_not_blamed(percent_later: int, words: str, stalled_s: float | None) -> None:
    cluster = build_cluster([0] * 200 + [percent_later] * 100, by_stores=True, by_sql=True)

    summaries = summarize_both(cluster)

    assert summarize_impact(summaries["first"]).startswith("clients stopped and did not return")
    assert summarize_impact(summaries["later"]) == words
    assert summaries["later"].stalled_s == stalled_s


@pytest.mark.parametrize(
    ("fault_at", "expected"),
    [
        pytest.param(22, [("stalled", 20, 70, False)], id="fault at the drop"),
        pytest.param(35, [("unknown", 35, 50, False), ("stalled", 50, 70, True)], id="fault long after the drop"),
        pytest.param(50, [("stalled", 50, 70, False)], id="fault at the first attempt"),
    ],
)
def test_outage_is_not_backdated_to_an_app_that_stopped_earlier(fault_at: float, expected: list[tuple]) -> None:
    stall = ImpactPeriod(ImpactType.STALLED, Source.TIDB, 20, 70, tried=Period(50, 70))

    periods = interpret_server_periods([stall], [Period(fault_at, 70)], ())

    assert [(each.type, *each.span, each.is_lower_bound) for each in periods] == expected


def test_read_probes_measure_the_later_fault() -> None:
    rounds = {t: {} for t in range(250, 331)} | build_stall(271, 283)
    cluster = fold_rounds(rounds, build_cluster([0] * 300, by_stores=True, by_sql=True))
    assert summarize_impact(summarize_both(cluster)["later"]) == "read probes stalled 13s"


@pytest.mark.parametrize(("seconds", "breakdown"), [(0, []), (2, ["Extra time: 100% reads from tikv1."])])
def test_background_requests_of_an_idle_tidb_are_not_extra_time(seconds: float, breakdown: list[str]) -> None:
    rates = SqlRates(0, {SqlMetric.SECONDS: seconds}, seconds, seconds, connections=2, without_timestamps=())
    waits = [Wait(0.02, Layer.STORES, "reads from tikv1")]
    assert describe_database_time(rates, None, waits)[1:] == breakdown
