"""Test that dropped or delayed observations never improve client impact or a verdict, and never invent a stall."""

import math
from functools import cache, reduce
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest

from console.experiments.criteria import parse_criterion
from console.experiments.criterion_metrics import RunMeasures
from console.model.application import Period
from console.model.clients.impact_summary import ImpactSummary
from console.model.clients.reads import READER
from console.model.cluster import Cluster
from console.model.injections.fault_record import FaultRecord
from console.model.observation import YCSB, Observation
from console.model.servers.state import SqlServer
from console.monitor.impact.attribution import summarize_span
from console.monitor.impact.impact_text import summarize_impact
from console.monitor.impact.thresholds import MIN_MISSED_S
from console.monitor.observe.record import read_record
from console.monitor.state import fold
from console.session.fault_records.events import list_record_events
from console.suites.cluster.measurement import add_rejoin, measure_fault
from console.suites.cluster.results import ScenarioMeasurement
from console.util.structs import replace
from tests.suites.cluster.builders import judge
from tests.support.gaps import add_gap
from tests.support.impact import measure_impact

from .clusters import FAULT_AT, build_cluster, build_stall, fold_rounds, summarize
from .simulation import SOURCES, Simulation

RECORDS = Path(__file__).parents[2] / "records"
GAPS_PER_RUN = 25
FAULT_BY_RECORDING = {
    "clients/sysbench_pd_leader_kill": Period(32.2, 63.3),
    "pause_store_leader": Period(15.2, 60.3),
    "partition_store_leader": Period(15.2, 65.9),
    "steady": Period(20, 45),
}
SIMULATED_FAULT = Period(20, 55)


class Result(NamedTuple):
    summary: ImpactSummary
    measurement: ScenarioMeasurement


def measure(observations: list[Observation], fault: Period, baseline_ops: float | None = None) -> Result:
    sql_servers = {obs.src: SqlServer() for obs in observations if obs.kind == "sql-metrics"}
    impact = measure_impact(
        reduce(fold, observations, Cluster(sql_servers=sql_servers)), (Period(fault.began, math.inf),)
    )
    if baseline_ops is None and impact.traffic is not None:
        baseline_ops = impact.traffic.baseline_ops
    measurement = add_rejoin(measure_fault(impact, fault, baseline_ops, capacity=1.0), impact, fault)
    return Result(summarize_span(impact, fault.began, is_exact=True), measurement)


def list_improvements(truth: Result, result: Result, tolerance_s: float) -> list[str]:
    problems = []
    if result.summary.recovered is not None and truth.summary.stalled_s:
        early_s = (truth.summary.recovered or math.inf) - result.summary.recovered
        if early_s > tolerance_s:
            problems.append(f"the dashboard recovers {early_s:.1f}s early")
    if truth.summary.stalled_s and result.summary.stalled_s == 0 and result.summary.source is truth.summary.source:
        problems.append("the stall is denied")
    if truth.summary.stalled_s == 0 and result.summary.stalled_s:
        problems.append("a stall is invented")

    recovery_s = result.measurement.recovery_s
    if recovery_s is not None and recovery_s < truth.measurement.failover.at_least_s - tolerance_s:
        problems.append(f"the test recovers early, after {recovery_s:.1f}s")
    for rto_s in range(2, 40, 3):
        has_failed = judge(truth.measurement, rto_s=rto_s + tolerance_s).verdict == "FAIL"
        if has_failed and judge(result.measurement, rto_s=rto_s).verdict == "PASS":
            problems.append(f"FAIL becomes PASS at an RTO of {rto_s}s")
    return problems


