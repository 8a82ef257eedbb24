"""The schema of the `dev eval --json` output. Ratios are None if there are no samples."""

from collections.abc import Mapping
from typing import Any, NotRequired, TypedDict


class TimeFigures(TypedDict):
    """Summary statistics for a set of durations, in seconds."""

    n: int
    median: float | None  # None if there are no values or the median is a missed detection
    p95: float | None
    missed: int  # faults that were never detected


class SourceFigures(TimeFigures):
    saw: float | None  # fraction of faults that this source detected


class Calibration(TypedDict):
    """Platt scaling parameters, fitted to the log odds of the confidences."""

    slope: float
    intercept: float
    brier: float  # cross-validated Brier score after scaling


# One confidence bin: `said` is the mean confidence and `right` is the accuracy. This uses the functional syntax because
# `from` is a keyword.
ReliabilityBin = TypedDict(
    "ReliabilityBin", {"from": float, "to": float, "n": int, "said": float | None, "right": float | None}
)


class ShownFigures(TypedDict):
    """The causes that the rules stated with confidence at any time during a set of faults."""

    n: int  # faults
    wrong: int  # faults for which a wrong cause was shown
    wrong_s: float  # total duration of the wrong causes
    confident: int  # faults for which the correct cause was shown
    confident_median_s: float | None  # from the fault until then


class ModeFigures(TypedDict):
    flights: int  # simulated runs, one per case
    controls: int  # runs that should raise no alarm
    left_out: dict[str, int]  # injected faults that are not counted, by reason
    precision: float | None  # detected faults / all alarms
    recall: float | None  # detected faults / faults that should be detected
    false_alarms: int
    false_alarms_in_controls: int  # false alarms in runs without a fault
    quiet_days: float  # total simulated duration of runs without a fault
    false_alarms_per_day: float | None
    false_alarms_per_day_upper_95: float | None  # one-sided Poisson bound
    fault_top1: float | None  # fraction of faults whose top hypothesis has the correct fault type
    fault_top3: float | None  # fraction with the correct fault type in the top three hypotheses
    component_top1: float | None  # fraction whose top hypothesis has the correct component
    both_top1: float | None  # fraction with both fault type and component correct
    both_while_it_lasts: float | None  # like `both_top1`, but measured while the fault was active
    both_top1_interval_95: tuple[float, float] | None  # Wilson interval
    time_to_detect_s: dict[str, TimeFigures]  # keyed by fault family, plus `all`
    per_vantage_s: dict[str, SourceFigures]
    onset_error_s: TimeFigures  # absolute error of the estimated start time
    brier: float | None  # mean squared error of the confidences; lower is better
    calibration: Calibration | None
    reliability: list[ReliabilityBin]
    confusion: dict[str, dict[str, int]]  # count of each diagnosis, by scenario
    shown: ShownFigures


class BaselineFigures(TypedDict):
    recall: float | None
    precision: float | None
    fault_top1: float | None
    component_top1: float | None
    both_top1: float | None
    time_to_detect_s: TimeFigures


class SequenceFigures(TypedDict):
    """Metrics for diagnosing sequences of consecutive and overlapping faults."""

    sequences: int
    stated: int  # faults that the platform or PD reports explicitly
    stated_right: float  # fraction of `stated` diagnosed correctly
    felt: int  # gray faults with client impact
    felt_named: float  # fraction of `felt` diagnosed correctly
    left_out: dict[str, int]
    left_out_named: int  # gray faults without client impact that were still diagnosed correctly
    without_cause: int  # incidents that match no injected fault
    renamed: int  # high-confidence diagnoses that were later revised
    mistakes: list[str]


class SqlOutageScore(TypedDict):
    """The result of one case in `sql_outages.py`."""

    name: str
    seed: int
    diagnosis: str
    detected_s: float | None
    is_correct: bool


class EvalResult(TypedDict):
    version: str
    seeds: list[int]
    simulated_s: float
    modes: dict[str, ModeFigures]
    busy: dict[str, ModeFigures]  # metrics for runs on a busy host, by mode
    baselines: dict[str, BaselineFigures]
    flights: list[Mapping[str, Any]]  # each `FlightScore` with its mode
    sql_outages: NotRequired[list[SqlOutageScore]]
    sequences: NotRequired[SequenceFigures]
    model: NotRequired[dict[str, Any]]  # request and token usage of model-based diagnosis


class RecordShares(TypedDict):
    """Diagnosis accuracy for one class of recorded faults: hard failures (`plain`) or gray failures (`grey`).

    Only `n` is set if the class has no faults.
    """

    n: int
    component: NotRequired[float]  # fraction with the correct component
    kind: NotRequired[float]  # fraction with the correct fault type
    kind_of_two: NotRequired[float]  # fraction with the correct fault type in the top two
    both: NotRequired[float]  # fraction with both fault type and component correct
    detect_median_s: NotRequired[float | None]


class RecordFigures(TypedDict):
    """The overall score for a set of recordings in one mode."""

    score: float  # points minus false-incident penalties, as a fraction of the maximum
    hours: float  # total duration of the recordings
    plain: RecordShares
    grey: RecordShares
    left_out: dict[str, int]
    false: int  # incidents without a fault
    false_sure: int  # false incidents with a high-confidence diagnosis
    false_per_hour: float | None
    shown: ShownFigures


class RecordsResult(RecordFigures):
    """The overall score plus the results for each recording."""

    records: list[Mapping[str, Any]]
