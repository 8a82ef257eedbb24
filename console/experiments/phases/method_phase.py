"""Runs the method of an experiment: its injections, reverts and custom activities, with their controls."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from console.experiments.load_ramp import SETTLE_S, LoadNotMeasuredError, LoadRamp
from console.experiments.run_state import RunContext, RunInterruptedError, RunState
from console.experiments.runtime_block import get_pauses, is_dry
from console.model.experiment import ExecutedActivity, Step
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.platform import PlatformError
from console.model.results.measures import describe_load
from console.model.results.run_values import RunEvent
from console.model.servers.locations import list_unlocated

from .file_phases import MarkListener


class _ActivityStart(NamedTuple):
    number: int  # The activity's position in start order.
    began: float


class _StepResult(NamedTuple):
    succeeded: bool
    message: str


class MethodPhase:
    """Runs the steps of the method in order, and records them in the run state.

    A step is either built in (it injects or reverts one of the console's faults) or a custom Chaos Toolkit activity.
    Every function here that returns a bool returns whether the method can continue. Before it returns False, the
    reason has been recorded in the run state.

    Args:
        wait_for: Sleeps for some seconds, and returns False early if the run is stopped.
        add_mark: Adds an event to the run's timeline.
    """

    def __init__(
        self,
        state: RunState,
        context: RunContext,
        ramp: LoadRamp,
        wait_for: Callable[[float], Awaitable[bool]],
        add_mark: MarkListener,
    ) -> None:
        self._state = state
        self._context = context
        self._ramp = ramp
        self._wait_for = wait_for
        self._add_mark = add_mark
        self._dry = state.experiment.runtime.dry

    async def run(self) -> None:
        """Run all steps with their controls, then wait for the rest of the fault's duration."""
        state = self._state
        if not await self._apply_online_settings() or not await self.apply_controls("method", "before"):
            return
        async with asyncio.TaskGroup() as background_tasks:
            await self._run_steps(background_tasks)
        if state.began is not None and not state.failure_reason and state.refusal is None:
            await self._wait_for(state.began + state.experiment.duration_s - self._context.now())
        await self.apply_controls("method", "after")

    async def _apply_online_settings(self) -> bool:
        for setting in self._state.experiment.online_settings:
            change = f"set {setting.servers}:{setting.key}={setting.value} online"
            try:
                await self._context.set_online(setting)
            except PlatformError as error:
                return self._report_failure(change, str(error))
            self._add_mark(RunEvent.ACTIVITY, change)
        return True

    async def _run_steps(self, background_tasks: asyncio.TaskGroup) -> None:
        """Run the steps in order. `background` steps run concurrently and are awaited at the end of the method."""
        for step in self._state.experiment.method:
            before_s, _ = get_pauses(step, self._dry)
            if not await self._wait_for(before_s):
                return
            if self._state.failure_reason:  # A background action has failed.
                return
            if step.raw.get("background") and not step.injects:
                background_tasks.create_task(self._run_custom_step(step))
                await asyncio.sleep(0)  # Let it start before the next step.
            elif not await self._run_step(step):
                return
            if not await self._wait_after_step(step):
                return

    async def _run_custom_step(self, step: Step) -> bool:
        """Run a custom activity. An action may itself be the fault.

        A failed probe is recorded and the method continues. A failed action stops the method, because later steps would
        lack its effect.
        """
        state = self._state
        is_action = step.acts  # Otherwise it is a probe.
        dry = is_dry(step.raw, self._dry)
        if is_action and not state.has_injected and not dry:
            state.began = self._context.now()
        start = self._start_activity()
        try:
            message = await self._context.perform_activity(step)
        except RunInterruptedError as error:
            state.interrupt_reason = str(error)
            return self._report_failure(step.name, f"interrupted: {error}")
        except RuntimeError as error:
            self._record_activity(step, start, str(error), succeeded=False)
            if is_action:
                return self._report_failure(step.name, str(error))
            state.minor_failures.append(f"probe {step.name} failed: {error}")
            self._add_mark(RunEvent.FAILED, f"{step.name}: {error}")
            return True
        self._record_activity(step, start, message)
        detail = "left out of this dry run" if dry else message
        self._add_mark(RunEvent.ACTIVITY, f"{step.name}: {detail}")
        return True

    def _start_activity(self) -> _ActivityStart:
        return _ActivityStart(next(self._state.activity_numbers), self._context.now())

    def _record_activity(self, step: Step, start: _ActivityStart, message: str, succeeded: bool = True) -> None:
        ended = self._context.now()
        self._state.activities[start.number] = ExecutedActivity(
            "method", activity=step.raw, succeeded=succeeded, message=message, began=start.began, ended=ended
        )

    async def _run_step(self, step: Step) -> bool:
        """Run one step. Return False if the method cannot continue."""
        if not step.injects and not step.reverts:
            return await self._run_custom_step(step)
        if not await self.apply_controls("activity", "before", step):
            return False
        start = self._start_activity()
        result = await self._run_builtin_step(step)
        self._record_activity(step, start, result.message, result.succeeded)
        controls_succeeded = await self.apply_controls("activity", "after", step, self._state.failure_reason)
        return result.succeeded and controls_succeeded

    async def _run_builtin_step(self, step: Step) -> _StepResult:
        if is_dry(step.raw, self._dry):
            message = f"{step.name}: skipped (dry run)"
            self._add_mark(RunEvent.ACTIVITY, message)
            return _StepResult(succeeded=True, message=message)
        if step.injects:
            return await self._inject(step)
        return await self._revert(step)

    def _report_failure(self, name: str, reason: str) -> bool:
        """Record a failure that stops the method. Always returns False, so that callers can return the result."""
        self._state.failure_reason = f"{name}: {reason}"
        self._add_mark(RunEvent.FAILED, self._state.failure_reason)
        return False

    async def calibrate(self) -> bool:
        """Measure the requests per operation before any load is added. Return False if that fails or is stopped."""
        try:
            return await self._ramp.calibrate()
        except LoadNotMeasuredError as error:
            return self._report_failure("load before the peak", str(error))

    async def _revert(self, step: Step) -> _StepResult:
        """Revert and verify the active injections, or those of one fault type, before the method continues."""
        self._state.record_fault_ends(self._context, reverted_kind=step.reverted_kind)
        self._state.reverts = await self._context.revert(f"experiment step {step.name!r}", step.reverted_kind)
        for revert in self._state.reverts:
            self._state.reverted_at.setdefault(revert.injection, self._context.now())
        name = f"{step.name} ({step.reverted_kind})" if step.reverted_kind else step.name
        message = f"{name}: {self._state.rollback.value}"
        self._add_mark(RunEvent.STEP_REVERTED, message)
        if self._state.rollback is not Outcome.COMPLETE:
            self._report_failure(step.name, f"rollback {self._state.rollback.value}")
            return _StepResult(succeeded=False, message=self._state.failure_reason)
        return _StepResult(succeeded=True, message=message)

    async def _wait_after_step(self, step: Step) -> bool:
        """Wait for the step's pause, and for its measurement if it is a load step."""
        _, after_s = get_pauses(step, self._dry)
        if not await self._wait_for(after_s):
            return False
        if not step.measured or is_dry(step.raw, self._dry):
            return True

        try:
            load = await self._ramp.measure_step(step)
        except LoadNotMeasuredError as error:
            return self._report_failure(step.name, str(error))
        if not self._context.is_still_injected(self._state.injections[-1:]):
            return self._report_failure(step.name, "could not be measured: the workload stopped early")
        if load is not None:
            self._add_mark(RunEvent.MEASURED, f"{step.name}: {load.reached:.0f} ops/s")
        return load is not None

    async def _inject(self, step: Step) -> _StepResult:
        state = self._state
        duration = step.duration_s if step.duration_s is not None else state.experiment.duration_s
        params = step.params
        if step.percent is not None:
            params = {**params, "rate": self._ramp.choose_rate(step)}
        request = InjectionRequest(
            step.kind, step.target, params, duration, allow_quorum_loss=state.experiment.allow_quorum_loss
        )
        began = self._context.now()
        before = self._context.cluster()
        result = await self._context.inject(request)
        if isinstance(result, Refusal):
            state.refusal = result
            message = f"{step.name}: {result.code}: {result.reason}"
            self._add_mark(RunEvent.REFUSED, message)
            return _StepResult(succeeded=False, message=message)

        state.injections += result
        if domain := result[0].domain:
            unlocated = list_unlocated(domain, before.instances.values(), before)
            state.unlocated += [name for name in unlocated if name not in state.unlocated]
        if state.began is None:
            call_times = [injection.called for injection in result if injection.called is not None]
            state.began = min(call_times, default=began)
        self._ramp.begin(SETTLE_S)
        if state.check is not None and state.experiment.stale_reads:
            self._context.set_stale_reads(on=True)

        components = [injection.component for injection in result]
        message = f"{step.kind} on {', '.join(components)}"
        load = describe_load(before, components)
        if load:
            message += f"; before the fault: {load}"
        self._add_mark(RunEvent.INJECTED, message)
        return _StepResult(succeeded=True, message=message)

    async def apply_controls(self, level: str, scope: str, step: Step | None = None, message: str = "") -> bool:
        """Apply the file's controls. Return False if they failed or interrupted the run.

        Args:
            message: The step's failure message, if it failed.
        """
        step_result = None
        if step is not None and scope == "after":
            status = "failed" if message else "succeeded"
            step_result = {"status": status, "output": message or None}
        try:
            await self._context.apply_controls(level, scope, step, step_result)
        except RunInterruptedError as error:
            self._state.interrupt_reason = str(error)
            return self._report_failure(f"controls {scope} the {level}", f"interrupted: {error}")
        except RuntimeError as error:
            return self._report_failure(f"controls {scope} the {level}", str(error))
        return True
