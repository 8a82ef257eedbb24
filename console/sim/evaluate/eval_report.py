"""Renders evaluation results as Markdown and checks them against thresholds.

The input is the `dev eval --json` result. Its keys are defined in `figures.py`, where the `...Figures` types hold the
metrics, and a "flight" is one simulated run.
"""

from collections.abc import Iterator, Mapping, Sequence
from string.templatelib import Template
from typing import Any

from console.util.markdown import build_list, build_table, render_page

from .figures import (
    BaselineFigures,
    Calibration,
    EvalResult,
    ModeFigures,
    SequenceFigures,
    SqlOutageScore,
    TimeFigures,
)
from .shown_causes import CORRECT_LABEL, WRONG_LABEL, format_correct_total, format_wrong_causes, format_wrong_total

# Thresholds, which fail `make eval-quick`. They are just below the results for seed 1, with room for one more mistake.
# The evaluation is deterministic, so only a code change can violate them.
FLOOR_BY_METRIC = {"both_top1": 0.96, "component_top1": 0.96, "recall": 0.96, "precision": 0.96}
BUSY_FLOOR_BY_METRIC = {"both_top1": 0.70, "recall": 0.75, "precision": 0.88}  # based on only ten faults
CEILING_BY_METRIC = {"brier": 0.04}
DETECTION_CEILING_S_BY_FAMILY = {"crash": 0.5, "silence": 2.0, "pd-leader": 2.0, "grey": 5.0}  # for the median
SEQUENCE_FLOOR_BY_METRIC = {
    "stated_right": 1.0,  # fraction of explicit faults diagnosed correctly
    "felt_named": 0.95,  # fraction of gray faults with client impact diagnosed correctly
}
SEQUENCE_CEILING_BY_METRIC = {
    "without_cause": 0,  # incidents that match no injected fault
    "renamed": 0,  # confident diagnoses that were revised
}

# Aims, which are only printed next to the results. Measure them on seeds that were never used for tuning.
DETECTION_AIM_S_BY_FAMILY = {"crash": 0.5, "silence": 2.0, "grey": 10.0, "pd-leader": 2.0}
TOP1_AIM = 0.95
BRIER_AIM = 0.05
WRONG_CAUSE_AIM = 0.02  # fraction of faults for which a wrong cause is shown with confidence


def list_violations(result: EvalResult) -> list[str]:
    """Return a message for each metric that violates its threshold."""
    violations: list[str] = []
    for mode, metrics in result["modes"].items():
        violations += _check_limits(mode, metrics, FLOOR_BY_METRIC, CEILING_BY_METRIC)
        violations += _check_detection_times(mode, metrics)
    for mode, metrics in result["busy"].items():
        violations += _check_limits(f"{mode}, busy", metrics, BUSY_FLOOR_BY_METRIC, {})
    if "sequences" in result:
        violations += _check_limits(
            "sequences", result["sequences"], SEQUENCE_FLOOR_BY_METRIC, SEQUENCE_CEILING_BY_METRIC
        )
    for score in result.get("sql_outages", ()):
        if not score["is_correct"]:
            violations.append(
                f"SQL outages: {score['name']} gave {score['diagnosis']} (detected: {score['detected_s']})"
            )
    return violations


def _check_detection_times(mode: str, metrics: ModeFigures) -> Iterator[str]:
    for family, max_seconds in DETECTION_CEILING_S_BY_FAMILY.items():
        times = metrics["time_to_detect_s"].get(family)
        if not times or not times["n"]:
            continue
        median_s = times["median"]  # None if at least half of the faults were missed
        if median_s is None or median_s > max_seconds:
            yield f"{mode}: median time to detect {family} is {median_s}s, above {max_seconds}s"


def _check_limits(
    title: str, metrics: Mapping[str, Any], floors: Mapping[str, float], ceilings: Mapping[str, float]
) -> Iterator[str]:
    for name, floor in floors.items():
        if metrics[name] is not None and metrics[name] < floor:
            yield f"{title}: {name} is {metrics[name]:.2f}, below {floor:.2f}"
    for name, ceiling in ceilings.items():
        if metrics[name] is not None and metrics[name] > ceiling:
            yield f"{title}: {name} is {metrics[name]:g}, above {ceiling:g}"


