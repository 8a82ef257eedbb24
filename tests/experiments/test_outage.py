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
        ([40, 40, 100], 0, "Throughput was below half of the baseline for 2 s"),
        ([0, 0, 0, 40, 100], 3, "Nothing was served for 3 s"),
        ([0, 0, 100, 100, 100, 0, 0, 0, 100], 3, "Nothing was served for 3 s at a stretch, 5 s in all"),
        ([0, 0, 100, 0, 0, 0, 100], 6, "The longest outage lasted 6 s; nothing was served for 3 s at a stretch"),
        ([1, 1, 1, 100], 3, "The longest outage lasted 3 s"),
        ([0, 40, 40, 100], 1, "Nothing was served for 1 s, and less than half of the baseline for 3 s"),
        ([None, None], None, "Throughput was not measured, so an outage would not show"),
    ],
)
def test_the_longest_outage_is_named(later: list[float | None], seconds: float | None, message: str) -> None:
    samples = [Sample(0, "baseline", 100), *(Sample(t, "fault", ops) for t, ops in enumerate(later, 1))]
    assert summarize_outage(samples) == (seconds, message)


async def test_report_shows_the_outage_beside_the_verdict() -> None:
    run = await run_experiment(FakeWorld(loss=1.0))
    assert run.outage.startswith("Nothing was served for 4")
    assert build_report(run).splitlines()[4] == f"**{run.outage}.**"
    facts = build_journal(run)["chaos-console"]
    assert (facts["outage"], facts["outage_s"]) == (run.outage, run.outage_s)
