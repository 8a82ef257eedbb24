"""Runs faults on a simulated cluster in virtual time and collects the views that the UI would show."""

import asyncio
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from unittest import mock

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.consistency import CheckRequest
from console.model.fault import InjectionRequest
from console.model.view import View
from console.monitor.observe.record import FlightRecord, read_record
from console.session.history.flight_recorder import Recording
from console.session.resources import SessionResources
from console.sim.physics.kernel.kernel import ClusterSpec

SETTLE_S = 12


@cache
def play(
    *steps: str | int,
    seed: int = 1,
    stores: int = 3,
    zones: int = 0,
    tidb: int = 0,
    blind: bool = False,
    strain: float = 0.0,
) -> Sequence[View]:
    """Run the steps and return one view per simulated second.

    Each step is a number of seconds to wait, `KIND TARGET` to inject a fault, `revert`, `load on`, `load off`,
    `check` or `check stale`.
    """
    cluster = ClusterSpec(seed=seed, stores=stores, zones=zones, tidb=tidb, regions=4 * stores, strain=strain)
    return run_in_virtual_time(_play_steps(steps, cluster, blind=blind))


def play_and_record(*steps: str | int, seed: int = 1) -> tuple[Sequence[View], FlightRecord]:
    """Like `play`, but also return the session's recording."""
    with tempfile.TemporaryDirectory() as folder:
        recording = Recording(Path(folder), "lab", {}, megabytes=32)
        with mock.patch(
            f"{open_virtual_session.__module__}.SessionResources", partial(SessionResources, recording=recording)
        ):
            views = run_in_virtual_time(_play_steps(steps, ClusterSpec(seed=seed), blind=False))
        recording.close()
        record = read_record(recording.path)
        return views, replace(record, observations=list(record.observations))


async def _play_steps(steps: Sequence[str | int], cluster: ClusterSpec, *, blind: bool) -> list[View]:
    views = []
    async with open_virtual_session(cluster.seed, limit=2, blind=blind, cluster=cluster) as session:
        for number, step in enumerate((SETTLE_S, *steps)):
            if isinstance(step, int):
                for _ in range(step):
                    await asyncio.sleep(1)
                    views.append(session.view())
            elif step == "revert":
                session.start_task(f"step {number}", session.operations.revert_all("a test", disarm=False))
            elif step.startswith("load "):
                await session.operations.set_load(on=step == "load on")
            elif step.startswith("check"):
                await session.consistency.start(CheckRequest(stale_reads=step.endswith("stale")))
            else:
                kind, target = step.split()
                request = InjectionRequest(kind, target, exceed_limit=target.startswith("zone:"))
                session.start_task(f"step {number}", session.operations.inject(request))
    return views
