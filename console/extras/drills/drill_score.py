"""Scores a drill: up to 100 points for the answer, task and speed, minus the cost of hints."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from msgspec import Struct

from console.model.correct_diagnosis import is_correct_diagnosis
from console.model.fault import Injection
from console.model.health.cluster_level import is_console_delayed, is_load_stalled
from console.model.health.component_health import list_failing
from console.model.measures import MEASURES_BY_NAME, measure_baseline_ops
from console.model.view import View
from console.model.vocabulary import FaultWord
from console.storage.drill_attempts import PASSING_POINTS
from console.util.formatting import find_nearest
from console.util.safe_output import clean_line

from .drill import NO_FAULT, Drill, DrillTask

_AGO_PATTERN = re.compile(r"(\d+(?:\.\d+)?)\s*(s|sec|seconds|min|minutes)?(?: ago)?")
_CLOCK_PATTERN = re.compile(r"(\d+):([0-5]\d(?:\.\d+)?)")
MISSING_ANSWER = "expected KIND COMPONENT, or none"
HINT_PRICE = 10
ONSET_TOLERANCE_S = 5.0  # allowed error in the answer's onset time
# Points per part, for drills with only an answer, an answer and a task, or only a task.
ANSWER_POINTS = {"kind": 45, "place": 25, "since": 8, "evidence": 7, "action": 5, "time": 10}
ANSWER_AND_TASK_POINTS = {"kind": 27, "place": 15, "since": 4, "evidence": 4, "deed": 40, "time": 10}
TASK_POINTS = {"deed": 85, "time": 15}
_LABEL_BY_PART = {"kind": "fault", "place": "component", "since": "start", "deed": "task"}
_DECISIVE_PARTS = ("kind", "place", "deed")
MIN_HEALTHY_S = 3.0  # the cluster must stay healthy this long to count as repaired
# The hypothesis to refute: throughput recovers to half of the baseline within 5s.
HYPOTHESIS_RECOVERY_S = 5.0
HYPOTHESIS_SHARE = 0.5
EARLY_ABORT_SHARE = 0.3  # partial credit for aborting too early
RESTART_SHARE = 0.25  # partial credit for repairing with an unnecessary restart
MISTAKE_SHARE = 0.5  # credit lost for each mistake in an injection
MIN_REFUTING_CHECKS = 4  # consecutive low-throughput checks needed to refute the hypothesis


class DrillAnswerError(ValueError):
    """The learner's answer is malformed."""


class DrillAnswer(Struct, frozen=True):
    """A learner's answer."""

    fault: str = ""
    component: str = ""  # empty if the answer names none
    since: float | None = None  # onset in session seconds; None if not given
    evidence: str = ""
    action: str = ""
    after: float = 0.0  # seconds from the event to the answer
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
    if fault not in {*FaultWord, NO_FAULT}:
        nearest = find_nearest(fault, FaultWord)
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
        """Whether the score is high enough to pass."""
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
        results["deed"] = _PartResult(task.share, task.message)
    time_limit_s = drill.minutes * 60
    time_share = max(0.0, 1 - answer.after / time_limit_s)
    results["time"] = _PartResult(time_share, f"{answer.after:.0f}s of {time_limit_s:.0f}s")

    # The other parts earn points only if the fault, component and task are correct.
    all_correct = all(results[part].share for part in _DECISIVE_PARTS if part in results)
    points = 0
    lines = []
    for part, result in results.items():
        if part not in points_by_part:
            continue
        lines.append(f"{_LABEL_BY_PART.get(part, part)}: {result.feedback}")
        if all_correct or part in _DECISIVE_PARTS:
            points += round(points_by_part[part] * result.share)

    if answer.hints:
        lines.append(f"hints: {answer.hints}, {HINT_PRICE} points each")
    return Score(max(0, points - HINT_PRICE * answer.hints), tuple(lines))


def _evaluate_answer(drill: Drill, answer: DrillAnswer, truth: Truth) -> dict[str, _PartResult]:
    results = {
        "kind": _evaluate_fault(drill, answer),
        "place": _evaluate_component(answer, truth),
        "since": _evaluate_onset(answer, truth),
    }
    if drill.evidence:
        results["evidence"] = _evaluate_words(answer.evidence, drill.evidence)
    if drill.action:
        results["action"] = _evaluate_words(answer.action, drill.action)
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


