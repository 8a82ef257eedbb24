"""Decodes a streamed model response into typed chunks, enforces size limits and extracts the narrative incrementally.

All input is parsed as text or as JSON with a known schema. For the wire formats, see docs/facts/diagnosis.md 2.2 and
2.7.
"""

import json
import re
from collections.abc import Mapping
from enum import Enum, auto
from typing import Any

import msgspec
from msgspec import Struct, field

from console.model.incidents.diagnosis import Diagnosis
from console.util.safe_output import clean_block, clean_line, clean_structure

MAX_TEXT_LENGTH = 64_000  # characters per message; about four times the 4,000-token limit
MAX_BLOCKS = 50
MAX_TOOL_NAME_LENGTH = 40
MAX_PREAMBLE_LENGTH = 60  # JSON that has not opened the narrative within this many characters is not streamed
_STOP_BY_FINISH_REASON = {"length": "max_tokens", "content_filter": "refusal"}


class NarrativeText(Struct, frozen=True):
    """The next fragment of the narrative."""

    text: str


class Thinking(Struct, frozen=True):
    """The model is working and has not written any text yet."""


class TokenUsage(Struct, frozen=True):
    """Tokens used so far. `cache_written` and `cache_read` are included in `tokens_in`, but are priced differently."""

    tokens_in: int
    tokens_out: int
    cache_written: int = 0
    cache_read: int = 0


class ToolCall(Struct, frozen=True):
    tool: str
    asked: Mapping[str, object]
    message: str

    @property
    def line(self) -> str:
        """A one-line description of the call, for display."""
        arguments = " ".join(str(value) for value in self.asked.values())
        return f"{self.tool} {arguments}".strip()


class Investigation(Struct, frozen=True):
    """The model's first answer was unsure, so it now gets tools. The narrative starts over."""

    first: Diagnosis


class DiagnosisAnswer(Struct, frozen=True):
    """The complete, validated answer. `note` describes any parts that are unreliable."""

    diagnosis: Diagnosis
    note: str = ""


class DiagnosisError(Exception):
    """The model did not produce a valid answer. Text that was already streamed is kept."""


class InvalidRequestError(DiagnosisError):
    """The server rejected the request's content, perhaps only an optional field."""


Chunk = NarrativeText | Thinking | TokenUsage | ToolCall | Investigation | DiagnosisAnswer


# Wire format of Messages API events. Errors and usage are shared with Chat Completions.


class _Block(msgspec.Struct):
    type: str = ""
    text: str = ""
    thinking: str = ""
    id: str = ""
    name: str = ""
    data: str = ""


class _Delta(msgspec.Struct):
    text: str = ""
    thinking: str = ""
    signature: str = ""
    partial_json: str = ""
    stop_reason: str | None = None


class _Usage(msgspec.Struct):
    input_tokens: int | None = None
    output_tokens: int | None = None
    cache_creation_input_tokens: int | None = None
    cache_read_input_tokens: int | None = None


class _MessageStart(msgspec.Struct):
    usage: _Usage | None = None


class _Error(msgspec.Struct):
    type: str | None = "error"
    message: str = ""


class _AnyEvent(msgspec.Struct):
    error: _Error | str | None = None


class _Event(_AnyEvent):
    type: str = ""
    index: int = 0
    message: _MessageStart | None = None
    content_block: _Block | None = None
    delta: _Delta | None = None
    usage: _Usage | None = None


# Wire format of Chat Completions events.


class _ChatDelta(msgspec.Struct):
    content: str | None = None
    reasoning_content: str | None = None  # llama.cpp's name for thinking
    reasoning: str | None = None  # Ollama's name for thinking


class _ChatChoice(msgspec.Struct):
    delta: _ChatDelta = msgspec.field(default_factory=_ChatDelta)
    finish_reason: str | None = None


class _ChatUsage(_Usage, rename={"input_tokens": "prompt_tokens", "output_tokens": "completion_tokens"}):
    input_tokens: int | None = None
    output_tokens: int | None = None


class _ChatEvent(_AnyEvent):
    choices: list[_ChatChoice] = []
    usage: _ChatUsage | None = None


