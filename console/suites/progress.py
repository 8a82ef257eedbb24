"""The progress events of a trial. The caller decides how to display them."""

from collections.abc import Callable, Iterable

from msgspec import Struct

from console.model.labeled_enum import LabeledEnum
from console.model.results.checklist import ChecklistRow

REPEATING_STEP = "repeating"  # A trial runs again, because it lacked evidence.
WARNING_STEP = "warning"


class Phase(LabeledEnum):
    """The phases of a trial, in order. A trial with several faults repeats those from INJECT to RECOVER."""

    PREPARE = "prepare", "baseline"
    INJECT = "inject", "injecting"
    HOLD = "hold", "measuring"
    REVERT = "revert", "reverting"
    RECOVER = "recover", "recovering"
    CHECK = "check", "checking"


class ProgressEvent(Struct, frozen=True):
    """A phase change, a step within a phase, or an update of the checklist."""

    trial: str  # Empty before the first trial.
    phase: Phase
    step: str = ""  # A short label, such as `injected`. Empty for a phase change.
    detail: str = ""
    rows: tuple[ChecklistRow, ...] = ()  # Planned or finished trials.


ProgressListener = Callable[[ProgressEvent], None]


class Progress:
    """Tracks the current trial and phase, and sends events to a listener."""

    def __init__(self, listener: ProgressListener) -> None:
        self._listener = listener
        self._trial = ""
        self._phase = Phase.PREPARE

    def enter_phase(self, trial: str, phase: Phase) -> None:
        if (trial, phase) != (self._trial, self._phase):
            self._trial = trial
            self._phase = phase
            self._listener(ProgressEvent(trial, phase))

    def report(self, step: str, detail: str) -> None:
        self._listener(ProgressEvent(self._trial, self._phase, step, detail))

    def update_rows(self, rows: Iterable[ChecklistRow]) -> None:
        self._listener(ProgressEvent("", self._phase, rows=tuple(rows)))
