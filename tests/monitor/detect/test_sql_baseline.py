"""Test that an outage never becomes the baseline of SQL traffic."""

from collections import Counter

import pytest

from console.model.observation import Observation
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from tests.monitor.detect.sql_metrics import HUNG, NO_SUCH_TABLE, NORMAL, failing

HEALTHY_MINUTE = [NORMAL] * 60


def list_incidents(seconds: list[dict]) -> list:
    """Feed one TiDB server's metrics for each second. They override NORMAL."""
    pipeline = DiagnosisPipeline()
    servers = [{"addr": "tidb0:4000", "alive": True}]
    pipeline.feed(Observation(0.1, "pd0", "sql-servers", {"status": 200, "body": servers}))
    totals = Counter()
    for t, changes in enumerate(seconds, start=1):
        metrics = NORMAL | changes
        totals.update(metrics)
        pipeline.feed(Observation(t, "tidb0", "status", {"status": 200, "rtt_ms": 1}))
        pipeline.feed(Observation(t, "tidb0", "sql-metrics", {**totals, "sql_in_flight": metrics["sql_in_flight"]}))
    return [each.incident for each in pipeline.diagnosed]


def slowed(factor: float) -> dict:
    return {"sql_s": factor, "sql_in_flight": round(factor)}


@pytest.mark.thorough
@pytest.mark.parametrize("ramp_s", [120, 600])
def test_latency_that_grows_slowly_is_detected(ramp_s: int) -> None:
    (incident,) = list_incidents(HEALTHY_MINUTE + [slowed(1 + 19 * t / ramp_s) for t in range(ramp_s)])
    assert incident.ended is None


@pytest.mark.thorough
@pytest.mark.parametrize("ramp_s", [120, 600])
def test_errors_that_grow_slowly_are_detected(ramp_s: int) -> None:
    (incident,) = list_incidents(HEALTHY_MINUTE + [failing(NO_SUCH_TABLE, 60 * t // ramp_s) for t in range(ramp_s)])
    assert incident.ended is None


@pytest.mark.thorough
def test_long_outage_stays_open_and_does_not_hide_the_next() -> None:
    first, second = list_incidents(HEALTHY_MINUTE + [slowed(20)] * 300 + [NORMAL] * 25 + [slowed(8)] * 20)
    assert first.ended >= 360
    assert second.began >= 380


def test_hung_statements_need_no_baseline() -> None:
    assert len(list_incidents([HUNG] * 15)) == 1


def test_workload_that_is_always_slow_is_normal() -> None:
    assert list_incidents([slowed(20)] * 90) == []
