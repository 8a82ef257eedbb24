"""The events that a session reports to its sinks: typed, frozen, in the order in which they happen.

The timeline, the flight record and the tickets are made by sinks. `t`: session clock, seconds.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Protocol

from msgspec import Struct

from .diagnosis import DiagnosisRun
from .experiment import Run
from .fault import Injection, Refusal, Revert
from .incident import Incident

REPOSITORY_SOURCE = "github"  # the source of these events on the timeline and in alert routes


class RepositoryEvent(Struct, frozen=True):
    """An event of the watched repository."""

    at_wall: float  # Unix seconds
    repository: str
    kind: str  # pull_request, push, release or workflow_run
    text: str  # one untrusted line
    who: str
    url: str = ""

    @property
    def failed(self) -> bool:
        """Whether the event is a failure."""
        return self.kind == "workflow_run"

    @property
    def summary(self) -> str:
        """The event as one line of text."""
        return f"{self.repository}: {self.text}" + (f" ({self.who})" if self.who else "")


class IncidentChange(StrEnum):
    """The kind of change of an incident."""

    OPENED = "opened"
    UPDATED = "updated"
    OVER = "over"
    REOPENED = "reopened"


class IncidentChanged(Struct, frozen=True):
    """An incident was opened, was seen by another vantage point, ended, or was reopened."""

    t: float
    change: IncidentChange
    incident: Incident


class DiagnosisDone(Struct, frozen=True):
    """A diagnosis ended: it is complete, failed or cancelled."""

    t: float
    run: DiagnosisRun


class Injected(Struct, frozen=True):
    """A fault was injected."""

    t: float
    began: float  # just before the engine call
    injection: Injection
    shown: Injection  # the injection as an operator may see it (the kind of a hidden fault is secret)
    elsewhere: bool = False  # by another console, a command or Chaos Toolkit


class Refused(Struct, frozen=True):
    """A request was refused by the guard or by an earlier check."""

    t: float
    kind: str
    selector: str
    refusal: Refusal
    tried: float | None = None  # when its fault was tried, if it was, and was then taken back as failed
    attempts: Sequence[Injection] = ()  # those of its injections that had begun by then


class RevertBegun(Struct, frozen=True):
    """A revert of these injections began."""

    t: float
    injections: Sequence[Injection]
    reason: str  # what ends them
    source: str = ""  # the author of its line in the timeline, empty if the timeline says it already


class FaultRemoved(Struct, frozen=True):
    """A fault was removed from the system; whether the system has recovered is not verified yet."""

    t: float
    injection: Injection
    revealed: bool = False
    verified: float | None = None  # set if another process has verified the revert already


class Reverted(Struct, frozen=True):
    """A revert ended, with its result."""

    t: float
    result: Revert


class RunEnded(Struct, frozen=True):
    """An experiment ended and its report is written."""

    t: float
    run: Run


class Noted(Struct, frozen=True):
    """A line for the timeline."""

    t: float
    source: str  # its author
    text: str
    tone: str = "info"  # as in `TimelineEvent` of view.py


SessionEvent = (
    IncidentChanged | DiagnosisDone | Injected | Refused | RevertBegun | FaultRemoved | Reverted | RunEnded | Noted
)


class Sink(Protocol):
    """A receiver of a session's events. It never blocks or waits; a slow one has a bounded queue of its own."""

    def take(self, event: SessionEvent) -> None:
        """Handle one event. An exception is logged and affects no other sink."""
