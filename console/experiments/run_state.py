"""The mutable state of a run, and the `RunContext` interface through which a run uses the session."""

from __future__ import annotations

import itertools
import math
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from console.detect.crashes import OrderedEnd, list_ordered_ends
from console.impact.attribution import ImpactSummary
from console.model.application import DataStatus, Verification
from console.model.cluster import ClientErrorBurst, Cluster, Store
from console.model.component import Role
from console.model.consistency import CheckState
from console.model.crash import Crash
from console.model.election_settings import RaftSettings
from console.model.experiment import (
    ConnectionErrors,
    Experiment,
    HypothesisState,
    MeasuredLoad,
    PlayedActivity,
    RunEffects,
    RunMark,
    Sample,
    Step,
    StoreEffect,
    StoreUse,
)
from console.model.fault import DURATION_OVER, Injection, InjectionRequest, Outcome, Refusal, Revert
from console.model.fault_catalogue import FAULTS
from console.model.health.component_health import Condition, evaluate_components
from console.model.health.health_problems import find_health_problems, is_leaving
from console.model.incident import Incident
from console.model.measures import measure_store_cpu
from console.model.run_values import RunEvent
from console.model.scratch import ServerSetting
from console.model.vocabulary import ClientErrorKind
from console.util.quantity import parse_size
from console.util.structs import replace

POLL_S = 1.0  # The interval between the samples of a run.


class EffectWatch:
    """Tracks a fault's effects on stores and client connections.

    It compares three cluster snapshots: the last before the injection, the last before the revert, and the latest.
    """

    def __init__(self) -> None:
        self._cluster_before = self._cluster_under_fault = self._latest_cluster = Cluster()
        # A snapshot holds only the latest error burst, so earlier bursts are kept here, keyed by start time.
        self._bursts = defaultdict[tuple[str, ClientErrorKind], dict[float, ClientErrorBurst]](dict)

    def add_cluster(self, cluster: Cluster, *, injected: bool, reverted: bool) -> None:
        """Record the cluster snapshot for one sample."""
        self._latest_cluster = cluster
        if not injected:
            self._cluster_before = cluster
            return
        if not reverted:
            self._cluster_under_fault = cluster
        for key, burst in cluster.workload.complaints.items():
            if burst.at > self._cluster_before.t:
                self._bursts[key][burst.first] = burst

    def summarize_effects(self, began: float) -> RunEffects:
        """Return the effects so far.

        Args:
            began: The time of the first injection.
        """
        load = self._latest_cluster.workload
        secret_lines = None
        if load.last_line is not None and load.last_line > self._cluster_before.t:  # The client log is being read.
            secret_lines = load.secret_lines - self._cluster_before.workload.secret_lines

        # A region can appear in both PD lists, so the counts must not be added up.
        counts = self._latest_cluster.regions.counts
        short_counts = [counts[check] for check in ("miss-peer", "down-peer") if check in counts]
        return RunEffects(
            stores=_compare_stores(self._cluster_before, self._cluster_under_fault),
            connections=self._summarize_connection_errors(began),
            secret_lines=secret_lines,
            short_regions=max(short_counts, default=None),
            lost_replicas=_count_lost_replicas(self._cluster_before, self._cluster_under_fault),
        )

    def _summarize_connection_errors(self, began: float) -> tuple[ConnectionErrors, ...]:
        summaries = []
        for key, burst_by_start in self._bursts.items():
            last_burst = burst_by_start[max(burst_by_start)]
            summary = ConnectionErrors(
                *key,
                lines=sum(burst.count for burst in burst_by_start.values()),
                first_s=max(0.0, min(burst_by_start) - began),
                last_s=max(0.0, last_burst.at - began),
            )
            summaries.append(summary)
        return tuple(sorted(summaries, key=lambda errors: errors.first_s))


def _compare_stores(cluster_before: Cluster, cluster_under_fault: Cluster) -> tuple[StoreEffect, ...]:
    with_problems = {problem.component for problem in find_health_problems(cluster_under_fault)}
    effects = []
    for health in evaluate_components(cluster_under_fault, Role.STORE):
        store = cluster_under_fault.stores.get(health.name)
        pd = store.pd if store is not None else None
        has_room = False
        if pd is not None and not is_leaving(pd):
            # A store never holds two replicas of one region.
            has_room = (pd.regions or 0) < (cluster_under_fault.regions.total or 0)
        effects.append(
            StoreEffect(
                store=health.name,
                before=_measure_use(cluster_before.stores.get(health.name)),
                under_fault=_measure_use(None if health.condition is Condition.LOST else store),  # Stale if lost.
                condition=health.condition.value,
                spare=health.well and has_room and health.name not in with_problems,
            )
        )
    return tuple(effects)


def _count_lost_replicas(cluster_before: Cluster, cluster_under_fault: Cluster) -> tuple[int, int] | None:
    """Return the replicas on lost stores before and at the end of the fault, or None if none is lost or known."""
    lost_stores = {
        h.name for h in evaluate_components(cluster_under_fault, Role.STORE) if h.condition is Condition.LOST
    }
    counts_before = _list_region_counts(cluster_before, lost_stores)
    counts_under_fault = _list_region_counts(cluster_under_fault, lost_stores)
    if not lost_stores or len(counts_under_fault) != len(lost_stores):
        return None
    return sum(counts_before), sum(counts_under_fault)


def _list_region_counts(cluster: Cluster, names: set[str]) -> list[int]:
    """Return the region count of each of these stores that PD reports on."""
    return [store.pd.regions or 0 for store in cluster.stores.values() if store.name in names and store.pd]


