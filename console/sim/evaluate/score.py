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
from .flight import FlightIncident, FlightResult

MAX_STEPS = 50
FOLD_COUNT = 5
MIN_STEP = 1e-9
MIN_ANSWERS = 20  # minimum sample size for a calibration fit

EvaluatedAnswer = tuple[float, bool]  # (confidence, is correct)


def fit_line(answers: Sequence[EvaluatedAnswer]) -> Platt:
    """Fit Platt scaling by maximum likelihood, using Newton's method with step halving."""
    right = sum(ok for _, ok in answers)
    targets = {True: (right + 1) / (right + 2), False: 1 / (len(answers) - right + 2)}
    points = [(calculate_log_odds(p), targets[ok]) for p, ok in answers]
    a = 1.0
    b = 0.0
    for _ in range(MAX_STEPS):
        ga = gb = haa = hab = hbb = 1e-9
        for x, y in points:
            p = (1 + math.tanh((a * x + b) / 2)) / 2
            w = p * (1 - p)
            ga = ga + (p - y) * x
            gb = gb + (p - y)
            haa = haa + w * x * x
            hab = hab + w * x
            hbb = hbb + w
        det = haa * hbb - hab * hab
        if abs(det) < 1e-12:
            break
        da = (hbb * ga - hab * gb) / det
        db = (haa * gb - hab * ga) / det
        before = _calculate_loss(points, a, b)
        while abs(da) + abs(db) >= MIN_STEP and _calculate_loss(points, a - da, b - db) > before:
            da = da / 2
            db = db / 2
        if abs(da) + abs(db) < MIN_STEP:
            break
        a = a - da
        b = b - db
    return Platt(a, b)


def _calculate_loss(points: Sequence[tuple[float, float]], a: float, b: float) -> float:
    """Return the negative log-likelihood for slope `a` and intercept `b`."""
    lines = ((a * x + b, y) for x, y in points)
    return sum(max(z, 0.0) + math.log1p(math.exp(-abs(z))) - y * z for z, y in lines)


def calculate_brier(answers: Sequence[EvaluatedAnswer]) -> float:
    """Return the Brier score: the mean squared difference between confidence and outcome."""
    return sum((p - ok) ** 2 for p, ok in answers) / len(answers)


def cross_validate(answers: Sequence[EvaluatedAnswer]) -> float:
    """Return the Brier score after Platt scaling, using five-fold cross-validation."""
    corrected: list[EvaluatedAnswer] = []
    for fold in range(FOLD_COUNT):
        line = fit_line([a for i, a in enumerate(answers) if i % FOLD_COUNT != fold])
        corrected += [(line(p), ok) for i, (p, ok) in enumerate(answers) if i % FOLD_COUNT == fold]
    return calculate_brier(corrected)


MAX_EARLY_S = 0.5  # an incident opened more than this before the injection is a false alarm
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
    wanted: tuple[str, ...]
    component: str
    detected: float | None
    per_vantage: dict[str, float]
    onset_error: float | None
    said: str
    said_component: str
    confidence: float
    fault_top1: bool
    fault_top3: bool
    component_top1: bool
    live_right: bool
    false_alarms: int  # alarms that should not have been raised
    needless: tuple[str, ...]
    simulated_s: float
    busy: bool = False

    @property
    def faulty(self) -> bool:
        """Whether the run has a fault to diagnose. An undetected fault that is usually invisible does not count."""
        return bool(self.wanted) and not (self.detected is None and all(is_usually_invisible(w) for w in self.wanted))

    @property
    def right(self) -> bool:
        """Whether both the fault type and the component are correct."""
        return self.fault_top1 and self.component_top1


