"""Scores a drill: up to 100 points for the answer, task and speed, minus the cost of hints."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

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
MIN_HEALTHY_S = 3.0  # the cluster must stay healthy this long to count as repaired
# The hypothesis to refute: throughput recovers to half of the baseline within 5s.
HYPOTHESIS_RECOVERY_S = 5.0
HYPOTHESIS_SHARE = 0.5
EARLY_ABORT_SHARE = 0.3  # partial credit for aborting too early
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
        near = find_nearest(fault, FaultWord)
        raise DrillAnswerError(f"unknown fault {fault}{f'; did you mean {near}?' if near else ''}")
    details = {name: value.strip() for name, _, value in (part.partition(" ") for part in rest if part)}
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
    shares_by_part = {} if not drill.faults else _evaluate_answer(drill, answer, truth)
    if task is not None:
        shares_by_part["deed"] = (task.share, task.message)
    decisive_parts = {part for part in ("kind", "place", "deed") if part in shares_by_part}
    time_limit_s = drill.minutes * 60
    shares_by_part["time"] = (max(0.0, 1 - answer.after / time_limit_s), f"{answer.after:.0f}s of {time_limit_s:.0f}s")
    # The other parts earn points only if the fault, component and task are correct.
    all_correct = all(shares_by_part[part][0] for part in decisive_parts)
    counted_shares = {
        part: share
        for part, (share, _) in shares_by_part.items()
        if part in points_by_part and (all_correct or part in decisive_parts)
    }
    points = sum(round(points_by_part[part] * share) for part, share in counted_shares.items())
    lines = [
        f"{_LABEL_BY_PART.get(part, part)}: {message}"
        for part, (_, message) in shares_by_part.items()
        if part in points_by_part
    ]
    hints = [f"hints: {answer.hints}, {HINT_PRICE} points each"] if answer.hints else []
    return Score(max(0, points - HINT_PRICE * answer.hints), (*lines, *hints))


def _evaluate_answer(drill: Drill, answer: DrillAnswer, truth: Truth) -> dict[str, tuple[float, str]]:
    kind = any(answer.fault == f or (f != NO_FAULT and is_correct_diagnosis(answer.fault, f)) for f in drill.faults)
    place = answer.component in truth.components if truth.components else not answer.component
    shares_by_part = {
        "kind": (float(kind), "correct" if kind else f"expected {' or '.join(drill.faults)}"),
        "place": (float(place), "correct" if place else f"expected {_join_components(truth.components)}"),
        "since": _evaluate_onset(answer, truth),
    }
    for part, text, words in (("evidence", answer.evidence, drill.evidence), ("action", answer.action, drill.action)):
        if words:
            shares_by_part[part] = _evaluate_words(text, words)
    return shares_by_part


def _evaluate_onset(answer: DrillAnswer, truth: Truth) -> tuple[float, str]:
    if answer.since is None or truth.began is None:
        return 0.0, "not answered"
    difference_s = abs(answer.since - truth.began)
    return float(
        difference_s <= ONSET_TOLERANCE_S
    ), "right" if difference_s <= ONSET_TOLERANCE_S else f"{difference_s:.0f}s off"


def _evaluate_words(text: str, words: Sequence[str]) -> tuple[float, str]:
    """Give full credit if the text contains one of the keywords."""
    if not text:
        return 0.0, "not answered"
    has_word = any(w in text.lower() for w in words)
    return float(has_word), "right" if has_word else f"expected: {', '.join(words[:3])}"


def _join_components(places: Iterable[str]) -> str:
    return " or ".join(sorted(places)) or "no component"


class TaskWatch:
    """Monitors the learner's task. Call `start`, and then `check_view` periodically until `result` is set.

    Args:
        view_before: The view at the start of the drill.
    """

    def __init__(self, task: DrillTask, view_before: View) -> None:
        self._task = task
        self._earlier_ids = {i.id for i in view_before.injections}
        self._start_times = {name: box.started for name, box in view_before.cluster.instances.items()}
        self._baseline = measure_baseline_ops(view_before.cluster) or 0.0
        self._well_since: float | None = None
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
        self._start_times = {name: box.started for name, box in view.cluster.instances.items()}

    def check_view(self, view: View) -> None:
        """Evaluate the task against the current view, and set `result` once it is decided or times out."""
        if self.result is not None or self.due is None:
            return
        step = view.now - self._checked_at
        self._checked_at = view.now
        if is_console_delayed(view.cluster):
            self.due += step  # do not count time lost to an overloaded host
        is_late = view.now - self.due > self._task.within
        evaluates = {
            "repair": self._evaluate_repair,
            "abort": self._evaluate_abort,
            "inject": self._evaluate_injection,
            "refute": self._evaluate_refutation,
        }
        self.result = evaluates[self._task.does](view)
        if self.result is None and is_late:
            self.result = TaskResult(0.0, f"not done within {self._task.within:.0f}s")

    def _format_duration(self, view: View) -> str:
        return f"after {view.now - (self.due or view.now):.0f}s"

    def _evaluate_repair(self, view: View) -> TaskResult | None:
        if list_failing(view.cluster) or is_load_stalled(view.cluster) or view.now - (self.due or 0.0) < MIN_HEALTHY_S:
            self._well_since = None
            return None
        self._well_since = view.now if self._well_since is None else self._well_since
        if view.now - self._well_since < MIN_HEALTHY_S:
            return None
        restarted_components = [
            n for n, box in view.cluster.instances.items() if box.started > self._start_times.get(n, 0)
        ]
        if restarted_components:
            return TaskResult(0.25, f"recovered, but {', '.join(restarted_components)} was restarted unnecessarily")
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
        if not injections or any(i.state.live for i in injections):
            return None
        mistakes = []
        for i in injections:
            if i.kind not in self._task.faults:
                mistakes.append(f"{i.kind} does not answer the question")
            if len(i.targets) > 1:
                mistakes.append(f"{len(i.targets)} targets, one suffices")
            duration_s = i.expires_wall - i.began_wall
            if duration_s > self._task.seconds + 1:
                mistakes.append(f"a duration of {duration_s:.0f}s is too long")
        if len(injections) > 1:
            mistakes.append(f"{len(injections)} injections, one suffices")
        share = max(0.0, 1.0 - 0.5 * len(mistakes))
        return TaskResult(share, "; ".join(mistakes) or "one target, short duration, reverted")

    def _evaluate_refutation(self, view: View) -> TaskResult | None:
        live = [i for i in self._list_new_injections(view) if i.state.live and i.called is not None]
        if self._is_refuted and not view.active:
            return TaskResult(1.0, f"refuted and reverted {self._format_duration(view)}")
        since = min((view.now - (i.called or view.now) for i in live), default=0.0)
        now = MEASURES_BY_NAME["throughput"].read_cluster(view.cluster)
        is_low = since > HYPOTHESIS_RECOVERY_S and now is not None and now < HYPOTHESIS_SHARE * self._baseline
        self._refuting_checks = self._refuting_checks + 1 if is_low else 0
        self._is_refuted = self._is_refuted or self._refuting_checks >= MIN_REFUTING_CHECKS
        return None