def _measure_use(store: Store | None) -> StoreUse:
    if store is None or store.pd is None:
        return StoreUse()
    free = parse_size(store.pd.available)
    size = parse_size(store.pd.capacity)
    disk = 100 * (1 - free / size) if free is not None and size else None
    return StoreUse(store.pd.leaders, measure_store_cpu(store), disk)


class RunInterruptedError(RuntimeError):
    """A control in the experiment file interrupted the run."""


class RunContext(Protocol):
    """The session operations that an experiment needs. All times are session seconds."""

    def now(self) -> float: ...

    def cluster(self) -> Cluster: ...

    def list_incidents(self) -> Sequence[Incident]: ...

    async def list_crashes(self, ordered: Sequence[OrderedEnd], *, allows_kills: bool) -> tuple[Crash, ...]:
        """Return the server crashes since the run began."""

    def find_diagnosis(self, incident: str) -> tuple[str, str, float] | None:
        """Return an incident's current diagnosis as (fault, component, confidence), or None."""

    def level(self) -> str: ...

    def find_halt_reason(self) -> str:
        """Return why the run must stop, such as the kill switch, or an empty string to continue."""

    async def sleep(self, seconds: float) -> None: ...

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal: ...

    async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
        """Revert and verify this experiment's injections.

        Args:
            reason: Why they are being reverted.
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
    """The record of a run in progress. `Execution` updates it, and `evaluate_run` turns it into the result."""

    experiment: Experiment
    samples: list[Sample] = field(default_factory=list)
    marks: list[RunMark] = field(default_factory=list)
    loads: list[MeasuredLoad] = field(default_factory=list)
    played: dict[int, PlayedActivity] = field(default_factory=dict)  # Keyed by start order.
    numbers: Iterator[int] = field(default_factory=itertools.count)
    injections: list[Injection] = field(default_factory=list)
    stores: frozenset[str] = frozenset()  # Store names at the start of the method.
    incidents: dict[str, Incident] = field(default_factory=dict)
    explanations: list[tuple[str, str, float]] = field(default_factory=list)  # Diagnoses just before the revert.
    hypothesis: list[HypothesisState | None] = field(default_factory=lambda: [None, None])  # Before and after.
    during: list[HypothesisState] = field(default_factory=list)  # Hypothesis results during the method.
    hypothesis_due: bool = False  # Whether the run has reached the first hypothesis check.
    deviated: str = ""  # Why the file's hypothesis failed after the method.
    failed_fast: str = ""  # Why the hypothesis failed during the method, if `fail_fast` is set.
    interrupted: str = ""  # Why a control or a process exit interrupted the run.
    # Non-fatal failures, such as failed probes in the method.
    minor_failures: list[str] = field(default_factory=list)
    reverts: tuple[Revert, ...] = ()
    reverted_at: dict[str, float] = field(default_factory=dict)  # By injection ID, for reverts by a method step.
    phase: str = "baseline"
    refusal: Refusal | None = None
    unsteady: list[str] = field(default_factory=list)
    unsteady_after: list[str] = field(default_factory=list)
    aborted: str = ""
    limit: bool = False  # Whether the abort came from a cluster metric, not an operator or stale monitoring.
    broken: str = ""  # The activity that failed, and why.
    steady_before: bool | None = None
    steady_after: bool | None = None
    began: float | None = None  # Time of the first injection.
    revert_began: float | None = None
    recovered: float | None = None
    canary: tuple[bool | None, str] = (None, "no canary was written")
    unchecked: str = ""  # Why the optional canary was not written.
    effect_watch: EffectWatch = field(default_factory=EffectWatch)
    check: CheckState | None = None  # This run's consistency check.
    raft: RaftSettings | None = None  # From the store with the longest election timeout. None if not read.
    impact: ImpactSummary | None = None  # Client impact since the first injection.
    application_lag_s: float | None = None  # The longest so far. None unless both app and cluster are measured.
    verification: Verification | None = None  # The app's data check after recovery. None without an app.
    crashes: tuple[Crash, ...] = ()  # Set at the end of the run.

    def list_ordered_ends(self) -> list[OrderedEnd]:
        """Return the periods in which process exits are expected: from each injection until its revert is verified."""
        revert_ends = [mark.t for mark in self.marks if mark.what == RunEvent.REVERT_FINISHED]
        revert_ended = revert_ends[0] if revert_ends else math.inf
        ordered_ends = []
        for injection in self.injections:
            called_at = injection.called or self.began or 0.0
            until = self.reverted_at.get(injection.id, revert_ended)
            ordered_ends += list_ordered_ends(injection, called_at, until)
        if self.revert_began is None:
            return ordered_ends
        return [end._replace(revert_began=self.revert_began) for end in ordered_ends]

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
        if self.interrupted:
            return "interrupted"
        if self.aborted or self.refusal is not None:
            return "aborted"
        steady_state = self.hypothesis[1] or self.hypothesis[0]
        if steady_state is not None and steady_state.failed:
            return "failed"
        return "failed" if self.failed_fast and not self.deviated else "completed"

    def describe_end(self) -> str:
        """Return a one-line reason for reverting this run's faults."""
        if self.interrupted:
            return f"the run was interrupted: {self.interrupted}"
        if self.refusal is not None:
            return f"a step was refused: {self.refusal.reason}"
        if failure := self.broken or self.failed_fast:
            return f"the run failed: {failure}"
        return self.aborted or DURATION_OVER

    @property
    def rollback(self) -> Outcome:
        """The worst outcome of all reverts, or COMPLETE if there was nothing to revert."""
        outcomes = [revert.outcome for revert in self.reverts]
        if Outcome.FAILED in outcomes:
            return Outcome.FAILED
        if Outcome.PARTIAL in outcomes:
            return Outcome.PARTIAL
        return Outcome.COMPLETE
