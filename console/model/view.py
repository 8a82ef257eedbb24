"""The frozen state of a session for all that display it: the screen, `status --json`, a screenshot."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct, field

from .cluster import EMPTY_MAPPING, Cluster
from .diagnosis import Diagnosis, DiagnosisRun
from .fault import Availability, Fault, Injection, InjectionState, Revert
from .fault_record import FaultRecord
from .health.cluster_level import Level
from .incident import Incident
from .labeled_enum import LabeledEnum

SIMULATED_SOURCE = "simulated"  # of the timeline's events about a simulated cluster
ANSWER_FIELDS = ("kind", "component", "since", "evidence", "action")  # of an answer; the first two earn the most points


class DrillEntry(Struct, frozen=True):
    """A drill in the list of those that can be started."""

    name: str
    title: str
    level: str
    best: int | None = None  # the points of the best attempt, None without one


class DrillSheet(Struct, frozen=True):
    """The state of a drill, as the learner may see it."""

    name: str
    title: str
    level: str
    goal: str
    ends: float | None = None  # when time is up, in seconds of the session clock, None before anything has happened
    hints: tuple[str, ...] = ()  # those bought so far
    left: int = 0  # how many remain
    price: int = 0  # points each
    asks: tuple[str, ...] = ANSWER_FIELDS  # fields of the answer, empty if the learner has to act instead
    reading: str = ""  # a text that belongs to the question
    said: str = ""  # the reply to the last answer
    points: int | None = None  # None until the drill has ended
    parts: tuple[str, ...] = ()
    learned: str = ""
    mode: str = ""  # the failure mode that it taught
    tools: tuple[str, ...] = ()  # the addresses of the cluster, for another terminal


class Mode(StrEnum):
    """The origin of the observations; always on screen."""

    LIVE = "LIVE"
    SIMULATED = "SIMULATED"
    REPLAY = "REPLAY"


class ChartMark(LabeledEnum):
    """An event that is marked on the time axis."""

    FAULT = "fault"
    DETECTED = "detected"
    REVERTED = "reverted"
    RECOVERED = "recovered"  # clients are served again
    CLUSTER_RECOVERED = "cluster recovered"  # marked only if the app recovers later, or not at all


class TimelineEvent(Struct, frozen=True):
    """One line of the timeline."""

    t: float
    source: str
    text: str
    tone: str = "info"  # info, good, warn, bad, act (an act of the operator)
    action: str = ""  # the platform event behind the line, such as `pause`
    refusal: str = ""  # the request and the reason, if the line reports a refusal
    source_name: str = ""  # the data source, if the line reports that it became unavailable or was restored


class FaultEntry(Struct, frozen=True):
    """A fault kind, and whether it can be injected here."""

    fault: Fault
    availability: Availability


class RevertProgress(Struct, frozen=True):
    """The progress of the kill switch: `done` of `total`, and the results so far."""

    total: int
    done: int
    results: tuple[Revert, ...] = ()
    finished: bool = False
    at: float = 0.0


class Playback(Struct, frozen=True):
    """The position of a replay."""

    position: float
    duration: float
    speed: float
    playing: bool
    marks: tuple[tuple[float, str], ...] = ()
    evaluated: float | None = None  # seconds that can be shown so far; None: all


class ChapterFocus(StrEnum):
    """The pane or screen that a chapter talks about; a pane's value is its id."""

    TOPOLOGY = "topology"
    THROUGHPUT = "throughput"
    FAULTS = "faults"
    TIMER = "timer"
    DIAGNOSIS = "diagnosis"
    CARD = "card"


class Chapter(Struct, frozen=True):
    """The caption of a guided demo: `number` of `total`.

    `notes` are for the presenter, `following` is the title of the next chapter, `passes`: `space` skips the present
    task, `until`: when the demo stops waiting for the cluster (session time).
    """

    number: int
    total: int
    title: str
    caption: str
    waiting: bool = False  # `space` continues
    notes: str = ""
    following: str = ""
    passes: bool = False
    until: float | None = None
    focus: ChapterFocus | None = None  # the screen highlights or opens it
    fault_labels: tuple[tuple[str, str], ...] = ()  # (injection ID, label) for the result, such as "before tuning"


class ExperimentEntry(Struct, frozen=True):
    """One experiment that can be run, with the fields of a list and its preview."""

    name: str
    title: str
    type: str
    scope: str
    failure: str
    targets: int
    hypothesis: str
    method: tuple[str, ...]
    criteria: tuple[str, ...]
    abort_if: tuple[str, ...]
    duration_s: float


class Gauge(Struct, frozen=True):
    """One measure of a run, live."""

    name: str
    unit: str
    baseline: float | None
    live: float | None
    limit: str = ""  # the steady-state limit as text; `kept` None: there is no limit
    kept: bool | None = None

    @property
    def delta(self) -> float | None:
        """The live value minus the baseline."""
        return None if self.baseline is None or self.live is None else self.live - self.baseline


