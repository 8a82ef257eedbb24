"""Test that switching the workload changes neither the chart's past nor a fault's recorded impact."""

import asyncio

import pytest

from tests.ui.driving import open_app
from tests.ui.playing import play


@pytest.mark.longest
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
