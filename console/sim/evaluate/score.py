"""Scores simulated runs against ground truth and aggregates the scores into metrics.

Calibration uses Platt scaling on the log odds, `p' = sigmoid(slope * logit(p) + intercept)`. A slope below 1 indicates
overconfidence. The fit uses Platt's smoothed targets so that it converges even if there are no mistakes.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from statistics import median

from msgspec import Struct

from console.diagnose.rules import Platt, calculate_log_odds
from console.model.correct_diagnosis import is_correct_diagnosis, is_usually_invisible
from console.model.incident import Vantage

from .figures import (
    BaselineFigures,
    Calibration,
    ModeFigures,
    ReliabilityBin,
    TimeFigures,
    VantageFigures,
)
from .flight import MAX_EARLY_S, FlightIncident, FlightResult, Ranking

MAX_STEPS = 50
FOLD_COUNT = 5
MIN_STEP = 1e-9
MIN_ANSWERS = 20  # minimum sample size for a calibration fit

EvaluatedAnswer = tuple[float, bool]  # (confidence, is correct)


def fit_line(answers: Sequence[EvaluatedAnswer]) -> Platt:
    """Fit Platt scaling by maximum likelihood, using Newton's method with step halving."""
    correct_count = sum(is_correct for _, is_correct in answers)
    wrong_count = len(answers) - correct_count
    smoothed_targets = {True: (correct_count + 1) / (correct_count + 2), False: 1 / (wrong_count + 2)}
    points = [(calculate_log_odds(confidence), smoothed_targets[is_correct]) for confidence, is_correct in answers]

    slope = 1.0
    intercept = 0.0
    for _ in range(MAX_STEPS):
        step = _calculate_newton_step(points, slope, intercept)
        if step is None:
            break
        slope_step, intercept_step = step

        # Halve the step until it no longer increases the loss.
        loss = _calculate_loss(points, slope, intercept)
        while (
            abs(slope_step) + abs(intercept_step) >= MIN_STEP
            and _calculate_loss(points, slope - slope_step, intercept - intercept_step) > loss
        ):
            slope_step /= 2
            intercept_step /= 2
        if abs(slope_step) + abs(intercept_step) < MIN_STEP:
            break

        slope -= slope_step
        intercept -= intercept_step
    return Platt(slope, intercept)


def _calculate_newton_step(
    points: Sequence[tuple[float, float]], slope: float, intercept: float
) -> tuple[float, float] | None:
    """Return the amounts to subtract from the slope and the intercept, or None if the Hessian is singular."""
    slope_gradient = intercept_gradient = 1e-9
    slope_hessian = mixed_hessian = intercept_hessian = 1e-9
    for log_odds, target in points:
        predicted = (1 + math.tanh((slope * log_odds + intercept) / 2)) / 2  # a sigmoid that cannot overflow
        weight = predicted * (1 - predicted)
        slope_gradient += (predicted - target) * log_odds
        intercept_gradient += predicted - target
        slope_hessian += weight * log_odds * log_odds
        mixed_hessian += weight * log_odds
        intercept_hessian += weight

    determinant = slope_hessian * intercept_hessian - mixed_hessian * mixed_hessian
    if abs(determinant) < 1e-12:
        return None
    slope_step = (intercept_hessian * slope_gradient - mixed_hessian * intercept_gradient) / determinant
    intercept_step = (slope_hessian * intercept_gradient - mixed_hessian * slope_gradient) / determinant
    return slope_step, intercept_step


def _calculate_loss(points: Sequence[tuple[float, float]], slope: float, intercept: float) -> float:
    """Return the negative log-likelihood of the (log odds, target) points."""
    losses = []
    for log_odds, target in points:
        z = slope * log_odds + intercept
        softplus = max(z, 0.0) + math.log1p(math.exp(-abs(z)))  # log(1 + e^z) without overflow
        losses.append(softplus - target * z)
    return sum(losses)


def calculate_brier(answers: Sequence[EvaluatedAnswer]) -> float:
    """Return the Brier score: the mean squared difference between confidence and outcome."""
    return sum((confidence - is_correct) ** 2 for confidence, is_correct in answers) / len(answers)


def cross_validate(answers: Sequence[EvaluatedAnswer]) -> float:
    """Return the Brier score after Platt scaling, using five-fold cross-validation."""
    corrected: list[EvaluatedAnswer] = []
    for fold in range(FOLD_COUNT):
        training_set = [answer for index, answer in enumerate(answers) if index % FOLD_COUNT != fold]
        test_set = answers[fold::FOLD_COUNT]
        calibrate = fit_line(training_set)
        corrected += [(calibrate(confidence), is_correct) for confidence, is_correct in test_set]
    return calculate_brier(corrected)


AFTERMATH_S = 10.0  # an alarm up to this long after the revert is still attributed to the fault
DAY_S = 86_400.0
RELIABILITY_BINS = 5


