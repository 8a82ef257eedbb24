"""Runs the phases of an experiment: steady state, injection, observation, revert and recovery.

The clock and the cluster are accessed only through `RunContext`. The phases are in `baseline_phase.py`,
`method_phase.py` and `recovery_phase.py`, and `analysis.py` evaluates the result.
"""

import asyncio
from collections.abc import Callable, Sequence

from console.model.application import Period
from console.model.cluster import Cluster
from console.model.consistency import CHECKED_COMPONENT, CheckState, format_counts
from console.model.experiment import Experiment, RunMark
from console.model.fault import Refusal
from console.model.incidents.incident import Incident
from console.model.injections import abort_conditions
from console.model.oracles import Oracle
from console.model.results.run_values import RunEvent
from console.model.servers.election_settings import find_slowest, read_raft_settings
from console.monitor.impact.attribution import summarize_span
from console.monitor.impact.lag import measure_lag
from console.monitor.impact.reference_rates import measure_run_baseline
from console.monitor.observe.supervised_source import run_concurrently
from console.util.formatting import pluralize

from . import criteria
from .client_evidence import check_workload_use
from .load_ramp import LoadRamp
from .phases.baseline_phase import BaselinePhase
from .phases.file_phases import FileHypothesis, FileRollbacks
from .phases.method_phase import MethodPhase
from .phases.recovery_phase import RecoveryPhase
from .run_state import POLL_S, RunContext, RunState

ABORT_GRACE_S = 1.0  # Real time that an aborted method gets to stop before its faults are reverted.
MONITORING_METRIC = "stale"  # The only metric that measures the console rather than the cluster.
DEFAULT_ABORT_CONDITIONS = (f"{MONITORING_METRIC} > 20s",)


StepListener = Callable[[str, str], None]
SampleListener = Callable[[RunState], None]


