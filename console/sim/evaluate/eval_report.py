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
)

FLOOR_BY_MEASURE = {"both_top1": 0.96, "component_top1": 0.96, "recall": 0.96, "precision": 0.96}
BUSY_FLOOR_BY_MEASURE = {"both_top1": 0.70, "recall": 0.75, "precision": 0.88}  # based on only ten faults
CEILING_BY_MEASURE = {"brier": 0.04}
MAX_DETECTION_S = {"crash": 0.5, "silence": 2.0, "pd-leader": 2.0, "grey": 5.0}  # medians, simulated seconds
SEQUENCE_FLOOR_BY_MEASURE = {"stated_right": 1.0, "felt_named": 0.95}
SEQUENCE_CEILING_BY_MEASURE = {"without_cause": 0, "renamed": 0}


def list_violations(result: EvalResult) -> list[str]:
    """Return a message for each metric that violates its threshold."""
    out: list[str] = []
    for mode, numbers in result["modes"].items():
        out += _check_limits(mode, numbers, FLOOR_BY_MEASURE, CEILING_BY_MEASURE)
        for family, max_seconds in MAX_DETECTION_S.items():
            times = numbers["time_to_detect_s"].get(family)
            if times and times["n"] and (times["median"] is None or times["median"] > max_seconds):
                out.append(f"{mode}: median time to detect {family} is {times['median']}s, above {max_seconds}s")
    for mode, numbers in result["busy"].items():
        out += _check_limits(f"{mode}, busy", numbers, BUSY_FLOOR_BY_MEASURE, {})
    if "sequences" in result:
        out += _check_limits("sequences", result["sequences"], SEQUENCE_FLOOR_BY_MEASURE, SEQUENCE_CEILING_BY_MEASURE)
    return out


def _check_limits(
    title: str, numbers: Mapping[str, Any], floors: Mapping[str, float], ceilings: Mapping[str, float]
) -> Iterator[str]:
    for name, floor in floors.items():
        if numbers[name] is not None and numbers[name] < floor:
            yield f"{title}: {name} is {numbers[name]:.2f}, below {floor:.2f}"
    for name, ceiling in ceilings.items():
        if numbers[name] is not None and numbers[name] > ceiling:
            yield f"{title}: {name} is {numbers[name]:g}, above {ceiling:g}"


# Target values, to be measured on seeds that were never used for tuning.
AIMS_S = {"crash": 0.5, "silence": 2.0, "grey": 10.0, "pd-leader": 2.0}
AIM_TOP1 = 0.95
AIM_BRIER = 0.05


def render_markdown(result: EvalResult, took_s: float | None = None) -> str:
    """Render the report: summary, results against targets, detection times, calibration, confusions and mistakes."""
    lines = ["# Evaluation", "", *_format_header(result, took_s), ""]
    for mode, numbers in result["modes"].items():
        lines += [
            f"## {mode}",
            "",
            *_format_headline(numbers),
            "",
            *_format_times(numbers),
            "",
            *_format_calibration(numbers),
            "",
        ]
    for mode, numbers in result["busy"].items():
        lines += [f"## {mode}, on a busy host", "", *_format_headline(numbers), "", *_format_calibration(numbers), ""]
    if "sequences" in result:
        lines += ["## Sequences, host-aware", "", *_format_sequences(result["sequences"]), ""]
    if result["baselines"]:
        lines += ["## Simple baselines on the same runs", "", *_format_baselines(result["baselines"]), ""]
    for mode, numbers in result["modes"].items():
        lines += [f"## Diagnoses by scenario: {mode}", "", *_format_confusion(numbers["confusion"]), ""]
    lines += ["## Mistakes", "", *_list_mistakes(result["flights"]), ""]
    return "\n".join(lines)


def _format_header(result: EvalResult, took_s: float | None) -> list[str]:
    first: Mapping[str, Any] = next(iter(result["modes"].values()), {})
    seeds = ", ".join(str(s) for s in result["seeds"])
    summary = f"{first.get('flights', 0)} runs ({first.get('controls', 0)} controls), seeds {seeds}, "
    summary += f"{result['simulated_s'] / 3600:.1f} simulated hours"
    caveat = "These are catalog faults on a simulated cluster; the results are not comparable with real incidents."
    return [summary + (f" in {took_s:.0f}s." if took_s is not None else "."), "", caveat]


