"""Immutable session snapshots, which the UI, `status --json` and screenshots render."""

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct

from .clients.client_impact import ClientImpact
from .cluster import Cluster
from .fault import Availability, Fault, Injection, InjectionState, Revert
from .health.cluster_level import Level
from .incidents.diagnosis import Diagnosis, DiagnosisRun
from .incidents.incident import Incident
from .injections.fault_record import FaultRecord
from .labeled_enum import LabeledEnum
from .labs.lab_check import ForeignFault
from .result_summary import ResultSummary
from .results.checklist import Checklist

SIMULATED_SOURCE = "simulated"  # timeline source for simulator events
ANSWER_FIELDS = ("kind", "component", "since", "evidence", "action")  # the first two are worth the most points


class DrillEntry(Struct, frozen=True):
    name: str
    title: str
    level: str
    best: int | None = None  # best score; None if never attempted


class DrillSheet(Struct, frozen=True):
    """The drill state that is visible to the learner."""

    name: str
    title: str
    level: str
    goal: str
    ends: float | None = None  # deadline on the session clock; None until the drill starts
    hints: tuple[str, ...] = ()  # hints revealed so far
    left: int = 0  # number of hints remaining
    price: int = 0  # points deducted per hint
    asks: tuple[str, ...] = ANSWER_FIELDS  # answer fields; empty if the drill requires an action
    reading: str = ""  # supporting text for the question
    said: str = ""  # feedback on the last answer
    points: int | None = None  # None until the drill has ended
    parts: tuple[str, ...] = ()  # the score breakdown, one line per item; set when the drill ends
    learned: str = ""  # the lesson; set when the drill ends
    mode: str = ""  # ID of the failure mode that the drill teaches; set when the drill ends
    tools: tuple[str, ...] = ()  # cluster addresses, for use in another terminal


class Mode(StrEnum):
    """Where the observations come from. The UI always displays it."""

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
    t: float
    source: str
    text: str
    tone: str = "info"  # info, good, warn, bad, or act (a user action)
    action: str = ""  # the platform event behind the line, such as `pause`
    refusal: str = ""  # the request and the reason, if the line reports a refusal
    source_name: str = ""  # the data source, if the line reports that it became unavailable or was restored
    key: str = ""  # identifies a line whose time and text are refined as measurements arrive


class FaultEntry(Struct, frozen=True):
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
    position: float
    duration: float
    speed: float
    playing: bool
    marks: tuple[tuple[float, str], ...] = ()  # (time, `ChartMark` value) for each milestone
    evaluated: float | None = None  # seconds processed so far; None when processing is complete


class ChapterFocus(StrEnum):
    """The pane or screen that a chapter refers to. For panes, the value is the widget ID."""

    TOPOLOGY = "topology"
    THROUGHPUT = "throughput"
    FAULTS = "faults"
    TIMER = "timer"
    DIAGNOSIS = "diagnosis"
    CARD = "card"


class Chapter(Struct, frozen=True):
    number: int
    total: int
    title: str
    caption: str
    waiting: bool = False  # the demo is paused until the user presses `space`
    notes: str = ""  # presenter notes
    following: str = ""  # the next chapter's title
    passes: bool = False  # `space` skips the current task
    until: float | None = None  # the session time at which the demo stops waiting for the cluster
    focus: ChapterFocus | None = None  # the UI highlights or opens it
    fault_labels: tuple[tuple[str, str], ...] = ()  # (injection ID, label) for the result, such as "before tuning"
    has_failed: bool = False  # the caption reports a failed test
    tuned_settings: str = ""  # the settings that the demo changed, with their old and new values
    result: ResultSummary | None = None  # the demo's verdict, in the chapter that shows it
    speed: float = 1.0  # how much faster than real time a screencast plays at this moment


class ExperimentEntry(Struct, frozen=True):
    """An available experiment, with the fields shown in the list and preview."""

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
    """The live value of one metric during a run."""

    name: str
    unit: str
    baseline: float | None
    live: float | None
    limit: str = ""  # steady-state limit as text
    kept: bool | None = None  # the value is within the limit; None if there is no limit

    @property
    def delta(self) -> float | None:
        """The live value minus the baseline."""
        return None if self.baseline is None or self.live is None else self.live - self.baseline


# (session time, `RunEvent` value, message)
StepRow = tuple[float, str, str]
# (criterion or gate, measured value or message, passed). `passed` is None if it could not be evaluated.
ResultRow = tuple[str, str, bool | None]


class ExperimentRun(Struct, frozen=True):
    """The running or most recent experiment.

    During a run, `verdicts` and `gates` hold provisional results.
    """

    name: str
    began: float
    steps: tuple[StepRow, ...] = ()
    verdicts: tuple[ResultRow, ...] = ()  # one for each criterion
    gates: tuple[ResultRow, ...] = ()
    status: str = ""  # empty while it runs
    result: Checklist | None = None  # None while it runs
    report: str = ""  # path of the report
    phase: str = ""  # baseline, fault or recovery
    gauges: tuple[Gauge, ...] = ()
    phase_ends: float | None = None  # planned end on the session clock; recovery may end earlier
    awaits_confirmation: bool = False  # faults were reverted, but the user has not confirmed the rollback

    @property
    def running(self) -> bool:
        return not self.status


