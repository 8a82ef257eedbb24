"""Test `dev eval --records --answers`, which scores a model through files."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from console.cli.commands.evaluate import evaluate
from console.cli.common import CommandError
from console.monitor.diagnose.llm.prompt import build_answer_schema
from console.sim.wire.anthropic.server import fill_schema

RECORD = Path(__file__).parents[1] / "records" / "partition_store_leader.jsonl.gz"
TARGET = "tikv0"


def score(folder: Path, answer) -> tuple[dict, list[str]]:
    """Answer the requests until none is left. Return the score, and the conversation of each request."""
    conversations = []
    for _ in range(12):
        words = ["--records", str(RECORD), "--answers", str(folder), "--json"]
        result = CliRunner().invoke(evaluate, words, standalone_mode=False)
        if not isinstance(result.exception, CommandError):
            return json.loads(result.stdout), conversations
        for path in folder.glob("*.request.json"):
            answer_path = path.with_name(path.name.replace("request", "answer"))
            if not answer_path.exists():
                request = json.loads(path.read_text())
                conversations.append(json.dumps(request["messages"]))
                answer_path.write_text(json.dumps(answer(request)))
    pytest.fail("the requests do not end")


def build_answer(fault: str, confidence: float = 0.9) -> dict:
    return fill_schema(build_answer_schema(), "") | {"fault": fault, "component": TARGET, "confidence": confidence}


@pytest.mark.longest
@pytest.mark.parametrize(("fault", "correct"), [("partition", 1), ("cpu", 0)])
def test_answers_are_scored(tmp_path: Path, fault: str, correct: int) -> None:
    result, conversations = score(tmp_path, lambda _: build_answer(fault))
    assert (result["faults"], result["last_correct"], result["confidently_wrong"]) == (1, correct, 1 - correct)
    assert 0 < result["max_request_tokens"] < 6000
    assert not any("inject" in each for each in conversations)


@pytest.mark.longest
def test_tools_work_on_a_recording(tmp_path: Path) -> None:
    def answer(request: dict) -> dict:
        if "tools" not in request:
            return build_answer("unknown", 0.3)
        if "tool_result" in json.dumps(request["messages"]):
            return build_answer("partition")
        return {"tool_calls": [{"name": "server_metrics", "input": {"component": TARGET}}]}

    result, conversations = score(tmp_path, answer)
    assert result["first_correct"] == 1
    assert result["tool_calls"] >= 1
    assert any(f"store {TARGET} at +" in each for each in conversations)