class Execution:
    """Runs the phases of one experiment: baseline, method, revert and recovery.

    `run_experiment` creates one per run. It reaches the cluster only through its context and collects results in
    `state`. Its faults are reverted even if the run fails or is canceled::

        execution = Execution(experiment, context, emit, on_sample)
        await execution.run()
        run = evaluate_run(execution.state, setting)

    A run stops early in one of two ways. Either way, the reason is recorded in `state` and the revert follows.

    - A step fails or is refused. Its phase returns, and the later steps are skipped.
    - A concurrent task sets the `_stop` event: the sampler when an abort condition trips, or the hypothesis task when
      the hypothesis fails. That ends every `_wait_for`. The recovery phase gets a new event, so it can be stopped too.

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
        self._abort_watches: dict[str, abort_conditions.AbortWatch] = {}  # Keyed by phase.
        self._stop = asyncio.Event()
        self._hypothesis = FileHypothesis(self.state, context, self._stop_method)
        self._rollbacks = FileRollbacks(self.state, context, self._add_mark)
        self._is_impact_final = False
        self._ramp = LoadRamp(context.now, context.cluster, self._wait_for, self.state.loads)
        self._baseline = BaselinePhase(
            self.state, context, self._hypothesis, self._ramp, self._wait_for, self._add_mark
        )
        self._method = MethodPhase(self.state, context, self._ramp, self._wait_for, self._add_mark)
        self._recovery = RecoveryPhase(self.state, context, self._hypothesis, self._add_mark)

    async def run(self) -> RunState:
        """Run all phases. Injections are always reverted, even on cancellation."""
        is_completed = False
        async with run_concurrently("experiment samples", self._sample_repeatedly()):
            try:
                is_ready = await self._method.apply_controls("experiment", "before") and await self._start_check()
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
            state.interrupt_reason = state.interrupt_reason or "stopped before the run finished"
        if state.check is not None and state.experiment.stale_reads:
            self._context.set_stale_reads(on=False)
        has_reverted = await self._revert()
        if completed and not state.has_destroyed_lab:
            await self._hypothesis.evaluate_after()
        await self._rollbacks.play_all()
        if has_reverted:
            self._add_mark(RunEvent.REVERT_FINISHED, state.rollback.value)

        if completed:
            if state.has_injected and not state.has_destroyed_lab:
                await self._recover()
            if state.check is not None:  # In an interrupted run, the check stops with the session.
                await self._stop_check(state.check)
            await self._record_crashes()

        end_fields = {"status": state.toolkit_status, "deviated": bool(state.deviation_reason)}
        try:
            await self._context.apply_controls("experiment", "after", state=end_fields)
        except RuntimeError as error:
            state.minor_failures.append(f"controls after the experiment: {error}")

    async def _stop_check(self, check_state: CheckState) -> None:
        state = self.state
        if state.has_injected and Oracle.SETTLED in criteria.list_oracles(state.experiment.criteria):
            self._add_mark(RunEvent.WAITING, f"up to {state.experiment.recovery_s:g}s for the cluster to settle")
        self._is_impact_final = True  # Stopping the check switches the traffic source and discards its samples.
        state.check = await self._context.stop_check() or check_state
        evaluated_check = state.evaluate_check() or state.check
        self._add_mark(RunEvent.CHECKED, format_counts(evaluated_check.analysis))
        for result in state.check.oracles:
            event = RunEvent.NOT_CHECKED if result.violations is None else RunEvent.CHECKED
            self._add_mark(event, result.message)

    async def _record_crashes(self) -> None:
        """Record any unexpected server crashes.

        A killed server does not count as a crash if the file has custom actions or a fault was partly applied, because
        either could have killed it.
        """
        state = self.state
        steps = (*state.experiment.method, *state.experiment.rollbacks)
        has_custom_actions = any(step.is_custom_action for step in steps)
        allows_kills = has_custom_actions or state.is_partly_applied
        state.crashes = await self._context.list_crashes(state.list_expected_exits(), allows_kills=allows_kills)
        if state.crashes:
            self._add_mark(RunEvent.CRASHED, state.crashes[0].summary)

    def _stop_method(self) -> None:
        """Stop the method because the file's hypothesis failed."""
        self._add_mark(RunEvent.STOPPED, self.state.fail_fast_reason or self.state.failure_reason)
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
        state.record_fault_ends(context)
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
        impact = self._context.measure_impact(began)
        if not self._is_impact_final:
            state.impact = summarize_span(impact, began, is_exact=True)
            state.workload_check = check_workload_use(cluster, impact)
            state.is_client_unproven = impact.is_client_unproven
        if cluster.workload.by_application and cluster.reads.rounds:
            state.application_lag_s = measure_lag(cluster, impact, Period(began, cluster.t))

    def _check_abort_conditions(self, cluster: Cluster) -> None:
        state = self.state
        watch = self._abort_watches.get(state.phase)
        if watch is None or self._stop.is_set():
            return
        self._abort_watches[state.phase], tripped = watch.check_cluster(cluster)
        reason = self._find_abort_reason(tripped)
        if reason:
            state.abort_reason = state.abort_reason or reason
            state.has_hit_limit = tripped is not None and tripped.condition.metric != MONITORING_METRIC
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
        can_change_cluster = state.experiment.breaks
        if not state.experiment.consistency or not can_change_cluster:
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
        before = self._context.cluster()
        baseline_ops = measure_run_baseline(state.samples)  # for throughput limits, even after the revert
        self._abort_watches["fault"] = abort_conditions.start_watch(
            experiment.abort_if, baseline_ops, DEFAULT_ABORT_CONDITIONS
        )
        if experiment.abort_after:
            self._abort_watches["recovery"] = abort_conditions.start_watch(experiment.abort_after, baseline_ops)
        state.phase = "fault"
        state.stores = frozenset(before.stores)
        can_change_cluster = experiment.breaks
        needs_calibration = can_change_cluster and any(step.peak for step in experiment.method)
        if needs_calibration and not await self._method.calibrate():
            return

        hypothesis_task = None
        if experiment.runtime.asks_during:  # The file wants its hypothesis evaluated while the method runs.
            hypothesis_task = asyncio.create_task(self._hypothesis.evaluate_repeatedly())
        abort_task = asyncio.create_task(self._revert_when_stopped(), name="revert on abort")
        try:
            await self._method.run()
        finally:
            abort_task.cancel()  # A revert already in progress continues, and the final revert waits for it.
            if hypothesis_task is not None:
                hypothesis_task.cancel()
                await asyncio.gather(hypothesis_task, return_exceptions=True)

    async def _revert_when_stopped(self) -> None:
        """Revert after an abort, even if a slow activity or control is still blocking the method."""
        await self._stop.wait()
        await asyncio.sleep(ABORT_GRACE_S)
        if self.state.injections:
            await self._revert()

    async def _revert(self) -> bool:
        """Revert this run's injections. Return False if there was nothing to revert."""
        state = self.state
        if not state.injections and not state.has_injected and not state.is_partly_applied:
            return False
        reason = state.describe_end()
        state.record_fault_ends(self._context, reverted_kind="")
        if state.revert_began is None:
            self._add_mark(RunEvent.REVERT_STARTED, f"{pluralize(len(state.injections), 'injection')}: {reason}")
            diagnoses = [self._context.find_diagnosis(incident.id) for incident in state.incidents.values()]
            state.diagnoses = [diagnosis for diagnosis in diagnoses if diagnosis is not None]
            state.revert_began = self._context.now()
        self.state.reverts = await self._context.revert(reason)
        return True

    async def _recover(self) -> None:
        self.state.phase = "recovery"
        self._stop = asyncio.Event()  # An abort of the method must not also end the wait for recovery.
        self._take_sample()
        await self._recovery.run(self._stop)
