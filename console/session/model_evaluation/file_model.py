"""Exchanges requests and answers through files, so that a model without an API can be measured."""

import asyncio
import hashlib
import json
from collections.abc import AsyncGenerator, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from console.monitor.diagnose.llm.bundle import CHARS_PER_TOKEN, measure_size
from console.monitor.diagnose.llm.message import DiagnosisError, TokenUsage
from console.monitor.diagnose.llm.model_client import DEFAULT_TOOL_CALLS, ModelClient, ModelSettings, measure_request
from console.util.input import caps, text_file

NAME_LENGTH = 12


class _ToolCall(msgspec.Struct):
    name: str
    input: dict[str, Any] = {}


class _ToolCalls(msgspec.Struct):
    tool_calls: list[_ToolCall] = []


class _OpenGate:
    """Nothing leaves the machine, so no request needs consent or a budget."""

    async def admit(self, most: TokenUsage, subject: Mapping[str, object]) -> None:
        pass

    async def settle(self, most: TokenUsage, used: TokenUsage) -> None:
        pass


class FileModel(ModelClient):
    """Reads `NAME.answer.json` for each request, or writes `NAME.request.json` if there is none.

    The name is a hash of the request, so it reveals nothing about the fault, and an answer to an older request is never
    scored. An answer is the model's JSON, or `{"tool_calls": [{"name": ..., "input": {...}}]}`. Tokens are estimated.

    Attributes:
        unanswered: The names of the requests that were written.
    """

    def __init__(self, folder: Path) -> None:
        super().__init__(ModelSettings(looks=DEFAULT_TOOL_CALLS), _OpenGate())
        self._folder = folder
        self.unanswered: set[str] = set()

    async def _open(self, httpx: Any) -> None:
        pass

    async def _read_messages(self, wire_request: dict[str, Any]) -> AsyncGenerator[str]:
        text = await asyncio.to_thread(self._exchange, wire_request)
        usage = {
            "input_tokens": round(measure_request(wire_request) / CHARS_PER_TOKEN),
            "output_tokens": round(measure_size(text) / CHARS_PER_TOKEN),
        }
        for event in _build_events(text):
            yield json.dumps({**event, "usage": usage})

    def _exchange(self, request: Mapping[str, Any]) -> str:
        data = msgspec.json.format(msgspec.json.encode(request))
        name = hashlib.sha256(data).hexdigest()[:NAME_LENGTH]
        answer = self._folder / f"{name}.answer.json"
        try:
            if answer.exists():
                return text_file.read_text_file(answer, caps.MODEL_ANSWER)
            self._folder.mkdir(parents=True, exist_ok=True)
            (self._folder / f"{name}.request.json").write_bytes(data)
        except (OSError, ValueError) as error:
            raise DiagnosisError(f"{answer}: {error}") from error
        self.unanswered.add(name)
        raise DiagnosisError(f"{answer.name} is missing")


def _build_events(text: str) -> Iterator[dict[str, Any]]:
    """Yield the Messages API events of an answer."""
    try:
        calls = msgspec.json.decode(text, type=_ToolCalls).tool_calls
    except msgspec.DecodeError, RecursionError:
        calls = []  # The client reports what is wrong with it.
    for index, call in enumerate(calls):
        yield {"index": index, "content_block": {"type": "tool_use", "id": f"call_{index}", "name": call.name}}
        yield {"index": index, "delta": {"partial_json": json.dumps(call.input)}}
    if not calls:
        yield {"content_block": {"type": "text", "text": text}}
    yield {"delta": {"stop_reason": "tool_use" if calls else "end_turn"}}
