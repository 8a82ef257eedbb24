"""A mock model API on the loopback interface that reproduces the failure modes of a real one.

Each request's scenario comes from its `x-scenario` header, the scenario queue or the default, in that order.
"""

import asyncio
import json
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web

from console.sim.wire.anthropic.server import (
    Event,
    ModelEndpoint,
    build_message_delta,
    encode_event,
    fill_schema,
    list_closing_events,
)

SCENARIO_NAMES = (
    "good",
    "text",
    "thinking",
    "max-tokens",
    "refusal",
    "error",
    "cut",
    "reset",
    "stall",
    "pings",
    "hang",
    "looks",
    "400",
    "401",
    "404",
    "429",
    "500",
    "529",
)
MAX_RECORDS = 200
_ERROR_BY_SCENARIO = {
    "400": ("exceed_context_size_error", "request (18031 tokens) exceeds the available context size (8192 tokens)"),
    "404": ("not_found_error", "model 'local-model' not found"),
    "401": ("authentication_error", "invalid x-api-key"),
    "429": ("rate_limit_error", "This request would exceed your organization's rate limit"),
    "500": ("api_error", "Internal server error"),
    "529": ("overloaded_error", "Overloaded"),
}
_BROKEN_STREAMS = ("error", "cut", "reset", "stall", "pings")


@dataclass(slots=True)
class RecordedRequest:
    """A received request and its outcome."""

    scenario: str
    headers: dict[str, str]
    body: dict[str, Any]
    hung_up: bool = False
    done: bool = False


@dataclass(slots=True)
class ModelBehaviour:
    """Configuration for the mock endpoint. Tests may change it between requests."""

    default: str = "good"
    script: deque[str] = field(default_factory=deque)
    pace_s: float = 0.01  # real seconds between deltas
    stall_s: float = 3600.0  # maximum duration of a stall
    retry_after: str = "1"
    read_s: float = 0.0  # delay before the first event
    is_local: bool = False  # ignore the output schema in `/v1/messages`, as llama.cpp and Ollama do
    rejected_fields: tuple[str, ...] = ()  # A request with one of these gets a 400.
    # Returns the fields that replace those of a generated JSON answer, given the request body.
    write_fields: Callable[[dict[str, Any]], dict[str, Any]] | None = None
    text_format: str = "{}"  # surrounds the response text
    # Generates the response text from the request body when the request does not ask for JSON.
    write_text: Callable[[dict[str, Any]], str] | None = None


