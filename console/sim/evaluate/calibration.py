"""Measures and corrects how well the confidences of diagnoses match their accuracy.

Calibration uses Platt scaling on the log odds, `p' = sigmoid(slope * logit(p) + intercept)`. A slope below 1 indicates
overconfidence. The fit uses Platt's smoothed targets so that it converges even if there are no mistakes.
"""

import math
from collections.abc import Sequence

from console.monitor.diagnose.rules import Platt, calculate_log_odds

MAX_STEPS = 50
FOLD_COUNT = 5
MIN_STEP = 1e-9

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
