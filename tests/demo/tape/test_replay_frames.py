"""Test which moments of a recording become frames of its asciicast."""

from pathlib import Path

import pytest

from console.demo.tape.recording import _iterate_frames
from console.demo.tape.virtual_session import FRAME_PERIOD_S
from console.monitor.observe.record import read_record
from console.session.replay.playback import ReplaySession


@pytest.mark.longest
async def test_every_event_and_every_second_has_a_frame() -> None:
    record = read_record(Path(__file__).parents[2] / "records" / "kill_store_leader.jsonl.gz")
    session = ReplaySession(record)
    await session.evaluate()
    frames = dict(_iterate_frames(session, record.duration, speed=1.0))

    steps = [n * FRAME_PERIOD_S for n in range(int(record.duration / FRAME_PERIOD_S) + 1)]
    assert {*range(int(record.duration)), steps[-1]} <= frames.keys()
    assert len(frames) < len(steps) / 2
    shown = frames[0]
    for t in steps:
        shown = frames.get(t, shown)
        view = session.read_view(t)
        assert (shown.level, shown.timeline) == (view.level, view.timeline)
