"""Builds the Markdown report of an experiment run."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import msgspec

from console.model.consistency import CheckState, format_counts
from console.model.experiment import CONTEXT_LABELS, ERROR_CLASSES, Run, RunMark, Status, StoreEffect
from console.model.health.component_health import Condition
from console.model.impact_periods import Source
from console.model.incidents.incident import DetectionSource
from console.model.results.run_behaviour import format_number, summarize_behaviour
from console.model.results.run_values import Gate, RunEvent
from console.util.formatting import compact_units, format_table_head, format_utc, pluralize
from console.util.safe_output import clean_line, escape_markdown, escape_markdown_cell

from .finding_archive import ARCHIVE_NAME

MAX_ROWS = 20
MAX_ADVICE_CHARS = 2000  # enough for a rollout procedure, which ends with its warnings
LANE_CELLS = 100
AXIS_STEP = 20
LANES_LEGEND = (
    "Succeeded: r read, w write, c compare-and-swap, a add. x failed, ? unknown, - pending, ! violation, # fault. "
    "Times match the history and are relative to console startup."
)
_SOURCE_NAMES: dict[str, str] = {
    DetectionSource.DOCKER: "platform (instances and their events)",
    DetectionSource.PROBE: "probe (direct requests to every port)",
    DetectionSource.PD: "PD (control plane)",
    DetectionSource.WORKLOAD: "workload (client log)",
}
_PASS_WORDS = {True: "PASS", False: "FAIL", None: "NOT CHECKED"}


def build_stores_section(run: Run) -> list[str]:
    """Return the section on store utilization and spare capacity. In a large cluster, only the busiest are listed."""
    stores = run.effects.stores
    short_regions = run.effects.short_regions
    if not stores:
        return []
    # Targeted stores come first, then the rest by descending CPU usage.
    sorted_stores = sorted(stores, key=lambda s: (s.store not in run.intended, -(s.under_fault.cpu_percent or 0.0)))
    spare = [s.store for s in stores if s.spare]
    names = escape_markdown_cell(", ".join(spare), 300)
    lines = [
        "## Stores",
        "",
        "Just before the fault and at its end:",
        "",
        *format_table_head("store", "state during fault", "leaders", "CPU (% of cores)", "disk used (%)"),
        *map(_format_store, sorted_stores[:MAX_ROWS]),
        "",
    ]
    if len(stores) > MAX_ROWS:
        lines.append(f"- Not listed: {pluralize(len(stores) - MAX_ROWS, 'less busy store')}")
    spare_text = names or "none; each is unhealthy or already holds every region"
    lines.append(f"- Spare stores for lost replicas: {spare_text}")
    if run.effects.lost_replicas:
        before, under_fault = run.effects.lost_replicas
        lines.append(f"- Replicas on down stores: {before} → {under_fault}")
    short_text = "not measured" if short_regions is None else short_regions
    lines.append(f"- Under-replicated regions at the end of the run: {short_text}")
    return [*lines, ""]


def _format_store(effect: StoreEffect) -> str:
    changes = [
        f"{_format_usage(before)} → {_format_usage(under_fault)}"
        for before, under_fault in zip(effect.before, effect.under_fault, strict=True)
    ]
    state = Condition.find_label(effect.condition)
    return f"| {escape_markdown_cell(effect.store, 100)} | {state} | {' | '.join(changes)} |"


def _format_usage(value: float | None) -> str:
    return "-" if value is None else f"{round(value, 1):g}"


def build_connections_section(run: Run) -> list[str]:
    """Return the section on client connection errors and possible secrets in the client log."""
    effects = run.effects
    head = ["## Client Connections", ""]
    if not effects.stores:
        return []
    if effects.secret_lines is None:
        return [*head, "not measured: no client log was read, and TiKV does not report connection counts", ""]
    rows = [
        f"| {escape_markdown_cell(c.component, 100)} | {c.error.label} | {ERROR_CLASSES[c.error]} | {c.lines} | "
        f"{c.first_s:.1f}s | {c.last_s:.1f}s |"
        for c in effects.connections[:MAX_ROWS]
    ]
    if rows:
        table_head = format_table_head("connection to", "error", "class", "lines (minimum)", "first", "last")
        errors = ["Client log errors (times relative to injection):", "", *table_head, *rows]
    else:
        errors = ["The client log contains no TiKV Go client connection errors."]
    secrets = f"Possible secrets found in {pluralize(effects.secret_lines, 'line')} of the client log."
    return [*head, *errors, "", secrets, ""]


def summarize_check(run: Run) -> dict[str, Any] | None:
    """Return the consistency check as a dict with a text timeline per client, or None if the run had no check."""
    check = run.check
    if check is None:
        return None
    gap = f"The longest write stall in any key range was {check.longest_gap_s:.1f}s"
    return {
        **msgspec.json.decode(msgspec.json.encode(check.analysis)),
        "not_done": check.not_done,
        "longest_gap_s": check.longest_gap_s,
        "summary": f"{format_counts(check.analysis)}; {check.not_done:,} failed. {gap}.",
        "lanes": _draw_lanes(check, run.marks),
    }


def _draw_lanes(check: CheckState, marks: Sequence[RunMark]) -> list[str]:
    """Return a text timeline of `LANE_CELLS` columns: the time axis, the active faults, and one lane per client."""
    ended = check.ticks[-1].ended if check.ticks else 0.0
    cell_s = max(ended - check.began, 1.0) / LANE_CELLS
    axis = "".join(f"|{check.began + n * cell_s:.1f}s".ljust(AXIS_STEP) for n in range(0, LANE_CELLS, AXIS_STEP))

    # Each injection or revert repaints the lane from its own time to the end.
    faults = " " * LANE_CELLS
    for mark in marks:
        if mark.what in (RunEvent.INJECTED, RunEvent.STEP_REVERTED, RunEvent.REVERT_FINISHED):
            first_cell = max(0, int((mark.t - check.began) / cell_s))
            symbol = "#" if mark.what == RunEvent.INJECTED else " "
            faults = faults[:first_cell].ljust(LANE_CELLS, symbol)

    lane_by_name = {"": axis, "faults": faults}
    for number, lane in enumerate(check.draw_lanes(check.began, cell_s, LANE_CELLS)):
        lane_by_name[f"client {number}"] = lane
    return [f"{name:<10}{lane}".rstrip() for name, lane in lane_by_name.items()]


def _build_consistency(run: Run) -> list[str]:
    check = summarize_check(run)
    if run.check is None or check is None:
        return []
    lines = ["## Consistency", "", check["summary"], ""]
    if check["reason"]:
        lines += [f"**{_format_sentence(check['reason'])}**", ""]
    if evidence := run.check.analysis.evidence:
        lines += format_table_head("client", "key", "operation", "store", "outcome", "start (s)", "end (s)")
        for op in evidence:
            operation = f"{op.function} {clean_line(json.dumps(op.value), 60)}"
            for value in op.found:
                operation += f", found {value}"
            cells = (op.client, op.key, operation, op.node, op.outcome.label, f"{op.began:.3f}", f"{op.ended:.3f}")
            row = " | ".join(escape_markdown_cell(str(cell)) for cell in cells)
            lines.append(f"| {row} |")
        lines.append("")
    return [*lines, "```", *check["lanes"], "```", "", LANES_LEGEND, ""]


def _build_crashes(run: Run) -> list[str]:
    """List each crash with its log excerpt.

    The excerpt is indented, because untrusted text could break out of a fenced code block.
    """
    if not run.crashes:
        return []
    lines = ["## Crashes", ""]
    for crash in run.crashes[:MAX_ROWS]:
        lines += [f"At {crash.t - run.start:.1f}s, {escape_markdown(crash.summary)}", ""]
        if crash.log.excerpt:
            lines += [f"    {clean_line(line)}" for line in crash.log.excerpt]
            lines.append("")
    return lines


def build_report(run: Run) -> str:
    """Return the run report as Markdown."""
    sections = (
        _build_head,
        _build_execution,
        _build_results,
        _build_crashes,
        _build_consistency,
        _build_load_steps,
        _build_detection,
        _build_behaviour,
        build_stores_section,
        build_connections_section,
        _build_unexpected,
        _build_advice,
        _build_blast_radius,
        _build_rollback,
        _build_gates,
        _build_files,
    )
    lines = []
    for build_section in sections:
        lines += build_section(run)
    return "\n".join(lines) + "\n"


def _build_head(run: Run) -> list[str]:
    experiment = run.experiment
    lines = [
        f"# {escape_markdown(experiment.title)}",
        "",
        f"**Status: {run.status.value}**, rollback {run.rollback.value}. {_format_sentence(run.why)}",
        "",
    ]
    if run.outage:
        lines += [f"**{escape_markdown(run.outage)}.**", ""]
    return [
        *lines,
        *_list_run_details(run),
        "",
        "## Hypothesis",
        "",
        escape_markdown(experiment.hypothesis),
        "",
        escape_markdown(experiment.description),
        "",
    ]


def _list_run_details(run: Run) -> list[str]:
    experiment = run.experiment
    took_s = run.marks[-1].t - run.start if run.marks else 0.0  # cluster time, which runs faster in a fast simulation
    lines = [
        f"- Run: `{run.id}`, {format_utc(run.began_wall)}",
        f"- Duration: {took_s:.0f}s ({_describe_fault_duration(run)}limit {experiment.duration_s:g}s)",
        f"- Environment: {experiment.environment}, {run.mode} cluster `{escape_markdown(run.project)}`",
    ]
    if run.how:
        lines.append(f"- Run with: {escape_markdown(run.how)}")
    if experiment.runtime.dry:
        lines.append(f"- Dry run: {experiment.runtime.dry} were skipped")
    scope = f", {experiment.scope}" if experiment.scope else ""
    lines.append(f"- Type: {experiment.type}{scope}, failure type {experiment.failure_type}")
    lines.append(f"- Blast radius allowed: {pluralize(experiment.max_targets, 'target')}")
    if experiment.on_call:
        lines.append(f"- On call: {escape_markdown(experiment.on_call)}")
    for name, entries in experiment.context.items():
        lines.append(f"- {CONTEXT_LABELS[name]}: {escape_markdown('; '.join(entries))}")
    return lines


def _describe_fault_duration(run: Run) -> str:
    """Return the opening of the report's duration note, such as `fault active for 30s, `."""
    times = {m.what: m.t for m in reversed(run.marks)}  # The first occurrence of each event wins.
    if RunEvent.INJECTED not in times or RunEvent.REVERT_STARTED not in times:
        return "fault "
    return f"fault active for {times[RunEvent.REVERT_STARTED] - times[RunEvent.INJECTED]:.0f}s, "


