"""The first phase of a run: checks that the cluster is steady before anything is injected, and writes the canary."""

from collections.abc import Awaitable, Callable

from console.experiments.criteria import list_deviations
from console.experiments.load_ramp import LoadRamp
from console.experiments.run_conditions import describe_catch_up, describe_drift
from console.experiments.run_state import POLL_S, CanaryResult, RunContext, RunState
from console.model.fault import Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.results.run_values import RunEvent

from .file_phases import FileHypothesis, MarkListener

MAX_WARM_UP_S = 40.0  # A client may report only every 10s, and a rate needs two reports.
MAX_SETTLING_S = 120.0  # Extra time that the baseline may wait for a stable rate.


class BaselinePhase:
    """Measures the baseline from the samples that `Execution` appends to the run state in the background.

    Args:
        wait_for: Sleeps for the given seconds, and returns False if the run was stopped.
    """

    def __init__(
        self,
        state: RunState,
        context: RunContext,
        hypothesis: FileHypothesis,
        ramp: LoadRamp,
        wait_for: Callable[[float], Awaitable[bool]],
        mark: MarkListener,
    ) -> None:
        self._state = state
        self._context = context
        self._hypothesis = hypothesis
        self._ramp = ramp
        self._wait_for = wait_for
        self._mark = mark

    async def run(self) -> bool:
        """Measure the baseline. Return False, which prevents injection, unless the cluster was steady throughout."""
        state = self._state
        experiment = state.experiment
        self._mark(RunEvent.STEADY_STATE, f"measuring for {experiment.baseline_s:g}s")
        await self._wait_for_workload()

        first_index = len(state.samples)
        self._ramp.begin()
        await self._wait_for(experiment.baseline_s)
        await self._wait_for_unsure_incidents()
        state.unsteady_before_reasons = list_deviations(state.samples[first_index:], experiment.limits)
        if not state.unsteady_before_reasons:
            first_index = await self._wait_for_steady_rate(first_index)
            await self._wait_for_unsure_incidents()
            state.unsteady_before_reasons = list_deviations(state.samples[first_index:], experiment.limits)
            if drift := describe_drift(state.samples[first_index:]):
                state.unsteady_before_reasons.append(f"{drift}, even after {MAX_SETTLING_S:g}s")
        if not state.unsteady_before_reasons:
            state.unsteady_before_reasons += await self._hypothesis.evaluate_before()

        state.steady_before = not state.unsteady_before_reasons
        del state.samples[:first_index]  # Warm-up and settling samples are not part of the baseline.
        if state.unsteady_before_reasons:
            self._mark(RunEvent.REFUSED, "not steady: " + "; ".join(state.unsteady_before_reasons))
            return False
        if experiment.canary and experiment.breaks:
            return await self._write_canary()
        return True

    async def _wait_for_workload(self) -> None:
        """Wait until the workload has reported an interval, for at most `MAX_WARM_UP_S`."""
        deadline = self._context.now() + MAX_WARM_UP_S
        while not self._context.cluster().workload.intervals and self._context.now() < deadline:
            await self._context.sleep(POLL_S / 2)

    async def _wait_for_unsure_incidents(self) -> None:
        """Wait until any open, unconfirmed incident has ended or been confirmed, for at most `MAX_SETTLING_S`."""
        deadline = self._context.now() + MAX_SETTLING_S
        samples = self._state.samples
        while samples and samples[-1].deviating and self._context.now() < deadline:
            is_confirmed = any(
                incident.is_confirmed and incident.ended is None for incident in self._context.list_incidents()
            )
            if is_confirmed or not await self._wait_for(POLL_S):
                return

    async def _wait_for_steady_rate(self, first_index: int) -> int:
        """Slide the baseline window until throughput is stable or time runs out. Return its first sample index."""
        samples = self._state.samples
        window_size = len(samples) - first_index
        deadline = self._context.now() + MAX_SETTLING_S
        has_reported = False
        while self._context.now() < deadline and not self._context.find_halt_reason():
            window = samples[first_index:]
            reason = describe_catch_up(window, self._context.cluster().workload) or describe_drift(window)
            if reason is None:
                break
            if not has_reported:
                self._mark(RunEvent.SETTLING, f"{reason}; waiting for a stable baseline")
                has_reported = True
            await self._context.sleep(POLL_S)
            first_index = len(samples) - window_size
        return first_index

    async def _write_canary(self) -> bool:
        """Write the canary records. Return False if that fails and the run requires them.

        If no client is available to write them, the run continues unless the file explicitly requests the canary.
        """
        state = self._state
        written, reason = await self._context.write_canary()
        if written:
            return True
        if written is None and not state.experiment.needs_canary:
            state.canary_skip_reason = reason
            self._mark(RunEvent.NOT_CHECKED, f"data integrity: {reason}")
            return True
        state.canary = CanaryResult(None, reason)
        remedy = "skip this check with `--no-canary`, or `canary: false` in the file"
        state.refusal = Refusal(RefusalCode.NO_CANARY, f"{reason}; {remedy}")
        self._mark(RunEvent.REFUSED, state.refusal.reason)
        return False
