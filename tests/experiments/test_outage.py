"""Test the sentence about the longest outage, and that it stands beside the verdict."""

from __future__ import annotations

import pytest

from console.experiments.chaoslib_journal import build_journal
from console.experiments.outage import summarize_outage
from console.model.experiment import Sample
from console.reports.run_report import build_report
from tests.experiments.test_protocol import FakeWorld, run_experiment


@pytest.mark.parametrize(
    ("later", "seconds", "message"),
    [
        ([], None, ""),
        ([90, 80, 100], 0, ""),
        ([40, 40, 100], 0, "Throughput was below 50% of baseline for 2s"),
        ([0, 0, 0, 40, 100], 3, "Clients stalled for 3s"),
        ([0, 0, 100, 100, 100, 0, 0, 0, 100], 3, "Clients stalled for 3s (5s in total)"),
        ([0, 0, 100, 0, 0, 0, 100], 6, "The longest outage lasted 6s; the longest full stall lasted 3s"),
        ([1, 1, 1, 100], 3, "The longest outage lasted 3s"),
        ([0, 40, 40, 100], 1.6, "Clients stalled for 2s; throughput was below 50% of baseline for 3s"),
        ([None, None], None, "Throughput was not measured, so an outage would go undetected"),
    ],
)
def test_the_longest_outage_is_named(later: list[float | None], seconds: float | None, message: str) -> None:
    samples = [Sample(0, "baseline", 100), *(Sample(t, "fault", ops) for t, ops in enumerate(later, 1))]
    assert summarize_outage(samples) == (seconds, message)


async def test_report_shows_the_outage_beside_the_verdict() -> None:
    run = await run_experiment(FakeWorld(loss=1.0))
    assert run.outage.startswith("Clients stalled for 4")
    assert build_report(run).splitlines()[4] == f"**{run.outage}.**"
    facts = build_journal(run)["chaos-console"]
    assert (facts["outage"], facts["outage_s"]) == (run.outage, run.outage_s)
