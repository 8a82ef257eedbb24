"""Scores a drill: up to 100 points for the answer, task and speed, minus the cost of hints."""

import re
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct

from console.model.incidents.correct_diagnosis import is_correct_diagnosis
from console.model.vocabulary import FaultType
from console.storage.drill_attempts import PASSING_POINTS
from console.util.formatting import find_nearest
from console.util.safe_output import clean_line

from .drill import NO_FAULT, Drill

_AGO_PATTERN = re.compile(r"(\d+(?:\.\d+)?)\s*(s|sec|seconds|min|minutes)?(?: ago)?")
_CLOCK_PATTERN = re.compile(r"(\d+):([0-5]\d(?:\.\d+)?)")
MISSING_ANSWER = "expected KIND COMPONENT, or none"
HINT_PRICE = 10
ONSET_TOLERANCE_S = 5.0  # allowed error in the answer's onset time


class _Part(StrEnum):
    """A part of the score. The value is its label in the feedback."""

    FAULT = "fault"
    COMPONENT = "component"
    ONSET = "start"
    EVIDENCE = "evidence"
    ACTION = "action"
    TASK = "task"
    TIME = "time"


# Points per part, for drills with only an answer, an answer and a task, or only a task.
ANSWER_POINTS = {
    _Part.FAULT: 45,
    _Part.COMPONENT: 25,
    _Part.ONSET: 8,
    _Part.EVIDENCE: 7,
    _Part.ACTION: 5,
    _Part.TIME: 10,
}
ANSWER_AND_TASK_POINTS = {
    _Part.FAULT: 27,
    _Part.COMPONENT: 15,
    _Part.ONSET: 4,
    _Part.EVIDENCE: 4,
    _Part.TASK: 40,
    _Part.TIME: 10,
}
TASK_POINTS = {_Part.TASK: 85, _Part.TIME: 15}
_DECISIVE_PARTS = (_Part.FAULT, _Part.COMPONENT, _Part.TASK)


class DrillAnswerError(ValueError):
    """The learner's answer is malformed."""


class DrillAnswer(Struct, frozen=True):
    fault: str = ""
    component: str = ""  # empty if the answer names none
    since: float | None = None  # onset in session seconds; None if not given
    evidence: str = ""
    action: str = ""
    elapsed_s: float = 0.0  # seconds from the event to the answer
    hints: int = 0


def parse_answer(text: str, now: float) -> DrillAnswer:
    """Parse an answer such as `pause tikv1; since 30s`. Raises `DrillAnswerError` if it is malformed.

    Args:
        now: The current session time in seconds.
    """
    first, *rest = (part.strip() for part in clean_line(text, 2000).split(";"))
    fault, _, component = first.partition(" ")
    if not fault:
        raise DrillAnswerError(MISSING_ANSWER)
    if fault not in {*FaultType, NO_FAULT}:
        nearest = find_nearest(fault, FaultType)
        hint = f"; did you mean {nearest}?" if nearest else ""
        raise DrillAnswerError(f"unknown fault {fault}{hint}")

    details = {}
    for part in filter(None, rest):
        name, _, value = part.partition(" ")
        details[name] = value.strip()
    if unknown := details.keys() - {"since", "evidence", "action"}:
        raise DrillAnswerError(f"unknown field {min(unknown)}: expected since, evidence or action after the component")
    since = _parse_onset(details["since"], now) if details.get("since") else None
    return DrillAnswer(fault, component.strip(), since, details.get("evidence", ""), details.get("action", ""))


def _parse_onset(text: str, now: float) -> float:
    """Parse a timeline position (`0:42`) or a relative time (`30s`) into session seconds."""
    if (clock := _CLOCK_PATTERN.fullmatch(text)) is not None:
        return int(clock[1]) * 60 + float(clock[2])
    if (ago := _AGO_PATTERN.fullmatch(text)) is None:
        raise DrillAnswerError(f"since {text}: expected a timeline position (0:42) or a relative time (30s)")
    unit = ago[2] or ""
    unit_s = 60 if unit.startswith("min") else 1
    return now - float(ago[1]) * unit_s


class Truth(Struct, frozen=True):
    """The ground truth that an answer is scored against."""

    components: frozenset[str] = frozenset()  # accepted components; empty if none is affected
    began: float | None = None  # onset in session seconds


class TaskResult(Struct, frozen=True):
    """The result of a task: the credit earned, from 0 to 1, and a message."""

    share: float
    message: str


