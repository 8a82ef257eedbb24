"""Data types for experiment definitions, measurements and results."""

from collections.abc import Mapping
from enum import StrEnum
from typing import Any, NamedTuple

from msgspec import Struct, field

from console.util.structs import replace

from .checks import CheckStatus, choose_exit_code
from .clients.impact_summary import ImpactSummary
from .consistency import CheckState
from .crash import Crash
from .exit_codes import ExitCode
from .fault import Outcome
from .impact_periods import ImpactPeriod
from .results.run_values import RunEvent
from .scratch import ScratchSpec, ServerSetting
from .vocabulary import ClientErrorKind

FAILED_AT_ONCE = "failed at once"
TIMED_OUT = "timed out"
OTHER_ERROR = "other"
# After an immediate error, a client can retry on another store. A timeout first uses up its whole deadline.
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
    """Client log errors of one type for one component. Times are seconds since the first injection."""

    component: str
    error: ClientErrorKind
    lines: int
    first_s: float
    last_s: float


class StoreUse(NamedTuple):
    """A store's resource usage at one point in time. None means not measured."""

    leaders: int | None = None
    cpu_percent: float | None = None
    disk_percent: float | None = None


class StoreEffect(NamedTuple):
    """A store's resource usage just before the fault and at the end of it."""

    store: str
    before: StoreUse
    under_fault: StoreUse
    condition: str
    spare: bool  # can take over replicas from a lost store


class RunEffects(NamedTuple):
    """The effects of a run on the stores, the replicas and the client log."""

    stores: tuple[StoreEffect, ...] = ()
    connections: tuple[ConnectionErrors, ...] = ()
    secret_lines: int | None = None  # client log lines containing a secret; None if no log was read
    short_regions: int | None = None  # regions missing a replica at the end of the run; None if unknown
    # Replica count of the stores that are down at the end of the fault, as (before the fault, at its end).
    lost_replicas: tuple[int, int] | None = None


EXPERIMENT_TYPES = ("Infrastructure", "Schedule", "Data")
ENVIRONMENTS = ("test", "staging", "production")
EXPERIMENT_SCOPES = ("db-failure", "service-degradation", "load", "dependency", "recovery-time", "blast-radius")
MAX_DURATION_S = 600.0
# Informational lists in an experiment file. They appear only in the brief and the report.
CONTEXT_LABELS = {
    "known_issues": "Known issues",
    "recent_changes": "Recent changes",
    "monitoring": "Monitoring",
    "previous_runs": "Previous runs",
}


class Status(StrEnum):
    """The verdict on an experiment's hypothesis."""

    CONFIRMED = "HYPOTHESIS_CONFIRMED"
    REJECTED = "HYPOTHESIS_REJECTED"
    FAILED = "EXPERIMENT_FAILED"


STATUS_BY_CHECK = {
    CheckStatus.PASS: Status.CONFIRMED,
    CheckStatus.FAIL: Status.REJECTED,
    CheckStatus.UNKNOWN: Status.FAILED,
}
_CHECK_BY_STATUS = {status: check for check, status in STATUS_BY_CHECK.items()}


def shorten_status(status: str) -> str:
    """Return the form of a status that comparisons use in JSON: CONFIRMED, REJECTED or FAILED."""
    return status.removeprefix("HYPOTHESIS_").removeprefix("EXPERIMENT_")


def find_check_status(status: str) -> CheckStatus | None:
    """Return the verdict that a stored status is displayed as, or None for a run that has not finished."""
    return next((check for check, each in STATUS_BY_CHECK.items() if each == status), None)


def label_status(text: str) -> str:
    """Replace the stored statuses in a text with the verdicts that all tasks display.

    >>> label_status("HYPOTHESIS_REJECTED"), label_status("2 CONFIRMED, 1 FAILED")
    ('FAIL', '2 PASS, 1 INCONCLUSIVE')
    """
    for check, status in STATUS_BY_CHECK.items():
        text = text.replace(status, check.label).replace(shorten_status(status), check.label)
    return text


