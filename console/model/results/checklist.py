"""The result document, which tests, tuning, demos and experiments all produce.

`ui/results/result_lines.py` draws it for the dashboard and the terminal, and `reports/result_article.py` as HTML.
Finished checklists are stored as JSON, so a new field needs a default, and existing fields keep their names. Text
fields are for display only: `verdict.py` and every view decide from the typed fields.
"""

from msgspec import Struct

from console.model.advice import Advice
from console.model.checks import DATA_CHECK, CheckResult, CheckStatus, Duration, merge_results
from console.model.clients.workload import TrafficSample
from console.model.fault import Outcome
from console.model.impact_periods import ImpactPeriod, Source
from console.model.labeled_enum import LabeledEnum
from console.model.result_summary import ResultSummary
from console.model.session.tasks import Task, TaskPlan, format_estimate, is_simulator_only
from console.util.formatting import pluralize

MIN_REMAINING_SHARE = 0.1  # A scenario that overruns its estimate still needs some time.
SCRATCH_LAB = "a scratch lab"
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


class Skip(LabeledEnum):
    """Why a scenario was not run. Only one that is not applicable lets a test pass."""

    NOT_APPLICABLE = "not-applicable", "not applicable"  # It cannot apply to this cluster, and was not named.
    UNAVAILABLE = "unavailable", "cannot run"  # It was named, or it applies but lacks a requirement, such as root.
    REFUSED = "refused"
    UNREACHED = "unreached", "not run"  # The test stopped before it.


class ClientFigures(Struct, frozen=True, kw_only=True):
    """What clients experienced from an injection until the end of its scenario."""

    stall: Duration  # The longest one.
    errors: int
    timeouts: int | None = None  # None if the client counts them as errors.
    is_count_partial: bool = False  # The client was down or unobserved for a time, so more requests may have failed.

    def format_errors(self) -> str:
        if not self.is_count_partial:
            return f"{self.errors:,}"
        return f"≥{self.errors:,}" if self.errors else "unknown"

    def list_cells(self) -> Facts:
        timeouts = () if self.timeouts is None else (("timeouts", f"{self.timeouts:,}"),)
        stall = "none" if self.stall.at_most_s == 0 else self.stall.format()
        return ("errors", self.format_errors()), *timeouts, ("stall", stall)


class ChecklistRow(Struct, frozen=True, kw_only=True):
    """One scenario. Its checks decide its status."""

    name: str
    estimate_s: float = 0.0
    phase: str = ""  # Set only while it is running.
    began: float | None = None
    duration_s: float | None = None  # Set once it has run.
    is_finished: bool = False
    skip: Skip | None = None
    checks: tuple[CheckResult, ...] = ()
    rollback: Outcome = Outcome.COMPLETE
    target: str = ""
    location: str = ""  # The host or zone that it took down, as `--location` names it.
    command_id: str = ""  # Tells maintenance commands apart without revealing their arguments.
    rerun_as: str = ""  # Its `--only` name. Empty if it cannot be selected.
    runs: tuple[str, ...] = ()  # The IDs of the stored runs that it summarizes.
    measured: Duration | None = None  # The time that decided the verdict.
    figures: ClientFigures | None = None  # None if clients were not measured.
    chart: ScenarioChart | None = None

    figure: str = ""  # `measured` as the table shows it, such as `>60s`.
    clients: str = ""  # The client impact in a few words, or the reason for a verdict that has no figure.
    extra_cells: Facts = ()
    reason: str = ""
    client_impact: str = ""  # Everything that clients experienced. `clients` has only the worst of it.
    data: str = ""
    advice: tuple[Advice, ...] = ()
    details: tuple[str, ...] = ()
    diagnostics: tuple[str, ...] = ()  # Output and commands, which only an operator needs.

    @property
    def status(self) -> CheckStatus | None:
        """The status of its worst check, or None if it was not judged."""
        return merge_results(self.checks).status if self.checks and self.skip is None else None

    @property
    def verdict(self) -> str:
        """The label of its result, or an empty string until it has finished."""
        if self.rollback is not Outcome.COMPLETE:
            return f"REVERT {self.rollback.value}"
        if self.status is not None:
            return self.status.label
        if self.skip:
            return "SKIP"
        return "done" if self.is_finished else ""

    @property
    def state(self) -> str:
        """The phase or verdict."""
        return self.phase or self.verdict or "pending"

    @property
    def is_settled(self) -> bool:
        """Whether it does not keep a test from passing."""
        return self.status is CheckStatus.PASS or self.skip is Skip.NOT_APPLICABLE

    @property
    def data_status(self) -> CheckStatus | None:
        """The result of its data check, or None if it had none."""
        return next((check.status for check in self.checks if check.name == DATA_CHECK), None)

    @property
    def columns(self) -> Facts:
        """The further cells, which a table shows if there is room."""
        cells = self.figures.list_cells() if self.figures else ()
        return (*cells[:-1], *self.extra_cells, *cells[-1:])  # The stall is last, because `clients` often has it.

    def summarize(self) -> ResultSummary:
        return ResultSummary(
            status=self.status,
            own_label=self.verdict.upper(),
            reason=self.reason,
            client_impact=self.client_impact,
            data=self.data,
            advice=self.advice,
        )


