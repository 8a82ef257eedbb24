"""The client of the language model: one streaming request with a structured answer whose narrative comes first.

Facts about SDK and wire: docs/facts/diagnosis.md 2. The SDK is imported on first use only (0.8 s, 66 MB).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from console.boundary import caps, http_body
from console.model.text import clean_line, register_credentials, register_environment_secrets, register_secret
from console.settings import DiagnoseSettings

from .answer import MAX_TOKENS, check_complete, format_error, read_answer
from .bundle import Bundle
from .message import Message
from .prompt import MODEL_TOOLS, SYSTEM_PROMPT, Looker, build_answer_schema, build_user_text, fence_text
from .stream import Chunk, DiagnosisFailed, ModelLook, TokenUsage

if TYPE_CHECKING:
    import anthropic

DEFAULT_MODEL = "claude-haiku-5-5"
MAX_ANSWER_S = 60.0
MAX_EVENT_GAP_S = 15.0  # seconds without an event; pings do not count
CONNECT_TIMEOUT_S = 5.0
CLOSE_TIMEOUT_S = 1.0
# USD per million tokens of input and output; only for the estimate in the diagnosis pane.
PRICE_BY_MODEL: dict[str, tuple[float, float]] = {
    "claude-haiku-5-5": (0.10, 0.50),
    "claude-sonnet-5-5": (2.0, 10.0),
    "claude-opus-5-5": (4.0, 20.0),
}
MODEL_BY_TIER = {name.split("-")[1]: name for name in PRICE_BY_MODEL}


@dataclass(frozen=True, slots=True)
class ModelSettings:
    """Model and address to use. Durations in real seconds."""

    model: str = DEFAULT_MODEL
    base_url: str | None = None
    whole_s: float = MAX_ANSWER_S
    gap_s: float = MAX_EVENT_GAP_S
    headers: Mapping[str, str] | None = None
    looks: int = 0  # maximum number of tool calls; 0: the model judges only the given evidence


def build_model_settings(settings: DiagnoseSettings) -> ModelSettings:
    """Return the model's settings from file and environment. Secrets in either are redacted from then on."""
    register_environment_secrets()
    url = settings.base_url or os.environ.get("ANTHROPIC_BASE_URL")
    register_credentials(url or "")
    headers = {name: os.environ.get(v[4:], "") if v.startswith("env:") else v for name, v in settings.headers.items()}
    register_secret(*headers.values())
    model = MODEL_BY_TIER.get(settings.model.lower(), settings.model)
    return ModelSettings(model=model, base_url=url, looks=settings.looks, headers=headers or None)


def has_api_key() -> bool:
    """Return whether the environment holds a credential for the model."""
    return bool(os.environ.get("ANTHROPIC_API_KEY") or os.environ.get("ANTHROPIC_AUTH_TOKEN"))


def estimate_cost(model: str, tokens_in: int, tokens_out: int) -> float | None:
    """Return the estimated cost in USD; None for a model whose price is unknown."""
    price = PRICE_BY_MODEL.get(model)
    return None if price is None else (tokens_in * price[0] + tokens_out * price[1]) / 1e6


