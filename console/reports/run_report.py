"""Builds the Markdown report of an experiment run."""

import json
from collections.abc import Sequence
from string.templatelib import Template
from typing import Any

import msgspec

from console.model.consistency import CheckState, format_counts
from console.model.experiment import CONTEXT_LABELS, ERROR_CLASSES, Run, RunMark, Status, StoreEffect
from console.model.health.component_health import Condition
from console.model.impact_periods import Source
from console.model.incidents.incident import DetectionSource
from console.model.results.run_behaviour import format_number, summarize_behaviour
from console.model.results.run_values import Gate, RunEvent
from console.util.formatting import compact_units, format_utc, pluralize
from console.util.markdown import build_indented_code, build_list, build_numbered_list, build_table, render_page
from console.util.safe_output import clean_line

from .finding_archive import ARCHIVE_NAME

MAX_ROWS = 20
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


def build_stores_section(run: Run) -> list[Template]:
    """Return the section on store utilization and spare capacity. In a large cluster, only the busiest are listed."""
    stores = run.effects.stores
    short_regions = run.effects.short_regions
    if not stores:
        return []
    # Targeted stores come first, then the rest by descending CPU usage.
    sorted_stores = sorted(stores, key=lambda s: (s.store not in run.intended, -(s.under_fault.cpu_percent or 0.0)))
    titles = ("store", "state during fault", "leaders", "CPU (% of cores)", "disk used (%)")
    table = build_table(titles, map(_build_store_row, sorted_stores[:MAX_ROWS]))

    notes = []
    if len(stores) > MAX_ROWS:
        notes.append(t"Not listed: {pluralize(len(stores) - MAX_ROWS, 'less busy store')}")
    spare = ", ".join(s.store for s in stores if s.spare) or "none; each is unhealthy or already holds every region"
    notes.append(t"Spare stores for lost replicas: {spare:.300}")
    if run.effects.lost_replicas:
        before, under_fault = run.effects.lost_replicas
        notes.append(t"Replicas on down stores: {before} → {under_fault}")
    short_text = "not measured" if short_regions is None else short_regions
    notes.append(t"Under-replicated regions at the end of the run: {short_text}")
    return [t"## Stores", t"Just before the fault and at its end:", table, build_list(notes)]


def _build_store_row(effect: StoreEffect) -> list[object]:
    changes = [
        t"{_format_usage(before)} → {_format_usage(under_fault)}"
        for before, under_fault in zip(effect.before, effect.under_fault, strict=True)
    ]
    return [t"{effect.store:.100}", Condition.find_label(effect.condition), *changes]


def _format_usage(value: float | None) -> str:
    return "-" if value is None else f"{round(value, 1):g}"


def build_connections_section(run: Run) -> list[Template]:
    """Return the section on client connection errors and possible secrets in the client log."""
    effects = run.effects
    heading = t"## Client Connections"
    if not effects.stores:
        return []
    if effects.secret_lines is None:
        return [heading, t"not measured: no client log was read, and TiKV does not report connection counts"]
    rows = [
        (t"{c.component:.100}", c.error.label, ERROR_CLASSES[c.error], c.lines, t"{c.first_s:.1f}s", t"{c.last_s:.1f}s")
        for c in effects.connections[:MAX_ROWS]
    ]
    if rows:
        titles = ("connection to", "error", "class", "lines (minimum)", "first", "last")
        errors = [t"Client log errors (times relative to injection):", build_table(titles, rows)]
    else:
        errors = [t"The client log contains no TiKV Go client connection errors."]
    secrets = t"Possible secrets found in {pluralize(effects.secret_lines, 'line')} of the client log."
    return [heading, *errors, secrets]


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


def _build_consistency(run: Run) -> list[Template]:
    check = summarize_check(run)
    if run.check is None or check is None:
        return []
    blocks = [t"## Consistency", t"{check['summary']}"]
    if check["reason"]:
        blocks.append(t"**{_format_sentence(check['reason'])}**")
    rows = []
    for op in run.check.analysis.evidence:
        found = "".join(f", found {value}" for value in op.found)
        operation = t"{op.function} {json.dumps(op.value):.60}{found}"
        rows.append((op.client, op.key, operation, op.node, op.outcome.label, t"{op.began:.3f}", t"{op.ended:.3f}"))
    if rows:
        blocks.append(build_table(("client", "key", "operation", "store", "outcome", "start (s)", "end (s)"), rows))
    lanes = "\n".join(check["lanes"])
    return [*blocks, t"```\n{lanes}\n```", t"{LANES_LEGEND}"]


def _build_crashes(run: Run) -> list[Template]:
    if not run.crashes:
        return []
    blocks = [t"## Crashes"]
    for crash in run.crashes[:MAX_ROWS]:
        blocks += [t"At {crash.t - run.start:.1f}s, {crash.summary}", build_indented_code(crash.log.excerpt)]
    return blocks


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
    return render_page(*(*build_section(run) for build_section in sections))


