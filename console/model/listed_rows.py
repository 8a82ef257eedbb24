"""Rows that the screens list: search results, audit log, key figures, services, trials of failure modes."""

from __future__ import annotations

from msgspec import Struct

from console.util.formatting import format_quantity

from .labeled_enum import LabeledEnum

DEMO_TITLE_PREFIX = "Demo: "


class ReportEntry(Struct, frozen=True):
    """One run on disk."""

    id: str
    experiment: str
    status: str
    rollback: str
    why: str
    mode: str
    began_wall: float  # Unix seconds; the other times are seconds
    took_s: float
    detection_s: float | None = None
    recovery_s: float | None = None

    @property
    def is_demo(self) -> bool:
        """Whether the run is a demo, which tests nothing."""
        return self.experiment.startswith(DEMO_TITLE_PREFIX)


class ComparisonRow(Struct, frozen=True):
    """One row of a comparison."""

    name: str
    first: str
    second: str
    difference: str = ""
    better: bool | None = None  # whether the second run is the better one; None if that cannot be said
    is_detail: bool = False  # it is shown only on request, because it tells no real difference


class Comparison(Struct, frozen=True):
    """A comparison of two series of runs, each named by its first run."""

    first: ReportEntry
    second: ReportEntry
    rows: tuple[ComparisonRow, ...]
    # Throughput of each in operations/s, a value per sample (None: unmeasured).
    series: tuple[tuple[float | None, ...], tuple[float | None, ...]] = ((), ())
    verdict: str = ""
    is_worse: bool | None = None  # whether the second is worse in anything; None if that cannot be evaluated


class FoundIn(LabeledEnum):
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


class SearchResult(Struct, frozen=True):
    """One text that a search has found."""

    where: FoundIn
    name: str  # identifies it for opening: a ticket, a run, a row of the audit log, a kind or a scenario
    title: str
    snippet: str  # the words with their context
    at_wall: float | None = None  # Unix seconds, None for texts without a time


class AuditEntry(Struct, frozen=True):
    """One row of the audit log, as it is listed."""

    seq: int  # row number
    at_wall: float  # Unix seconds
    actor: str
    action: str
    text: str  # the row's data on one line, without the logged-in user


class KpiResult(LabeledEnum):
    """Whether the target was met."""

    PASS = "PASS"  # noqa: S105 - no password
    FAIL = "FAIL"
    NO_DATA = "NO DATA"
    COUNT = "COUNT"  # of what has no target


# A KPI name is a JSON value, so the names that were reworded are mapped to labels.
_KPI_LABELS = {
    "answer time p95": "response time p95",
    "PD answer time p99": "PD response time p99",
    "chat answer time p99": "chat response time p99",
    "time to a first passed drill": "time to first drill pass",
    "drills passed again": "repeat drill pass rate",
    "people on this machine": "users on this host",
    "contradictions settled": "contradictions resolved",
}


class Kpi(Struct, frozen=True):
    """One KPI for a period, with its target."""

    name: str
    value: float | None  # None if nothing was measured
    unit: str
    target: str
    result: KpiResult
    n: str  # the number of cases, or of hours
    course: tuple[float | None, ...] = ()  # the figure for equal parts of the period, oldest first, if requested

    @property
    def label(self) -> str:
        """The name to display."""
        return _KPI_LABELS.get(self.name, self.name)

    @property
    def value_text(self) -> str:
        """The value with its unit, in minutes if it is less than an hour; empty if nothing was measured."""
        if self.value is None:
            return ""
        if self.unit == "h" and self.value < 1:
            return f"{self.value * 60:.1f}min"
        return format_quantity(self.value, self.unit, ",.0f" if self.value >= 1000 else ".4g").rstrip()


class ServiceState(LabeledEnum):
    """The state of one service."""

    UP = "up"
    DOWN = "down"
    ABSENT = "not configured"


class ServiceStatus(Struct, frozen=True):
    """The state of a service that the console depends on."""

    name: str
    standing: ServiceState
    since_wall: float | None = None  # when the present state began (Unix seconds)
    # Its duration at the time of the check, as far as it was observed; None if the service is not configured.
    for_s: float | None = None
    detail: str = ""  # its address, or the error


class TrialOutcome(LabeledEnum):
    """The result for one failure mode."""

    DEFENDED = "defended"  # detected, correctly named, and without a false alarm
    FAILED = "failed"
    NOT_CHECKABLE = "not checkable"
    UNTESTED = "untested"


class TrialEntry(Struct, frozen=True):
    """One failure mode."""

    number: int
    id: str
    name: str
    critical: bool
    result: TrialOutcome = TrialOutcome.UNTESTED
    evidence: str = ""  # of the newest trial
    at_wall: float | None = None  # its time in Unix seconds, None without a trial
    history: tuple[TrialOutcome, ...] = ()  # earlier results, oldest first
    signature: tuple[str, ...] = ()
    action: str = ""  # the response to a real case
    running: bool = False  # a trial is running
