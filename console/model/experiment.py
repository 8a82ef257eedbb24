"""Experiments as data: the file, the measurements and the result."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Any, NamedTuple

from msgspec import Struct, field

from console.impact.periods import ImpactPeriod
from console.util.structs import replace

from .cluster import EMPTY_MAPPING
from .consistency import CheckState
from .crash import Crash
from .exit_codes import ExitCode
from .fault import Outcome
from .run_values import RunEvent
from .scratch import ScratchSpec, ServerSetting
from .vocabulary import ClientErrorKind

FAILED_AT_ONCE = "failed at once"
TIMED_OUT = "timed out"
OTHER_ERROR = "other"
# A client can try another store after an error that comes at once; a time-out first costs it its whole deadline.
ERROR_CLASSES = {
    ClientErrorKind.REFUSED: FAILED_AT_ONCE,
    ClientErrorKind.RESET: FAILED_AT_ONCE,
    ClientErrorKind.NO_SUCH_HOST: FAILED_AT_ONCE,
    ClientErrorKind.NO_CONNECTION: FAILED_AT_ONCE,
    ClientErrorKind.BUSY: FAILED_AT_ONCE,
    ClientErrorKind.TIMED_OUT: TIMED_OUT,
    ClientErrorKind.KEEPALIVE: TIMED_OUT,
    ClientErrorKind.DEADLINE: TIMED_OUT,
    ClientErrorKind.PD_ERROR: OTHER_ERROR,
}


class ConnectionErrors(NamedTuple):
    """The lines of one kind about one component in the client's log. Times are seconds since the first injection."""

    component: str
    error: ClientErrorKind
    lines: int
    first_s: float
    last_s: float


class StoreUse(NamedTuple):
    """The utilisation of a store at one moment. None: not measured."""

    leaders: int | None = None
    cpu_percent: float | None = None
    disk_percent: float | None = None


class StoreEffect(NamedTuple):
    """A store right before the fault and at its end."""

    store: str
    before: StoreUse
    under_fault: StoreUse
    condition: str
    spare: bool  # it could take replicas that another store has lost


class RunEffects(NamedTuple):
    """What a run has left in the client's log and in the cluster's replicas."""

    stores: tuple[StoreEffect, ...] = ()
    connections: tuple[ConnectionErrors, ...] = ()
    secret_lines: int | None = None  # lines of the client's log that held a secret, None if no such log was read
    short_regions: int | None = None  # regions that lack a replica at the end of the run, None if PD did not say
    # Those on the stores that are lost at the end of the fault, right before it and at its end.
    lost_replicas: tuple[int, int] | None = None


EXPERIMENT_TYPES = ("Infrastructure", "Schedule", "Data")
ENVIRONMENTS = ("test", "staging", "production")
EXPERIMENT_SCOPES = ("db-failure", "service-degradation", "load", "dependency", "recovery-time", "blast-radius")
MAX_DURATION_S = 600.0
# Lists in a file that only inform the reader of its brief and its report.
CONTEXT_LABELS = {
    "known_issues": "Known issues",
    "recent_changes": "Recent changes",
    "monitoring": "Monitoring",
    "previous_runs": "Previous runs",
}


class Status(StrEnum):
    """The result of an experiment for its hypothesis."""

    CONFIRMED = "HYPOTHESIS_CONFIRMED"
    REJECTED = "HYPOTHESIS_REJECTED"
    FAILED = "EXPERIMENT_FAILED"


def shorten_status(status: str) -> str:
    """Return a status as lists show it: CONFIRMED, REJECTED, FAILED."""
    return status.removeprefix("HYPOTHESIS_").removeprefix("EXPERIMENT_")


class SteadyStateLimits(Struct, frozen=True):
    """The limits of the steady state, for the baseline and for the recovered system."""

    latency_ms: float = 200.0
    errors_percent: float = 0.1
    coverage_percent: float = 100.0


HYPOTHESIS_STRATEGIES = (
    "default", "before-method-only", "after-method-only", "during-method-only", "continuously", "skip",
)  # fmt: skip
ROLLBACK_STRATEGIES = ("default", "always", "never", "deviated")
DRY_RUNS = ("actions", "probes", "activities", "pause")


class Runtime(Struct, frozen=True):
    """How to run a file, in Chaos Toolkit's words."""

    hypothesis: str = "default"
    frequency_s: float = 1.0  # seconds between two checks of the hypothesis while the method runs
    fail_fast: bool = False  # the first failed check ends the method
    rollbacks: str = "default"
    dry: str = ""  # the activities to leave out, empty for none
    # Values of `configuration` and `secrets` given on the command line.
    variables: Mapping[str, Any] = field(default_factory=lambda: EMPTY_MAPPING)

    @property
    def asks_before(self) -> bool:
        """Whether the hypothesis is checked before the method."""
        return self.hypothesis in ("default", "before-method-only", "continuously")

    @property
    def asks_during(self) -> bool:
        """Whether the hypothesis is checked while the method runs."""
        return self.hypothesis in ("during-method-only", "continuously")

    @property
    def asks_after(self) -> bool:
        """Whether the hypothesis is checked after the method."""
        return self.hypothesis in ("default", "after-method-only", "continuously")