def check_gaps(observations: list[Observation], fault: Period, seed: str, tolerance_s: float = MIN_MISSED_S) -> Result:
    """Check random gaps, and return the result without any. The tolerance is the resolution of the samples."""
    random = Random(seed)
    truth = measure(observations, fault)
    choices = [None, *([source] for source in sorted({obs.src for obs in observations}))]
    failures = []
    for _ in range(GAPS_PER_RUN):
        began = round(random.uniform(fault.began - 5, fault.ended), 1)
        gap = Period(began, began + random.choice([1, 2, 4, 8, 15, 25]))
        sources = random.choice(choices)
        is_delay = random.random() < 0.5
        result = measure(add_gap(observations, gap, sources, is_delay=is_delay), fault, truth.measurement.baseline_ops)
        if problems := list_improvements(truth, result, tolerance_s):
            failures.append(f"{gap}, {sources}, {is_delay=}: {problems}")
    assert not failures, "\n".join(failures)
    return truth


@pytest.mark.thorough
@pytest.mark.parametrize("name", list(FAULT_BY_RECORDING))
def test_gaps_never_improve_a_recording(name: str) -> None:
    sources = (YCSB, READER, "load tool", "consistency check")
    observations = [obs for obs in read_record(RECORDS / f"{name}.jsonl.gz").observations if obs.src in sources]
    truth = check_gaps(observations, FAULT_BY_RECORDING[name], seed=name)
    assert (judge(truth.measurement, rto_s=8).verdict == "FAIL") is (name != "steady")


@cache
def simulate_store_kill() -> Simulation:
    simulation = Simulation(seed=0)
    simulation.run(SIMULATED_FAULT.began)
    revert = simulation.inject("kill", number=1)
    simulation.run(SIMULATED_FAULT.seconds)
    revert()
    simulation.run(30)
    return simulation


@pytest.mark.thorough
@pytest.mark.parametrize("source", [*SOURCES, "read probes"])
def test_gaps_never_improve_a_simulated_failover(source: str) -> None:
    simulation = simulate_store_kill()
    simulation.random.seed(source)
    observe, tolerance_s = SOURCES.get(source, (lambda _: (), MIN_MISSED_S))
    probes = [obs for obs in simulation.observed if obs.src == READER]
    observations = sorted([*observe(simulation), *probes], key=lambda obs: obs.t)
    assert check_gaps(observations, SIMULATED_FAULT, source, tolerance_s).summary.stalled_s


@pytest.mark.parametrize(
    ("percents", "text", "recovery_s"),
    [
        ([0] * 4 + [None] * 5 + [0] + [None] * 4 + [0] * 4 + [100] * 9, "clients stalled up to 18s", 18),
        ([0] * 4 + [None] * 2 + [100] * 9, "clients stalled up to 6s", 6),
        ([0] * 4 + [None] * 9, "clients stalled 4s or more, did not return", None),
        ([None] * 5 + [0] * 4 + [100] * 9, "clients stalled 4s or more", 9),
    ],
    ids=["gaps within", "gap at the end", "no more reports", "gap at the start"],
)
def test_only_observed_success_ends_a_stall(percents: list, text: str, recovery_s: float | None) -> None:
    cluster = build_cluster([-1 if each is None else each for each in percents])
    reports = tuple(each for each in cluster.workload.intervals if each.ops >= 0)
    summary = summarize(replace(cluster, workload=replace(cluster.workload, intervals=reports)))
    events = list_record_events(FaultRecord("kill tikv0", FAULT_AT, impact=summary), ())

    assert summarize_impact(summary) == text
    assert [each.t - FAULT_AT for each in events if "resumed" in each.text] == ([recovery_s] if recovery_s else [])


@pytest.mark.parametrize(("first_lost", "passed"), [(60, True), (36, None)])
def test_worst_case_criterion_cannot_pass_with_lost_samples(first_lost: int, passed: bool | None) -> None:
    rounds = {t: {} for t in range(1, 70) if not first_lost <= t < 60} | build_stall(first=32, last=35)
    measures = RunMeasures((), None, None, incidents=0, affected=0, impact=summarize(fold_rounds(rounds)))
    assert parse_criterion("latency < 10000ms").evaluate(measures).passed is passed
