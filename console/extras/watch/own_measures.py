"""The measures of a watch itself: the events of its session, and the delay of its event loop."""

from __future__ import annotations

import asyncio
from collections import Counter, deque

from console.model.session_events import (
    DiagnosisDone,
    FaultRemoved,
    IncidentChange,
    IncidentChanged,
    Injected,
    SessionEvent,
)


class Tally:
    """Implements `Sink`. `tokens`: by direction; `cost_usd`: of all answers of models with a known price."""

    def __init__(self) -> None:
        self.injections: Counter[str] = Counter()
        self.incidents = self.reverts = self.diagnoses = 0
        self.tokens: Counter[str] = Counter()
        self.cost_usd = 0.0

    def take(self, event: SessionEvent) -> None:
        """Count one event."""
        match event:
            case IncidentChanged(_, change, _) if change is IncidentChange.OPENED:
                self.incidents += 1
            case Injected(shown=shown):
                self.injections[shown.kind] += 1
            case FaultRemoved():
                self.reverts += 1
            case DiagnosisDone(_, run):
                self.diagnoses += 1
                self.tokens.update({"in": run.tokens_in or 0, "out": run.tokens_out or 0})
                self.cost_usd += run.cost_usd or 0.0
            case _:
                return


MEASURE_PERIOD_S = 0.25
MAX_DELAYS = 240  # delays: those of the last minute


class LoopLag:
    """Measures the longest delay of the last minute."""

    def __init__(self) -> None:
        self._delays_s: deque[float] = deque([0.0], maxlen=MAX_DELAYS)

    @property
    def worst_s(self) -> float:
        """The longest delay in seconds."""
        return max(self._delays_s)

    async def run(self) -> None:
        """Measure until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            due = loop.time() + MEASURE_PERIOD_S
            await asyncio.sleep(MEASURE_PERIOD_S)
            self._delays_s.append(max(0.0, loop.time() - due))
