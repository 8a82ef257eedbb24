"""The language model client, which streams a structured answer that starts with the narrative.

It supports Anthropic's Messages API through the SDK, and Chat Completions for servers such as llama.cpp, Ollama and
vLLM (docs/facts/diagnosis.md 2). Their differences are in `model_apis.py`. The SDK is imported on first use, because it
costs 0.8s and 66 MB.
"""

import asyncio
import contextlib
import importlib
import json
import os
import re
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from itertools import combinations
from textwrap import shorten
from typing import Any, Protocol

from msgspec import Struct

from console.model.fault import Fault
from console.settings import DiagnoseSettings
from console.util.http import http_body
from console.util.input import caps
from console.util.secrets import register_credentials, register_environment_secrets, register_secret

from .answer import MAX_TOKENS, check_complete, format_error, parse_answer
from .bundle import CHARS_PER_TOKEN, Bundle, cut_lines, measure_size
from .message import (
    Chunk,
    DiagnosisAnswer,
    DiagnosisError,
    InvalidRequestError,
    Investigation,
    Message,
    TokenUsage,
    ToolCall,
)
from .model_apis import ChatCompletionsApi, MessagesApi, describe_lost_connection, describe_unreachable
from .prompt import (
    INVESTIGATION_PROMPT,
    MODEL_TOOLS,
    Looker,
    build_answer_schema,
    build_system_prompt,
    build_user_text,
    describe_schema,
    fence_text,
)

DEFAULT_MODEL = DiagnoseSettings().model
UNNAMED_LOCAL_MODEL = "local-model"  # llama.cpp accepts any model name
ANTHROPIC_URL = "https://api.anthropic.com"
WORKSPACE_HEADER = "anthropic-workspace-id"  # required for a key that is not scoped to a workspace
NO_MODEL_REASON = "ANTHROPIC_API_KEY is not set and diagnose.base_url is not a local model"
MAX_ANSWER_S = 240.0  # the API may take 180s to compile a new schema
MAX_LOCAL_ANSWER_S = 600.0
MAX_EVENT_GAP_S = 15.0  # seconds without an event; pings do not count
MAX_LOCAL_EVENT_GAP_S = 60.0
DEFAULT_TOOL_CALLS = 3
MAX_REQUEST_TOKENS = 5900  # an investigation's last request, with the default number of tool calls
INVESTIGATION_EVIDENCE_TOKENS = 1400  # The sections that this cuts are those that the tools can read.
RECAP_LENGTH = 300  # of the first answer, in an investigation
TOOL_CALL_SIZE = 380  # bytes around each tool result: the call and the fence
MIN_TOOL_RESULT_SIZE = 500
CONNECT_TIMEOUT_S = 5.0
CLOSE_TIMEOUT_S = 1.0
# USD per million (input, output) tokens. For cost estimates. A tier alias selects its last entry.
PRICE_BY_MODEL: dict[str, tuple[float, float]] = {
    "claude-haiku-5-5": (0.10, 0.50),
    "claude-sonnet-5-6": (2.0, 10.0),
    "claude-sonnet-5-5": (2.0, 10.0),
    "claude-opus-5-6": (4.0, 20.0),
    "claude-opus-5-5": (4.0, 20.0),
}
HIGHEST_PRICE = (10.0, 50.0)  # across all Anthropic models
CACHE_WRITE_FACTOR = 1.25  # relative to the input price
CACHE_READ_FACTOR = 0.1  # relative to the input price
MODEL_BY_TIER = {name.split("-")[1]: name for name in PRICE_BY_MODEL}  # for example, "haiku"
_NO_USAGE = TokenUsage(0, 0)


class ModelSettings(Struct, frozen=True):
    """The model, endpoint and timeouts to use. Durations are wall-clock seconds."""

    model: str = DEFAULT_MODEL
    base_url: str = ANTHROPIC_URL
    whole_s: float = MAX_ANSWER_S
    gap_s: float = MAX_EVENT_GAP_S
    headers: Mapping[str, str] | None = None
    looks: int = 0  # maximum number of tool calls; 0 disables tools
    has_advisor_tools: bool = False  # `ask` gets tools only if the user has set their number
    is_local: bool = False  # uses Chat Completions, and never receives the Anthropic key
    has_key: bool = False  # an Anthropic credential is set in the environment

    @property
    def root_url(self) -> str:
        """The base URL without a trailing `/v1`, which every request path already has."""
        return self.base_url.removesuffix("/v1")

    @property
    def server(self) -> str:
        """The root URL without credentials, for display and storage."""
        return re.sub(r"//[^/]*@", "//", self.root_url, count=1)

    @property
    def is_available(self) -> bool:
        """Whether there is a model to send requests to. They also need the user's consent."""
        return self.is_local or self.has_key

    @property
    def is_free(self) -> bool:
        """Whether requests are free, which is assumed for a local server that needs no credentials."""
        return self.is_local and not self.headers and "@" not in self.base_url


