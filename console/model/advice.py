"""The advisor's answer to a question: text that grows, its sources, and commands that only a human runs."""

from __future__ import annotations

from dataclasses import dataclass

from .diagnosis import DiagnosisStatus

RULES_AUTHOR = "rules"


@dataclass(frozen=True, slots=True)
class Proposal:
    """A command that the advisor proposes: `line` as typed after `:`, and `why` it would help."""

    line: str
    why: str = ""


@dataclass(frozen=True, slots=True)
class AttachedFile:
    """A file that a question is about. `text`: the whole file; of a log only the beginning, and `summary` describes
    all of it."""

    name: str
    text: str
    summary: str = ""


@dataclass(frozen=True, slots=True)
class Advice:
    """One answer in its present state. `text`: Markdown; `author`: `rules`, a model's name, or the recording's author;
    `sources`: where its facts come from; `note`: what in it is doubtful, or what a model would add; `error`: one line,
    if it failed; `conversation`: the ticket that keeps it, empty for the lab's own conversation."""

    question: str
    mode: str
    author: str = RULES_AUTHOR
    status: DiagnosisStatus = DiagnosisStatus.STREAMING
    text: str = ""
    sources: tuple[str, ...] = ()
    proposals: tuple[Proposal, ...] = ()
    note: str = ""
    error: str = ""
    tokens_in: int = 0
    tokens_out: int = 0
    cost_usd: float | None = None
    conversation: str = ""

    @property
    def done(self) -> bool:
        """Whether the answer is complete: no more text follows."""
        return self.status is not DiagnosisStatus.STREAMING
