"""Test that Platt scaling corrects miscalibrated confidences and preserves calibrated ones.

`Platt` maps p to sigmoid(slope * logit(p) + intercept), so slope 1 and intercept 0 change nothing.
"""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.monitor.diagnose.rules import Platt
from console.sim.evaluate.calibration import EvaluatedAnswer, calculate_brier, cross_validate, fit_line


def build_answers(true_curve: Platt, n: int = 4000) -> list[EvaluatedAnswer]:
    """Return (confidence, is_correct) pairs, each correct with probability `true_curve(confidence)`."""
    rng = Random(5)
    confidences = [rng.uniform(0.05, 0.99) for _ in range(n)]
    return [(p, rng.random() < true_curve(p)) for p in confidences]


@pytest.mark.parametrize(
    "true_curve", [Platt(slope=1.0, intercept=0.0), Platt(slope=0.5, intercept=0.0), Platt(slope=1.7, intercept=-1.2)]
)
def test_fit_recovers_slope_and_intercept(true_curve: Platt) -> None:
    fitted = fit_line(build_answers(true_curve))
    assert fitted.slope == pytest.approx(true_curve.slope, abs=0.15)
    assert fitted.intercept == pytest.approx(true_curve.intercept, abs=0.15)


@pytest.mark.thorough
def test_held_out_correction_helps_only_miscalibrated_answers() -> None:
    """The Brier score is the mean squared error of the confidences. `cross_validate` returns it after the scaling."""
    overconfident = build_answers(Platt(slope=0.3, intercept=-0.5))
    calibrated = build_answers(Platt(slope=1.0, intercept=0.0))
    assert cross_validate(overconfident) < calculate_brier(overconfident) - 0.01
    assert cross_validate(calibrated) == pytest.approx(calculate_brier(calibrated), abs=0.005)


@pytest.mark.parametrize("is_correct", [True, False])
def test_fit_handles_all_correct_or_all_wrong_results(is_correct: bool) -> None:
    """A confidence of 90% stays high if every answer was correct, and is lowered if none was."""
    line = fit_line([(p / 20, is_correct) for p in range(1, 20)])
    assert (line(0.9) > 0.8) is is_correct


ANSWERS = st.tuples(st.sampled_from([0.02, 0.5, 0.52, 0.97, 0.98, 0.99]), st.booleans())


@pytest.mark.thorough
@given(st.lists(ANSWERS, min_size=1, max_size=60))
def test_fit_converges_for_any_confidences(answers: list[EvaluatedAnswer]) -> None:
    """Undamped Newton steps diverge with few distinct confidences and almost all answers correct."""
    line = fit_line(answers)
    assert all(0 <= line(p) <= 1 for p, _ in answers)