def _build_head(run: Run) -> list[Template]:
    experiment = run.experiment
    return [
        t"# {experiment.title}",
        t"**Status: {run.status.value}**, rollback {run.rollback.value}. {_format_sentence(run.why)}",
        t"**{run.outage}.**" if run.outage else t"",
        build_list(_list_run_details(run)),
        t"## Hypothesis",
        t"{experiment.hypothesis}",
        t"{experiment.description}",
    ]


def _list_run_details(run: Run) -> list[Template]:
    experiment = run.experiment
    took_s = run.marks[-1].t - run.start if run.marks else 0.0  # cluster time, which runs faster in a fast simulation
    details = [
        t"Run: `{run.id}`, {format_utc(run.began_wall)}",
        t"Duration: {took_s:.0f}s ({_describe_fault_duration(run)}limit {experiment.duration_s:g}s)",
        t"Environment: {experiment.environment}, {run.mode} cluster `{run.project}`",
    ]
    if run.how:
        details.append(t"Run with: {run.how}")
    if experiment.runtime.dry:
        details.append(t"Dry run: {experiment.runtime.dry} were skipped")
    scope = f", {experiment.scope}" if experiment.scope else ""
    details.append(t"Type: {experiment.type}{scope}, failure type {experiment.failure_type}")
    details.append(t"Blast radius allowed: {pluralize(experiment.max_targets, 'target')}")
    if experiment.on_call:
        details.append(t"On call: {experiment.on_call}")
    for name, entries in experiment.context.items():
        details.append(t"{CONTEXT_LABELS[name]}: {'; '.join(entries)}")
    return details


def _describe_fault_duration(run: Run) -> str:
    """Return the opening of the report's duration note, such as `fault active for 30s, `."""
    times = {m.what: m.t for m in reversed(run.marks)}  # The first occurrence of each event wins.
    if RunEvent.INJECTED not in times or RunEvent.REVERT_STARTED not in times:
        return "fault "
    return f"fault active for {times[RunEvent.REVERT_STARTED] - times[RunEvent.INJECTED]:.0f}s, "


def _build_execution(run: Run) -> list[Template]:
    rows = [(t"{mark.t - run.start:.1f}s", mark.label, mark.message) for mark in run.marks]
    return [t"## Execution Summary", build_table(("time", "event", "details"), rows)]


def _format_sentence(text: str) -> str:
    message = clean_line(text).rstrip(".")  # A capitalized secret would no longer be recognized.
    return f"{message[:1].upper()}{message[1:]}."


def _build_results(run: Run) -> list[Template]:
    rows = []
    for verdict in run.verdicts:
        metric, _, expected = compact_units(verdict.criterion).partition(" ")
        name = t"{metric}: {verdict.meaning}" if verdict.meaning else t"{metric}"
        rows.append((name, expected, compact_units(verdict.actual), _PASS_WORDS[verdict.passed]))
    if not run.verdicts:
        steady_state = _describe_steady_state(run.steady_after)
        rows.append((t"steady state", "holds again", steady_state, _PASS_WORDS[run.steady_after]))
    table = build_table(("Metric", "Expected", "Actual", "Pass/Fail"), rows)
    unknown_text = "not measured" if run.steady_after else "not recovered"
    recovery_text = unknown_text if run.recovery_s is None else f"{run.recovery_s:.1f}s"
    return [t"## Results", table, t"Time to recover from the start of the revert: {recovery_text}."]


def _build_load_steps(run: Run) -> list[Template]:
    """Return a table of load steps with offered load, total throughput, and the monitored client's results."""
    if not run.loads:
        return []
    rows = []
    for load in run.loads:
        offered_text = "unlimited" if load.offered is None else f"{load.offered:,.0f}"
        load_text = "peak" if load.percent is None else f"{load.percent:g}%"
        results = (_format_number(load.latency_ms, 2), _format_number(load.errors_percent, 3))
        rows.append((load.step, load_text, offered_text, t"{load.reached:,.0f}", *results))
    load_titles = ("step", "% of peak", "offered (ops/s)", "achieved (ops/s)")
    return [
        t"## Load steps",
        build_table((*load_titles, "mean client latency (ms)", "client errors (%)"), rows),
        t"Rates are totals across all clients. The achieved rate comes from store request counters, sampled every few "
        t"seconds, and is accurate to a few percent.",
    ]


def _format_number(value: float | None, digits: int) -> str:
    return "not measured" if value is None else f"{value:.{digits}f}"


def _build_detection(run: Run) -> list[Template]:
    """Return the detection times by source, and the diagnosis made without knowledge of the injection."""
    if not run.intended:
        return []
    rows = [(_SOURCE_NAMES.get(source, source), f"{seconds:.2f}s") for source, seconds in run.seen]
    detected_by = {source for source, _ in run.seen}
    rows += [(name, "not detected") for source, name in _SOURCE_NAMES.items() if source not in detected_by]
    blocks = [t"## Detection", build_table(("source", "time to detect"), rows)]
    if run.explained:
        blocks.append(t"Diagnosis, made without knowledge of the injection: {run.explained}.")
    return blocks


