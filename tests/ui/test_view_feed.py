"""Test that the view feed emits a frame per change, updates ages every second, and is otherwise idle.

On a healthy cluster, new metrics get a full frame every 2s. In between, only the clock advances.
After 10s without a state change or input, the console is idle, and draws a full frame every 4s.
"""

from itertools import pairwise

import pytest

from console.ui.view_feed import ViewFeed
from console.util.own_process import BEAT_S
from console.util.structs import replace

from . import fakes
from .fake_session import FakeSession
from .parts import NOW


class ManualClockSession(FakeSession):
    """A session whose clock is set by hand."""

    at = NOW + BEAT_S  # The sample view's time plus 0.25s, the offset at which each new second is drawn.

    def now(self) -> float:
        return self.at


def test_a_new_version_is_drawn_once() -> None:
    session = ManualClockSession()
    feed = ViewFeed(session)
    first = feed.poll_frame()
    assert first is not None
    assert first.view is session.shown
    assert feed.poll_frame() is None

    session.set(fakes.build_detected())
    assert feed.poll_frame() is not None
    assert feed.poll_frame() is None


def test_ages_grow_once_a_second_without_updates() -> None:
    session = ManualClockSession()
    feed = ViewFeed(session)
    feed.poll_frame()
    session.at += 0.4

    assert feed.poll_frame() is None

    session.at += 0.7
    aged = feed.poll_frame()
    assert aged is not None
    assert aged.view.now == session.at
    assert aged.view.wall == session.shown.wall + (session.at - NOW)
    assert aged.quiet == 0  # `quiet` is the reported number of seconds without updates.


def test_missing_updates_are_reported_after_three_seconds() -> None:
    session = ManualClockSession()
    feed = ViewFeed(session)
    feed.poll_frame()
    session.at += 5.2
    frame = feed.poll_frame()

    assert frame is not None
    assert frame.quiet == 5

    session.set(replace(session.shown, seq=99, now=session.at))
    updated = feed.poll_frame()
    assert updated is not None
    assert updated.quiet == 0


def test_no_frames_while_paused_or_starting() -> None:
    for view in (fakes.build_replay(playing=False), fakes.build_starting()):
        session = ManualClockSession(view)
        feed = ViewFeed(session)
        feed.poll_frame()
        session.at += 30

        assert feed.poll_frame() is None


def test_idle_feed_ticks_the_clock_and_draws_changes_immediately() -> None:
    session = ManualClockSession(fakes.build_view())
    feed = ViewFeed(session)
    feed.poll_frame()
    drawn = []
    for n in range(1, 13):  # three seconds with a new measurement each quarter
        session.at += 0.25
        session.set(replace(session.shown, seq=100 + n, now=session.at))
        drawn.append(feed.poll_frame())

    frames = [frame for frame in drawn if frame is not None]
    assert [frame.clock_only for frame in frames] == [True, False, True]  # after 1s, 2s and 3s
    assert all(frame.view.now == pytest.approx(int(frame.view.now) + BEAT_S) for frame in frames)

    session.at += 0.25
    session.set(fakes.build_detected())
    assert feed.poll_frame() is not None


class MeasuredSession(ManualClockSession):
    """A session whose metrics change constantly, and whose state changes only when a test changes it."""

    state_changes = 0

    @property
    def news(self) -> int:
        """The counter by which the feed tells state changes from new metrics."""
        return self.state_changes


def measure_frame_gaps(feed: ViewFeed, session: ManualClockSession, seconds: float) -> list[float]:
    """Return the seconds between full frames while a new measurement arrives every 0.25s."""
    drawn = []
    for _ in range(int(4 * seconds)):
        session.at += 0.25
        session.set(replace(session.shown, now=session.at))
        if (frame := feed.poll_frame()) is not None and not frame.clock_only:
            drawn.append(session.at)
    return [later - earlier for earlier, later in pairwise(drawn)]


@pytest.mark.parametrize("wake_reason", ["state change", "user input"])
def test_idle_console_polls_the_cluster_less_often(wake_reason: str) -> None:
    session = MeasuredSession(fakes.build_view())
    feed = ViewFeed(session)
    feed.poll_frame()
    assert measure_frame_gaps(feed, session, seconds=8) == [2.0, 2.0, 2.0]

    measure_frame_gaps(feed, session, seconds=4)  # Pass the 10s idle threshold.
    assert session.eased  # The feed has asked the session to poll less often.
    assert set(measure_frame_gaps(feed, session, seconds=12)) == {4.0}

    if wake_reason == "user input":
        feed.note_input()
    else:
        session.state_changes += 1
    feed.poll_frame()
    assert not session.eased
