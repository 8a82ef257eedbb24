"""Test the simulated model endpoint with the SDK that the console uses: every way in which a stream can end.

The SDK is imported where it is used. It takes seconds to load, and every process that collects tests would load it.
"""

import asyncio
import json
from collections.abc import Callable
from typing import Any

import httpx2
import pytest

from console.sim.server import SimServer
from console.sim.wire.anthropic.server import fill_schema
from tests.sim.wires import create_client, wait_until
from tests.support.model_server import SCENARIO_NAMES, ModelBehaviour, ScriptedEndpoint

ANSWER_SCHEMA = {
    "type": "object",
    "required": ["narrative", "fault", "component", "confidence", "hypotheses"],
    "properties": {
        "narrative": {"type": "string"},
        "fault": {"type": "string", "enum": ["kill", "pause", "partition"]},
        "component": {"type": "string"},
        "confidence": {"type": "number"},
        "hypotheses": {
            "type": "array",
            "items": {"type": "object", "required": ["fault"], "properties": {"fault": {"type": "string"}}},
        },
    },
}
MODEL_REQUEST: dict[str, Any] = {
    "model": "claude-haiku-5-5",
    "max_tokens": 2000,
    "messages": [{"role": "user", "content": "tikv2 is silent since a pause"}],
    "output_config": {"format": {"type": "json_schema", "schema": ANSWER_SCHEMA}},
}


@pytest.fixture
def model_sim(simulator: Callable[..., SimServer]) -> SimServer:
    """A simulator whose model answers without delay."""
    return simulator(model=ScriptedEndpoint(ModelBehaviour(pace_s=0.0, stall_s=30.0)))


async def _ask_model(server: SimServer, scenario: str, wait_s: float = 10.0) -> Any:
    """Request a scripted scenario, and return the streamed text chunks and the final message."""
    import anthropic

    headers = {"x-scenario": scenario}
    client = anthropic.AsyncAnthropic(
        api_key="k", base_url=server.addresses.anthropic, max_retries=0, timeout=wait_s, default_headers=headers
    )
    async with client, client.messages.stream(**MODEL_REQUEST) as stream:
        texts = [e.text async for e in stream if e.type == "text"]
        return texts, stream.current_message_snapshot


@pytest.mark.longest
async def test_response_streams_in_chunks_with_narrative_first(model_sim: SimServer) -> None:
    """The response follows the schema and uses values from the prompt."""

    texts, message = await _ask_model(model_sim, "good")
    assert len(texts) > 8
    answer = json.loads("".join(texts))
    assert list(answer) == ANSWER_SCHEMA["required"]
    assert answer["fault"] == "pause"
    assert answer["component"] == "tikv2"
    assert message.stop_reason == "end_turn"
    assert message.usage.input_tokens > 10


@pytest.mark.thorough
async def test_thinking_comes_before_the_text(model_sim: SimServer) -> None:
    texts, message = await _ask_model(model_sim, "thinking")
    assert [b.type for b in message.content] == ["thinking", "text"]
    assert json.loads("".join(texts))


@pytest.mark.parametrize(("scenario", "reason"), [("max-tokens", "max_tokens"), ("refusal", "refusal")])
async def test_early_stop_sets_stop_reason(model_sim: SimServer, scenario: str, reason: str) -> None:
    """The SDK raises no exception, although the JSON is incomplete."""
    texts, message = await _ask_model(model_sim, scenario)
    assert message.stop_reason == reason
    with pytest.raises(json.JSONDecodeError):
        json.loads("".join(texts))


async def test_truncated_stream_has_no_stop_reason(model_sim: SimServer) -> None:
    """In the "cut" scenario, the response ends cleanly in mid-text, so the SDK raises no exception."""
    texts, message = await _ask_model(model_sim, "cut")
    assert texts
    assert message.stop_reason is None