class Tested(Struct, frozen=True, kw_only=True):
    """What a test ran on, and under which assumptions. Comparisons use it to tell a fix from luck."""

    cluster: str = ""  # Its name, or `SCRATCH_LAB`, because each scratch lab has a new name.
    app: str = ""  # Empty for a cluster test.
    workload: str = ""  # The load or the probe. Empty if it was not recorded.
    client_timeout_s: float | None = None  # The read timeout that SQL clients were assumed to have.
    settings: Facts = ()  # What a fix can change, such as `("proxy.health-check", "http")`. Unknown ones are omitted.
    change: str = ""  # What the user reported with `--change`.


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
    notes: Facts = ()  # Background, such as the test's ID.
    setup: Facts = ()  # Describes `tested`. Only a row's details and the HTML report show it.
    tested: Tested = Tested()
    other_failures: int = 0  # The requests that failed outside the rows, such as in an attempt that was repeated.
    page: str = ""  # The path of its HTML report.
    is_background: bool = False  # It runs on its own cluster, instead of the dashboard's.
    simulator_options: tuple[str, ...] = ()  # The options that rerun a simulated test, with its fix if there is one.
    has_simulated_fix: bool = False
    earlier_figures: Facts = ()  # By scenario, from the result that this one reruns.
    objective: str = ""  # What a scenario requires to pass, in plain words.
    recording: str = ""  # The file name of a recording that contains only this test.
    also_rerun: tuple[str, ...] = ()  # Scenarios that a rerun needs as evidence, or that its fix could make worse.

    @property
    def subject(self) -> str:
        """The short name of the app or cluster under test."""
        return self.tested.app if self.task is Task.APP_TEST else self.tested.cluster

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
        return sorted(self.rows, key=lambda row: bool(row.skip) if self.is_running else order.index(row.status))

    @property
    def scale_s(self) -> float:
        """The duration that fills a row's bar, or 0 if there are no bars."""
        if self.limit_s:
            return self.limit_s / LIMIT_POSITION
        return max((row.measured.seconds for row in self.rows if row.measured), default=0.0)

    @property
    def is_running(self) -> bool:
        return self.summary is None

    @property
    def verdict(self) -> str:
        """The overall verdict without its explanation, or an empty string while the test is running."""
        return "" if self.summary is None else self.summary.label

    def describe_other_failures(self) -> str:
        count = pluralize(self.other_failures, "more request")
        return f"{count} failed between scenarios or in repeated attempts" if self.other_failures else ""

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
        advice = () if self.summary is None else self.summary.advice
        return "" if any(each.why == row.reason for each in advice) else row.reason

    def list_failures(self) -> tuple[str, ...]:
        """Return the `--only` names of the scenarios that a rerun should repeat."""
        rows = (row for row in self.rows if not row.is_settled and row.skip in (None, Skip.UNREACHED))
        return tuple(dict.fromkeys([*(row.rerun_as for row in rows if row.rerun_as), *self.also_rerun]))

    @property
    def rerun_location(self) -> str:
        """The host or zone of the worst scenario that did not pass, which a rerun must take down again."""
        return next((row.location for row in self.ranked_rows if row.location and not row.is_settled), "")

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
