"""Builds the Markdown report of an experiment run."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import msgspec

from console.impact.periods import Source
from console.model.consistency import format_counts
from console.model.experiment import CONTEXT_LABELS, ERROR_CLASSES, Run, Status, StoreEffect
from console.model.health.component_health import Condition
from console.model.incident import Vantage
from console.model.run_behaviour import format_number, summarize_behaviour
from console.model.run_values import Gate, RunEvent
from console.util.formatting import compact_units, format_table_head, format_utc, pluralize
from console.util.safe_output import clean_line, escape_markdown, escape_markdown_cell

from .finding_archive import ARCHIVE_NAME

MAX_ROWS = 20
LANE_CELLS = 100
AXIS_STEP = 20
LANES_LEGEND = (
    "Succeeded: r read, w write, c compare-and-swap, a add. x failed, ? unknown, - pending, ! violation, # fault. "
    "Times match the history and are relative to console startup."
)
_VANTAGE_NAMES: dict[str, str] = {
    Vantage.DOCKER: "platform (instances and their events)",
    Vantage.PROBE: "probe (direct requests to every port)",
    Vantage.PD: "PD (control plane)",
    Vantage.WORKLOAD: "workload (client log)",
}
_PASS_WORDS = {True: "PASS", False: "FAIL", None: "NOT CHECKED"}


def build_stores_section(run: Run) -> list[str]:
    """Return the section on store utilization and spare capacity. In a large cluster, only the busiest are listed."""
    stores = run.effects.stores
    short_regions = run.effects.short_regions
    if not stores:
        return []
    sorted_stores = sorted(stores, key=lambda s: (s.store not in run.intended, -(s.under_fault.cpu_percent or 0.0)))
    spare = [s.store for s in stores if s.spare]
    names = escape_markdown_cell(", ".join(spare), 300)
    return [
        "## Stores",
        "",
        "Just before the fault and at its end:",
        "",
        *format_table_head("store", "state during fault", "leaders", "CPU (% of cores)", "disk used (%)"),
        *map(_format_store, sorted_stores[:MAX_ROWS]),
        "",
        *([f"- Not listed: {pluralize(len(stores) - MAX_ROWS, 'less busy store')}"] if len(stores) > MAX_ROWS else []),
        f"- Spare stores for lost replicas: {names or 'none; each is unhealthy or already holds every region'}",
        *(
            [f"- Replicas on down stores: {lost_replicas[0]} → {lost_replicas[1]}"]
            if (lost_replicas := run.effects.lost_replicas)
            else []
        ),
        "- Under-replicated regions at the end of the run: "
        f"{'not measured' if short_regions is None else short_regions}",
        "",
    ]


def _format_store(effect: StoreEffect) -> str:
    changes = (
        " → ".join("-" if value is None else f"{round(value, 1):g}" for value in pair)
        for pair in zip(effect.before, effect.under_fault, strict=True)
    )
    state = Condition.find_label(effect.condition)
    return f"| {escape_markdown_cell(effect.store, 100)} | {state} | {' | '.join(changes)} |"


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
    table = [
        "Client log errors (times relative to injection):",
        "",
        *format_table_head("connection to", "error", "class", "lines (minimum)", "first", "last"),
        *rows,
    ]
    return [
        *head,
        *(table if rows else ["The client log contains no TiKV Go client connection errors."]),
        "",
        f"Possible secrets found in {pluralize(effects.secret_lines, 'line')} of the client log.",
        "",
    ]


def summarize_check(run: Run) -> dict[str, Any] | None:
    """Return the consistency check as a dict with a text timeline per client, or None if the run had no check."""
    if (check := run.check) is None:
        return None
    cell_s = max((check.ticks[-1].ended if check.ticks else 0.0) - check.began, 1.0) / LANE_CELLS
    faults = [" "] * LANE_CELLS
    for mark in (
        m for m in run.marks if m.what in (RunEvent.INJECTED, RunEvent.STEP_REVERTED, RunEvent.REVERT_FINISHED)
    ):
        first = min(max(0, int((mark.t - check.began) / cell_s)), LANE_CELLS)
        faults[first:] = ("#" if mark.what == RunEvent.INJECTED else " ") * (LANE_CELLS - first)
    axis = "".join(f"|{check.began + n * cell_s:.1f}s".ljust(AXIS_STEP) for n in range(0, LANE_CELLS, AXIS_STEP))
    lanes = {f"client {n}": lane for n, lane in enumerate(check.draw_lanes(check.began, cell_s, LANE_CELLS))}
    gap = f"The longest write stall in any key range was {check.longest_gap_s:.1f}s"
    return {
        **msgspec.json.decode(msgspec.json.encode(check.analysis)),
        "not_done": check.not_done,
        "longest_gap_s": check.longest_gap_s,
        "summary": f"{format_counts(check.analysis)}; {check.not_done:,} failed. {gap}.",
        "lanes": [
            f"{name:<10}{lane}".rstrip() for name, lane in {"": axis, "faults": "".join(faults), **lanes}.items()
        ],
    }


def _build_consistency(run: Run) -> list[str]:
    if run.check is None or (check := summarize_check(run)) is None:
        return []
    lines = ["## Consistency", "", check["summary"], ""]
    if check["reason"]:
        lines += [f"**{_format_sentence(check['reason'])}**", ""]
    if evidence := run.check.analysis.evidence:
        lines += format_table_head("client", "key", "operation", "store", "outcome", "start (s)", "end (s)")
        for op in evidence:
            operation = f"{op.function} {clean_line(json.dumps(op.value), 60)}" + "".join(
                f", found {v}" for v in op.found
            )
            cells = (op.client, op.key, operation, op.node, op.outcome.label, f"{op.began:.3f}", f"{op.ended:.3f}")
            lines.append(f"| {' | '.join(escape_markdown_cell(str(cell)) for cell in cells)} |")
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
    parts = (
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
    return "\n".join(line for part in parts for line in part(run)) + "\n"


def _build_head(run: Run) -> list[str]:
    e = run.experiment
    took = run.marks[-1].t - run.start if run.marks else 0.0  # cluster time, which runs faster in a fast simulation
    return [
        f"# {escape_markdown(e.title)}",
        "",
        f"**Status: {run.status.value}**, rollback {run.rollback.value}. {_format_sentence(run.why)}",
        "",
        *([f"**{run.outage}.**", ""] if run.outage else []),
        f"- Run: `{run.id}`, {format_utc(run.began_wall)}",
        f"- Duration: {took:.0f}s ({_describe_fault_duration(run)}limit {e.duration_s:g}s)",
        f"- Environment: {e.environment}, {run.mode} cluster `{escape_markdown(run.project)}`",
        *([f"- Run with: {escape_markdown(run.how)}"] if run.how else []),
        *([f"- Dry run: {e.runtime.dry} were skipped"] if e.runtime.dry else []),
        f"- Type: {e.type}{f', {e.scope}' if e.scope else ''}, failure type {e.failure_type}",
        f"- Blast radius allowed: {pluralize(e.max_targets, 'target')}",
        *([f"- On call: {escape_markdown(e.on_call)}"] if e.on_call else []),
        *(f"- {CONTEXT_LABELS[name]}: {escape_markdown('; '.join(entries))}" for name, entries in e.context.items()),
        "",
        "## Hypothesis",
        "",
        escape_markdown(e.hypothesis),
        "",
        escape_markdown(e.description),
        "",
    ]


def _describe_fault_duration(run: Run) -> str:
    """Return the opening of the report's duration note, such as `fault active for 30s, `."""
    times = {m.what: m.t for m in reversed(run.marks)}
    if RunEvent.INJECTED not in times or RunEvent.REVERT_STARTED not in times:
        return "fault "
    return f"fault active for {times[RunEvent.REVERT_STARTED] - times[RunEvent.INJECTED]:.0f}s, "


