"""Pure functions that calculate an experiment's cost in time, target-seconds and seconds outside the SLO."""

from __future__ import annotations

import itertools
import math
from collections.abc import Sequence

from console.model.campaign import Budget, CampaignSpending, Slo
from console.model.experiment import Experiment, Sample

from .criteria import measure_baseline
from .run_state import RunState

MAX_GAP_S = 5.0  # Any time beyond this between two samples counts as unknown.


def calculate_min_seconds(e: Experiment) -> float:
    """Return the minimum seconds for a run that is not stopped early: baseline plus fault, excluding recovery."""
    method = sum(s.before_s + s.after_s for s in e.method)
    return e.baseline_s + max(method, e.duration_s if any(s.injects for s in e.method) else 0.0)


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
    targets = calculate_max_target_seconds(next_experiment)
    if budget.max_targets is not None and next_experiment.max_targets > budget.max_targets:
        return (
            f"blast radius: {name} affects up to {next_experiment.max_targets} targets; the limit is "
            f"{budget.max_targets}"
        )
    if budget.time_s is not None and spending.time_s + min_s > budget.time_s:
        detail = "" if spending.time_s >= budget.time_s else f", and {name} takes at least {min_s:.0f}s"
        return f"time budget: {spending.time_s:.0f} of {budget.time_s:g}s{detail}"
    if budget.target_s is not None and spending.target_s + targets > budget.target_s:
        detail = "" if spending.target_s >= budget.target_s else f", and {name} may use {targets:g}"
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
    bad, blind = calculate_seconds_outside(state.samples, slo) if slo is not None else (0.0, 0.0)
    return CampaignSpending(now - began, calculate_target_seconds(state, now, speed), bad, blind)


def calculate_target_seconds(state: RunState, now: float, speed: float = 1.0) -> float:
    """Return the target-seconds used, counting each injection until its revert began or it expired."""
    end = state.revert_began if state.revert_began is not None else now
    total = 0.0
    for injection in state.injections:
        if injection.called is not None:
            max_duration = (injection.expires_wall - injection.began_wall) * speed or math.inf
            total += len(injection.targets) * max(0.0, min(end - injection.called, max_duration))
    return total


def calculate_seconds_outside(samples: Sequence[Sample], slo: Slo) -> tuple[float, float]:
    """Return the seconds spent outside the SLO and the seconds for which compliance is unknown.

    Each sample covers the time since the previous sample.
    """
    lowest = None if (before := measure_baseline(samples)) is None else before * slo.throughput_percent / 100
    bad = blind = 0.0
    for sample, next_sample in itertools.pairwise(samples):
        seconds = max(0.0, next_sample.t - sample.t)
        counted_s = min(seconds, MAX_GAP_S)
        blind += seconds - counted_s
        verdict = _is_within_slo(next_sample, slo, lowest)
        bad += counted_s if verdict is False else 0.0
        blind += counted_s if verdict is None else 0.0
    return bad, blind


def _is_within_slo(s: Sample, slo: Slo, lowest_ops: float | None) -> bool | None:
    """Return whether a sample meets every measured SLO limit, or None if nothing was measured."""
    answers = [
        None if s.latency_ms is None else s.latency_ms <= slo.limits.latency_ms,
        None if s.errors_percent is None else s.errors_percent <= slo.limits.errors_percent,
        None if s.coverage_percent is None else s.coverage_percent >= slo.limits.coverage_percent,
        None if s.ops is None or lowest_ops is None else s.ops >= lowest_ops,
    ]
    measured_values = [f for f in answers if f is not None]
    return all(measured_values) if measured_values else None
