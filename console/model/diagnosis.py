"""Diagnoses and the advisor's answers as data: hypotheses, text that grows, and its sources."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum

RULES_AUTHOR = "rules"
LASTED_BLANK = "{lasted}"
_DELAY_PATTERN = re.compile(r" [+-]\d+\.\d s:")


class DiagnosisStatus(StrEnum):
    """The state of a diagnosis."""

    STREAMING = "streaming"
    DONE = "done"
    CANCELLED = "cancelled"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Proposal:
    """A command that the advisor proposes: `line` as typed after `:`, and `why` it would help."""

    line: str
    why: str = ""


@dataclass(frozen=True, slots=True)
class AttachedFile:
    """A file that a question is about."""

    name: str
    text: str  # the whole file; of a log only the beginning, and `summary` describes all of it
    summary: str = ""


@dataclass(frozen=True, slots=True)
class Advice:
    """One answer in its present state."""

    question: str
    mode: str
    author: str = RULES_AUTHOR  # `rules`, a model's name, or the recording's author
    status: DiagnosisStatus = DiagnosisStatus.STREAMING
    text: str = ""  # Markdown
    sources: tuple[str, ...] = ()  # where its facts come from
    proposals: tuple[Proposal, ...] = ()
    note: str = ""  # what in it is doubtful, or what a model would add
    error: str = ""  # one line, if it failed
    tokens_in: int = 0
    tokens_out: int = 0
    cost_usd: float | None = None
    conversation: str = ""  # the ticket that keeps it, empty for the lab's own conversation

    @property
    def done(self) -> bool:
        """Whether the answer is complete: no more text follows."""
        return self.status is not DiagnosisStatus.STREAMING


SEVERITIES = ("info", "warning", "critical")  # in ascending order


@dataclass(frozen=True, slots=True)
class Hypothesis:
    """One possible explanation of an incident, with its evidence.

    `confidence` is a probability; each line of evidence is a short sentence with its source.
    """

    fault: str
    component: str
    confidence: float
    supporting: tuple[str, ...] = ()
    against: tuple[str, ...] = ()
    test: str = ""  # the observation that would distinguish it from its rival


@dataclass(frozen=True, slots=True)
class Contest:
    """Two explanations that contradict each other, and the test that decides between them."""

    between: tuple[str, str]
    component: str
    test: str
    # The read-only check with which the console can run the test (state, port, metrics, pd, log); empty if only a human
    # can.
    probe: str = ""


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """A finished answer; `hypotheses` ranked, best first."""

    fault: str
    component: str
    confidence: float
    narrative: str
    hypotheses: tuple[Hypothesis, ...]
    action: str
    commands: tuple[str, ...] = ()  # from the console's own table, with quoted names
    severity: str = "warning"  # one of SEVERITIES
    risks: tuple[str, ...] = ()
    affected: tuple[str, ...] = ()
    onset: float | None = None
    contest: Contest | None = None
    suggested: tuple[str, ...] = ()  # commands that a model suggests; nothing has checked them
    is_over: bool = False  # its cause has ended, so its action is not offered any more
    stalled_s: float | None = None  # the clients' longest stall by the best source; None if that was not measured
    past_headline: str = ""  # the first sentence as it reads once the cause has ended, with `LASTED_BLANK` in it

    @property
    def headline(self) -> str:
        """The first sentence of the narrative, without its full stop."""
        return self.narrative.partition(". ")[0].removesuffix(".")

    @property
    def summary(self) -> str:
        """Fault, component and confidence in a few words."""
        return f"{self.fault} of {self.component} ({format_confidence(self.confidence)})"


def format_confidence(confidence: float) -> str:
    """Return a confidence as one reads it aloud."""
    return f"{100 * confidence:.0f} % sure"


def remove_delay(evidence: str) -> str:
    """Return a line of evidence without its seconds, which count from the estimated beginning of the incident."""
    return _DELAY_PATTERN.sub(":", evidence, count=1)


@dataclass(frozen=True, slots=True)
class DiagnosisRun:
    """One request to one diagnostician, as the pane shows it. Times are seconds on the session clock."""

    incident: str
    author: str  # "rules" or the model's name
    status: DiagnosisStatus
    started: float
    text: str = ""
    first_text: float | None = None
    finished: float | None = None
    diagnosis: Diagnosis | None = None
    error: str = ""  # one clear line, when FAILED
    note: str = ""  # for example why the rules answered
    tokens_in: int | None = None
    tokens_out: int | None = None
    cost_usd: float | None = None
    verdict: str = ""  # after the reveal: "kind ✓ component ✓ time 0.3 s off"
