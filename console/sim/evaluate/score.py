"""Scores simulated runs ("flights") against ground truth and aggregates the scores into metrics.

A run has a fault to diagnose if its case accepts any fault type. Independently of that, a control is a run that must
raise no alarm. For example, a planned operation is a control whose correct diagnosis has severity `info`.
"""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from statistics import median

from msgspec import Struct, field

from console.model.incidents.correct_diagnosis import is_usually_invisible
from console.model.incidents.incident import DetectionSource
from console.util.structs import replace

from .calibration import EvaluatedAnswer, calculate_brier, cross_validate, fit_line
from .eval_case import EvalCase
from .figures import (
    BaselineFigures,
    Calibration,
    ModeFigures,
    ReliabilityBin,
    SourceFigures,
    TimeFigures,
)
from .flight import DATA_PLANE_MODE, FlightResult
from .matching import ExpectedFault, Ranking, ScoredIncident, find_match, rank_by_alarm
from .shown_causes import ShownScore, score_shown, summarize_shown

DAY_S = 86_400.0
RELIABILITY_BINS = 5
MIN_CALIBRATION_ANSWERS = 20


class FlightScore(Struct, frozen=True):
    """The score of one run in one mode. Times are in seconds since the injection.

    The field names are keys in the `dev eval --json` output.
    """

    name: str
    family: str
    severity: str
    load: str
    seed: int
    control: bool  # the run must raise no alarm
    wanted: tuple[str, ...]  # fault types that count as correct
    component: str  # the expected component
    detected: float | None  # time to detect; None if the fault was missed
    per_source: dict[str, float] = field(name="per_vantage")  # time to detect, by source
    onset_error: float | None  # estimated start minus actual start
    said: str  # the diagnosed fault type; empty if none
    said_component: str  # the diagnosed component
    confidence: float
    fault_top1: bool
    fault_top3: bool
    component_top1: bool
    live_right: bool  # the diagnosis was correct just before the revert
    false_alarms: int  # alarms that should not have been raised
    needless: tuple[str, ...]  # a description of each false alarm
    simulated_s: float
    busy: bool = False
    shown: ShownScore | None = None  # None without a fault, or if the diagnoses were not watched over time

    @property
    def has_fault(self) -> bool:
        """Whether the run has a fault to diagnose. An undetected fault that is usually invisible does not count."""
        if not self.wanted:
            return False
        return self.detected is not None or not all(is_usually_invisible(fault) for fault in self.wanted)

    @property
    def right(self) -> bool:
        """Whether both the fault type and the component are correct."""
        return self.fault_top1 and self.component_top1


def score_flight(flight: FlightResult, mode: str) -> FlightScore:
    case = flight.case
    result = flight.results_by_mode[mode]
    accepted_faults = _list_accepted_faults(case, mode)
    accepted_components = _list_accepted_components(flight, result.incidents)
    expected = ExpectedFault(accepted_faults, flight.target, 0.0, case.lasts_s)

    incident = find_match(expected, result.incidents, rank_by_alarm) if accepted_faults else None
    false_alarms = [other for other in result.incidents if other is not incident and other.alarm]
    if incident is not None and case.control and incident.alarm:
        false_alarms.append(incident)

    ranked: Ranking = incident.ranked if incident else ()
    fault, component, confidence = _get_top_hypothesis(ranked)
    live_fault, live_component, _ = _get_top_hypothesis(result.live_ranked)
    is_live_correct = expected.accepts_fault(live_fault) and live_component in accepted_components

    shown = None
    if accepted_faults and result.shown is not None:
        on_any_component = replace(expected, component=",".join(accepted_components))
        shown = score_shown(on_any_component, (on_any_component,), result.shown)
    return FlightScore(
        name=case.name,
        family=case.family,
        severity=case.severity,
        load=case.load,
        seed=case.seed,
        control=case.control,
        wanted=accepted_faults,
        component=flight.target,
        detected=incident.opened if incident else None,
        per_source=_select_detection_times(incident, case.lasts_s) if incident else {},
        onset_error=incident.began if incident else None,
        said=fault,
        said_component=component,
        confidence=confidence,
        fault_top1=bool(ranked) and expected.accepts_fault(fault),
        fault_top3=any(expected.accepts_fault(candidate) for candidate, _, _ in ranked[:3]),
        component_top1=bool(ranked) and component in accepted_components,
        live_right=bool(accepted_faults) and is_live_correct,
        false_alarms=len(false_alarms),
        needless=tuple(_describe_false_alarm(alarm) for alarm in false_alarms),
        simulated_s=flight.simulated_s,
        busy=case.busy,
        shown=shown,
    )


