"""Renders evaluation results as Markdown and checks them against thresholds.

The `make eval-quick` thresholds are just below the results for seed 1, with room for one more mistake. The evaluation
is deterministic, so only a code change can make it fail.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from .figures import (
    BaselineFigures,
    Calibration,
    EvalResult,
    ModeFigures,
    SequenceFigures,
    TimeFigures,
)

FLOOR_BY_MEASURE = {"both_top1": 0.96, "component_top1": 0.96, "recall": 0.96, "precision": 0.96}
BUSY_FLOOR_BY_MEASURE = {"both_top1": 0.70, "recall": 0.75, "precision": 0.88}  # based on only ten faults
CEILING_BY_MEASURE = {"brier": 0.04}
MAX_DETECTION_S = {"crash": 0.5, "silence": 2.0, "pd-leader": 2.0, "grey": 5.0}  # medians, simulated seconds
SEQUENCE_FLOOR_BY_MEASURE = {"stated_right": 1.0, "felt_named": 0.95}
SEQUENCE_CEILING_BY_MEASURE = {"without_cause": 0, "renamed": 0}


def list_violations(result: EvalResult) -> list[str]:
    """Return a message for each metric that violates its threshold."""
    violations: list[str] = []
    for mode, metrics in result["modes"].items():
        violations += _check_limits(mode, metrics, FLOOR_BY_MEASURE, CEILING_BY_MEASURE)
        violations += _check_detection_times(mode, metrics)
    for mode, metrics in result["busy"].items():
        violations += _check_limits(f"{mode}, busy", metrics, BUSY_FLOOR_BY_MEASURE, {})
    if "sequences" in result:
        violations += _check_limits(
            "sequences", result["sequences"], SEQUENCE_FLOOR_BY_MEASURE, SEQUENCE_CEILING_BY_MEASURE
        )
    return violations


def _check_detection_times(mode: str, metrics: ModeFigures) -> Iterator[str]:
    for family, max_seconds in MAX_DETECTION_S.items():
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


# Target values, to be measured on seeds that were never used for tuning.
AIMS_S = {"crash": 0.5, "silence": 2.0, "grey": 10.0, "pd-leader": 2.0}
AIM_TOP1 = 0.95
AIM_BRIER = 0.05


def render_markdown(result: EvalResult, took_s: float | None = None) -> str:
    """Render the report: summary, results against targets, detection times, calibration, confusions and mistakes."""
    lines = ["# Evaluation", "", *_format_header(result, took_s), ""]
    for mode, metrics in result["modes"].items():
        lines += [
            f"## {mode}",
            "",
            *_format_headline(metrics),
            "",
            *_format_times(metrics),
            "",
            *_format_calibration(metrics),
            "",
        ]
    for mode, metrics in result["busy"].items():
        lines += [f"## {mode}, on a busy host", "", *_format_headline(metrics), "", *_format_calibration(metrics), ""]
    if "sequences" in result:
        lines += ["## Sequences, host-aware", "", *_format_sequences(result["sequences"]), ""]
    if result["baselines"]:
        lines += ["## Simple baselines on the same runs", "", *_format_baselines(result["baselines"]), ""]
    for mode, metrics in result["modes"].items():
        lines += [f"## Diagnoses by scenario: {mode}", "", *_format_confusion(metrics["confusion"]), ""]
    lines += ["## Mistakes", "", *_list_mistakes(result["flights"]), ""]
    return "\n".join(lines)


def _format_header(result: EvalResult, took_s: float | None) -> list[str]:
    first_mode: Mapping[str, Any] = next(iter(result["modes"].values()), {})
    seeds = ", ".join(str(s) for s in result["seeds"])
    summary = f"{first_mode.get('flights', 0)} runs ({first_mode.get('controls', 0)} controls), seeds {seeds}, "
    summary += f"{result['simulated_s'] / 3600:.1f} simulated hours"
    if took_s is not None:
        summary += f" in {took_s:.0f}s"
    caveat = "These are catalog faults on a simulated cluster; the results are not comparable with real incidents."
    return [f"{summary}.", "", caveat]


def _format_headline(metrics: ModeFigures) -> list[str]:
    rows = [("number", "reached", "aim"), ("---", "---", "---")]
    for family, aim in AIMS_S.items():
        times = metrics["time_to_detect_s"].get(family)
        if times:
            rows.append((f"detect, {family}: median / p95", _format_median_and_p95(times), f"< {aim:g}s"))

    rows += [
        (
            "fault and component top-1",
            f"{_format_share(metrics['both_top1'])} {metrics['both_top1_interval_95'] or ''}",
            f">= {AIM_TOP1:.0%}",
        ),
        ("fault top-1 / top-3", f"{_format_share(metrics['fault_top1'])} / {_format_share(metrics['fault_top3'])}", ""),
        ("component top-1", _format_share(metrics["component_top1"]), ""),
        ("both, before the revert", _format_share(metrics["both_while_it_lasts"]), ""),
        ("injected faults excluded", format_left_out(metrics["left_out"]), ""),
        ("Brier", str(metrics["brier"]), f"<= {AIM_BRIER}"),
        ("precision / recall", f"{_format_share(metrics['precision'])} / {_format_share(metrics['recall'])}", ""),
        (
            "false alarms in controls",
            f"{metrics['false_alarms_in_controls']} in {metrics['quiet_days']} days (95%: below "
            f"{metrics['false_alarms_per_day_upper_95']} a day)",
            "0",
        ),
        ("onset error: median / p95", _format_median_and_p95(metrics["onset_error_s"]), ""),
    ]
    return _format_table(rows)


def format_left_out(count_by_reason: Mapping[str, int]) -> str:
    """Format the number of injected faults excluded from a score, with the reasons."""
    reasons = [f"{count}: {reason}" for reason, count in count_by_reason.items() if count]
    return f"{sum(count_by_reason.values())} ({'; '.join(reasons)})" if reasons else "none"


def _format_sequences(metrics: SequenceFigures) -> list[str]:
    rows = [
        (f"{metrics['sequences']} sequences", "reached", "aim"),
        ("---", "---", "---"),
        (
            "explicit faults: one incident, correct cause and onset",
            f"{metrics['stated_right']:.1%} of {metrics['stated']}",
            "100%",
        ),
        (
            "gray faults with client impact, diagnosed",
            f"{metrics['felt_named']:.1%} of {metrics['felt']}",
            f">= {AIM_TOP1:.0%}",
        ),
        (
            "injected faults excluded",
            f"{format_left_out(metrics['left_out'])}, {metrics['left_out_named']} of them diagnosed",
            "",
        ),
        ("incidents without a cause", str(metrics["without_cause"]), "0"),
        ("confident diagnoses revised", str(metrics["renamed"]), "0"),
    ]
    return [*_format_table(rows), "", *(f"- {line}" for line in metrics["mistakes"])]


def _format_times(metrics: ModeFigures) -> list[str]:
    rows = [("time to detect", "n", "median", "p95", "missed"), ("---",) * 5]
    for family, times in metrics["time_to_detect_s"].items():
        rows.append((f"fused, {family}", *_format_time_cells(times), str(times["missed"])))
    for source, source_times in metrics["per_vantage_s"].items():
        rows.append((f"{source} alone", *_format_time_cells(source_times), ""))
    return _format_table(rows)


def _format_calibration(metrics: ModeFigures) -> list[str]:
    rows = [("confidence", "n", "mean confidence", "correct"), ("---",) * 4]
    for bucket in metrics["reliability"]:
        confidence_range = f"{bucket['from']:.1f} to {bucket['to']:.1f}"
        rows.append((confidence_range, str(bucket["n"]), _format_share(bucket["said"]), _format_share(bucket["right"])))
    return [*_format_table(rows), *_format_correction(metrics["calibration"])]


def _format_correction(calibration: Calibration | None) -> list[str]:
    if calibration is None:
        return []
    line = f"slope {calibration['slope']}, intercept {calibration['intercept']}"
    return [
        "",
        f"Best correction (slope 1 and intercept 0 mean none): {line}; Brier score with it "
        f"{calibration['brier']}, cross-validated.",
    ]


def _format_baselines(by_name: Mapping[str, BaselineFigures]) -> list[str]:
    rows = [("baseline", "both top-1", "fault", "component", "recall", "precision", "median to detect"), ("---",) * 7]
    rows += [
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
    return _format_table(rows)


def _format_confusion(by_scenario: Mapping[str, Mapping[str, int]]) -> list[str]:
    rows = [("scenario", "diagnoses"), ("---", "---")]
    for scenario, counts in by_scenario.items():
        rows.append((scenario, ", ".join(f"{diagnosis} {count}" for diagnosis, count in counts.items())))
    return _format_table(rows)


def _list_mistakes(flights: list[Mapping[str, Any]]) -> list[str]:
    lines = []
    for flight in flights:
        host = " busy" if flight["busy"] else ""
        title = f"{flight['mode']}: {flight['name']} {flight['severity']} {flight['load']}{host} seed {flight['seed']}"
        is_correct = flight["fault_top1"] and flight["component_top1"]
        if flight["wanted"] and not is_correct:
            expected = f"{'/'.join(flight['wanted'])} {flight['component']}"
            diagnosis = "nothing"
            if flight["said"]:
                diagnosis = f"{flight['said']} {flight['said_component']} ({flight['confidence']:.2f})"
            lines.append(f"- {title}: {expected}, diagnosed {diagnosis}")
        lines += [f"- {title}: false alarm {alarm}" for alarm in flight["needless"]]
    return lines or ["None."]


def _format_time_cells(times: TimeFigures) -> tuple[str, str, str]:
    return str(times["n"]), _format_seconds(times["median"]), _format_seconds(times["p95"])


def _format_median_and_p95(times: TimeFigures) -> str:
    return f"{_format_seconds(times['median'])} / {_format_seconds(times['p95'])}"


def _format_table(rows: Sequence[tuple[str, ...]]) -> list[str]:
    return [f"| {' | '.join(row)} |" for row in rows]


def _format_share(value: float | None) -> str:
    return "-" if value is None else f"{value:.1%}"


def _format_seconds(value: float | None) -> str:
    return "missed" if value is None else f"{value:.2f}s"
