"""Rehearses an experiment by briefly injecting each step and reverting it twice.

This tests every revert before a real run depends on it.
"""

from collections.abc import Sequence
from typing import Any

from msgspec import Struct

from console.experiments import criteria
from console.experiments.runs.harness import POLL_S, RunHarness
from console.faults.revert.revert_procedure import find_worst_outcome
from console.faults.revert.undo_choice import Trigger
from console.model import checks
from console.model.checks import CheckResult, CheckStatus, merge_results
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Step
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal, Revert
from console.model.injections.refusal_code import RefusalCode
from console.model.results.run_values import RunEvent
from console.storage.audit_log import audit
from console.util.structs import replace

from .checks import check_lifecycle
from .crash_ledger import CrashLedger
from .progress import Progress, ProgressListener
from .runner import Trial
from .series import Series


class RehearsedStep(Struct, frozen=True):
    """The plan or result of one rehearsed step."""

    step: str
    what: str
    targets: tuple[str, ...] = ()
    undo: str = ""
    refusal: Refusal | None = None  # Why the step was not injected.
    outcome: Outcome | None = None
    message: str = ""
    checks: tuple[CheckResult, ...] = ()  # Empty if the step was not run.


class Rehearsal(Series[Step]):
    """Rehearses one experiment in a session. `steps` holds the results so far, even after an interrupt."""

    def __init__(self, harness: RunHarness, experiment: Experiment, listener: ProgressListener) -> None:
        self._ledger = CrashLedger(harness.session)
        super().__init__(listener, self._ledger)
        self._harness = harness
        self._session = harness.session
        self._experiment = experiment
        self._hold_s = 0.0
        self.steps: list[RehearsedStep] = []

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

        Stops at the first step that is refused or fails a check. Injections are always reverted.
        """
        self.steps = []
        if refusal := await self._check_start():
            self.steps.append(RehearsedStep("steady state", "", refusal=refusal))
            return self.steps
        if self._experiment.approved_by:
            approval = {"title": self._experiment.title, "approved_by": self._experiment.approved_by}
            await audit.append(self._harness.db, "experiment", "approval", approval)
        self._hold_s = hold_s
        await self.run_steps(self._experiment.method)
        return self.steps

    async def attempt_step(self, step: Step, _repeated_for: tuple[str, ...]) -> str:
        planned = await self._plan_step(step)
        if planned.refusal is None and step.injects:
            trial = _StepTrial(planned, self._harness, self.progress, self._build_request(step), self._hold_s)
            try:
                await self.run_trial(trial)
            finally:
                self.steps.append(trial.build_result())
        else:
            self.steps.append(await self._add_crashes(planned))
        if choose_exit_code(self.steps) is not ExitCode.OK:
            self.stop_reason = f"{step.name} did not pass"
        return ""

    async def _add_crashes(self, step: RehearsedStep) -> RehearsedStep:
        """Report a crash on a step that runs no trial. It may be why the guard refused the step."""
        check = checks.check_crashes(await self._ledger.collect())
        return step if check.status is CheckStatus.PASS else replace(step, checks=(check,), message=check.explanation)

    async def finish(self) -> None:
        outcomes = []
        for rehearsed in self.steps:
            refusal_code = rehearsed.refusal.code if rehearsed.refusal else None
            outcomes.append({"step": rehearsed.step, "outcome": rehearsed.outcome, "refused": refusal_code})
        await audit.append(
            self._harness.db, "experiment", "rehearse", {"title": self._experiment.title, "steps": outcomes}
        )

    async def _check_start(self) -> Refusal | None:
        """Check the same preconditions as a real run: an allowed blast radius and a steady cluster."""
        if refusal := await self._harness.check_blast_radius(self._experiment):
            return refusal
        experiment = self._experiment
        self.progress.report(RunEvent.STEADY_STATE, f"measuring for {experiment.baseline_s:g}s")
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
        preview = await self._session.operations.wait_for_preview(self._build_request(step))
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


class _StepTrial(Trial):
    """Holds one fault briefly, and then repeats its revert to verify that it is idempotent."""

    revert_reason = "rehearsal step finished"

    def __init__(
        self, plan: RehearsedStep, harness: RunHarness, progress: Progress, request: InjectionRequest, hold_s: float
    ) -> None:
        super().__init__(plan.step, harness, progress)
        self._plan = plan
        self._request = request
        self._hold_s = hold_s
        self._differences: list[str] | None = None  # What the second revert changed, once it has run.

    async def prepare(self) -> Sequence[InjectionRequest]:
        return [self._request]

    async def hold(self, injections: Sequence[Injection]) -> None:
        components = ", ".join(injection.component for injection in injections)
        self.progress.report(RunEvent.INJECTED, f"{self._request.kind} on {components}")
        await self.harness.clock.sleep(self._hold_s)

    async def collect(self) -> None:
        evidence = self.evidence
        if evidence.refusal is not None:
            self.progress.report(RunEvent.REFUSED, f"{self.name}: {evidence.refusal.code}: {evidence.refusal.reason}")
        elif evidence.reverts:
            self.progress.report(
                RunEvent.REVERT_FINISHED, f"{evidence.rollback}: {_describe_results(evidence.reverts)}"
            )
            if not evidence.is_interrupted:
                await self._repeat_revert()

    async def _repeat_revert(self) -> None:
        lab = self.harness.actor.lab
        before = await lab.wait_for("the server list").retry(lab.take_snapshot)
        ids = [injection.id for injection in self.evidence.injections]
        reason = "the rehearsal repeats the revert"
        reverts = await self.session.operations.revert_injections(ids, reason, trigger=Trigger.REHEARSAL)
        self.evidence.reverts += reverts
        self._differences = list_differences(before, await lab.take_snapshot())
        if self._differences:
            self.progress.report("second revert", f"changed {', '.join(self._differences)}")
        else:
            self.progress.report("second revert", f"{find_worst_outcome(reverts)}: no changes")

    def build_result(self) -> RehearsedStep:
        evidence = self.evidence
        idempotence = self._check_idempotence()
        results = (*check_lifecycle(evidence), idempotence)
        step = replace(self._plan, refusal=evidence.refusal, checks=results)
        outcome = evidence.rollback
        if evidence.refusal is not None and outcome is Outcome.COMPLETE:
            return step
        if not evidence.injections:
            return replace(step, message=merge_results(results).explanation)

        message = merge_results(results).explanation or _describe_results(evidence.reverts)
        if self._differences:
            message = idempotence.explanation
            if outcome is Outcome.COMPLETE:
                outcome = Outcome.PARTIAL
        targets: list[str] = []
        for injection in evidence.injections:
            targets.extend(target.service for target in injection.targets)
        return replace(step, targets=tuple(sorted(targets)), outcome=outcome, message=message)

    def _check_idempotence(self) -> CheckResult:
        name = "revert-idempotent"
        if self._differences is None:
            return CheckResult(name, CheckStatus.UNKNOWN, "the revert was not repeated")
        if self._differences:
            return CheckResult(name, CheckStatus.FAIL, f"the second revert changed {', '.join(self._differences)}")
        return CheckResult(name, CheckStatus.PASS)


def _describe_results(results: Sequence[Revert]) -> str:
    worst = find_worst_outcome(results)
    return "; ".join(dict.fromkeys(r.detail for r in results if r.outcome is worst)) or "nothing to revert"


def choose_exit_code(steps: Sequence[RehearsedStep]) -> ExitCode:
    """Return the exit code of the merged checks. Unless one of them failed, the first refusal decides."""
    results = [merge_results(step.checks) for step in steps if step.checks]
    status = merge_results(results).status if results else CheckStatus.PASS  # A dry run has no checks.
    code = checks.choose_exit_code(status, [step.outcome for step in steps if step.outcome is not None])
    refusal_codes = [step.refusal.code for step in steps if step.refusal is not None]
    if RefusalCode.MAY_BE_ACTIVE in refusal_codes:
        return ExitCode.ROLLBACK
    if not refusal_codes or code in (ExitCode.ROLLBACK, ExitCode.CHECK_FAILED):
        return code
    return ExitCode.NOT_RUN if refusal_codes[0] == RefusalCode.NOT_APPLIED else ExitCode.REFUSED


# Snapshot comparison


def list_differences(first_state: dict[str, Any], second_state: dict[str, Any]) -> list[str]:
    """Return the keys whose values differ between two snapshots."""
    return sorted(k for k in first_state.keys() | second_state.keys() if first_state.get(k) != second_state.get(k))
