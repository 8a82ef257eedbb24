"""Test simulated time and lazily updated counters.

`advance` takes an absolute time, and runs all events that are due by then.
"""

from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.sim.physics.kernel.event_queue import Meter, SimOperation, SimTimeline
from console.sim.physics.kernel.kernel import ClusterSpec, SimKernel


@given(st.lists(st.floats(0, 100), max_size=40))
def test_events_run_in_time_order(moments: list[float]) -> None:
    """Events with the same time run in scheduling order."""
    timeline = SimTimeline()
    calls: list[tuple[float, int]] = []
    for i, moment in enumerate(moments):
        timeline.call_at(moment, partial(calls.append, (moment, i)))
    timeline.advance(100)
    assert calls == sorted(calls)
    assert len(calls) == len(moments)


@pytest.mark.thorough
@given(st.lists(st.floats(0.01, 30), min_size=1, max_size=20))
def test_step_size_does_not_change_the_events(steps: list[float]) -> None:
    """Advancing in many small steps or one large step runs the same events."""

    def run_in_steps(stop_times: list[float]) -> list[float]:
        timeline = SimTimeline()
        calls = []

        def repeat() -> None:
            calls.append(round(timeline.now, 6))
            timeline.call_later(0.7, repeat)

        timeline.call_later(0.3, repeat)
        for stop_time in stop_times:
            timeline.advance(stop_time)
        return calls

    total = sum(steps)
    pieces = [sum(steps[: i + 1]) for i in range(len(steps))]
    assert run_in_steps([total]) == run_in_steps([*pieces, total])


def test_a_cancelled_event_never_happens() -> None:
    """Advancing to a past time also has no effect."""
    timeline = SimTimeline()
    calls = []
    timer = timeline.call_later(1, lambda: calls.append(1))
    timer.cancel()
    timeline.advance(5)
    timeline.advance(2)

    assert calls == []
    assert timeline.now == 5
    assert timeline.get_next_time() is None


def test_operation_finishes_only_once() -> None:
    """A listener added after completion is called immediately."""
    op = SimOperation()
    calls = []
    op.on_done(lambda: calls.append("early"))
    op.finish(3)
    op.finish(4)
    op.on_done(lambda: calls.append("late"))
    assert calls == ["early", "late"]
    assert op.value == 3


@pytest.mark.thorough
@given(st.lists(st.tuples(st.floats(0.1, 10), st.floats(0, 1000)), min_size=1, max_size=20))
def test_meter_integrates_rate_over_time(periods: list[tuple[float, float]]) -> None:
    """The value is the sum of rate times time, and never falls."""
    meter = Meter()
    now = 0.0
    expected = 0.0
    last = 0.0
    for seconds, rate in periods:
        meter.set_rate(now, rate)
        now += seconds
        expected += seconds * rate
        assert meter.get_value(now) >= last
        last = meter.get_value(now)
    assert abs(last - expected) <= 1e-6 * max(1.0, expected)


def test_a_cached_result_lasts_until_the_next_change():
    kernel = SimKernel(ClusterSpec())
    state = {"a": 1}
    calls = []
    read = kernel.cache_between_changes(lambda key: calls.append(key) or state[key])
    assert (read("a"), read("a"), calls) == (1, 1, ["a"])

    def refresh():
        assert read("a") == 3
        state["a"] = 4

    kernel.refreshers.append(refresh)
    with kernel.change():
        with kernel.change():
            state["a"] = 2
        assert read("a") == 2
        state["a"] = 3
    assert read("a") == 4
