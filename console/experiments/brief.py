"""Renders an experiment as a self-contained Markdown brief that another engineer can follow."""

import re
import time
from collections.abc import Sequence
from string.templatelib import Template
from typing import NamedTuple

from console.model.experiment import CONTEXT_LABELS, Experiment, Step
from console.model.results.run_behaviour import format_number
from console.model.results.run_values import MeasureKey
from console.model.view import Mode
from console.storage import Database, runs, tickets, watch_news
from console.storage.runs import StoredRun
from console.util.finite_number import read_finite
from console.util.formatting import format_utc, pluralize
from console.util.input.shapes import read_list, read_mapping
from console.util.markdown import build_list, join_lines, render_page

DEFAULT_ABORT = "monitoring is stale (always)"  # Shown if the experiment defines no abort conditions.

NOBODY_ON_CALL = "nobody is named in the file"
NOTHING_KNOWN = "none known"
RECENT_CHANGES_S = 7 * 86_400.0
MAX_ISSUES = 8
MAX_RUNS_SEARCHED = 50
_BASELINE_MEASURES = (MeasureKey.THROUGHPUT, MeasureKey.LATENCY, MeasureKey.ERRORS, MeasureKey.COVERAGE, MeasureKey.CPU)


class KnownState(NamedTuple):
    """Locally recorded context for a brief: the baseline, known issues, recent changes and earlier runs."""

    baseline: str = ""
    issues: Sequence[str] = ()
    changes: Sequence[str] = ()
    previous: Sequence[Template] = ()  # Summary lines for earlier runs.


def build_brief(e: Experiment, known_state: KnownState | None) -> str:
    """Return the brief as Markdown."""
    known_state = known_state or KnownState()

    limits = e.limits
    lines = [
        t"# Brief: {e.title}",
        t"",
        t"## Context",
        t"{e.description}",
        t"Environment: {e.environment}. Type: {e.type}. Scope: {e.scope or 'not set'}.",
        t"Steady state: latency < {limits.latency_ms:g}ms, errors < {limits.errors_percent:g}%, "
        t"coverage {limits.coverage_percent:g}%.",
        t"Baseline: {known_state.baseline or 'not measured yet; the run measures it first'}",
        _format_context(e, "known_issues", known_state.issues),
        _format_context(e, "recent_changes", known_state.changes),
        t"",
        t"## Objective",
        t"Confirm or reject the hypothesis within {e.duration_s:g}s of fault.",
        t"",
        t"## Hypothesis",
        t"{e.hypothesis}",
        t"",
        t"## Failure Injection",
        t"Target: {e.target}. Failure type: {e.failure_type}. "
        t"Blast radius: at most {pluralize(e.max_targets, 'target')}.",
        *map(_format_step, e.method),
        t"",
        t"## Safety Constraints",
        *_list_safety_constraints(e),
        t"",
        t"## Files",
        build_list((*e.files, e.source)),
        t"",
        t"## Expected Output",
        t"report.md, report.json, behaviour.jsonl, recovery.json, plot.svg, ci.sh, and PASS or FAIL for each of:",
        build_list(map(_format_criterion, e.criteria or ["steady state holds again after the revert"])),
    ]
    if known_state.previous:
        lines += [t"", t"## Previous Run", *known_state.previous]
    return render_page(join_lines(*lines))


def _format_criterion(criterion: str) -> Template:
    """Format the metric and its limit as separate values, or the limit of `logged_secrets` would be redacted."""
    metric, limit = re.split(r"(?=[<>=!]|$)", criterion, maxsplit=1)
    return t"{metric}{limit}"


def _format_context(experiment: Experiment, name: str, recorded: Sequence[str] = ()) -> Template:
    """Format one context field, with the entries in the file followed by the locally recorded ones."""
    entries = [*experiment.context.get(name, ()), *recorded]
    return t"{CONTEXT_LABELS[name]}: {'; '.join(entries) or NOTHING_KNOWN}"


