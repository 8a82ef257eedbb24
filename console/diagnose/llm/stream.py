"""The parts of an answer that rules and model yield while they diagnose, and the error for a failed one."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from console.model.diagnosis import Diagnosis


@dataclass(frozen=True, slots=True)
class NarrativeText:
    """A further piece of the narrative."""

    text: str


@dataclass(frozen=True, slots=True)
class Thinking:
    """The model is working and has not written any text yet."""


@dataclass(frozen=True, slots=True)
class TokenUsage:
    """Tokens used so far. `cache_written` and `cache_read` are parts of `tokens_in`, with prices of their own."""

    tokens_in: int
    tokens_out: int
    cache_written: int = 0
    cache_read: int = 0


@dataclass(frozen=True, slots=True)
class ModelLook:
    """One tool call of the model, with its result."""

    tool: str
    asked: Mapping[str, object]
    said: str

    @property
    def line(self) -> str:
        """The tool call as a line for the operator."""
        return f"[looks: {self.tool} {' '.join(str(v) for v in self.asked.values())}]".replace(" ]", "]")


@dataclass(frozen=True, slots=True)
class DiagnosisAnswer:
    """The complete, validated answer; `note` says which part of it is not reliable."""

    diagnosis: Diagnosis
    note: str = ""


class DiagnosisFailed(Exception):
    """There is no valid answer; the message is one line. Text that was streamed before stays."""


Chunk = NarrativeText | Thinking | TokenUsage | ModelLook | DiagnosisAnswer