def _decode_event[EventT: _AnyEvent](data: str, event_type: type[EventT]) -> EventT:
    try:
        event = msgspec.json.decode(data, type=event_type)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise DiagnosisError(f"the API sent an invalid event: {clean_line(error, 120)}") from error
    if event.error is not None:
        failure = _Error(message=event.error) if isinstance(event.error, str) else event.error
        message = f"{failure.type} mid-response: {failure.message}"
        raise DiagnosisError(f"the API failed: {clean_line(message, 200)}")
    return event


def read_error_text(body: bytes) -> str:
    """Return the error message from a response body, or an empty string if there is none."""
    try:
        error = msgspec.json.decode(body, type=_AnyEvent).error
    except msgspec.DecodeError, ValueError, RecursionError:
        return ""
    if isinstance(error, _Error):
        return error.message
    return error or ""


class Block(Struct):
    kind: str
    id: str = ""
    name: str = ""
    parts: list[str] = field(default_factory=list)  # fragments of text, thinking or tool argument JSON
    signature: str = ""
    data: str = ""  # opaque content of a redacted thinking block

    @property
    def arguments(self) -> dict[str, Any]:
        """The arguments of a tool call, or an empty dict if they are invalid."""
        try:
            tool_input = clean_structure(msgspec.json.decode("".join(self.parts) or "{}"))
        except msgspec.DecodeError, ValueError, RecursionError:
            return {}
        return tool_input if isinstance(tool_input, dict) else {}

    def build_request_block(self) -> dict[str, Any]:
        """Return the block in the format for sending it back in the next request."""
        text = "".join(self.parts)
        if self.kind == "tool_use":
            return {"type": self.kind, "id": self.id, "name": self.name, "input": self.arguments}
        if self.kind == "redacted_thinking":
            return {"type": self.kind, "data": self.data}
        if self.kind == "thinking":
            return {"type": self.kind, "thinking": text, "signature": self.signature}
        return {"type": "text", "text": text}


class Message:
    """A model response that is assembled from stream events."""

    def __init__(self) -> None:
        self.blocks: dict[int, Block] = {}
        self.stop_reason: str | None = None  # None until the message is complete
        self.tokens_in = 0  # excludes cached tokens
        self.tokens_out = 0
        self.cache_written = 0
        self.cache_read = 0
        self._narrative = Narrative()
        self._written_length = 0
        self._has_reported_thinking = False
        self._has_text = False

    @property
    def text(self) -> str:
        """The text without thinking and tool calls."""
        return "".join("".join(block.parts) for block in self.blocks.values() if block.kind == "text")

    @property
    def json_text(self) -> str:
        """The outermost braces and their content. Without an enforced schema, a model may add prose or a code fence."""
        text = self.text.rpartition("</think>")[2]
        return text[text.find("{") : text.rfind("}") + 1] if "{" in text else text

    @property
    def calls(self) -> list[Block]:
        return [block for block in self.blocks.values() if block.kind == "tool_use"]

    @property
    def has_output(self) -> bool:
        """Whether any text, thinking or tool argument has arrived."""
        return any(block.parts for block in self.blocks.values())

    @property
    def is_thinking(self) -> bool:
        """Whether the latest block is a thinking block, which the API may send without any text."""
        if not self.blocks:
            return False
        latest_block = next(reversed(self.blocks.values()))
        return latest_block.kind.endswith("thinking")

    def add_event(self, data: str) -> list[Chunk]:
        """Apply one Messages API event and return the chunks to display. Raises DiagnosisError."""
        event = _decode_event(data, _Event)
        self._add_usage(event.message.usage if event.message is not None else event.usage)
        if event.content_block is not None:
            self._begin_block(event.index, event.content_block)
        if event.delta is None:
            return self._report_thinking() if event.content_block is not None else []
        self.stop_reason = event.delta.stop_reason or self.stop_reason
        return self._add_delta(event.index, event.delta)

    def add_chat_event(self, data: str) -> list[Chunk]:
        """Apply one Chat Completions event and return the chunks to display. Raises DiagnosisError."""
        event = _decode_event(data, _ChatEvent)
        self._add_usage(event.usage)
        if not event.choices:
            return []
        choice = event.choices[0]
        if choice.finish_reason:
            self.stop_reason = _STOP_BY_FINISH_REASON.get(choice.finish_reason, "end_turn")

        # This API has no content blocks, so thinking goes into block 0 and text into block 1.
        chunks = []
        thinking = choice.delta.reasoning_content or choice.delta.reasoning
        for index, kind, fragment in ((0, "thinking", thinking), (1, "text", choice.delta.content)):
            if fragment:
                self.blocks.setdefault(index, Block(kind))
                chunks += self._add_delta(index, _Delta(text=fragment))
        return chunks

    def _add_usage(self, usage: _Usage | None) -> None:
        if usage is not None:
            self.tokens_in = max(self.tokens_in, usage.input_tokens or 0)
            self.tokens_out = max(self.tokens_out, usage.output_tokens or 0)
            self.cache_written = max(self.cache_written, usage.cache_creation_input_tokens or 0)
            self.cache_read = max(self.cache_read, usage.cache_read_input_tokens or 0)

    def _begin_block(self, index: int, new_block: _Block) -> None:
        if len(self.blocks) >= MAX_BLOCKS:
            raise DiagnosisError("the response has too many content blocks")
        parts = [part for part in (new_block.text, new_block.thinking) if part]
        self.blocks[index] = Block(
            new_block.type, new_block.id, clean_line(new_block.name, MAX_TOOL_NAME_LENGTH), parts, data=new_block.data
        )

    def _add_delta(self, index: int, delta: _Delta) -> list[Chunk]:
        delta_text = delta.text or delta.thinking or delta.partial_json
        block = self.blocks.get(index)
        if block is None:
            return []
        block.signature += delta.signature
        if not delta_text:
            return []
        block.parts.append(delta_text)
        self._written_length += len(delta_text)
        if self._written_length > MAX_TEXT_LENGTH:
            raise DiagnosisError("the response is too long; partial text was kept")
        if block.kind != "text":
            return self._report_thinking()
        narrative = clean_block(self._narrative.add_text(delta_text))
        self._has_text = self._has_text or bool(narrative)
        return [NarrativeText(narrative)] if narrative else []

    def _report_thinking(self) -> list[Chunk]:
        """Return a `Thinking` chunk at most once, and only before the narrative starts."""
        if self._has_reported_thinking or self._has_text:
            return []
        self._has_reported_thinking = True
        return [Thinking()]


