"""A PD outage during a store fault is reported as a PD outage."""

import asyncio

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.fault import InjectionRequest
from console.model.view import View
from console.monitor.impact.cluster_status import build_cluster_status

pytestmark = pytest.mark.thorough


async def isolate_store_and_kill_pd_leader(delay_s: float) -> View:
    async with open_virtual_session(seed=1, limit=3) as session:  # `limit` allows concurrent faults.
        await asyncio.sleep(15)
        await session.operations.inject(InjectionRequest("isolate-peers", "tikv0", duration_s=120))
        await asyncio.sleep(delay_s)
        await session.operations.inject(InjectionRequest("kill", "pd-leader", duration_s=120))
        await asyncio.sleep(50)
        return session.view()


@pytest.mark.longest
@pytest.mark.parametrize("delay_s", [1, 5, 30])
def test_pd_outage_is_not_assigned_to_isolated_store(delay_s: float) -> None:
    view = run_in_virtual_time(isolate_store_and_kill_pd_leader(delay_s))
    # `blocked_s` is how long transactions got no timestamp from PD. Only the PD fault may be blamed for it.
    assert [record.kind for record in view.fault_records if record.impact.blocked_s] == ["kill"]
    state = build_cluster_status(view).state
    assert state.summary == "1 PD member down"
    assert state.details == ("1 store isolated",)
