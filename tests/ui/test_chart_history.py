"""Test that switching the workload changes neither the chart's past nor a fault's recorded impact."""

from __future__ import annotations

import asyncio

import pytest

from console.impact.history import extend_history
from console.impact.measurement import ClientImpact
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.traffic_history import TrafficHistory

from .driving import open_app
from .playing import play

CLIENT_STALL = ImpactPeriod(ImpactType.STALLED, Source.CLIENT, 10, 20)


@pytest.mark.parametrize(("probed", "added"), [((9, 22), []), ((9, 40), [(30, 40)]), ((35, 40), [(35, 40)])])
def test_probes_add_periods_only_after_the_switch(probed: tuple[int, int], added: list[tuple[int, int]]) -> None:
    impact = ClientImpact(50, (ImpactPeriod(ImpactType.STALLED, Source.PROBES, *probed),))
    first, *rest = extend_history(TrafficHistory(t=30, periods=(CLIENT_STALL,)), impact).periods
    assert first == CLIENT_STALL
    assert [(period.began, period.ended) for period in rest] == added


def test_a_tso_outage_continues_across_the_switch() -> None:
    before = ImpactPeriod(ImpactType.BLOCKED, Source.PROBES, 25, 30, is_ongoing=True)
    after = ImpactPeriod(ImpactType.BLOCKED, Source.PROBES, 25, 36)
    assert extend_history(TrafficHistory(t=30, periods=(before,)), ClientImpact(50, (after,))).periods == (after,)


@pytest.mark.thorough
@pytest.mark.parametrize("fault", [("kill tikv1", 25, "revert", 15), ("kill pd2", 40)])
async def test_stopping_and_starting_the_workload_keeps_the_past(fault: tuple[str | int, ...]) -> None:
    views = await asyncio.to_thread(play, "load on", 15, *fault, "load off", 20, "load on", 10, tidb=2, zones=3)
    before = views[-31]
    async with open_app(view=before) as ui:

        def read_past() -> list[str]:
            return [row[: int(before.now)] for row in ui.read_text("#throughput").splitlines()[1:-1]]

        past = read_past()
        assert "stalled" in "".join(past)
        for view in views[-30::3]:
            await ui.show(view)
            assert read_past() == past
            assert set(view.fault_records[0].impact.periods) == set(before.fault_records[0].impact.periods)
        assert "read probes" in ui.read_text("#throughput")
