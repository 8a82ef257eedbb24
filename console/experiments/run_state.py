"""The mutable state of a run, and the `RunContext` interface through which a run uses the session."""

import itertools
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from console.model.application import DataStatus, Verification
from console.model.checks import CheckResult
from console.model.clients.client_impact import ClientImpact
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.consistency import CheckState
from console.model.crash import Crash
from console.model.experiment import (
    ExecutedActivity,
    Experiment,
    HypothesisState,
    MeasuredLoad,
    RunEffects,
    RunMark,
    Sample,
    Step,
)
from console.model.fault import DURATION_OVER, Injection, InjectionRequest, Outcome, Refusal, Revert
from console.model.fault_types import FAULTS
from console.model.incidents.incident import Incident
from console.model.results.run_values import RunEvent
from console.model.scratch import ServerSetting
from console.model.servers.election_settings import RaftSettings
from console.monitor.detect.crashes import ExpectedExit, list_expected_exits
from console.util.structs import replace

from .effect_watch import EffectWatch

POLL_S = 1.0  # The interval between the samples of a run.


class DiagnosisSummary(NamedTuple):
    fault: str
    component: str
    confidence: float


class CanaryResult(NamedTuple):
    is_intact: bool | None  # None if they were not checked.
    message: str


class FaultEnd(NamedTuple):
    t: float
    is_requested: bool  # The run reverted the fault, as opposed to finding that it had expired or was gone.


_NO_CANARY = CanaryResult(None, "no canary was written")


class RunInterruptedError(RuntimeError):
    """A control in the experiment file interrupted the run."""


class RunContext(Protocol):
    """The session operations that an experiment needs. All times are session seconds."""

    def now(self) -> float: ...

    def cluster(self) -> Cluster: ...

    def list_incidents(self) -> Sequence[Incident]: ...

    def measure_impact(self, since: float | None = None) -> ClientImpact:
        """Return the client impact. All time after `since` counts as a fault, until the run ends."""

    async def list_crashes(self, expected_exits: Sequence[ExpectedExit], *, allows_kills: bool) -> tuple[Crash, ...]:
        """Return the server crashes since the run began, other than the exits that its faults explain."""

    def find_diagnosis(self, incident: str) -> DiagnosisSummary | None:
        """Return an incident's current diagnosis, or None."""

    def level(self) -> str: ...

    def find_halt_reason(self) -> str:
        """Return why the run must stop, such as the kill switch, or an empty string to continue."""

    async def sleep(self, seconds: float) -> None: ...

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal: ...

    async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
        """Revert and verify this experiment's injections.

        Args:
            kind: If set, revert only this fault type.
        """

    def is_still_injected(self, injections: Sequence[Injection]) -> bool:
        """Return whether all of these injections are still active, and have not expired or been reverted."""

    async def perform_activity(self, step: Step) -> str:
        """Run a third-party activity and return its output as a single line.

        Raises RuntimeError on failure, or RunInterruptedError if a control interrupts the run.
        """

    async def evaluate_hypothesis(self, sample: Sample, phase: str) -> HypothesisState | None:
        """Evaluate the file's hypothesis before, during or after the method. Return None if it has none.

        Raises RuntimeError on failure, or RunInterruptedError if a control interrupts the run.
        """

    async def apply_controls(
        self, level: str, scope: str, step: Step | None = None, state: Mapping[str, Any] | None = None
    ) -> None:
        """Apply the file's `before` or `after` controls for a level: experiment, method, rollback or activity.

        Raises RuntimeError on failure, or RunInterruptedError if a control interrupts the run.

        Args:
            step: The activity, if `level` is `activity`.
            state: The result of that level.
        """

    async def write_canary(self) -> tuple[bool | None, str]:
        """Write checksummed canary records and return `(written, failure reason)`.

        `written` is None if no client is available to write them.
        """

    async def read_canary(self) -> tuple[bool | None, str]:
        """Verify the canary records and return `(intact, message)`. `intact` is None if they cannot be checked."""

    async def start_check(self) -> CheckState | Refusal:
        """Start the consistency check and wait until it is recording."""

    def set_stale_reads(self, on: bool) -> None: ...

    async def set_online(self, setting: ServerSetting) -> None:
        """Change a raftstore setting on the running stores of the run's scratch lab. Raises PlatformError."""

    async def stop_check(self) -> CheckState | None:
        """Stop the check, and return its state after it has read and deleted its keys."""


