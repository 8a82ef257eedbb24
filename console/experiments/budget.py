"""Pure functions that calculate an experiment's cost in time, target-seconds and seconds outside the SLO."""

import itertools
from collections.abc import Sequence

from console.model.experiment import Experiment, Sample
from console.model.results.campaign import Budget, CampaignSpending, Slo
from console.monitor.impact.reference_rates import measure_run_baseline

from .run_state import RunState

MAX_GAP_S = 5.0  # Any time beyond this between two samples counts as unknown.


def calculate_min_seconds(e: Experiment) -> float:
    """Return the minimum seconds for a run that is not stopped early: baseline plus fault, excluding recovery."""
    pauses_s = sum(step.before_s + step.after_s for step in e.method)
    injects = any(step.injects for step in e.method)
    fault_s = e.duration_s if injects else 0.0
    return e.baseline_s + max(pauses_s, fault_s)


def calculate_max_seconds(e: Experiment) -> float:
    """Return the maximum duration of a run in seconds, excluding the time to revert."""
    return calculate_min_seconds(e) + e.recovery_s


def calculate_max_target_seconds(e: Experiment) -> float:
    """Return a run's maximum target-seconds, which is its target limit times its fault duration."""
    return e.max_targets * e.duration_s


def find_budget_excess(budget: Budget, spending: CampaignSpending, next_experiment: Experiment) -> str:
    """Return why the next run would exceed the budget, or an empty string if it fits."""
    name = next_experiment.name
    min_s = calculate_min_seconds(next_experiment)
    max_target_s = calculate_max_target_seconds(next_experiment)
    if budget.max_targets is not None and next_experiment.max_targets > budget.max_targets:
        return (
            f"blast radius: {name} affects up to {next_experiment.max_targets} targets; the limit is "
            f"{budget.max_targets}"
        )
    if budget.time_s is not None and spending.time_s + min_s > budget.time_s:
        detail = "" if spending.time_s >= budget.time_s else f", and {name} takes at least {min_s:.0f}s"
        return f"time budget: {spending.time_s:.0f} of {budget.time_s:g}s{detail}"
    if budget.target_s is not None and spending.target_s + max_target_s > budget.target_s:
        detail = "" if spending.target_s >= budget.target_s else f", and {name} may use {max_target_s:g}"
        return f"blast radius: {spending.target_s:.0f} of {budget.target_s:g} target-seconds{detail}"
    if budget.slo is not None and budget.bad_s is not None and spending.bad_s >= budget.bad_s:
        return f"error budget: {spending.bad_s:.0f} of {budget.bad_s:g}s outside the SLO"
    return ""


def calculate_spending(
    state: RunState, began: float, now: float, slo: Slo | None, speed: float = 1.0
) -> CampaignSpending:
    """Return the cost so far of a running or finished run. `began` and `now` are session times.

    Args:
        speed: Session seconds per real second. Needed because faults expire in real time.
    """
    bad_s = unknown_s = 0.0
    if slo is not None:
        bad_s, unknown_s = calculate_seconds_outside(state.samples, slo)
    return CampaignSpending(now - began, calculate_target_seconds(state, now, speed), bad_s, unknown_s)


def calculate_target_seconds(state: RunState, now: float, speed: float = 1.0) -> float:
    """Return the target-seconds used, counting each injection until its revert began or it expired."""
    end = state.revert_began if state.revert_began is not None else now
    total = 0.0
    for injection in state.injections:
        if injection.called is None:
            continue
        active_s = end - injection.called
        expiry_s = (injection.expires_wall - injection.began_wall) * speed
        if expiry_s:
            active_s = min(active_s, expiry_s)
        total += len(injection.targets) * max(0.0, active_s)
    return total


def calculate_seconds_outside(samples: Sequence[Sample], slo: Slo) -> tuple[float, float]:
    """Return the seconds spent outside the SLO and the seconds for which compliance is unknown.

    Each sample covers the time since the previous sample.
    """
    baseline_ops = measure_run_baseline(samples)
    lowest_ops = None if baseline_ops is None else baseline_ops * slo.throughput_percent / 100

    bad_s = unknown_s = 0.0
    for previous, sample in itertools.pairwise(samples):
        gap_s = max(0.0, sample.t - previous.t)
        covered_s = min(gap_s, MAX_GAP_S)
        unknown_s += gap_s - covered_s
        is_within_slo = _is_within_slo(sample, slo, lowest_ops)
        if is_within_slo is None:
            unknown_s += covered_s
        elif not is_within_slo:
            bad_s += covered_s
    return bad_s, unknown_s


def _is_within_slo(sample: Sample, slo: Slo, lowest_ops: float | None) -> bool | None:
    """Return whether a sample meets every measured SLO limit, or None if nothing was measured."""
    checks = []
    if sample.latency_ms is not None:
        checks.append(sample.latency_ms <= slo.limits.latency_ms)
    if sample.errors_percent is not None:
        checks.append(sample.errors_percent <= slo.limits.errors_percent)
    if sample.coverage_percent is not None:
        checks.append(sample.coverage_percent >= slo.limits.coverage_percent)
    if sample.ops is not None and lowest_ops is not None:
        checks.append(sample.ops >= lowest_ops)
    return all(checks) if checks else None
