"""Row types for the list screens: runs, search results, audit log, KPIs, services and failure mode trials."""

from msgspec import Struct

from console.model.experiment import label_status
from console.model.labeled_enum import LabeledEnum
from console.util.formatting import format_quantity

DEMO_TITLE_PREFIX = "Demo: "


class ReportEntry(Struct, frozen=True):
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
        """Whether the run is a demo rather than a test."""
        return self.experiment.startswith(DEMO_TITLE_PREFIX)


class ComparisonRow(Struct, frozen=True):
    """One metric in a comparison of two runs."""

    name: str
    first: str
    second: str
    difference: str = ""
    better: bool | None = None  # whether the second run is better; None if inconclusive
    is_detail: bool = False  # hidden by default, because the difference is insignificant

    @property
    def labels(self) -> tuple[str, str]:
        """Both values, as they are displayed."""
        if self.name == "status":
            return label_status(self.first), label_status(self.second)
        return self.first, self.second


class Comparison(Struct, frozen=True):
    """A comparison of two series of runs, each named by its first run."""

    first: ReportEntry
    second: ReportEntry
    rows: tuple[ComparisonRow, ...]
    # Throughput samples of each series in ops/s. None means not measured.
    series: tuple[tuple[float | None, ...], tuple[float | None, ...]] = ((), ())
    verdict: str = ""
    is_worse: bool | None = None  # whether the second is worse in any metric; None if inconclusive
    names: tuple[str, str] = ("first", "second")


class FoundIn(LabeledEnum):
    """The type of document that contains a search result."""

    TICKET = "ticket"
    HISTORY = "history"  # a ticket's notes, diagnoses and actions
    REPORT = "report"
    AUDIT = "audit"
    REPOSITORY = "repository"  # an event in a code repository
    QUESTION = "question"  # an advisor question and its answer
    LOG = "log"  # a server log line
    FAULT = "fault"
    SCENARIO = "scenario"


class SearchResult(Struct, frozen=True):
    where: FoundIn
    name: str  # identifies the ticket, run, audit log row, fault type or scenario to open
    title: str
    snippet: str  # the match with surrounding text
    at_wall: float | None = None  # Unix seconds; None if the document has no timestamp


class AuditEntry(Struct, frozen=True):
    """One audit log row, formatted for the list."""

    seq: int  # row number
    at_wall: float  # Unix seconds
    actor: str
    action: str
    text: str  # the row's data on one line, without the logged-in user


class KpiResult(LabeledEnum):
    PASS = "PASS"  # noqa: S105 - not a password
    FAIL = "FAIL"
    NO_DATA = "NO DATA"
    COUNT = "COUNT"  # the KPI has no target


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
    name: str
    value: float | None  # None if nothing was measured
    unit: str
    target: str
    result: KpiResult
    n: str  # the number of cases, or of hours
    course: tuple[float | None, ...] = ()  # values for equal slices of the period, oldest first, if requested

    @property
    def label(self) -> str:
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
    UP = "up"
    DOWN = "down"
    ABSENT = "not configured"


class ServiceStatus(Struct, frozen=True):
    name: str
    standing: ServiceState
    since_wall: float | None = None  # when the current state began (Unix seconds)
    # The observed time in this state. None if the service is not configured.
    for_s: float | None = None
    detail: str = ""  # its address, or the error


class TrialOutcome(LabeledEnum):
    DEFENDED = "defended"  # detected and correctly diagnosed, with no false alarm
    FAILED = "failed"
    NOT_CHECKABLE = "not checkable"
    UNTESTED = "untested"


class TrialEntry(Struct, frozen=True):
    number: int
    id: str
    name: str
    critical: bool
    result: TrialOutcome = TrialOutcome.UNTESTED
    evidence: str = ""  # from the latest trial
    at_wall: float | None = None  # Unix time of the latest trial; None if untested
    history: tuple[TrialOutcome, ...] = ()  # earlier results, oldest first
    signature: tuple[str, ...] = ()
    action: str = ""  # recommended response to a real occurrence
    running: bool = False  # a trial is running