class SteadyStateLimits(Struct, frozen=True):
    """The steady-state limits, checked during the baseline and after recovery."""

    latency_ms: float = 200.0
    errors_percent: float = 0.1
    coverage_percent: float = 100.0


HYPOTHESIS_STRATEGIES = (
    "default", "before-method-only", "after-method-only", "during-method-only", "continuously", "skip",
)  # fmt: skip
ROLLBACK_STRATEGIES = ("default", "always", "never", "deviated")
DRY_RUNS = ("actions", "probes", "activities", "pause")


class Runtime(Struct, frozen=True):
    """Runtime options for an experiment, using Chaos Toolkit's terms."""

    hypothesis: str = "default"
    frequency_s: float = 1.0  # interval between hypothesis checks while the method runs
    fail_fast: bool = False  # the first failed check ends the method
    rollbacks: str = "default"
    dry: str = ""  # which activities a dry run skips; empty for a normal run
    # Values of `configuration` and `secrets` given on the command line.
    variables: Mapping[str, Any] = frozendict()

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
    """One activity in the method or the rollbacks. `kind` is empty for third-party activities, which run as written."""

    name: str
    raw: Mapping[str, Any]  # the activity as written in the file
    kind: str = ""
    target: str = ""
    params: Mapping[str, float] = frozendict()
    duration_s: float | None = None
    before_s: float = 0.0  # pause before the activity
    after_s: float = 0.0  # pause after the activity
    percent: float | None = None  # target total load, as a percentage of the peak
    peak: bool = False  # unthrottled load; later load steps are percentages of its throughput
    reverts: bool = False  # built-in activity that reverts this run's injections
    reverted_kind: str = ""  # if set, revert only this fault type
    path: str = ""  # location in the file, such as `method/0`

    @property
    def injects(self) -> bool:
        """Whether the step injects a built-in fault."""
        return bool(self.kind)

    @property
    def acts(self) -> bool:
        """Whether the step can change the cluster, as an injection or a third-party action."""
        return self.injects or self.raw.get("type") == "action"

    @property
    def is_custom_action(self) -> bool:
        return self.acts and not self.injects and not self.reverts

    @property
    def measured(self) -> bool:
        """Whether it is a load step, whose throughput is measured before the method continues."""
        return self.peak or self.percent is not None

    @property
    def summary(self) -> str:
        if self.injects:
            share = "" if self.percent is None else f", total load at {self.percent:g}% of peak"
            return f"{self.kind} on {self.target}{share}"
        if self.reverted_kind:
            return f"revert {self.reverted_kind}"
        return "revert all injections" if self.reverts else self.name


class ProbeResult(Struct, frozen=True):
    """The result of one probe in an experiment's steady-state hypothesis."""

    name: str
    met: bool | None  # None if it was not run
    message: str
    failed: bool = False  # the probe raised an error or returned no result


class HypothesisState(Struct, frozen=True):
    """The result of one steady-state hypothesis check, which compares each probe with its tolerance."""

    met: bool
    probes: tuple[ProbeResult, ...]

    @property
    def why(self) -> str:
        """A description of the first probe that is out of tolerance, or an empty string."""
        for probe in self.probes:
            if probe.met is False:
                return f"probe {probe.name}: {probe.message or 'out of tolerance'}"
        return ""

    @property
    def failed(self) -> bool:
        """Whether any probe raised an error or returned no result. Being out of tolerance does not count."""
        return any(p.failed for p in self.probes)