def _list_accepted_faults(case: EvalCase, mode: str) -> tuple[str, ...]:
    """Return the fault types that count as correct, or nothing if the case has no fault to diagnose."""
    if mode == DATA_PLANE_MODE and case.faults:
        return case.faults + case.data_plane  # also accept the types that look the same without platform events
    return case.faults


def _list_accepted_components(flight: FlightResult, incidents: Sequence[ScoredIncident]) -> tuple[str, ...]:
    """Return the components that a correct diagnosis may name.

    These are the target, and any alternatives that the case allows because no source can identify the target.
    """
    accepted = (flight.target, *flight.case.elsewhere)
    is_rolling_restart = any(",".join(sorted(incident.restarted)) == flight.target for incident in incidents)
    if is_rolling_restart:  # each restarted component has its own incident
        accepted += tuple(flight.target.split(","))
    return accepted


def _select_detection_times(incident: ScoredIncident, lasts_s: float) -> dict[str, float]:
    """Return the time to detect, by source.

    Sources that reacted only after the revert are omitted, because they detected the recovery rather than the fault.
    """
    return {source: t for source, t in incident.detected.items() if t <= lasts_s}


def _get_top_hypothesis(ranked: Ranking) -> tuple[str, str, float]:
    return ranked[0] if ranked else ("", "", 0.0)


def _describe_false_alarm(incident: ScoredIncident) -> str:
    fault, component, _ = incident.ranked[0] if incident.ranked else ("?", "?", 0.0)
    return f"{incident.opened:+.1f}s {fault} {component}"


# -- aggregation ---------------------------------------------------------------------------------------------------


def summarize_flights(scores: Sequence[FlightScore]) -> ModeFigures:
    """Aggregate the scores of one mode into metrics."""
    with_fault = [score for score in scores if score.has_fault]
    should_alarm = [score for score in with_fault if not score.control]
    detected = [score for score in should_alarm if score.detected is not None]
    false_alarms = sum(score.false_alarms for score in scores)

    without_fault = [score for score in scores if not score.has_fault]
    days_without_fault = sum(score.simulated_s for score in without_fault) / DAY_S
    alarms_without_fault = sum(score.false_alarms for score in without_fault)
    alarms_per_day = None
    alarms_per_day_upper_95 = None
    if days_without_fault != 0:
        alarms_per_day = round(alarms_without_fault / days_without_fault, 2)
        alarms_per_day_upper_95 = round(calculate_poisson_bound(alarms_without_fault) / days_without_fault, 1)

    return {
        "flights": len(scores),
        "controls": sum(score.control for score in scores),
        "left_out": {"usually invisible, and not detected": sum(bool(score.wanted) for score in without_fault)},
        "precision": _calculate_share(len(detected), len(detected) + false_alarms),
        "recall": _calculate_share(len(detected), len(should_alarm)),
        "false_alarms": false_alarms,
        "false_alarms_in_controls": alarms_without_fault,
        "quiet_days": round(days_without_fault, 3),
        "false_alarms_per_day": alarms_per_day,
        "false_alarms_per_day_upper_95": alarms_per_day_upper_95,
        "fault_top1": _calculate_true_share(score.fault_top1 for score in with_fault),
        "fault_top3": _calculate_true_share(score.fault_top3 for score in with_fault),
        "component_top1": _calculate_true_share(score.component_top1 for score in with_fault),
        "both_top1": _calculate_true_share(score.right for score in with_fault),
        "both_while_it_lasts": _calculate_true_share(score.live_right for score in with_fault),
        "both_top1_interval_95": calculate_wilson_interval(sum(score.right for score in with_fault), len(with_fault)),
        "time_to_detect_s": _summarize_times(should_alarm),
        "per_vantage_s": _summarize_sources(should_alarm),
        "onset_error_s": _summarize_values(
            [abs(score.onset_error) for score in should_alarm if score.onset_error is not None]
        ),
        "brier": _summarize_brier(with_fault),
        "calibration": _fit_calibration(with_fault),
        "reliability": _build_reliability(with_fault),
        "confusion": _count_answers(with_fault),
        "shown": summarize_shown([score.shown for score in with_fault if score.shown is not None]),
    }