def _build_execution(run: Run) -> list[str]:
    start = run.start
    rows = [f"| {m.t - start:.1f}s | {m.label} | {escape_markdown_cell(m.message)} |" for m in run.marks]
    return ["## Execution Summary", "", *format_table_head("time", "event", "details"), *rows, ""]


def _format_sentence(text: str) -> str:
    message = escape_markdown(text).rstrip(".")
    return f"{message[:1].upper()}{message[1:]}."


def _build_results(run: Run) -> list[str]:
    lines = ["## Results", "", *format_table_head("Metric", "Expected", "Actual", "Pass/Fail")]
    for verdict in run.verdicts:
        metric, _, expected = compact_units(verdict.criterion).partition(" ")
        name = f"{metric}: {escape_markdown_cell(verdict.meaning)}" if verdict.meaning else metric
        lines.append(f"| {name} | {expected} | {compact_units(verdict.actual)} | {_PASS_WORDS[verdict.passed]} |")
    if not run.verdicts:
        lines.append(
            f"| steady state | holds again | {_describe_steady_state(run.steady_after)} | "
            f"{_PASS_WORDS[run.steady_after]} |"
        )
    unknown_text = "not measured" if run.steady_after else "not recovered"
    recovery_text = unknown_text if run.recovery_s is None else f"{run.recovery_s:.1f}s"
    return [*lines, "", f"Time to recover from the start of the revert: {recovery_text}.", ""]


