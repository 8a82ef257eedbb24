"""The user's application as data: what its probes measure each second, and all that is known of it."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct

from .labeled_enum import LabeledEnum

APPLICATION = "application probes"  # the source of its observations; no component has a blank in its name
REPORT_KIND = "report"
VERIFY_KIND = "verify"
SQL_ROUND_KIND = "sql"
DEFAULT_WITHIN_S = 10.0
DEFAULT_STARTUP_TIMEOUT_S = 60.0
DEFAULT_VERIFY_TIMEOUT_S = 60.0
MAX_QUOTED_ERROR_LENGTH = 700  # client libraries dump whole structs, with the cause in the middle; logs have the rest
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


class ProbeOutcome(StrEnum):
    """What a probe's result proves about its write. The verify command receives these values."""

    ACKNOWLEDGED = "acknowledged"  # must have been applied exactly once
    FAILED = "failed"  # never reached the app, or was rejected, so it must not have been applied
    UNKNOWN = "unknown"  # may have been applied once


class ProbeErrorKind(StrEnum):
    """How a probe failed, as far as verdicts and advice depend on it."""

    OTHER = "other"
    TIMEOUT = "timeout"
    UNREACHABLE = "unreachable"  # no connection to the app
    RATE_LIMITED = "rate limited"
    UNAUTHORIZED = "unauthorized"


class ProbeResult(Struct, frozen=True):
    """The result of one probe. The default is a success."""

    outcome: ProbeOutcome = ProbeOutcome.ACKNOWLEDGED
    error: str = ""
    error_kind: ProbeErrorKind = ProbeErrorKind.OTHER


class DataStatus(LabeledEnum):
    """The result of the verify command."""

    PASSED = "passed"
    FAILED = "failed"
    STILL_FAILING = "still failing"  # an earlier verification already showed damage, so new damage cannot be seen
    INCONCLUSIVE = "inconclusive"  # it could not start, or failed for a reason other than the data
    NOT_CHECKED = "not checked"


class Verification(Struct, frozen=True):
    """One verification of the app's data, including its retries."""

    status: DataStatus
    reason: str = ""  # why the last failed attempt failed, such as `exit code 1`
    output: tuple[str, ...] = ()  # the last lines of that attempt, or of the only one
    attempts: int = 0
    was_app_down: bool = False  # a command that calls the app may have failed for that reason alone
    has_timed_out: bool = False
    t: float = 0.0  # when it finished; the fold takes it from the observation

    @property
    def shows_damage(self) -> bool:
        """Whether it newly failed, and neither an unavailable app nor its time limit can explain that."""
        return self.status is DataStatus.FAILED and not (self.was_app_down or self.has_timed_out)

    def summarize(self) -> str:
        """Return a short status line. A pass that needed retries says so, because it may be an intermittent bug."""
        if self.status is DataStatus.PASSED and self.attempts > 1:
            return f"verify passed on attempt {self.attempts}, after {self.describe()}"
        return f"verify {self.status.label}" + (f": {self.describe()}" if self.reason else "")

    def describe(self) -> str:
        """Return the reason with the last line of output."""
        caveat = " (the app was down, which may be the cause)" if self.was_app_down else ""
        return ": ".join((self.reason + caveat, *self.output[-1:]))


NOT_VERIFIED = Verification(DataStatus.NOT_CHECKED)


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
    error_kind: ProbeErrorKind = ProbeErrorKind.OTHER
    paused: bool = False  # no probe was sent, because the verify command needs an idle app
    hung_s: float = 0.0  # the age of the oldest request that timed out and is still unanswered, if those are watched


class SqlRound(Struct, frozen=True, omit_defaults=True):
    """One round of the console's SQL probe (`application/sql_probe.py`). The fold adds the last two fields."""

    seconds: float = 0.0  # how long it took
    error: str = ""  # why SQL was unavailable; empty if it was available
    failed_servers: tuple[str, ...] = ()  # they accepted no login, which alone is no outage
    t: float = 0.0  # when it finished
    has_lock_waits: bool = False  # a TiDB server was waiting for another transaction's lock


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
    error_kind: ProbeErrorKind = ProbeErrorKind.OTHER
    passes: tuple[float, ...] = ()  # when the latest successful probes were answered, in order
    verifications: tuple[Verification, ...] = ()  # the latest ones
    has_verified: bool = False  # the verify command has passed at least once
    is_paused: bool = False  # as in the latest report
    hangs: tuple[Period, ...] = ()  # the latest requests that outlived their probe, each until it was last unanswered
    sql_rounds: tuple[SqlRound, ...] = ()  # the latest ones; none unless it is a SQL app
