"""Replays a recording into views."""

from collections.abc import Sequence

from console.model.view import View
from console.monitor.observe.record import FlightRecord
from console.session.replay.playback import ReplaySession


async def replay(record: FlightRecord, times: Sequence[float], *, reveal: bool = False) -> list[View]:
    session = ReplaySession(record, reveal=reveal)
    await session.evaluate()
    views = []
    for t in times:
        session.seek(t)
        views.append(session.view())
    return views
