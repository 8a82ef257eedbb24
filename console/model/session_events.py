"""The events that a session reports to its sinks: typed, frozen, in the order in which they happen.

The timeline, the flight record and the tickets are made by sinks. `t`: session clock, seconds.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Protocol

from .diagnosis import DiagnosisRun
from .experiment import Run
from .fault import Injection, Refusal, Revert
from .incident import Incident

REPOSITORY_SOURCE = "github"  # the source of these events on the timeline and in alert routes


@dataclass(frozen=True, slots=True)
class RepositoryEvent:
    """`at_wall`: Unix seconds; `kind`: pull_request, push, release or workflow_run; `text`: one untrusted line."""

    at_wall: float
    repository: str
    kind: str
    text: str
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


@dataclass(frozen=True, slots=True)
class IncidentChanged:
    """An incident was opened, was seen by another vantage point, ended, or was reopened."""

    t: float
    change: IncidentChange
    incident: Incident


@dataclass(frozen=True, slots=True)
class DiagnosisDone:
    """A diagnosis ended: it is complete, failed or cancelled."""

    t: float
    run: DiagnosisRun


@dataclass(frozen=True, slots=True)
class Injected:
    """A fault was injected. `began`: just before the engine call; `shown`: the injection as an operator may see it (the
    kind of a hidden fault is secret); `elsewhere`: by another console, a command or Chaos Toolkit."""

    t: float
    began: float
    injection: Injection
    shown: Injection
    elsewhere: bool = False


@dataclass(frozen=True, slots=True)
class Refused:
    """A request was refused by the guard or by an earlier check. `tried`: when its fault was tried, if it was, and
    was then taken back as failed."""

    t: float
    kind: str
    selector: str
    refusal: Refusal
    tried: float | None = None


@dataclass(frozen=True, slots=True)
class RevertBegun:
    """A revert of these injections began. `reason`: what ends them; `source`: the author of its line in the timeline,
    empty if the timeline says it already."""

    t: float
    injections: Sequence[Injection]
    reason: str
    source: str = ""


@dataclass(frozen=True, slots=True)
class FaultRemoved:
    """A fault was removed from the system; whether the system has recovered is not verified yet."""

    t: float
    injection: Injection
    revealed: bool = False


@dataclass(frozen=True, slots=True)
class Reverted:
    """A revert ended, with its result."""

    t: float
    result: Revert


@dataclass(frozen=True, slots=True)
class RunEnded:
    """An experiment ended and its report is written."""

    t: float
    run: Run


@dataclass(frozen=True, slots=True)
class Noted:
    """A line for the timeline. `source`: its author; `tone`: as in `TimelineEvent` of view.py."""

    t: float
    source: str
    text: str
    tone: str = "info"


SessionEvent = (
    IncidentChanged | DiagnosisDone | Injected | Refused | RevertBegun | FaultRemoved | Reverted | RunEnded | Noted
)


class Sink(Protocol):
    """A receiver of a session's events. It never blocks or waits; a slow one has a bounded queue of its own."""

    def take(self, event: SessionEvent) -> None:
        """Handle one event. An exception is logged and affects no other sink."""
