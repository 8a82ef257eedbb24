"""What happened in a session or a period: its faults and outages, and the findings that follow from them.

Session logs are stored as JSON, so a new field needs a default, and existing fields keep their names. `report --json`
prints the same fields. Times are Unix seconds, and durations are on the cluster's clock. Text is for display only.
"""

from enum import StrEnum

from msgspec import Struct

from console.model.advice import Advice
from console.model.labeled_enum import LabeledEnum


class Origin(LabeledEnum):
    """How a disruption was started."""

    CONSOLE = "console", "injected by hand"
    INJECT = "inject", "injected from the command line"
    DEMO = "demo", "injected by a demo"
    RUN = "run", "injected by a test or an experiment"
    OTHER = "other", "injected"  # by a process that left no log
    NONE = "not-injected", "not injected by the console"


class Detection(StrEnum):
    DETECTED = "detected"
    MISSED = "missed"  # a console was watching, and detected nothing
    UNKNOWN = "unknown"  # no console logged its start


class Effect(StrEnum):
    AFFECTED = "affected"
    UNAFFECTED = "unaffected"  # measured throughout, without impact
    UNKNOWN = "unknown"


class AppImpact(Struct, frozen=True, kw_only=True):
    name: str
    effect: Effect
    text: str
    stalled_s: float | None = None  # the longest stall; None if unknown
    total_stalled_s: float | None = None
    is_lower_bound: bool = False  # a stall may have lasted longer than was measured
    errors: int = 0  # as counted by TiDB


class Note(Struct, frozen=True):
    at_wall: float
    text: str
    ticket: str = ""  # empty for a note on the timeline


class Disruption(Struct, frozen=True, kw_only=True):
    """One injected fault, or one incident that no injection explains."""

    title: str
    origin: Origin
    began_wall: float
    until_wall: float  # the end of the fault and its impact, or of what is known about them
    project: str
    mode: str
    lab: str = ""
    session: str = ""  # the session that measured it; empty if none did
    clock_s: float | None = None  # its start on the clock of the session that injected or measured it
    logged_wall: float = 0.0  # when that session first saw it, in real time even if the session's time is virtual
    round_title: str = ""  # from the demo script
    started_by: str = ""  # the title of the test or experiment
    run: str = ""  # the ID of the test or experiment run that judged it
    result: str = ""  # the verdict of that test or run on this fault
    kind: str = ""  # the injected fault type
    params: dict[str, float] = {}
    injections: tuple[str, ...] = ()
    tickets: tuple[str, ...] = ()
    lasted_s: float | None = None  # how long the cause was active; None if it was not seen to end
    is_ongoing: bool = False  # it had not ended by `until_wall`, so its figures are lower bounds
    is_unreverted: bool = False
    revert: str = ""  # how the fault ended
    detection: Detection = Detection.UNKNOWN
    detected_s: float | None = None  # from the injection, or else from the estimated start
    diagnosed_fault: str = ""
    is_misdiagnosed: bool = False
    cause: str = ""  # as diagnosed
    side_effects: tuple[str, ...] = ()
    effect: Effect = Effect.UNKNOWN  # on any client
    headline: str = ""  # the dashboard's large number with its caption, such as `orders down 40s`
    headline_s: float | None = None
    is_lower_bound: bool = False  # of `headline_s`
    clients: str = ""  # the impact on all clients together
    apps: tuple[AppImpact, ...] = ()  # worst first
    blind_spots: tuple[str, ...] = ()  # what was not measured, and why
    advice: str = ""
    notes: tuple[Note, ...] = ()

    @property
    def heading(self) -> str:
        return f"{self.round_title} ({self.title})" if self.round_title else self.title


class SessionLog(Struct, frozen=True, kw_only=True):
    """The disruptions that one session has measured, oldest first."""

    id: str  # starts with the UTC time; the name of its recording, if it has one
    lab: str
    project: str
    mode: str
    began_wall: float
    until_wall: float
    is_presented: bool = False  # it ran a demo, so its page hides addresses
    app_legend: dict[str, str] = {}  # the real name of each masked app, which only the report of a period shows
    disruptions: tuple[Disruption, ...] = ()


class Severity(StrEnum):
    """Worst first."""

    CRITICAL = "critical"
    HIGH = "high"
    MEDIUM = "medium"


class ReportFinding(Struct, frozen=True, kw_only=True):
    """A weakness that a test, an experiment or a disruption has shown."""

    title: str
    severity: Severity
    problem: str
    is_fixed: bool = False
    status: str = ""  # what later runs have shown
    advice: tuple[Advice, ...] = ()  # empty once it is fixed
    sources: tuple[str, ...] = ()  # the IDs of its tests, runs or tickets
