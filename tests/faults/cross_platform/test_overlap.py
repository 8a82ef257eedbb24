"""Test background faults that overlap other faults, using a full session in virtual time."""

import asyncio

import pytest

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.model.fault import InjectionRequest, Outcome, Refusal


@pytest.mark.thorough
def test_the_kill_switch_removes_schedulers_while_pd_has_no_leader() -> None:
    async def scenario() -> None:
        async with open_virtual_session(seed=1) as session:
            schedulers = get_world_lab(session).world.pd.schedule.schedulers
            before = set(schedulers)
            await asyncio.sleep(5)  # Injection requires monitoring data.
            # The first two faults each add a PD scheduler. Removing those needs a PD leader, which the third kills.
            for kind in ("shuffle-leader", "random-merge", "kill"):
                injections = await session.operations.inject(InjectionRequest(kind, "pd-leader"))
                assert not isinstance(injections, Refusal), injections
            assert len(schedulers) == len(before) + 2

            await asyncio.sleep(1)
            reverts = await session.operations.revert_all("kill switch")
            assert [revert.outcome for revert in reverts] == [Outcome.COMPLETE] * 3
            assert set(schedulers) == before

    run_in_virtual_time(scenario())


@pytest.mark.thorough
def test_revert_removes_scheduler_that_starts_late() -> None:
    async def scenario() -> None:
        async with open_virtual_session(seed=1) as session:
            pd = get_world_lab(session).world.pd
            name = "shuffle-region-scheduler"
            await asyncio.sleep(5)  # Injection requires monitoring data.
            injections = await session.operations.inject(InjectionRequest("shuffle-region", "pd-leader"))
            assert not isinstance(injections, Refusal), injections
            stored = [{"type": "shuffle-region", "disable": False}]
            pd.config.parts["schedule"]["schedulers-v2"] = stored
            scheduler = pd.schedule.schedulers.pop(name)  # configured, but not started yet

            # The scheduler starts 4s into the revert.
            reverting = asyncio.create_task(session.operations.revert_all("kill switch"))
            await asyncio.sleep(4)
            pd.schedule.schedulers[name] = scheduler
            stored.clear()  # Unlike a real PD, the simulator does not drop this entry when the scheduler is removed.

            assert [revert.outcome for revert in await reverting] == [Outcome.COMPLETE]
            assert name not in pd.schedule.schedulers

    run_in_virtual_time(scenario())
