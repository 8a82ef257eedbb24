"""Test that only time with working monitoring counts as watched.

`build_cluster()` is a healthy cluster with PD response times. An empty `Cluster()` means that nothing was observed.
"""

from pathlib import Path
from types import SimpleNamespace
from typing import cast
from unittest import mock

from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.view import Mode
from console.session.history.watch_log import WatchLog
from console.session.resources import SessionResources
from console.storage import Database
from console.storage.watch_log import ClientMinute, list_answer_times, list_minutes, list_watched_times
from console.util.structs import replace
from tests.support.builders import build_traffic
from tests.ui.parts import build_cluster


async def test_watched_period_ends_when_monitoring_stops(tmp_path: Path) -> None:
    db = await Database.open_in(tmp_path)
    pipeline = SimpleNamespace(cluster=build_cluster())
    clock = SimpleNamespace(wall=mock.Mock(return_value=1000.0))
    resources = SimpleNamespace(db=db, database=db, clock=clock, mode=Mode.LIVE, pipeline=pipeline)
    watch_log = WatchLog(cast(SessionResources, resources), "lab")
    for at, is_monitored in ((1060.0, True), (1120.0, True), (1180.0, False), (1240.0, True), (1300.0, True)):
        clock.wall.return_value = at
        pipeline.cluster = build_cluster() if is_monitored else Cluster()
        await watch_log.write_entry()
    periods = await list_watched_times(db, since=0.0, until=9999.0, modes=["LIVE"])

    assert sorted((w.began_wall, w.until_wall) for w in periods) == [(1000.0, 1120.0), (1240.0, 1300.0)]
    assert "tikv1" in periods[0].components
    await db.close()


async def test_last_minute_of_client_traffic_is_aggregated(tmp_path: Path) -> None:
    db = await Database.open_in(tmp_path)
    intervals = (
        build_traffic(t=30.0, seconds=10.0, ops=900.0, mean_us=90_000.0),  # more than a minute ago
        build_traffic(t=100.0, seconds=10.0, ops=30.0, mean_us=2000.0),
        build_traffic(t=110.0, seconds=10.0, ops=10.0, mean_us=6000.0, errors=5),
    )
    cluster = replace(build_cluster(), t=110.0, workload=Workload(intervals=intervals))
    resources = SimpleNamespace(
        database=db,
        clock=SimpleNamespace(wall=lambda: 6030.0),
        mode=Mode.LIVE,
        pipeline=SimpleNamespace(cluster=cluster),
    )
    await WatchLog(cast(SessionResources, resources), "lab").write_entry()

    assert await list_minutes(db, since=0.0, until=9999.0, mode="LIVE") == [
        # 300 operations at 2ms and 100 at 6ms, in the minute that contains 6030s.
        ClientMinute("lab", minute=100, answer_ms=3.0, operations=400, failed=5)
    ]
    # Each entry also stores the slowest PD response time.
    assert [(a.lab, a.service) for a in await list_answer_times(db, since=0.0, until=9999.0, mode="LIVE")] == [
        ("lab", "PD")
    ]
    assert not await list_minutes(db, since=0.0, until=9999.0, mode="SIMULATED")
    await db.close()
