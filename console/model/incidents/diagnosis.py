"""Data types for diagnoses, hypotheses and streamed advisor answers."""

import re
from enum import StrEnum

from msgspec import Struct

from console.model.incidents.correct_diagnosis import format_answer_word
from console.model.sql.sql_causes import SqlExplanation
from console.model.vocabulary import FaultType

RULES_AUTHOR = "rules"
MIN_STATED_CONFIDENCE = 0.6  # Below this, a cause is only the most likely one.
_DELAY_PATTERN = re.compile(r" [+-]\d+\.\d s:")


class DiagnosisStatus(StrEnum):
    STREAMING = "streaming"
    DONE = "done"
    CANCELLED = "cancelled"
    FAILED = "failed"


class SuggestedAction(Struct, frozen=True):
    """A command proposed by the advisor. `line` is the text to enter at the `:` prompt."""

    line: str
    why: str = ""


class AttachedFile(Struct, frozen=True):
    name: str
    text: str  # the file content; logs are truncated, but `summary` covers the whole log
    summary: str = ""


class Advice(Struct, frozen=True):
    """An advisor answer, which may still be streaming."""

    question: str
    mode: str
    author: str = RULES_AUTHOR  # `rules`, a model's name, or the recording's author
    status: DiagnosisStatus = DiagnosisStatus.STREAMING
    text: str = ""  # Markdown
    sources: tuple[str, ...] = ()  # the sources that the answer cites
    proposals: tuple[SuggestedAction, ...] = ()
    note: str = ""  # caveats, or what a model could add
    error: str = ""  # one line, if it failed
    tokens_in: int = 0
    tokens_out: int = 0
    cost_usd: float | None = None
    conversation: str = ""  # ticket that stores the answer; empty for the lab-wide conversation

    @property
    def done(self) -> bool:
        """Whether streaming has ended."""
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
    test: str = ""  # an observation that would distinguish it from the competing hypothesis
    locations: tuple[str, ...] = ()  # for a quorum loss after several failures, what failed, oldest first
    lookalike: str = ""  # a fault that the evidence fits too, and does not rule out yet
    either_confidence: float = 0.0  # with a lookalike, the confidence that one of the two is the cause

    @property
    def symptom_confidence(self) -> float:
        """The confidence that the component has this fault, or one that looks the same."""
        return max(self.confidence, self.either_confidence)

    def to_data(self) -> dict[str, object]:
        return {
            "fault": self.fault,
            "component": self.component,
            "confidence": self.confidence,
            "for": list(self.supporting),
            "against": list(self.against),
        }


class Ambiguity(Struct, frozen=True):
    """Two explanations that contradict each other, and the test that decides between them."""

    between: tuple[str, str]
    component: str
    test: str
    # The read-only check that can run the test: state, port, metrics, pd or log. Empty if the test is manual.
    probe: str = ""


class DiagnosisSections(Struct, frozen=True):
    """The sentences of a rule-based narrative by topic, each with the most important first."""

    headline: str
    cause: tuple[str, ...]
    evidence: tuple[str, ...]
    impact: tuple[str, ...]