class FlightScore(Struct, frozen=True):
    """The score of one run in one mode. Times are in seconds since the injection."""

    name: str
    family: str
    severity: str
    load: str
    seed: int
    control: bool
    wanted: tuple[str, ...]  # fault types that count as correct
    component: str
    detected: float | None
    per_vantage: dict[str, float]
    onset_error: float | None
    said: str  # the diagnosed fault type; empty if none
    said_component: str
    confidence: float
    fault_top1: bool
    fault_top3: bool
    component_top1: bool
    live_right: bool  # the diagnosis was correct just before the revert
    false_alarms: int  # alarms that should not have been raised
    needless: tuple[str, ...]  # a description of each false alarm
    simulated_s: float
    busy: bool = False

    @property
    def faulty(self) -> bool:
        """Whether the run has a fault to diagnose. An undetected fault that is usually invisible does not count."""
        if not self.wanted:
            return False
        return self.detected is not None or not all(is_usually_invisible(fault) for fault in self.wanted)

    @property
    def right(self) -> bool:
        """Whether both the fault type and the component are correct."""
        return self.fault_top1 and self.component_top1


def score_flight(flight: FlightResult, mode: str) -> FlightScore:
    """Score one run in one mode."""
    case = flight.case
    view = flight.views[mode]
    accepted_faults = case.faults
    if mode == "data-plane" and case.faults:
        accepted_faults += case.data_plane
    accepted_components = (flight.target, *case.elsewhere)
    if any(step.rolled == flight.target for step in view.incidents):  # each step of a rolling restart has an incident
        accepted_components += tuple(flight.target.split(","))

    incident = _find_fault_incident(view.incidents, case.lasts_s) if accepted_faults else None
    false_alarms = [other for other in view.incidents if other is not incident and other.alarm]
    if incident is not None and case.control and incident.alarm:
        false_alarms.append(incident)

    ranked: Ranking = ()
    detected = None
    onset_error = None
    detected_by_source = {}
    if incident is not None:
        ranked = incident.ranked
        detected = incident.opened
        onset_error = incident.began
        # Ignore sources that detected something only after the revert, because they saw the recovery.
        detected_by_source = {source: t for source, t in incident.detected.items() if t <= case.lasts_s}

    fault, component, confidence = _get_top_hypothesis(ranked)
    live_fault, live_component, _ = _get_top_hypothesis(view.live_ranked)
    return FlightScore(
        name=case.name,
        family=case.family,
        severity=case.severity,
        load=case.load,
        seed=case.seed,
        control=case.control,
        wanted=accepted_faults,
        component=flight.target,
        detected=detected,
        per_vantage=detected_by_source,
        onset_error=onset_error,
        said=fault,
        said_component=component,
        confidence=confidence,
        fault_top1=_is_correct_fault(fault, accepted_faults),
        fault_top3=any(_is_correct_fault(candidate, accepted_faults) for candidate, _, _ in ranked[:3]),
        component_top1=bool(ranked) and component in accepted_components,
        live_right=_is_correct_fault(live_fault, accepted_faults) and live_component in accepted_components,
        false_alarms=len(false_alarms),
        needless=tuple(_describe_false_alarm(alarm) for alarm in false_alarms),
        simulated_s=flight.simulated_s,
        busy=case.busy,
    )


def _find_fault_incident(incidents: Sequence[FlightIncident], lasts_s: float) -> FlightIncident | None:
    """Return the incident that counts as the diagnosis of the injected fault.

    This is the first alarm. An `info` incident (busy host, planned operation) counts only if there was no alarm.
    """
    during_fault = [incident for incident in incidents if -MAX_EARLY_S <= incident.opened <= lasts_s + AFTERMATH_S]
    for incident in during_fault:
        if incident.alarm:
            return incident
    return during_fault[0] if during_fault else None


def _get_top_hypothesis(ranked: Ranking) -> tuple[str, str, float]:
    return ranked[0] if ranked else ("", "", 0.0)


def _is_correct_fault(answer: str, accepted_words: Iterable[str]) -> bool:
    return any(is_correct_diagnosis(answer, word) for word in accepted_words)


def _describe_false_alarm(incident: FlightIncident) -> str:
    fault, component, _ = incident.ranked[0] if incident.ranked else ("?", "?", 0.0)
    return f"{incident.opened:+.1f}s {fault} {component}"


# -- aggregation ---------------------------------------------------------------------------------------------------


