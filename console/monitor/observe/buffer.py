"""Buffers observations between the sources and their consumer.

Observations are delivered in batches, which cuts processing time to a third. Urgent ones are delivered immediately.
Each observation has its own timestamp, so buffering does not affect measurements.
"""

import asyncio
from collections import deque
from collections.abc import Callable

from console.model.observation import Observation, UrgencyFilter
from console.util.own_process import REST_BEAT_S, calculate_beat_delay

from .supervised_source import Emit

BUFFER_S = 0.03  # wall-clock seconds; covers all responses of one polling cycle
BEFORE_BEAT_S = 0.003  # when idle, deliver just before the UI wakes up
MAX_GROUP = 16  # per event loop iteration, so that input is handled between batches
MAX_WAITING = 2000  # above this, sources process the backlog themselves (backpressure)
KEY_PRIORITY_S = 0.04  # time reserved for handling a key press and rendering its frame
MAX_KEY_DELAY_S = 0.2  # maximum delay that consecutive key presses can add


class ObservationBuffer:
    """Batches observations while preserving their order.

    Args:
        is_resting: Returns whether the console is idle, in which case delivery waits for the next idle refresh.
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
        """Queue an observation. An urgent one triggers immediate delivery."""
        self._waiting.append(obs)
        if len(self._waiting) > MAX_WAITING:
            self._emit(self._waiting.popleft())
        if self._urgency.is_urgent(obs):
            self._emit_group()
            return

        has_left_idle = self._timer is not None and self._waits_for_rest_beat and not self._is_resting()
        if self._timer is None or has_left_idle:
            self._cancel_timer()
            self._waits_for_rest_beat = self._is_resting()
            delay_s = calculate_beat_delay(REST_BEAT_S) - BEFORE_BEAT_S if self._waits_for_rest_beat else BUFFER_S
            self._timer = asyncio.get_running_loop().call_later(delay_s, self._emit_group)

    def defer_for_key(self) -> None:
        """Briefly pause delivery so that a key press is handled first."""
        now = asyncio.get_running_loop().time()
        if now > self._deferred_until + KEY_PRIORITY_S:  # delivery has resumed since the last key press
            self._deferred_since = now
        self._deferred_until = min(now + KEY_PRIORITY_S, self._deferred_since + MAX_KEY_DELAY_S)

    def flush(self) -> None:
        """Deliver all queued observations immediately."""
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