def _summarize_times(scores: Sequence[FlightScore]) -> dict[str, TimeFigures]:
    summaries = {"all": _summarize_detection_times(score.detected for score in scores)}
    for family in sorted({score.family for score in scores}):
        summaries[family] = _summarize_detection_times(score.detected for score in scores if score.family == family)
    return summaries


def _summarize_sources(scores: Sequence[FlightScore]) -> dict[str, SourceFigures]:
    summaries: dict[str, SourceFigures] = {}
    for source in DetectionSource:
        times = [score.per_source[source] for score in scores if source in score.per_source]
        summaries[source.value] = {**_summarize_values(times), "saw": _calculate_share(len(times), len(scores))}
    return summaries


def _summarize_detection_times(times: Iterable[float | None]) -> TimeFigures:
    """Summarize times to detect, where None is a missed detection."""
    return _summarize_values([math.inf if seconds is None else seconds for seconds in times])


def _summarize_values(values: Sequence[float]) -> TimeFigures:
    """Return the median and p95. Missed detections count as infinite, and infinite results become None."""
    if not values:
        return {"n": 0, "median": None, "p95": None, "missed": 0}
    ordered = sorted(values)
    p95 = ordered[min(len(ordered) - 1, math.ceil(0.95 * len(ordered)) - 1)]
    return {
        "n": len(ordered),
        "median": _round_if_finite(median(ordered)),
        "p95": _round_if_finite(p95),
        "missed": sum(math.isinf(value) for value in ordered),
    }


def _round_if_finite(seconds: float) -> float | None:
    return None if math.isinf(seconds) else round(seconds, 2)


def _list_answers(scores: Sequence[FlightScore]) -> list[EvaluatedAnswer]:
    return [(score.confidence, score.right) for score in scores if score.detected is not None]


def _summarize_brier(scores: Sequence[FlightScore]) -> float | None:
    answers = _list_answers(scores)
    return round(calculate_brier(answers), 4) if answers else None


def _fit_calibration(scores: Sequence[FlightScore]) -> Calibration | None:
    """Return the Platt scaling parameters and cross-validated Brier score, or None if there are too few samples."""
    answers = _list_answers(scores)
    if len(answers) < MIN_CALIBRATION_ANSWERS:
        return None
    line = fit_line(answers)
    brier = cross_validate(answers)
    return {"slope": round(line.slope, 2), "intercept": round(line.intercept, 2), "brier": round(brier, 4)}


def _build_reliability(scores: Sequence[FlightScore]) -> list[ReliabilityBin]:
    """Group the detected runs by confidence, and compare each bin's mean confidence with its accuracy."""
    detected = [score for score in scores if score.detected is not None]
    bins: list[ReliabilityBin] = []
    for index in range(RELIABILITY_BINS):
        low = index / RELIABILITY_BINS
        high = (index + 1) / RELIABILITY_BINS
        in_bin = [score for score in detected if score.confidence >= low]
        if index < RELIABILITY_BINS - 1:  # the last bin includes a confidence of 1
            in_bin = [score for score in in_bin if score.confidence < high]

        mean_confidence = None
        if in_bin:
            mean_confidence = round(sum(score.confidence for score in in_bin) / len(in_bin), 3)
        accuracy = _calculate_true_share(score.right for score in in_bin)
        bins.append({"from": low, "to": high, "n": len(in_bin), "said": mean_confidence, "right": accuracy})
    return bins


