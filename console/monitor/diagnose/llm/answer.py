"""Converts a model's answer into a diagnosis by validating it, checking it against the evidence and sanitizing it."""

import math
from collections.abc import Iterable

import msgspec

from console.model.incidents.diagnosis import SEVERITIES, Diagnosis, Hypothesis
from console.model.platform import load_traits
from console.model.sql.sql_causes import Layer
from console.model.vocabulary import FaultType
from console.monitor.diagnose.commands import fill_commands
from console.monitor.diagnose.signatures import TYPICAL_CLUES, load_signatures
from console.util.safe_output import clean_block, clean_line

from .bundle import COMPONENT_GROUPS, Bundle
from .message import DiagnosisAnswer, DiagnosisError, Message
from .prompt import ANSWER_WORDS

MAX_TOKENS = 4000
NO_COMPONENT = "unknown"  # shown for a component that does not exist


class _RawHypothesis(msgspec.Struct):
    fault: str
    component: str
    probability: float
    supporting: list[str]
    contradicting: list[str]
    test: str

    def __post_init__(self) -> None:
        self.fault = self.fault.lower()


class _RawAnswer(msgspec.Struct):
    narrative: str
    fault: str
    component: str
    confidence: float
    hypotheses: list[_RawHypothesis]
    severity: str
    affected_components: list[str]
    recommended_action: str
    action_commands: list[str]
    risks: list[str]

    def __post_init__(self) -> None:
        # Structured outputs do not guarantee the case of an enum value.
        self.fault = self.fault.lower()
        self.severity = self.severity.lower()


def format_error(error: BaseException) -> str:
    """Return an exception's message on one line, with secrets redacted."""
    return clean_line(error, 160)


def check_complete(message: Message) -> None:
    """Raise DiagnosisError if the message ended early."""
    if message.stop_reason == "refusal":
        raise DiagnosisError("the model declined to answer")
    if message.stop_reason in ("max_tokens", "model_context_window_exceeded"):
        raise DiagnosisError(f"the response hit the {MAX_TOKENS}-token limit or the model's context limit")
    if message.stop_reason is None:
        raise DiagnosisError("the response ended early; partial text was kept")
    if message.stop_reason != "end_turn":
        raise DiagnosisError(f"the model stopped early ({clean_line(message.stop_reason, 60)}); try again")


def parse_answer(text: str, bundle: Bundle) -> DiagnosisAnswer:
    """Parse an answer, adding a note if the evidence does not support it. Raises DiagnosisError if it is invalid."""
    try:
        raw = msgspec.json.decode(text, type=_RawAnswer)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        remedy = 'use a larger model, or diagnose.api = "openai" with a server that enforces schemas'
        raise DiagnosisError(f"the response does not match the schema: {format_error(error)}; {remedy}") from error
    doubts = _list_doubts(raw, bundle)
    note = f"ungrounded: {'; '.join(doubts)}" if doubts else ""
    return DiagnosisAnswer(_build_diagnosis(raw, bundle), note)


def _list_doubts(raw: _RawAnswer, bundle: Bundle) -> list[str]:
    """List the ways in which an answer is not grounded in the evidence."""
    given_ids = set(bundle.ids)
    cited_ids: set[str] = set()
    named_components = raw.component.split(",")
    for hypothesis in raw.hypotheses:
        cited_ids.update(hypothesis.supporting, hypothesis.contradicting)
        named_components.extend(hypothesis.component.split(","))
    doubts = []
    if cited_ids - given_ids:
        doubts.append("cites evidence that does not exist")
    if any(_find_component(name, bundle) is None for name in named_components):
        doubts.append("names a component that does not exist")
    if not cited_ids & given_ids:
        doubts.append("cites no evidence")
    if raw.fault not in ANSWER_WORDS:
        doubts.append("names an unknown fault type")
    return doubts


def _find_component(name: str, bundle: Bundle) -> str | None:
    """Map a name from the prompt to the real component or group name, or None if it is unknown."""
    name = name.strip()
    if name in bundle.components:
        return bundle.components[name].name
    return name if name in COMPONENT_GROUPS else None


def _find_components(names: Iterable[str], bundle: Bundle) -> tuple[str, ...]:
    """Map names from the prompt to real names, and drop the unknown ones."""
    components = []
    for name in names:
        component = _find_component(name, bundle)
        if component is not None:
            components.append(component)
    return tuple(components)


def _join_components(names_text: str, bundle: Bundle) -> str:
    """Join the named components that exist, so that invented names are never shown."""
    return ",".join(_find_components(names_text.split(",")[:20], bundle)) or NO_COMPONENT


def _read_fault(word: str) -> str:
    return word if word in ANSWER_WORDS else FaultType.UNKNOWN.value


def _build_diagnosis(raw_answer: _RawAnswer, bundle: Bundle) -> Diagnosis:
    lines = dict(_list_evidence(bundle))

    def quote_evidence(ids: list[str]) -> tuple[str, ...]:
        return tuple(lines[i] for i in ids[:6] if i in lines)

    def build_hypothesis(raw: _RawHypothesis) -> Hypothesis:
        return Hypothesis(
            fault=_read_fault(raw.fault),
            component=_join_components(raw.component, bundle),
            confidence=_clamp_share(raw.probability),
            supporting=quote_evidence(raw.supporting),
            against=quote_evidence(raw.contradicting),
            test=clean_line(raw.test, 300),
        )

    ranked = sorted(raw_answer.hypotheses, key=lambda h: -_clamp_share(h.probability))
    hypotheses = tuple(build_hypothesis(raw) for raw in ranked[:4])
    fault = _read_fault(raw_answer.fault)
    component = _join_components(raw_answer.component, bundle)
    suggested_commands = tuple(clean_line(command, 200) for command in raw_answer.action_commands[:6])
    severity = raw_answer.severity if raw_answer.severity in SEVERITIES else "warning"
    risks = tuple(clean_line(risk, 300) for risk in raw_answer.risks[:4])
    return Diagnosis(
        fault=fault,
        component=component,
        confidence=_clamp_share(raw_answer.confidence),
        narrative=clean_block(raw_answer.narrative, 4000),
        hypotheses=hypotheses,
        action=clean_line(raw_answer.recommended_action, 600),
        commands=_list_commands(fault, raw_answer.component.strip(), bundle),
        suggested=suggested_commands,
        severity=severity,
        risks=risks,
        affected=_find_components(dict.fromkeys(raw_answer.affected_components[:10]), bundle),
    )


def _list_commands(fault: str, name: str, bundle: Bundle) -> tuple[str, ...]:
    """Return the built-in commands for a catalog fault on one server. A layer or another cause has none."""
    known_component = bundle.components.get(name)
    if known_component is None or name in set(Layer) or fault not in load_signatures():
        return ()
    signature = load_signatures()[fault].adapt_to(TYPICAL_CLUES, load_traits(known_component.platform))
    return tuple(fill_commands(signature, known_component))


def _clamp_share(value: float) -> float:
    if math.isnan(value):
        return 0.0
    return max(0.0, min(1.0, value))


def _list_evidence(bundle: Bundle) -> list[tuple[str, str]]:
    """Return the ID and text of each evidence line, such as `[E1] text`."""
    evidence = []
    for line in bundle.text.splitlines():
        if line.startswith("[E") and "]" in line:
            id_end = line.index("]")
            evidence.append((line[1:id_end], line[id_end + 2 :]))
    return evidence