def _build_execution(run: Run) -> list[str]:
    zero = run.start
    rows = [f"| {m.t - zero:.1f}s | {m.label} | {escape_markdown_cell(m.message)} |" for m in run.marks]
    return ["## Execution Summary", "", *format_table_head("time", "event", "details"), *rows, ""]


def _format_sentence(text: str) -> str:
    message = escape_markdown(text).rstrip(".")
    return f"{message[:1].upper()}{message[1:]}."


def _build_results(run: Run) -> list[str]:
    lines = ["## Results", "", *format_table_head("Metric", "Expected", "Actual", "Pass/Fail")]
    for v in run.verdicts:
        metric, _, expected = compact_units(v.criterion).partition(" ")
        name = f"{metric}: {escape_markdown_cell(v.meaning)}" if v.meaning else metric
        lines.append(f"| {name} | {expected} | {compact_units(v.actual)} | {_PASS_WORDS[v.passed]} |")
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
    rows = [f"| {_VANTAGE_NAMES.get(v, v)} | {seconds:.2f}s |" for v, seconds in run.seen]
    rows += [f"| {words} | not detected |" for v, words in _VANTAGE_NAMES.items() if v not in dict(run.seen)]
    diagnosis = (
        f"Diagnosis, made without knowledge of the injection: {escape_markdown(run.explained)}."
        if run.explained
        else ""
    )
    table = ["## Detection", "", *format_table_head("source", "time to detect"), *rows, ""]
    return [*table, diagnosis, ""] if diagnosis else table