def render_markdown(result: EvalResult, took_s: float | None = None) -> str:
    """Render the report: summary, results against aims, detection times, calibration, confusions and mistakes."""
    blocks = [t"# Evaluation", *_format_header(result, took_s)]
    for mode, metrics in result["modes"].items():
        blocks += [t"## {mode}", _format_headline(metrics), _format_times(metrics), *_format_calibration(metrics)]
    for mode, metrics in result["busy"].items():
        blocks += [t"## {mode}, on a busy host", _format_headline(metrics), *_format_calibration(metrics)]
    if "sequences" in result:
        blocks += [t"## Sequences, host-aware", *_format_sequences(result["sequences"])]
    if "sql_outages" in result:
        blocks += [t"## SQL outages and controls", _format_sql_outages(result["sql_outages"])]
    if result["baselines"]:
        blocks += [t"## Simple baselines on the same runs", _format_baselines(result["baselines"])]
    for mode, metrics in result["modes"].items():
        blocks += [t"## Diagnoses by scenario: {mode}", _format_confusion(metrics["confusion"])]
    return render_page(*blocks, t"## Mistakes", _list_mistakes(result["flights"]))


def _format_header(result: EvalResult, took_s: float | None) -> list[Template]:
    first_mode: Mapping[str, Any] = next(iter(result["modes"].values()), {})
    seeds = ", ".join(str(s) for s in result["seeds"])
    summary = f"{first_mode.get('flights', 0)} runs ({first_mode.get('controls', 0)} controls), seeds {seeds}, "
    summary += f"{result['simulated_s'] / 3600:.1f} simulated hours"
    if took_s is not None:
        summary += f" in {took_s:.0f}s"
    caveat = t"These are catalog faults on a simulated cluster; the results are not comparable with real incidents."
    return [t"{summary}.", caveat]


def _format_headline(metrics: ModeFigures) -> Template:
    rows = []
    for family, aim in DETECTION_AIM_S_BY_FAMILY.items():
        times = metrics["time_to_detect_s"].get(family)
        if times:
            rows.append((f"detect, {family}: median / p95", _format_median_and_p95(times), f"< {aim:g}s"))

    rows += [
        (
            "fault and component top-1",
            f"{_format_share(metrics['both_top1'])} {metrics['both_top1_interval_95'] or ''}",
            f">= {TOP1_AIM:.0%}",
        ),
        ("fault top-1 / top-3", f"{_format_share(metrics['fault_top1'])} / {_format_share(metrics['fault_top3'])}", ""),
        ("component top-1", _format_share(metrics["component_top1"]), ""),
        ("both, before the revert", _format_share(metrics["both_while_it_lasts"]), ""),
        ("injected faults excluded", format_excluded(metrics["left_out"]), ""),
        ("Brier", str(metrics["brier"]), f"<= {BRIER_AIM}"),
        ("precision / recall", f"{_format_share(metrics['precision'])} / {_format_share(metrics['recall'])}", ""),
        (
            "false alarms in controls",
            f"{metrics['false_alarms_in_controls']} in {metrics['quiet_days']} days (95%: below "
            f"{metrics['false_alarms_per_day_upper_95']} a day)",
            "0",
        ),
        ("onset error: median / p95", _format_median_and_p95(metrics["onset_error_s"]), ""),
    ]
    if metrics["shown"]["n"]:
        rows.append((WRONG_LABEL, format_wrong_total(metrics["shown"]), f"<= {WRONG_CAUSE_AIM:.0%}"))
        rows.append((CORRECT_LABEL, format_correct_total(metrics["shown"]), ""))
    return build_table(("number", "reached", "aim"), rows)


def format_excluded(count_by_reason: Mapping[str, int]) -> str:
    """Format the number of injected faults excluded from a score, with the reasons."""
    reasons = [f"{count}: {reason}" for reason, count in count_by_reason.items() if count]
    return f"{sum(count_by_reason.values())} ({'; '.join(reasons)})" if reasons else "none"


def _format_sequences(metrics: SequenceFigures) -> list[Template]:
    explicit_faults = f"{metrics['stated_right']:.1%} of {metrics['stated']}"
    gray_faults = f"{metrics['felt_named']:.1%} of {metrics['felt']}"
    excluded_faults = f"{format_excluded(metrics['left_out'])}, {metrics['left_out_named']} of them diagnosed"
    rows = [
        ("explicit faults: one incident, correct cause and onset", explicit_faults, "100%"),
        ("gray faults with client impact, diagnosed", gray_faults, f">= {TOP1_AIM:.0%}"),
        ("injected faults excluded", excluded_faults, ""),
        ("incidents without a cause", str(metrics["without_cause"]), "0"),
        ("confident diagnoses revised", str(metrics["renamed"]), "0"),
    ]
    return [build_table((f"{metrics['sequences']} sequences", "reached", "aim"), rows), build_list(metrics["mistakes"])]


