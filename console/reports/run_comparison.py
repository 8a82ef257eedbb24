"""Compares two runs: results, times, behaviour and criteria."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal

from console.model.experiment import shorten_status
from console.model.listed_rows import Comparison, ComparisonRow, ReportEntry
from console.model.run_behaviour import format_number
from console.model.run_facts import PHASES, CriterionFacts, RunFacts
from console.model.text import clean_line, escape_markdown_cell, format_table_head, format_utc
from console.storage.runs import StoredRun

_STATUS_ORDER = ("HYPOTHESIS_CONFIRMED", "HYPOTHESIS_REJECTED", "EXPERIMENT_FAILED")
_ROLLBACK_ORDER = ("COMPLETE", "PARTIAL", "FAILED")
NOISE_SHARE = 0.05  # medians that differ by a smaller share count as equal
_PASS_WORDS = {True: "PASS", False: "FAIL", None: "?"}
_MORE_IS_BETTER = {"throughput": True, "latency": False, "errors": False, "coverage": True}


def compare_runs(first: StoredRun, second: StoredRun) -> Comparison:
    """Compare everything that both runs have. The difference is the second minus the first."""
    one = first.facts
    two = second.facts
    rows = [
        _compare_texts("began", format_utc(first.began_wall), format_utc(second.began_wall)),
        _compare_texts("experiment", first.experiment, second.experiment),
        _compare_ranks("status", first.status, second.status, _STATUS_ORDER),
        _compare_ranks("rollback", first.rollback, second.rollback, _ROLLBACK_ORDER),
        _compare_texts("cluster", f"{first.mode} {first.project}", f"{second.mode} {second.project}"),
        _compare_texts("targets allowed", str(first.max_targets), str(second.max_targets)),
        _compare_times("time to detect", first.detection_s, second.detection_s),
        _compare_times("time to recover", first.recovery_s, second.recovery_s),
        _compare_texts("meant", _format_names(one, "intended"), _format_names(two, "intended")),
        _compare_texts("deviated", _format_names(one, "deviated"), _format_names(two, "deviated")),
        *_compare_behaviour(one, two),
        *_compare_criteria(one, two),
    ]
    return Comparison(build_entry(first), build_entry(second), tuple(rows), (_read_series(one), _read_series(two)))


def build_entry(run: StoredRun) -> ReportEntry:
    """Return the list entry of a run."""
    return ReportEntry(
        run.id,
        clean_line(run.experiment, 200),
        run.status,
        run.rollback,
        clean_line(run.why, 400),
        run.mode,
        run.began_wall,
        run.ended_wall - run.began_wall,
        run.detection_s,
        run.recovery_s,
    )


def to_markdown(comparison: Comparison) -> str:
    """Return the comparison as Markdown."""
    head = [f"# {comparison.first.id} and {comparison.second.id}", ""]
    table = format_table_head("", "first", "second", "second minus first")
    rows = [
        f"| {_escape_cell(r.name)} | {_escape_cell(r.first)} | {_escape_cell(r.second)} | {_describe_difference(r)} |"
        for r in comparison.rows
    ]
    return "\n".join([*head, *table, *rows]) + "\n"


def _describe_difference(row: ComparisonRow) -> str:
    word = {True: ", better", False: ", worse", None: ""}[row.better]
    return f"{_escape_cell(row.difference)}{word}" if row.difference else ""


def _compare_texts(name: str, first: str, second: str) -> ComparisonRow:
    return ComparisonRow(name, clean_line(first, 200), clean_line(second, 200), "" if first == second else "differs")


def _compare_ranks(name: str, first: str, second: str, best_first: Sequence[str]) -> ComparisonRow:
    better = None
    if first != second and first in best_first and second in best_first:
        better = best_first.index(second) < best_first.index(first)
    one, two = (shorten_status(v) for v in (first, second))
    return ComparisonRow(name, one, two, "" if first == second else "differs", better)


def _compare_times(name: str, first: float | None, second: float | None) -> ComparisonRow:
    one, two = (f"{v:.2f} s" if v is not None else "—" for v in (first, second))
    if first is None or second is None:
        return ComparisonRow(name, one, two)
    delta = second - first
    return ComparisonRow(name, one, two, f"{delta:+.2f} s", None if abs(delta) < 0.05 else delta < 0)


def _format_names(block: RunFacts, key: Literal["intended", "deviated"]) -> str:
    return ", ".join(str(n) for n in block.get(key) or ()) or "—"


def _compare_behaviour(one: RunFacts, two: RunFacts) -> list[ComparisonRow]:
    """Compare the medians of each phase; only those during the fault are judged as better or worse."""
    theirs = {str(b.get("measure")): b for b in two.get("behaviour") or ()}
    differences = []
    for mine in one.get("behaviour") or ():
        name = str(mine.get("measure"))
        unit = str(mine.get("unit") or "")
        other = theirs.get(name)
        for phase in PHASES:
            a = mine.get(phase)
            b = None if other is None else other.get(phase)
            delta = "" if a is None or b is None else format_number(b - a, signed=True)
            better = None
            if phase == "fault" and name in _MORE_IS_BETTER and a is not None and b is not None:
                is_beyond_noise = abs(b - a) > NOISE_SHARE * max(abs(a), abs(b))
                better = (b > a) is _MORE_IS_BETTER[name] if is_beyond_noise else None
            label = f"{name} {phase}{f', {unit}' if unit else ''}"
            differences.append(
                ComparisonRow(label, format_number(a), format_number(b), "" if a == b else delta, better)
            )
    return differences


def _compare_criteria(one: RunFacts, two: RunFacts) -> list[ComparisonRow]:
    theirs = {str(c.get("criterion")): c for c in two.get("criteria") or ()}
    mine = {str(c.get("criterion")): c for c in one.get("criteria") or ()}
    rows = []
    for name in [*mine, *(n for n in theirs if n not in mine)]:
        a = mine.get(name)
        b = theirs.get(name)
        both = a is not None and b is not None
        same = both and a is not None and b is not None and a.get("passed") == b.get("passed")
        better = b.get("passed") is True if both and not same and b is not None else None
        rows.append(
            ComparisonRow(
                clean_line(name, 100),
                _format_criterion(a),
                _format_criterion(b),
                "" if same or not both else "differs",
                better,
            )
        )
    return rows


def _format_criterion(criterion: CriterionFacts | None) -> str:
    if criterion is None:
        return "—"
    return f"{_PASS_WORDS[criterion.get('passed')]} {clean_line(str(criterion.get('actual')), 60)}"


def _read_series(block: RunFacts) -> tuple[float | None, ...]:
    series = block.get("series")
    return tuple(series.get("ops") or ()) if isinstance(series, Mapping) else ()


def _escape_cell(text: str) -> str:
    return escape_markdown_cell(text, 200)
