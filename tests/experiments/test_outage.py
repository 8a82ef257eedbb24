"""Test the summary of the longest outage, and that the report shows it next to the verdict."""

import math

import pytest

from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.outage import measure_outage, summarize_outage
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.exit_codes import ExitCode
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.load_tool import ToolFailure
from console.reports.run_report import build_report
from console.util.structs import replace
from tests.monitor.impact.clusters import build_cluster, summarize

from .fake_world import FakeWorld, build_experiment, run_experiment


@pytest.mark.parametrize(
    ("ops_during_fault", "seconds", "message"),
    [
        ([90, 80, 100], 0, ""),  # one value per second; the baseline is 100
        ([0, 0, 0, 100, 100], 3, "Clients stalled for 3s"),
        ([0, 0, 100, 100, 100, 0, 0, 0, 100], 3, "Clients stalled for 3s (5s total)"),
        # Stalls less than 3s apart are one outage. One of its six seconds was served.
        ([0, 0, 100, 0, 0, 0, 100], 5, "Clients stalled for 5s"),
        # A drop below half of the baseline is an outage, however long it lasts.
        ([45, 35, 40, 100, 100, 100, 100], 3, "Clients dropped to 40 ops/s (baseline 100) for 3s"),
        ([*[40] * 20, 100, 100, 100, 100], 20, "Clients dropped to 40 ops/s (baseline 100) for 20s"),
    ],
    ids=["no impact", "one stall", "two stalls", "merged stalls", "short drop", "long slowdown"],
)
def test_the_longest_outage_is_named(ops_during_fault: list[float], seconds: float | None, message: str) -> None:
    assert summarize_outage(summarize(build_cluster(ops_during_fault))) == (seconds, message)


def test_an_outage_that_was_not_measured_is_not_zero() -> None:
    assert summarize_outage(ImpactSummary()) == (None, "Client impact was not measured")


@pytest.mark.parametrize(
    ("criteria", "duration_s", "loss", "code", "reason"),
    [
        (["recovery < 120s"], 40, 1.0, ExitCode.CHECK_FAILED, "outage <= 30s failed: 39s"),
        (["recovery < 120s"], 20, 1.0, ExitCode.OK, "steady state; the longest outage was 20s"),
        (["outage <= 60s"], 40, 1.0, ExitCode.OK, "steady state; the longest outage was 39s"),
        (["outage <= 10s"], 20, 1.0, ExitCode.CHECK_FAILED, "outage <= 10s failed: 20s"),
        (["throughput <= 60%"], 40, 1.0, ExitCode.CHECK_FAILED, "outage <= 30s failed: 39s"),
        (["recovery < 120s"], 40, 0.6, ExitCode.CHECK_FAILED, "outage <= 30s failed: 39s"),
        (["throughput >= 35%"], 40, 0.6, ExitCode.OK, "steady state; the longest outage was 39s"),
        (["throughput >= 50%"], 20, 1.0, ExitCode.CHECK_FAILED, "failed: 0%; the longest outage was 20s"),
        (["recovery < 120s"], 40, 0.1, ExitCode.OK, "returned to steady state"),
    ],
)
async def test_downtime_needs_a_criterion_that_allows_it(
    criteria: list[str], duration_s: int, loss: float, code: ExitCode, reason: str
) -> None:
    run = await run_experiment(FakeWorld(loss=loss), build_experiment(success_criteria=criteria, duration=duration_s))
    assert run.exit_code == code
    assert run.why.endswith(reason)


def test_time_without_samples_adds_only_to_the_upper_bound() -> None:
    stall = ImpactPeriod(ImpactType.STALLED, Source.CLIENT, 0, 10)
    downtime = ImpactPeriod(ImpactType.NO_TRAFFIC, Source.CLIENT, 10, 45, tool_failure=ToolFailure("crashed"))
    assert measure_outage(ImpactSummary(Source.CLIENT, (stall, downtime))) == (10, 45)
    assert measure_outage(ImpactSummary(Source.CLIENT, (stall,), unmeasured_s=25)) == (10, 35)


def test_one_sql_app_can_have_the_longest_outage() -> None:
    app = ImpactSummary(Source.SQL_APP, (ImpactPeriod(ImpactType.STALLED, Source.SQL_APP, 0, 50),))
    assert measure_outage(ImpactSummary(Source.TIDB, apps={"billing": app})) == (50, 50)


async def test_possible_outage_beyond_the_limit_is_inconclusive() -> None:
    class SilentWorld(FakeWorld):
        def cluster(self) -> Cluster:
            cluster = super().cluster()
            silent_from = math.inf if self.injected is None else self.injected + 2
            reported = tuple(each for each in self.intervals if not silent_from < each.t < silent_from + 35)
            return replace(cluster, workload=replace(cluster.workload, intervals=reported))

    run = await run_experiment(SilentWorld(loss=0), build_experiment(success_criteria=["recovery < 120s"]))
    assert (run.exit_code, run.why) == (ExitCode.NOT_RUN, "outage <= 30s could not be measured")


async def test_report_shows_the_outage_beside_the_verdict() -> None:
    """The mock client loses all throughput during a 40s kill, which covers 39 of its per-second samples."""
    run = await run_experiment(FakeWorld(loss=1.0))
    assert run.outage.startswith("Clients stalled for 39s")
    assert build_report(run).splitlines()[4] == f"**{run.outage}.**"

    facts = build_journal(run)["chaos-console"]
    assert (facts["outage"], facts["outage_s"]) == (run.outage, run.outage_s)
