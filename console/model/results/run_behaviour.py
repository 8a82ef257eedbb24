"""Summarizes each metric of a run before, during and after the fault."""

import statistics
from collections.abc import Sequence

from msgspec import Struct

from console.model.experiment import Sample

from .measures import SAMPLED_MEASURES, Measure


class MeasureBehaviour(Struct, frozen=True):
    """The median of one metric in each phase. None means not measured."""

    measure: Measure
    baseline: float | None
    fault: float | None
    after: float | None

    @property
    def delta(self) -> float | None:
        """Fault minus baseline."""
        return None if self.baseline is None or self.fault is None else self.fault - self.baseline


def summarize_behaviour(samples: Sequence[Sample]) -> tuple[MeasureBehaviour, ...]:
    """Return one row for each measure, in the order of `SAMPLED_MEASURES`."""
    phases = ("baseline", "fault", "recovery")
    rows = []
    for measure in SAMPLED_MEASURES:
        medians = [find_phase_median(samples, phase, measure) for phase in phases]
        rows.append(MeasureBehaviour(measure, *medians))
    return tuple(rows)


def find_phase_median(samples: Sequence[Sample], phase: str, measure: Measure) -> float | None:
    """Return the median of a measure over one phase; None if it was not measured."""
    measured = (measure.read_sample(sample) for sample in samples if sample.phase == phase)
    values = [value for value in measured if value is not None]
    return statistics.median(values) if values else None


def format_number(value: float | None, signed: bool = False) -> str:
    """Format a number with thousands separators. Values below 1000 get two decimal places, omitting `.00`."""
    if value is None:
        return "not measured"
    text = f"{value:+,.2f}" if signed else f"{value:,.2f}"
    return text.removesuffix(".00") if abs(value) < 1000 else text[:-3]
