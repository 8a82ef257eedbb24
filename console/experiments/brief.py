"""Writes an experiment as a brief that another engineer can carry out without further knowledge."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from console.model.experiment import CONTEXT_LABELS, Experiment, Step
from console.model.text import clean_line, pluralize, strip_unprintable

DEFAULT_ABORT = "monitoring is stale (always)"  # the condition of an experiment that names none of its own

NOBODY_ON_CALL = "nobody is named in the file"
NOTHING_KNOWN = "none known"


class KnownState(NamedTuple):
    """The state of the lab as this machine has recorded it. `previous`: lines about earlier runs."""

    baseline: str = ""
    issues: Sequence[str] = ()
    changes: Sequence[str] = ()
    previous: Sequence[str] = ()


def build_brief(e: Experiment, known: KnownState | None) -> str:
    """Return the brief (Markdown)."""
    known = known or KnownState()

    def format_context(name: str, recorded: Sequence[str] = ()) -> str:
        return f"{CONTEXT_LABELS[name]}: {'; '.join([*e.context.get(name, ()), *recorded]) or NOTHING_KNOWN}"

    steps = [
        f"- {s.name}: {s.summary}" + (f" with {given}" if (given := _list_parameters(s)) else "")
        if s.injects or s.reverts
        else f"- {s.name}: a {s.raw.get('provider', {}).get('type')} activity"
        for s in e.method
    ]
    limits = e.limits
    lines = [
        f"# Brief: {e.title}",
        "",
        "## Context",
        f"{e.description}",
        f"Environment: {e.environment}. Type: {e.type}. Scope: {e.scope or 'none given'}.",
        f"Steady state: latency < {limits.latency_ms:g} ms, errors < {limits.errors_percent:g} %, "
        f"coverage {limits.coverage_percent:g} %.",
        f"Baseline: {known.baseline or 'not measured yet; the run measures it first'}",
        format_context("known_issues", known.issues),
        format_context("recent_changes", known.changes),
        "",
        "## Objective",
        f"Confirm or reject the hypothesis within {e.duration_s:g} s of fault.",
        "",
        "## Hypothesis",
        e.hypothesis,
        "",
        "## Failure Injection",
        f"Target: {e.target}. Failure type: {e.failure_type}. "
        f"Blast radius: at most {pluralize(e.max_targets, 'target')}.",
        *steps,
        "",
        "## Safety Constraints",
        "Rollback: " + "; ".join(e.rollback_plan),
        "Abort if: " + ("; ".join(e.abort_if) or DEFAULT_ABORT),
        *([f"Abort after the restore if: {'; '.join(e.abort_after)}"] if e.abort_after else []),
        *([format_context("monitoring")] if "monitoring" in e.context else []),
        f"On call: {e.on_call or NOBODY_ON_CALL}. Kill switch: ctrl+r, or `chaos-console revert`.",
        "",
        "## Files",
        *(f"- {f}" for f in (*e.files, e.source)),
        "",
        "## Expected Output",
        "report.md, report.json, behaviour.jsonl, recovery.json, plot.svg, ci.sh, and PASS or FAIL for each of:",
    ]
    # A valid criterion is a metric and a number; redaction would take the number of `logged_secrets` for a secret.
    criteria = [f"- {strip_unprintable(c)}" for c in e.criteria] or ["- steady state holds again after the revert"]
    previous = ["", "## Previous Run", *known.previous] if known.previous else []
    return "\n".join([*map(clean_line, lines), *criteria, *map(clean_line, previous)]) + "\n"


def _list_parameters(step: Step) -> dict[str, float]:
    """Return the parameters in the file. A share of the peak has no rate until the peak is known."""
    return {k: v for k, v in step.params.items() if step.percent is None or k != "rate"}