def _build_load_steps(run: Run) -> list[str]:
    """Return a table of load steps with offered load, total throughput, and the monitored client's results."""
    if not run.loads:
        return []
    rows = []
    for load in run.loads:
        offered_text = "unlimited" if load.offered is None else f"{load.offered:,.0f}"
        load_text = "peak" if load.percent is None else f"{load.percent:g}%"
        result_text = f"{_format_number(load.latency_ms, 2)} | {_format_number(load.errors_percent, 3)}"
        step = escape_markdown_cell(load.step)
        rows.append(f"| {step} | {load_text} | {offered_text} | {load.reached:,.0f} | {result_text} |")
    return [
        "## Load steps",
        "",
        *format_table_head(
            "step", "% of peak", "offered (ops/s)", "achieved (ops/s)", "mean client latency (ms)", "client errors (%)"
        ),
        *rows,
        "",
        "Rates are totals across all clients. The achieved rate comes from store request counters, sampled every few "
        "seconds, and is accurate to a few percent.",
        "",
    ]


def _format_number(value: float | None, digits: int) -> str:
    return "not measured" if value is None else f"{value:.{digits}f}"


def _build_detection(run: Run) -> list[str]:
    """Return the detection times by source, and the diagnosis made without knowledge of the injection."""
    if not run.intended:
        return []
    lines = ["## Detection", "", *format_table_head("source", "time to detect")]
    for source, seconds in run.seen:
        lines.append(f"| {_SOURCE_NAMES.get(source, source)} | {seconds:.2f}s |")
    detected_by = {source for source, _ in run.seen}
    for source, name in _SOURCE_NAMES.items():
        if source not in detected_by:
            lines.append(f"| {name} | not detected |")
    lines.append("")
    if run.explained:
        lines += [f"Diagnosis, made without knowledge of the injection: {escape_markdown(run.explained)}.", ""]
    return lines