class Experiment(Struct, frozen=True):
    """A validated experiment file. `raw` is the complete file in Chaos Toolkit format."""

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
    rollbacks: tuple[Step, ...] = ()  # third-party activities; built-in faults are reverted automatically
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
    needs_canary: bool = False  # inject only if the canary records were written
    consistency: bool = False  # run the consistency check from baseline through recovery
    stale_reads: bool = False  # read from followers during the fault, which should fail the check
    widens: str = ""  # title of the smaller experiment that must be confirmed first
    lab: ScratchSpec | None = None  # the required scratch lab; None if any cluster works
    online_settings: tuple[ServerSetting, ...] = ()  # applied to the lab's running stores before the method
    runtime: Runtime = Runtime()
    context: Mapping[str, tuple[str, ...]] = frozendict()  # by `CONTEXT_LABELS`

    def add_approver(self, approver: str) -> Experiment:
        """Return a copy with the approver appended to `approved_by`, or the same experiment if that is not set.

        An empty `approver` records that the approval was not confirmed interactively.
        """
        if not self.approved_by:
            return self
        addition = f"; {approver}" if approver else ", in the file; not confirmed interactively"
        return replace(self, approved_by=self.approved_by + addition)

    @property
    def breaks(self) -> bool:
        """Whether the method can change the cluster. False for a dry run that skips actions."""
        return self.runtime.dry not in ("actions", "activities") and any(s.acts for s in self.method)

    @property
    def has_custom_actions(self) -> bool:
        """Whether the method has a third-party action, whose target and duration are unknown."""
        return any(step.is_custom_action for step in self.method)

    @property
    def name(self) -> str:
        """The file's name without its suffix, or the title if there is no file."""
        file_name = self.source.rpartition("/")[2]
        return file_name.rsplit(".", 1)[0] or self.title


class Sample(Struct, frozen=True):
    """The measurements from one poll. None means not measured."""

    t: float  # session seconds
    phase: str  # baseline, fault, recovery
    ops: float | None = None
    latency_ms: float | None = None
    errors_percent: float | None = None
    coverage_percent: float | None = None
    stores: int | None = None  # number of healthy stores
    members: int | None = None  # number of healthy PD members
    level: str = ""  # the cluster's health level
    deviating: tuple[str, ...] = ()  # components of open incidents
    rebalance_percent: float | None = None  # imbalance between the stores
    moving_s: float | None = None  # how long PD has been continuously moving replicas or leaders
    cpu_percent: float | None = None  # of the busiest store
    placement: int | None = None  # checksum of the per-store leader and replica counts
    reported_coverage_percent: float | None = None  # unlike `coverage_percent`, includes lost leaders that PD lists
    bad_sight: str = ""  # why monitoring data was unreliable; empty if it was reliable
    counted_by: str = "client"  # the source of `ops`, `latency_ms` and `errors_percent`, as `Workload.counted_by`
    is_tool_down: bool = False  # the load tool failed, so the client metrics are missing


class MeasuredLoad(Struct, frozen=True):
    """The measurements of one load step.

    Rates are total ops/s across all clients. `percent` and `offered` are None for the peak step, which is unthrottled.
    Latency and errors come from the monitored client.
    """

    step: str
    percent: float | None
    offered: float | None  # target rate
    reached: float  # achieved rate
    latency_ms: float | None
    errors_percent: float | None


class CriterionVerdict(Struct, frozen=True):
    criterion: str
    actual: str
    passed: bool | None  # None if it could not be measured
    meaning: str = ""


NOT_CHECKED = "not checked"  # starts the message of a waived gate


def is_waived(passed: bool | None, message: str) -> bool:
    """Return whether a gate passed only because its check was skipped. Stored runs record this only in the message."""
    return bool(passed) and message.startswith(NOT_CHECKED)


class GateResult(Struct, frozen=True):
    """The result of one gate, a condition required for a valid run."""

    name: str
    mandatory: bool
    passed: bool | None  # None if it cannot be evaluated, which fails a mandatory gate
    message: str

    @property
    def checked_result(self) -> bool | None:
        """The result to display. It is None for a waived gate, which does not fail the run but proves nothing."""
        return None if is_waived(self.passed, self.message) else self.passed


class RunMark(Struct, frozen=True):
    """An event of a run, for the timeline and the plot."""

    t: float
    what: str  # a `RunEvent` value
    message: str = ""

    @property
    def label(self) -> str:
        return RunEvent.find_label(self.what)


