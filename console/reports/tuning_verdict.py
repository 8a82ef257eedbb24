"""The verdict of `experiment tune`: whether a candidate is safe and shortens the outage, or needs more runs."""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence

from msgspec import Struct

from console.model.consistency import Verdict
from console.model.exit_codes import ExitCode
from console.model.experiment import Status
from console.model.labeled_enum import LabeledEnum
from console.model.tuning import TuningCost
from console.storage.runs import StoredRun

from .run_comparison import (
    MIN_RUNS,
    OUTAGE_METRIC,
    RECOVERY_METRIC,
    TSO_STALL_METRIC,
    WRITE_STALL_METRIC,
    Metric,
    compare_runs,
    find_obstacle,
    find_resolution,
    list_metrics,
)
from .significance import calculate_p_value, is_beyond_noise

MAX_UNCLEAR_RUNS = 8  # per side; runs are added up to this number while the verdict is unclear
OUTAGE_METRICS = (OUTAGE_METRIC, WRITE_STALL_METRIC, TSO_STALL_METRIC)
RELEVANT_RATIO = 2.0  # runs are added until a change of this size is either found or ruled out
MIN_RECOVERY_REGRESSION = 1.5  # ratio of the median times to recover
SUSPICION_LEVEL = 0.1  # a two-sided p-value below this justifies more runs, but no verdict


class TuningVerdict(LabeledEnum):
    """The conclusion about a candidate."""

    IMPROVED = "improved"
    NO_DIFFERENCE = "no-significant-difference", "no significant difference"
    WORSE = "worse"
    UNSAFE = "unsafe"  # it violated consistency, crashed a server, or has incompatible leases
    INCONCLUSIVE = "inconclusive"

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of the command."""
        if self is TuningVerdict.INCONCLUSIVE:
            return ExitCode.NOT_RUN
        return ExitCode.OK if self is TuningVerdict.IMPROVED else ExitCode.CHECK_FAILED


class TuningSide(Struct, frozen=True):
    """The runs of the baseline or the candidate, each with the cost measured in its lab.

    An unsafe candidate ends the comparison early, so `runs` can be empty, or one shorter than `costs`.
    """

    name: str
    settings: tuple[str, ...]  # for the candidate, only the settings added to the baseline
    runs: Sequence[StoredRun]
    costs: Sequence[TuningCost]

    @property
    def median_run(self) -> StoredRun:
        """The run with the median outage, whose throughput is shown. The side must have a run."""
        runs = sorted(self.runs, key=lambda run: max(run.outage_s or 0.0, run.facts.get("tso_stall_s") or 0.0))
        return runs[(len(runs) - 1) // 2]

    @property
    def consistency(self) -> list[str]:
        """The verdict of each run's consistency check."""
        return [str((run.facts.get("consistency") or {}).get("verdict", Verdict.UNKNOWN.value)) for run in self.runs]


class Evaluation(Struct, frozen=True):
    """A verdict with its reason."""

    verdict: TuningVerdict
    reason: str
    speedup: float | None = None  # the ratio of the median outages; None unless it is an improvement
    is_unclear: bool = False  # more runs could change the verdict


def evaluate_candidate(baseline: TuningSide, candidate: TuningSide) -> Evaluation:
    """Return the verdict on the runs so far. Safety is checked first, then regressions, then improvements."""
    if danger := find_danger(candidate):
        return Evaluation(TuningVerdict.UNSAFE, danger)
    if obstacle := _find_missing_evidence(baseline, candidate):
        return Evaluation(TuningVerdict.INCONCLUSIVE, obstacle)

    rows = compare_runs(baseline.runs, candidate.runs).rows
    tolerated = [RECOVERY_METRIC.name] if _is_recovery_similar(baseline, candidate) else []
    worse = [row.name for row in rows if row.better is False and row.name not in tolerated]
    if "status" in worse:
        rejected = [run for run in candidate.runs if run.status != Status.CONFIRMED]
        return Evaluation(TuningVerdict.WORSE, f"only the candidate failed the experiment: {rejected[0].why}")
    if worse:
        return Evaluation(TuningVerdict.WORSE, f"the candidate is worse in {worse[0]}")

    better = {row.name for row in rows if row.better}
    improved = [metric for metric in OUTAGE_METRICS if metric.name in better]
    if not improved:
        is_unclear = any(_may_differ(metric, baseline, candidate) for metric in OUTAGE_METRICS)
        reason = "the outages differ by no more than run-to-run noise"
        return Evaluation(TuningVerdict.NO_DIFFERENCE, reason, is_unclear=is_unclear)
    for metric in list_metrics(baseline.runs[0]):
        if metric.name not in tolerated and _may_be_worse(metric, baseline, candidate):
            reason = f"the candidate is better in {improved[0].name}, but may be worse in {metric.name}"
            return Evaluation(TuningVerdict.INCONCLUSIVE, reason, is_unclear=True)
    # One-second samples can understate a short outage, so report the smallest gain.
    gains = [_describe_gain(metric, baseline, candidate) for metric in improved]
    return min(gains, key=lambda gain: gain.speedup or math.inf)