class View(Struct, frozen=True):
    """An immutable snapshot of everything the UI displays.

    A live session or a replay builds it on request. The UI takes a new one up to four times per second and repaints the
    panes that differ. All panes draw from the same view, so they cannot disagree. A view never updates; ask the session
    again for newer data::

        view = session.view()
        faulted = [injection.component for injection in view.active]
    """

    # Session and cluster
    seq: int  # changes whenever the session state does
    now: float  # session clock, seconds
    wall: float  # Unix seconds at the source
    mode: Mode
    project: str
    cluster: Cluster
    level: Level = Level.GREEN
    blind: bool = False  # `--blind`: detection ignores most platform reports; unrelated to `Level.BLIND`

    # Safety
    read_only: bool = False
    read_only_reason: str = ""
    disarmed: str = ""  # why injections are disabled; empty if armed
    journal: str = ""  # journal write error, which blocks injections; empty if writable
    unsent_alert: str = ""  # an undelivered critical alert and the reason, if any

    # Fault injection
    injections: tuple[Injection, ...] = ()
    foreign_faults: tuple[ForeignFault, ...] = ()  # from other data directories, as last read
    foreign_faults_doubt: str = ""  # why that list may be outdated or incomplete
    limit: int = 1  # maximum number of targets with an active fault
    faults: tuple[FaultEntry, ...] = ()  # the fault types

    # Detection and diagnosis
    incidents: tuple[Incident, ...] = ()
    # The current rule-based diagnosis, by incident ID.
    verdicts: Mapping[str, Diagnosis] = frozendict()
    looks: Mapping[str, str] = frozendict()  # deciding test results, by incident ID
    impact: ClientImpact = ClientImpact()
    fault_records: tuple[FaultRecord, ...] = ()  # one for each fault of this session, injected or not, oldest first
    diagnosis: DiagnosisRun | None = None  # the current or latest diagnosis run
    earlier: tuple[DiagnosisRun, ...] = ()  # previous diagnosis runs, newest first
    has_model: bool = False  # an LLM can be asked for a diagnosis

    # Timeline and progress
    timeline: tuple[TimelineEvent, ...] = ()
    revert: RevertProgress | None = None  # progress of the kill switch
    playback: Playback | None = None
    chapter: Chapter | None = None
    marks: tuple[tuple[float, str], ...] = ()  # (time, `ChartMark` value) for each milestone of the fault records
    load_on: bool | None = None  # whether the workload is running; None if unknown
    starting: str = ""  # the startup task in progress before the first observation
    record_path: str = ""

    # Special modes
    experiment: ExperimentRun | None = None
    checklist: Checklist | None = None  # the running or most recent test
    task_view: View | None = None  # the cluster of a running background task, if it has exactly one
    test_verdicts: tuple[str, ...] = ()  # one line for each finished test of this session
    drill: DrillSheet | None = None
    why_simulated: str = ""  # why the simulator replaced a real cluster; empty if it was requested
    is_opinion_hidden: bool = False  # incidents and diagnoses are hidden so that participants can find the fault
    result_chapter: Chapter | None = None  # outlasts its demo, until the next injection
    is_presented: bool = False  # presentation mode, which hides users, hosts, processes and paths
    was_simulated: bool = False  # replay of a simulated cluster

    @property
    def latest_record(self) -> FaultRecord | None:
        return self.fault_records[-1] if self.fault_records else None

    @property
    def is_testing(self) -> bool:
        """Whether a test controls the faults and the workload."""
        return self.checklist is not None and self.checklist.is_running

    @property
    def background_task(self) -> Checklist | None:
        """The task that is running on a cluster other than this one."""
        return self.checklist if self.checklist and self.checklist.is_background and self.is_testing else None

    @property
    def needs_attention(self) -> bool:
        """Whether this cluster has a problem that the screen of another cluster must not hide."""
        is_unhealthy = self.level is not Level.GREEN and not self.starting
        return is_unhealthy or bool(self.active) or any(not incident.ended for incident in self.incidents)

    @property
    def is_hidden_by_task(self) -> bool:
        return self.background_task is not None and not self.needs_attention

    def find_record(self, incident: str) -> FaultRecord | None:
        """Return the latest fault record that contains an incident."""
        for record in reversed(self.fault_records):
            if record.has_incident(incident):
                return record
        return None

    def find_cause(self, incident: str) -> Injection | None:
        """Return the active injection that caused an incident, unless it is hidden."""
        for record in reversed(self.fault_records):
            live = [each for each in record.injections if each.state.live and not each.is_hidden]
            if live and record.has_incident(incident):
                return live[0]
        return None

    @property
    def focus(self) -> ChapterFocus | None:
        """The pane or screen that the current chapter refers to."""
        return None if self.chapter is None else self.chapter.focus

    @property
    def active(self) -> tuple[Injection, ...]:
        """The injections that may still be affecting the system."""
        return tuple(i for i in self.injections if i.state.live)

    @property
    def begun(self) -> tuple[Injection, ...]:
        """The active injections, excluding those that are planned but not started."""
        return tuple(i for i in self.active if i.state is not InjectionState.INTENT)


class UsageSeries(Struct, frozen=True):
    """The recent history of one resource metric of an instance, oldest value first."""

    name: str
    unit: str  # %, bytes or bytes/s
    values: tuple[float | None, ...]


class ComponentDetails(Struct, frozen=True):
    """The data for a component's details screen, fetched on demand. All text is sanitized."""

    component: str
    inspect: str
    log: tuple[str, ...]
    error: str = ""
    inspected: tuple[tuple[str, str], ...] = ()  # label, value rows from inspect
    usage: tuple[UsageSeries, ...] = ()
