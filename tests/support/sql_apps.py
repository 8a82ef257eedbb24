"""Opens a simulated session with small synthetic SQL apps."""

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest import mock

from console.model.sql.app_traffic import AppCounts, AppRound
from console.monitor.observe.supervised_source import run_concurrently
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import SIMULATED_SQL_SERVERS, Options
from console.sim.evaluate.sql_outages import OutsideClient
from console.sim.physics.sql import summary
from console.tidb.app_counter import AppCounter
from console.util.structs import replace

SERVED = AppCounts(successes=2, latency_s=0.002)
DENIED = AppCounts(errors={"1142": 2})


@contextlib.asynccontextmanager
async def open_with_apps(home: Path, apps: dict[str, AppCounts], problem: str = "") -> AsyncIterator[Session]:
    """Add `apps` to every measured round. A test changes that dictionary to cause an outage."""
    count = AppCounter.count

    def count_with_apps(*args: Any) -> AppRound:
        latest = count(*args)
        if problem:
            return AppRound(problem=problem)
        return replace(latest, apps=latest.apps | apps) if latest.seconds else latest

    # One round is unknown when TiDB starts a new summary window, which would depend on the time of day.
    with mock.patch.object(AppCounter, "count", count_with_apps), mock.patch.object(summary, "WINDOW_S", 10**9):
        session = await open_session(Options(sim=True, tidb=SIMULATED_SQL_SERVERS, seed=1, home=home))
        try:
            await session.start()
            client = OutsideClient(session.actor.lab.world, session.actor.lab.run_in_world, invalid_share=0.0)
            async with run_concurrently("client", client.run()):
                yield session
        finally:
            await session.close("test finished")