class _PartResult(NamedTuple):
    share: float  # the credit earned, from 0 to 1
    feedback: str


class Score(Struct, frozen=True):
    """A drill's points out of 100, with a line of feedback for each part."""

    points: int
    lines: tuple[str, ...]

    @property
    def passed(self) -> bool:
        return self.points >= PASSING_POINTS


def evaluate_drill(drill: Drill, answer: DrillAnswer, truth: Truth, task: TaskResult | None = None) -> Score:
    """Score a drill attempt.

    Args:
        task: The result of the task or post-mortem review, if the drill has one.
    """
    if not drill.faults:
        points_by_part = TASK_POINTS
    elif task is None:
        points_by_part = ANSWER_POINTS
    else:
        points_by_part = ANSWER_AND_TASK_POINTS

    results = _evaluate_answer(drill, answer, truth) if drill.faults else {}
    if task is not None:
        results[_Part.TASK] = _PartResult(task.share, task.message)
    time_limit_s = drill.minutes * 60
    time_share = max(0.0, 1 - answer.elapsed_s / time_limit_s)
    results[_Part.TIME] = _PartResult(time_share, f"{answer.elapsed_s:.0f}s of {time_limit_s:.0f}s")

    # The other parts earn points only if the fault, component and task are correct.
    all_correct = all(results[part].share for part in _DECISIVE_PARTS if part in results)
    points = 0
    lines = []
    for part, result in results.items():
        if part not in points_by_part:
            continue
        lines.append(f"{part}: {result.feedback}")
        if all_correct or part in _DECISIVE_PARTS:
            points += round(points_by_part[part] * result.share)

    if answer.hints:
        lines.append(f"hints: {answer.hints}, {HINT_PRICE} points each")
    return Score(max(0, points - HINT_PRICE * answer.hints), tuple(lines))


def describe_diagnosis(drill: Drill, answer: DrillAnswer, truth: Truth) -> str:
    """Return the feedback on the fault and component alone, for a learner who still has a task to do."""
    fault_feedback = _evaluate_fault(drill, answer).feedback
    component_feedback = _evaluate_component(answer, truth).feedback
    return f"{_Part.FAULT}: {fault_feedback}; {_Part.COMPONENT}: {component_feedback}"


def _evaluate_answer(drill: Drill, answer: DrillAnswer, truth: Truth) -> dict[_Part, _PartResult]:
    results = {
        _Part.FAULT: _evaluate_fault(drill, answer),
        _Part.COMPONENT: _evaluate_component(answer, truth),
        _Part.ONSET: _evaluate_onset(answer, truth),
    }
    if drill.evidence:
        results[_Part.EVIDENCE] = _evaluate_words(answer.evidence, drill.evidence)
    if drill.action:
        results[_Part.ACTION] = _evaluate_words(answer.action, drill.action)
    return results


def _evaluate_fault(drill: Drill, answer: DrillAnswer) -> _PartResult:
    for fault in drill.faults:
        if answer.fault == fault:
            return _PartResult(1.0, "correct")
        if fault != NO_FAULT and is_correct_diagnosis(answer.fault, fault):
            return _PartResult(1.0, "correct")
    return _PartResult(0.0, f"expected {' or '.join(drill.faults)}")


def _evaluate_component(answer: DrillAnswer, truth: Truth) -> _PartResult:
    is_correct = answer.component in truth.components if truth.components else not answer.component
    if is_correct:
        return _PartResult(1.0, "correct")
    return _PartResult(0.0, f"expected {_join_components(truth.components)}")


def _evaluate_onset(answer: DrillAnswer, truth: Truth) -> _PartResult:
    if answer.since is None or truth.began is None:
        return _PartResult(0.0, "not answered")
    difference_s = abs(answer.since - truth.began)
    if difference_s <= ONSET_TOLERANCE_S:
        return _PartResult(1.0, "right")
    return _PartResult(0.0, f"{difference_s:.0f}s off")


def _evaluate_words(text: str, words: Sequence[str]) -> _PartResult:
    """Give full credit if the text contains one of the keywords."""
    if not text:
        return _PartResult(0.0, "not answered")
    if any(word in text.lower() for word in words):
        return _PartResult(1.0, "right")
    return _PartResult(0.0, f"expected: {', '.join(words[:3])}")


def _join_components(components: Iterable[str]) -> str:
    return " or ".join(sorted(components)) or "no component"
