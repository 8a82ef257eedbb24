"""Test that Platt scaling corrects miscalibrated confidences and preserves calibrated ones."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.diagnose.rules import Platt
from console.sim.evaluate.calibration import EvaluatedAnswer, calculate_brier, cross_validate, fit_line


def build_answers(true: Platt, n: int = 4000) -> list[EvaluatedAnswer]:
    """Return claims over all confidences, which come true as often as `true` says."""
    chance = Random(5)
    claims = [chance.uniform(0.05, 0.99) for _ in range(n)]
    return [(p, chance.random() < true(p)) for p in claims]


@pytest.mark.parametrize("true", [Platt(1.0, 0.0), Platt(0.5, 0.0), Platt(1.7, -1.2)])
def test_fit_recovers_slope_and_intercept(true: Platt) -> None:
    found = fit_line(build_answers(true))
    assert found.slope == pytest.approx(true.slope, abs=0.15)
    assert found.intercept == pytest.approx(true.intercept, abs=0.15)


@pytest.mark.thorough
def test_held_out_correction_helps_only_miscalibrated_answers() -> None:
    boastful, honest = build_answers(Platt(0.3, -0.5)), build_answers(Platt(1.0, 0.0))
    assert cross_validate(boastful) < calculate_brier(boastful) - 0.01
    assert cross_validate(honest) == pytest.approx(calculate_brier(honest), abs=0.005)


@pytest.mark.parametrize("right", [True, False])
def test_fit_handles_all_correct_or_all_wrong_results(right: bool) -> None:
    line = fit_line([(p / 20, right) for p in range(1, 20)])
    assert (line(0.9) > 0.8) is right


CLAIMS = st.tuples(st.sampled_from([0.02, 0.5, 0.52, 0.97, 0.98, 0.99]), st.booleans())


@pytest.mark.thorough
@given(st.lists(CLAIMS, min_size=1, max_size=60))
def test_fit_converges_for_any_confidences(claims: list[EvaluatedAnswer]) -> None:
    """Undamped Newton steps diverge with few distinct confidences and almost all answers correct."""
    line = fit_line(claims)
    assert all(0 <= line(p) <= 1 for p, _ in claims)