class ScriptedEndpoint(ModelEndpoint):
    """A model endpoint that runs scripted scenarios and records recent requests."""

    def __init__(self, behaviour: ModelBehaviour | None = None) -> None:
        self.behaviour = behaviour or ModelBehaviour()
        super().__init__(self.behaviour.pace_s, self.behaviour.write_text)
        self.requests: deque[RecordedRequest] = deque(maxlen=MAX_RECORDS)

    def queue_scenarios(self, scenarios: Iterable[str]) -> None:
        """Queue one scenario for each upcoming request. Raises ValueError for an unknown name."""
        listed = list(scenarios)
        unknown = [s for s in listed if s not in SCENARIO_NAMES]
        if unknown:
            raise ValueError(f"unknown scenario {unknown[0]}; known: {', '.join(SCENARIO_NAMES)}")
        self.behaviour.script.extend(listed)

    def _choose_scenario(self, headers: dict[str, str]) -> str:
        named = headers.get("x-scenario", "")
        if named in SCENARIO_NAMES:
            return named
        return self.behaviour.script.popleft() if self.behaviour.script else self.behaviour.default

    async def _answer_request(
        self, request: web.BaseRequest, headers: dict[str, str], body: dict[str, Any]
    ) -> web.StreamResponse:
        self._pace_s = self.behaviour.pace_s  # Tests may change the behavior between requests.
        self._build_plain_text = self.behaviour.write_text
        record = RecordedRequest(self._choose_scenario(headers), headers, body)
        self.requests.append(record)
        if not body.keys().isdisjoint(self.behaviour.rejected_fields):
            return self._build_error(400, "invalid_request_error", "Extra inputs are not permitted")
        if record.scenario in _ERROR_BY_SCENARIO:
            record.done = True
            response = self._build_error(int(record.scenario), *_ERROR_BY_SCENARIO[record.scenario])
            if response.status in (429, 529):
                response.headers["retry-after"] = self.behaviour.retry_after
            return response
        try:
            if record.scenario == "hang":
                await self._stay_silent(request, record)
                raise ConnectionResetError("hung up")
            if body.get("stream") and record.scenario != "good":
                return await self._stream_scenario(request, record)
            answer = await super()._answer_request(request, headers, body)
        except ConnectionError, asyncio.CancelledError:
            record.hung_up = True
            raise
        record.done = True
        return answer

    async def _begin_stream(self, request: web.BaseRequest) -> web.StreamResponse:
        response = await super()._begin_stream(request)
        await asyncio.sleep(self.behaviour.read_s)
        return response

    async def _stream_scenario(self, request: web.BaseRequest, record: RecordedRequest) -> web.StreamResponse:
        response = await self._begin_stream(request)
        async for event in self._generate_events(request, record):
            if event is None:
                return await self._cut_connection(request, response, clean=record.scenario == "cut")
            await response.write(encode_event(event, request.path, record.body))
        record.done = True
        return response

    async def _cut_connection(
        self, request: web.BaseRequest, response: web.StreamResponse, clean: bool
    ) -> web.StreamResponse:
        """End the response prematurely, with a normal EOF if `clean` is true or by aborting the connection."""
        if clean:
            await response.write_eof()
        elif request.transport is not None:
            assert isinstance(request.transport, asyncio.Transport)
            request.transport.abort()
        return response

    async def _stay_silent(self, request: web.BaseRequest, record: RecordedRequest) -> None:
        """Send nothing until the client disconnects or `stall_s` elapses."""
        left = self.behaviour.stall_s
        while left > 0:
            if request.transport is None or request.transport.is_closing():
                record.hung_up = True
                return
            await asyncio.sleep(min(0.05, left))
            left -= 0.05

    async def _generate_events(self, request: web.BaseRequest, record: RecordedRequest) -> AsyncIterator[Event | None]:
        """Yield the scenario's stream events. None tells the caller to end the connection."""
        scenario = record.scenario
        body = record.body
        for event in self._list_opening_events(body):
            yield event
        if scenario == "refusal":
            details = {"type": "refusal", "category": "cyber", "explanation": "declined"}
            yield build_message_delta("refusal", 4, stop_details=details)
            yield {"type": "message_stop"}
            return
        if scenario == "looks" and (call := self._build_tool_call(body)) is not None:
            for event in call:
                yield event
            return
        index = 0
        if scenario == "thinking":
            async for event in self._generate_thinking():
                yield event
            index = 1
        text = (
            self._build_response_text(body)
            if scenario != "text"
            else "The store stopped answering; its process is gone."
        )
        stop_at = len(text) * 3 // 5 if scenario in ("max-tokens", *_BROKEN_STREAMS) else None
        async for event in self._generate_text(text[:stop_at], index):
            yield event
        if scenario in _BROKEN_STREAMS:
            async for broken in self._generate_failure(request, record):
                yield broken
            return
        reason = "max_tokens" if scenario == "max-tokens" else "end_turn"
        for event in list_closing_events(index, reason, len(text) // 4):
            yield event

    async def _generate_failure(
        self, request: web.BaseRequest, record: RecordedRequest
    ) -> AsyncIterator[dict[str, Any] | None]:
        """Yield the failure events for a broken stream scenario."""
        if record.scenario == "error":
            yield {"type": "error", "error": {"type": "overloaded_error", "message": "Overloaded"}}
        elif record.scenario in ("cut", "reset"):
            yield None
        elif record.scenario == "stall":
            await self._stay_silent(request, record)
        elif record.scenario == "pings":
            left = self.behaviour.stall_s
            while left > 0 and not (request.transport is None or request.transport.is_closing()):
                yield {"type": "ping"}
                await asyncio.sleep(0.2)
                left -= 0.2
            record.hung_up = True

    def _build_tool_call(self, body: dict[str, Any]) -> list[dict[str, Any]] | None:
        """Build the events for a tool call, rotating through the tools. Return None if tool use is not allowed."""
        tools = body.get("tools")
        choice = body.get("tool_choice")
        if not isinstance(tools, list) or not tools or (isinstance(choice, dict) and choice.get("type") == "none"):
            return None
        tool = tools[len(body["messages"]) // 2 % len(tools)]
        given = json.dumps(fill_schema(tool["input_schema"], json.dumps(body["messages"])))
        block = {"type": "tool_use", "id": f"toolu_sim_{self._request_count}", "name": tool["name"], "input": {}}
        delta = {"type": "input_json_delta", "partial_json": given}
        return [
            {"type": "content_block_start", "index": 0, "content_block": block},
            {"type": "content_block_delta", "index": 0, "delta": delta},
            {"type": "content_block_stop", "index": 0},
            build_message_delta("tool_use", len(given) // 4),
            {"type": "message_stop"},
        ]

    async def _generate_thinking(self) -> AsyncIterator[dict[str, Any]]:
        yield {
            "type": "content_block_start",
            "index": 0,
            "content_block": {"type": "thinking", "thinking": "", "signature": ""},
        }
        for piece in ("Two sources agree. ", "The port refuses, so the process is gone, not frozen."):
            yield {"type": "content_block_delta", "index": 0, "delta": {"type": "thinking_delta", "thinking": piece}}
            await asyncio.sleep(self.behaviour.pace_s)
        yield {"type": "content_block_delta", "index": 0, "delta": {"type": "signature_delta", "signature": "c2ln"}}
        yield {"type": "content_block_stop", "index": 0}

    def _build_response_text(self, body: dict[str, Any]) -> str:
        if self.behaviour.is_local:
            body = {name: value for name, value in body.items() if name not in ("output_config", "output_format")}
        text = super()._build_response_text(body)
        if self.behaviour.write_fields is not None:
            text = json.dumps(json.loads(text) | self.behaviour.write_fields(body))
        return self.behaviour.text_format.format(text)


@asynccontextmanager
async def serve_model(behaviour: ModelBehaviour) -> AsyncIterator[tuple[ScriptedEndpoint, str]]:
    """Start the mock server and yield the endpoint and its base URL."""
    served = ScriptedEndpoint(behaviour)
    runner = web.ServerRunner(web.Server(served.handle))
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    yield served, f"http://127.0.0.1:{runner.addresses[0][1]}"
    await runner.cleanup()
