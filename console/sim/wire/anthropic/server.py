"""A mock Anthropic Messages endpoint that streams canned responses without a model.

It also serves the Chat Completions API of llama.cpp and Ollama (docs/facts/diagnosis.md 2.2, 2.5 to 2.7). Responses
name the first component and fault found in the prompt. This is enough to test streaming, display and scoring, but it is
not a real diagnosis.
"""

import asyncio
import json
import re
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any

from aiohttp import web

from console.sim.wire.http import BodyTooLongError, read_request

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
    """Build a value that satisfies the JSON schema. Enums use the first value mentioned in the prompt."""
    return _fill_value(schema, name="", prompt=prompt, component=_find_component(prompt), depth=0)


def _find_component(prompt: str) -> str:
    match = _COMPONENT_PATTERN.search(prompt)
    return match[0] if match else "tikv1"


def _fill_value(schema: Any, name: str, prompt: str, component: str, depth: int) -> Any:
    if not isinstance(schema, Mapping) or depth > MAX_DEPTH:
        return ""
    if "enum" in schema and isinstance(schema["enum"], list) and schema["enum"]:
        return component if component in schema["enum"] else _choose_enum_value(schema["enum"], prompt)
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
    return _build_placeholder(name, component)


def _choose_enum_value(values: list[Any], prompt: str) -> Any:
    """Return the first value that appears in the prompt, falling back to the first value."""
    lowered_prompt = prompt.lower()
    for value in values:
        if isinstance(value, str) and re.search(rf"\b{re.escape(value)}\b", lowered_prompt):
            return value
    return values[0]


def _build_placeholder(name: str, component: str) -> str:
    """Return a plausible value for the string field `name`."""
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


DELTA_CHARACTERS = 14  # characters per streamed delta
CHAT_PATH = "/v1/chat/completions"


Event = dict[str, Any]


