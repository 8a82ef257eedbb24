"""The immutable events that a session delivers to its sinks, in order of occurrence.

Sinks build the timeline, the recording and the tickets. `t` is seconds on the session clock.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Protocol

from msgspec import Struct

from console.model.experiment import Run
from console.model.fault import Injection, Refusal, Revert
from console.model.incidents.diagnosis import DiagnosisRun
from console.model.incidents.incident import Incident

REPOSITORY_SOURCE = "github"  # source name in the timeline and in alert routes


class RepositoryEvent(Struct, frozen=True):
    at_wall: float  # Unix seconds
    repository: str
    kind: str  # pull_request, push, release or workflow_run; empty for a receipt
    text: str  # one untrusted line
    who: str
    url: str = ""

    @property
    def is_receipt(self) -> bool:
        """Whether this only records a delivery, so that a replay is recognized. Receipts are never shown or sent."""
        return not self.kind

    @property
    def failed(self) -> bool:
        return self.kind == "workflow_run"

    @property
    def summary(self) -> str:
        return f"{self.repository}: {self.text}" + (f" ({self.who})" if self.who else "")


class IncidentChange(StrEnum):
    OPENED = "opened"
    UPDATED = "updated"
    OVER = "over"
    REOPENED = "reopened"


class IncidentChanged(Struct, frozen=True):
    """An incident was opened, was detected by another source, ended, or was reopened."""

    t: float
    change: IncidentChange
    incident: Incident


class DiagnosisDone(Struct, frozen=True):
    """A diagnosis completed, failed or was canceled."""

    t: float
    run: DiagnosisRun


class Injected(Struct, frozen=True):
    t: float
    began: float  # just before the engine call
    injection: Injection
    shown: Injection  # as displayed, with the type of a hidden fault masked
    elsewhere: bool = False  # by another console, a command or Chaos Toolkit


class Refused(Struct, frozen=True):
    """An injection request was refused by a safety check, or the injection failed and was rolled back."""

    t: float
    kind: str
    selector: str
    refusal: Refusal
    tried: float | None = None  # when injection was attempted, if it failed and was rolled back
    attempts: Sequence[Injection] = ()  # the injections that had started by then


class RevertBegun(Struct, frozen=True):
    t: float
    injections: Sequence[Injection]
    reason: str  # why they are being reverted
    source: str = ""  # timeline source; empty if the timeline already shows the revert


class FaultRemoved(Struct, frozen=True):
    """A fault was removed, but recovery has not been verified yet."""

    t: float
    injection: Injection
    revealed: bool = False
    verified: float | None = None  # set if another process has verified the revert already


class Reverted(Struct, frozen=True):
    t: float
    result: Revert


class RunEnded(Struct, frozen=True):
    """An experiment ended and its report was written."""

    t: float
    run: Run


class Noted(Struct, frozen=True):
    """A line for the timeline."""

    t: float
    source: str  # who or what wrote the line
    text: str
    tone: str = "info"  # as in `TimelineEvent` of view.py


SessionEvent = (
    IncidentChanged | DiagnosisDone | Injected | Refused | RevertBegun | FaultRemoved | Reverted | RunEnded | Noted
)


class Sink(Protocol):
    """Receives session events. A sink must never block, so slow sinks use a bounded queue."""

    def take(self, event: SessionEvent) -> None:
        """Handle one event. An exception is logged and affects no other sink."""