def find_danger(candidate: TuningSide) -> str:
    """Return why the candidate is unsafe, or an empty string. A single unsafe run is sufficient."""
    if Verdict.VIOLATED in candidate.consistency:
        return "the candidate violated consistency"
    if any(run.facts.get("crashes") for run in candidate.runs) or any(cost.crashes for cost in candidate.costs):
        return "a server crashed with the candidate's settings"
    # These stores were started with their leases, so the reported values are the effective ones.
    if any(cost.settings.has_lease_conflict for cost in candidate.costs):
        return "one store's lease outlasts another store's election timeout, which allows stale reads"
    return ""


def _find_missing_evidence(baseline: TuningSide, candidate: TuningSide) -> str:
    if obstacle := find_obstacle(baseline.runs, candidate.runs):
        return obstacle
    if any(verdict != Verdict.VALID for verdict in candidate.consistency):
        return "a consistency check of the candidate was inconclusive"
    if any(run.outage_s is None for run in (*baseline.runs, *candidate.runs)):
        return "the outage of a run was not measured"
    return ""


def _is_recovery_similar(baseline: TuningSide, candidate: TuningSide) -> bool:
    """Return whether the time to recover after the revert grew too little to count as a regression.

    That time is mostly the server's startup, which clients do not wait for. It varies so little that even a harmless
    difference of a second or two is statistically significant, so this compares the ratio of the medians instead.
    """
    before = RECOVERY_METRIC.list_values(baseline.runs)
    after = RECOVERY_METRIC.list_values(candidate.runs)
    if not before or not after:
        return False
    return statistics.median(after) < MIN_RECOVERY_REGRESSION * statistics.median(before)


def _may_differ(metric: Metric, baseline: TuningSide, candidate: TuningSide) -> bool:
    """Return whether a duration may have changed.

    This is true if the difference is nearly significant, or if the t-test cannot rule out a large improvement.
    """
    before = metric.list_values(baseline.runs)
    after = metric.list_values(candidate.runs)
    if min(len(before), len(after)) < MIN_RUNS:
        return False
    resolution = find_resolution(metric.unit, [*before, *after])
    if is_beyond_noise(before, after, resolution, SUSPICION_LEVEL):
        return True
    # This tests whether the baseline is `RELEVANT_RATIO` times the candidate. A high p-value leaves that possible.
    return calculate_p_value(before, after, resolution, RELEVANT_RATIO) >= SUSPICION_LEVEL / 2


def _may_be_worse(metric: Metric, baseline: TuningSide, candidate: TuningSide) -> bool:
    """Return whether a metric is worse with borderline significance, or its median is much worse."""
    before = metric.list_values(baseline.runs)
    after = metric.list_values(candidate.runs)
    if metric.more_is_better is None or min(len(before), len(after)) < MIN_RUNS:
        return False
    resolution = find_resolution(metric.unit, [*before, *after])
    # Order the sides so that `larger` exceeds `smaller` exactly if the candidate is worse.
    smaller, larger = (after, before) if metric.more_is_better else (before, after)
    if statistics.median(larger) <= statistics.median(smaller) + resolution:
        return False
    is_much_worse = statistics.median(larger) >= RELEVANT_RATIO * max(*smaller, resolution)
    return is_much_worse or is_beyond_noise(before, after, resolution, SUSPICION_LEVEL)


def _describe_gain(metric: Metric, baseline: TuningSide, candidate: TuningSide) -> Evaluation:
    before = statistics.median(metric.list_values(baseline.runs))
    after = statistics.median(metric.list_values(candidate.runs))
    reason = f"{metric.name} fell from {before:.1f}s to {after:.1f}s"
    if not after:
        return Evaluation(TuningVerdict.IMPROVED, reason)
    speedup = round(before / after, 1)
    return Evaluation(TuningVerdict.IMPROVED, f"{reason}, {speedup:g}x shorter", speedup)