def build_model_settings(settings: DiagnoseSettings, environ: Mapping[str, str] = os.environ) -> ModelSettings:
    """Build model settings from the config and environment, and register their secrets for redaction."""
    register_environment_secrets()
    key_url = (environ.get("ANTHROPIC_BASE_URL") or ANTHROPIC_URL).rstrip("/")  # the server that the key is for
    url = register_credentials(settings.base_url or key_url).rstrip("/")
    headers = {name: _resolve_header(value, environ) for name, value in settings.headers.items()}
    register_secret(*headers.values())
    model = MODEL_BY_TIER.get(settings.model.lower(), settings.model)
    has_key = bool(environ.get("ANTHROPIC_API_KEY") or environ.get("ANTHROPIC_AUTH_TOKEN"))

    if settings.api == "auto":
        root_url = url.removesuffix("/v1")
        is_gateway = has_key and root_url == key_url.removesuffix("/v1")
        is_local = root_url != ANTHROPIC_URL and not is_gateway
    else:
        is_local = settings.api == "openai"

    if is_local:
        return ModelSettings(
            model=UNNAMED_LOCAL_MODEL if model == DEFAULT_MODEL else model,
            base_url=url,
            whole_s=settings.timeout or MAX_LOCAL_ANSWER_S,
            gap_s=settings.silence or MAX_LOCAL_EVENT_GAP_S,
            headers=headers or None,
            looks=0,
            is_local=True,
            has_key=has_key,
        )
    workspace = environ.get("ANTHROPIC_WORKSPACE_ID", "").strip()
    if workspace and WORKSPACE_HEADER not in map(str.lower, headers):
        headers[WORKSPACE_HEADER] = workspace
    return ModelSettings(
        model=model,
        base_url=url,
        whole_s=settings.timeout or MAX_ANSWER_S,
        gap_s=settings.silence or MAX_EVENT_GAP_S,
        headers=headers or None,
        looks=DEFAULT_TOOL_CALLS if settings.looks is None else settings.looks,
        has_advisor_tools=bool(settings.looks),
        is_local=False,
        has_key=has_key,
    )


def _resolve_header(value: str, environ: Mapping[str, str]) -> str:
    """Replace `env:NAME` with that environment variable, or with an empty string if it is unset."""
    if value.startswith("env:"):
        return environ.get(value.removeprefix("env:"), "")
    return value


def _normalize_model_id(model: str) -> str:
    """Remove a gateway's prefix and version suffix, as in `us.anthropic.claude-haiku-5-5-v1:0`."""
    match = re.search(r"claude-[a-z]+-\d+[-.]\d\d?(?!\d)", model.lower())
    return match[0].replace(".", "-") if match else model


def estimate_cost(model: str, usage: TokenUsage, unknown_price: tuple[float, float] | None = None) -> float | None:
    """Estimate the cost in USD. Unknown models use `unknown_price`, or return None if it is not given."""
    price = PRICE_BY_MODEL.get(_normalize_model_id(model), unknown_price)
    if price is None:
        return None
    input_price, output_price = price
    surcharge = usage.cache_written * (CACHE_WRITE_FACTOR - 1) + usage.cache_read * (CACHE_READ_FACTOR - 1)
    return ((usage.tokens_in + surcharge) * input_price + usage.tokens_out * output_price) / 1e6


class RequestRefusedError(DiagnosisError):
    """The gate refused a request, so it was not sent."""


class RequestGate(Protocol):
    """Approves and accounts for each request."""

    async def admit(self, most: TokenUsage, subject: Mapping[str, object]) -> None:
        """Approve a request about `subject` that uses at most `most`. Raises RequestRefusedError."""

    async def settle(self, most: TokenUsage, used: TokenUsage) -> None:
        """Record what an approved request used. This is not called if that is unknown."""


