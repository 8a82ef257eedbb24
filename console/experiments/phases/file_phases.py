"""Runs an experiment file's own hypothesis and rollbacks according to its runtime strategies.

The console's injections are handled separately, and are always reverted before these rollbacks.
"""

from collections.abc import Callable

from console.experiments.run_state import RunContext, RunInterruptedError, RunState
from console.experiments.runtime_block import get_pauses
from console.model.experiment import ExecutedActivity, Step
from console.model.fault import Outcome, Revert
from console.model.results.run_values import RunEvent

BEFORE_METHOD = "before"
AFTER_METHOD = "after"
MarkListener = Callable[[str, str], None]


class FileHypothesis:
    """Evaluates the file's hypothesis and records the results in the run state. Calls `stop` to end the method."""

    def __init__(self, state: RunState, context: RunContext, stop: Callable[[], None]) -> None:
        self._state = state
        self._context = context
        self._stop = stop
        self._injects = any(step.injects for step in state.experiment.method)
        self._runtime = state.experiment.runtime

    async def evaluate_before(self) -> list[str]:
        """Return why the hypothesis fails before the method. Empty if it holds, is absent or is skipped."""
        self._state.has_reached_hypothesis = True
        return await self._evaluate_once(BEFORE_METHOD) if self._runtime.asks_before else []

    async def evaluate_repeatedly(self) -> None:
        """Evaluate the hypothesis periodically until canceled. With `fail_fast`, the first failure stops the method."""
        state = self._state
        while True:
            try:
                result = await self._context.evaluate_hypothesis(state.samples[-1], "during")
            except RuntimeError as error:
                state.interrupt_reason = str(error) if isinstance(error, RunInterruptedError) else ""
                state.failure_reason = state.failure_reason or f"failed to test the hypothesis: {error}"
                self._stop()
                return
            if result is None:  # The file has no hypothesis.
                return
            state.hypothesis_during.append(result)
            if not result.met and self._runtime.fail_fast:
                state.fail_fast_reason = result.why or "the hypothesis did not hold"
                self._stop()
                return
            await self._context.sleep(self._runtime.frequency_s)

    async def evaluate_after(self) -> None:
        """Evaluate the hypothesis after the method and before the file's rollbacks.

        If the console has just reverted a fault and the file has no rollbacks, the evaluation is left to
        `evaluate_again`, which gives the cluster time to recover.
        """
        state = self._state
        is_due = self._runtime.asks_after and state.has_reached_hypothesis and state.steady_before is True
        was_stopped = state.abort_reason or state.interrupt_reason or state.failure_reason
        if not is_due or was_stopped or state.refusal is not None:
            return
        has_reverted_fault = self._injects and state.began is not None
        if has_reverted_fault and not state.experiment.rollbacks:
            return
        state.deviation_reason = "; ".join(await self._evaluate_once(AFTER_METHOD))

    async def evaluate_again(self) -> list[str]:
        """Return why the hypothesis fails after the revert. Empty once it holds, or if it is skipped."""
        if not self._runtime.asks_after or not self._injects:
            return []
        last_result = self._state.hypothesis_after
        if last_result is not None and last_result.met:
            return []
        reasons = await self._evaluate_once(AFTER_METHOD)
        self._state.deviation_reason = "; ".join(reasons)
        return reasons

    async def _evaluate_once(self, phase: str) -> list[str]:
        try:
            result = await self._context.evaluate_hypothesis(self._state.samples[-1], phase)
        except RunInterruptedError as error:
            self._state.interrupt_reason = str(error)
            return [f"interrupted: {error}"]
        except RuntimeError as error:
            return [f"failed to test the hypothesis: {error}"]
        if phase == BEFORE_METHOD:
            self._state.hypothesis_before = result
        else:
            self._state.hypothesis_after = result
        if result is None or result.met:
            return []
        return [result.why or "out of tolerance"]


def must_play(strategy: str, status: str, deviated: bool) -> bool:
    """Return whether to run the rollbacks, following Chaos Toolkit's rollback strategies.

    Args:
        status: The value of `RunState.toolkit_status`.
    """
    if strategy == "deviated":
        return deviated
    if strategy == "default":
        return status not in ("failed", "interrupted")
    return strategy == "always"


class FileRollbacks:
    """Runs the file's rollbacks and records each result in the run state."""

    def __init__(self, state: RunState, context: RunContext, mark: MarkListener) -> None:
        self._state = state
        self._context = context
        self._mark = mark

    async def play_all(self) -> None:
        """Run all rollbacks in order if the strategy requires it. A failed rollback does not stop the others."""
        state = self._state
        strategy = state.experiment.runtime.rollbacks
        steps = state.experiment.rollbacks
        is_untouched = state.refusal is not None and state.began is None
        if not state.has_reached_hypothesis or is_untouched:
            return
        if not must_play(strategy, state.toolkit_status, bool(state.deviation_reason)):
            if steps or strategy != "default":
                self._mark(RunEvent.ROLLBACKS, self._describe_skip(strategy))
            return
        await self._apply_controls("before")
        for step in steps:
            state.reverts += (await self._play_step(step),)
        await self._apply_controls("after")

    def _describe_skip(self, strategy: str) -> str:
        message = f"skipped the file's rollbacks: strategy {strategy}, {self._state.toolkit_status}"
        if not self._state.deviation_reason:
            message += ", not deviated"
        if self._state.injections:
            message += "; injected faults are always reverted"
        return message

    async def _apply_controls(self, scope: str) -> None:
        try:
            await self._context.apply_controls("rollback", scope)
        except RuntimeError as error:
            self._state.minor_failures.append(f"controls {scope} the rollbacks: {error}")

    async def _play_step(self, step: Step) -> Revert:
        before_s, after_s = get_pauses(step, self._state.experiment.runtime.dry)
        await self._context.sleep(before_s)
        number = next(self._state.activity_numbers)
        began = self._context.now()
        try:
            result = await self._context.perform_activity(step)
            outcome = Outcome.COMPLETE
        except RuntimeError as error:
            result = str(error)
            outcome = Outcome.FAILED
        complete = outcome is Outcome.COMPLETE
        self._state.activities[number] = ExecutedActivity(
            "rollbacks", activity=step.raw, succeeded=complete, message=result, began=began, ended=self._context.now()
        )
        await self._context.sleep(after_s)
        detail = f", {result}" if result else ""
        self._mark(RunEvent.ROLLBACK, f"{step.name}: {outcome.value}{detail}")
        return Revert("", "rollback", step.name, outcome, result or "done")
