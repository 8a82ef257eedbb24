"""The verdict of `experiment tune`: whether a candidate is safe and shortens the outage, or needs more runs."""

import math
import statistics
from collections.abc import Sequence

from msgspec import Struct

from console.model.checks import CheckResult, CheckStatus, merge_results
from console.model.consistency import Verdict
from console.model.experiment import Status
from console.model.labeled_enum import LabeledEnum
from console.model.session.listed_rows import ComparisonRow
from console.reports.run_comparison import (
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
from console.reports.significance import calculate_p_value, is_beyond_noise
from console.storage.runs import StoredRun
from console.util.formatting import format_duration
from console.util.structs import replace

from .result import TuningCost

MAX_UNCLEAR_RUNS = 8  # per side; runs are added up to this number while the verdict is unclear
OUTAGE_METRICS = (OUTAGE_METRIC, WRITE_STALL_METRIC, TSO_STALL_METRIC)
RELEVANT_RATIO = 2.0  # runs are added until a change of this size is either found or ruled out
MIN_RECOVERY_REGRESSION = 1.5  # ratio of the median times to recover
SUSPICION_LEVEL = 0.1  # a two-sided p-value below this justifies more runs, but no verdict
REGRESSION_CHECK = "no-regression"
GAIN_CHECK = "outage-shorter"
# A gain quotes the median of the runs' longest values.
_MEDIAN_NAMES = {OUTAGE_METRIC.name: "median outage", WRITE_STALL_METRIC.name: "median write stall"}


class TuningVerdict(LabeledEnum):
    IMPROVED = "improved"
    NO_DIFFERENCE = "no-significant-difference", "no significant difference"
    WORSE = "worse"
    UNSAFE = "unsafe"  # it violated consistency, crashed a server, or has incompatible leases
    INCONCLUSIVE = "inconclusive"

    @property
    def status(self) -> CheckStatus:
        if self is TuningVerdict.INCONCLUSIVE:
            return CheckStatus.UNKNOWN
        return CheckStatus.PASS if self is TuningVerdict.IMPROVED else CheckStatus.FAIL


class TuningSide(Struct, frozen=True):
    """The runs of the baseline or the candidate, each with the cost measured in its lab.

    An unsafe candidate or an interrupt ends the comparison early, so `runs` can be empty, or one shorter than `costs`.
    """

    name: str
    settings: tuple[str, ...]  # for the candidate, only the settings added to the baseline
    runs: Sequence[StoredRun]
    costs: Sequence[TuningCost]
    has_unstored_violation: bool = False  # an interrupted run, which is not in `runs`, violated consistency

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
    verdict: TuningVerdict
    reason: str
    speedup: float | None = None  # the ratio of the median outages; None unless it is an improvement
    is_unclear: bool = False  # more runs could change the verdict
    metric: Metric = OUTAGE_METRIC  # the one that the reason quotes


def evaluate_candidate(baseline: TuningSide, candidate: TuningSide, stop_reason: str = "") -> Evaluation:
    """Return the verdict on the runs so far.

    Args:
        stop_reason: Why the comparison ended early. Only a safety check can give a verdict then.
    """
    gap = stop_reason or _find_missing_evidence(baseline, candidate)
    results = [check_safety(candidate), _build_result("runs-comparable", CheckStatus.UNKNOWN, gap)]
    improved: list[Metric] = []
    if not gap:
        rows = compare_runs(baseline.runs, candidate.runs).rows
        better = {row.name for row in rows if row.better}
        improved = [metric for metric in OUTAGE_METRICS if metric.name in better]
        no_gain = "" if improved else "the outages differ by no more than run-to-run noise"
        results.append(_check_regressions(baseline, candidate, rows, improved))
        results.append(_build_result(GAIN_CHECK, CheckStatus.FAIL, no_gain))

    merged = merge_results(results)
    if merged.status is CheckStatus.PASS:
        # One-second samples can understate a short outage, so the speedup is the smallest gain.
        gains = [_describe_gain(metric, baseline, candidate) for metric in improved]
        smallest = min(gains, key=lambda gain: gain.speedup or math.inf)
        # The reason quotes the outage that the progress and the chart show, unless that was too short to measure.
        return replace(gains[0], speedup=smallest.speedup) if gains[0].speedup else smallest
    if merged.status is CheckStatus.UNKNOWN:
        return Evaluation(TuningVerdict.INCONCLUSIVE, merged.explanation, is_unclear=merged.name == REGRESSION_CHECK)
    if merged.name == GAIN_CHECK:
        is_unclear = any(_may_differ(metric, baseline, candidate) for metric in OUTAGE_METRICS)
        return Evaluation(TuningVerdict.NO_DIFFERENCE, merged.explanation, is_unclear=is_unclear)
    verdict = TuningVerdict.WORSE if merged.name == REGRESSION_CHECK else TuningVerdict.UNSAFE
    return Evaluation(verdict, merged.explanation)


def check_safety(candidate: TuningSide) -> CheckResult:
    """Check that no run so far has shown the candidate to be unsafe."""
    danger = ""
    if Verdict.VIOLATED in candidate.consistency or candidate.has_unstored_violation:
        danger = "the candidate violated consistency"
    elif any(run.facts.get("crashes") for run in candidate.runs) or any(cost.crashes for cost in candidate.costs):
        danger = "a server crashed with the candidate's settings"
    # These stores were started with their leases, so the reported values are the effective ones.
    elif any(cost.settings.has_lease_conflict for cost in candidate.costs):
        danger = "one store's lease outlasts another store's election timeout, which allows stale reads"
    return _build_result("candidate-safe", CheckStatus.FAIL, danger)


def _build_result(name: str, status: CheckStatus, problem: str) -> CheckResult:
    """Return a result with `status` if there is a problem, or else a pass."""
    return CheckResult(name, status if problem else CheckStatus.PASS, problem)


def _check_regressions(
    baseline: TuningSide, candidate: TuningSide, rows: Sequence[ComparisonRow], improved: Sequence[Metric]
) -> CheckResult:
    name = REGRESSION_CHECK
    tolerated = [RECOVERY_METRIC.name] if _is_recovery_similar(baseline, candidate) else []
    worse = [row.name for row in rows if row.better is False and row.name not in tolerated]
    if "status" in worse:
        rejected = [run for run in candidate.runs if run.status != Status.CONFIRMED]
        return CheckResult(name, CheckStatus.FAIL, f"only the candidate failed the experiment: {rejected[0].why}")
    if worse:
        return CheckResult(name, CheckStatus.FAIL, f"the candidate is worse in {worse[0]}")
    gain = f"is better in {improved[0].name}, but " if improved else ""
    for metric in list_metrics(baseline.runs[0]):
        if metric.name not in tolerated and _may_be_worse(metric, baseline, candidate):
            return CheckResult(name, CheckStatus.UNKNOWN, f"the candidate {gain}may be worse in {metric.name}")
    return CheckResult(name, CheckStatus.PASS)


def _find_missing_evidence(baseline: TuningSide, candidate: TuningSide) -> str:
    if obstacle := find_obstacle(baseline.runs, candidate.runs):
        return obstacle
    if any(verdict != Verdict.VALID for verdict in candidate.consistency):
        return "a consistency check of the candidate was inconclusive"
    if any(run.outage_s is None for run in (*baseline.runs, *candidate.runs)):
        return "the outage of a run was not measured"
    for metric in (*OUTAGE_METRICS, RECOVERY_METRIC):
        if metric.list_values(baseline.runs) and len(metric.list_values(candidate.runs)) < len(candidate.runs):
            return f"a run of the candidate has no measurement of {metric.name}"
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
    if is_much_worse or is_beyond_noise(before, after, resolution, SUSPICION_LEVEL):
        return True
    # One very bad run adds variance, which must not hide a regression that the other runs show.
    *others, _ = sorted(after, reverse=metric.more_is_better)
    return is_beyond_noise(before, [*others, others[-1]], resolution, SUSPICION_LEVEL)


def format_outage(seconds: float, metric: Metric = OUTAGE_METRIC) -> str:
    """Format a duration. The client outage has whole seconds, like its samples and its chart label."""
    return format_duration(seconds) if seconds and metric is OUTAGE_METRIC else f"{seconds:.1f}s"


def _describe_gain(metric: Metric, baseline: TuningSide, candidate: TuningSide) -> Evaluation:
    before = statistics.median(metric.list_values(baseline.runs))
    after = statistics.median(metric.list_values(candidate.runs))
    name = _MEDIAN_NAMES.get(metric.name, metric.name)
    reason = f"{name} fell from {format_outage(before, metric)} to {format_outage(after, metric)}"
    if not after:
        return Evaluation(TuningVerdict.IMPROVED, reason, metric=metric)
    speedup = round(before / after, 1)
    return Evaluation(TuningVerdict.IMPROVED, reason, speedup, metric=metric)
