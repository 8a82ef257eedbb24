"""Prints the result of `experiment tune` for a terminal."""

from __future__ import annotations

import shutil
import statistics
import textwrap
from collections.abc import Sequence

import click

from console.model.listed_rows import ComparisonRow
from console.trials.tuning.report import TuningReport
from console.trials.tuning.summary import summarize_result
from console.trials.tuning.verdict import TuningSide

from .result_summary import print_summary
from .wrapped_text import print_fitted_table

BARS = "_▁▂▃▄▅▆▇█"  # The first bar represents a stall.
LABEL_WIDTH = 11
LEAD_S = 5.0  # Baseline time shown before the fault.
MAX_COLUMNS = 100


def print_report(report: TuningReport) -> None:
    """Print the comparison, both throughput curves, the cost and the summary.

    If the candidate is better, also print a config snippet with its settings.
    """
    columns = min(MAX_COLUMNS, shutil.get_terminal_size().columns)
    click.echo()
    if report.rows:
        _print_measurements(report, columns)
    for cost in report.candidate.costs:
        for crash in cost.crashes:
            click.echo(textwrap.fill(crash, columns))
    if report.snippet:
        click.echo(f"{report.snippet}\n")
    if report.rows:
        click.echo(f"runs: chaos-console experiment compare {report.baseline.runs[0].id} {report.candidate.runs[0].id}")
    elif report.candidate.runs:
        click.echo(f"report: chaos-console experiment report {report.candidate.runs[0].id}")
    click.echo()
    print_summary(summarize_result(report))


def _print_measurements(report: TuningReport, columns: int) -> None:
    _print_rows(report.rows, "median (range)")
    click.echo(f"\nThroughput of the median run, 1s per column; the fault starts at {LEAD_S:g}s")
    for side in (report.baseline, report.candidate):
        click.echo(f"{side.name:<{LABEL_WIDTH}}{draw_throughput(side, columns - LABEL_WIDTH)}")
    click.echo()
    _print_rows(report.cost_rows, "cost")
    click.echo()


def _print_rows(rows: Sequence[ComparisonRow], title: str) -> None:
    marks = {True: "better", False: "worse", None: ""}
    print_fitted_table(
        [(row.name, row.first, row.second, marks[row.better]) for row in rows], (title, "baseline", "candidate", "")
    )


def draw_throughput(side: TuningSide, columns: int) -> str:
    """Draw the median run's throughput around the fault, one bar per second, scaled to that run's baseline."""
    series = side.median_run.facts.get("series", {})
    samples = list(zip(series.get("t", ()), series.get("ops", ()), series.get("phase", ()), strict=False))
    fault_times = [t for t, _, phase in samples if phase == "fault"]
    fault_began = fault_times[0] if fault_times else 0.0
    start = fault_began - LEAD_S
    ops_by_second = {round(t - start): ops for t, ops, _ in samples if t >= start and ops is not None}
    baseline_ops = [ops for _, ops, phase in samples if phase == "baseline" and ops]
    full_bar_ops = statistics.median(baseline_ops) if baseline_ops else 1.0

    bars = list[str]()
    second_count = max(ops_by_second, default=-1) + 1
    for second in range(min(columns, second_count)):
        ops = ops_by_second.get(second, ops_by_second.get(second - 1))  # Samples drift relative to whole seconds.
        if ops is None:
            bars.append(" ")
        else:
            height = min(1.0, ops / full_bar_ops)
            bars.append(BARS[round((len(BARS) - 1) * height)])
    return "".join(bars)
