"""Test replay playback: errors, long recordings and gaps."""

import asyncio
from pathlib import Path

import pytest

from console.model.observation import Observation
from console.monitor.observe.record import FlightRecord, read_record
from console.session.replay import playback
from console.session.replay.playback import ReplaySession
from console.ui.widgets.bars import build_playback_bar

YEARS_LATER_S = 9e7
RECORD_PATH = Path(__file__).parents[2] / "records" / "steady.jsonl.gz"  # 60s of a healthy cluster


async def test_playback_error_is_on_the_timeline(monkeypatch: pytest.MonkeyPatch) -> None:
    record: FlightRecord = read_record(RECORD_PATH)
    session = ReplaySession(record)
    real_feed = session._pipeline.feed

    def feed(obs: Observation) -> bool:
        if obs.t > 5:
            raise RuntimeError("a \x1b[31mbad line")
        return real_feed(obs)

    monkeypatch.setattr(session._pipeline, "feed", feed)
    await session.start()
    session.play_pause()  # Pause, so that only the seek changes the position.
    frame_builder = session._tasks[0]
    await asyncio.wait({frame_builder})
    await asyncio.sleep(0)  # Let the session handle the task's error.
    session.seek(60)

    (error_event,) = [event for event in session.view().timeline if "failed to replay past" in event.text]
    assert error_event.tone == "bad"
    assert "\x1b" not in error_event.text
    assert session.view().now <= 5  # The seek stops at the last frame before the error.
    await session.close("the test is over")


@pytest.mark.thorough
async def test_recording_beyond_frame_limit_plays_to_end(monkeypatch: pytest.MonkeyPatch) -> None:
    """At four frames per second, the recording needs 240. Each time the limit is hit, every second one is dropped."""
    monkeypatch.setattr(playback, "MAX_FRAMES", 50)
    session = ReplaySession(read_record(RECORD_PATH))
    await session._build_frames()
    assert len(session._frames) <= 51
    assert session.ready == session._record.duration  # `ready` is how many seconds are loaded.

    session.seek(20)
    assert 15 < session.view().cluster.t <= 20  # the last remaining frame before 20s


async def test_gap_of_years_is_skipped_and_progress_is_shown() -> None:
    ticks = [Observation(t, "tikv0", "status", {"status": 200}) for t in (1.0, YEARS_LATER_S)]
    session = ReplaySession(FlightRecord(RECORD_PATH, observations=ticks))
    progress = session.view().playback
    assert progress is not None
    assert "loaded  0%" in "".join(text for row in build_playback_bar(progress, columns=100) for text, _ in row)

    await session._build_frames()
    assert session.ready == YEARS_LATER_S
