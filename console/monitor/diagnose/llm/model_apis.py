"""The two APIs that `ModelClient` supports: Anthropic's Messages API, and Chat Completions for local servers.

Both classes have the same methods. A request is built in Messages API format, converted by `build_payload` and sent by
`read_events`. Each event then goes to `add_event`.
"""

import asyncio
import importlib
import os
import re
from collections.abc import AsyncGenerator, Mapping
from typing import Any

lazy import anthropic

from console.util.http import http_body
from console.util.safe_output import clean_line

from .answer import format_error
from .message import Chunk, DiagnosisError, InvalidRequestError, Message, read_error_text

INVALID_REQUEST_STATUSES = (400, 422)
LOCAL_TEMPERATURE = 0.2  # server defaults are tuned for chat
_CREDENTIAL_VARIABLES = ("ANTHROPIC_API_KEY", "ANTHROPIC_AUTH_TOKEN")
_GATEWAY_REMEDY = 'a gateway to Claude needs ANTHROPIC_API_KEY and diagnose.api = "anthropic"'
_LOCAL_REMEDY_BY_STATUS = {
    401: f"set its API key in diagnose.headers; {_GATEWAY_REMEDY}",
    404: f"check diagnose.model and diagnose.base_url; {_GATEWAY_REMEDY}",
}
_MODEL_WITHOUT_EFFORT = re.compile(r"claude-(3|haiku-4|sonnet-4-(0|5|2025)|opus-4-(0|1|2025))")  # these reject `effort`


