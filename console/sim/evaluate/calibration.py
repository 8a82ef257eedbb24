"""Whether diagnoses are right as often as their confidence claims: Platt's line through the log odds.

`p' = s(slope * logit(p) + intercept)`. A slope of 1 and an intercept of 0 mean that nothing needs a correction; a slope
below 1 means that the confidence is too high. The line is fitted with Platt's own smoothed targets, so that a run
without a mistake has a fit.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

from console.diagnose.rules import Platt, calculate_log_odds

MAX_STEPS = 50
FOLD_COUNT = 5
MIN_STEP = 1e-9
MIN_ANSWERS = 20  # fewer answers have no statistical value

JudgedAnswer = tuple[float, bool]  # confidence, right


def fit_line(answers: Sequence[JudgedAnswer]) -> Platt:
    """Fit the line that makes the answers most likely (Newton's method; a step is halved until it helps)."""
    right = sum(ok for _, ok in answers)
    targets = {True: (right + 1) / (right + 2), False: 1 / (len(answers) - right + 2)}
    points = [(calculate_log_odds(p), targets[ok]) for p, ok in answers]
    a, b = 1.0, 0.0
    for _ in range(MAX_STEPS):
        ga = gb = haa = hab = hbb = 1e-9
        for x, y in points:
            p = (1 + math.tanh((a * x + b) / 2)) / 2
            w = p * (1 - p)
            ga, gb = ga + (p - y) * x, gb + (p - y)
            haa, hab, hbb = haa + w * x * x, hab + w * x, hbb + w
        det = haa * hbb - hab * hab
        if abs(det) < 1e-12:
            break
        da, db = (hbb * ga - hab * gb) / det, (haa * gb - hab * ga) / det
        before = _calculate_loss(points, a, b)
        while abs(da) + abs(db) >= MIN_STEP and _calculate_loss(points, a - da, b - db) > before:
            da, db = da / 2, db / 2
        if abs(da) + abs(db) < MIN_STEP:
            break
        a, b = a - da, b - db
    return Platt(a, b)


def _calculate_loss(points: Sequence[tuple[float, float]], a: float, b: float) -> float:
    """Return minus the logarithm of the answers' likelihood under this line."""
    lines = ((a * x + b, y) for x, y in points)
    return sum(max(z, 0.0) + math.log1p(math.exp(-abs(z))) - y * z for z, y in lines)


def calculate_brier(answers: Sequence[JudgedAnswer]) -> float:
    """Return the mean squared difference between confidence and truth."""
    return sum((p - ok) ** 2 for p, ok in answers) / len(answers)


def cross_validate(answers: Sequence[JudgedAnswer]) -> float:
    """Return the Brier score of answers that are corrected by a line fitted without them, for every fifth in turn."""
    corrected: list[JudgedAnswer] = []
    for fold in range(FOLD_COUNT):
        line = fit_line([a for i, a in enumerate(answers) if i % FOLD_COUNT != fold])
        corrected += [(line(p), ok) for i, (p, ok) in enumerate(answers) if i % FOLD_COUNT == fold]
    return calculate_brier(corrected)
