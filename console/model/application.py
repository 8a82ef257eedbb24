"""Data types for the user's app: probe results, verify command results and accumulated state."""

from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct

from .labeled_enum import LabeledEnum

APPLICATION = "application probes"  # source name; the space keeps it distinct from component names
REPORT_KIND = "report"
VERIFY_KIND = "verify"
SQL_ROUND_KIND = "sql"
DEFAULT_WITHIN_S = 10.0
DEFAULT_STARTUP_TIMEOUT_S = 60.0
DEFAULT_VERIFY_TIMEOUT_S = 60.0
MAX_QUOTED_ERROR_LENGTH = 700  # client libraries dump whole structs, with the cause in the middle; logs have the rest
PROBES_PER_S = 4  # probe rate when no probe is in flight
SIMULATED_SCHEME = "sim:"  # URL scheme of simulated apps


class SimulatedKind(StrEnum):
    HEALTHY = "healthy"  # times out each call and retries on another server
    STUCK = "stuck"  # waits for the PD leader without a timeout
    SQL_HEALTHY = "sql-healthy"  # times out each statement and retries on a new connection
    SQL_NO_TIMEOUT = "sql-no-timeout"  # reconnects after an error, but has no read timeout
    SQL_NO_RECONNECT = "sql-no-reconnect"  # returns broken connections to its pool

    @property
    def uses_sql(self) -> bool:
        return self.startswith("sql-")


class ApplicationPhase(StrEnum):
    STARTING = "starting"  # no probe has passed yet
    RUNNING = "running"
    ENDED = "ended"  # the process exited unexpectedly


class ProbeOutcome(StrEnum):
    """Whether a probe's write was applied, as far as its response shows. The verify command receives these values."""

    ACKNOWLEDGED = "acknowledged"  # must have been applied exactly once
    FAILED = "failed"  # never reached the app, or was rejected, so it must not have been applied
    UNKNOWN = "unknown"  # may have been applied once


class ProbeErrorKind(StrEnum):
    """The probe failure categories that affect verdicts and advice."""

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
    was_app_down: bool = False  # the app was down, which alone can make the command fail
    has_timed_out: bool = False
    t: float = 0.0  # finish time, taken from the observation

    @property
    def shows_damage(self) -> bool:
        """Whether the verification found new data damage: it failed, and not because of app downtime or a timeout."""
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
    """A time range on the session clock."""

    began: float
    ended: float

    @property
    def seconds(self) -> float:
        return self.ended - self.began


class ApplicationReport(Struct, frozen=True, omit_defaults=True):
    """The app probe results for about one second. Times are given in seconds before the report."""

    phase: ApplicationPhase
    seconds: float
    within_s: float  # the app must recover within this time after the cluster does
    passed: tuple[float, ...] = ()  # when each successful probe finished
    failed: tuple[float, ...] = ()  # when each failed probe was sent
    waited_s: float = 0.0  # age of the oldest probe in flight
    spent_us: int = 0  # total latency of successful probes
    error: str = ""  # error of the last failed probe
    panics: tuple[str, ...] = ()  # new panic lines in the app's output
    end: str = ""  # how the process exited, such as `exit code 1`
    error_kind: ProbeErrorKind = ProbeErrorKind.OTHER
    paused: bool = False  # no probe was sent, because the verify command needs an idle app
    hung_s: float = 0.0  # age of the oldest hung request, even if its probe has timed out; only during TiDB faults
    timed_out: tuple[float, ...] = ()  # those of `failed` that got no response in time
    ended_hangs: tuple[tuple[float, float], ...] = ()  # when each hung request that got a response was sent and ended


class SqlRound(Struct, frozen=True, omit_defaults=True):
    """One round of the SQL probe (`tidb/sql_probe.py`). The fold sets `t` and `lock_waits`."""

    seconds: float = 0.0  # how long it took
    error: str = ""  # why SQL was unavailable; empty if it was available
    failed_servers: tuple[str, ...] = ()  # servers that rejected logins; not an outage in itself
    t: float = 0.0  # when it finished
    lock_waits: float = 0.0  # waits for another transaction's lock per second, on all TiDB servers


class Panic(Struct, frozen=True):
    """A panic message from the app's output."""

    t: float
    text: str


class ApplicationState(Struct, frozen=True):
    """The accumulated state of the app, preserved across restarts."""

    phase: ApplicationPhase
    within_s: float
    t: float  # time of the latest report
    decided_until: float  # every probe that was sent before this time has passed or failed
    last_pass: float | None = None  # None until the app first becomes ready
    stalls: tuple[Period, ...] = ()  # completed stalls, each between two successful probes
    failures: tuple[float, ...] = ()  # send times of recent failed probes, in order
    error: str = ""  # error of the latest failed probe
    panics: tuple[Panic, ...] = ()
    end: str = ""  # copied from the latest report
    error_kind: ProbeErrorKind = ProbeErrorKind.OTHER
    passes: tuple[float, ...] = ()  # finish times of recent successful probes, in order
    verifications: tuple[Verification, ...] = ()  # recent verifications
    has_verified: bool = False  # the verify command has passed at least once
    is_paused: bool = False  # copied from the latest report
    hangs: tuple[Period, ...] = ()  # recent hung requests
    sql_rounds: tuple[SqlRound, ...] = ()  # recent rounds; empty unless the app uses SQL
    error_count: int = 0  # all probes that returned an error since the app first became ready
    timeout_count: int = 0  # those that got no response in time

    @property
    def has_hung_request(self) -> bool:
        """Whether a request is hung now."""
        return bool(self.hangs) and self.hangs[-1].ended == self.t
