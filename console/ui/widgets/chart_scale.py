"""Chooses the vertical scale of the throughput chart. Everything fits except the bursts in which clients catch up."""

import math
from collections.abc import Sequence
from typing import NamedTuple, Protocol

from console.model.clients.workload import TrafficSample
from console.model.impact_periods import ImpactPeriod, Source
from console.monitor.impact.thresholds import CATCH_UP_S, DEGRADED_SHARE
from console.ui.formatting import round_to_two_digits

from .time_axis import TimeAxis

BASELINE_HEIGHT_SHARE = 0.8  # The rest of the height is headroom.
MIN_HEADROOM_LEVELS = 4  # A shorter plot needs all of its rows to show a drop.
BACKLOG_MARGIN = 1.25  # The backlog is only an estimate, because the baseline is.


class Series(Protocol):
    """The data of a chart: a live `Measurement` or a stored `ScenarioChart`."""

    @property
    def source(self) -> Source: ...
    @property
    def samples(self) -> Sequence[TrafficSample]: ...
    @property
    def periods(self) -> Sequence[ImpactPeriod]: ...
    @property
    def baseline_ops(self) -> float | None: ...


class Scale(NamedTuple):
    """A linear scale from zero, on which `reference_ops` falls exactly on the row at `reference_level`."""

    reference_ops: float
    reference_level: int
    top_level: int

    @property
    def ops_per_level(self) -> float:
        return self.reference_ops / self.reference_level

    def find_level(self, ops: float) -> int:
        """Return the nearest level, which is above `top_level` if the rate does not fit."""
        return round(ops / self.ops_per_level)

    def list_labeled_levels(self) -> list[int]:
        levels = [self.reference_level]
        if self.reference_level % 2 == 0:
            levels.append(self.reference_level // 2)
        if self.reference_level < _choose_baseline_level(self.top_level):
            levels.append(self.top_level)
        return levels


def is_catching_up(ops: float, baseline_ops: float | None) -> bool:
    """Return whether a rate is well above the baseline.

    This mirrors the test for degraded throughput: the baseline must be below `DEGRADED_SHARE` of the rate.
    """
    return baseline_ops is not None and 0 < baseline_ops < DEGRADED_SHARE * ops


def choose_scale(measurement: Series, values: Sequence[float | None], axis: TimeAxis, top_level: int) -> Scale:
    """Return a scale for the column `values` that puts the baseline as high as normal throughput allows.

    The baseline moves by whole rows, so that a steady rate stays a flat line and the scale rarely changes. If there is
    no baseline, or it would fall below the first row, the highest normal rate takes its place.
    """
    peak_ops = _find_normal_peak(measurement, values, axis)
    for reference_ops in (measurement.baseline_ops or peak_ops, peak_ops):
        for level in range(_choose_baseline_level(top_level), 0, -1):
            scale = Scale(round_to_two_digits(reference_ops) or 1.0, level, top_level)
            if scale.find_level(peak_ops) <= top_level:
                return scale
    return Scale(peak_ops, top_level, top_level)


def scale_to_reference(reference: float, top_level: int) -> Scale:
    """Return a scale that puts a value where a baseline would be, with headroom above it."""
    return Scale(round_to_two_digits(reference) or 1.0, _choose_baseline_level(top_level), top_level)


def find_period_baseline(measurement: Series, period: ImpactPeriod) -> float | None:
    """Return the baseline during a period, or None if it is not in the chart's unit.

    An app's periods are based on its availability in percent, whereas its chart shows probes per second.
    """
    has_same_unit = (period.source is Source.PROBES) == (measurement.source is Source.PROBES)
    if not has_same_unit or period.source is Source.APPLICATION:
        return None
    return period.baseline_ops


def _choose_baseline_level(top_level: int) -> int:
    if top_level < MIN_HEADROOM_LEVELS:
        return top_level
    return round(BASELINE_HEIGHT_SHARE * top_level)


def _find_normal_peak(measurement: Series, values: Sequence[float | None], axis: TimeAxis) -> float:
    """Return the highest visible rate outside a burst, including the baselines of visible impact periods."""
    burst_columns = _find_burst_columns(measurement, axis)
    rates = [value for column, value in enumerate(values) if column not in burst_columns]
    for period in measurement.periods:
        if period.ended > axis.began and period.began < axis.ended:
            rates.append(find_period_baseline(measurement, period))
    return max(filter(None, rates), default=0.0)


def _find_burst_columns(measurement: Series, axis: TimeAxis) -> set[int]:
    """Return the columns in which clients make up for the operations that they missed in a recent drop.

    A high rate that outlasts this backlog is normal throughput, even if the baseline has not adapted to it yet.
    """
    columns = set[int]()
    baseline_ops = measurement.baseline_ops
    if not baseline_ops:
        return columns
    backlog = 0.0
    dropped_at = -math.inf
    for sample in measurement.samples:
        if sample.t - dropped_at > CATCH_UP_S:
            backlog = 0.0
        if sample.ops < DEGRADED_SHARE * baseline_ops:
            backlog = max(0.0, backlog) + BACKLOG_MARGIN * (baseline_ops - sample.ops) * sample.seconds
            dropped_at = sample.t
        elif backlog > 0 and sample.t <= axis.ended + sample.seconds and is_catching_up(sample.ops, baseline_ops):
            backlog -= (sample.ops - baseline_ops) * sample.seconds
            # A burst begins and ends partway through the adjacent samples.
            first = axis.find_column(sample.t - 2 * sample.seconds)
            last = axis.find_column(sample.t + sample.seconds)
            columns.update(range(first, last + 1))
    return columns