def _format_sql_outages(scores: Sequence[SqlOutageScore]) -> Template:
    rows = []
    for score in scores:
        detected = "-" if score["detected_s"] is None else _format_seconds(score["detected_s"])
        rows.append(
            (score["name"], score["seed"], score["diagnosis"], detected, "yes" if score["is_correct"] else "no")
        )
    return build_table(("Case", "Seed", "Diagnosis", "Time to detect", "Correct"), rows)


def _format_times(metrics: ModeFigures) -> Template:
    rows = []
    for family, times in metrics["time_to_detect_s"].items():
        rows.append((f"fused, {family}", *_format_time_cells(times), str(times["missed"])))
    for source, source_times in metrics["per_vantage_s"].items():
        rows.append((f"{source} alone", *_format_time_cells(source_times), ""))
    return build_table(("time to detect", "n", "median", "p95", "missed"), rows)


def _format_calibration(metrics: ModeFigures) -> list[Template]:
    rows = []
    for bucket in metrics["reliability"]:
        confidence_range = f"{bucket['from']:.1f} to {bucket['to']:.1f}"
        mean_confidence = _format_share(bucket["said"])
        accuracy = _format_share(bucket["right"])
        rows.append((confidence_range, str(bucket["n"]), mean_confidence, accuracy))
    table = build_table(("confidence", "n", "mean confidence", "correct"), rows)
    return [table, _format_correction(metrics["calibration"])]


def _format_correction(calibration: Calibration | None) -> Template:
    if calibration is None:
        return t""
    line = t"slope {calibration['slope']}, intercept {calibration['intercept']}"
    return (
        t"Best correction (slope 1 and intercept 0 mean none): {line}; Brier score with it "
        t"{calibration['brier']}, cross-validated."
    )


def _format_baselines(by_name: Mapping[str, BaselineFigures]) -> Template:
    titles = ("baseline", "both top-1", "fault", "component", "recall", "precision", "median to detect")
    rows = [
        (
            name,
            _format_share(metrics["both_top1"]),
            _format_share(metrics["fault_top1"]),
            _format_share(metrics["component_top1"]),
            _format_share(metrics["recall"]),
            _format_share(metrics["precision"]),
            _format_seconds(metrics["time_to_detect_s"]["median"]),
        )
        for name, metrics in by_name.items()
    ]
    return build_table(titles, rows)


def _format_confusion(by_scenario: Mapping[str, Mapping[str, int]]) -> Template:
    rows = []
    for scenario, counts in by_scenario.items():
        rows.append((scenario, ", ".join(f"{diagnosis} {count}" for diagnosis, count in counts.items())))
    return build_table(("scenario", "diagnoses"), rows)


def _list_mistakes(scores: list[Mapping[str, Any]]) -> Template:
    """List the wrong diagnoses and false alarms. Each score holds the fields of a `FlightScore`, and its mode."""
    lines = []
    for score in scores:
        host = " busy" if score["busy"] else ""
        title = f"{score['mode']}: {score['name']} {score['severity']} {score['load']}{host} seed {score['seed']}"
        accepted_faults = score["wanted"]
        diagnosed_fault = score["said"]
        false_alarms = score["needless"]

        is_correct = score["fault_top1"] and score["component_top1"]
        if accepted_faults and not is_correct:
            expected = f"{'/'.join(accepted_faults)} {score['component']}"
            diagnosis = "nothing"
            if diagnosed_fault:
                diagnosis = f"{diagnosed_fault} {score['said_component']} ({score['confidence']:.2f})"
            lines.append(t"{title}: {expected}, diagnosed {diagnosis}")
        if (shown := score["shown"]) and shown["wrong"]:
            lines.append(t"{title}: {format_wrong_causes(shown['wrong'], shown['wrong_s'])}")
        lines += [t"{title}: false alarm {alarm}" for alarm in false_alarms]
    return build_list(lines) if lines else t"None."


def _format_time_cells(times: TimeFigures) -> tuple[str, str, str]:
    return str(times["n"]), _format_seconds(times["median"]), _format_seconds(times["p95"])


def _format_median_and_p95(times: TimeFigures) -> str:
    return f"{_format_seconds(times['median'])} / {_format_seconds(times['p95'])}"


def _format_share(value: float | None) -> str:
    return "-" if value is None else f"{value:.1%}"


def _format_seconds(value: float | None) -> str:
    return "missed" if value is None else f"{value:.2f}s"
