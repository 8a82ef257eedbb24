"""Writes the sections of a run's report on the utilisation of the stores and on the clients' connections."""

from __future__ import annotations

from console.model.experiment import ERROR_CLASSES, Run, StoreEffect
from console.model.text import escape_markdown_cell, pluralize

MAX_ROWS = 20


def build_stores_section(run: Run) -> list[str]:
    """Return the stores' utilisation, and where lost replicas could go. Of many stores the busiest are listed."""
    stores, short = run.effects.stores, run.effects.short_regions
    if not stores:
        return []
    listed = sorted(stores, key=lambda s: (s.store not in run.intended, -(s.under_fault.cpu_percent or 0.0)))
    spare = [s.store for s in stores if s.spare]
    names = escape_markdown_cell(", ".join(spare), 300)
    return [
        "## Stores",
        "",
        "Right before the fault, and at its end:",
        "",
        "| store | state under the fault | leaders | CPU, % of its cores | disk used, % |",
        "| --- | --- | --- | --- | --- |",
        *map(_format_store, listed[:MAX_ROWS]),
        "",
        *([f"- Not listed: {pluralize(len(stores) - MAX_ROWS, 'less busy store')}"] if len(stores) > MAX_ROWS else []),
        f"- Could take lost replicas: {names or 'no store; each is unwell or holds every region already'}",
        f"- Regions that lack a replica at the end of the run: {'not measured' if short is None else short}",
        "",
    ]


def _format_store(effect: StoreEffect) -> str:
    changes = (
        " → ".join("-" if value is None else f"{round(value, 1):g}" for value in pair)
        for pair in zip(effect.before, effect.under_fault, strict=True)
    )
    return f"| {escape_markdown_cell(effect.store, 100)} | {effect.condition} | {' | '.join(changes)} |"


def build_connections_section(run: Run) -> list[str]:
    """Return the client's errors by component and class, and whether its log held secrets."""
    effects, head = run.effects, ["## Client Connections", ""]
    if not effects.stores:
        return []
    if effects.secret_lines is None:
        return [*head, "not measured: no client's log was read, and TiKV does not count its connections", ""]
    rows = [
        f"| {escape_markdown_cell(c.component, 100)} | {c.error.value} | {ERROR_CLASSES[c.error]} | {c.lines} "
        f"| {c.first_s:.1f} s | {c.last_s:.1f} s |"
        for c in effects.connections[:MAX_ROWS]
    ]
    table = [
        "Errors in the client's log, with their times since the injection:",
        "",
        "| connection to | error | class | lines, at least | first | last |",
        "| --- | --- | --- | --- | --- | --- |",
        *rows,
    ]
    return [
        *head,
        *(table if rows else ["The client's log names no failed connection in the words of TiKV's Go client."]),
        "",
        f"Something that looks like a secret is in {pluralize(effects.secret_lines, 'line')} of the client's log.",
        "",
    ]
