"""Rehearses an experiment by briefly injecting each step and reverting it twice.

This tests every revert before a real run depends on it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from msgspec import Struct

from console.experiments import criteria
from console.faults.revert_procedure import find_worst_outcome
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Step
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal, Revert
from console.model.refusal_code import RefusalCode
from console.model.run_values import RunEvent
from console.storage import audit
from console.util.structs import replace

from .harness import RunHarness

StepListener = Callable[[str, str], None]
POLL_S = 1.0


class RehearsedStep(Struct, frozen=True):
    """The plan or result of one rehearsed step."""

    step: str
    what: str
    targets: tuple[str, ...] = ()
    undo: str = ""
    refusal: Refusal | None = None  # Why the step was not injected.
    outcome: Outcome | None = None
    message: str = ""


class Rehearsal:
    """Rehearses one experiment in a session. Calls `emit(event, message)` at every step."""

    def __init__(self, harness: RunHarness, experiment: Experiment, emit: StepListener) -> None:
        self._harness = harness
        self._session = harness.session
        self._lab = harness.actor.lab
        self._experiment = experiment
        self._emit = emit

    async def plan_steps(self) -> list[RehearsedStep]:
        """Return each step's targets, refusal and revert method, without changing the cluster."""
        refusal = await self._harness.check_blast_radius(self._experiment)
        steps = []
        if refusal:
            steps.append(RehearsedStep("blast radius", "", refusal=refusal))
        for step in self._experiment.method:
            steps.append(await self._plan_step(step))
        return steps

    async def run(self, hold_s: float) -> list[RehearsedStep]:
        """Wait for the steady state, then inject each step, hold it for `hold_s` seconds and revert it twice.

        Stops at the first step that is refused or not fully reverted. Injections are always reverted.
        """
        if refusal := await self._check_start():
            return [RehearsedStep("steady state", "", refusal=refusal)]
        if self._experiment.approved_by:
            approval = {"title": self._experiment.title, "approved_by": self._experiment.approved_by}
            await audit.append(self._harness.db, "experiment", "approval", approval)
        rehearsed_steps: list[RehearsedStep] = []
        for step in self._experiment.method:
            planned_step = await self._plan_step(step)
            if planned_step.refusal is None and step.injects:
                planned_step = await self._rehearse_step(step, planned_step, hold_s)
            rehearsed_steps.append(planned_step)
            if planned_step.refusal is not None or planned_step.outcome not in (None, Outcome.COMPLETE):
                break

        outcomes = []
        for rehearsed in rehearsed_steps:
            refusal_code = rehearsed.refusal.code if rehearsed.refusal else None
            outcomes.append({"step": rehearsed.step, "outcome": rehearsed.outcome, "refused": refusal_code})
        await audit.append(
            self._harness.db, "experiment", "rehearse", {"title": self._experiment.title, "steps": outcomes}
        )
        return rehearsed_steps

    async def _check_start(self) -> Refusal | None:
        """Check the same preconditions as a real run: an allowed blast radius and a steady cluster."""
        if refusal := await self._harness.check_blast_radius(self._experiment):
            return refusal
        experiment = self._experiment
        self._emit(RunEvent.STEADY_STATE, f"measuring for {experiment.baseline_s:g}s")
        samples = []
        end = self._session.now() + experiment.baseline_s
        while self._session.now() < end:
            await self._harness.clock.sleep(POLL_S)
            view = self._session.view()
            samples.append(criteria.take_sample(view.cluster, view.now, "baseline", view.incidents, view.level.value))
        unsteady = criteria.list_deviations(samples, experiment.limits)
        return Refusal(RefusalCode.NOT_STEADY, "; ".join(unsteady)) if unsteady else None

    async def _plan_step(self, step: Step) -> RehearsedStep:
        if step.reverts:
            return RehearsedStep(step.name, step.summary, message="a rehearsal already reverts every step")
        if not step.injects:
            provider = str((step.raw.get("provider") or {}).get("type"))
            return RehearsedStep(step.name, f"{provider} activity", message="external provider activity: not rehearsed")
        preview = await self._session.operations.preview(self._build_request(step))
        targets = tuple(t.service for t in preview.targets)
        return RehearsedStep(step.name, step.summary, targets, preview.undo, preview.refusal)

    def _build_request(self, step: Step) -> InjectionRequest:
        experiment = self._experiment
        seconds = step.duration_s if step.duration_s is not None else experiment.duration_s
        return InjectionRequest(
            step.kind,
            step.target,
            step.params,
            seconds,
            allow_quorum_loss=experiment.allow_quorum_loss,
            limit=experiment.max_targets,
        )

    async def _rehearse_step(self, step: Step, planned_step: RehearsedStep, hold_s: float) -> RehearsedStep:
        async def hold(injections: Sequence[Injection]) -> None:
            components = ", ".join(injection.component for injection in injections)
            self._emit(RunEvent.INJECTED, f"{step.kind} on {components}")
            await self._harness.clock.sleep(hold_s)

        result = await self._harness.run_fault(self._build_request(step), hold, "rehearsal step finished")
        if isinstance(result, Refusal):
            self._emit(RunEvent.REFUSED, f"{step.name}: {result.code}: {result.reason}")
            return replace(planned_step, refusal=result)
        first_reverts = result.reverts
        self._emit(RunEvent.REVERT_FINISHED, f"{find_worst_outcome(first_reverts)}: {_describe_results(first_reverts)}")

        # Revert again to verify that reverts are idempotent. For a restart, the revert is a no-op.
        before = await self._lab.take_snapshot()
        ids = [injection.id for injection in result.injections]
        second_reverts = await self._session.operations.revert_injections(ids, "the rehearsal repeats the revert")
        differences = list_differences(before, await self._lab.take_snapshot())

        outcome = find_worst_outcome([*first_reverts, *second_reverts])
        if differences:
            self._emit("second revert", f"changed {', '.join(differences)}")
            message = f"the second revert changed {', '.join(differences)}"
            if outcome is Outcome.COMPLETE:
                outcome = Outcome.PARTIAL
        else:
            self._emit("second revert", f"{find_worst_outcome(second_reverts)}: no changes")
            message = _describe_results([*first_reverts, *second_reverts])

        targets: list[str] = []
        for injection in result.injections:
            targets.extend(target.service for target in injection.targets)
        return replace(planned_step, targets=tuple(sorted(targets)), outcome=outcome, message=message)


def _describe_results(results: Sequence[Revert]) -> str:
    worst = find_worst_outcome(results)
    return "; ".join(dict.fromkeys(r.detail for r in results if r.outcome is worst)) or "nothing to revert"


def choose_exit_code(steps: Sequence[RehearsedStep]) -> ExitCode:
    """Return 4 if any revert is incomplete, and 0 if nothing was refused.

    Otherwise, the first refusal decides: 6 if the fault could not be applied, or else 3.
    """
    if any(step.outcome not in (None, Outcome.COMPLETE) for step in steps):
        return ExitCode.ROLLBACK
    refusal_codes = [step.refusal.code for step in steps if step.refusal is not None]
    if not refusal_codes:
        return ExitCode.OK
    return ExitCode.NOT_RUN if refusal_codes[0] == RefusalCode.NOT_APPLIED else ExitCode.REFUSED


# Snapshot comparison


def list_differences(first_state: dict[str, Any], second_state: dict[str, Any]) -> list[str]:
    """Return the keys whose values differ between two snapshots."""
    return sorted(k for k in first_state.keys() | second_state.keys() if first_state.get(k) != second_state.get(k))