class Diagnosis(Struct, frozen=True):
    """A completed diagnosis. `hypotheses` is sorted with the most likely first."""

    fault: str
    component: str
    confidence: float
    narrative: str
    hypotheses: tuple[Hypothesis, ...]
    action: str
    commands: tuple[str, ...] = ()  # built-in commands, with shell-quoted names
    severity: str = "warning"  # one of SEVERITIES
    risks: tuple[str, ...] = ()
    affected: tuple[str, ...] = ()
    onset: float | None = None
    ambiguity: Ambiguity | None = None
    suggested: tuple[str, ...] = ()  # unvalidated commands suggested by a model
    is_over: bool = False  # the cause has cleared, so the action is no longer offered
    stalled_s: float | None = None  # longest client stall, from the best source; None if not measured
    domain: str = ""  # the failed zone or host, such as `zone:b`
    sections: DiagnosisSections | None = None  # None for a model's answer
    sql: SqlExplanation | None = None  # set if the cause is on the SQL path, and `component` is then its layer

    @property
    def fault_hypotheses(self) -> tuple[Hypothesis, ...]:
        """The hypotheses that name a fault signature. A SQL cause has none, so it counts as unknown."""
        return self.hypotheses if self.sql is None else (Hypothesis("unknown", "cluster", 0.0),)

    @property
    def cause(self) -> tuple[str, str] | None:
        """The fault and the component, or None if the fault is unknown."""
        return None if self.fault == FaultType.UNKNOWN else (self.fault, self.component)

    @property
    def confident_cause(self) -> tuple[str, str] | None:
        return self.cause if self.confidence >= MIN_STATED_CONFIDENCE else None

    def describe_layer(self) -> dict[str, object]:
        """Return the additional JSON keys of a SQL diagnosis."""
        return {} if self.sql is None else {"layer": self.sql.layer, "ruled_out": list(self.sql.ruled_out)}

    @property
    def place(self) -> str:
        """The display name of the failed domain, or of the components if there is no domain."""
        return self.domain or self.component

    @property
    def headline(self) -> str:
        """The first sentence of the narrative, without the period."""
        if self.sql is not None and self.sections is not None:  # An app's name can contain a period.
            return self.sections.headline.removesuffix(".")
        return self.narrative.partition(". ")[0].removesuffix(".")

    @property
    def summary(self) -> str:
        """Fault, component and confidence in a few words."""
        return f"{self.fault} on {self.place} ({format_confidence(self.confidence)})"


def format_confidence(confidence: float) -> str:
    """Format a probability, such as `98% confidence`."""
    return f"{100 * confidence:.0f}% confidence"


def remove_delay(evidence: str) -> str:
    """Strip the time offset, which is relative to the incident's estimated onset, from a line of evidence."""
    return _DELAY_PATTERN.sub(":", evidence, count=1)


class DiagnosisScore(Struct, frozen=True):
    kind: str  # injected fault type
    component: str  # injected target
    is_kind_correct: bool
    is_component_correct: bool
    onset_error_s: float | None  # None if the diagnosis gives no onset

    def format_marks(self) -> str:
        """Return the score for reports, such as `type ✓ component ✓ onset 0.3s off`."""
        kind = "✓" if self.is_kind_correct else "✗"
        component = "✓" if self.is_component_correct else "✗"
        onset = "" if self.onset_error_s is None else f" onset {self.onset_error_s:.1f}s off"
        return f"type {kind}{format_answer_word(self.kind)} component {component}{onset}"

    @property
    def fault(self) -> str:
        return f"{self.kind}{format_answer_word(self.kind)} on {self.component}"

    @property
    def grade(self) -> str:
        return "correct" if self.is_kind_correct and self.is_component_correct else "incorrect"

    def describe_outcome(self) -> str:
        """Describe the injected fault and whether it was correctly diagnosed."""
        if not self.is_kind_correct:
            return f"{self.fault}; not diagnosed correctly"
        if not self.is_component_correct:
            return f"{self.fault}; diagnosed on the wrong component"
        return f"{self.fault}, as diagnosed"


class DiagnosisRun(Struct, frozen=True):
    """The state of one diagnosis request, as shown in the diagnosis pane. Times are seconds on the session clock."""

    incident: str
    author: str  # "rules" or the model's name
    status: DiagnosisStatus
    started: float
    text: str = ""
    first_text: float | None = None
    finished: float | None = None
    diagnosis: Diagnosis | None = None
    error: str = ""  # one-line message if the status is FAILED
    note: str = ""  # such as the reason for falling back to the rules
    tokens_in: int | None = None
    tokens_out: int | None = None
    cost_usd: float | None = None
    score: DiagnosisScore | None = None  # set after the fault is reverted
    rules_score: DiagnosisScore | None = None  # the same for the rules, beside a model's answer
    rules_cause: tuple[str, str] | None = None  # what the rules were confident of when a model was asked
    steps: tuple[str, ...] = ()  # of a model's investigation