class ModelClient:
    """Sends requests to the model and owns the connection pool. Use one client per process.

    Requests are built in Messages API format, and `to_wire_format` converts them for local servers. Each one passes
    the gate, which records its `subject`.
    """

    def __init__(self, settings: ModelSettings, gate: RequestGate) -> None:
        self.settings = settings
        self._gate = gate
        self._http: Any = None
        self._omitted_fields: tuple[str, ...] = ()  # the optional ones that this server rejects
        self._api: MessagesApi | ChatCompletionsApi
        if settings.is_local:
            self._api = ChatCompletionsApi(settings.root_url, settings.headers)
        else:
            self._api = MessagesApi(settings.base_url, settings.root_url, settings.headers)

    def build_request(self, bundle: Bundle, faults: Mapping[str, Fault]) -> dict[str, Any]:
        """Build the request for a diagnosis.

        Args:
            faults: The fault catalog, which defines the fault names in the answer.
        """
        schema = build_answer_schema(bundle if self.settings.is_local else None)
        request = self._build_base_request(build_system_prompt(faults), build_user_text(bundle), schema)
        # This speeds up the first token, and leaves another server's model its tokens. Larger Claude models refuse it.
        if "haiku" in self.settings.model or "claude" not in self.settings.model:
            request["thinking"] = {"type": "disabled"}
        return request

    def _build_base_request(self, system: str, text: str, schema: Mapping[str, Any]) -> dict[str, Any]:
        if self.settings.root_url != ANTHROPIC_URL:
            system += f"\n\nRespond only with JSON of this shape: {describe_schema(schema)}"
        return {
            "model": self.settings.model,
            "max_tokens": MAX_TOKENS,
            "system": [{"type": "text", "text": system, "cache_control": {"type": "ephemeral"}}],
            "messages": [{"role": "user", "content": text}],
            "output_config": {"effort": "low", "format": {"type": "json_schema", "schema": schema}},
        }

    def to_wire_format(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Convert a request to the exact payload that is sent."""
        return _omit_fields(self._api.build_payload(request), self._omitted_fields)

    async def stream_diagnosis(
        self,
        bundle: Bundle,
        faults: Mapping[str, Fault],
        look: Looker | None = None,
        incident: str = "",
        tools: Sequence[Mapping[str, Any]] = MODEL_TOOLS,
    ) -> AsyncIterator[Chunk]:
        """Stream the narrative, then yield the validated answer.

        If that answer is unsure, the model gets tools and answers again. `look` executes its tool calls. If the
        investigation fails, the first answer stands. Raises DiagnosisError if there is no valid answer.
        """
        request = self.build_request(bundle, faults)
        subject = {"incident": incident, "tokens": bundle.tokens}
        usage = _NO_USAGE
        text = ""
        async for progress in self.stream_conversation(request, bundle.fence, subject):
            if isinstance(progress, Message):
                text = progress.json_text
            else:
                usage = progress if isinstance(progress, TokenUsage) else usage
                yield progress
        answer = parse_answer(text, bundle)
        if look is not None and self.settings.looks and answer.diagnosis.confident_cause is None:
            yield Investigation(answer.diagnosis)
            request = self._build_investigation(bundle.shorten(INVESTIGATION_EVIDENCE_TOKENS), faults, answer)
            request["tools"] = list(tools)
            look = _limit_results(look, request, self.settings.looks)
            try:
                async for progress in self.stream_conversation(request, bundle.fence, subject, look, usage):
                    if isinstance(progress, Message):
                        answer = parse_answer(progress.json_text, bundle)
                    else:
                        yield progress
            except DiagnosisError as error:
                answer = _add_note(answer, f"the investigation failed: {error}")
        if self._omitted_fields:
            answer = _add_note(answer, f"sent without {' and '.join(self._omitted_fields)}, which the server rejects")
        yield answer

    def _build_investigation(
        self, bundle: Bundle, faults: Mapping[str, Fault], first: DiagnosisAnswer
    ) -> dict[str, Any]:
        """Ask for a second answer. Thinking is on, because Haiku may otherwise skip tool calls."""
        request = self.build_request(bundle, faults)
        turns = [
            {
                "role": "assistant",
                "content": shorten(f"{first.diagnosis.summary}. {first.diagnosis.narrative}", RECAP_LENGTH),
            },
            {"role": "user", "content": INVESTIGATION_PROMPT.format(count=self.settings.looks)},
        ]
        return _omit_fields(request, ("thinking",)) | {"messages": [*request["messages"], *turns]}

    async def answer(self, system: str, text: str, schema: Mapping[str, Any], subject: Mapping[str, object]) -> str:
        """Ask a general question and return the answer as JSON text. Raises DiagnosisError."""
        stream = self.stream_conversation(self._build_base_request(system, text, schema), "", subject)
        return "".join([part.json_text async for part in stream if isinstance(part, Message)])

    async def stream_conversation(
        self,
        request: dict[str, Any],
        fence: str,
        subject: Mapping[str, object],
        look: Looker | None = None,
        usage: TokenUsage = _NO_USAGE,
    ) -> AsyncGenerator[Chunk | Message]:
        """Send a request, yield display chunks as they arrive, then yield the final message.

        Args:
            fence: The token used in the delimiters around tool results.
            usage: What earlier requests for the same answer have used.

        Raises:
            DiagnosisError: The request failed or timed out.
        """
        httpx = await asyncio.to_thread(importlib.import_module, "httpx2")
        try:
            await self._open(httpx)
            async with asyncio.timeout(self.settings.whole_s):
                async for progress in self._stream_rounds(request, fence, subject, look, usage):
                    yield progress
        except TimeoutError as error:
            reason = f"the response timed out after {self.settings.whole_s:g}s; raise diagnose.timeout"
            raise DiagnosisError(reason) from error
        except (httpx.ConnectError, httpx.ConnectTimeout, httpx.UnsupportedProtocol, httpx.InvalidURL) as error:
            raise DiagnosisError(describe_unreachable(self.settings.base_url, error)) from error
        except httpx.HTTPError as error:
            raise DiagnosisError(describe_lost_connection(error)) from error
        except (TypeError, ValueError) as error:
            raise DiagnosisError(f"failed to send the request: {format_error(error)}") from error

    async def _stream_rounds(
        self, request: dict[str, Any], fence: str, subject: Mapping[str, object], look: Looker | None, usage: TokenUsage
    ) -> AsyncIterator[Chunk | Message]:
        """Send the request, then a follow-up after each round of tool calls, up to the limit."""
        tool_call_count = 0
        while True:
            message = Message()
            async for chunk in self._stream_accepted_form(request, message, subject):
                yield chunk
            usage = _add_usage(usage, message)
            yield usage
            if look is None or message.stop_reason != "tool_use":
                break

            results = []
            for call in message.calls:
                tool_call_count += 1
                if tool_call_count <= self.settings.looks:
                    line = await look(call.name, call.arguments)
                else:
                    line = "the tool call limit was reached"
                yield ToolCall(call.name, call.arguments, line)
                fenced_line = fence_text(fence, line)
                results.append({"type": "tool_result", "tool_use_id": call.id, "content": fenced_line})

            assistant_blocks = [block.build_request_block() for block in message.blocks.values()]
            turns = [{"role": "assistant", "content": assistant_blocks}, {"role": "user", "content": results}]
            request["messages"] = [*request["messages"], *turns]
            if tool_call_count >= self.settings.looks:
                request["tool_choice"] = {"type": "none"}
        check_complete(message)
        yield message

    async def _stream_accepted_form(
        self, request: Mapping[str, Any], message: Message, subject: Mapping[str, object]
    ) -> AsyncIterator[Chunk]:
        """Send a request. If another server than Anthropic's rejects it, find the optional fields that it lacks."""
        payload = self.to_wire_format(request)
        fields = [name for name in self._api.optional_fields if name in payload]
        max_omitted = 0 if self.settings.root_url == ANTHROPIC_URL else len(fields)
        errors = []
        for omitted in (each for count in range(max_omitted + 1) for each in combinations(fields, count)):
            try:
                async for chunk in self._stream_through_gate(_omit_fields(payload, omitted), message, subject):
                    yield chunk
            except InvalidRequestError as error:
                errors.append(error)
            else:
                self._omitted_fields = (*self._omitted_fields, *omitted)
                return
        raise errors[-1]  # No optional field can have caused this one.

    async def _stream_through_gate(
        self, wire_request: dict[str, Any], message: Message, subject: Mapping[str, object]
    ) -> AsyncIterator[Chunk]:
        most = TokenUsage(int(measure_size(str(wire_request)) / CHARS_PER_TOKEN), wire_request["max_tokens"])
        await self._gate.admit(most, subject)
        try:
            async for chunk in self._stream_request(wire_request, message):
                yield chunk
        except Exception:
            if not message.tokens_in and not message.has_output:  # A request that was not accepted is free.
                await self._gate.settle(most, _NO_USAGE)
            raise
        if message.tokens_in and message.stop_reason:
            await self._gate.settle(most, _add_usage(_NO_USAGE, message))

    async def _stream_request(self, wire_request: dict[str, Any], message: Message) -> AsyncIterator[Chunk]:
        """Yield the chunks of one request, and add them to `message`."""
        gap_s = self.settings.gap_s
        async with contextlib.aclosing(self._read_messages(wire_request)) as events:
            while True:
                timeout_s = None if self._api.may_be_silent(wire_request, message) else gap_s
                try:
                    async with asyncio.timeout(timeout_s):
                        event = await anext(events)
                except StopAsyncIteration:
                    return
                except TimeoutError as error:
                    raise DiagnosisError(f"no data for {gap_s:g}s; raise diagnose.silence") from error
                for chunk in self._api.add_event(message, event):
                    yield chunk

    def _read_messages(self, wire_request: dict[str, Any]) -> AsyncGenerator[str]:
        """Send one request and return its events as JSON. This is the only network call, so tests replace it."""
        return self._api.read_events(wire_request)

    async def _open(self, httpx: Any) -> None:
        """Open the connection pool. Redirects are not followed, because they could send evidence to another server."""
        settings = self.settings
        if self._http is None:
            is_in_lab = settings.is_local and settings.base_url.startswith("http:")
            self._http = httpx.AsyncClient(
                timeout=httpx.Timeout(None, connect=CONNECT_TIMEOUT_S),  # the settings provide the other timeouts
                event_hooks={"response": [_build_size_hook(httpx)]},
                trust_env=not is_in_lab,  # no proxy within a lab
            )
        await self._api.attach(self._http)

    async def close(self) -> None:
        """Close the connection pool, giving up after `CLOSE_TIMEOUT_S`."""
        http = self._http
        self._http = None
        self._api.detach()
        if http is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CLOSE_TIMEOUT_S):
                    await http.aclose()


