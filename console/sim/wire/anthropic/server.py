"""An Anthropic-compatible Messages endpoint for offline tests. It streams, and fails in every way a real one can.

It also serves Chat Completions, as llama.cpp and Ollama do. The scenario is chosen by the request header `x-scenario`,
by a list with one entry for each request, or by a default. Facts: docs/facts/diagnosis.md 2.2, 2.5 to 2.7.

Its answers name the first component and fault whose words the prompt contains. That is enough to test how answers are
streamed, shown and scored, and useless as a diagnosis.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web

from console.sim.wire.http import BodyTooLong, read_request

NARRATIVE_TEXT = (
    "{component} stopped answering {when}: its status port and the workload noticed first [E1], PD followed when its "
    "heartbeat had aged [E2]. The others answer, so the cause lies with {component} itself and not with the network "
    "between observer and cluster."
)
MAX_DEPTH = 6
_COMPONENT_PATTERN = re.compile(r"\b(?:pd|tikv)\d+\b|\bycsb\b")
_TEXT_BY_FIELD = {
    "test": "connect to its port: refused means the process is gone, silence means it is frozen",
    "recommended_action": "Start {component} again and watch its regions return.",
    "action": "Start {component} again and watch its regions return.",
}


def fill_schema(schema: Any, prompt: str) -> Any:
    """Build an instance of the schema: required properties in order, enums by the first value that the prompt
    mentions."""
    match = _COMPONENT_PATTERN.search(prompt)
    return _fill_value(schema, "", prompt, match[0] if match else "tikv1", 0)


def _fill_value(schema: Any, name: str, prompt: str, component: str, depth: int) -> Any:
    if not isinstance(schema, Mapping) or depth > MAX_DEPTH:
        return ""
    if "enum" in schema and isinstance(schema["enum"], list) and schema["enum"]:
        return component if component in schema["enum"] else _choose_value(schema["enum"], prompt)
    kind = schema.get("type")
    if kind == "object" or "properties" in schema:
        properties = schema.get("properties", {})
        fields = schema.get("required") or list(properties)
        return {f: _fill_value(properties.get(f, {}), str(f), prompt, component, depth + 1) for f in fields}
    if kind == "array":
        return [_fill_value(schema.get("items", {}), name, prompt, component, depth + 1)]
    if kind in ("number", "integer"):
        return 0.9 if kind == "number" else 1
    if kind == "boolean":
        return True
    return _write_text(name, component)


def _choose_value(values: list[Any], prompt: str) -> Any:
    """Return the first value whose text the prompt contains, or else the first."""
    lowered = prompt.lower()
    return next((v for v in values if isinstance(v, str) and re.search(rf"\b{re.escape(v)}\b", lowered)), values[0])


def _write_text(name: str, component: str) -> str:
    if name == "narrative":
        return NARRATIVE_TEXT.format(component=component, when="a moment after the incident began")
    if name in ("component", "location", "affected_components"):
        return component
    if name in ("supporting", "for", "evidence", "supporting_evidence"):
        return "E1"
    if name in ("contradicting", "against"):
        return "E2"
    if "command" in name:
        return f"docker inspect {component}"
    return _TEXT_BY_FIELD.get(name, f"{name or 'text'} of {component}").format(component=component)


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
DELTA_CHARACTERS = 14  # characters of a delta
MAX_RECORDS = 200
CHAT_PATH = "/v1/chat/completions"
_ERROR_BY_SCENARIO = {
    "400": ("exceed_context_size_error", "request (18031 tokens) exceeds the available context size (8192 tokens)"),
    "404": ("not_found_error", "model 'local-model' not found"),
    "401": ("authentication_error", "invalid x-api-key"),
    "429": ("rate_limit_error", "This request would exceed your organization's rate limit"),
    "500": ("api_error", "Internal server error"),
    "529": ("overloaded_error", "Overloaded"),
}


@dataclass(slots=True)
class RecordedRequest:
    """A received request, and how it ended."""

    scenario: str
    headers: dict[str, str]
    body: dict[str, Any]
    hung_up: bool = False
    done: bool = False


@dataclass(slots=True)
class ModelBehaviour:
    """The behaviour of the endpoint."""

    default: str = "good"
    script: deque[str] = field(default_factory=deque)
    pace_s: float = 0.01  # real seconds between deltas
    stall_s: float = 3600.0  # length of a silence
    retry_after: str = "1"
    read_s: float = 0.0  # the silence before the first event
    is_local: bool = False  # `/v1/messages` ignores the schema, as that of llama.cpp and Ollama does
    # Builds the text for a request that asks for no JSON, from its body.
    write_text: Callable[[dict[str, Any]], str] | None = None


class ModelEndpoint:
    """Serves `/v1/messages` and `/v1/chat/completions`; `requests` are the last ones received."""

    def __init__(self, behaviour: ModelBehaviour | None = None) -> None:
        self.behaviour = behaviour or ModelBehaviour()
        self.requests: deque[RecordedRequest] = deque(maxlen=MAX_RECORDS)
        self._count = 0

    def queue_scenarios(self, scenarios: Iterable[str]) -> None:
        """Use these scenarios for the next requests, one for each. Raises ValueError for an unknown name."""
        listed = list(scenarios)
        unknown = [s for s in listed if s not in SCENARIO_NAMES]
        if unknown:
            raise ValueError(f"unknown scenario {unknown[0]}; known: {', '.join(SCENARIO_NAMES)}")
        self.behaviour.script.extend(listed)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer one request."""
        try:
            question = await read_request(request)
            body = json.loads(question.body or b"{}")
        except (BodyTooLong, ValueError):
            return self._build_error(400, "invalid_request_error", "The request body is not valid JSON")
        if question.path == "/v1/messages/count_tokens" and question.method == "POST":
            return web.json_response({"input_tokens": max(1, len(question.body) // 4)})
        if question.path not in ("/v1/messages", CHAT_PATH) or question.method != "POST":
            return self._build_error(404, "not_found_error", "Not found")
        if not isinstance(body, dict) or not isinstance(body.get("messages"), list) or "model" not in body:
            return self._build_error(400, "invalid_request_error", "messages: Field required")
        scenario = self._choose_scenario(question.headers)
        record = RecordedRequest(scenario, question.headers, body)
        self.requests.append(record)
        if scenario in _ERROR_BY_SCENARIO:
            record.done = True
            return self._build_error(int(scenario), *_ERROR_BY_SCENARIO[scenario])
        try:
            if scenario == "hang":
                await self._stay_silent(request, record)
                raise ConnectionResetError("hung up")
            if not body.get("stream"):
                record.done = True
                return web.json_response(self._build_answer(body))
            return await self._stream_answer(request, record)
        except (ConnectionError, asyncio.CancelledError):
            record.hung_up = True
            raise

    def _choose_scenario(self, headers: dict[str, str]) -> str:
        named = headers.get("x-scenario", "")
        if named in SCENARIO_NAMES:
            return named
        return self.behaviour.script.popleft() if self.behaviour.script else self.behaviour.default

    def _build_error(self, status: int, kind: str, message: str) -> web.Response:
        self._count += 1
        headers = {"request-id": f"req_sim_{self._count}"}
        if status in (429, 529):
            headers["retry-after"] = self.behaviour.retry_after
        body = {"type": "error", "error": {"type": kind, "message": message}, "request_id": headers["request-id"]}
        return web.json_response(body, status=status, headers=headers)

    # -- streaming -------------------------------------------------------------------------------------------------

    async def _stream_answer(self, request: web.BaseRequest, record: RecordedRequest) -> web.StreamResponse:
        self._count += 1
        response = web.StreamResponse(
            headers={
                "Content-Type": "text/event-stream; charset=utf-8",
                "Cache-Control": "no-cache",
                "request-id": f"req_sim_{self._count}",
            }
        )
        await response.prepare(request)
        await asyncio.sleep(self.behaviour.read_s)
        async for event in self._generate_events(request, record):
            if event is None:
                return await self._cut_connection(request, response, clean=record.scenario == "cut")
            if request.path == CHAT_PATH:
                await response.write("".join(f"data: {d}\n\n" for d in _to_chat_events(event, record.body)).encode())
            else:
                await response.write(f"event: {event['type']}\ndata: {json.dumps(event)}\n\n".encode())
        record.done = True
        return response

    async def _cut_connection(
        self, request: web.BaseRequest, response: web.StreamResponse, clean: bool
    ) -> web.StreamResponse:
        """End the body in an orderly way but too early, or abort the connection."""
        if clean:
            await response.write_eof()
        elif request.transport is not None:
            assert isinstance(request.transport, asyncio.Transport)
            request.transport.abort()
        return response

    async def _stay_silent(self, request: web.BaseRequest, record: RecordedRequest) -> None:
        """Send nothing until the client has disconnected."""
        left = self.behaviour.stall_s
        while left > 0:
            if request.transport is None or request.transport.is_closing():
                record.hung_up = True
                return
            await asyncio.sleep(min(0.05, left))
            left -= 0.05

    async def _generate_events(
        self, request: web.BaseRequest, record: RecordedRequest
    ) -> AsyncIterator[dict[str, Any] | None]:
        """Generate the events of a scenario; None where the connection is to be cut."""
        scenario = record.scenario
        body = record.body
        yield {"type": "message_start", "message": {**self._build_message(body), "content": []}}
        yield {"type": "ping"}
        if scenario == "refusal":
            details = {"type": "refusal", "category": "cyber", "explanation": "declined"}
            yield _build_message_delta("refusal", 4, stop_details=details)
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
        text = self._write_text(body) if scenario != "text" else "The store stopped answering; its process is gone."
        stop_at = len(text) * 3 // 5 if scenario in ("max-tokens", "error", "cut", "reset", "stall", "pings") else None
        yield {"type": "content_block_start", "index": index, "content_block": {"type": "text", "text": ""}}
        for at in range(0, len(text[:stop_at]), DELTA_CHARACTERS):
            delta = {"type": "text_delta", "text": text[at : min(at + DELTA_CHARACTERS, stop_at or len(text))]}
            yield {"type": "content_block_delta", "index": index, "delta": delta}
            await asyncio.sleep(self.behaviour.pace_s)
        async for broken in self._generate_failure(request, record):
            yield broken
        if scenario in ("error", "cut", "reset", "stall", "pings"):
            return
        yield {"type": "content_block_stop", "index": index}
        yield _build_message_delta("max_tokens" if scenario == "max-tokens" else "end_turn", len(text) // 4)
        yield {"type": "message_stop"}

    async def _generate_failure(
        self, request: web.BaseRequest, record: RecordedRequest
    ) -> AsyncIterator[dict[str, Any] | None]:
        """Generate the failure of a stream that breaks off; nothing for one that does not."""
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
        """Build the events of one tool call, for each tool in turn; return None if no tool may be called."""
        tools = body.get("tools")
        choice = body.get("tool_choice")
        if not isinstance(tools, list) or not tools or (isinstance(choice, dict) and choice.get("type") == "none"):
            return None
        tool = tools[len(body["messages"]) // 2 % len(tools)]
        given = json.dumps(fill_schema(tool["input_schema"], json.dumps(body["messages"])))
        block = {"type": "tool_use", "id": f"toolu_sim_{self._count}", "name": tool["name"], "input": {}}
        delta = {"type": "input_json_delta", "partial_json": given}
        return [
            {"type": "content_block_start", "index": 0, "content_block": block},
            {"type": "content_block_delta", "index": 0, "delta": delta},
            {"type": "content_block_stop", "index": 0},
            _build_message_delta("tool_use", len(given) // 4),
            {"type": "message_stop"},
        ]

    async def _generate_thinking(self) -> AsyncIterator[dict[str, Any]]:
        yield {
            "type": "content_block_start",
            "index": 0,
            "content_block": {"type": "thinking", "thinking": "", "signature": ""},
        }
        for piece in ("Two vantage points agree. ", "The port refuses, so the process is gone, not frozen."):
            yield {"type": "content_block_delta", "index": 0, "delta": {"type": "thinking_delta", "thinking": piece}}
            await asyncio.sleep(self.behaviour.pace_s)
        yield {"type": "content_block_delta", "index": 0, "delta": {"type": "signature_delta", "signature": "c2ln"}}
        yield {"type": "content_block_stop", "index": 0}

    # -- content ---------------------------------------------------------------------------------------------------

    def _write_text(self, body: dict[str, Any]) -> str:
        config = body.get("output_config")
        wanted = config.get("format") if isinstance(config, dict) else body.get("output_format")
        if isinstance(chat_format := body.get("response_format"), dict):
            wanted = chat_format.get("json_schema")
        elif self.behaviour.is_local:
            wanted = None
        schema = wanted.get("schema") if isinstance(wanted, dict) else None
        asked = [m for m in body["messages"] if not (isinstance(m, dict) and m.get("role") == "system")]
        prompt = json.dumps(asked, ensure_ascii=False)
        if schema:
            return json.dumps(fill_schema(schema, prompt), ensure_ascii=False)
        return (
            self.behaviour.write_text(body)
            if self.behaviour.write_text is not None
            else str(fill_schema({}, prompt) or "All is well.")
        )

    def _build_message(self, body: dict[str, Any]) -> dict[str, Any]:
        tokens = max(1, len(json.dumps(body)) // 4)
        return {
            "id": f"msg_sim_{self._count}",
            "type": "message",
            "role": "assistant",
            "model": str(body.get("model")),
            "stop_reason": None,
            "stop_sequence": None,
            "usage": {
                "input_tokens": tokens,
                "cache_creation_input_tokens": 0,
                "cache_read_input_tokens": 0,
                "output_tokens": 1,
            },
        }

    def _build_answer(self, body: dict[str, Any]) -> dict[str, Any]:
        text = self._write_text(body)
        message = self._build_message(body)
        usage = {**message["usage"], "output_tokens": len(text) // 4}
        return {**message, "content": [{"type": "text", "text": text}], "stop_reason": "end_turn", "usage": usage}


def _to_chat_events(event: dict[str, Any], body: dict[str, Any]) -> list[str]:
    """Return the data that llama.cpp sends in the place of an event of the Messages API."""

    def encode_choice(delta: dict[str, Any], finish: str | None = None) -> str:
        return json.dumps({"choices": [{"finish_reason": finish, "index": 0, "delta": delta}]})

    delta = event.get("delta", {})
    match event["type"]:
        case "message_start":
            return [encode_choice({"role": "assistant", "content": None})]
        case "content_block_delta":
            return [encode_choice({"content": delta.get("text"), "reasoning_content": delta.get("thinking")})]
        case "message_delta":
            finish = {"max_tokens": "length", "refusal": "content_filter"}.get(delta["stop_reason"], "stop")
            usage = {"prompt_tokens": len(json.dumps(body)) // 4, "completion_tokens": event["usage"]["output_tokens"]}
            return [encode_choice({}, finish), json.dumps({"choices": [], "usage": usage}), "[DONE]"]
        case "error":
            return [json.dumps({"error": event["error"]})]
    return []


def _build_message_delta(reason: str, tokens: int, **more: Any) -> dict[str, Any]:
    delta = {"stop_reason": reason, "stop_sequence": None, **more}
    return {"type": "message_delta", "delta": delta, "usage": {"output_tokens": max(1, tokens)}}
