"""Watches the cluster to decide whether the learner has done a drill's task, and how well."""

from abc import ABC, abstractmethod

from console.model.fault import Injection
from console.model.health.cluster_level import is_console_delayed, is_load_stalled
from console.model.health.component_health import list_failing
from console.model.results.measures import MEASURES_BY_NAME
from console.model.view import View

from .drill import DrillTask
from .drill_score import TaskResult

MIN_HEALTHY_S = 3.0  # the cluster must stay healthy this long to count as repaired
# The hypothesis to refute: throughput recovers to half of the baseline within 5s.
HYPOTHESIS_RECOVERY_S = 5.0
HYPOTHESIS_SHARE = 0.5
EARLY_ABORT_SHARE = 0.3  # partial credit for aborting too early
RESTART_SHARE = 0.25  # partial credit for repairing with an unnecessary restart
MISTAKE_SHARE = 0.5  # credit lost for each mistake in an injection
MIN_REFUTING_CHECKS = 4  # consecutive low-throughput checks needed to refute the hypothesis


class _Evaluator(ABC):
    """Evaluates one type of task.

    Args:
        drill_start: The view at the start of the drill.
        task_start: The view when the task's timer started.
    """

    def __init__(self, task: DrillTask, drill_start: View, task_start: View) -> None:
        self._task = task
        self._drill_start = drill_start
        self._task_start = task_start

    @abstractmethod
    def evaluate(self, view: View, elapsed_s: float) -> TaskResult | None:
        """Return the result, or None while the task is undecided."""

    def _list_new_injections(self, view: View) -> list[Injection]:
        earlier_ids = {injection.id for injection in self._drill_start.injections}
        return [injection for injection in view.injections if injection.id not in earlier_ids]


class _RepairEvaluator(_Evaluator):
    """Passes the task once the cluster has been healthy for `MIN_HEALTHY_S`.

    The learner gets only partial credit if any instance was restarted.
    """

    _healthy_since: float | None = None

    def evaluate(self, view: View, elapsed_s: float) -> TaskResult | None:
        is_unhealthy = list_failing(view.cluster) or is_load_stalled(view.cluster)
        has_just_started = elapsed_s < MIN_HEALTHY_S  # the fault may not be visible yet
        if is_unhealthy or has_just_started:
            self._healthy_since = None
            return None
        if self._healthy_since is None:
            self._healthy_since = view.now
        if view.now - self._healthy_since < MIN_HEALTHY_S:
            return None

        start_times = {name: instance.started for name, instance in self._task_start.cluster.instances.items()}
        restarted = [
            name for name, instance in view.cluster.instances.items() if instance.started > start_times.get(name, 0)
        ]
        if restarted:
            return TaskResult(RESTART_SHARE, f"recovered, but {', '.join(restarted)} was restarted unnecessarily")
        return TaskResult(1.0, f"recovered after {elapsed_s:.0f}s without a restart")


class _AbortEvaluator(_Evaluator):
    """Passes the task once the learner has reverted every fault.

    The learner gets only partial credit for reverting the faults before the task's timer started.
    """

    def evaluate(self, view: View, elapsed_s: float) -> TaskResult | None:
        if not self._task_start.active:
            return TaskResult(EARLY_ABORT_SHARE, "aborted too early") if view.injections else None
        if view.active:
            return None
        return TaskResult(1.0, f"everything was reverted after {elapsed_s:.0f}s")


class _InjectionEvaluator(_Evaluator):
    """Scores the learner's injections once all of them have been reverted."""

    def evaluate(self, view: View, elapsed_s: float) -> TaskResult | None:
        del elapsed_s
        injections = self._list_new_injections(view)
        if not injections or any(injection.state.live for injection in injections):
            return None

        max_duration_s = self._task.seconds
        mistakes = []
        for injection in injections:
            if injection.kind not in self._task.faults:
                mistakes.append(f"{injection.kind} does not answer the question")
            if len(injection.targets) > 1:
                mistakes.append(f"{len(injection.targets)} targets, one suffices")
            duration_s = injection.expires_wall - injection.began_wall
            if duration_s > max_duration_s + 1:
                mistakes.append(f"a duration of {duration_s:.0f}s is too long")
        if len(injections) > 1:
            mistakes.append(f"{len(injections)} injections, one suffices")
        share = max(0.0, 1.0 - MISTAKE_SHARE * len(mistakes))
        return TaskResult(share, "; ".join(mistakes) or "one target, short duration, reverted")


class _RefutationEvaluator(_Evaluator):
    """Succeeds once an injection has kept throughput low for long enough, and has then been reverted."""

    _refuting_checks = 0
    _is_refuted = False

    def evaluate(self, view: View, elapsed_s: float) -> TaskResult | None:
        if self._is_refuted and not view.active:
            return TaskResult(1.0, f"refuted and reverted after {elapsed_s:.0f}s")

        # `called` is the session time of the inject call, so `active_s` is the age of the newest active injection.
        active = [i for i in self._list_new_injections(view) if i.state.live and i.called is not None]
        active_s = min((view.now - (i.called or view.now) for i in active), default=0.0)
        baseline = self._drill_start.impact.baseline_ops or 0.0
        throughput = MEASURES_BY_NAME["throughput"].read_cluster(view.cluster)
        is_low = throughput is not None and throughput < HYPOTHESIS_SHARE * baseline
        if is_low and active_s > HYPOTHESIS_RECOVERY_S:
            self._refuting_checks += 1
        else:
            self._refuting_checks = 0
        if self._refuting_checks >= MIN_REFUTING_CHECKS:
            self._is_refuted = True
        return None


_EVALUATOR_BY_TASK_TYPE: dict[str, type[_Evaluator]] = {
    "repair": _RepairEvaluator,
    "abort": _AbortEvaluator,
    "inject": _InjectionEvaluator,
    "refute": _RefutationEvaluator,
}


class TaskWatch:
    """Monitors the learner's task. Call `start`, and then `check_view` periodically until `result` is set.

    Args:
        drill_start: The view at the start of the drill.
    """

    def __init__(self, task: DrillTask, drill_start: View) -> None:
        self._task = task
        self._drill_start = drill_start
        self._evaluator: _Evaluator | None = None  # set by `start`
        self._timer_started_at = 0.0  # session seconds; moves forward while the timer is paused
        self._checked_at = 0.0
        self.result: TaskResult | None = None

    @property
    def has_started(self) -> bool:
        return self._evaluator is not None

    def start(self, view: View) -> None:
        """Start the timer for the task's time limit."""
        self._timer_started_at = view.now
        self._checked_at = view.now
        self._evaluator = _EVALUATOR_BY_TASK_TYPE[self._task.does](self._task, self._drill_start, view)

    def check_view(self, view: View) -> None:
        """Evaluate the task against the current view, and set `result` once it is decided or times out."""
        if self.result is not None or self._evaluator is None:
            return
        if is_console_delayed(view.cluster):  # do not count time lost to an overloaded host
            self._timer_started_at += view.now - self._checked_at
        self._checked_at = view.now

        elapsed_s = view.now - self._timer_started_at
        self.result = self._evaluator.evaluate(view, elapsed_s)
        if self.result is None and elapsed_s > self._task.within:
            self.result = TaskResult(0.0, f"not done within {self._task.within:.0f}s")
