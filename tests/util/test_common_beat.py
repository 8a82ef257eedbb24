"""Test that periodic tasks realign to shared ticks after waking early or late.

Tasks wake together on ticks that are `BEAT_S` (0.25s) apart. Cluster polls take every other tick, at multiples of
`POLL_PERIOD_S` (0.5s), so other tasks are offset by one tick. `seconds` is the period that a task asks for.
"""

import time
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.util.own_process import BEAT_S, POLL_PERIOD_S, calculate_beat_delay


@given(st.floats(0, 1e7), st.sampled_from([0.01, 0.03, 0.25, 0.5, 2.0]))
def test_tasks_wake_on_tick_after_minimum_sleep(now: float, seconds: float) -> None:
    """The sleep lasts 0.5 to 1.5 periods, so a task that wakes slightly early does not run twice."""
    with patch.object(time, "monotonic", return_value=now):
        delay_s = calculate_beat_delay(seconds)
    period_s = max(BEAT_S, seconds)  # A shorter period is rounded up to one tick.
    assert 0 < delay_s <= 1.5 * period_s + 1e-6
    assert delay_s >= min(seconds, period_s / 2) - 1e-6 or seconds < BEAT_S
    # The task wakes one tick after a multiple of its period, within floating-point error on either side.
    offset_s = (now + delay_s - BEAT_S) % period_s
    assert min(offset_s, period_s - offset_s) < 1e-5


@pytest.mark.parametrize("seconds", [0.5, 2.0])
@given(now=st.floats(0, 1e7))
def test_infrequent_tasks_avoid_polling_tick(seconds: float, now: float) -> None:
    with patch.object(time, "monotonic", return_value=now):
        offset_s = (now + calculate_beat_delay(seconds)) % POLL_PERIOD_S
    assert min(offset_s, POLL_PERIOD_S - offset_s) == pytest.approx(BEAT_S, abs=1e-5)