async def test_error_event_in_mid_stream_raises_a_status_error(model_sim: SimServer) -> None:
    import anthropic

    with pytest.raises(anthropic.APIStatusError, match="Overloaded"):
        await _ask_model(model_sim, "error")


@pytest.mark.parametrize("scenario", ["reset", "stall", "hang"])
async def test_broken_or_silent_connection_raises(model_sim: SimServer, scenario: str) -> None:
    """The server resets the stream, stalls in the middle of it, or hangs before responding."""
    import anthropic

    with pytest.raises((anthropic.APIError, httpx2.HTTPError)):
        await _ask_model(model_sim, scenario, wait_s=1.0)
    if scenario != "reset":  # With a silent server, it is the client that times out and hangs up.
        wait_until(lambda: model_sim.model.requests[-1].hung_up, "the hang-up")


@pytest.mark.parametrize(
    ("scenario", "error_type"),
    [
        ("401", "AuthenticationError"),
        ("429", "RateLimitError"),
        ("500", "InternalServerError"),
        ("529", "APIStatusError"),
    ],
)
async def test_refusal_before_the_stream_raises_its_error_type(
    model_sim: SimServer, scenario: str, error_type: str
) -> None:
    import anthropic

    with pytest.raises(getattr(anthropic, error_type)):
        await _ask_model(model_sim, scenario)


@pytest.mark.thorough
async def test_queued_scenarios_run_in_order(model_sim: SimServer) -> None:
    """A request that names no known scenario gets the next queued one, or "good" once the queue is empty."""
    import anthropic

    model_sim.model.queue_scenarios(["429", "529"])
    for error_type in (anthropic.RateLimitError, anthropic.APIStatusError):
        with pytest.raises(error_type):
            await _ask_model(model_sim, "no-such-scenario")
    await _ask_model(model_sim, "")

    assert [r.scenario for r in model_sim.model.requests] == ["429", "529", "good"]
    assert model_sim.model.requests[-1].body["messages"] == MODEL_REQUEST["messages"]

    with pytest.raises(ValueError, match="unknown scenario"):
        model_sim.model.queue_scenarios(["nonsense"])


@pytest.mark.thorough
async def test_a_cancelled_request_is_noticed(simulator: Callable[..., SimServer]) -> None:
    """The server notes that the client hung up."""
    server = simulator(model=ScriptedEndpoint(ModelBehaviour(pace_s=0.05)))
    task = asyncio.create_task(_ask_model(server, "good"))
    await asyncio.to_thread(wait_until, lambda: server.model.requests, "the request")
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    await asyncio.to_thread(wait_until, lambda: server.model.requests[-1].hung_up, "the hang-up")


def test_non_streaming_token_count_and_invalid_requests(model_sim: SimServer) -> None:
    url = model_sim.addresses.anthropic
    with create_client(base_url=url) as http:
        message = http.post("/v1/messages", json={**MODEL_REQUEST}).json()
        assert json.loads(message["content"][0]["text"])["component"] == "tikv2"
        assert http.post("/v1/messages/count_tokens", json=MODEL_REQUEST).json()["input_tokens"] > 10
        assert http.get("/v1/messages").status_code == 404
        for body in (b"", b"{", b"[]", b"{}"):
            assert http.post("/v1/messages", content=body).status_code == 400


@pytest.mark.parametrize(
    "schema", [None, {}, {"type": "boolean"}, {"type": "integer"}, {"enum": ["a", "b"]}, ANSWER_SCHEMA]
)
def test_any_schema_can_be_filled(schema: Any) -> None:
    """`fill_schema` invents the mock model's answer from a JSON schema and a prompt, here "b"."""
    assert fill_schema(schema, "b") is not None


def test_every_scenario_is_known() -> None:
    """The endpoint accepts every scenario of the list."""
    endpoint = ScriptedEndpoint()
    endpoint.queue_scenarios(SCENARIO_NAMES)
    assert len(endpoint.behaviour.script) == len(SCENARIO_NAMES)