@dataclass
class RunState:
    """The record of a run in progress. `Execution` updates it, and `evaluate_run` turns it into the result.

    Times are session seconds. A `*_reason` field is empty unless the event that it explains has happened.
    """

    experiment: Experiment

    # Updated throughout the run
    phase: str = "baseline"  # Then "fault", then "recovery".
    samples: list[Sample] = field(default_factory=list)
    marks: list[RunMark] = field(default_factory=list)  # The run's timeline.
    loads: list[MeasuredLoad] = field(default_factory=list)
    effect_watch: EffectWatch = field(default_factory=EffectWatch)
    check: CheckState | None = None  # This run's consistency check.
    minor_failures: list[str] = field(default_factory=list)  # Non-fatal, such as failed probes in the method.

    # Baseline
    steady_before: bool | None = None  # None until evaluated.
    unsteady_before_reasons: list[str] = field(default_factory=list)
    canary_skip_reason: str = ""  # Why the optional canary records were not written.

    # Method
    began: float | None = None  # Time of the first injection or custom action.
    stores: frozenset[str] = frozenset()  # Store names at the start of the method.
    injections: list[Injection] = field(default_factory=list)
    fault_ends: dict[str, FaultEnd] = field(default_factory=dict)  # By injection ID.
    unlocated: list[str] = field(default_factory=list)  # Servers that a host or zone fault may have missed.
    # Finished method steps and rollbacks, keyed by the number that each drew when it started. Background steps can
    # finish out of order.
    activities: dict[int, ExecutedActivity] = field(default_factory=dict)
    activity_numbers: Iterator[int] = field(default_factory=itertools.count)
    incidents: dict[str, Incident] = field(default_factory=dict)
    raft: RaftSettings | None = None  # From the store with the longest election timeout. None if not read.
    impact: ImpactSummary | None = None  # Client impact since the first injection.
    workload_check: CheckResult | None = None  # Whether the clients use this cluster. None before the first injection.
    is_client_unproven: bool = False  # The client that the samples come from may not use this cluster.
    application_lag_s: float | None = None  # The longest so far. None unless both app and cluster are measured.

    # The file's own steady-state hypothesis. A result is None if there is no hypothesis or it was not evaluated.
    has_reached_hypothesis: bool = False  # Whether the run got as far as the first evaluation.
    hypothesis_before: HypothesisState | None = None
    hypothesis_during: list[HypothesisState] = field(default_factory=list)
    hypothesis_after: HypothesisState | None = None
    deviation_reason: str = ""  # Why the hypothesis failed after the method.

    # Why the run stopped early. Several can be set at once.
    refusal: Refusal | None = None  # The guard or a precondition refused a step.
    failure_reason: str = ""  # The activity that failed, and why.
    fail_fast_reason: str = ""  # Why the hypothesis failed during the method, if `fail_fast` is set.
    interrupt_reason: str = ""  # Why a control or a process exit interrupted the run.
    abort_reason: str = ""  # The abort condition that tripped, or why the session halted the run.
    has_hit_limit: bool = False  # Whether the abort came from a cluster metric, not an operator or stale monitoring.

    # Revert and recovery
    diagnoses: list[DiagnosisSummary] = field(default_factory=list)  # As of just before the revert.
    revert_began: float | None = None
    reverts: tuple[Revert, ...] = ()
    reverted_at: dict[str, float] = field(default_factory=dict)  # By injection ID, for reverts by a method step.
    recovered: float | None = None  # The time at which the steady state returned.
    steady_after: bool | None = None  # None until evaluated.
    unsteady_after_reasons: list[str] = field(default_factory=list)
    canary: CanaryResult = _NO_CANARY
    verification: Verification | None = None  # The app's data check after recovery. None without an app.
    crashes: tuple[Crash, ...] = ()

    @property
    def has_injected(self) -> bool:
        """Whether a fault was injected. A custom action counts, because it may itself be the fault."""
        return self.began is not None

    @property
    def is_partly_applied(self) -> bool:
        """Whether an injection failed midway, so that it may have taken effect."""
        return self.refusal is not None and self.refusal.code.was_attempted

    def record_fault_ends(self, context: RunContext, *, reverted_kind: str | None = None) -> None:
        """Record which faults have ended since the last call.

        Args:
            reverted_kind: The fault type that the run is about to revert, or an empty string for all types.
        """
        for injection in self.injections:
            is_active = context.is_still_injected([injection])
            if not is_active or reverted_kind in ("", injection.kind):
                self.fault_ends.setdefault(injection.id, FaultEnd(context.now(), is_requested=is_active))

    @property
    def faults_ended(self) -> float | None:
        """When the last fault expired or its revert began. One-shot faults and custom actions last until the revert."""
        ends = [self.fault_ends.get(each.id) if each.state.live else None for each in self.injections]
        if self.revert_began is None or not ends or None in ends or self.experiment.has_custom_actions:
            return self.revert_began
        return min(self.revert_began, max(end.t for end in ends if end is not None))

    def list_expected_exits(self) -> list[ExpectedExit]:
        """Return the periods in which process exits are expected: from each injection until its revert is verified."""
        revert_ends = [mark.t for mark in self.marks if mark.what == RunEvent.REVERT_FINISHED]
        revert_ended = revert_ends[0] if revert_ends else math.inf
        expected_exits = []
        for injection in self.injections:
            called_at = injection.called or self.began or 0.0
            until = self.reverted_at.get(injection.id, revert_ended)
            expected_exits += list_expected_exits(injection, called_at, until)
        if self.revert_began is None:
            return expected_exits
        return [period._replace(revert_began=self.revert_began) for period in expected_exits]

    @property
    def has_destroyed_lab(self) -> bool:
        """Whether reverting this run recreates the lab, so that recovery cannot be measured."""
        return any(FAULTS[injection.kind].destroys_data for injection in self.injections)

    @property
    def failed_verification(self) -> Verification | None:
        """The result of the app's verify command, if it failed after this run's faults."""
        has_failed = self.verification is not None and self.verification.status is DataStatus.FAILED
        return self.verification if has_failed else None

    def refresh_check(self, cluster: Cluster) -> None:
        """Update this run's consistency check from a cluster snapshot, while the check is running."""
        if not self.check or not self.check.is_running:
            return
        if cluster.consistency and cluster.consistency.run == self.check.run:
            self.check = cluster.consistency

    def evaluate_check(self) -> CheckState | None:
        """Return the consistency check with its verdict for the fault period, or None if the run has no check.

        The check can pass only if operations ran during that period.
        """
        if self.check is None:
            return None
        window_start = math.inf if self.began is None else self.began
        window_end = math.inf if self.revert_began is None else self.revert_began
        analysis = self.check.evaluate_window(window_start, window_end)
        return replace(self.check, analysis=analysis)

    @property
    def effects(self) -> RunEffects:
        """The effects on stores and connections so far. Empty if nothing was injected."""
        return RunEffects() if self.began is None else self.effect_watch.summarize_effects(self.began)

    @property
    def toolkit_status(self) -> str:
        """The run's Chaos Toolkit status: completed, failed, aborted or interrupted."""
        if self.interrupt_reason:
            return "interrupted"
        if self.abort_reason or self.refusal is not None:
            return "aborted"
        last_hypothesis = self.hypothesis_after or self.hypothesis_before
        if last_hypothesis is not None and last_hypothesis.failed:
            return "failed"
        return "failed" if self.fail_fast_reason and not self.deviation_reason else "completed"

    def describe_end(self) -> str:
        """Return a one-line reason for reverting this run's faults."""
        if self.interrupt_reason:
            return f"the run was interrupted: {self.interrupt_reason}"
        if self.refusal is not None:
            return f"a step was refused: {self.refusal.reason}"
        if failure := self.failure_reason or self.fail_fast_reason:
            return f"the run failed: {failure}"
        return self.abort_reason or DURATION_OVER

    @property
    def rollback(self) -> Outcome:
        """The worst outcome of all reverts, or COMPLETE if there was nothing to revert."""
        outcomes = [revert.outcome for revert in self.reverts]
        if Outcome.FAILED in outcomes:
            return Outcome.FAILED
        if Outcome.PARTIAL in outcomes:
            return Outcome.PARTIAL
        return Outcome.COMPLETE
