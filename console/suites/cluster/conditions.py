"""Checks whether the workload and the host allow a scenario's throughput to be judged."""

from collections.abc import Sequence

from console.experiments.runs.harness import POLL_S, RunHarness
from console.model.checks import CheckResult, CheckStatus
from console.model.clients.workload import TrafficSample
from console.monitor.impact.baseline import measure_deviation
from console.monitor.impact.impact_text import round_rate
from console.monitor.impact.thresholds import BASELINE_S, DEGRADED_SHARE, MIN_STEADY_OPS

from .results import RunConditions, ScenarioResult

MAX_DEVIATION_SHARE = 0.5  # of the baseline. With more noise, ordinary seconds look like a severe slowdown.
SUGGESTED_OPS = 4 * MIN_STEADY_OPS
OVERLOAD_PRESSURE = 80.0  # percent. On two cores, a sustainable workload gave about 50, and an unthrottled one 90.
OVERLOAD_PER_CORE = 2.0  # The load average that counts as an overload, if the kernel does not report CPU pressure.
MIN_OVERLOADED_SHARE = 0.25  # of a scenario. A fault often relieves the host for a part of it.
_RATE_OPTIONS = "sysbench --rate, or `rate` under [load]"


def check_baseline(samples: Sequence[TrafficSample], ops: float, *, is_overloaded: bool) -> RunConditions:
    """Return what prevents judging a slowdown against the baseline `ops`, and which rate would allow it."""
    rates = [sample.ops for sample in samples if sample.t > samples[-1].t - BASELINE_S]
    deviation = measure_deviation(rates)
    if ops < MIN_STEADY_OPS:
        problem = f"the baseline of {ops:.1f} ops/s is too sparse"
        remedy = "lighter transactions" if is_overloaded else _RATE_OPTIONS
        return RunConditions(problem, f"Run at least {SUGGESTED_OPS:g} ops/s ({remedy}).")
    if deviation > MAX_DEVIATION_SHARE * ops:
        problem = f"the baseline of {round_rate(ops):,g} ops/s is unstable (standard deviation {deviation / ops:.0%})"
        return RunConditions(problem, suggest_lower_rate(ops))
    return RunConditions()


def suggest_lower_rate(baseline_ops: float) -> str:
    rate = max(MIN_STEADY_OPS, round_rate(baseline_ops / 2))
    return f"Limit the workload to about {rate:,.0f} ops/s ({_RATE_OPTIONS})."


class HostWatch:
    """Samples the CPU load of the console's host, if servers run there too."""

    def __init__(self, harness: RunHarness) -> None:
        self._harness = harness
        self._samples = 0
        self._overloaded_samples = 0
        self._peak_load = 0.0

    async def run(self) -> None:
        """Sample until canceled."""
        while self._harness.actor.lab.shares_console_host:
            host = self._harness.session.cluster.observer
            load = host.load or 0.0
            self._samples += 1
            if host.pressure is None:
                self._overloaded_samples += load >= OVERLOAD_PER_CORE
            else:
                self._overloaded_samples += host.pressure >= OVERLOAD_PRESSURE
            self._peak_load = max(self._peak_load, load)
            await self._harness.clock.sleep(POLL_S)

    def describe_overload(self) -> str:
        """Return a clause about the overload, or an empty string if there was none."""
        if self._overloaded_samples <= MIN_OVERLOADED_SHARE * self._samples:
            return ""
        return f"the servers share an overloaded host with the console (load up to {self._peak_load:.1f} per core)"


def list_condition_warnings(runs: Sequence[ScenarioResult]) -> list[str]:
    """Describe the conditions that limit the whole test."""
    warnings = []
    for run in runs:
        if overload := run.conditions.overload:
            warnings.append(f"{overload}, so a slowdown alone is inconclusive")
            break
    for run in runs:
        if run.conditions.baseline_problem:
            warnings.append(f"{run.conditions.baseline_problem}. {run.conditions.remedy}")
            break
    return warnings


def find_drift(runs: Sequence[ScenarioResult]) -> tuple[ScenarioResult, CheckResult] | None:
    """Return the run after which throughput stayed low, with an unknown result. Later baselines would hide that."""
    measurements = [(run, run.measurement) for run in runs if run.measurement is not None]
    if not measurements or not (start_ops := measurements[0][1].baseline_ops):
        return None
    low_since = None
    latest_ops = start_ops
    for run, measurement in measurements:
        if measurement.settled_ops is not None:
            latest_ops = measurement.settled_ops
            low_since = (low_since or run) if latest_ops <= DEGRADED_SHARE * start_ops else None
    rates = f"{round_rate(latest_ops):,g} ops/s, against {round_rate(start_ops):,g} at the start of the test"
    explanation = f"Throughput has not returned since this scenario: {rates}."
    next_step = "Run it alone with a rate-limited workload, to see whether it causes the drop."
    check = CheckResult("throughput-restored", CheckStatus.UNKNOWN, explanation, next_step)
    return None if low_since is None else (low_since, check)