class ModelEndpoint:
    """Serves `/v1/messages` and `/v1/chat/completions`.

    Args:
        pace_s: The delay between deltas, in real seconds.
        write_text: Builds the response text from the request body, for requests without a JSON schema.
    """

    def __init__(self, pace_s: float = 0.01, write_text: Callable[[dict[str, Any]], str] | None = None) -> None:
        self._pace_s = pace_s
        self._build_plain_text = write_text
        self._request_count = 0

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Validate a request and send a JSON or streamed response."""
        try:
            wire_request = await read_request(request)
            body = json.loads(wire_request.body or b"{}")
        except BodyTooLongError, ValueError:
            return self._build_error(400, "invalid_request_error", "The request body is not valid JSON")
        if wire_request.path == "/v1/messages/count_tokens" and wire_request.method == "POST":
            return web.json_response({"input_tokens": max(1, len(wire_request.body) // 4)})
        if wire_request.path not in ("/v1/messages", CHAT_PATH) or wire_request.method != "POST":
            return self._build_error(404, "not_found_error", "Not found")
        if not isinstance(body, dict) or not isinstance(body.get("messages"), list) or "model" not in body:
            return self._build_error(400, "invalid_request_error", "messages: Field required")
        return await self._answer_request(request, wire_request.headers, body)

    async def _answer_request(
        self, request: web.BaseRequest, _headers: dict[str, str], body: dict[str, Any]
    ) -> web.StreamResponse:
        """Respond to a valid request. `_headers` is for subclasses that choose their behavior by header."""
        if not body.get("stream"):
            return web.json_response(self._build_answer(body))
        response = await self._begin_stream(request)
        async for event in self._generate_answer(body):
            await response.write(encode_event(event, request.path, body))
        return response

    def _build_error(self, status: int, kind: str, message: str) -> web.Response:
        self._request_count += 1
        headers = {"request-id": f"req_sim_{self._request_count}"}
        body = {"type": "error", "error": {"type": kind, "message": message}, "request_id": headers["request-id"]}
        return web.json_response(body, status=status, headers=headers)

    # -- streaming -------------------------------------------------------------------------------------------------

    async def _begin_stream(self, request: web.BaseRequest) -> web.StreamResponse:
        self._request_count += 1
        response = web.StreamResponse(
            headers={
                "Content-Type": "text/event-stream; charset=utf-8",
                "Cache-Control": "no-cache",
                "request-id": f"req_sim_{self._request_count}",
            }
        )
        await response.prepare(request)
        return response

    async def _generate_answer(self, body: dict[str, Any]) -> AsyncIterator[Event]:
        text = self._build_response_text(body)
        for event in self._list_opening_events(body):
            yield event
        async for event in self._generate_text(text, 0):
            yield event
        for event in list_closing_events(0, "end_turn", len(text) // 4):
            yield event

    def _list_opening_events(self, body: dict[str, Any]) -> list[Event]:
        return [{"type": "message_start", "message": {**self._build_message(body), "content": []}}, {"type": "ping"}]

    async def _generate_text(self, text: str, index: int) -> AsyncIterator[Event]:
        """Yield the start event and text deltas for the content block at `index`."""
        yield {"type": "content_block_start", "index": index, "content_block": {"type": "text", "text": ""}}
        for offset in range(0, len(text), DELTA_CHARACTERS):
            delta = {"type": "text_delta", "text": text[offset : offset + DELTA_CHARACTERS]}
            yield {"type": "content_block_delta", "index": index, "delta": delta}
            await asyncio.sleep(self._pace_s)

    # -- content ---------------------------------------------------------------------------------------------------

    def _build_response_text(self, body: dict[str, Any]) -> str:
        """Return JSON if the request has a schema, and plain text otherwise."""
        schema = _find_schema(body)
        messages = [m for m in body["messages"] if not (isinstance(m, dict) and m.get("role") == "system")]
        prompt = json.dumps(messages, ensure_ascii=False)
        if schema:
            return json.dumps(fill_schema(schema, prompt), ensure_ascii=False)
        if self._build_plain_text is not None:
            return self._build_plain_text(body)
        return f"text of {_find_component(prompt)}"

    def _build_message(self, body: dict[str, Any]) -> dict[str, Any]:
        tokens = max(1, len(json.dumps(body)) // 4)
        return {
            "id": f"msg_sim_{self._request_count}",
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
        text = self._build_response_text(body)
        message = self._build_message(body)
        usage = {**message["usage"], "output_tokens": len(text) // 4}
        return {**message, "content": [{"type": "text", "text": text}], "stop_reason": "end_turn", "usage": usage}


def _find_schema(body: dict[str, Any]) -> Any:
    """Return the JSON schema that the response must satisfy, or None."""
    if isinstance(body.get("response_format"), dict):  # Chat Completions API
        output_format = body["response_format"].get("json_schema")
    elif isinstance(body.get("output_config"), dict):  # Messages API
        output_format = body["output_config"].get("format")
    else:  # older form of the Messages API
        output_format = body.get("output_format")
    return output_format.get("schema") if isinstance(output_format, dict) else None


def list_closing_events(index: int, reason: str, tokens: int) -> list[Event]:
    """Return the events that close the content block at `index` and end the message."""
    return [
        {"type": "content_block_stop", "index": index},
        build_message_delta(reason, tokens),
        {"type": "message_stop"},
    ]


def encode_event(event: Event, path: str, body: dict[str, Any]) -> bytes:
    """Encode an event as server-sent events, in the format of the API at `path`."""
    if path == CHAT_PATH:
        return "".join(f"data: {data}\n\n" for data in _to_chat_events(event, body)).encode()
    return f"event: {event['type']}\ndata: {json.dumps(event)}\n\n".encode()


def _to_chat_events(event: dict[str, Any], body: dict[str, Any]) -> list[str]:
    """Convert a Messages API event to the equivalent llama.cpp Chat Completions chunks."""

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


def build_message_delta(reason: str, tokens: int, **more: Any) -> Event:
    """Build the `message_delta` event with the stop reason and token usage."""
    delta = {"stop_reason": reason, "stop_sequence": None, **more}
    return {"type": "message_delta", "delta": delta, "usage": {"output_tokens": max(1, tokens)}}
