"""The state of a run with its effects on stores and connections, and the interface by which it reaches the session."""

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


class EffectWatch:
    """The cluster right before the fault, at the end of the fault and now, and the client's errors in between."""

    def __init__(self) -> None:
        self._cluster_before = self._cluster_under_fault = self._latest_cluster = Cluster()
        # A cluster holds only the newest burst of errors, so the earlier ones are kept here, by their start.
        self._bursts = defaultdict[tuple[str, ClientErrorKind], dict[float, ClientErrorBurst]](dict)

    def add_cluster(self, cluster: Cluster, *, injected: bool, reverted: bool) -> None:
        """Add the cluster of one sample."""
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
        counts = self._latest_cluster.regions.counts
        is_log_read = load.last_line is not None and load.last_line > self._cluster_before.t
        connections = (
            ConnectionErrors(
                *key,
                lines=sum(burst.count for burst in bursts.values()),
                first_s=max(0.0, min(bursts) - began),
                last_s=max(0.0, bursts[max(bursts)].at - began),
            )
            for key, bursts in self._bursts.items()
        )
        return RunEffects(
            stores=_compare_stores(self._cluster_before, self._cluster_under_fault),
            connections=tuple(sorted(connections, key=lambda errors: errors.first_s)),
            secret_lines=load.secret_lines - self._cluster_before.workload.secret_lines if is_log_read else None,
            # A region can be in both of PD's lists.
            short_regions=max((counts[check] for check in ("miss-peer", "down-peer") if check in counts), default=None),
            lost_replicas=_count_lost_replicas(self._cluster_before, self._cluster_under_fault),
        )


def _compare_stores(cluster_before: Cluster, cluster_under_fault: Cluster) -> tuple[StoreEffect, ...]:
    with_problems = {problem.component for problem in find_health_problems(cluster_under_fault)}
    effects = []
    for health in evaluate_components(cluster_under_fault, Role.STORE):
        store = cluster_under_fault.stores.get(health.name)
        pd = store.pd if store is not None else None
        # A store never holds two replicas of one region.
        has_room = (
            pd is not None and (pd.regions or 0) < (cluster_under_fault.regions.total or 0) and not is_leaving(pd)
        )
        effects.append(
            StoreEffect(
                store=health.name,
                before=_measure_use(cluster_before.stores.get(health.name)),
                under_fault=_measure_use(None if health.condition is Condition.LOST else store),  # its figures are old
                condition=health.condition.value,
                spare=health.well and has_room and health.name not in with_problems,
            )
        )
    return tuple(effects)


def _count_lost_replicas(cluster_before: Cluster, cluster_under_fault: Cluster) -> tuple[int, int] | None:
    lost_stores = {
        h.name for h in evaluate_components(cluster_under_fault, Role.STORE) if h.condition is Condition.LOST
    }
    first, last = (
        [s.pd.regions or 0 for s in cluster.stores.values() if s.name in lost_stores and s.pd]
        for cluster in (cluster_before, cluster_under_fault)
    )
    return (sum(first), sum(last)) if lost_stores and len(last) == len(lost_stores) else None


def _measure_use(store: Store | None) -> StoreUse:
    if store is None or store.pd is None:
        return StoreUse()
    free = parse_size(store.pd.available)
    size = parse_size(store.pd.capacity)
    disk = 100 * (1 - free / size) if free is not None and size else None
    return StoreUse(store.pd.leaders, measure_store_cpu(store), disk)


class RunInterruptedError(RuntimeError):
    """A control of the file ended the experiment; the message is one line with the reason."""


class RunContext(Protocol):
    """The part of a session that an experiment uses. Seconds are session seconds."""

    def now(self) -> float: ...

    def cluster(self) -> Cluster: ...

    def list_incidents(self) -> Sequence[Incident]: ...

    async def list_crashes(self, ordered: Sequence[OrderedEnd], *, allows_kills: bool) -> tuple[Crash, ...]:
        """Return the crashes of servers since the run began."""

    def find_diagnosis(self, incident: str) -> tuple[str, str, float] | None:
        """Return the present diagnosis of an incident: fault, component, confidence."""

    def level(self) -> str: ...

    def find_halt_reason(self) -> str:
        """Return why the run must stop (the kill switch was pressed); empty if it may go on."""

    async def sleep(self, seconds: float) -> None: ...

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal: ...

    async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
        """Revert and verify the injections of this experiment.

        Args:
            reason: What ends them.
            kind: Only those of this kind.
        """

    def is_still_injected(self, injections: Sequence[Injection]) -> bool:
        """Return whether all of these are still in effect: none has expired or was reverted."""

    async def perform_activity(self, step: Step) -> str:
        """Run another provider's activity; return one line of result.

        Raises RuntimeError, or its subclass Interrupted if a control ended it.
        """

    async def evaluate_hypothesis(self, sample: Sample, phase: str) -> HypothesisState | None:
        """Evaluate the file's own hypothesis: before, during or after the method; return None if it has none.

        Raises RuntimeError, or its subclass Interrupted.
        """

    async def apply_controls(
        self, level: str, scope: str, step: Step | None = None, state: Mapping[str, Any] | None = None
    ) -> None:
        """Apply the file's controls of a level (experiment, method, rollback; activity, of `step`), `before` or `after`
        it.

        Raises RuntimeError, or its subclass Interrupted.

        Args:
            state: The result of that level.
        """

    async def write_canary(self) -> tuple[bool | None, str]:
        """Write checksummed records; return whether they are written (None: there is no client that could), and why
        not."""

    async def read_canary(self) -> tuple[bool | None, str]:
        """Read the records back; return whether all are as written (None: not checkable), and a message."""

    async def start_check(self) -> CheckState | Refusal:
        """Start the consistency check, and wait until it records."""

    def set_stale_reads(self, on: bool) -> None: ...

    async def set_online(self, setting: ServerSetting) -> None:
        """Change a raftstore setting of running stores in the run's own scratch lab. Raises PlatformError."""

    async def stop_check(self) -> CheckState | None:
        """End the check, and return its state once it has read and removed its keys."""


