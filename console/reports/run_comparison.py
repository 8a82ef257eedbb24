"""Compares two series of runs, such as before and after an upgrade. Differences within the noise are ignored.

Each row's `better` is True if the second series is better, False if it is worse, and None if neither can be said.
"""

import statistics
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from msgspec import Struct

from console.model.component import Role
from console.model.experiment import Status, shorten_status
from console.model.fault import Outcome
from console.model.results.run_behaviour import format_number
from console.model.results.run_facts import PHASES, RunFacts
from console.model.results.run_values import MeasureKey
from console.model.session.listed_rows import Comparison, ComparisonRow, ReportEntry
from console.storage.runs import StoredRun
from console.tikv.names import guess_role
from console.util.formatting import compact_units, format_utc, join_words
from console.util.markdown import build_table, render_page
from console.util.safe_output import clean_line
from console.util.structs import replace

from .significance import is_beyond_noise

MIN_RUNS = 3  # minimum runs per series for estimating noise
SAMPLE_PERIOD_S = 1.0  # the resolution of measured durations
NOISE_SHARE = 0.05  # the resolution of other metrics, as a fraction of their value
_MISSING = "—"
_PASS_WORDS = {True: "PASS", False: "FAIL", None: "?"}
_MORE_IS_BETTER: dict[str, bool] = {
    MeasureKey.THROUGHPUT: True,
    MeasureKey.LATENCY: False,
    MeasureKey.ERRORS: False,
    MeasureKey.COVERAGE: True,
}
Series = Sequence[StoredRun]  # Repeated runs of one experiment.
_PROGRAM_BY_ROLE: dict[str, str] = {Role.STORE: "TiKV", Role.PD: "PD", Role.TIDB: "TiDB", Role.TIFLASH: "TiFlash"}


class Metric(Struct, frozen=True):
    name: str
    read: Callable[[StoredRun], float | None]
    unit: str = ""
    more_is_better: bool | None = None  # None if the metric is informational
    is_always_shown: bool = False  # Otherwise its row is a detail unless the difference is significant.

    def list_values(self, runs: Series) -> list[float]:
        """Return the metric's value for each run that measured it."""
        return [value for value in map(self.read, runs) if value is not None]


OUTAGE_METRIC = Metric("longest outage", lambda run: run.outage_s, "s", more_is_better=False, is_always_shown=True)
RECOVERY_METRIC = Metric("time to recover", lambda run: run.recovery_s, "s", more_is_better=False, is_always_shown=True)
TSO_STALL_METRIC = Metric("transactions blocked", lambda run: run.facts.get("tso_stall_s"), "s", more_is_better=False)
WRITE_STALL_METRIC = Metric(
    "longest write stall",
    lambda run: (run.facts.get("consistency") or {}).get("longest_gap_s"),
    "s",
    more_is_better=False,
)


def compare_runs(first: Series, second: Series, names: tuple[str, str] = ("first", "second")) -> Comparison:
    """Compare the outcomes, metrics and criteria of two series. Differences are second minus first."""
    compare_texts = partial(_compare_texts, first, second)
    rows = [
        compare_texts("experiment", lambda run: run.experiment),
        compare_texts("versions", _describe_versions),
        ComparisonRow("runs", str(len(first)), str(len(second))),
        _compare_outcomes(
            "status", first, second, lambda run: shorten_status(run.status), shorten_status(Status.CONFIRMED)
        ),
        _compare_outcomes("rollback", first, second, lambda run: run.rollback, Outcome.COMPLETE),
        *(_compare_metric(metric, first, second) for metric in list_metrics(first[0])),
        *_compare_criteria(first, second),
        ComparisonRow("began", format_utc(first[0].began_wall), format_utc(second[0].began_wall), is_detail=True),
        compare_texts("cluster", lambda run: f"{run.mode} {run.project}".strip(), is_detail=True),
        compare_texts("targets allowed", lambda run: str(run.max_targets) if run.mode else "", is_detail=True),
        # The components that the faults targeted, and those that were affected.
        compare_texts("meant", lambda run: ", ".join(run.facts.get("intended") or ()), is_detail=True),
        compare_texts("deviated", lambda run: ", ".join(run.facts.get("deviated") or ()), is_detail=True),
    ]
    obstacle = find_obstacle(first, second)
    return Comparison(
        build_entry(first[0]),
        build_entry(second[0]),
        tuple(rows),
        (_read_throughput_samples(first[0].facts), _read_throughput_samples(second[0].facts)),
        verdict=_describe_verdict(rows, obstacle, names[1]),
        names=names,
        is_worse=_evaluate_worse(rows, obstacle),
    )