def _describe_steady_state(value: bool | None) -> str:
    if value is None:
        return "not measured"
    return "holds" if value else "does not hold"


def _build_behaviour(run: Run) -> list[str]:
    """Return the medians before, during and after the fault, with their differences."""
    rows = []
    for b in summarize_behaviour(run.samples):
        name = f"{b.measure.label}, {b.measure.unit}" if b.measure.unit else b.measure.label
        delta = "" if b.delta is None else format_number(b.delta, signed=True)
        rows.append(
            f"| {name} | {format_number(b.baseline)} | {format_number(b.fault)} | {format_number(b.after)} | {delta} |"
        )
    head = ["## Behavior", "", *format_table_head("median of", "baseline", "fault", "after", "delta")]
    return [*head, *rows, "", *_describe_gap(run), "![throughput and level](plot.svg)", ""]


def _describe_gap(run: Run) -> list[str]:
    """Report the lowest client-measured throughput during the fault, which the median would hide."""
    fault = [s for s in run.samples if s.phase == "fault" and s.ops is not None]
    if not fault or not all(sample.counted_by != Source.STORES for sample in fault):
        return []
    lowest = min(s.ops for s in fault if s.ops is not None)
    return [f"Lowest throughput during the fault: {format_number(lowest)} ops/s.", ""]


def _build_unexpected(run: Run) -> list[str]:
    if not run.samples or not any(s.phase != "baseline" for s in run.samples):
        return ["## Unexpected Behaviors", "", "not checked: the method did not start", ""]
    return ["## Unexpected Behaviors", "", *(_format_list(run.unexpected) or ["none"]), ""]


def _build_advice(run: Run) -> list[str]:
    lines = [f"{n}. {escape_markdown(text)}" for n, text in enumerate(run.advice, 1)]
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
    is_in_turn = any(step.reverts for step in run.experiment.method)
    if len(run.intended) > run.experiment.max_targets and not is_in_turn:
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
    rows = [
        f"| {Gate.find_label(g.name)} | {'mandatory' if g.mandatory else 'optional'} | {_PASS_WORDS[g.passed]} | "
        f"{escape_markdown_cell(g.message)} |"
        for g in run.gates
    ]
    return ["## Gates", "", *format_table_head("gate", "", "passed", "why"), *rows, ""] if rows else []


def _build_files(run: Run) -> list[str]:
    return [
        "## Files",
        "",
        "- `report.json`: Chaos Toolkit journal of this run",
        "- `behaviour.jsonl`: recording of this run",
        "- `recovery.json`: recovery times and samples",
        "- `plot.svg`: throughput and level over the run",
        *(["- `history-register.jsonl`, `history-set.jsonl`: for `history check`"] if run.check else []),
        *([f"- `{ARCHIVE_NAME}`: the finding, for TiKV's maintainers"] if run.status is Status.REJECTED else []),
        "- `ci.sh`: repeats the run and exits with its result",
        f"- repeat: `{escape_markdown(run.rerun_command)}`",
    ]


def _format_list(items: Sequence[str]) -> list[str]:
    return [f"- {escape_markdown(item)}" for item in items]