def _describe_steady_state(value: bool | None) -> str:
    if value is None:
        return "not measured"
    return "holds" if value else "does not hold"


def _build_behaviour(run: Run) -> list[str]:
    """Return the medians of each phase. Recovery ends at the steady state, which can precede a store heartbeat."""
    rows = []
    for medians in summarize_behaviour(run.samples):
        measure = medians.measure
        name = f"{measure.label}, {measure.unit}" if measure.unit else measure.label
        values = " | ".join(format_number(value) for value in (medians.baseline, medians.fault, medians.after))
        delta = "" if medians.delta is None else format_number(medians.delta, signed=True)
        rows.append(f"| {name} | {values} | {delta} |")
    head = ["## Behavior", "", *format_table_head("median of", "baseline", "fault", "recovery", "delta")]
    return [*head, *rows, "", *_describe_gap(run), "![throughput and level](plot.svg)", ""]


def _describe_gap(run: Run) -> list[str]:
    """Report the lowest client-measured throughput during the fault, which the median would hide."""
    fault = [s for s in run.samples if s.phase == "fault" and s.ops is not None]
    if not fault or any(sample.counted_by == Source.STORES for sample in fault):
        return []
    lowest = min(s.ops for s in fault if s.ops is not None)
    return [f"Lowest throughput during the fault: {format_number(lowest)} ops/s.", ""]


