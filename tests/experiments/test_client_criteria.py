"""Test that criteria and outage reports include only client impact that was actually measured.

`counted_by` is the source of the metrics: the client, TiDB, the consistency check or the stores' request counters. Read
probes are the console's own reads of sampled regions.
"""

import pytest

from console.experiments.criteria import parse_criterion
from console.experiments.criterion_metrics import RunMeasures
from console.experiments.outage import summarize_outage
from console.model.experiment import Sample
from console.util.formatting import compact_units
from tests.monitor.impact.clusters import build_cluster, build_stall, fold_rounds, summarize
from tests.support.builders import build_run_measures

NO_READS = {}  # read probe rounds by second; an empty round is healthy
NO_STALL = {t: {} for t in range(1, 41)}
STALL = NO_STALL | build_stall(first=32, last=37)  # 6s, inclusive
LOAD_BY_SOURCE = {
    "client": {},
    "check": {"by_check": True},
    "stores": {"by_stores": True},
    "tidb": {"by_stores": True, "by_sql": True},
}


def build_measures(counted_by: str, rounds: dict, ops: float = 90.0) -> RunMeasures:
    """Return a run with a baseline of 100 ops/s, and `ops` during a fault from 30s to 40s."""
    before = [Sample(t, "baseline", ops=100.0, latency_ms=5.0, counted_by=counted_by) for t in range(25, 30)]
    during = [Sample(t, "fault", ops=ops, latency_ms=5.0, counted_by=counted_by) for t in range(30, 40)]
    cluster = fold_rounds(rounds, build_cluster([ops] * 10, **LOAD_BY_SOURCE[counted_by]))
    return build_run_measures(before + during, impact=summarize(cluster))


@pytest.mark.parametrize("criterion", ["throughput_min >= 50%", "latency < 100 ms"])
@pytest.mark.parametrize(
    ("counted_by", "probe_rounds", "passed"),
    [
        # The client and TiDB measure real traffic, whose keys may lie outside the stalled regions.
        pytest.param("client", NO_READS, True, id="client without probes"),
        pytest.param("client", STALL, True, id="client overrides stalled probes"),
        pytest.param("tidb", STALL, True, id="TiDB overrides stalled probes"),
        pytest.param("check", NO_STALL, True, id="check with healthy probes"),
        pytest.param("check", STALL, False, id="stalled probes override check"),
        # Store counters cannot show a client's worst case, so the result is None (not measured) or a failure.
        pytest.param("stores", NO_READS, None, id="stores without probes"),
        pytest.param("stores", NO_STALL, None, id="stores with healthy probes"),
        pytest.param("stores", STALL, False, id="stalled probes override stores"),
    ],
)
def test_worst_case_criteria_need_client_metrics_to_pass(
    criterion: str, counted_by: str, probe_rounds: dict, passed: bool | None
) -> None:
    measures = build_measures(counted_by, probe_rounds)
    assert parse_criterion(criterion).evaluate(measures).passed is passed


def test_low_store_counters_fail_minimum_throughput() -> None:
    measures = build_measures("stores", NO_READS, ops=30.0)
    assert parse_criterion("throughput_min >= 50%").evaluate(measures).passed is False


@pytest.mark.parametrize(
    ("probe_rounds", "seconds", "expected"),
    [(STALL, 6.0, "probes stalled for 6s"), (NO_STALL, None, "did not stall"), (NO_READS, None, "not measured")],
)
def test_outage_is_never_derived_from_store_counters(probe_rounds: dict, seconds: float | None, expected: str) -> None:
    outage_s, message = summarize_outage(build_measures("stores", probe_rounds).impact)
    assert outage_s == seconds
    assert expected in message


@pytest.mark.parametrize(
    ("stored", "shown"),
    [("app_lag <= 10 s", "app_lag <= 10s"), ("latency < 0.5 ms", "latency < 0.5ms"), ("level = RED", "level = RED")],
)
def test_displayed_criterion_parses_to_its_stored_form(stored: str, shown: str) -> None:
    assert compact_units(stored) == shown
    assert str(parse_criterion(shown)) == str(parse_criterion(stored)) == stored