class Step(Struct, frozen=True):
    """One activity of the method or the rollbacks. `kind` empty: another provider's activity, run as the file says."""

    name: str
    raw: Mapping[str, Any]
    kind: str = ""
    target: str = ""
    params: Mapping[str, float] = field(default_factory=lambda: EMPTY_MAPPING)
    duration_s: float | None = None
    before_s: float = 0.0
    after_s: float = 0.0
    percent: float | None = None  # target load of all clients together, as a share of the peak
    peak: bool = False  # an unthrottled load; later load steps are shares of its throughput
    reverts: bool = False  # the console's own activity that reverts the injections of this run so far
    reverted_kind: str = ""  # it reverts only those of this kind
    path: str = ""  # its place in the file, as in `method/0`

    @property
    def injects(self) -> bool:
        """Whether it is an injection by this console."""
        return bool(self.kind)

    @property
    def acts(self) -> bool:
        """Whether it may change the cluster: an injection, or another provider's action."""
        return self.injects or self.raw.get("type") == "action"

    @property
    def measured(self) -> bool:
        """Whether it is a load step, whose throughput is measured before the method continues."""
        return self.peak or self.percent is not None

    @property
    def summary(self) -> str:
        """A short description of the activity."""
        if self.injects:
            share = "" if self.percent is None else f", total load at {self.percent:g}% of peak"
            return f"{self.kind} on {self.target}{share}"
        if self.reverted_kind:
            return f"revert {self.reverted_kind}"
        return "revert all injections" if self.reverts else self.name


class ProbeResult(Struct, frozen=True):
    """One probe of a file's own hypothesis."""

    name: str
    met: bool | None  # None if it was not run
    message: str
    failed: bool = False  # it ended without a result


class HypothesisState(Struct, frozen=True):
    """A file's own steady-state hypothesis at one moment: each probe compared with its own tolerance."""

    met: bool
    probes: tuple[ProbeResult, ...]

    @property
    def why(self) -> str:
        """The first probe that is out of tolerance; empty if there is none."""
        return next((f"probe {p.name}: {p.message or 'out of tolerance'}" for p in self.probes if p.met is False), "")

    @property
    def failed(self) -> bool:
        """Whether a probe ended without a result, rather than out of tolerance."""
        return any(p.failed for p in self.probes)


class Experiment(Struct, frozen=True):
    """An experiment file that can be run. `raw` is the whole file in Chaos Toolkit's format."""

    title: str
    description: str
    type: str
    target: str
    hypothesis: str
    environment: str
    max_targets: int
    duration_s: float
    rollback_plan: tuple[str, ...]
    method: tuple[Step, ...]
    raw: Mapping[str, Any]
    rollbacks: tuple[Step, ...] = ()  # other providers' activities; the console reverts its own injections itself
    source: str = ""
    scope: str = ""
    failure_type: str = ""
    criteria: tuple[str, ...] = ()
    abort_if: tuple[str, ...] = ()  # conditions checked during the fault
    abort_after: tuple[str, ...] = ()  # conditions checked while waiting for recovery
    limits: SteadyStateLimits = SteadyStateLimits()
    baseline_s: float = 12.0
    recovery_s: float = 120.0
    allow_quorum_loss: bool = False
    tags: tuple[str, ...] = ()
    on_call: str = ""
    approved_by: str = ""
    files: tuple[str, ...] = ()
    canary: bool = True
    needs_canary: bool = False  # whether the file asks for the records, so that nothing breaks without them
    consistency: bool = False  # whether the consistency check runs from the baseline to the recovery
    stale_reads: bool = False  # whether that check reads from followers during the fault, so that it has to fail
    widens: str = ""  # title of the smaller experiment that must be confirmed first
    lab: ScratchSpec | None = None  # the scratch lab that it needs; None if it runs on any cluster
    online_settings: tuple[ServerSetting, ...] = ()  # applied to the running stores of that lab before the method
    runtime: Runtime = Runtime()
    context: Mapping[str, tuple[str, ...]] = field(default_factory=lambda: EMPTY_MAPPING)  # by `CONTEXT_LABELS`

    def add_approver(self, approver: str) -> Experiment:
        """Return the experiment with the person who approves this run, if it needs one. Empty: nobody was asked."""
        addition = f"; {approver}" if approver else ", in the file; not confirmed interactively"
        return replace(self, approved_by=self.approved_by + addition) if self.approved_by else self

    @property
    def breaks(self) -> bool:
        """Whether the method may change the cluster; a dry run that leaves out the actions changes nothing."""
        return self.runtime.dry not in ("actions", "activities") and any(s.acts for s in self.method)

    @property
    def name(self) -> str:
        """The file's name without its suffix."""
        return self.source.rsplit("/", 1)[-1].rsplit(".", 1)[0] or self.title


