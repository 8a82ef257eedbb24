"""Test that an answer of a model that was cut short is not taken for complete."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from console.diagnose.llm.answer import DiagnosisError, check_complete


@pytest.mark.parametrize("reason", ["max_tokens", "model_context_window_exceeded"])
def test_an_answer_at_a_limit_names_the_limit(reason: str) -> None:
    with pytest.raises(DiagnosisError, match="hit the limit"):
        check_complete(SimpleNamespace(stop_reason=reason))
