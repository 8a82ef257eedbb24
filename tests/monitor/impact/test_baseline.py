"""The baseline over many faults, with the random arrivals of a rate-limited sysbench."""

import csv
import random
from itertools import groupby
from pathlib import Path
from statistics import median

import pytest

from console.model.application import Period
from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactType
from console.monitor.impact.attribution import summarize_span
from tests.support.builders import build_traffic
from tests.support.impact import measure_impact

from .clusters import FAULT_AT, build_cluster

TPS = 3
STATEMENTS = 20  # per transaction
QPS = TPS * STATEMENTS
CYCLE_S, FAULT_S, STALL_S = 90, 30, 12
FAULTS = tuple(Period(FAULT_AT + CYCLE_S * run, FAULT_AT + CYCLE_S * run + FAULT_S) for run in range(20))
SOURCES = {"client reports": {}, "TiDB counters": {"by_stores": True, "by_sql": True}}


@pytest.mark.parametrize(("average_ops", "types"), [(3000, []), (7000, [ImpactType.DEGRADED])])
def test_catch_up_burst_before_the_session_is_no_baseline(average_ops: int, types: list[ImpactType]) -> None:
    """The same drop is a slowdown if the client has always been that fast."""
    rates = [7000] * 8 + [3000] * 12
    samples = tuple(build_traffic(t=t, ops=ops, average_ops=average_ops) for t, ops in enumerate(rates, start=1))
    impact = measure_impact(Cluster(t=len(rates), workload=Workload(intervals=samples)))
    assert [period.type for period in impact.periods] == types
    assert impact.baseline_ops == average_ops


def build_noisy_cluster(seed: int, source: str, *, stall_s: int) -> Cluster:
    """Return a cluster whose client stalls at the start of each fault, and does not catch up."""
    rng = random.Random(seed)
    rates = [
        0 if second % CYCLE_S < stall_s else STATEMENTS * sum(rng.random() < TPS / 100 for _ in range(100))
        for second in range(CYCLE_S * len(FAULTS))
    ]
    return build_cluster(rates, calm_ops=QPS, **SOURCES[source])


def test_real_stall_is_found_after_twelve_earlier_faults(records: Path) -> None:
    """sysbench ran at 60 QPS, and reported no transaction for 10s during the last fault."""
    with (records / "clients" / "tidb_qps_repeated_faults.csv").open() as file:
        rows = [{name: float(value) for name, value in row.items()} for row in csv.DictReader(file)]
    samples = tuple(build_traffic(t=row["t"], seconds=row["seconds"], ops=row["qps"]) for row in rows)
    runs = [list(run) for is_in_fault, run in groupby(rows, lambda row: row["in_fault"]) if is_in_fault]
    faults = tuple(Period(run[0]["t"] - run[0]["seconds"], run[-1]["t"]) for run in runs)
    cluster = Cluster(t=samples[-1].t, workload=Workload(samples, **SOURCES["TiDB counters"]))

    summary = summarize_span(measure_impact(cluster, faults), *faults[-1])

    assert summary.stalled_s == pytest.approx(10, abs=1)
    assert summary.find_longest(ImpactType.STALLED).baseline_ops == pytest.approx(QPS, rel=0.25)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("source", SOURCES)
def test_repeated_faults_do_not_lower_a_noisy_baseline(source: str, seed: int) -> None:
    impact = measure_impact(build_noisy_cluster(seed, source, stall_s=STALL_S), FAULTS)

    stalls = [summarize_span(impact, *fault).find_longest(ImpactType.STALLED) for fault in FAULTS]

    assert median(stall.baseline_ops for stall in stalls) == pytest.approx(QPS, rel=0.2)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("source", SOURCES)
def test_noise_during_harmless_faults_is_not_a_long_stall(source: str, seed: int) -> None:
    impact = measure_impact(build_noisy_cluster(seed, source, stall_s=0), FAULTS)

    assert max(summarize_span(impact, *fault).stalled_s or 0 for fault in FAULTS) < 5


@pytest.mark.parametrize("seconds", [1, 5, 10])
@pytest.mark.parametrize("delay_s", [0, 20])
def test_catch_up_burst_does_not_raise_the_baseline(delay_s: int, seconds: int) -> None:
    phases = [(0, FAULT_S), (100, delay_s), (300, 60), (100, 10)]
    rates = [ops for ops, duration_s in phases for _ in range(duration_s // seconds)]

    impact = measure_impact(build_cluster(rates, seconds=seconds), FAULTS[:1])

    assert impact.traffic.baseline_ops == 100
    assert [period.type for period in impact.periods] == [ImpactType.STALLED]
