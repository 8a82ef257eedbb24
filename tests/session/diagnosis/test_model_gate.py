"""Test that model requests need consent, share one budget, and are audited."""

import asyncio
import re
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import click
import pytest

import console
from console.cli.model_consent import ask_for_consent
from console.monitor.diagnose.llm.message import DiagnosisError, TokenUsage
from console.monitor.diagnose.llm.model_client import RequestRefusedError
from console.session.diagnosis.diagnoser import Diagnoser
from console.session.diagnosis.diagnosis_policy import DiagnosisPolicy
from console.session.diagnosis.model_gate import NOT_ENABLED_REASON, ModelGate
from console.settings import AdvisorSettings, DiagnoseSettings, Settings, get_state_dir
from console.storage.audit_log.audit_rows import list_action_rows, parse_data
from console.storage.audit_log.model_use import read_cost_today
from console.storage.database import open_database
from tests.monitor.diagnose.llm.model_requests import API_KEY, observe_kill
from tests.support.model_server import ModelBehaviour, ScriptedEndpoint, serve_model

KEY_ENV = {"ANTHROPIC_API_KEY": API_KEY}
ONE_DOLLAR = TokenUsage(0, 2_000_000)  # at Haiku's price


@pytest.fixture
async def paid_model(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[ScriptedEndpoint]:
    """Yield a model that only the environment names. The password in its URL makes it count as paid."""
    async with serve_model(ModelBehaviour(pace_s=0, is_local=True, write_text=lambda _: "{}")) as (endpoint, url):
        monkeypatch.setenv("ANTHROPIC_BASE_URL", url.replace("//", "//ann:plum-otter@"))
        yield endpoint


async def send_request(gate: ModelGate) -> None:
    client = gate.create_client()
    try:
        await client.answer("system", "text", {}, {"statements": 2})
    finally:
        await client.close()


async def read_spent_usd() -> float:
    async with open_database(get_state_dir()) as db:
        return await read_cost_today(db, time.time())


@pytest.mark.thorough
def test_only_the_gate_creates_clients() -> None:
    files = Path(console.__file__).parent.rglob("*.py")
    assert [file.name for file in files if re.search(rb"\bModelClient\(", file.read_bytes())] == ["model_gate.py"]


@pytest.mark.parametrize(
    ("table", "is_enabled"),
    [
        ({}, False),
        ({"model": "claude-haiku-5-5", "auto": "rules", "looks": 2}, False),
        ({"model": "haiku"}, True),
        ({"auto": "model"}, True),
        ({"base_url": "http://127.0.0.1:1"}, True),
    ],
)
def test_config_file_is_consent_but_a_key_is_not(table: dict[str, Any], is_enabled: bool) -> None:
    gate = ModelGate(Settings(diagnose=DiagnoseSettings(**table)), environ=KEY_ENV)
    assert (not gate.refusal, not gate.question) == (is_enabled, is_enabled)


@pytest.mark.thorough
async def test_request_needs_consent_for_its_server(paid_model: ScriptedEndpoint) -> None:
    gate = ModelGate(Settings())
    with pytest.raises(RequestRefusedError, match="not enabled"):
        await send_request(gate)
    assert not paid_model.requests
    assert "http://127.0.0.1" in gate.question

    assert await gate.store_answer(is_allowed=True) == ""
    await send_request(ModelGate(Settings()))

    assert len(paid_model.requests) == 1
    assert ModelGate(Settings(), environ=KEY_ENV).refusal == NOT_ENABLED_REASON
    async with open_database(get_state_dir()) as db:
        (request,) = map(parse_data, await list_action_rows(db, "model"))
    assert (request["statements"], request["server"]) == (2, gate.model.server)
    assert 0 < await read_spent_usd() < request["reserved_usd"]
    assert "plum-otter" not in (get_state_dir() / "model-consent.json").read_text()


async def test_rejected_request_is_free(paid_model: ScriptedEndpoint) -> None:
    paid_model.queue_scenarios(["401"])
    with pytest.raises(DiagnosisError, match="401"):
        await send_request(ModelGate(Settings(), is_requested=True))
    assert await read_spent_usd() == 0


@pytest.mark.parametrize(("budget", "admitted"), [(0, 0), (2.5, 2)])
async def test_concurrent_requests_cannot_exceed_the_budget(budget: float, admitted: int) -> None:
    await read_spent_usd()  # Creates the database.
    settings = Settings(advisor=AdvisorSettings(budget=budget))
    gates = [ModelGate(settings, environ=KEY_ENV, is_requested=True) for _ in range(4)]
    results = await asyncio.gather(*(gate.admit(ONE_DOLLAR, {}) for gate in gates), return_exceptions=True)
    assert results.count(None) == await read_spent_usd() == admitted


async def test_request_that_cannot_be_audited_is_refused(tmp_path: Path) -> None:
    (tmp_path / "console.db").mkdir()
    with pytest.raises(RequestRefusedError, match="failed to audit"):
        await ModelGate(Settings(), tmp_path, KEY_ENV, is_requested=True).admit(TokenUsage(1, 1), {})


@pytest.mark.parametrize(
    ("has_terminal", "answer", "prompts", "refusal"),
    [(False, True, 0, NOT_ENABLED_REASON), (True, False, 1, NOT_ENABLED_REASON), (True, True, 1, "")],
)
def test_terminal_is_asked_once(
    monkeypatch: pytest.MonkeyPatch, has_terminal: bool, answer: bool, prompts: int, refusal: str
) -> None:
    monkeypatch.setenv("ANTHROPIC_API_KEY", API_KEY)
    asked: list[str] = []
    monkeypatch.setattr(click, "confirm", lambda text, **_: asked.append(text) or answer)
    for stream in (sys.stdin, sys.stderr):
        monkeypatch.setattr(stream, "isatty", lambda: has_terminal)

    ask_for_consent(Settings())
    ask_for_consent(Settings())

    assert len(asked) == prompts
    assert ModelGate(Settings()).refusal == refusal


@pytest.mark.parametrize(
    ("auto", "is_automatic", "author"), [("rules", True, "rules"), ("rules", False, "small"), ("model", True, "small")]
)
async def test_demo_diagnosis_follows_auto(tmp_path: Path, auto: str, is_automatic: bool, author: str) -> None:
    settings = Settings(diagnose=DiagnoseSettings(base_url="http://127.0.0.1:1", model="small", auto=auto))
    diagnoser = Diagnoser(lambda: 0.0, lambda: None)
    policy = DiagnosisPolicy(settings, observe_kill(), diagnoser, AsyncMock(), tmp_path)
    policy.diagnose_now(is_automatic=is_automatic)
    await policy.close()
    assert diagnoser.run is not None
    assert diagnoser.run.author == author
