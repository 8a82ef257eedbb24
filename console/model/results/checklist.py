"""The result document, which tests, tuning, demos and experiments all produce.

`ui/results/result_lines.py` draws it for the dashboard and the terminal, and `reports/result_article.py` as HTML.
Finished checklists are stored as JSON, so a new field needs a default, and existing fields keep their names.
"""

from __future__ import annotations

from msgspec import Struct, field

from console.model.checks import CheckResult, CheckStatus
from console.model.cluster import TrafficSample
from console.model.fault import Outcome
from console.model.impact_periods import ImpactPeriod, Source
from console.model.result_summary import ResultSummary
from console.model.session.tasks import Task, TaskPlan, format_estimate, is_simulator_only

MIN_REMAINING_SHARE = 0.1  # A scenario that overruns its estimate still needs some time.
LIMIT_POSITION = 0.8  # On a row's bar, as a fraction of its length.
Facts = tuple[tuple[str, str], ...]  # Each is a label and a text.


class ScenarioChart(Struct, frozen=True, kw_only=True):
    """The part of the dashboard's throughput chart that covers one scenario. Times are on the session clock."""

    source: Source
    baseline_ops: float | None
    rates: tuple[tuple[float, float, float], ...]  # The end time, duration and ops/s of each sample.
    periods: tuple[ImpactPeriod, ...]
    marks: tuple[tuple[float, str], ...]
    injected_at: float = 0.0
    fault_s: float = 0.0

    @property
    def samples(self) -> list[TrafficSample]:
        return [
            TrafficSample(
                t=t, seconds=seconds, count=round(ops * seconds), ops=ops, mean_us=None, errors=0, p99_us=None
            )
            for t, seconds, ops in self.rates
        ]


class ChecklistRow(Struct, frozen=True, kw_only=True):
    """One scenario. It is pending until it has a phase or a verdict."""

    name: str
    estimate_s: float = 0.0
    phase: str = ""  # Set only while it is running.
    began: float | None = None
    duration_s: float | None = None  # Set once it has run.
    figure: str = field(default="", name="outage")  # The measurement that decided the verdict, such as `>60s`.
    figure_s: float | None = None  # The length of its bar.
    clients: str = ""  # The client impact in a few words, or the reason for a verdict that has no figure.
    columns: Facts = ()  # Further cells, which are shown if there is room.
    checks: tuple[CheckResult, ...] = ()
    runs: tuple[str, ...] = ()  # The IDs of the stored runs that it summarizes.
    verdict: str = ""
    status: CheckStatus | None = None  # None if it has not finished, or was skipped.
    target: str = ""
    summary: ResultSummary | None = None
    details: tuple[str, ...] = ()
    chart: ScenarioChart | None = None
    is_unreached: bool = False  # The test stopped before it.
    rerun_as: str = ""  # Its `--only` name. Empty if it cannot be selected.

    @property
    def state(self) -> str:
        """The phase or verdict."""
        return self.phase or self.verdict or "pending"

    @property
    def client_impact(self) -> str:
        """Everything that clients experienced. `clients` has only the worst of it."""
        return (self.summary and self.summary.client_impact) or self.clients

    @property
    def is_finished(self) -> bool:
        return bool(self.verdict) and not self.phase