def _list_safety_constraints(experiment: Experiment) -> list[Template]:
    lines = [
        t"Rollback: {'; '.join(experiment.rollback_plan)}",
        t"Abort if: {'; '.join(experiment.abort_if) or DEFAULT_ABORT}",
    ]
    if experiment.abort_after:
        lines.append(t"Abort after the restore if: {'; '.join(experiment.abort_after)}")
    if "monitoring" in experiment.context:
        lines.append(_format_context(experiment, "monitoring"))
    lines.append(t"On call: {experiment.on_call or NOBODY_ON_CALL}. Kill switch: ctrl+r, or `chaos-console revert`.")
    return lines


def _format_step(step: Step) -> Template:
    if not step.injects and not step.reverts:
        provider_type = step.raw.get("provider", {}).get("type")
        return t"- {step.name}: a {provider_type} activity"
    parameters = _list_parameters(step)
    if parameters:
        return t"- {step.name}: {step.summary} with {parameters}"
    return t"- {step.name}: {step.summary}"


def _list_parameters(step: Step) -> dict[str, float]:
    """Return a step's parameters.

    A rate given as a percentage of peak is omitted, because the peak is not known yet.
    """
    return {k: v for k, v in step.params.items() if step.percent is None or k != "rate"}


class UnknownRunError(LookupError):
    """No local run has this ID."""


async def load_known_state(db: Database, experiment: Experiment, previous_run: str | None) -> KnownState:
    """Load the latest baseline, unresolved tickets, repository events and referenced runs.

    Runs are referenced by the experiment file or by `previous_run`. Data from live clusters takes precedence over data
    from simulated ones.

    Raises:
        UnknownRunError: `previous_run` does not exist.
        StorageError: The database cannot be read.
    """
    earlier_runs: list[Template] = []
    names = list(experiment.context.get("previous_runs", ()))
    if previous_run:
        names.append(previous_run)
    for name in names:
        run = await runs.find_run(db, name)
        if run is not None:
            earlier_runs += _describe_run(run)
        elif name == previous_run:
            raise UnknownRunError(f"run {previous_run!r} not found")
        else:
            earlier_runs.append(t"{name}: not stored on this host")

    unresolved_tickets = await tickets.list_tickets(db, unresolved=True)
    live_first = sorted(unresolved_tickets, key=lambda ticket: ticket.mode != Mode.LIVE.value)
    return KnownState(
        baseline=await _describe_baseline(db),
        issues=[f"{t.id} {t.component} {t.symptom} ({t.mode} {t.project})" for t in live_first[:MAX_ISSUES]],
        changes=[e.summary for e in await watch_news.list_events_before(db, time.time(), RECENT_CHANGES_S)],
        previous=earlier_runs,
    )


async def _describe_baseline(db: Database) -> str:
    """Describe the baseline of the newest run that measured one, preferring live runs."""
    newest_runs = await runs.list_newest_runs(db, MAX_RUNS_SEARCHED)
    live_first = sorted(newest_runs, key=lambda run: run.mode != Mode.LIVE.value)
    for listed_run in live_first:
        run = await runs.find_run(db, listed_run.id) or listed_run
        metrics = _list_baseline_metrics(run)
        if metrics:
            return f"{', '.join(metrics)} ({run.mode} {run.project}, {format_utc(run.began_wall)})"
    return ""


def _list_baseline_metrics(run: StoredRun) -> list[str]:
    metrics = []
    for row in map(read_mapping, read_list(run.facts.get("behaviour"))):
        if row.get("measure") not in _BASELINE_MEASURES:
            continue
        value = read_finite(row.get("baseline"))
        if value is not None:
            metrics.append(f"{row['measure']} {format_number(value)} {row.get('unit')}")
    return metrics


def _describe_run(run: StoredRun) -> list[Template]:
    criteria = map(read_mapping, read_list(run.facts.get("criteria")))
    return [
        t"{run.id}: {run.status}, {run.why}",
        *(t"- {c.get('criterion')}, measured {c.get('actual')}" for c in criteria),
        *(t"- recommended: {advice}" for advice in read_list(run.facts.get("advice"))),
        t"- full report: {run.folder}",
    ]
