"""Computes the live status of a run in progress: its phase, gauges, criteria and gates."""

from msgspec import Struct

from console.model.experiment import CriterionVerdict, GateResult
from console.model.results.measures import SAMPLED_MEASURES, Measure
from console.model.results.run_behaviour import find_phase_median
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
    _, _, verdicts = measure_run(state)
    return LiveStatus(state.phase, _build_gauges(state), verdicts, evaluate_mandatory_gates(state, verdicts))


def find_phase_end(state: RunState) -> float | None:
    """Return the planned end time of the current phase, or None if it is not known yet."""
    experiment = state.experiment
    if state.phase == "baseline":
        for sample in state.samples:
            if sample.ops is not None:  # The baseline starts with the workload's first report.
                return sample.t + experiment.baseline_s
        return None

    began = _find_phase_start(state)
    if began is None:
        return None
    if state.phase == "recovery":
        return began + experiment.recovery_s
    method_end = began + calculate_min_seconds(experiment) - experiment.baseline_s
    fault_end = (state.began or 0.0) + experiment.duration_s
    return max(method_end, fault_end)


def _find_phase_start(state: RunState) -> float | None:
    for sample in state.samples:
        if sample.phase == state.phase:
            return sample.t
    return None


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
