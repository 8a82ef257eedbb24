"""Play faults on a simulated cluster in virtual time, and keep the views that a screen would have shown."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import cache

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.consistency import CheckRequest
from console.model.fault import InjectionRequest
from console.model.view import View
from console.sim.physics.kernel.kernel import ClusterSpec

SETTLE_S = 12


@cache
def play(*steps: str | int, seed: int = 1, stores: int = 3, blind: bool = False) -> Sequence[View]:
    """Return a view for each second. A step is seconds to wait, `KIND TARGET`, `revert`, `check` or `check stale`."""

    async def run() -> list[View]:
        views = []
        cluster = ClusterSpec(seed=seed, stores=stores)
        async with open_virtual_session(seed, limit=2, blind=blind, cluster=cluster) as session:
            for number, step in enumerate((SETTLE_S, *steps)):
                if isinstance(step, int):
                    for _ in range(step):
                        await asyncio.sleep(1)
                        views.append(session.view())
                elif step == "revert":
                    session.start_task(f"step {number}", session.operations.revert_all("a test", disarm=False))
                elif step.startswith("check"):
                    await session.consistency.start(CheckRequest(stale_reads=step.endswith("stale")))
                else:
                    session.start_task(f"step {number}", session.operations.inject(InjectionRequest(*step.split())))
        return views

    return run_in_virtual_time(run())
