"""The repeated actions of a simulated observer, each at its own period.

They come sooner when the cluster is no longer calm, as in `observe/pace.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import count
from typing import Any

from console.observe.pace import Pace, Tempo
from console.sim.physics.world import World

MIN_PAUSE_S = 0.01  # between an answer and the next question


class RepeatedActions:
    """All repeated actions. `pace`: determines their periods."""

    def __init__(self, world: World, pace: Pace) -> None:
        self._world, self._pace = world, pace
        self._waiting: dict[int, tuple[float, Callable[[], float], Callable[[], None]]] = {}
        self._numbers = count()

    def schedule_next(self, began: float, period_s: Callable[[], float], action: Callable[[], None]) -> None:
        """Run an action that was begun at `began` again, when its period is over."""
        number = next(self._numbers)
        self._waiting[number] = began, period_s, action
        self._plan_action(number)

    def note_answer(self, name: str, answer: Mapping[str, Any]) -> None:
        """Pass an answer to the pace. If that shortens the periods, waiting actions run sooner."""
        before = self._pace.tempo
        self._pace.note_answer(name, answer)
        if before is not Tempo.FULL and self._pace.tempo is Tempo.FULL:
            self._plan_all()

    def set_operator_idle(self, idle: bool) -> None:
        """Set whether the operator of this console is idle."""
        before = self._pace.tempo
        self._pace.set_operator_idle(idle)
        if before is Tempo.IDLE and not idle:
            self._plan_all()

    def _plan_all(self) -> None:
        for number in tuple(self._waiting):
            self._plan_action(number)

    def _plan_action(self, number: int) -> None:
        began, period_s, _ = self._waiting[number]
        self._world.kernel.call_later(
            max(MIN_PAUSE_S, began + period_s() - self._world.now), lambda: self._run_action(number)
        )

    def _run_action(self, number: int) -> None:
        """Run the action once: if it ran sooner, it is no longer waiting."""
        if (resting := self._waiting.pop(number, None)) is not None:
            resting[2]()
