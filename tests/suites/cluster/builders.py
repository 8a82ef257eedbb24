"""Builds the evidence of a scenario from synthetic client samples. By default, everything else has passed."""

from console.model.application import Period
from console.model.checks import CheckStatus
from console.model.load_tool import LoadToolState, ToolPhase
from console.model.results import verdict
from console.model.results.verdict import Verdict
from console.suites.cluster.checks import judge_run
from console.suites.cluster.document import add_report
from console.suites.cluster.evidence import ScenarioEvidence
from console.suites.cluster.hung_requests import RequestWaits
from console.suites.cluster.measurement import add_rejoin, measure_fault
from console.suites.cluster.results import DataResult
from console.suites.cluster.scenarios import SCENARIOS
from console.util.structs import replace
from tests.monitor.impact.clusters import DURING_FAULT, FAULT_AT, build_cluster
from tests.support.impact import measure_impact
from tests.ui.checklists import RUNNING

INTACT = DataResult(CheckStatus.PASS)


def measure(percents, *, errors=(), early_errors=0, capacity=0.5, fault_s=None, latency_ms=1.0, downtimes=()):
    """Measure one throughput sample per second since the injection. None is a missing report."""
    cluster = build_cluster([each or 0 for each in percents], errors=errors, latencies_ms=[latency_ms] * len(percents))
    baseline = list(cluster.workload.intervals[:FAULT_AT])
    baseline[-4] = replace(baseline[-4], errors=early_errors)
    reports = zip(cluster.workload.intervals[FAULT_AT:], percents, strict=True)
    intervals = (*baseline, *(report for report, percent in reports if percent is not None))
    tool = LoadToolState("sysbench", ToolPhase.RUNNING, downtimes=tuple(downtimes))
    cluster = replace(cluster, workload=replace(cluster.workload, intervals=intervals), load_tool=tool)
    impact = measure_impact(cluster, DURING_FAULT)
    fault = Period(FAULT_AT, FAULT_AT + (fault_s or len(percents)))
    return add_rejoin(measure_fault(impact, fault, 100.0, capacity), impact, fault)


def judge(measurement, scenario="tidb-kill", **facts):
    """Judge a complete run with a 30s RTO. `facts` overrides fields of the evidence."""
    defaults = {
        "scenario": next(each for each in SCENARIOS if each.name == scenario),
        "target": "tidb0",
        "rto_s": 30,
        "has_tidb": True,
        "is_complete": True,
        "crashes": (),
        "data": INTACT,
        "target_requests_per_s": 50,
        "waits": RequestWaits(is_observed=True, longest_s=1),
    }
    return judge_run(ScenarioEvidence(measurement=measurement, **defaults | facts))


def judge_report(report) -> Verdict:
    return verdict.judge([add_report(RUNNING, report)])
