"""The state of a run, and the interface through which it reaches the session and its cluster."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from console.model.cluster import Cluster
from console.model.experiment import (
    Experiment,
    HypothesisState,
    MeasuredLoad,
    PlayedActivity,
    RunEffects,
    RunMark,
    Sample,
    Step,
)
from console.model.fault import DURATION_OVER, Injection, InjectionRequest, Outcome, Refusal, Revert
from console.model.incident import Incident

from .effect_watch import EffectWatch


class Interrupted(RuntimeError):
    """A control of the file ended the experiment; the message is one line with the reason."""


class RunContext(Protocol):
    """The part of a session that an experiment uses. Seconds are session seconds."""

    def now(self) -> float: ...

    def cluster(self) -> Cluster: ...

    def list_incidents(self) -> Sequence[Incident]: ...

    def find_diagnosis(self, incident: str) -> tuple[str, str, float] | None:
        """Return the present diagnosis of an incident: fault, component, confidence."""

    def level(self) -> str: ...

    def find_halt_reason(self) -> str:
        """Return why the run must stop (the kill switch was pressed); empty if it may go on."""

    async def sleep(self, seconds: float) -> None: ...

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal: ...

    async def revert(self, reason: str) -> tuple[Revert, ...]:
        """Revert and verify all injections of this experiment. `reason`: what ends them."""

    def is_still_injected(self, injections: Sequence[Injection]) -> bool:
        """Return whether all of these are still in effect: none has expired or was reverted."""

    async def perform_activity(self, step: Step) -> str:
        """Run another provider's activity; return one line of result. Raises RuntimeError, or its subclass Interrupted
        if a control ended it."""

    async def evaluate_hypothesis(self, sample: Sample, when: str) -> HypothesisState | None:
        """Evaluate the file's own hypothesis: before, during or after the method; return None if it has none. Raises
        RuntimeError, or its subclass Interrupted."""

    async def apply_controls(
        self, level: str, scope: str, step: Step | None = None, state: Mapping[str, Any] | None = None
    ) -> None:
        """Apply the file's controls of a level (experiment, method, rollback; activity, of `step`), `before` or `after`
        it. `state`: the result of that level. Raises RuntimeError, or its subclass Interrupted."""

    async def write_canary(self) -> tuple[bool | None, str]:
        """Write checksummed records; return whether they are written (None: there is no client that could), and why
        not."""

    async def read_canary(self) -> tuple[bool | None, str]:
        """Read the records back; return whether all are as written (None: not checkable), and a message."""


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
    minor_failures: list[str] = field(
        default_factory=list
    )  # failed probes of the method, and other failures that end nothing
    reverts: tuple[Revert, ...] = ()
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

    @property
    def effects(self) -> RunEffects:
        """The effects on stores and connections so far; none where nothing was injected."""
        return RunEffects() if self.began is None else self.effect_watch.summarize_effects(self.began)

    @property
    def fault_samples(self) -> Sequence[Sample]:
        """All samples, or none where nothing was injected: what they show then is no effect of a fault."""
        return self.samples if self.began is not None else ()

    @property
    def toolkit_status(self) -> str:
        """Chaos Toolkit's word for the end of this run: completed, failed, aborted or interrupted."""
        if self.interrupted:
            return "interrupted"
        if self.aborted or self.refusal is not None:
            return "aborted"
        asked = self.hypothesis[1] or self.hypothesis[0]
        if asked is not None and asked.failed:
            return "failed"
        return "failed" if self.failed_fast and not self.deviated else "completed"

    def describe_end(self) -> str:
        """Say in one line why the faults of this run are reverted."""
        if self.interrupted:
            return f"the run was interrupted: {self.interrupted}"
        if self.refusal is not None:
            return f"a step was refused: {self.refusal.reason}"
        if failure := self.broken or self.failed_fast:
            return f"the run has failed: {failure}"
        return self.aborted or DURATION_OVER

    @property
    def rollback(self) -> Outcome:
        """The worst outcome of all reverts; COMPLETE if there was nothing to revert."""
        outcomes = [r.outcome for r in self.reverts]
        return next((o for o in (Outcome.FAILED, Outcome.PARTIAL) if o in outcomes), Outcome.COMPLETE)
