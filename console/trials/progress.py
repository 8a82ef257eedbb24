"""The progress events of a trial. The caller decides how to display them."""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum

from msgspec import Struct

from console.experiments.runs.harness import POLL_S, RunHarness

MAX_SILENCE_S = 15.0


class Phase(StrEnum):
    """The phases of a trial, in order. A trial with several faults repeats those from INJECT to RECOVER."""

    PREPARE = "prepare"
    INJECT = "inject"
    HOLD = "hold"
    REVERT = "revert"
    RECOVER = "recover"
    CHECK = "check"


class ProgressEvent(Struct, frozen=True):
    """A phase change, or a step within a phase."""

    trial: str  # Empty before the first trial.
    phase: Phase
    step: str = ""  # A short label, such as `injected`. Empty for a phase change.
    detail: str = ""


ProgressListener = Callable[[ProgressEvent], None]


class Progress:
    """Tracks the current trial and phase, and sends events to a listener."""

    def __init__(self, harness: RunHarness, listener: ProgressListener) -> None:
        self._clock = harness.clock
        self._listener = listener
        self._trial = ""
        self._phase = Phase.PREPARE
        self._reported_at = self._clock.now()

    def enter_phase(self, trial: str, phase: Phase) -> None:
        if (trial, phase) != (self._trial, self._phase):
            self._trial = trial
            self._phase = phase
            self._listener(ProgressEvent(trial, phase))

    def report(self, step: str, detail: str) -> None:
        self._reported_at = self._clock.now()
        self._listener(ProgressEvent(self._trial, self._phase, step, detail))

    async def report_periodically(self, describe_state: Callable[[], str]) -> None:
        """Report the state after every `MAX_SILENCE_S` without another step, until canceled."""
        while True:
            await self._clock.sleep(POLL_S)
            if self._clock.now() - self._reported_at >= MAX_SILENCE_S:
                self.report("waiting", describe_state())