def _format_headline(n: ModeFigures) -> list[str]:
    rows = [("number", "reached", "aim"), ("---", "---", "---")]
    for family, aim in AIMS_S.items():
        t = n["time_to_detect_s"].get(family)
        if t:
            rows.append(
                (
                    f"detect, {family}: median / p95",
                    f"{_format_seconds(t['median'])} / {_format_seconds(t['p95'])}",
                    f"< {aim:g}s",
                )
            )
    rows += [
        (
            "fault and component top-1",
            f"{_format_share(n['both_top1'])} {n['both_top1_interval_95'] or ''}",
            f">= {AIM_TOP1:.0%}",
        ),
        ("fault top-1 / top-3", f"{_format_share(n['fault_top1'])} / {_format_share(n['fault_top3'])}", ""),
        ("component top-1", _format_share(n["component_top1"]), ""),
        ("both, before the revert", _format_share(n["both_while_it_lasts"]), ""),
        ("injected faults excluded", format_left_out(n["left_out"]), ""),
        ("Brier", str(n["brier"]), f"<= {AIM_BRIER}"),
        ("precision / recall", f"{_format_share(n['precision'])} / {_format_share(n['recall'])}", ""),
        (
            "false alarms in controls",
            f"{n['false_alarms_in_controls']} in {n['quiet_days']} days (95%: below "
            f"{n['false_alarms_per_day_upper_95']} a day)",
            "0",
        ),
        (
            "onset error: median / p95",
            f"{_format_seconds(n['onset_error_s']['median'])} / {_format_seconds(n['onset_error_s']['p95'])}",
            "",
        ),
    ]
    return _format_table(rows)


def format_left_out(count_by_reason: Mapping[str, int]) -> str:
    """Format the number of injected faults excluded from a score, with the reasons."""
    reasons = [f"{count}: {reason}" for reason, count in count_by_reason.items() if count]
    return f"{sum(count_by_reason.values())} ({'; '.join(reasons)})" if reasons else "none"


def _format_sequences(n: SequenceFigures) -> list[str]:
    rows = [
        (f"{n['sequences']} sequences", "reached", "aim"),
        ("---", "---", "---"),
        ("explicit faults: one incident, correct cause and onset", f"{n['stated_right']:.1%} of {n['stated']}", "100%"),
        ("gray faults with client impact, diagnosed", f"{n['felt_named']:.1%} of {n['felt']}", f">= {AIM_TOP1:.0%}"),
        ("injected faults excluded", f"{format_left_out(n['left_out'])}, {n['left_out_named']} of them diagnosed", ""),
        ("incidents without a cause", str(n["without_cause"]), "0"),
        ("confident diagnoses revised", str(n["renamed"]), "0"),
    ]
    return [*_format_table(rows), "", *(f"- {line}" for line in n["mistakes"])]


def _format_times(n: ModeFigures) -> list[str]:
    rows = [("time to detect", "n", "median", "p95", "missed"), ("---",) * 5]
    rows += [
        (f"fused, {k}", str(t["n"]), _format_seconds(t["median"]), _format_seconds(t["p95"]), str(t["missed"]))
        for k, t in n["time_to_detect_s"].items()
    ]
    rows += [
        (f"{k} alone", str(t["n"]), _format_seconds(t["median"]), _format_seconds(t["p95"]), "")
        for k, t in n["per_vantage_s"].items()
    ]
    return _format_table(rows)


def _format_calibration(n: ModeFigures) -> list[str]:
    rows = [("confidence", "n", "mean confidence", "correct"), ("---",) * 4]
    rows += [
        (f"{b['from']:.1f} to {b['to']:.1f}", str(b["n"]), _format_share(b["said"]), _format_share(b["right"]))
        for b in n["reliability"]
    ]
    return [*_format_table(rows), *_format_correction(n["calibration"])]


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
            _format_share(b["both_top1"]),
            _format_share(b["fault_top1"]),
            _format_share(b["component_top1"]),
            _format_share(b["recall"]),
            _format_share(b["precision"]),
            _format_seconds(b["time_to_detect_s"]["median"]),
        )
        for name, b in by_name.items()
    ]
    return _format_table(rows)


def _format_confusion(by_scenario: Mapping[str, Mapping[str, int]]) -> list[str]:
    rows = [("scenario", "diagnoses"), ("---", "---")]
    rows += [(name, ", ".join(f"{answer} {n}" for answer, n in counts.items())) for name, counts in by_scenario.items()]
    return _format_table(rows)


def _list_mistakes(flights: list[Mapping[str, Any]]) -> list[str]:
    out = []
    for f in flights:
        host = " busy" if f["busy"] else ""
        place = f"{f['mode']}: {f['name']} {f['severity']} {f['load']}{host} seed {f['seed']}"
        if f["wanted"] and not (f["fault_top1"] and f["component_top1"]):
            answer = f"{f['said']} {f['said_component']} ({f['confidence']:.2f})" if f["said"] else "nothing"
            out.append(f"- {place}: {'/'.join(f['wanted'])} {f['component']}, diagnosed {answer}")
        out += [f"- {place}: false alarm {alarm}" for alarm in f["needless"]]
    return out or ["None."]


def _format_table(rows: Sequence[tuple[str, ...]]) -> list[str]:
    return [f"| {' | '.join(r)} |" for r in rows]


def _format_share(value: float | None) -> str:
    return "-" if value is None else f"{value:.1%}"


def _format_seconds(value: float | None) -> str:
    return "missed" if value is None else f"{value:.2f}s"