def build_entry(run: StoredRun) -> ReportEntry:
    """Return a run's summary for report lists."""
    return ReportEntry(
        id=run.id,
        experiment=clean_line(run.experiment, 200),
        status=run.status,
        rollback=run.rollback,
        why=clean_line(run.why, 400),
        mode=run.mode,
        began_wall=run.began_wall,
        took_s=run.ended_wall - run.began_wall,
        detection_s=run.detection_s,
        recovery_s=run.recovery_s,
    )


def to_markdown(comparison: Comparison, *, with_details: bool = False) -> str:
    first, second = comparison.names
    shown_rows = [row for row in comparison.rows if with_details or not row.is_detail]
    cells = [(row.name, *row.labels, _describe_difference(row)) for row in shown_rows]
    return render_page(
        t"# {comparison.first.id} ({first}) and {comparison.second.id} ({second})",
        t"{comparison.verdict}",
        build_table(("", first, second, f"{second} minus {first}"), cells),
    )


def find_obstacle(first: Series, second: Series) -> str:
    """Return why the two series cannot be compared, or an empty string if they can."""
    runs = [*first, *second]
    if len({run.experiment for run in runs}) > 1:
        return "these are runs of different experiments"
    if {run.id for run in first} & {run.id for run in second}:
        return "both sides have the same runs"
    for run in runs:
        if run.status == Status.FAILED:
            return f"run {run.id} was inconclusive"
    if min(len(first), len(second)) < MIN_RUNS:
        return f"estimating noise requires {MIN_RUNS} runs per side (`experiment run --repeat {MIN_RUNS}`)"
    return ""


def _evaluate_worse(rows: Sequence[ComparisonRow], obstacle: str) -> bool | None:
    if obstacle:
        return None
    return any(row.better is False for row in rows)


def _describe_verdict(rows: Sequence[ComparisonRow], obstacle: str, second_name: str) -> str:
    if obstacle:
        return f"The comparison is inconclusive: {obstacle}."
    sentences = []
    for word, better in (("worse", False), ("better", True)):
        if names := [row.name for row in rows if row.better is better]:
            sentences.append(f"The {second_name} is {word} in {join_words(names)}.")
    return " ".join(sentences) or "All differences are within run-to-run noise."


def _describe_difference(row: ComparisonRow) -> str:
    word = {True: ", better", False: ", worse", None: ""}[row.better]
    return f"{row.difference}{word}" if row.difference else ""


def _describe_versions(run: StoredRun) -> str:
    """Return text such as `TiKV 8.5.7, PD 8.5.7`, or an empty string if no versions were stored."""
    versions = run.facts.get("versions") or {}
    programs = {f"{_name_program(run, server)} {version}" for server, version in versions.items()}
    return ", ".join(sorted(programs, reverse=True))


def _name_program(run: StoredRun, server: str) -> str:
    roles = run.facts.get("roles") or {}
    if program := _PROGRAM_BY_ROLE.get(roles.get(server, "")):
        return program
    # Older runs have no roles.
    if any(effect.get("store") == server for effect in run.facts.get("stores") or ()):
        return "TiKV"
    return "TiDB" if guess_role(server) is Role.TIDB else "PD"


def _compare_texts(
    first: Series, second: Series, name: str, read_text: Callable[[StoredRun], str], *, is_detail: bool = False
) -> ComparisonRow:
    first_text = _join_distinct(first, read_text)
    second_text = _join_distinct(second, read_text)
    difference = "" if first_text == second_text else "differs"
    return ComparisonRow(name, first_text, second_text, difference=difference, is_detail=is_detail)


def _join_distinct(runs: Series, read_text: Callable[[StoredRun], str]) -> str:
    texts = dict.fromkeys(read_text(run) for run in runs)
    return clean_line("; ".join(texts), 200) or _MISSING


def _compare_outcomes(
    name: str, first: Series, second: Series, read_text: Callable[[StoredRun], str], good_outcome: str
) -> ComparisonRow:
    """Compare categorical outcomes. A series is better if all its runs have `good_outcome` and the other's do not."""
    first_counts = Counter(map(read_text, first))
    second_counts = Counter(map(read_text, second))
    is_first_good = first_counts.keys() == {good_outcome}
    is_second_good = second_counts.keys() == {good_outcome}
    better = None if is_first_good == is_second_good else is_second_good
    difference = "" if first_counts.keys() == second_counts.keys() else "differs"
    return ComparisonRow(
        name, _format_counts(first_counts), _format_counts(second_counts), difference=difference, better=better
    )


def _format_counts(counts: Counter[str]) -> str:
    if len(counts) == 1:
        return next(iter(counts))
    return ", ".join(f"{count} {word}" for word, count in counts.most_common())


