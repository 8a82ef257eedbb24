"""The buffer between the sources and the receiver of their observations.

It passes them on in groups, because processing them together costs a third of the time. Urgent ones are passed on at
once. Each observation carries its own time, so a wait in the buffer changes no measurement.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from console.model.observation import Observation, UrgencyFilter
from console.util.own_process import REST_BEAT_S, calculate_beat_delay

from .supervised_source import Emit

BUFFER_S = 0.03  # real seconds; the responses to all requests of one beat arrive within this time
BEFORE_BEAT_S = 0.003  # at rest, the screen finds the observations processed when it wakes up
MAX_GROUP = 16  # observations in one turn of the event loop, so that a key is read between two groups
MAX_WAITING = 2000  # beyond this, a source processes the backlog itself, which slows it down
KEY_PRIORITY_S = 0.04  # a key and its frame have the event loop for this time
MAX_KEY_DELAY_S = 0.2  # of an observation, however many keys follow each other


class ObservationBuffer:
    """A buffer that keeps the order of observations.

    Args:
        is_resting: Returns whether observations may wait for the beat of a console at rest.
    """

    def __init__(self, emit: Emit, is_resting: Callable[[], bool] = lambda: False) -> None:
        self._emit = emit
        self._is_resting = is_resting
        self._urgency = UrgencyFilter()
        self._waiting: deque[Observation] = deque()
        self._timer: asyncio.Handle | None = None
        self._waits_for_rest_beat = False
        self._deferred_since = self._deferred_until = 0.0  # on the event loop's clock

    def add(self, obs: Observation) -> None:
        """Add an observation."""
        self._waiting.append(obs)
        if len(self._waiting) > MAX_WAITING:
            self._emit(self._waiting.popleft())
        if self._urgency.is_urgent(obs):
            self._emit_group()
        elif self._timer is None or (self._waits_for_rest_beat and not self._is_resting()):
            self._cancel_timer()
            self._waits_for_rest_beat = self._is_resting()
            delay_s = calculate_beat_delay(REST_BEAT_S) - BEFORE_BEAT_S if self._waits_for_rest_beat else BUFFER_S
            self._timer = asyncio.get_running_loop().call_later(delay_s, self._emit_group)

    def defer_for_key(self) -> None:
        """Pass nothing on for a moment, because the operator has pressed a key."""
        now = asyncio.get_running_loop().time()
        if now > self._deferred_until + KEY_PRIORITY_S:  # the observations have had their turn since the last key
            self._deferred_since = now
        self._deferred_until = min(now + KEY_PRIORITY_S, self._deferred_since + MAX_KEY_DELAY_S)

    def flush(self) -> None:
        """Pass on all waiting observations now."""
        self._cancel_timer()
        while self._waiting:
            self._emit(self._waiting.popleft())

    def _emit_group(self) -> None:
        self._cancel_timer()
        loop = asyncio.get_running_loop()
        if loop.time() < self._deferred_until:
            self._timer = loop.call_at(self._deferred_until, self._emit_group)
            return
        for _ in range(MAX_GROUP):
            if self._waiting:
                self._emit(self._waiting.popleft())
        if self._waiting:
            self._cancel_timer()
            self._timer = loop.call_soon(self._emit_group)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        self._waits_for_rest_beat = False
