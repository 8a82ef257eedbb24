"""Test diagnosis with a local server such as llama.cpp: API key handling, streaming, timeouts and errors.

`collect_chunks` streams the diagnosis of a killed tikv1. `collect_failure` returns the partial text and the error.
"""

import json
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

import pytest

from console.monitor.diagnose.llm.message import DiagnosisAnswer, NarrativeText, Thinking, TokenUsage
from console.monitor.diagnose.llm.model_client import ModelClient, build_model_settings
from console.monitor.diagnose.llm.prompt import build_answer_schema
from console.settings import DiagnoseSettings
from console.sim.wire.anthropic.server import fill_schema
from console.util.structs import replace
from tests.support.local_http import LocalHttp, LocalResponse, serve_http
from tests.support.model_server import ModelBehaviour, ScriptedEndpoint, serve_model

from .model_requests import API_KEY, build_kill_bundle, collect_chunks, collect_failure, create_ungated_client

KEY_ENV = {"ANTHROPIC_API_KEY": API_KEY}


class Server(NamedTuple):
    endpoint: ScriptedEndpoint
    url: str


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    """Yield the mock endpoint and its URL."""
    async with serve_model(ModelBehaviour(pace_s=0, stall_s=60, is_local=True)) as (endpoint, url):
        yield Server(endpoint, url)


def create_client(url: str, **settings: Any) -> ModelClient:
    return create_ungated_client(build_model_settings(DiagnoseSettings(base_url=url, **settings)))


@pytest.mark.parametrize(
    ("settings", "environ", "provider"),
    [
        pytest.param({}, {}, "nobody", id="nothing set"),
        pytest.param({}, KEY_ENV, "anthropic", id="key"),
        pytest.param(
            {}, {"ANTHROPIC_BASE_URL": "https://api.anthropic.com/"}, "nobody", id="Anthropic URL without key"
        ),
        pytest.param({}, {"ANTHROPIC_BASE_URL": "http://box"}, "local", id="env URL"),
        pytest.param({}, {"ANTHROPIC_BASE_URL": "http://box", **KEY_ENV}, "anthropic", id="env URL and key"),
        pytest.param(
            {"api": "openai"},
            {"ANTHROPIC_BASE_URL": "http://box", **KEY_ENV},
            "local",
            id="env URL and key, forced local",
        ),
        pytest.param({"base_url": "http://box"}, {}, "local", id="config URL"),
        pytest.param(
            {"base_url": "http://box", "api": "openai"}, KEY_ENV, "local", id="config URL and key, forced local"
        ),
        pytest.param({"base_url": "http://box"}, KEY_ENV, "local", id="config URL and key"),
        pytest.param(
            {"base_url": "http://box"}, {"ANTHROPIC_BASE_URL": "https://gateway", **KEY_ENV}, "local", id="two URLs"
        ),
        pytest.param(
            {"base_url": "http://box/v1"}, {"ANTHROPIC_BASE_URL": "http://box/", **KEY_ENV}, "anthropic", id="same URL"
        ),
        pytest.param({"base_url": "https://gateway", "api": "anthropic"}, KEY_ENV, "anthropic", id="chosen gateway"),
    ],
)
def test_settings_choose_the_model_provider(settings: dict[str, Any], environ: dict[str, str], provider: str) -> None:
    """A custom URL means a local model, unless `ANTHROPIC_BASE_URL` or `api` chooses it for the key."""
    model = build_model_settings(DiagnoseSettings(**settings), environ)
    assert ("local" if model.is_local else "anthropic" if model.is_available else "nobody") == provider


@pytest.mark.thorough
@pytest.mark.parametrize("path", ["", "/v1/"])
async def test_the_narrative_streams_within_the_schema(server: Server, path: str) -> None:
    endpoint, url = server
    endpoint.queue_scenarios(["thinking"])

    thinking, *texts, usage, answer = await collect_chunks(create_client(url + path))

    assert thinking == Thinking()
    assert type(usage) is TokenUsage
    assert usage.tokens_in > usage.tokens_out > 0
    assert isinstance(answer, DiagnosisAnswer)
    assert answer.diagnosis.component == "tikv1"
    assert answer.note == ""
    assert len(texts) > 3
    assert "".join(chunk.text for chunk in texts if isinstance(chunk, NarrativeText)) == answer.diagnosis.narrative

    # The schema allows every component, plus group names such as "cluster".
    fields = endpoint.requests[0].body["response_format"]["json_schema"]["schema"]["properties"]
    assert set(build_kill_bundle().components) < set(fields["component"]["enum"])