def measure_request(request: Mapping[str, Any]) -> int:
    """Return the bytes of a request that count as input tokens."""
    counted = [request.get(name, "") for name in ("system", "messages", "tools", "output_config")]
    return measure_size(json.dumps(counted, ensure_ascii=False))


def _limit_results(look: Looker, request: Mapping[str, Any], call_count: int) -> Looker:
    """Share the rest of `MAX_REQUEST_TOKENS` among the tool results. What one does not use is left for the others."""
    room = int(MAX_REQUEST_TOKENS * CHARS_PER_TOKEN) - measure_request(request) - call_count * TOOL_CALL_SIZE

    async def look_within_room(name: str, arguments: Mapping[str, Any]) -> str:
        nonlocal room, call_count
        result = cut_lines(await look(name, arguments), max(MIN_TOOL_RESULT_SIZE, room // call_count))
        room -= measure_size(result)
        call_count -= 1
        return result

    return look_within_room


def _omit_fields(payload: Mapping[str, Any], names: tuple[str, ...]) -> dict[str, Any]:
    return {name: value for name, value in payload.items() if name not in names}


def _add_note(answer: DiagnosisAnswer, note: str) -> DiagnosisAnswer:
    return DiagnosisAnswer(answer.diagnosis, "; ".join(filter(None, (answer.note, note))))


def _add_usage(usage: TokenUsage, message: Message) -> TokenUsage:
    return TokenUsage(
        tokens_in=usage.tokens_in + message.tokens_in + message.cache_written + message.cache_read,
        tokens_out=usage.tokens_out + message.tokens_out,
        cache_written=usage.cache_written + message.cache_written,
        cache_read=usage.cache_read + message.cache_read,
    )


def _build_size_hook(httpx: Any) -> Callable[[Any], Awaitable[None]]:
    """Return a response hook that limits the body size, because responses are read into memory."""

    class LimitedStream(httpx.AsyncByteStream):  # type: ignore[misc]
        def __init__(self, stream: Any) -> None:
            self._stream = stream

        async def __aiter__(self) -> AsyncIterator[bytes]:
            size = 0
            async for part in self._stream:
                size += len(part)
                if size > caps.MODEL_ANSWER.most_bytes:
                    raise httpx.ReadError(f"more than {caps.MODEL_ANSWER.size_text}")
                yield part

        async def aclose(self) -> None:
            await self._stream.aclose()

    async def limit_response(response: Any) -> None:
        try:
            http_body.refuse_compressed(response.headers)
        except caps.ExcessError as error:
            raise httpx.DecodingError(str(error)) from error
        response.stream = LimitedStream(response.stream)

    return limit_response
