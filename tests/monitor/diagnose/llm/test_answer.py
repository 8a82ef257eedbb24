"""Test validating model answers, including truncated ones."""

import json
from types import SimpleNamespace

import pytest

from console.monitor.diagnose.llm.answer import DiagnosisError, check_complete, parse_answer
from console.monitor.diagnose.llm.prompt import build_answer_schema
from console.sim.wire.anthropic.server import fill_schema

from .model_requests import build_kill_bundle


@pytest.mark.parametrize("reason", ["max_tokens", "model_context_window_exceeded"])
def test_truncated_answer_reports_token_limit(reason: str) -> None:
    with pytest.raises(DiagnosisError, match="token limit"):
        check_complete(SimpleNamespace(stop_reason=reason))


@pytest.mark.parametrize("reason", ["schema_enforcement_failed", "pause_turn", "tool_use"])
def test_unexpected_stop_reason_is_named(reason: str) -> None:
    with pytest.raises(DiagnosisError, match=reason):
        check_complete(SimpleNamespace(stop_reason=reason))


def test_enum_case_is_ignored() -> None:
    """Structured outputs do not guarantee the case of enum values. `fill_schema` builds an otherwise valid answer."""
    bundle = build_kill_bundle()
    raw = fill_schema(build_answer_schema(), bundle.text) | {"fault": "Kill", "severity": "CRITICAL"}
    raw["hypotheses"] = [raw["hypotheses"][0] | {"fault": "Pause"}]

    answer = parse_answer(json.dumps(raw), bundle)

    diagnosis = answer.diagnosis
    assert diagnosis.fault == "kill"
    assert diagnosis.severity == "critical"
    assert diagnosis.hypotheses[0].fault == "pause"
    assert "unknown fault type" not in answer.note


def test_hypotheses_do_not_end_in_free_text() -> None:
    """A model may end a list after one item if the items end in free text, so a number comes last."""
    assert list(build_answer_schema()["properties"]["hypotheses"]["items"]["properties"])[-1] == "probability"
