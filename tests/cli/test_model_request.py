"""Test LLM selection, and printing the last LLM request. An autouse fixture provides an empty state directory."""

import json
from types import SimpleNamespace

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.monitor.diagnose.llm.model_client import build_model_settings
from console.session.diagnosis.diagnoser import PROMPTS_FOLDER, save_prompt, save_tool_calls
from console.settings import DiagnoseSettings, get_state_dir


@pytest.mark.parametrize(
    ("configured", "resolved"), [("Sonnet", "claude-sonnet-5-5"), ("my-gateway/x", "my-gateway/x")]
)
def test_model_alias_is_resolved(configured, resolved):
    assert build_model_settings(DiagnoseSettings(model=configured)).model == resolved


def test_last_request_fails_if_none_was_saved(capsys):
    assert run(["diagnose", "--last-request"]) == ExitCode.NOT_RUN
    assert "no saved model request" in capsys.readouterr().err


def test_the_last_request_is_printed(capsys):
    folder = get_state_dir() / PROMPTS_FOLDER / "flight"
    save_prompt(folder, incident="1", request={"model": "m"}, bundle=SimpleNamespace(components=["tikv0"]))
    save_tool_calls(folder, incident="1", looks=[])  # A newer file, which must not be taken for the request.

    assert run(["diagnose", "--last-request"]) == ExitCode.OK
    assert json.loads(capsys.readouterr().out)["request"] == {"model": "m"}
