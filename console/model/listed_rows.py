"""Rows that the screens list: search results, audit log, key figures, services, trials of failure modes."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

DEMO_TITLE_PREFIX = "Demo: "


@dataclass(frozen=True, slots=True)
class ReportEntry:
    """One run on disk. `began_wall`: Unix seconds; the other times are seconds."""

    id: str
    experiment: str
    status: str
    rollback: str
    why: str
    mode: str
    began_wall: float
    took_s: float
    detection_s: float | None = None
    recovery_s: float | None = None

    @property
    def is_demo(self) -> bool:
        """Whether the run is a demo, which tests nothing."""
        return self.experiment.startswith(DEMO_TITLE_PREFIX)


@dataclass(frozen=True, slots=True)
class ComparisonRow:
    """One row of a comparison. `better`: whether the second run is the better one; None if that cannot be said."""

    name: str
    first: str
    second: str
    difference: str = ""
    better: bool | None = None


@dataclass(frozen=True, slots=True)
class Comparison:
    """A comparison of two runs. `series`: throughput of each in operations/s, a value per sample (None: unmeasured)."""

    first: ReportEntry
    second: ReportEntry
    rows: tuple[ComparisonRow, ...]
    series: tuple[tuple[float | None, ...], tuple[float | None, ...]] = ((), ())


class FoundIn(StrEnum):
    """The kind of text in which a result was found."""

    TICKET = "ticket"
    HISTORY = "history"  # of a ticket: its notes, diagnoses and acts
    REPORT = "report"
    AUDIT = "audit"
    REPOSITORY = "repository"  # an event in a code repository
    QUESTION = "question"  # to the advisor, with its answer
    LOG = "log"  # a line of a component's own log
    FAULT = "fault"
    SCENARIO = "scenario"


@dataclass(frozen=True, slots=True)
class SearchResult:
    """One result. `name`: identifies it for opening: a ticket, a run, a row of the audit log, a kind or a scenario;
    `snippet`: the words with their context; `at_wall`: Unix seconds, None for texts without a time."""

    where: FoundIn
    name: str
    title: str
    snippet: str
    at_wall: float | None = None


@dataclass(frozen=True, slots=True)
class AuditEntry:
    """`seq`: row number; `at_wall`: Unix seconds; `text`: the row's data on one line, without the logged-in user."""

    seq: int
    at_wall: float
    actor: str
    action: str
    text: str


class KpiResult(StrEnum):
    """Whether the target was met."""

    PASS = "PASS"  # noqa: S105 - no password
    FAIL = "FAIL"
    NO_DATA = "NO DATA"
    COUNT = "COUNT"  # of what has no target


@dataclass(frozen=True, slots=True)
class Kpi:
    """One figure. `value` None: nothing was measured; `n`: the number of cases, or of hours; `course`: the figure for
    equal parts of the period, oldest first, if requested."""

    name: str
    value: float | None
    unit: str
    target: str
    result: KpiResult
    n: str
    course: tuple[float | None, ...] = ()

    @property
    def value_text(self) -> str:
        """The value with its unit, in minutes if it is less than an hour; empty if nothing was measured."""
        if self.value is None:
            return ""
        if self.unit == "h" and self.value < 1:
            return f"{self.value * 60:.1f} min"
        return f"{self.value:{',.0f' if self.value >= 1000 else '.4g'}} {self.unit}".rstrip()


class ServiceState(StrEnum):
    """The state of one service."""

    UP = "up"
    DOWN = "down"
    ABSENT = "not configured"


@dataclass(frozen=True, slots=True)
class ServiceStatus:
    """`since_wall`: when the present state began (Unix seconds); `for_s`: its duration at the time of the check, as far
    as it was observed; None if the service is not configured. `detail`: its address, or the error."""

    name: str
    standing: ServiceState
    since_wall: float | None = None
    for_s: float | None = None
    detail: str = ""


class TrialOutcome(StrEnum):
    """The result for one failure mode."""

    DEFENDED = "defended"  # detected, correctly named, and without a false alarm
    FAILED = "failed"
    NOT_CHECKABLE = "not checkable"
    UNTESTED = "untested"


@dataclass(frozen=True, slots=True)
class TrialEntry:
    """One failure mode. `evidence`: of the newest trial; `at_wall`: its time in Unix seconds, None without a trial;
    `history`: earlier results, oldest first; `action`: the response to a real case; `running`: a trial is running."""

    number: int
    id: str
    name: str
    critical: bool
    result: TrialOutcome = TrialOutcome.UNTESTED
    evidence: str = ""
    at_wall: float | None = None
    history: tuple[TrialOutcome, ...] = ()
    signature: tuple[str, ...] = ()
    action: str = ""
    running: bool = False