@dataclass
class RunState:
    """Everything that has happened in a run so far."""

    experiment: Experiment
    samples: list[Sample] = field(default_factory=list)
    marks: list[RunMark] = field(default_factory=list)
    loads: list[MeasuredLoad] = field(default_factory=list)
    played: dict[int, PlayedActivity] = field(default_factory=dict)  # by number, in the order of their beginning
    numbers: Iterator[int] = field(default_factory=itertools.count)
    injections: list[Injection] = field(default_factory=list)
    stores: frozenset[str] = frozenset()  # the names of the stores when the method began
    incidents: dict[str, Incident] = field(default_factory=dict)
    explanations: list[tuple[str, str, float]] = field(default_factory=list)  # diagnoses right before the revert
    hypothesis: list[HypothesisState | None] = field(default_factory=lambda: [None, None])  # before, after
    during: list[HypothesisState] = field(default_factory=list)  # the checks made while the method ran
    hypothesis_due: bool = False  # True once the file's hypothesis was due for the first time
    deviated: str = ""  # why the file's hypothesis did not hold after the method
    failed_fast: str = ""  # why it did not hold during the method, if that was to end the method
    interrupted: str = ""  # by a control of the file, or by the end of the process
    # Failed probes of the method, and other failures that end nothing.
    minor_failures: list[str] = field(default_factory=list)
    reverts: tuple[Revert, ...] = ()
    reverted_at: dict[str, float] = field(default_factory=dict)  # by injection, if a step of the method reverted it
    phase: str = "baseline"
    refusal: Refusal | None = None
    unsteady: list[str] = field(default_factory=list)
    unsteady_after: list[str] = field(default_factory=list)
    aborted: str = ""
    limit: bool = False  # an abort condition on the cluster ended the run, not an operator or missing measurements
    broken: str = ""  # the activity that failed, and why
    steady_before: bool | None = None
    steady_after: bool | None = None
    began: float | None = None  # time of the first injection
    revert_began: float | None = None
    recovered: float | None = None
    canary: tuple[bool | None, str] = (None, "no canary was written")
    unchecked: str = ""  # why no canary was written although the file leaves it open
    effect_watch: EffectWatch = field(default_factory=EffectWatch)
    check: CheckState | None = None  # the consistency check of this run
    raft: RaftSettings | None = None  # of the store with the longest election; None if they were not read
    impact: ImpactSummary | None = None  # since the first injection; None before it
    application_lag_s: float | None = None  # the longest so far; None unless both it and the cluster are measured
    verification: Verification | None = None  # of the app's data after the recovery; None without an app
    crashes: tuple[Crash, ...] = ()  # known at the end of the run

    def list_ordered_ends(self) -> list[OrderedEnd]:
        """Return when the faults of this run may end processes: each from its call until its revert is verified."""
        put_back = next((mark.t for mark in self.marks if mark.what == RunEvent.REVERT_FINISHED), math.inf)
        ordered_ends = []
        for injection in self.injections:
            called_at = injection.called or self.began or 0.0
            until = self.reverted_at.get(injection.id, put_back)
            ordered_ends += list_ordered_ends(injection, called_at, until)
        if self.revert_began is None:
            return ordered_ends
        return [end._replace(revert_began=self.revert_began) for end in ordered_ends]

    @property
    def has_destroyed_lab(self) -> bool:
        """Whether the revert of this run is a fresh lab, which shows nothing of the run's cluster any more."""
        return any(FAULTS[injection.kind].destroys_data for injection in self.injections)

    @property
    def failed_verification(self) -> Verification | None:
        """The result of the app's verify command, if it failed after this run's faults."""
        has_failed = self.verification is not None and self.verification.status is DataStatus.FAILED
        return self.verification if has_failed else None

    def evaluate_check(self) -> CheckState | None:
        """Return the check with its verdict on the time of the fault, which needs operations that met it."""
        if self.check is None:
            return None
        analysis = self.check.evaluate_window(
            math.inf if self.began is None else self.began, math.inf if self.revert_began is None else self.revert_began
        )
        return replace(self.check, analysis=analysis)

    @property
    def effects(self) -> RunEffects:
        """The effects on stores and connections so far; none where nothing was injected."""
        return RunEffects() if self.began is None else self.effect_watch.summarize_effects(self.began)

    @property
    def toolkit_status(self) -> str:
        """Chaos Toolkit's word for the end of this run: completed, failed, aborted or interrupted."""
        if self.interrupted:
            return "interrupted"
        if self.aborted or self.refusal is not None:
            return "aborted"
        steady_state = self.hypothesis[1] or self.hypothesis[0]
        if steady_state is not None and steady_state.failed:
            return "failed"
        return "failed" if self.failed_fast and not self.deviated else "completed"

    def describe_end(self) -> str:
        """Say in one line why the faults of this run are reverted."""
        if self.interrupted:
            return f"the run was interrupted: {self.interrupted}"
        if self.refusal is not None:
            return f"a step was refused: {self.refusal.reason}"
        if failure := self.broken or self.failed_fast:
            return f"the run failed: {failure}"
        return self.aborted or DURATION_OVER

    @property
    def rollback(self) -> Outcome:
        """The worst outcome of all reverts; COMPLETE if there was nothing to revert."""
        outcomes = [r.outcome for r in self.reverts]
        return next((o for o in (Outcome.FAILED, Outcome.PARTIAL) if o in outcomes), Outcome.COMPLETE)