class ModelClient:
    """The client of one process; it keeps the connection pool."""

    def __init__(self, settings: ModelSettings) -> None:
        self.settings = settings
        self._client: anthropic.AsyncAnthropic | None = None

    def build_request(self, bundle: Bundle) -> dict[str, Any]:
        """Return the request exactly as it is sent, for the operator to read and for the record."""
        asked: dict[str, Any] = {
            "model": self.settings.model,
            "max_tokens": MAX_TOKENS,
            "system": [{"type": "text", "text": SYSTEM_PROMPT, "cache_control": {"type": "ephemeral"}}],
            "messages": [{"role": "user", "content": build_user_text(bundle)}],
            "output_config": {"effort": "low", "format": {"type": "json_schema", "schema": build_answer_schema()}},
        }
        if self.settings.looks:
            asked["tools"] = list(MODEL_TOOLS)
        if "haiku" in self.settings.model:
            asked["thinking"] = {"type": "disabled"}  # the first text comes sooner; larger models do not allow it
        return asked

    async def stream_diagnosis(self, bundle: Bundle, look: Looker | None = None) -> AsyncIterator[Chunk]:
        """Yield the narrative as it is written, then the validated answer; `look` runs the model's tool calls.

        Raises DiagnosisFailed with one line.
        """
        async for said in self.stream_conversation(self.build_request(bundle), bundle.fence, look):
            yield read_answer(said, bundle) if isinstance(said, Message) else said

    async def stream_conversation(
        self, asked: dict[str, Any], fence: str, look: Looker | None = None
    ) -> AsyncGenerator[Chunk | Message, None]:
        """Send any request. Yields the parts to be shown while the answer is written, then the last message, even an
        incomplete one. `fence`: the word in the marks around tool results. Raises DiagnosisFailed with one line."""
        sdk = await asyncio.to_thread(_import_sdk)
        async with self._report_failures(sdk), asyncio.timeout(self.settings.whole_s):
            async for said in self._stream_rounds(sdk, asked, fence, look):
                yield said

    async def answer(self, system: str, text: str, schema_: Mapping[str, Any]) -> str:
        """Ask one question that is no diagnosis, and return the answer's JSON. Raises DiagnosisFailed with one line."""
        sdk, message = await asyncio.to_thread(_import_sdk), Message()
        asked = {
            "model": self.settings.model,
            "max_tokens": MAX_TOKENS,
            "system": system,
            "messages": [{"role": "user", "content": text}],
            "output_config": {"effort": "low", "format": {"type": "json_schema", "schema": schema_}},
        }
        async with self._report_failures(sdk), asyncio.timeout(self.settings.whole_s):
            async for _ in self._stream_request(sdk, asked, message):
                continue
        check_complete(message)
        return message.text

    @contextlib.asynccontextmanager
    async def _report_failures(self, sdk: Any) -> AsyncIterator[None]:
        """Raise DiagnosisFailed with one line for every error of SDK, network or API."""
        try:
            yield
        except DiagnosisFailed:
            raise
        except TimeoutError as error:
            raise DiagnosisFailed(f"the answer was not finished within {self.settings.whole_s:g} s") from error
        except sdk.AuthenticationError as error:
            raise DiagnosisFailed("the API key was refused (401); check ANTHROPIC_API_KEY") from error
        except sdk.RateLimitError as error:
            raise DiagnosisFailed("rate limited (429); ask again in a moment") from error
        except sdk.APIStatusError as error:
            raise DiagnosisFailed(f"the API failed: {_describe_status_error(error)}") from error
        except sdk.APITimeoutError as error:
            raise DiagnosisFailed("the API did not answer in time") from error
        except sdk.APIConnectionError as error:
            raise DiagnosisFailed(f"the API cannot be reached at {self._get_address(sdk)}") from error
        except sdk.APIError as error:
            raise DiagnosisFailed(f"the API failed: {format_error(error)}") from error
        except _list_wire_errors() as error:
            raise DiagnosisFailed(f"the connection was lost during the answer ({type(error).__name__})") from error
        except (TypeError, ValueError) as error:
            raise DiagnosisFailed(f"the request could not be made: {format_error(error)}") from error

    async def _stream_rounds(
        self, sdk: Any, asked: dict[str, Any], fence: str, look: Looker | None
    ) -> AsyncIterator[Chunk | Message]:
        """Send the request; after each tool call of the model send another one, up to the limit."""
        looked, read, written = 0, 0, 0
        if look is None:
            asked.pop("tools", None)
        while True:
            message = Message()
            async for chunk in self._stream_request(sdk, asked, message):
                yield chunk
            read, written = read + message.tokens_in, written + message.tokens_out
            yield TokenUsage(read, written)
            if look is None or message.stop_reason != "tool_use":
                break
            results = []
            for call in message.calls:
                looked += 1
                line = (
                    await look(call.name, call.arguments) if looked <= self.settings.looks else "no more looks are left"
                )
                yield ModelLook(call.name, call.arguments, line)
                told = fence_text(fence, line)
                results.append({"type": "tool_result", "tool_use_id": call.id, "content": told})
            said_so_far = [block.build_request_block() for block in message.blocks.values()]
            turns = [{"role": "assistant", "content": said_so_far}, {"role": "user", "content": results}]
            asked["messages"] = [*asked["messages"], *turns]
            if looked >= self.settings.looks:
                asked["tool_choice"] = {"type": "none"}
        yield message

    async def _stream_request(self, sdk: Any, asked: Mapping[str, Any], message: Message) -> AsyncIterator[Chunk]:
        """Yield the chunks of one request, and add them to `message`."""
        client = self._open_client(sdk)
        create = client.messages.with_streaming_response.create
        async with create(**asked, stream=True, extra_headers=self.settings.headers) as response:
            events = sdk.AsyncStream.raw_events(response.http_response)
            while (event := await self._read_event(events)) is not None:
                for chunk in message.add_event(event.data):
                    yield chunk
                if event.event == "message_stop":
                    break

    async def _read_event(self, events: AsyncIterator[Any]) -> Any:
        """Return the next event that is no ping; None at the end of the stream."""
        try:
            async with asyncio.timeout(self.settings.gap_s):
                async for event in events:
                    if event.event not in (None, "ping"):
                        return event
        except TimeoutError as error:
            why = f"no data for {self.settings.gap_s:g} s; the text so far is kept"
            raise DiagnosisFailed(why) from error
        return None

    def _open_client(self, sdk: Any) -> anthropic.AsyncAnthropic:
        if self._client is None:
            import httpx2

            timeout = httpx2.Timeout(self.settings.gap_s + 1, connect=CONNECT_TIMEOUT_S)
            hooks = {"response": [_build_size_hook(httpx2)]}
            self._client = sdk.AsyncAnthropic(
                base_url=self.settings.base_url,
                max_retries=0,  # one request per key press; the operator decides whether to ask again
                timeout=timeout,
                http_client=sdk.DefaultAsyncHttpxClient(timeout=timeout, event_hooks=hooks),
                default_headers=http_body.PLAIN_ONLY,
            )
        client = self._client
        assert client is not None
        if not (client.api_key or client.auth_token):
            raise DiagnosisFailed("no ANTHROPIC_API_KEY in the environment")
        return client

    def _get_address(self, sdk: Any) -> str:
        return str(self._open_client(sdk).base_url).rstrip("/")

    async def close(self) -> None:
        """Close the connection pool; a connection that hangs is abandoned."""
        if self._client is not None:
            client, self._client = self._client, None
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CLOSE_TIMEOUT_S):
                    await client.close()


