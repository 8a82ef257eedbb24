"""Test the consistency check's activity lanes, which the dashboard draws below the chart."""

import asyncio

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.consistency import FAILED_CELL, CheckRequest
from console.sim.physics.kernel.kernel import ClusterSpec


@pytest.mark.longest
def test_healthy_cluster_shows_no_failed_requests() -> None:
    """The bank workload rolls back transfers that would overdraw an account. Those are not failures."""

    async def check_for_a_minute():
        async with open_virtual_session(seed=1, cluster=ClusterSpec(seed=1, tidb=2)) as session:
            await asyncio.sleep(5)
            await session.consistency.start(CheckRequest())
            await asyncio.sleep(60)
            return session.cluster.consistency.ticks

    ticks = run_in_virtual_time(check_for_a_minute())

    assert sum(tick.served for tick in ticks) == sum(tick.tested for tick in ticks) > 0
    assert not any(FAILED_CELL in lane for tick in ticks for lane in tick.lanes)
