"""Seeded properties: making a run worse, or removing evidence from it, never turns another verdict into PASS."""

from dataclasses import dataclass, field
from random import Random

import pytest

from console.model.checks import CheckStatus
from console.model.crash import Crash, CrashLog
from console.suites.cluster.hung_requests import RequestWaits
from console.suites.cluster.results import ClusterReport, DataResult, RunConditions
from console.suites.cluster.rows import build_row
from console.util.structs import replace
from tests.suites.cluster.builders import judge, measure

FAULT_S = 60
TOTAL_S = 120
# Overrides for the evidence of an otherwise clean run: what was not observed, and what went wrong.
MISSING_FACTS = [
    {"crashes": None},
    {"data": DataResult()},
    {"is_complete": False},
    {"target_requests_per_s": None},
    {"waits": RequestWaits(is_observed=False)},
]
BAD_FACTS = [
    {"data": DataResult(CheckStatus.FAIL, "7 is missing")},
    {"target_requests_per_s": 0},
    {"unrecovered": "tidb0 is down"},
    {"waits": RequestWaits(is_observed=True, longest_s=60, hung_count=1)},
]


@dataclass
class Run:
    """A run of the tidb-pause scenario with a 30s RTO. The lists have one entry per second since the injection."""

    percents: list  # throughput relative to the baseline; None is a missing report
    errors: list
    early_errors: int = 0  # errors before the injection
    facts: dict = field(default_factory=dict)
    probes: dict = field(default_factory=dict)  # overrides for what the read and TSO probes measured

    def judge(self) -> str:
        measurement = measure(self.percents, errors=self.errors, early_errors=self.early_errors, fault_s=FAULT_S)
        result = judge(replace(measurement, **self.probes), "tidb-pause", sql_targets=("tidb0",), **self.facts)
        row = build_row(result, ClusterReport(project="lab", mode="LIVE", began_wall=0.0, rto_s=30))
        shows_timely_recovery = row.measured is not None and row.measured.seconds <= 30
        assert shows_timely_recovery == (result.verdict == "PASS"), "the figure must agree with the verdict"
        return result.verdict


def choose_seconds(random: Random) -> range:
    began = random.choice([0, random.randrange(TOTAL_S - 50)])
    return range(began, began + random.randint(4, 45))


def add_errors(run: Run, random: Random) -> None:
    run.early_errors = max(run.early_errors, random.randint(0, 1))
    count = random.choice([1, 3, 50])
    for second in choose_seconds(random)[:: random.randint(1, 8)]:
        run.errors[second] += count


def add_outage(run: Run, random: Random) -> None:
    percent = random.choice([0, 0, 20, 40])
    for second in choose_seconds(random):
        if run.percents[second] is not None:
            run.percents[second] = min(percent, run.percents[second])


def drop_reports(run: Run, random: Random) -> None:
    for second in choose_seconds(random):
        run.percents[second] = None


def drop_fact(run: Run, random: Random) -> None:
    run.facts |= random.choice(MISSING_FACTS)


def interrupt(run: Run, random: Random) -> None:
    run.facts["is_interrupted"] = True


def build_run(random: Random) -> Run:
    run = Run(percents=[random.randint(95, 105) for _ in range(TOTAL_S)], errors=[0] * TOTAL_S)
    for change in random.choices([add_errors, add_outage, drop_reports], k=random.randint(1, 2)):
        change(run, random)
    if random.random() < 0.15:
        run.facts |= random.choice(BAD_FACTS + MISSING_FACTS)
    return run


@pytest.mark.thorough
@pytest.mark.parametrize("seeds", [30, pytest.param(600, marks=pytest.mark.thorough)])
@pytest.mark.parametrize("worsen", [add_errors, add_outage, drop_reports, drop_fact, interrupt])
def test_worse_run_never_becomes_a_pass(worsen, seeds) -> None:
    verdicts = set()
    for seed in range(seeds):
        random = Random(seed)
        run = build_run(random)
        before = run.judge()
        worsen(run, random)
        after = run.judge()

        assert after != "PASS" or before == "PASS", f"seed {seed}"

        if worsen is interrupt:  # An interrupted run keeps a failure, but proves nothing else.
            assert after == ("FAIL" if before == "FAIL" else "INCONCLUSIVE"), f"seed {seed}"
        verdicts.add(before)
    assert verdicts == {"PASS", "FAIL", "INCONCLUSIVE"}, "the seeds must cover every starting verdict"


CONDITIONS = [
    RunConditions(),
    RunConditions(overload="the host is overloaded"),
    RunConditions(baseline_problem="the baseline is too sparse"),
]


def stall_workload(run: Run, random: Random) -> None:
    began = random.randrange(15)
    run.percents[began : began + 40] = [0] * 40
    run.errors = [0] * TOTAL_S


def crash_server(run: Run, random: Random) -> None:
    run.facts["crashes"] = (Crash("tikv1", random.uniform(0, TOTAL_S), CrashLog("it exited with code 1")),)


def lose_write(run: Run, random: Random) -> None:
    run.facts |= BAD_FACTS[0]


def hang_request(run: Run, random: Random) -> None:
    run.facts |= BAD_FACTS[-1]


def stall_writes(run: Run, random: Random) -> None:
    run.facts["data"] = DataResult(CheckStatus.PASS, write_gap_s=random.uniform(30.1, 90))


def stall_probes(run: Run, random: Random) -> None:
    run.probes[random.choice(["probe_stall_s", "blocked_s", "rejoin_blocked_s"])] = random.uniform(30.1, 90)


@pytest.mark.parametrize("conditions", CONDITIONS, ids=["normal", "overloaded", "sparse"])
@pytest.mark.parametrize(
    ("worsen", "allowed"),
    [
        *((worsen, {"FAIL"}) for worsen in (stall_workload, crash_server, lose_write, hang_request)),
        *((worsen, {"FAIL", "INCONCLUSIVE"}) for worsen in (stall_writes, stall_probes)),
    ],
)
def test_outage_from_any_source_or_a_crash_prevents_a_pass(worsen, allowed: set, conditions: RunConditions) -> None:
    for seed in range(6):
        random = Random(seed)
        run = build_run(random)
        run.facts["conditions"] = conditions
        worsen(run, random)
        assert run.judge() in allowed, f"seed {seed}"