def _describe_steady_state(value: bool | None) -> str:
    if value is None:
        return "not measured"
    return "holds" if value else "does not hold"


def _build_behaviour(run: Run) -> list[Template]:
    """Return the medians of each phase. Recovery ends at the steady state, which can precede a store heartbeat."""
    rows = []
    for medians in summarize_behaviour(run.samples):
        measure = medians.measure
        name = f"{measure.label}, {measure.unit}" if measure.unit else measure.label
        values = map(format_number, (medians.baseline, medians.fault, medians.after))
        delta = "" if medians.delta is None else format_number(medians.delta, signed=True)
        rows.append((name, *values, delta))
    table = build_table(("median of", "baseline", "fault", "recovery", "delta"), rows)
    return [t"## Behavior", table, _describe_gap(run), t"![throughput and level](plot.svg)"]


def _describe_gap(run: Run) -> Template:
    """Report the lowest client-measured throughput during the fault, which the median would hide."""
    fault = [s for s in run.samples if s.phase == "fault" and s.ops is not None]
    if not fault or any(sample.counted_by == Source.STORES for sample in fault):
        return t""
    lowest = min(s.ops for s in fault if s.ops is not None)
    return t"Lowest throughput during the fault: {format_number(lowest)} ops/s."


def _build_unexpected(run: Run) -> list[Template]:
    if all(sample.phase == "baseline" for sample in run.samples):
        return [t"## Unexpected Behaviors", t"not checked: the method did not start"]
    return [t"## Unexpected Behaviors", build_list(run.unexpected) if run.unexpected else t"none"]


def _build_advice(run: Run) -> list[Template]:
    no_advice = t"none: all checks passed" if run.exit_code == 0 else t"none"
    return [t"## Recommendations", build_numbered_list(run.advice) if run.advice else no_advice]


def _build_blast_radius(run: Run) -> list[Template]:
    if not run.intended:
        return [t"## Blast Radius Measured", t"not measured: nothing was injected"]
    unintended_components = [c for c in run.deviated if c not in run.intended]
    items = [
        t"Intended: {', '.join(run.intended)} (at most {pluralize(run.experiment.max_targets, 'target')})",
        t"Affected: {', '.join(run.deviated) or 'no component deviated'}",
        t"Unintended: {', '.join(unintended_components) or 'none'}",
        t"Verdict: {_describe_radius(run, unintended_components)}",
    ]
    return [t"## Blast Radius Measured", build_list(items)]


def _describe_radius(run: Run, unintended_components: Sequence[str]) -> Template:
    """Describe whether the affected components stayed within the intended blast radius."""
    scope = t"intended {', '.join(run.intended)}; affected {', '.join(run.deviated) or 'nothing'}"
    reverts_between_steps = any(step.reverts for step in run.experiment.method)
    if len(run.intended) > run.experiment.max_targets and not reverts_between_steps:
        return t"{scope}: more targets ({len(run.intended)}) than were allowed ({run.experiment.max_targets})"
    if unintended_components:
        return t"{scope}: beyond the intended radius by {len(unintended_components)} component(s)"
    return t"{scope}: within the intended radius"


def _build_rollback(run: Run) -> list[Template]:
    items: list[Template | str] = list(run.reverts) or [t"nothing was injected, so nothing was reverted"]
    if run.reverts:
        items.append(t"not manually verified; confirm with `chaos-console verify {run.id} --confirm`")
    items += [t"[ ] manual step: {step}" for step in run.manual_steps]
    return [t"## Rollback Status: {run.rollback.value}", build_list(items)]


def _build_gates(run: Run) -> list[Template]:
    if not run.gates:
        return []
    rows = []
    for gate in run.gates:
        kind = "mandatory" if gate.mandatory else "optional"
        reason = t"`{gate.message}`" if gate.name == Gate.REPEATABILITY else gate.message  # That one is a command.
        rows.append((Gate.find_label(gate.name), kind, _PASS_WORDS[gate.checked_result], reason))
    return [t"## Gates", build_table(("gate", "", "passed", "why"), rows)]


def _build_files(run: Run) -> list[Template]:
    items = [
        t"`report.json`: Chaos Toolkit journal of this run",
        t"`behaviour.jsonl`: recording of this run",
        t"`recovery.json`: recovery times and samples",
        t"`plot.svg`: throughput and level over the run",
    ]
    if run.check:
        items.append(t"`history-register.jsonl`, `history-set.jsonl`: for `history check`")
    if run.status is Status.REJECTED:
        items.append(t"`{ARCHIVE_NAME}`: the finding, for TiKV's maintainers")
    items.append(t"`ci.sh`: repeats the run and exits with its result")
    if "\n" in run.rerun_command:  # A code span would join the lines.
        return [t"## Files", build_list([*items, t"repeat:"]), t"```sh\n{run.rerun_command}\n```"]
    return [t"## Files", build_list([*items, t"repeat: `{run.rerun_command}`"])]
