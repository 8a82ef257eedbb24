"""Diagnoses and the advisor's answers as data: hypotheses, text that grows, and its sources."""

from __future__ import annotations

import re
from enum import StrEnum

from msgspec import Struct

from console.model.correct_diagnosis import format_answer_word

RULES_AUTHOR = "rules"
_DELAY_PATTERN = re.compile(r" [+-]\d+\.\d s:")


class DiagnosisStatus(StrEnum):
    """The state of a diagnosis."""

    STREAMING = "streaming"
    DONE = "done"
    CANCELLED = "cancelled"
    FAILED = "failed"


class SuggestedAction(Struct, frozen=True):
    """A command that the advisor proposes: `line` as typed after `:`, and `why` it would help."""

    line: str
    why: str = ""


class AttachedFile(Struct, frozen=True):
    """A file that a question is about."""

    name: str
    text: str  # the whole file; of a log only the beginning, and `summary` describes all of it
    summary: str = ""


class Advice(Struct, frozen=True):
    """One answer in its present state."""

    question: str
    mode: str
    author: str = RULES_AUTHOR  # `rules`, a model's name, or the recording's author
    status: DiagnosisStatus = DiagnosisStatus.STREAMING
    text: str = ""  # Markdown
    sources: tuple[str, ...] = ()  # where its facts come from
    proposals: tuple[SuggestedAction, ...] = ()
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


class Hypothesis(Struct, frozen=True):
    """One possible explanation of an incident, with its evidence.

    `confidence` is a probability; each line of evidence is a short sentence with its source.
    """

    fault: str
    component: str
    confidence: float
    supporting: tuple[str, ...] = ()
    against: tuple[str, ...] = ()
    test: str = ""  # the observation that would distinguish it from its rival


class Ambiguity(Struct, frozen=True):
    """Two explanations that contradict each other, and the test that decides between them."""

    between: tuple[str, str]
    component: str
    test: str
    # The read-only check with which the console can run the test (state, port, metrics, pd, log); empty if only a human
    # can.
    probe: str = ""


class DiagnosisSections(Struct, frozen=True):
    """The sentences of a rule-based narrative by topic, each with the most important first."""

    headline: str
    cause: tuple[str, ...]
    evidence: tuple[str, ...]
    impact: tuple[str, ...]


class Diagnosis(Struct, frozen=True):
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
    ambiguity: Ambiguity | None = None
    suggested: tuple[str, ...] = ()  # commands that a model suggests; nothing has checked them
    is_over: bool = False  # its cause has ended, so its action is not offered any more
    stalled_s: float | None = None  # the clients' longest stall by the best source; None if that was not measured
    domain: str = ""  # the zone or host that the components make up, such as `zone:b`
    sections: DiagnosisSections | None = None  # None for a model's answer

    @property
    def place(self) -> str:
        """What failed, for display: the domain, or else the components."""
        return self.domain or self.component

    @property
    def headline(self) -> str:
        """The first sentence of the narrative, without its full stop."""
        return self.narrative.partition(". ")[0].removesuffix(".")

    @property
    def summary(self) -> str:
        """Fault, component and confidence in a few words."""
        return f"{self.fault} on {self.place} ({format_confidence(self.confidence)})"


def format_confidence(confidence: float) -> str:
    """Return a confidence as one reads it aloud."""
    return f"{100 * confidence:.0f}% confidence"


def remove_delay(evidence: str) -> str:
    """Return a line of evidence without its seconds, which count from the estimated beginning of the incident."""
    return _DELAY_PATTERN.sub(":", evidence, count=1)


class DiagnosisScore(Struct, frozen=True):
    """How a diagnosis compares with the fault that was injected."""

    kind: str  # of the injected fault
    component: str  # of the injected fault
    is_kind_correct: bool
    is_component_correct: bool
    onset_error_s: float | None  # None if the diagnosis gives no onset

    def format_marks(self) -> str:
        """Return the score as reports have it: `kind ✓ component ✓ onset 0.3 s off`."""
        kind = "✓" if self.is_kind_correct else "✗"
        component = "✓" if self.is_component_correct else "✗"
        onset = "" if self.onset_error_s is None else f" onset {self.onset_error_s:.1f}s off"
        return f"type {kind}{format_answer_word(self.kind)} component {component}{onset}"

    def describe_outcome(self) -> str:
        """Return the injected fault, and whether the diagnosis has named it."""
        fault = f"{self.kind}{format_answer_word(self.kind)} on {self.component}"
        if not self.is_kind_correct:
            return f"{fault}; not diagnosed correctly"
        if not self.is_component_correct:
            return f"{fault}; diagnosed on the wrong component"
        return f"{fault}, as diagnosed"


class DiagnosisRun(Struct, frozen=True):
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
    score: DiagnosisScore | None = None  # after the revert