class Sample(Struct, frozen=True):
    """Measurements of one poll. None: not measured."""

    t: float  # session seconds
    phase: str  # baseline, fault, recovery
    ops: float | None = None
    latency_ms: float | None = None
    errors_percent: float | None = None
    coverage_percent: float | None = None
    stores: int | None = None
    members: int | None = None
    level: str = ""
    deviating: tuple[str, ...] = ()  # components of open incidents
    rebalance_percent: float | None = None
    moving_s: float | None = None
    cpu_percent: float | None = None
    placement: int | None = None  # a checksum of the numbers of leaders and replicas of each store
    outdated_percent: float = 0.0  # the part of `coverage_percent` whose leaders PD counts on lost stores
    bad_sight: str = ""  # why the console could not see the cluster well
    counted_by: str = "client"  # the source of `ops`, `latency_ms` and `errors_percent`, as `Workload.counted_by`
    is_tool_down: bool = False  # those three are missing because the user's load tool has failed


class MeasuredLoad(Struct, frozen=True):
    """One load step as measured.

    Rates are operations/s of all clients together; `percent` of the peak and `offered` are None for the peak itself,
    which is unthrottled. Latency and errors are those of the watched client.
    """

    step: str
    percent: float | None
    offered: float | None
    reached: float
    latency_ms: float | None
    errors_percent: float | None


class CriterionVerdict(Struct, frozen=True):
    """The result of one criterion."""

    criterion: str
    actual: str
    passed: bool | None  # None if it could not be measured
    meaning: str = ""


class GateResult(Struct, frozen=True):
    """The result of one gate of the protocol."""

    name: str
    mandatory: bool
    passed: bool | None  # None if it cannot be evaluated here, so a mandatory gate fails
    message: str


class RunMark(Struct, frozen=True):
    """An event of a run, for the timeline and the plot."""

    t: float
    what: str
    message: str = ""

    @property
    def label(self) -> str:
        """The display label of the event."""
        return RunEvent.find_label(self.what)


class PlayedActivity(Struct, frozen=True):
    """One activity as it was run."""

    part: str  # method or rollbacks
    activity: Mapping[str, Any]
    succeeded: bool
    message: str
    began: float  # session seconds
    ended: float  # session seconds


class Run(Struct, frozen=True):
    """One complete execution. Times are session seconds, except the two wall times."""

    id: str
    experiment: Experiment
    status: Status
    rollback: Outcome
    why: str  # one sentence
    project: str
    mode: str
    began_wall: float
    ended_wall: float
    samples: tuple[Sample, ...] = ()
    verdicts: tuple[CriterionVerdict, ...] = ()
    gates: tuple[GateResult, ...] = ()
    marks: tuple[RunMark, ...] = ()
    loads: tuple[MeasuredLoad, ...] = ()
    intended: tuple[str, ...] = ()
    deviated: tuple[str, ...] = ()
    detection_s: float | None = None
    seen: tuple[tuple[str, float], ...] = ()  # vantage point, seconds from the first injection to its detection
    explained: str = ""  # the console's own diagnosis, and whether it was correct
    recovery_s: float | None = None
    unexpected: tuple[str, ...] = ()
    advice: tuple[str, ...] = ()
    reverts: tuple[str, ...] = ()
    steady_before: bool | None = None
    steady_after: bool | None = None
    hypothesis: tuple[HypothesisState | None, HypothesisState | None] = (None, None)  # before and after
    played: tuple[PlayedActivity, ...] = ()
    during: tuple[HypothesisState, ...] = ()  # the checks made while the method ran
    toolkit_status: str = "completed"  # Chaos Toolkit's word for the end: completed, failed, aborted, interrupted
    failed_fast: bool = False  # a failed check of the hypothesis ended the method early
    limit: bool = False  # an abort condition ended the run
    refused: str = ""  # the guard's code, if it refused
    record: str = ""
    rerun_command: str = ""  # the command that repeats the run
    how: str = ""  # seed, speed, version
    effects: RunEffects = field(default_factory=RunEffects)
    manual_steps: tuple[str, ...] = ()  # of the rollback plan, which a person still has to do
    outage_s: float | None = None  # the longest time without any operation; None: not measured
    outage: str = ""  # the sentence that stands beside the verdict, such as "Nothing was served for 10 s"
    periods: tuple[ImpactPeriod, ...] = ()  # of client impact
    tso_stall_s: float | None = None  # the longest time in which transactions were blocked; None: not measured
    check: CheckState | None = None  # the consistency check, with its verdict on the time of the fault
    crashes: tuple[Crash, ...] = ()  # of servers; any of them rejects the run
    versions: Mapping[str, str] = field(default_factory=lambda: EMPTY_MAPPING)  # of the servers, by component
    repeats: str = ""  # the first run of its series, if `--repeat` has made this one after it

    @property
    def start(self) -> float:
        """The time from which timeline and chart count."""
        return min([m.t for m in self.marks[:1]] + [s.t for s in self.samples[:1]], default=0.0)

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of the command that ran the experiment."""
        if self.rollback is not Outcome.COMPLETE:
            return ExitCode.ROLLBACK
        if self.refused:
            return ExitCode.REFUSED
        codes = {
            Status.CONFIRMED: ExitCode.OK,
            Status.REJECTED: ExitCode.CHECK_FAILED,
            Status.FAILED: ExitCode.NOT_RUN,
        }
        return codes[self.status]