@pytest.mark.thorough
async def test_local_model_gets_its_own_headers_and_no_key(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("ANTHROPIC_API_KEY", "ANTHROPIC_AUTH_TOKEN"):
        monkeypatch.setenv(name, API_KEY)
    monkeypatch.setenv("ANTHROPIC_CUSTOM_HEADERS", f"x-api-key: {API_KEY}")
    monkeypatch.setenv("HTTP_PROXY", "http://127.0.0.1:1")  # must be bypassed for a local HTTP server

    await collect_chunks(create_client(server.url, headers={"x-team": "lab-seven"}, looks=3))

    (request,) = server.endpoint.requests
    assert request.headers["x-team"] == "lab-seven"
    assert API_KEY not in json.dumps([request.headers, request.body])
    assert "tools" not in request.body  # A local model gets no tools, although `looks` allows 3 tool calls.


async def test_a_redirect_is_not_followed(server: Server) -> None:
    with serve_http(LocalHttp(LocalResponse(307, headers={"Location": f"{server.url}/v1/chat/completions"}))) as url:
        _, error = await collect_failure(create_client(url))
    assert "307" in error
    assert not server.endpoint.requests


@pytest.mark.thorough
async def test_prompt_processing_is_limited_only_by_total_timeout(server: Server) -> None:
    server.endpoint.behaviour.read_s = 3  # delay before the first event

    chunks = await collect_chunks(create_client(server.url, silence=2))
    assert isinstance(chunks[-1], DiagnosisAnswer)

    _, error = await collect_failure(create_client(server.url, timeout=0.2))
    assert "timed out after 0.2s; raise diagnose.timeout" in error


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("scenario", "message"),
    [
        ("400", "exceeds the available context size"),
        ("401", "ANTHROPIC_API_KEY"),  # The server may be a gateway that needs the key.
        ("404", "model 'local-model' not found; check diagnose.model"),
        ("error", "mid-response: Overloaded"),  # error event in the stream
        ("max-tokens", "token limit"),
        ("cut", "ended early"),  # clean EOF mid-response
        ("reset", "connection lost"),
        ("text", "does not match the schema"),  # prose instead of JSON
        ("stall", "raise diagnose.silence"),
    ],
)
async def test_each_failure_has_specific_message(server: Server, scenario: str, message: str) -> None:
    server.endpoint.behaviour.default = scenario
    _, error = await collect_failure(create_client(server.url, silence=0.3 if scenario == "stall" else None))
    assert message in error


@pytest.mark.longest
async def test_local_messages_api_without_schema_suggests_openai(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Like llama.cpp and Ollama, the mock ignores the output schema when it is called through the Messages API."""
    monkeypatch.setenv("ANTHROPIC_API_KEY", API_KEY)
    _, error = await collect_failure(create_ungated_client(replace(create_client(server.url).settings, is_local=False)))
    assert 'diagnose.api = "openai"' in error


ANSWER = json.dumps(fill_schema(build_answer_schema(), "a kill of tikv1"))


@pytest.mark.thorough
@pytest.mark.parametrize("text_format", ["{}", "```json\n{}\n```", "<think>{{maybe}}</think>Here it is: {} Good luck."])
@pytest.mark.parametrize(
    ("api", "rejected"),
    [
        ("openai", ("response_format",)),
        ("openai", ("reasoning_effort", "response_format")),
        ("anthropic", ("output_config",)),
    ],
)
async def test_server_that_rejects_a_schema_gets_the_shape_in_the_prompt(
    server: Server, monkeypatch: pytest.MonkeyPatch, api: str, rejected: tuple[str, ...], text_format: str
) -> None:
    monkeypatch.setenv("ANTHROPIC_API_KEY", API_KEY)
    behaviour = server.endpoint.behaviour
    behaviour.rejected_fields, behaviour.write_text, behaviour.text_format = rejected, lambda _: ANSWER, text_format
    client = create_client(server.url, api=api)

    *chunks, answer = await collect_chunks(client)

    assert (answer.diagnosis.fault, answer.diagnosis.component) == ("kill", "tikv1")
    assert f"sent without {' and '.join(rejected)}," in answer.note
    assert '"probability": number' in str(server.endpoint.requests[-1].body)
    if text_format.startswith("`"):
        assert "".join(each.text for each in chunks if isinstance(each, NarrativeText)) == answer.diagnosis.narrative
    server.endpoint.requests.clear()
    await collect_chunks(client)
    assert len(server.endpoint.requests) == 1  # It remembers what the server rejects.


async def test_rejected_token_is_named_with_the_reason(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ANTHROPIC_API_KEY", raising=False)
    monkeypatch.setenv("ANTHROPIC_AUTH_TOKEN", API_KEY)
    server.endpoint.queue_scenarios(["401"])
    _, error = await collect_failure(create_client(server.url, api="anthropic"))
    assert "invalid x-api-key" in error
    assert error.endswith("check ANTHROPIC_AUTH_TOKEN")