def _import_sdk() -> Any:
    import anthropic

    return anthropic


def _list_wire_errors() -> tuple[type[Exception], ...]:
    import httpx2

    return (httpx2.HTTPError,)


def _describe_status_error(error: Any) -> str:
    """Return the API's own message; an error within a running stream has status 200."""
    line = getattr(error, "api_message", None) or getattr(error, "message", None) or str(error)
    kind = getattr(error, "type", None) or "error"
    where = "in the middle of the answer" if error.status_code == 200 else f"status {error.status_code}"
    return clean_line(f"{kind}, {where}: {line}", 200)


def _build_size_hook(httpx: Any) -> Callable[[Any], Awaitable[None]]:
    """Return a response hook that limits the size of every answer, because answers are read into memory."""

    class LimitedStream(httpx.AsyncByteStream):  # type: ignore[misc]
        def __init__(self, stream: Any) -> None:
            self._stream = stream

        async def __aiter__(self) -> AsyncIterator[bytes]:
            read = 0
            async for part in self._stream:
                read += len(part)
                if read > caps.MODEL_ANSWER.most_bytes:
                    raise httpx.ReadError(f"more than {caps.MODEL_ANSWER.size_text}")
                yield part

        async def aclose(self) -> None:
            await self._stream.aclose()

    async def limit_response(response: Any) -> None:
        try:
            http_body.refuse_compressed(response.headers)
        except caps.Excess as error:
            raise httpx.DecodingError(str(error)) from error
        response.stream = LimitedStream(response.stream)

    return limit_response
