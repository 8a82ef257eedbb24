"""The progress and results of a test, as the dashboard and the CLI display them.

Finished checklists are stored as JSON, so a new field needs a default, and existing fields keep their names.
"""

from __future__ import annotations

from msgspec import Struct

from .checks import CheckStatus
from .cluster import TrafficSample
from .fault import Outcome
from .impact_periods import ImpactPeriod, Source
from .result_summary import ResultSummary
from .tasks import Task, format_estimate

MIN_REMAINING_SHARE = 0.1  # A scenario that overruns its estimate still needs some time.


class ScenarioChart(Struct, frozen=True, kw_only=True):
    """The part of the dashboard's throughput chart that covers one scenario. Times are on the session clock."""

    source: Source
    baseline_ops: float | None
    rates: tuple[tuple[float, float, float], ...]  # The end time, duration and ops/s of each sample.
    periods: tuple[ImpactPeriod, ...]
    marks: tuple[tuple[float, str], ...]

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
    outage: str = ""
    verdict: str = ""
    status: CheckStatus | None = None  # None if it has not finished, or was skipped.
    target: str = ""
    summary: ResultSummary | None = None
    details: tuple[str, ...] = ()
    chart: ScenarioChart | None = None
    rerun_as: str = ""  # Its `--only` name. Empty if it cannot be selected.

    @property
    def state(self) -> str:
        """The phase or verdict."""
        return self.phase or self.verdict or "pending"

    @property
    def is_finished(self) -> bool:
        return bool(self.verdict) and not self.phase


class Checklist(Struct, frozen=True, kw_only=True):
    """A running or finished test."""

    id: str
    task: Task
    project: str
    mode: str
    began_wall: float
    speed: float = 1.0  # Of the session clock, relative to real time.
    rows: tuple[ChecklistRow, ...] = ()
    latest_step: str = ""
    is_stopping: bool = False
    summary: ResultSummary | None = None  # None until the test has ended.
    rollback: Outcome = Outcome.COMPLETE
    notes: tuple[tuple[str, str], ...] = ()  # Labeled facts that follow the summary, such as the report's path.

    @property
    def is_running(self) -> bool:
        return self.summary is None

    @property
    def verdict(self) -> str:
        """The overall verdict without its explanation, or an empty string while the test is running."""
        return "" if self.summary is None else self.summary.verdict.partition(":")[0]

    def find_row(self, name: str) -> ChecklistRow | None:
        return next((row for row in self.rows if row.name == name), None)

    def list_failures(self) -> tuple[str, ...]:
        """Return the `--only` names of the scenarios that failed or were inconclusive."""
        rows = (row for row in self.rows if row.status in (CheckStatus.FAIL, CheckStatus.UNKNOWN))
        return tuple(dict.fromkeys(row.rerun_as for row in rows if row.rerun_as))

    def describe_progress(self, now: float | None) -> str:
        """Return text such as `2/9 · ~8min left`. Without `now`, the time is omitted."""
        if self.is_stopping:
            return "stopping"
        if not self.rows:
            return "starting"
        planned = [row for row in self.rows if row.estimate_s]
        counts = f"{sum(row.is_finished for row in planned)}/{len(planned)}"
        if now is None or not planned:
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
