"""Schedules the simulated observer's periodic polls at an adaptive rate."""

from collections.abc import Callable, Mapping
from functools import partial
from itertools import count
from typing import Any

from msgspec import Struct

from console.monitor.observe.pace import Pace
from console.sim.physics.world import World

MIN_PAUSE_S = 0.01  # minimum pause between a response and the next poll


class _ScheduledAction(Struct, frozen=True):
    began: float  # when the previous run started
    get_period_s: Callable[[], float]
    run: Callable[[], None]


class RepeatedActions:
    """Schedules periodic polls, and reschedules them when `pace` shortens their periods."""

    def __init__(self, world: World, pace: Pace) -> None:
        self._world = world
        self._pace = pace
        self._scheduled_actions: dict[int, _ScheduledAction] = {}
        self._action_ids = count()

    def schedule_next(self, began: float, period_s: Callable[[], float], action: Callable[[], None]) -> None:
        """Schedule `action` to run again one period after `began`."""
        action_id = next(self._action_ids)
        self._scheduled_actions[action_id] = _ScheduledAction(began, period_s, action)
        self._plan_action(action_id)

    def note_response(self, name: str, answer: Mapping[str, Any]) -> None:
        """Pass a response to `Pace`, and reschedule the pending polls if that shortens a period."""
        before = self._pace.wake_count
        self._pace.note_response(name, answer)
        if self._pace.wake_count != before:
            self._plan_all()

    def set_operator_idle(self, idle: bool) -> None:
        """Set whether the operator is idle, and reschedule pending polls when idle polling ends."""
        before = self._pace.wake_count
        self._pace.set_operator_idle(idle)
        if self._pace.wake_count != before:
            self._plan_all()

    def _plan_all(self) -> None:
        for action_id in tuple(self._scheduled_actions):
            self._plan_action(action_id)

    def _plan_action(self, action_id: int) -> None:
        scheduled = self._scheduled_actions[action_id]
        delay_s = max(MIN_PAUSE_S, scheduled.began + scheduled.get_period_s() - self._world.kernel.now)
        self._world.kernel.call_later(delay_s, partial(self._run_action, action_id))

    def _run_action(self, action_id: int) -> None:
        """Run the action, unless it was rescheduled and has already run."""
        scheduled = self._scheduled_actions.pop(action_id, None)
        if scheduled is not None:
            scheduled.run()
