"""Test that the live status agrees with an ongoing stall or hang."""

import asyncio

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.clients.builtin_load import LoadRequest
from console.model.fault import InjectionRequest
from console.model.health.component_status import RECOVERING
from console.monitor.impact.cluster_status import Impact, build_cluster_status, evaluate_shown_regions
from console.sim.physics.kernel.kernel import ClusterSpec
from tests.ui.playing import play

pytestmark = pytest.mark.thorough


def test_restarted_store_has_no_leaders_while_clients_are_stalled() -> None:
    leaders = set()
    for view in play(25, "kill tikv1", 4, "revert", 10):
        status = build_cluster_status(view)
        if status.state.impact is Impact.STALLED and status.unhealthy_components.get("tikv1") == RECOVERING:
            leaders.update(each.leader for each in evaluate_shown_regions(view))
    assert leaders == {None, "tikv0", "tikv2"}


def test_slowdown_counts_its_hung_requests() -> None:
    async def pause_tidb():
        async with open_virtual_session(1, cluster=ClusterSpec(seed=1, tidb=2)) as session:
            await asyncio.sleep(10)
            await session.builtin_load.start(LoadRequest(min_threads=8, sql_timeout_s=60))
            await asyncio.sleep(15)
            await session.operations.inject(InjectionRequest("pause", "tidb0"))
            await asyncio.sleep(15)
            return session.view()

    view = run_in_virtual_time(pause_tidb())
    assert (
        build_cluster_status(view).state.summary == f"clients slowed, {view.cluster.workload.intervals[-1].hung} hung"
    )
