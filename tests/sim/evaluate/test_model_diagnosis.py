"""Test the evaluation of model diagnoses: requests, scoring and failure counts.

A flight is one simulated run. `SimServer` also serves a mock model, which takes its answer from the prompt.
"""

import json
from typing import Any

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.model.fault_types import FAULTS
from console.monitor.diagnose.llm.model_client import ModelClient
from console.session.diagnosis.model_gate import ModelGate
from console.settings import DiagnoseSettings, Settings
from console.sim.evaluate import model_diagnosis
from console.sim.evaluate.eval_case import build_case, build_control
from console.sim.evaluate.flight import run_flight
from console.sim.evaluate.score import score_flight
from console.sim.scenarios import load_scenarios
from console.sim.server import SimServer

API_KEY_VARIABLES = ("ANTHROPIC_API_KEY", "ANTHROPIC_AUTH_TOKEN")


def create_client(url: str) -> ModelClient:
    return ModelGate(Settings(diagnose=DiagnoseSettings(base_url=url, api="anthropic", timeout=30))).create_client()


def test_evaluation_does_not_start_without_a_key(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in API_KEY_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    assert run(["dev", "eval", "--quick", "--diagnostician", "anthropic"]) == ExitCode.UNREACHABLE
    shown = capsys.readouterr()
    assert "ANTHROPIC_API_KEY is not set" in shown.err
    assert "flights" not in shown.err
    assert " runs; last " not in shown.err  # no progress line, so no simulation ran


@pytest.mark.longest
async def test_model_diagnoses_only_flights_with_incidents(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ANTHROPIC_API_KEY", "not-a-key")
    crash = run_flight(build_case(load_scenarios()["store-crash"], severity="full", load="target", seed=21))
    fault_free = run_flight(build_control(number=0, seed=21))

    with SimServer(warmup=1.0) as server:
        client = create_client(server.addresses.anthropic)
        diagnosed, usage = await model_diagnosis.diagnose_flights(
            [crash, fault_free], client, FAULTS, lambda line: None
        )

    assert usage.requests == 1
    assert usage.failures == 0
    assert usage.tokens_in > 0
    reported = score_flight(diagnosed[0], model_diagnosis.MODEL_MODE)
    assert reported.component_top1  # The top hypothesis names the crashed store.
    assert diagnosed[1].results_by_mode[model_diagnosis.MODEL_MODE].incidents == ()


@pytest.mark.longest
async def test_a_model_that_cannot_be_reached_counts_as_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ANTHROPIC_API_KEY", "not-a-key")
    crash = run_flight(build_case(load_scenarios()["store-crash"], severity="full", load="target", seed=21))
    messages: list[str] = []
    client = create_client("http://127.0.0.1:9")  # Nothing listens on port 9.

    diagnosed, usage = await model_diagnosis.diagnose_flights([crash], client, FAULTS, messages.append)

    assert usage.failures == 1
    assert len(messages) == 1
    assert score_flight(diagnosed[0], model_diagnosis.MODEL_MODE).said == "unknown"


@pytest.mark.longest
def test_json_has_the_model_usage(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    async def diagnose(*_: Any) -> tuple[list[Any], model_diagnosis.ModelUsage]:
        return [], model_diagnosis.ModelUsage(requests=3, failures=1, tokens_in=900, tokens_out=70)

    monkeypatch.setenv("ANTHROPIC_API_KEY", "not-a-key")
    monkeypatch.setattr(model_diagnosis, "diagnose_flights", diagnose)
    run(["dev", "eval", "--quick", "--blind", "--scenario", "store-crash", "--diagnostician", "anthropic", "--json"])
    reported = json.loads(capsys.readouterr().out)
    assert reported["model"] == {"asked": 3, "failed": 1, "tokens_in": 900, "tokens_out": 70}