class MessagesApi:
    """Anthropic's Messages API, called through the SDK."""

    optional_fields = ("output_config", "thinking")  # which a gateway may reject

    def __init__(self, base_url: str, root_url: str, headers: Mapping[str, str] | None) -> None:
        self._base_url = base_url  # as configured, for error messages
        self._root_url = root_url
        self._headers = headers
        self._sdk_client: Any = None

    async def attach(self, http: Any) -> None:
        """Send requests through this connection pool. The first call imports the SDK."""
        if self._sdk_client is not None:
            return
        sdk = await asyncio.to_thread(importlib.import_module, "anthropic")
        self._sdk_client = sdk.AsyncAnthropic(
            base_url=self._root_url,
            max_retries=0,  # one request per key press; the user decides whether to retry
            timeout=http.timeout,
            http_client=http,
            default_headers=http_body.PLAIN_ONLY,
        )

    def detach(self) -> None:
        """Forget the connection pool."""
        self._sdk_client = None

    def build_payload(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Enable streaming, and remove `effort` for the models that reject it."""
        payload = {**request, "stream": True}
        if _MODEL_WITHOUT_EFFORT.search(request["model"]):
            output_format = payload.pop("output_config").get("format")
            if output_format:
                payload["output_config"] = {"format": output_format}
        return payload

    def may_be_silent(self, payload: Mapping[str, Any], message: Message) -> bool:
        """Return whether a long gap between events is normal: while a schema is compiled, or the model thinks."""
        has_schema = "format" in payload.get("output_config", {})
        may_be_compiling = has_schema and not message.has_output
        return may_be_compiling or message.is_thinking

    def add_event(self, message: Message, event: str) -> list[Chunk]:
        """Apply an event to the message, and return the chunks to display."""
        return message.add_event(event)

    async def read_events(self, payload: dict[str, Any]) -> AsyncGenerator[str]:
        """Yield Messages API events as JSON, skipping pings."""
        create = self._sdk_client.messages.with_streaming_response.create
        has_responded = False
        try:
            async with create(**payload, extra_headers=self._headers) as response:
                has_responded = True
                async for event in anthropic.AsyncStream.raw_events(response.http_response):
                    if event.event == "message_stop":
                        return
                    if event.event not in (None, "ping"):
                        yield event.data
        except anthropic.AuthenticationError as error:
            names = " and ".join(name for name in _CREDENTIAL_VARIABLES if os.environ.get(name))
            reason = clean_line(_get_api_message(error), 200)
            raise DiagnosisError(f"the credential was rejected (401): {reason}; check {names}") from error
        except anthropic.RateLimitError as error:
            # A spending cap is a 429 too, and only the API's message says whether waiting helps.
            raise DiagnosisError(f"rate limited (429): {clean_line(_get_api_message(error), 400)}") from error
        except anthropic.APIStatusError as error:
            raise _choose_error(error.status_code)(f"the API failed: {_describe_status_error(error)}") from error
        except anthropic.APIConnectionError as error:
            if has_responded:  # Newer SDK versions wrap errors in the body too.
                raise DiagnosisError(describe_lost_connection(error.__cause__ or error)) from error
            raise DiagnosisError(describe_unreachable(self._base_url, error)) from error
        except anthropic.APIError as error:
            raise DiagnosisError(f"the API failed: {format_error(error)}") from error


class ChatCompletionsApi:
    """The OpenAI-compatible API of servers such as llama.cpp, Ollama and vLLM."""

    optional_fields = ("reasoning_effort", "response_format")

    def __init__(self, root_url: str, headers: Mapping[str, str] | None) -> None:
        self._root_url = root_url
        self._headers = headers
        self._http: Any = None

    async def attach(self, http: Any) -> None:
        """Send requests through this connection pool."""
        self._http = http

    def detach(self) -> None:
        """Forget the connection pool."""
        self._http = None

    def build_payload(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Convert a Messages API request to a streaming Chat Completions request."""
        payload = {
            "model": request["model"],
            "max_tokens": request["max_tokens"],
            "temperature": LOCAL_TEMPERATURE,
            "reasoning_effort": "none",  # Thinking counts toward `max_tokens`, and Ollama enables it by default.
            "messages": [{"role": "system", "content": request["system"][0]["text"]}, *request["messages"]],
            "stream": True,
            "stream_options": {"include_usage": True},
        }
        output_format = request["output_config"].get("format")
        if output_format:
            schema = {"name": "answer", "strict": True, "schema": output_format["schema"]}
            payload["response_format"] = {"type": "json_schema", "json_schema": schema}
        return payload

    def may_be_silent(self, _payload: Mapping[str, Any], message: Message) -> bool:
        """Return whether a long gap between events is normal: while the server processes the prompt."""
        return not message.has_output

    def add_event(self, message: Message, event: str) -> list[Chunk]:
        """Apply an event to the message, and return the chunks to display."""
        return message.add_chat_event(event)

    async def read_events(self, payload: dict[str, Any]) -> AsyncGenerator[str]:
        """Yield Chat Completions events as JSON. This bypasses the SDK, so the Anthropic key is never sent."""
        url = f"{self._root_url}/v1/chat/completions"
        headers = {**http_body.PLAIN_ONLY, **(self._headers or {})}
        async with self._http.stream("POST", url, json=payload, headers=headers) as response:
            status = response.status_code
            if status != 200:
                reason = read_error_text(await response.aread()) or response.reason_phrase
                remedy = _LOCAL_REMEDY_BY_STATUS.get(status, "see the server's log")
                raise _choose_error(status)(f"the model server returned {status}: {clean_line(reason, 140)}; {remedy}")
            async for line in response.aiter_lines():
                field, _, data = line.partition(":")
                if data.strip() == "[DONE]":
                    return
                if field == "data":
                    yield data


def _choose_error(status: int) -> type[DiagnosisError]:
    return InvalidRequestError if status in INVALID_REQUEST_STATUSES else DiagnosisError


def describe_unreachable(base_url: str, error: Exception) -> str:
    address = clean_line(base_url, 100)
    reason = format_error(error).rstrip(".")
    return f"the model is unreachable at {address} ({reason}); check its server and diagnose.base_url"


def describe_lost_connection(error: BaseException) -> str:
    return f"connection lost mid-response ({type(error).__name__})"


def _get_api_message(error: Any) -> str:
    return getattr(error, "api_message", None) or getattr(error, "message", None) or str(error)


def _describe_status_error(error: Any) -> str:
    """Describe an API error. An error that occurs mid-stream has status 200."""
    kind = getattr(error, "type", None) or "error"
    detail = "mid-response" if error.status_code == 200 else f"status {error.status_code}"
    message = _get_api_message(error)
    remedy = "; check ANTHROPIC_WORKSPACE_ID" if "workspace" in message.lower() and "limit" not in message else ""
    return clean_line(f"{kind}, {detail}: {message}", 200) + remedy