class TaskWatch:
    """Monitors the learner's task. Call `start`, and then `check_view` periodically until `result` is set.

    Args:
        view_before: The view at the start of the drill.
    """

    def __init__(self, task: DrillTask, view_before: View) -> None:
        self._task = task
        self._earlier_ids = {i.id for i in view_before.injections}
        self._start_times = {name: instance.started for name, instance in view_before.cluster.instances.items()}
        self._baseline = measure_baseline_ops(view_before.cluster) or 0.0
        self._healthy_since: float | None = None
        self._refuting_checks = 0
        self._is_refuted = False
        self._was_fault_running = False  # whether a fault was active when the task started
        self._checked_at = 0.0
        self.due: float | None = None  # session time at which the task's timer starts
        self.result: TaskResult | None = None

    def start(self, view: View) -> None:
        """Start the time limit of the task."""
        self.due = self._checked_at = view.now
        self._was_fault_running = bool(view.active)
        self._start_times = {name: instance.started for name, instance in view.cluster.instances.items()}

    def check_view(self, view: View) -> None:
        """Evaluate the task against the current view, and set `result` once it is decided or times out."""
        if self.result is not None or self.due is None:
            return
        step_s = view.now - self._checked_at
        self._checked_at = view.now
        if is_console_delayed(view.cluster):
            self.due += step_s  # do not count time lost to an overloaded host
        is_late = view.now - self.due > self._task.within

        evaluators = {
            "repair": self._evaluate_repair,
            "abort": self._evaluate_abort,
            "inject": self._evaluate_injection,
            "refute": self._evaluate_refutation,
        }
        self.result = evaluators[self._task.does](view)
        if self.result is None and is_late:
            self.result = TaskResult(0.0, f"not done within {self._task.within:.0f}s")

    def _format_duration(self, view: View) -> str:
        return f"after {view.now - (self.due or view.now):.0f}s"

    def _evaluate_repair(self, view: View) -> TaskResult | None:
        is_unhealthy = list_failing(view.cluster) or is_load_stalled(view.cluster)
        has_just_started = view.now - (self.due or 0.0) < MIN_HEALTHY_S  # the fault may not be visible yet
        if is_unhealthy or has_just_started:
            self._healthy_since = None
            return None
        if self._healthy_since is None:
            self._healthy_since = view.now
        if view.now - self._healthy_since < MIN_HEALTHY_S:
            return None

        restarted_components = [
            name
            for name, instance in view.cluster.instances.items()
            if instance.started > self._start_times.get(name, 0)
        ]
        if restarted_components:
            return TaskResult(
                RESTART_SHARE, f"recovered, but {', '.join(restarted_components)} was restarted unnecessarily"
            )
        return TaskResult(1.0, f"recovered {self._format_duration(view)} without a restart")

    def _evaluate_abort(self, view: View) -> TaskResult | None:
        if not self._was_fault_running:
            return TaskResult(EARLY_ABORT_SHARE, "aborted too early") if view.injections else None
        if view.active:
            return None
        return TaskResult(1.0, f"everything was reverted {self._format_duration(view)}")

    def _list_new_injections(self, view: View) -> list[Injection]:
        return [i for i in view.injections if i.id not in self._earlier_ids]

    def _evaluate_injection(self, view: View) -> TaskResult | None:
        """Score the learner's injections once all of them have been reverted."""
        injections = self._list_new_injections(view)
        if not injections or any(injection.state.live for injection in injections):
            return None

        mistakes = []
        for injection in injections:
            if injection.kind not in self._task.faults:
                mistakes.append(f"{injection.kind} does not answer the question")
            if len(injection.targets) > 1:
                mistakes.append(f"{len(injection.targets)} targets, one suffices")
            duration_s = injection.expires_wall - injection.began_wall
            if duration_s > self._task.seconds + 1:
                mistakes.append(f"a duration of {duration_s:.0f}s is too long")
        if len(injections) > 1:
            mistakes.append(f"{len(injections)} injections, one suffices")
        share = max(0.0, 1.0 - MISTAKE_SHARE * len(mistakes))
        return TaskResult(share, "; ".join(mistakes) or "one target, short duration, reverted")

    def _evaluate_refutation(self, view: View) -> TaskResult | None:
        """Succeed once an injection has kept throughput low for long enough, and has then been reverted."""
        if self._is_refuted and not view.active:
            return TaskResult(1.0, f"refuted and reverted {self._format_duration(view)}")

        active = [i for i in self._list_new_injections(view) if i.state.live and i.called is not None]
        active_s = min((view.now - (i.called or view.now) for i in active), default=0.0)
        throughput = MEASURES_BY_NAME["throughput"].read_cluster(view.cluster)
        is_low = throughput is not None and throughput < HYPOTHESIS_SHARE * self._baseline
        if is_low and active_s > HYPOTHESIS_RECOVERY_S:
            self._refuting_checks += 1
        else:
            self._refuting_checks = 0
        if self._refuting_checks >= MIN_REFUTING_CHECKS:
            self._is_refuted = True
        return None