class ExperimentRun(Struct, frozen=True):
    """The experiment that is running or ran last.

    During the run both are as they would be evaluated at present.
    """

    name: str
    began: float
    steps: tuple[tuple[float, str, str], ...] = ()  # t, what, message
    verdicts: tuple[tuple[str, str, bool | None], ...] = ()  # (criterion, measured, passed); gates likewise
    gates: tuple[tuple[str, str, bool | None], ...] = ()
    status: str = ""  # empty while it runs
    rollback: str = ""
    why: str = ""
    report: str = ""
    phase: str = ""  # baseline, fault or recovery
    gauges: tuple[Gauge, ...] = ()
    outage: str = ""  # shown beside the status, such as "Nothing was served for 10 s"
    phase_ends: float | None = None  # as planned, on the session clock; a recovery may end earlier
    awaits_confirmation: bool = False  # it has reverted faults, and no person has confirmed that yet

    @property
    def running(self) -> bool:
        """Whether it has no status yet."""
        return not self.status


class View(Struct, frozen=True):
    """An immutable snapshot of everything the UI displays.

    A live session or a replay builds it on request. The UI takes a new one up to four times per second and repaints the
    panes that differ. All panes draw from the same view, so they cannot disagree. A view never updates; ask the session
    again for newer data::

        view = session.view()
        faulted = [injection.component for injection in view.active]
    """

    seq: int
    now: float  # session clock, seconds
    wall: float  # Unix seconds at the source
    mode: Mode
    project: str
    cluster: Cluster
    level: Level = Level.GREEN
    blind: bool = False
    read_only: bool = False
    read_only_reason: str = ""
    disarmed: str = ""  # why injections are disabled; empty: armed
    journal: str = ""  # why the journal cannot be written, which prevents injections; empty: it can
    unsent_alert: str = ""  # a critical alert that reached nobody, with the reason; empty: there is none
    injections: tuple[Injection, ...] = ()
    limit: int = 1
    faults: tuple[FaultEntry, ...] = ()
    incidents: tuple[Incident, ...] = ()
    # The rules' present diagnosis by incident.
    verdicts: Mapping[str, Diagnosis] = field(default_factory=lambda: EMPTY_MAPPING)
    looks: Mapping[str, str] = field(default_factory=lambda: EMPTY_MAPPING)  # the result of a deciding test by incident
    fault_records: tuple[FaultRecord, ...] = ()  # one for each fault of this session, injected or not, oldest first
    diagnosis: DiagnosisRun | None = None
    earlier: tuple[DiagnosisRun, ...] = ()
    timeline: tuple[TimelineEvent, ...] = ()
    revert: RevertProgress | None = None
    playback: Playback | None = None
    chapter: Chapter | None = None
    marks: tuple[tuple[float, str], ...] = ()  # the milestones of the fault records, each with its `ChartMark`
    load_on: bool | None = None  # None: unknown
    starting: str = ""  # the task that delays the first observation
    record_path: str = ""
    experiment: ExperimentRun | None = None
    drill: DrillSheet | None = None
    why_simulated: str = ""  # why a simulated cluster replaces a real one; empty if it was requested
    is_opinion_hidden: bool = False  # incidents and diagnoses are left out, because somebody is to find the fault
    is_presented: bool = False  # an audience watches, so no user, host, process or path is shown
    was_simulated: bool = False  # it is the replay of a simulated cluster

    @property
    def latest_record(self) -> FaultRecord | None:
        """The record of the latest fault."""
        return self.fault_records[-1] if self.fault_records else None

    def find_record(self, incident: str) -> FaultRecord | None:
        """Return the record of the latest fault that an incident shows."""
        return next((record for record in reversed(self.fault_records) if record.has_incident(incident)), None)

    def find_cause(self, incident: str) -> Injection | None:
        """Return the active injection that caused an incident, unless it is hidden."""
        for record in reversed(self.fault_records):
            live = [each for each in record.injections if each.state.live and not each.is_hidden]
            if live and record.has_incident(incident):
                return live[0]
        return None

    @property
    def focus(self) -> ChapterFocus | None:
        """The pane or screen that the present chapter talks about."""
        return None if self.chapter is None else self.chapter.focus

    @property
    def active(self) -> tuple[Injection, ...]:
        """Injections with an effect that may still be in the system."""
        return tuple(i for i in self.injections if i.state.live)

    @property
    def begun(self) -> tuple[Injection, ...]:
        """The active injections without those that still wait for their turn."""
        return tuple(i for i in self.active if i.state is not InjectionState.INTENT)


class UsageSeries(Struct, frozen=True):
    """One measure of an instance over the last minutes, oldest value first."""

    name: str
    unit: str  # %, bytes or bytes/s
    values: tuple[float | None, ...]


class ComponentDetails(Struct, frozen=True):
    """The data of the details screen of one component, fetched on demand. Its texts are cleaned."""

    component: str
    inspect: str
    log: tuple[str, ...]
    error: str = ""
    inspected: tuple[tuple[str, str], ...] = ()  # label, value rows from inspect
    usage: tuple[UsageSeries, ...] = ()
