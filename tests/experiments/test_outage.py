"""Test the summary of the longest outage, and that the report shows it next to the verdict."""

from __future__ import annotations

import pytest

from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.outage import summarize_outage
from console.model.clients.impact_summary import ImpactSummary
from console.reports.run_report import build_report
from tests.monitor.impact.clusters import build_cluster, summarize

from .fake_world import FakeWorld, run_experiment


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


async def test_report_shows_the_outage_beside_the_verdict() -> None:
    """The mock client loses all throughput during a 40s kill, which covers 39 of its per-second samples."""
    run = await run_experiment(FakeWorld(loss=1.0))
    assert run.outage.startswith("Clients stalled for 39s")
    assert build_report(run).splitlines()[4] == f"**{run.outage}.**"

    facts = build_journal(run)["chaos-console"]
    assert (facts["outage"], facts["outage_s"]) == (run.outage, run.outage_s)