def summarize_flights(rows: Sequence[FlightScore]) -> ModeFigures:
    """Aggregate the scores of one mode into metrics."""
    faulty = [r for r in rows if r.faulty]
    expected = [r for r in faulty if not r.control]
    detected = [r for r in expected if r.detected is not None]
    false_alarms = sum(r.false_alarms for r in rows)

    quiet = [r for r in rows if not r.faulty]
    quiet_days = sum(r.simulated_s for r in quiet) / DAY_S
    quiet_alarms = sum(r.false_alarms for r in quiet)
    alarms_per_day = None
    alarms_per_day_upper_95 = None
    if quiet_days != 0:
        alarms_per_day = round(quiet_alarms / quiet_days, 2)
        alarms_per_day_upper_95 = round(calculate_poisson_bound(quiet_alarms) / quiet_days, 1)

    return {
        "flights": len(rows),
        "controls": sum(r.control for r in rows),
        "left_out": {"usually invisible, and not detected": sum(bool(r.wanted) for r in quiet)},
        "precision": _calculate_share(len(detected), len(detected) + false_alarms),
        "recall": _calculate_share(len(detected), len(expected)),
        "false_alarms": false_alarms,
        "false_alarms_in_controls": quiet_alarms,
        "quiet_days": round(quiet_days, 3),
        "false_alarms_per_day": alarms_per_day,
        "false_alarms_per_day_upper_95": alarms_per_day_upper_95,
        "fault_top1": _calculate_true_share(r.fault_top1 for r in faulty),
        "fault_top3": _calculate_true_share(r.fault_top3 for r in faulty),
        "component_top1": _calculate_true_share(r.component_top1 for r in faulty),
        "both_top1": _calculate_true_share(r.right for r in faulty),
        "both_while_it_lasts": _calculate_true_share(r.live_right for r in faulty),
        "both_top1_interval_95": calculate_wilson_interval(sum(r.right for r in faulty), len(faulty)),
        "time_to_detect_s": _summarize_times(expected),
        "per_vantage_s": _summarize_vantages(expected),
        "onset_error_s": _summarize_values([abs(r.onset_error) for r in expected if r.onset_error is not None]),
        "brier": _calculate_brier(faulty),
        "calibration": _fit_calibration(faulty),
        "reliability": _build_reliability(faulty),
        "confusion": _count_answers(faulty),
    }


def _summarize_times(rows: Sequence[FlightScore]) -> dict[str, TimeFigures]:
    summaries = {"all": _summarize_detection_times(row.detected for row in rows)}
    for family in sorted({row.family for row in rows}):
        summaries[family] = _summarize_detection_times(row.detected for row in rows if row.family == family)
    return summaries


def _summarize_vantages(rows: Sequence[FlightScore]) -> dict[str, VantageFigures]:
    summaries: dict[str, VantageFigures] = {}
    for vantage in Vantage:
        times = [row.per_vantage[vantage] for row in rows if vantage in row.per_vantage]
        summaries[vantage.value] = {**_summarize_values(times), "saw": _calculate_share(len(times), len(rows))}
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


def _list_answers(rows: Sequence[FlightScore]) -> list[EvaluatedAnswer]:
    return [(r.confidence, r.right) for r in rows if r.detected is not None]


def _calculate_brier(rows: Sequence[FlightScore]) -> float | None:
    answers = _list_answers(rows)
    return round(calculate_brier(answers), 4) if answers else None


def _fit_calibration(rows: Sequence[FlightScore]) -> Calibration | None:
    """Return the Platt scaling parameters and cross-validated Brier score, or None if there are too few samples."""
    answers = _list_answers(rows)
    if len(answers) < MIN_ANSWERS:
        return None
    line = fit_line(answers)
    brier = cross_validate(answers)
    return {"slope": round(line.slope, 2), "intercept": round(line.intercept, 2), "brier": round(brier, 4)}


def _build_reliability(rows: Sequence[FlightScore]) -> list[ReliabilityBin]:
    """Group the detected runs by confidence, and compare each bin's mean confidence with its accuracy."""
    detected = [row for row in rows if row.detected is not None]
    bins: list[ReliabilityBin] = []
    for index in range(RELIABILITY_BINS):
        low = index / RELIABILITY_BINS
        high = (index + 1) / RELIABILITY_BINS
        in_bin = [row for row in detected if row.confidence >= low]
        if index < RELIABILITY_BINS - 1:  # the last bin includes a confidence of 1
            in_bin = [row for row in in_bin if row.confidence < high]

        mean_confidence = None
        if in_bin:
            mean_confidence = round(sum(row.confidence for row in in_bin) / len(in_bin), 3)
        accuracy = _calculate_true_share(row.right for row in in_bin)
        bins.append({"from": low, "to": high, "n": len(in_bin), "said": mean_confidence, "right": accuracy})
    return bins


def _count_answers(rows: Sequence[FlightScore]) -> dict[str, dict[str, int]]:
    counts_by_scenario: dict[str, Counter[str]] = {}
    for row in rows:
        label = row.said or "nothing"
        suffix = " elsewhere" if row.said and not row.component_top1 else ""
        counts = counts_by_scenario.setdefault(row.name, Counter())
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

        is_fault_correct = _is_correct_fault(guess.fault, flight.case.faults)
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
