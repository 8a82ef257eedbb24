"""Test that repeated polls fall on common beats, so that their tasks wake together."""

from __future__ import annotations

import pytest

from console.observe.clock import Clock


class ManualClock(Clock):
    """A clock that moves only when somebody sleeps."""

    def __init__(self, now: float) -> None:
        super().__init__()
        self.t = now

    def now(self) -> float:
        return self.t

    async def sleep(self, seconds: float) -> None:
        assert seconds > 0
        self.t += seconds


@pytest.mark.parametrize(
    ("began", "now", "period", "offset", "due"),
    [
        (1.0, 1.02, 0.25, 0.0, 1.25),
        (1.01, 1.02, 0.25, 0.0, 1.25),  # a task that is a little late returns to the beat
        (1.0, 1.02, 0.5, 0.25, 1.75),  # a task with an offset, a quarter after the others
        (1.0, 1.6, 0.25, 0.0, 1.75),  # a missed turn is left out
        (0.3, 0.31, 2.0, 0.5, 2.5),
    ],
)
async def test_a_turn_is_on_the_beat(began: float, now: float, period: float, offset: float, due: float) -> None:
    clock = ManualClock(now)
    assert await clock.sleep_until_due(began, period, offset) == pytest.approx(due)
    assert clock.t == pytest.approx(due)
