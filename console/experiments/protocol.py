"""Runs the phases of an experiment: steady state, injection, observation, revert and recovery.

The clock and the cluster are accessed only through `RunContext`. The first and last phases are in
`baseline_phase.py` and `recovery_phase.py`, and `analysis.py` evaluates the result.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Sequence
from typing import NamedTuple

from console.impact.attribution import summarize_span
from console.impact.lag import measure_lag
from console.impact.measurement import list_fault_times, measure_impact
from console.model import abort_conditions
from console.model.application import Period
from console.model.cluster import Cluster
from console.model.consistency import CHECKED_COMPONENT, CheckState, format_counts
from console.model.election_settings import find_slowest, read_raft_settings
from console.model.experiment import Experiment, PlayedActivity, RunMark, Step
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.incident import Incident
from console.model.measures import describe_load
from console.model.oracles import Oracle
from console.model.platform import PlatformError
from console.model.refusal_code import RefusalCode
from console.model.run_values import RunEvent
from console.observe.supervised_source import run_meanwhile
from console.util.formatting import pluralize

from . import criteria
from .baseline_phase import BaselinePhase
from .file_phases import FileHypothesis, FileRollbacks
from .load_ramp import SETTLE_S, LoadNotMeasuredError, LoadRamp
from .recovery_phase import RecoveryPhase
from .run_state import POLL_S, RunContext, RunInterruptedError, RunState
from .runtime_block import get_pauses, is_dry

ABORT_GRACE_S = 1.0  # Real time that an aborted method gets to stop before its faults are reverted.
MONITORING_METRIC = "stale"  # The only metric that measures the console rather than the cluster.
DEFAULT_ABORT_CONDITIONS = (f"{MONITORING_METRIC} > 20s",)


StepListener = Callable[[str, str], None]
SampleListener = Callable[[RunState], None]


class _ActivityStart(NamedTuple):
    number: int  # The activity's position in start order.
    began: float


class Execution:
    """Runs the phases of one experiment: baseline, method, revert and recovery.

    `run_experiment` creates one per run. It reaches the cluster only through its context and collects results in
    `state`. Its faults are reverted even if the run fails or is canceled::

        execution = Execution(experiment, context, emit, on_sample)
        await execution.run()
        run = evaluate_run(execution.state, setting)

    Args:
        emit: Called with the event and its detail at every step.
        on_sample: Called with the run state after every sample.
    """

    def __init__(
        self, experiment: Experiment, context: RunContext, emit: StepListener, on_sample: SampleListener | None = None
    ) -> None:
        self.state = RunState(experiment)
        self._context = context
        self._emit = emit
        self._on_sample = on_sample
        self._watches: dict[str, abort_conditions.AbortWatch] = {}  # Keyed by phase.
        self._stop = asyncio.Event()
        self._file = FileHypothesis(self.state, context, self._stop_method)
        self._rollbacks = FileRollbacks(self.state, context, self._add_mark)
        self._dry = experiment.runtime.dry
        self._is_impact_final = False
        self._ramp = LoadRamp(context.now, context.cluster, self._wait_for, self.state.loads)
        self._baseline = BaselinePhase(self.state, context, self._file, self._ramp, self._wait_for, self._add_mark)
        self._recovery = RecoveryPhase(self.state, context, self._file, self._add_mark)

    async def run(self) -> RunState:
        """Run all phases. Injections are always reverted, even on cancellation."""
        is_completed = False
        async with run_meanwhile("experiment samples", self._sample_repeatedly()):
            try:
                is_ready = await self._apply_controls("experiment", "before") and await self._start_check()
                if is_ready and await self._baseline.run():
                    await self._run_fault_phase()
                is_completed = True
            finally:
                await self._revert_and_recover(is_completed)
        return self.state

    async def _revert_and_recover(self, completed: bool) -> None:
        """Revert the injections, then evaluate the file's hypothesis, run its rollbacks and wait for recovery.

        Args:
            completed: False if the run was interrupted before the method finished.
        """
        state = self.state
        if not completed:
            state.interrupted = state.interrupted or "stopped before the run finished"
        if state.check is not None and state.experiment.stale_reads:
            self._context.set_stale_reads(on=False)
        has_reverted = await self._revert()
        if completed and not state.has_destroyed_lab:
            await self._file.evaluate_after()
        await self._rollbacks.play_all()
        if has_reverted:
            self._add_mark(RunEvent.REVERT_FINISHED, state.rollback.value)

        if completed:
            if state.began is not None and not state.has_destroyed_lab:
                await self._recover()
            if state.check is not None:  # In an interrupted run, the check stops with the session.
                await self._stop_check(state.check)
            await self._note_crashes()

        end_fields = {"status": state.toolkit_status, "deviated": bool(state.deviated)}
        try:
            await self._context.apply_controls("experiment", "after", state=end_fields)
        except RuntimeError as error:
            state.minor_failures.append(f"controls after the experiment: {error}")

    async def _stop_check(self, check_state: CheckState) -> None:
        state = self.state
        if state.began is not None and Oracle.SETTLED in criteria.list_oracles(state.experiment.criteria):
            self._add_mark(RunEvent.WAITING, f"up to {state.experiment.recovery_s:g}s for the cluster to settle")
        self._is_impact_final = True  # Stopping the check switches the traffic source and discards its samples.
        state.check = await self._context.stop_check() or check_state
        evaluated_check = state.evaluate_check() or state.check
        self._add_mark(RunEvent.CHECKED, format_counts(evaluated_check.analysis))
        for result in state.check.oracles:
            event = RunEvent.NOT_CHECKED if result.violations is None else RunEvent.CHECKED
            self._add_mark(event, result.message)

    async def _note_crashes(self) -> None:
        """Record any unexpected server crashes.

        A killed server does not count as a crash if the file has custom actions or a fault was partly applied, because
        either could have killed it.
        """
        state = self.state
        steps = (*state.experiment.method, *state.experiment.rollbacks)
        has_own_actions = any(step.acts and not step.injects and not step.reverts for step in steps)
        is_partly_applied = state.refusal is not None and state.refusal.code == RefusalCode.NOT_APPLIED
        allows_kills = has_own_actions or is_partly_applied
        state.crashes = await self._context.list_crashes(state.list_ordered_ends(), allows_kills=allows_kills)
        if state.crashes:
            self._add_mark(RunEvent.CRASHED, state.crashes[0].summary)

    async def _apply_controls(self, level: str, scope: str, step: Step | None = None, message: str = "") -> bool:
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
            self.state.interrupted = str(error)
            return self._report_failure(f"controls {scope} the {level}", f"interrupted: {error}")
        except RuntimeError as error:
            return self._report_failure(f"controls {scope} the {level}", str(error))
        return True

    def _stop_method(self) -> None:
        """Stop the method because the file's hypothesis failed."""
        self._add_mark(RunEvent.STOPPED, self.state.failed_fast or self.state.broken)
        self._stop.set()

    def _add_mark(self, event: str, detail: str = "") -> None:
        self.state.marks.append(RunMark(self._context.now(), event, detail))
        self._emit(event, detail)

    # Sampling

    async def _sample_repeatedly(self) -> None:
        while True:
            self._take_sample()
            if self._on_sample is not None:
                self._on_sample(self.state)
            await self._context.sleep(POLL_S)

    def _take_sample(self) -> None:
        state = self.state
        context = self._context
        # Consistency violations are evaluated separately. Their incident stays open for the whole check, even if the
        # cluster is steady.
        incidents = [i for i in context.list_incidents() if i.components != (CHECKED_COMPONENT,)]
        cluster = context.cluster()
        state.refresh_check(cluster)
        state.samples.append(criteria.take_sample(cluster, context.now(), state.phase, incidents, context.level()))
        state.effect_watch.add_cluster(
            cluster, injected=state.phase != "baseline", reverted=state.revert_began is not None
        )
        self._ramp.add_metrics()
        if state.began is not None:
            self._record_impact(cluster, incidents, state.began)
        self._check_abort_conditions(cluster)

    def _record_impact(self, cluster: Cluster, incidents: Sequence[Incident], began: float) -> None:
        """Record the incidents and client impact since the first injection, which was at `began`."""
        state = self.state
        state.raft = find_slowest(read_raft_settings(cluster))
        for incident in incidents:
            if incident.ended is None or incident.opened >= began:
                state.incidents[incident.id] = incident
        fault_times = list_fault_times(incidents, [Period(began, math.inf)])
        if not self._is_impact_final:
            state.impact = summarize_span(measure_impact(cluster, fault_times), began)
        if cluster.workload.by_application and cluster.reads.find_present_round(cluster.t) is not None:
            state.application_lag_s = measure_lag(cluster, Period(began, cluster.t))

    def _check_abort_conditions(self, cluster: Cluster) -> None:
        state = self.state
        watch = self._watches.get(state.phase)
        if watch is None or self._stop.is_set():
            return
        self._watches[state.phase], tripped = watch.check_cluster(cluster)
        reason = self._find_abort_reason(tripped)
        if reason:
            state.aborted = state.aborted or reason
            state.limit = tripped is not None and tripped.condition.metric != MONITORING_METRIC
            self._add_mark(RunEvent.ABORTED, reason)
            self._stop.set()

    def _find_abort_reason(self, tripped_condition: abort_conditions.TrippedCondition | None) -> str:
        """Return the tripped abort condition or the session's halt reason, or an empty string to continue."""
        is_recovering = self.state.phase == "recovery"
        if tripped_condition is None:
            return "" if is_recovering else self._context.find_halt_reason()
        if is_recovering:
            return f"abort condition after the restore: {tripped_condition}"
        return f"abort condition: {tripped_condition}"

    async def _wait_for(self, seconds: float) -> bool:
        """Sleep for `seconds`. Return False early if the run is stopped."""
        end = self._context.now() + seconds
        while not self._stop.is_set():
            remaining_s = end - self._context.now()
            if remaining_s <= 0:
                break
            await self._context.sleep(min(remaining_s, POLL_S / 2))
        return not self._stop.is_set()

    # Phases

    async def _start_check(self) -> bool:
        """Start the consistency check if requested, so the baseline includes its load. Return False if refused."""
        state = self.state
        if not (state.experiment.consistency and state.experiment.breaks):
            return True
        started = await self._context.start_check()
        if isinstance(started, Refusal):
            state.refusal = started
            self._add_mark(RunEvent.REFUSED, started.reason)
            return False
        state.check = started
        self._add_mark(RunEvent.CHECKING, "consistency check clients are running")
        return True

    async def _run_fault_phase(self) -> None:
        state = self.state
        experiment = self.state.experiment
        before = self._context.cluster()  # Throughput limits are relative to this, even after the revert.
        self._watches["fault"] = abort_conditions.start_watch(experiment.abort_if, before, DEFAULT_ABORT_CONDITIONS)
        if experiment.abort_after:
            self._watches["recovery"] = abort_conditions.start_watch(experiment.abort_after, before)
        state.phase = "fault"
        state.stores = frozenset(before.stores)
        needs_calibration = experiment.breaks and any(step.peak for step in experiment.method)
        if needs_calibration and not await self._calibrate():
            return

        probe_task = None
        if experiment.runtime.asks_during:
            probe_task = asyncio.create_task(self._file.evaluate_repeatedly())
        abort_task = asyncio.create_task(self._revert_when_stopped(), name="revert on abort")
        try:
            await self._run_method()
        finally:
            abort_task.cancel()  # A revert already in progress continues, and the final revert waits for it.
            if probe_task is not None:
                probe_task.cancel()
                await asyncio.gather(probe_task, return_exceptions=True)

    async def _revert_when_stopped(self) -> None:
        """Revert after an abort, even if a slow activity or control is still blocking the method."""
        await self._stop.wait()
        await asyncio.sleep(ABORT_GRACE_S)
        if self.state.injections:
            await self._revert()

    async def _run_method(self) -> None:
        """Run all steps with their controls, then wait for the rest of the fault's duration."""
        state = self.state
        if not await self._apply_online_settings() or not await self._apply_controls("method", "before"):
            return
        async with asyncio.TaskGroup() as background_tasks:
            await self._run_steps(background_tasks)
        if state.began is not None and not state.broken and state.refusal is None:
            await self._wait_for(state.began + state.experiment.duration_s - self._context.now())
        await self._apply_controls("method", "after")

    async def _apply_online_settings(self) -> bool:
        for setting in self.state.experiment.online_settings:
            change = f"set {setting.servers}:{setting.key}={setting.value} online"
            try:
                await self._context.set_online(setting)
            except PlatformError as error:
                return self._report_failure(change, str(error))
            self._add_mark(RunEvent.ACTIVITY, change)
        return True

    async def _run_steps(self, background_tasks: asyncio.TaskGroup) -> None:
        """Run the steps in order. `background` steps run concurrently and are awaited at the end of the method."""
        for step in self.state.experiment.method:
            before_s, _ = get_pauses(step, self._dry)
            if not await self._wait_for(before_s):
                return
            if self.state.broken:  # A background action has failed.
                return
            if step.raw.get("background") and not step.injects:
                background_tasks.create_task(self._perform_activity(step))
                await asyncio.sleep(0)  # Let it start before the next step.
            elif not await self._run_step(step):
                return
            if not await self._hold_step(step):
                return

    async def _perform_activity(self, step: Step) -> bool:
        """Run a third-party activity. An action may itself be the fault.

        A failed probe is recorded and the method continues. A failed action stops the method, because later steps would
        lack its effect.
        """
        state = self.state
        dry = is_dry(step.raw, self._dry)
        if step.acts and state.began is None and not dry:
            state.began = self._context.now()
        start = self._start_activity()
        try:
            message = await self._context.perform_activity(step)
        except RunInterruptedError as error:
            state.interrupted = str(error)
            return self._report_failure(step.name, f"interrupted: {error}")
        except RuntimeError as error:
            self._record_activity(step, start, str(error), succeeded=False)
            if step.acts:
                return self._report_failure(step.name, str(error))
            state.minor_failures.append(f"probe {step.name} failed: {error}")
            self._add_mark(RunEvent.FAILED, f"{step.name}: {error}")
            return True
        self._record_activity(step, start, message)
        detail = "left out of this dry run" if dry else message
        self._add_mark(RunEvent.ACTIVITY, f"{step.name}: {detail}")
        return True

    def _start_activity(self) -> _ActivityStart:
        return _ActivityStart(next(self.state.numbers), self._context.now())

    def _record_activity(self, step: Step, start: _ActivityStart, message: str, succeeded: bool = True) -> None:
        ended = self._context.now()
        self.state.played[start.number] = PlayedActivity(
            "method", activity=step.raw, succeeded=succeeded, message=message, began=start.began, ended=ended
        )

    async def _run_step(self, step: Step) -> bool:
        """Run one step. Return False if the method cannot continue."""
        if not step.injects and not step.reverts:
            return await self._perform_activity(step)
        if not await self._apply_controls("activity", "before", step):
            return False
        start = self._start_activity()
        succeeded = await self._run_own_step(step)
        self._record_activity(step, start, self.state.marks[-1].message, succeeded)
        controls_succeeded = await self._apply_controls("activity", "after", step, self.state.broken)
        return succeeded and controls_succeeded

    async def _run_own_step(self, step: Step) -> bool:
        if is_dry(step.raw, self._dry):
            self._add_mark(RunEvent.ACTIVITY, f"{step.name}: skipped (dry run)")
            return True
        if step.injects:
            return await self._inject(step)
        return await self._revert_between(step)

    def _report_failure(self, name: str, reason: str) -> bool:
        """Record a failure that stops the method. Always returns False, so that callers can return the result."""
        self.state.broken = f"{name}: {reason}"
        self._add_mark(RunEvent.FAILED, self.state.broken)
        return False

    async def _calibrate(self) -> bool:
        """Measure the requests per operation before any load is added. Return False if that fails or is stopped."""
        try:
            return await self._ramp.calibrate()
        except LoadNotMeasuredError as error:
            return self._report_failure("load before the peak", str(error))

    async def _revert_between(self, step: Step) -> bool:
        """Revert and verify the active injections, or those of one fault type, before the method continues."""
        self.state.reverts = await self._context.revert(f"experiment step {step.name!r}", step.reverted_kind)
        for revert in self.state.reverts:
            self.state.reverted_at.setdefault(revert.injection, self._context.now())
        name = f"{step.name} ({step.reverted_kind})" if step.reverted_kind else step.name
        self._add_mark(RunEvent.STEP_REVERTED, f"{name}: {self.state.rollback.value}")
        if self.state.rollback is not Outcome.COMPLETE:
            return self._report_failure(step.name, f"rollback {self.state.rollback.value}")
        return True

    async def _hold_step(self, step: Step) -> bool:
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
        if not self._context.is_still_injected(self.state.injections[-1:]):
            return self._report_failure(step.name, "could not be measured: the workload stopped early")
        if load is not None:
            self._add_mark(RunEvent.MEASURED, f"{step.name}: {load.reached:.0f} ops/s")
        return load is not None

    async def _inject(self, step: Step) -> bool:
        state = self.state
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
            self._add_mark(RunEvent.REFUSED, f"{step.name}: {result.code}: {result.reason}")
            return False

        state.injections += result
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
        return True

    async def _revert(self) -> bool:
        """Revert this run's injections. Return False if there was nothing to revert."""
        state = self.state
        # The fault may be partly applied.
        partly_applied = state.refusal is not None and state.refusal.code == RefusalCode.NOT_APPLIED
        if not state.injections and state.began is None and not partly_applied:
            return False
        reason = state.describe_end()
        if state.revert_began is None:
            self._add_mark(RunEvent.REVERT_STARTED, f"{pluralize(len(state.injections), 'injection')}: {reason}")
            explanations = (self._context.find_diagnosis(i.id) for i in state.incidents.values())
            state.explanations = [e for e in explanations if e is not None]
            state.revert_began = self._context.now()
        self.state.reverts = await self._context.revert(reason)
        return True

    async def _recover(self) -> None:
        self.state.phase = "recovery"
        self._stop = asyncio.Event()  # An abort of the method must not also end the wait for recovery.
        self._take_sample()
        await self._recovery.run(self._stop)