class Checklist(Struct, frozen=True, kw_only=True):
    """The progress of a running task, and then its result."""

    id: str
    task: Task | None  # None for an experiment.
    project: str
    mode: str
    began_wall: float
    speed: float = 1.0  # Of the session clock, relative to real time.
    rows: tuple[ChecklistRow, ...] = ()
    latest_step: str = ""
    is_stopping: bool = False
    summary: ResultSummary | None = None  # None until the test has ended.
    rollback: Outcome = Outcome.COMPLETE
    title: str = ""  # By default, the task's name.
    row_title: str = "scenario"
    figure_title: str = "outage"
    limit_s: float | None = None  # The largest figure that passes.
    highlights: tuple[tuple[str, float], ...] = ()  # Captioned durations, which a screen shows in large digits.
    checks: tuple[CheckResult, ...] = ()  # Those that belong to no row.
    chart: ScenarioChart | None = None
    facts: Facts = ()  # What qualifies the verdict, such as a warning or a cost.
    notes: Facts = ()  # Background, such as the report's path.
    setup: Facts = ()  # Such as the cluster and workload. Only a row's details and the HTML report show it.
    is_background: bool = False  # It runs on its own cluster, instead of the dashboard's.
    simulator_options: tuple[str, ...] = ()  # The options that rerun a simulated test, with its fix if there is one.
    has_simulated_fix: bool = False
    earlier_figures: Facts = ()  # By scenario, from the result that this one reruns.
    subject: str = ""  # The short name of what a test tested, such as an app's program.
    objective: str = ""  # What a scenario requires to pass, in plain words.
    recording: str = ""  # The file name of a recording that contains only this test.
    at_risk: tuple[str, ...] = ()  # The scenarios that the advised fix could make worse, which a rerun includes.

    @property
    def is_test(self) -> bool:
        return self.task is not None and self.task.runs_several

    @property
    def heading(self) -> str:
        return self.title or ("Experiment" if self.task is None else self.task.heading)

    @property
    def ranked_rows(self) -> list[ChecklistRow]:
        """The rows in display order. Once the task has ended, failures come first and skipped rows last."""
        order = [CheckStatus.FAIL, CheckStatus.UNKNOWN, CheckStatus.PASS, None]
        return sorted(self.rows, key=lambda row: row.verdict == "SKIP" if self.is_running else order.index(row.status))

    @property
    def scale_s(self) -> float:
        """The duration that fills a row's bar, or 0 if there are no bars."""
        if self.limit_s:
            return self.limit_s / LIMIT_POSITION
        return max((row.figure_s or 0.0 for row in self.rows), default=0.0)

    @property
    def is_running(self) -> bool:
        return self.summary is None

    @property
    def verdict(self) -> str:
        """The overall verdict without its explanation, or an empty string while the test is running."""
        return "" if self.summary is None else self.summary.label

    def find_row(self, name: str) -> ChecklistRow | None:
        return next((row for row in self.rows if row.name == name), None)

    def list_figures(self) -> Facts:
        return tuple((row.name, row.figure) for row in self.rows if row.figure)

    def format_change(self, row: ChecklistRow) -> str:
        """Return a row's figure. After a rerun, it follows the earlier one, as in `>60s → 12s`."""
        earlier = dict(self.earlier_figures).get(row.name)
        return f"{earlier} → {row.figure or '?'}" if earlier else row.figure

    def find_reason(self, row: ChecklistRow) -> str:
        """Return the reason for a row's verdict, unless the advice already gives it."""
        if row.summary is None:
            return ""
        advice = () if self.summary is None else self.summary.advice
        return "" if any(row.summary.reason in each.why for each in advice) else row.summary.reason

    def list_failures(self) -> tuple[str, ...]:
        """Return the `--only` names of the scenarios that failed, were inconclusive or unreached, or are `at_risk`."""
        rows = (row for row in self.rows if row.status in (CheckStatus.FAIL, CheckStatus.UNKNOWN) or row.is_unreached)
        return tuple(dict.fromkeys([*(row.rerun_as for row in rows if row.rerun_as), *self.at_risk]))

    @property
    def can_fast_forward(self) -> bool:
        is_watched = self.is_running and bool(self.rows) and not (self.is_background or self.is_stopping)
        return is_watched and is_simulator_only(self.simulator_options)

    @property
    def can_rerun_with_fix(self) -> bool:
        return self.has_simulated_fix and is_simulator_only(self.simulator_options)

    def plan_simulated_rerun(self) -> TaskPlan | None:
        """Return a plan for the failures, if they need their own simulator. Stored options are not trusted."""
        needs_own_simulator = self.has_simulated_fix or self.is_background
        if self.task is None or not self.task.runs_several or not needs_own_simulator:
            return None
        if not is_simulator_only(self.simulator_options):
            return None
        options = (*self.simulator_options, f"--only={','.join(self.list_failures())}")
        return TaskPlan(task=self.task, options=options, is_background=True, earlier_figures=self.list_figures())

    def describe_progress(self, now: float | None) -> str:
        """Return text such as `2/9 · ~8min left`. Without `now`, the time is omitted."""
        if self.is_stopping:
            return "stopping"
        if not self.rows:
            return "starting"
        planned = [row for row in self.rows if row.estimate_s]
        counted = [row for row in self.rows if row.estimate_s or row.status]
        counts = f"{sum(row.is_finished for row in counted)}/{len(counted)}"
        if now is None or self.is_background or not planned:
            return counts if planned else "running"
        pace = self._measure_pace()
        remaining_s = 0.0
        for row in planned:
            if not row.is_finished:
                elapsed_s = 0.0 if row.began is None else now - row.began
                estimate_s = pace * row.estimate_s
                remaining_s += max(estimate_s - elapsed_s, MIN_REMAINING_SHARE * estimate_s)
        return f"{counts} · {format_estimate(remaining_s / self.speed)} left"

    def _measure_pace(self) -> float:
        """Return how long the finished scenarios took, as a multiple of their estimates. Skipped ones do not count."""
        finished = [row for row in self.rows if row.estimate_s and row.duration_s and row.status is not None]
        if not finished:
            return 1.0
        return sum(row.duration_s or 0.0 for row in finished) / sum(row.estimate_s for row in finished)


def format_figure(seconds: float, limit_s: float) -> str:
    """Format whole seconds, unless rounding would hide which side of the limit they are on.

    >>> format_figure(12.6, 30), format_figure(30.3, 30)
    ('13s', '30.3s')
    """
    return f"{seconds:.1f}s" if abs(seconds - limit_s) < 1 else f"{seconds:.0f}s"
