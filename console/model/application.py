"""The user's application as data: what its probes measure each second, and all that is known of it."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct

APPLICATION = "application probes"  # the source of its observations; no component has a blank in its name
REPORT_KIND = "report"
DEFAULT_WITHIN_S = 10.0
PROBES_PER_S = 4  # while none is open
SIMULATED_SCHEME = "sim:"  # of a URL that stands for an application of the simulator


class SimulatedKind(StrEnum):
    """The applications of the simulator."""

    HEALTHY = "healthy"  # it gives each call a timeout, and then asks another server
    STUCK = "stuck"  # it waits for PD's leader without a timeout


class ApplicationPhase(StrEnum):
    """The phases of one process of an application."""

    STARTING = "starting"  # no probe has passed yet
    RUNNING = "running"
    ENDED = "ended"  # its process has ended, and the console did not ask for that


class Period(NamedTuple):
    """A stretch of time on the session's clock."""

    began: float
    ended: float

    @property
    def seconds(self) -> float:
        """Its length."""
        return self.ended - self.began


class ApplicationReport(Struct, frozen=True, omit_defaults=True):
    """About one second of probes. A moment is given as its age: the seconds from it until the report."""

    phase: ApplicationPhase
    seconds: float
    within_s: float  # how long after the cluster the application may serve again
    passed: tuple[float, ...] = ()  # when each probe that has passed was answered
    failed: tuple[float, ...] = ()  # when each probe that has failed was sent
    waited_s: float = 0.0  # the age of the oldest probe that is still open
    spent_us: int = 0  # the sum of the latencies of those that have passed
    error: str = ""  # why the last of them has failed
    panics: tuple[str, ...] = ()  # the new lines of its output that tell of a panic
    end: str = ""  # how its process has ended, as in `exit code 1`


class Panic(Struct, frozen=True):
    """A line of the application's output that tells of a panic."""

    t: float
    text: str


class ApplicationState(Struct, frozen=True):
    """All that is known of the application, across its processes."""

    phase: ApplicationPhase
    within_s: float
    t: float  # of the latest report
    decided_until: float  # every probe that was sent before this time has passed or failed
    last_pass: float | None = None  # None until it was ready for the first time
    stalls: tuple[Period, ...] = ()  # those that have ended, each from one probe that passed to the next
    failures: tuple[float, ...] = ()  # when the latest probes that failed were sent, in order
    error: str = ""  # of the latest probe that has failed
    panics: tuple[Panic, ...] = ()
    end: str = ""  # as in the latest report
