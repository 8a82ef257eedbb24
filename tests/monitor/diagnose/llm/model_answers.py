"""Builds the answers of a model for a killed store."""

from typing import Any

from .model_requests import build_kill_bundle


def build_answer(**fields: Any) -> dict[str, Any]:
    hypothesis = {
        "fault": "kill", "component": "tikv1", "probability": 0.9, "supporting": ["E1"], "contradicting": [],
        "test": "t",
    }  # fmt: skip
    whole = {
        "narrative": "n", "fault": "kill", "component": "tikv1", "confidence": 0.5, "hypotheses": [hypothesis],
        "severity": "info", "affected_components": [], "recommended_action": "a", "action_commands": [], "risks": [],
    }  # fmt: skip
    return {**whole, **fields}


KILL_BUNDLE = build_kill_bundle()
