"""Tells a SQL app's pauses between its own jobs from silence in which it was due."""

from msgspec import Struct

from console.model.clients.workload import TrafficSample
from console.monitor.impact.thresholds import BASELINE_S, MAX_HIDDEN_PAUSE_S, PAUSE_MEMORY_RATIO
from console.util.structs import replace


class Rhythm(Struct, frozen=True):
    """The pauses of one app so far. A pause lies between two successes, and has no error and no waiting session."""

    pause_s: float = 0.0  # the longest recent one; 0 if the app has worked without any
    worked_s: float = 0.0  # the measured time with successes since the last pause
    silent_s: float = 0.0  # the measured time since the last success
    has_tried: bool = False  # during `silent_s`
    has_met_fault: bool = False  # during `silent_s`

    @property
    def is_steady(self) -> bool:
        """Whether the app has worked for so long without a pause that it is always due."""
        return not self.pause_s and self.worked_s >= BASELINE_S

    @property
    def max_pause_s(self) -> float:
        """The longest silence that its schedule can explain."""
        return max(2 * self.pause_s, MAX_HIDDEN_PAUSE_S)

    def advance(self, sample: TrafficSample, *, is_in_fault: bool) -> Rhythm:
        if not sample.ops:
            return replace(
                self,
                silent_s=self.silent_s + sample.seconds,
                has_tried=self.has_tried or bool(sample.errors or sample.sessions.waiting),
                has_met_fault=self.has_met_fault or is_in_fault,
            )
        is_caused_by_fault = self.has_met_fault and self.is_steady
        if self.silent_s and not self.has_tried and not is_caused_by_fault:
            return Rhythm(max(self.pause_s, self.silent_s), sample.seconds)
        worked_s = self.worked_s + sample.seconds
        is_forgotten = worked_s > PAUSE_MEMORY_RATIO * self.max_pause_s
        return Rhythm(0.0 if is_forgotten else self.pause_s, worked_s)
