"""Test that polls align to shared ticks, and the conversion to Unix time."""

from random import Random

import pytest

from console.monitor.observe.clock import Clock


class ManualClock(Clock):
    """A clock that advances only during sleeps."""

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
        (1.01, 1.02, 0.25, 0.0, 1.25),  # a task that is a little late realigns with the tick
        (1.0, 1.02, 0.5, 0.25, 1.75),  # halfway between two ticks, the last poll rounds to the one at 1.25
        (1.0, 1.6, 0.25, 0.0, 1.75),  # a missed tick is skipped
        (0.3, 0.31, 2.0, 0.5, 2.5),  # the last poll counts for the tick at 0.5
    ],
)
async def test_poll_is_aligned_to_shared_tick(
    began: float, now: float, period: float, offset: float, due: float
) -> None:
    """Ticks are at `offset` plus multiples of `period`. A poll is due one period after the tick nearest `began`."""
    clock = ManualClock(now)
    assert await clock.sleep_until_due(began, period, offset) == pytest.approx(due)
    assert clock.t == pytest.approx(due)


class SlowClock(ManualClock):
    """A clock on a busy host, where each reading is delayed."""

    def __init__(self, seed: int) -> None:
        super().__init__(0.0)
        self.random = Random(seed)
        self.system_clock_jump_s = 0.0

    def now(self) -> float:
        self.t += self.random.uniform(0, 0.5)
        return self.t

    def wall(self) -> float:
        return self.started_wall + self.now() + self.system_clock_jump_s


@pytest.mark.parametrize("seed", range(5))
def test_unix_times_keep_their_order_on_a_busy_host(seed: int) -> None:
    """Events 1ms apart stay 1ms apart, although each clock reading is up to 0.5s late."""
    clock = SlowClock(seed)
    times = [clock.to_session_time(clock.started_wall + number / 1000) for number in range(100)]
    assert times == pytest.approx([number / 1000 for number in range(100)], abs=1e-5)


def test_the_conversion_follows_a_change_of_the_system_clock() -> None:
    clock = SlowClock(seed=1)
    clock.system_clock_jump_s = 3600.0
    assert clock.to_session_time(clock.started_wall + 3610) == pytest.approx(10, abs=1)  # allows for the late readings
