"""The figures of an evaluation, as `eval --json` prints them. A share is None if nothing was there to count."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NotRequired, TypedDict


class TimeFigures(TypedDict):
    """The distribution of some times, in seconds."""

    n: int
    median: float | None  # None without values, or if that place is a missed detection
    p95: float | None
    missed: int  # faults that were never detected


class VantageFigures(TimeFigures):
    """The times after which one vantage point alone detected the faults."""

    saw: float | None  # the share of the faults that it detected at all


class Calibration(TypedDict):
    """Platt's line through the log odds of the confidences."""

    slope: float
    intercept: float
    brier: float  # of the corrected answers, cross-validated


# One range of confidences: `said` is their mean, and `right` the share of correct answers. `from` is a keyword, so a
# class cannot declare it.
ReliabilityBin = TypedDict(
    "ReliabilityBin", {"from": float, "to": float, "n": int, "said": float | None, "right": float | None}
)


class ModeFigures(TypedDict):
    """How well the console detected and diagnosed in one mode."""

    flights: int  # simulated runs, one per case
    controls: int  # flights that should raise no alarm
    left_out: dict[str, int]  # injected faults that are not counted, by reason
    precision: float | None  # detected faults, as a share of all alarms
    recall: float | None  # detected faults, as a share of those that should be detected
    false_alarms: int
    false_alarms_in_controls: int  # in flights without a fault
    quiet_days: float  # simulated duration of the flights without a fault
    false_alarms_per_day: float | None
    false_alarms_per_day_upper_95: float | None  # one-sided Poisson bound
    fault_top1: float | None  # share of faults whose first hypothesis has the correct kind
    fault_top3: float | None  # the same for any of the first three hypotheses
    component_top1: float | None  # share whose first hypothesis has the correct component
    both_top1: float | None  # share with both kind and component correct
    both_while_it_lasts: float | None  # the same, for the diagnosis made while the fault was active
    both_top1_interval_95: tuple[float, float] | None  # Wilson interval
    time_to_detect_s: dict[str, TimeFigures]  # of `all`, and by family
    per_vantage_s: dict[str, VantageFigures]
    onset_error_s: TimeFigures  # absolute error of the estimated start time
    brier: float | None  # mean squared error of the confidences; lower is better
    calibration: Calibration | None
    reliability: list[ReliabilityBin]
    confusion: dict[str, dict[str, int]]  # by scenario, how often each answer was given


class BaselineFigures(TypedDict):
    """How well a simple rule does on the same flights."""

    recall: float | None
    precision: float | None
    fault_top1: float | None
    component_top1: float | None
    both_top1: float | None
    time_to_detect_s: TimeFigures


class SequenceFigures(TypedDict):
    """How well the console kept the faults of a sequence apart."""

    sequences: int
    stated: int  # faults that the platform or PD states
    stated_right: float  # share of `stated` that was diagnosed correctly
    felt: int  # grey faults that clients felt
    felt_named: float  # share of `felt` that was diagnosed correctly
    left_out: dict[str, int]
    left_out_named: int  # gray faults without client impact that were still diagnosed correctly
    without_cause: int  # incidents that match no injected fault
    renamed: int  # sure names that were replaced
    mistakes: list[str]


class EvalResult(TypedDict):
    """The whole result of an evaluation in the simulator."""

    version: str
    seeds: list[int]
    simulated_s: float
    modes: dict[str, ModeFigures]
    busy: dict[str, ModeFigures]  # of the flights on a busy host, by mode
    baselines: dict[str, BaselineFigures]
    flights: list[Mapping[str, Any]]  # each `FlightScore` with its mode
    sequences: NotRequired[SequenceFigures]
    model: NotRequired[dict[str, Any]]  # what the diagnoses of a model have cost


class RecordShares(TypedDict):
    """The shares of right answers among the plain or the grey faults of records. Without any there is only `n`."""

    n: int
    component: NotRequired[float]  # share with the correct component
    kind: NotRequired[float]  # share with the correct fault kind
    kind_of_two: NotRequired[float]  # the same, also accepting the second hypothesis
    both: NotRequired[float]  # share with both kind and component correct
    detect_median_s: NotRequired[float | None]


class RecordFigures(TypedDict):
    """The score of flight records in one mode."""

    score: float  # points minus false-incident penalties, as a share of the maximum
    hours: float  # total duration of the records
    plain: RecordShares
    grey: RecordShares
    left_out: dict[str, int]
    false: int  # incidents without a fault
    false_sure: int  # false incidents with a high-confidence diagnosis
    false_per_hour: float | None


class RecordsResult(RecordFigures):
    """That score, with the marks of each record."""

    records: list[Mapping[str, Any]]
