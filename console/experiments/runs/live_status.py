"""Computes the live status of a run in progress: its phase, gauges, criteria and gates."""

from __future__ import annotations

from msgspec import Struct

from console.model.experiment import CriterionVerdict, GateResult
from console.model.measures import SAMPLED_MEASURES, Measure
from console.model.run_behaviour import find_phase_median
from console.model.view import Gauge

from ..analysis import measure_run
from ..budget import calculate_min_seconds
from ..gates import evaluate_mandatory_gates
from ..run_state import RunState


class LiveStatus(Struct, frozen=True):
    """A snapshot of a run in progress. Gates that can be evaluated only at the end have the result None."""

    phase: str
    gauges: tuple[Gauge, ...]
    verdicts: tuple[CriterionVerdict, ...]
    gates: tuple[GateResult, ...]


def read_live_status(state: RunState) -> LiveStatus:
    verdicts = measure_run(state)[2]
    return LiveStatus(state.phase, _build_gauges(state), verdicts, evaluate_mandatory_gates(state, verdicts))


def find_phase_end(state: RunState) -> float | None:
    """Return the planned end time of the current phase, or None if it is not known yet."""
    e = state.experiment
    if state.phase == "baseline":
        return next((s.t + e.baseline_s for s in state.samples if s.ops is not None), None)
    began = next((s.t for s in state.samples if s.phase == state.phase), None)
    if began is None or state.phase == "recovery":
        return None if began is None else began + e.recovery_s
    return max(began + calculate_min_seconds(e) - e.baseline_s, (state.began or 0.0) + e.duration_s)


def _build_gauges(state: RunState) -> tuple[Gauge, ...]:
    if not state.samples:
        return ()
    return tuple(_build_gauge(state, measure) for measure in SAMPLED_MEASURES)


def _build_gauge(state: RunState, measure: Measure) -> Gauge:
    live = measure.read_sample(state.samples[-1])
    bound = measure.bound(state.experiment.limits) if measure.bound is not None else None
    within_bound = None if bound is None or live is None else bound.is_kept_by(live)
    baseline = find_phase_median(state.samples, "baseline", measure)
    label = "CPU limit used (max)" if measure.name == "cpu" else measure.label  # Steps use percent of a core.
    return Gauge(
        name=label,
        unit=measure.unit,
        baseline=baseline,
        live=live,
        limit="" if bound is None else str(bound),
        kept=within_bound,
    )