def score_flight(flight: FlightResult, mode: str) -> FlightScore:
    """Score one run in one mode."""
    case = flight.case
    view = flight.views[mode]
    wanted = case.faults + (case.data_plane if mode == "data-plane" and case.faults else ())
    during_fault = [s for s in view.incidents if -MAX_EARLY_S <= s.opened <= case.lasts_s + AFTERMATH_S]
    correct_components = (flight.target, *case.elsewhere)
    if any(s.rolled == flight.target for s in view.incidents):  # each step of a rolling restart has an incident
        correct_components += tuple(flight.target.split(","))
    # An `info` incident (busy host, planned operation) counts as the diagnosis only if there was no alarm.
    alarms = [snapshot for snapshot in during_fault if snapshot.alarm]
    first_alarm = next(iter(alarms or during_fault), None)
    incident = first_alarm if wanted else None
    others = [s for s in view.incidents if s is not incident and s.alarm]
    if incident is not None and case.control and incident.alarm:
        others.append(incident)
    ranked = incident.ranked if incident else ()
    answer = ranked[0] if ranked else ("", "", 0.0)
    live = view.live_ranked[0] if view.live_ranked else ("", "", 0.0)
    return FlightScore(
        name=case.name,
        family=case.family,
        severity=case.severity,
        load=case.load,
        seed=case.seed,
        control=case.control,
        wanted=wanted,
        component=flight.target,
        detected=incident.opened if incident else None,
        # Ignore sources that detected something only after the revert, because they saw the recovery.
        per_vantage={k: v for k, v in incident.detected.items() if v <= case.lasts_s} if incident else {},
        onset_error=incident.began if incident else None,
        said=answer[0],
        said_component=answer[1],
        confidence=answer[2],
        fault_top1=_is_correct_fault(answer[0], wanted),
        fault_top3=any(_is_correct_fault(f, wanted) for f, _, _ in ranked[:3]),
        component_top1=bool(ranked) and answer[1] in correct_components,
        live_right=_is_correct_fault(live[0], wanted) and live[1] in correct_components,
        false_alarms=len(others),
        needless=tuple(_describe_false_alarm(s) for s in others),
        simulated_s=flight.simulated_s,
        busy=case.busy,
    )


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
    alarms = sum(r.false_alarms for r in rows)
    quiet = [r for r in rows if not r.faulty]
    days = sum(r.simulated_s for r in quiet) / DAY_S
    in_quiet = sum(r.false_alarms for r in quiet)
    return {
        "flights": len(rows),
        "controls": sum(r.control for r in rows),
        "left_out": {"usually invisible, and not detected": sum(bool(r.wanted) and not r.faulty for r in rows)},
        "precision": _calculate_share(len(detected), len(detected) + alarms),
        "recall": _calculate_share(len(detected), len(expected)),
        "false_alarms": alarms,
        "false_alarms_in_controls": in_quiet,
        "quiet_days": round(days, 3),
        "false_alarms_per_day": None if days == 0 else round(in_quiet / days, 2),
        "false_alarms_per_day_upper_95": None if days == 0 else round(calculate_poisson_bound(in_quiet) / days, 1),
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
    families = sorted({r.family for r in rows})
    out = {"all": _summarize_values([math.inf if r.detected is None else r.detected for r in rows])}
    for family in families:
        out[family] = _summarize_values(
            [math.inf if r.detected is None else r.detected for r in rows if r.family == family]
        )
    return out


def _summarize_vantages(rows: Sequence[FlightScore]) -> dict[str, VantageFigures]:
    out: dict[str, VantageFigures] = {}
    for vantage in Vantage:
        seen = [r.per_vantage[vantage] for r in rows if vantage in r.per_vantage]
        out[vantage.value] = {**_summarize_values(seen), "saw": _calculate_share(len(seen), len(rows))}
    return out


def _summarize_values(values: Sequence[float]) -> TimeFigures:
    """Return the median and p95. Missed detections count as infinite, and infinite results become None."""
    if not values:
        return {"n": 0, "median": None, "p95": None, "missed": 0}
    ordered = sorted(values)
    p95 = ordered[min(len(ordered) - 1, math.ceil(0.95 * len(ordered)) - 1)]
    middle = median(ordered)
    return {
        "n": len(ordered),
        "median": None if math.isinf(middle) else round(middle, 2),
        "p95": None if math.isinf(p95) else round(p95, 2),
        "missed": sum(math.isinf(v) for v in ordered),
    }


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
    better = cross_validate(answers)
    return {"slope": round(line.slope, 2), "intercept": round(line.intercept, 2), "brier": round(better, 4)}


def _build_reliability(rows: Sequence[FlightScore]) -> list[ReliabilityBin]:
    out: list[ReliabilityBin] = []
    for n in range(RELIABILITY_BINS):
        low = n / RELIABILITY_BINS
        high = (n + 1) / RELIABILITY_BINS
        inside = [
            r
            for r in rows
            if r.detected is not None and low <= r.confidence and (r.confidence < high or n == RELIABILITY_BINS - 1)
        ]
        out.append(
            {
                "from": low,
                "to": high,
                "n": len(inside),
                "said": None if not inside else round(sum(r.confidence for r in inside) / len(inside), 3),
                "right": _calculate_true_share(r.right for r in inside),
            }
        )
    return out


def _count_answers(rows: Sequence[FlightScore]) -> dict[str, dict[str, int]]:
    out: dict[str, Counter[str]] = {}
    for r in rows:
        out.setdefault(r.name, Counter())[
            (r.said or "nothing") + ("" if r.component_top1 or not r.said else " elsewhere")
        ] += 1
    return {name: dict(counts.most_common()) for name, counts in sorted(out.items())}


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
    for _ in range(60):
        mean = (low + high) / 2
        below = (
            sum(math.exp(-mean + k * math.log(mean) - math.lgamma(k + 1)) for k in range(n + 1)) if mean > 0 else 1.0
        )
        low, high = (mean, high) if below > 0.05 else (low, mean)
    return high


def summarize_baselines(flights: Sequence[FlightResult]) -> dict[str, BaselineFigures]:
    """Calculate the metrics of each baseline method on the given runs."""
    out: dict[str, BaselineFigures] = {}
    if flights:
        for name in flights[0].baselines:
            faulty = [f for f in flights if f.case.faults]
            guesses = [(f, f.baselines[name]) for f in faulty]
            right = [(_is_correct_fault(g.fault, f.case.faults), g.component == f.target) for f, g in guesses]
            expected = [f for f in faulty if not f.case.control]
            quiet = [f for f in flights if not f.case.faults]
            detected = [f for f in expected if f.baselines[name].alarm_s is not None]
            alarms = sum(f.baselines[name].earlier_alarms for f in flights) + sum(
                f.baselines[name].alarm_s is not None for f in quiet
            )
            out[name] = {
                "recall": _calculate_share(len(detected), len(expected)),
                "precision": _calculate_share(len(detected), len(detected) + alarms),
                "fault_top1": _calculate_true_share(fault for fault, _ in right),
                "component_top1": _calculate_true_share(component for _, component in right),
                "both_top1": _calculate_true_share(fault and component for fault, component in right),
                "time_to_detect_s": _summarize_values(
                    [math.inf if (at := f.baselines[name].alarm_s) is None else at for f in expected]
                ),
            }
    return out