def _build_unexpected(run: Run) -> list[str]:
    if all(sample.phase == "baseline" for sample in run.samples):
        return ["## Unexpected Behaviors", "", "not checked: the method did not start", ""]
    return ["## Unexpected Behaviors", "", *(_format_list(run.unexpected) or ["none"]), ""]


def _build_advice(run: Run) -> list[str]:
    lines = [f"{n}. {escape_markdown(text, MAX_ADVICE_CHARS)}" for n, text in enumerate(run.advice, 1)]
    empty_text = "none: all checks passed" if run.exit_code == 0 else "none"
    return ["## Recommendations", "", *(lines or [empty_text]), ""]


def _build_blast_radius(run: Run) -> list[str]:
    if not run.intended:
        return ["## Blast Radius Measured", "", "not measured: nothing was injected", ""]
    unintended_components = [c for c in run.deviated if c not in run.intended]
    return [
        "## Blast Radius Measured",
        "",
        f"- Intended: {escape_markdown(', '.join(run.intended))} "
        f"(at most {pluralize(run.experiment.max_targets, 'target')})",
        f"- Affected: {escape_markdown(', '.join(run.deviated)) or 'no component deviated'}",
        f"- Unintended: {escape_markdown(', '.join(unintended_components)) or 'none'}",
        f"- Verdict: {_describe_radius(run, unintended_components)}",
        "",
    ]


def _describe_radius(run: Run, unintended_components: Sequence[str]) -> str:
    """Describe whether the affected components stayed within the intended blast radius."""
    scope_text = (
        f"intended {escape_markdown(', '.join(run.intended))}; affected "
        f"{escape_markdown(', '.join(run.deviated)) or 'nothing'}"
    )
    reverts_between_steps = any(step.reverts for step in run.experiment.method)
    if len(run.intended) > run.experiment.max_targets and not reverts_between_steps:
        return f"{scope_text}: more targets ({len(run.intended)}) than were allowed ({run.experiment.max_targets})"
    if unintended_components:
        return f"{scope_text}: beyond the intended radius by {len(unintended_components)} component(s)"
    return f"{scope_text}: within the intended radius"


def _build_rollback(run: Run) -> list[str]:
    lines = _format_list(run.reverts) or ["- nothing was injected, so nothing was reverted"]
    if run.reverts:
        lines.append(f"- not manually verified; confirm with `chaos-console verify {run.id} --confirm`")
    lines += [f"- [ ] manual step: {escape_markdown(step)}" for step in run.manual_steps]
    return [f"## Rollback Status: {run.rollback.value}", "", *lines, ""]


def _build_gates(run: Run) -> list[str]:
    if not run.gates:
        return []
    rows = []
    for gate in run.gates:
        kind = "mandatory" if gate.mandatory else "optional"
        message = escape_markdown_cell(gate.message)
        rows.append(f"| {Gate.find_label(gate.name)} | {kind} | {_PASS_WORDS[gate.checked_result]} | {message} |")
    return ["## Gates", "", *format_table_head("gate", "", "passed", "why"), *rows, ""]


def _build_files(run: Run) -> list[str]:
    lines = [
        "## Files",
        "",
        "- `report.json`: Chaos Toolkit journal of this run",
        "- `behaviour.jsonl`: recording of this run",
        "- `recovery.json`: recovery times and samples",
        "- `plot.svg`: throughput and level over the run",
    ]
    if run.check:
        lines.append("- `history-register.jsonl`, `history-set.jsonl`: for `history check`")
    if run.status is Status.REJECTED:
        lines.append(f"- `{ARCHIVE_NAME}`: the finding, for TiKV's maintainers")
    lines.append("- `ci.sh`: repeats the run and exits with its result")
    lines.append(f"- repeat: `{escape_markdown(run.rerun_command)}`")
    return lines


def _format_list(items: Sequence[str]) -> list[str]:
    return [f"- {escape_markdown(item)}" for item in items]