class ExecutedActivity(Struct, frozen=True):
    part: str  # method or rollbacks
    activity: Mapping[str, Any]
    succeeded: bool
    message: str
    began: float  # session seconds
    ended: float  # session seconds


class Run(Struct, frozen=True):
    """The record of one experiment run. Times are session seconds, except `began_wall` and `ended_wall`."""

    # Identity and result
    id: str
    experiment: Experiment
    status: Status
    rollback: Outcome
    why: str  # the reason for the status, in one sentence
    project: str
    mode: str  # a `Mode` value, such as LIVE
    began_wall: float
    ended_wall: float

    # Measurements
    samples: tuple[Sample, ...] = ()
    verdicts: tuple[CriterionVerdict, ...] = ()
    gates: tuple[GateResult, ...] = ()
    marks: tuple[RunMark, ...] = ()
    loads: tuple[MeasuredLoad, ...] = ()

    # Blast radius, detection and recovery
    intended: tuple[str, ...] = ()  # the components that the faults targeted
    deviated: tuple[str, ...] = ()  # the components that were affected, whether targeted or not
    detection_s: float | None = None  # time to detect
    seen: tuple[tuple[str, float], ...] = ()  # (source, time to detect after the first injection)
    explained: str = ""  # the console's diagnosis, and whether it was correct
    recovery_s: float | None = None  # time to recover
    unexpected: tuple[str, ...] = ()  # descriptions of unexpected behavior
    advice: tuple[str, ...] = ()
    reverts: tuple[str, ...] = ()  # the result of each revert, as text

    # Steady state and method
    steady_before: bool | None = None  # the steady state held before the method; None if not checked
    steady_after: bool | None = None
    hypothesis: tuple[HypothesisState | None, HypothesisState | None] = (None, None)  # before and after the method
    executed: tuple[ExecutedActivity, ...] = field(default=(), name="played")
    during: tuple[HypothesisState, ...] = ()  # the hypothesis checks made while the method ran

    # Early termination
    toolkit_status: str = "completed"  # Chaos Toolkit status: completed, failed, aborted or interrupted
    failed_fast: bool = False  # a failed check of the hypothesis ended the method early
    limit: bool = False  # an abort condition ended the run
    refused: str = ""  # refusal code, if the guard refused the fault

    # Reproduction
    record: str = ""  # path of the session recording
    rerun_command: str = ""  # the command that repeats the run
    how: str = ""  # the run conditions: seed, speed and version

    # Impact on the cluster and its clients
    effects: RunEffects = field(default_factory=RunEffects)
    manual_steps: tuple[str, ...] = ()  # rollback plan steps that must still be done manually
    outage_s: float | None = None  # longest time with no successful operation; None if not measured
    outage: str = ""  # outage summary shown next to the verdict
    periods: tuple[ImpactPeriod, ...] = ()  # periods of client impact
    apps: dict[str, ImpactSummary] = {}  # the impact on each SQL app, if there is a login
    slow_tail_s: float | None = None  # the slowdown that directly followed that outage; None if not measured
    tso_stall_s: float | None = None  # longest time that transactions were blocked; None if not measured
    check: CheckState | None = None  # the consistency check, with its verdict for the fault period
    crashes: tuple[Crash, ...] = ()  # any server crash rejects the hypothesis

    # Context
    versions: Mapping[str, str] = frozendict()  # server version by component
    roles: Mapping[str, str] = frozendict()  # the role of each server in `versions`
    repeats: str = ""  # for later runs of a `--repeat` series, the ID of the first run

    @property
    def start(self) -> float:
        """The session time of the first event or sample, which is time zero in the timeline and the chart."""
        first_times = []
        if self.marks:
            first_times.append(self.marks[0].t)
        if self.samples:
            first_times.append(self.samples[0].t)
        return min(first_times, default=0.0)

    @property
    def exit_code(self) -> ExitCode:
        if self.refused and self.rollback is Outcome.COMPLETE:
            return ExitCode.REFUSED
        return choose_exit_code(_CHECK_BY_STATUS[self.status], [self.rollback])