class _NarrativeState(Enum):
    SEARCHING = auto()  # waiting for the start of the field
    IN_FIELD = auto()
    DONE = auto()  # the field has ended, or the JSON does not start with it
    PLAIN_TEXT = auto()  # the answer is not JSON


class Narrative:
    """Incrementally extracts the `narrative` field from a streamed JSON answer. Plain text is passed through."""

    _FIELD_START = re.compile(r'\s*+(?:```\w*+\s*+)?\{\s*+"narrative"\s*+:\s*+"')
    # Matches only complete characters of a JSON string, because escapes and surrogate pairs can span fragments.
    _COMPLETE_CHARACTERS = re.compile(
        r'(?>[^"\\]|\\[^u]|\\u(?![dD][89abAB])[0-9a-fA-F]{4}|\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2})*+'
    )

    def __init__(self) -> None:
        self._pending_text = ""
        self._state = _NarrativeState.SEARCHING

    def add_text(self, text: str) -> str:
        """Add a fragment of the answer and return any new narrative text."""
        if self._state is _NarrativeState.PLAIN_TEXT:
            return text
        if self._state is _NarrativeState.DONE:
            return ""
        self._pending_text += text
        if self._state is _NarrativeState.SEARCHING and not self._skip_field_start():
            return self._read_plain_text()
        match = self._COMPLETE_CHARACTERS.match(self._pending_text)
        raw = match[0] if match else ""
        self._pending_text = self._pending_text[len(raw) :]
        if self._pending_text.startswith('"'):
            self._state = _NarrativeState.DONE
        try:
            return str(json.loads(f'"{raw}"', strict=False))
        except ValueError:
            return ""

    def _skip_field_start(self) -> bool:
        match = self._FIELD_START.match(self._pending_text)
        if match is not None:
            self._state = _NarrativeState.IN_FIELD
            self._pending_text = self._pending_text[match.end() :]
        return match is not None

    def _read_plain_text(self) -> str:
        """Return the buffered text if it is not JSON. Returns an empty string if it is JSON or still undetermined."""
        stripped = self._pending_text.lstrip()
        if not stripped:
            return ""
        if stripped.startswith(("{", "`")):
            if len(stripped) >= MAX_PREAMBLE_LENGTH:
                self._state = _NarrativeState.DONE
            return ""
        self._state = _NarrativeState.PLAIN_TEXT
        return self._pending_text