def list_metrics(run: StoredRun) -> list[Metric]:
    metrics = [
        OUTAGE_METRIC,
        WRITE_STALL_METRIC,
        TSO_STALL_METRIC,
        RECOVERY_METRIC,
        Metric("time to detect", lambda each: each.detection_s, "s"),  # This measures the console, not the cluster.
        Metric("throughput during the fault vs. baseline", _read_throughput_percent, "%", more_is_better=True),
    ]
    for behaviour in run.facts.get("behaviour") or ():
        measure = str(behaviour.get("measure"))
        label = MeasureKey.find_label(measure)
        unit = f", {behaviour['unit']}" if behaviour.get("unit") else ""
        for phase in PHASES:
            # Absolute throughput depends on the workload, so it is evaluated above relative to the baseline.
            is_evaluated = phase == "fault" and measure != MeasureKey.THROUGHPUT
            read = partial(_read_behaviour, measure=measure, phase=phase)
            more_is_better = _MORE_IS_BETTER.get(measure) if is_evaluated else None
            metrics.append(Metric(f"{label} {phase}{unit}", read, more_is_better=more_is_better))
    return metrics


def _read_behaviour(run: StoredRun, measure: str, phase: str) -> float | None:
    for behaviour in run.facts.get("behaviour") or ():
        if behaviour.get("measure") == measure:
            value = behaviour.get(phase)
            return value if isinstance(value, (int, float)) else None
    return None


def _read_throughput_percent(run: StoredRun) -> float | None:
    """Return the throughput during the fault as a percentage of the baseline."""
    baseline = _read_behaviour(run, MeasureKey.THROUGHPUT, "baseline")
    under_fault = _read_behaviour(run, MeasureKey.THROUGHPUT, "fault")
    return 100 * under_fault / baseline if baseline and under_fault is not None else None


def _compare_metric(metric: Metric, first: Series, second: Series) -> ComparisonRow:
    first_values = metric.list_values(first)
    second_values = metric.list_values(second)
    row = compare_values(
        metric.name, first_values, second_values, unit=metric.unit, more_is_better=metric.more_is_better
    )
    return replace(row, is_detail=False) if metric.is_always_shown else row


def compare_values(
    name: str, first: Sequence[float], second: Sequence[float], *, unit: str, more_is_better: bool | None
) -> ComparisonRow:
    """Compare two sets of values. Unless the difference is significant, the row is hidden by default (`is_detail`)."""
    first_text = _format_values(first, unit)
    second_text = _format_values(second, unit)
    if not first or not second:
        return ComparisonRow(name, first_text, second_text, is_detail=True)
    delta = statistics.median(second) - statistics.median(first)
    difference = compact_units(f"{format_number(delta, signed=True)} {unit}".strip()) if delta else ""
    has_enough_runs = min(len(first), len(second)) >= MIN_RUNS
    if has_enough_runs and is_beyond_noise(first, second, find_resolution(unit, [*first, *second])):
        has_increased = delta > 0
        better = None if more_is_better is None else has_increased == more_is_better
        return ComparisonRow(name, first_text, second_text, difference=difference, better=better)
    if has_enough_runs and difference:
        difference = "within noise"
    return ComparisonRow(name, first_text, second_text, difference=difference, is_detail=True)


def find_resolution(unit: str, values: Sequence[float]) -> float:
    """Return the smallest meaningful difference for a metric with these values."""
    return SAMPLE_PERIOD_S if unit == "s" else NOISE_SHARE * max(map(abs, values))


def _format_values(values: Sequence[float], unit: str) -> str:
    """Format the median, followed by the range if the values vary."""
    if not values:
        return "not measured"

    def format_value(value: float) -> str:
        return f"{round(value, 1):g}" if unit in ("s", "%") else format_number(value)

    median = compact_units(f"{format_value(statistics.median(values))} {unit}".strip())
    lowest = format_value(min(values))
    highest = format_value(max(values))
    return median if lowest == highest else f"{median} ({lowest} to {highest})"


def _compare_criteria(first: Series, second: Series) -> list[ComparisonRow]:
    names: list[str] = []
    for run in (*first, *second):
        names.extend(str(criterion.get("criterion")) for criterion in run.facts.get("criteria") or ())

    rows = []
    for name in dict.fromkeys(names):
        label = compact_units(clean_line(name, 100))
        row = _compare_outcomes(label, first, second, partial(_read_criterion, name=name), _PASS_WORDS[True])
        is_in_both = _MISSING not in (row.first, row.second)
        better = row.better if is_in_both else None  # A criterion that one series lacks says nothing about it.
        rows.append(replace(row, better=better, is_detail=not row.difference))
    return rows


def _read_criterion(run: StoredRun, name: str) -> str:
    for criterion in run.facts.get("criteria") or ():
        if criterion.get("criterion") == name:
            return _PASS_WORDS[criterion.get("passed")]
    return _MISSING


def _read_throughput_samples(facts: RunFacts) -> tuple[float | None, ...]:
    samples_by_metric = facts.get("series")
    return tuple(samples_by_metric.get("ops") or ()) if isinstance(samples_by_metric, Mapping) else ()
