"""The last phase of a run: waits for the steady state to return after the revert, and verifies the canary."""

import asyncio

from console.experiments.criteria import list_deviations
from console.experiments.run_conditions import list_lost_majorities
from console.experiments.run_state import POLL_S, CanaryResult, RunContext, RunState
from console.model.application import Period
from console.model.results.run_values import RunEvent
from console.monitor.impact.recovery import measure_service
from console.monitor.impact.reference_rates import measure_run_baseline
from console.monitor.impact.thresholds import UNEXPLAINED_SHARE

from .file_phases import FileHypothesis, MarkListener

CALM_SAMPLES = 3  # Consecutive steady samples required for recovery.


class RecoveryPhase:
    """Detects recovery from the samples that `Execution` appends to the run state in the background."""

    def __init__(self, state: RunState, context: RunContext, hypothesis: FileHypothesis, mark: MarkListener) -> None:
        self._state = state
        self._context = context
        self._hypothesis = hypothesis
        self._mark = mark

    async def run(self, stop: asyncio.Event) -> None:
        """Wait for recovery and record the result. The latest sample must be the first of the recovery phase.

        Args:
            stop: Set when a recovery-phase abort condition trips.
        """
        state = self._state
        await self._wait_for_steady_state(stop)

        state.steady_after = state.recovered is not None
        if state.unsteady_after_reasons:
            state.unsteady_after_reasons += self._describe_open_incidents()
        event = RunEvent.RECOVERED if state.steady_after else RunEvent.NOT_RECOVERED
        self._mark(event, "; ".join(state.unsteady_after_reasons) or "steady state restored")

        if state.experiment.canary and state.experiment.breaks and not state.canary_skip_reason:
            state.canary = CanaryResult(*await self._context.read_canary())

    async def _wait_for_steady_state(self, stop: asyncio.Event) -> None:
        """Wait until the steady state holds for `CALM_SAMPLES` consecutive samples, and set `state.recovered`.

        Gives up when the recovery time runs out or `stop` is set.
        """
        state = self._state
        first_index = len(state.samples) - 1
        deadline = self._context.now() + state.experiment.recovery_s
        baseline = [sample for sample in state.samples if sample.phase == "baseline"]
        while True:
            await self._context.sleep(POLL_S)
            samples = [sample for sample in state.samples[first_index:] if sample.phase == "recovery"]
            recent = samples[-CALM_SAMPLES:]
            state.unsteady_after_reasons = list_deviations(recent, state.experiment.limits)
            state.unsteady_after_reasons += list_lost_majorities(recent, baseline)
            if recent and self._are_clients_disrupted(recent[0].t):
                state.unsteady_after_reasons.append("clients have not recovered")
            if len(recent) == CALM_SAMPLES and not state.unsteady_after_reasons:
                state.unsteady_after_reasons = await self._hypothesis.evaluate_again()
                if not state.unsteady_after_reasons:
                    state.recovered = recent[0].t
                    return
            if stop.is_set() or self._context.now() > deadline:
                return

    def _are_clients_disrupted(self, since: float) -> bool:
        impact = self._context.measure_impact()
        if impact.traffic is None or not impact.is_traffic_live:
            return False
        window = Period(since, impact.traffic.latest.t)
        required_ops = UNEXPLAINED_SHARE * (measure_run_baseline(self._state.samples) or 0.0)
        return bool(measure_service(impact, window, required_ops, impact.traffic.source).disruptions)

    def _describe_open_incidents(self) -> list[str]:
        """Describe the diagnosis of each open incident, since its cause may be unrelated to the run's faults."""
        descriptions = []
        for incident in self._context.list_incidents():
            if incident.ended is not None:
                continue
            diagnosis = self._context.find_diagnosis(incident.id)
            if diagnosis is not None:
                descriptions.append(f"the diagnosis is {diagnosis.fault} of {diagnosis.component}")
        return descriptions
