"""A buffer that passes observations on in groups, because processing them together costs a third of the time.

Important observations are passed on at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from console.model.observation import Observation, is_urgent
from console.model.own_process import calculate_beat_delay

from .supervised_source import Emit

BUFFER_S = 0.03  # real seconds; the answers to all requests of one beat arrive within this time
URGENT_FAILURES = 8  # of one request in a row; further ones are no news
BEFORE_BEAT_S = 0.003  # time reserved for processing, so that the next requests are not delayed


class ObservationBuffer:
    """The buffer between the sources and the receiver of their observations, which keeps their order. `rests`: returns
    whether observations may wait for the next beat."""

    def __init__(self, emit: Emit, rests: Callable[[], bool] = lambda: False) -> None:
        self._emit, self._rests = emit, rests
        self._waiting: list[Observation] = []
        self._timer: asyncio.TimerHandle | None = None
        self._failures: dict[tuple[str, str], int] = {}  # in a row, by source and kind

    def add(self, obs: Observation) -> None:
        """Add an observation."""
        self._waiting.append(obs)
        if self._count_failures(obs) <= URGENT_FAILURES and is_urgent(obs):
            self.flush()
        elif self._timer is None:
            together_s = calculate_beat_delay(BUFFER_S) - BEFORE_BEAT_S if self._rests() else BUFFER_S
            self._timer = asyncio.get_running_loop().call_later(together_s, self.flush)

    def _count_failures(self, obs: Observation) -> int:
        before = self._failures.pop((obs.src, obs.kind), 0)
        if not isinstance(obs.data, dict) or "error" not in obs.data:
            return 0
        self._failures[obs.src, obs.kind] = before + 1
        return before + 1

    def flush(self) -> None:
        """Pass on all waiting observations."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        waiting, self._waiting = self._waiting, []
        for obs in waiting:
            self._emit(obs)