def _count_answers(scores: Sequence[FlightScore]) -> dict[str, dict[str, int]]:
    counts_by_scenario: dict[str, Counter[str]] = {}
    for score in scores:
        label = score.said or "nothing"
        suffix = " elsewhere" if score.said and not score.component_top1 else ""
        counts = counts_by_scenario.setdefault(score.name, Counter())
        counts[label + suffix] += 1
    return {name: dict(counts.most_common()) for name, counts in sorted(counts_by_scenario.items())}


def _calculate_share(part: int, total: int) -> float | None:
    return None if total == 0 else round(part / total, 4)


def _calculate_true_share(values: Iterable[bool]) -> float | None:
    listed = list(values)
    return _calculate_share(sum(listed), len(listed))


def calculate_wilson_interval(successes: int, n: int) -> tuple[float, float] | None:
    """Return the 95% Wilson confidence interval for a proportion, or None if `n` is 0."""
    if n == 0:
        return None
    z = 1.96
    p = successes / n
    middle = (p + z * z / (2 * n)) / (1 + z * z / n)
    half = z * math.sqrt(p * (1 - p) / n + z * z / (4 * n * n)) / (1 + z * z / n)
    return round(max(0.0, middle - half), 3), round(min(1.0, middle + half), 3)


def calculate_poisson_bound(n: int) -> float:
    """Return the one-sided 95% upper bound for a Poisson mean after `n` events (3.0 for no events)."""
    low = 0.0
    high = 10.0 + 4.0 * n
    for _ in range(60):  # bisect for the mean at which `n` or fewer events have a probability of 5%
        mean = (low + high) / 2
        if _calculate_poisson_cdf(n, mean) > 0.05:
            low = mean
        else:
            high = mean
    return high


def _calculate_poisson_cdf(n: int, mean: float) -> float:
    """Return the probability of `n` or fewer events."""
    if mean <= 0:
        return 1.0
    return sum(math.exp(-mean + k * math.log(mean) - math.lgamma(k + 1)) for k in range(n + 1))


def summarize_baselines(flights: Sequence[FlightResult]) -> dict[str, BaselineFigures]:
    """Calculate the metrics of each baseline method on the given runs."""
    if not flights:
        return {}
    return {name: _summarize_baseline(name, flights) for name in flights[0].baselines}


def _summarize_baseline(name: str, flights: Sequence[FlightResult]) -> BaselineFigures:
    false_alarms = 0
    fault_results = []
    component_results = []
    both_results = []
    detection_times = []
    for flight in flights:
        guess = flight.baselines[name]
        false_alarms += guess.earlier_alarms
        if not flight.case.faults:
            if guess.alarm_s is not None:
                false_alarms += 1
            continue

        expected = ExpectedFault(flight.case.faults, flight.target, 0.0, flight.case.lasts_s)
        is_fault_correct = expected.accepts_fault(guess.fault)
        is_component_correct = guess.component == flight.target
        fault_results.append(is_fault_correct)
        component_results.append(is_component_correct)
        both_results.append(is_fault_correct and is_component_correct)
        if not flight.case.control:
            detection_times.append(guess.alarm_s)

    detected_count = sum(seconds is not None for seconds in detection_times)
    return {
        "recall": _calculate_share(detected_count, len(detection_times)),
        "precision": _calculate_share(detected_count, detected_count + false_alarms),
        "fault_top1": _calculate_true_share(fault_results),
        "component_top1": _calculate_true_share(component_results),
        "both_top1": _calculate_true_share(both_results),
        "time_to_detect_s": _summarize_detection_times(detection_times),
    }
