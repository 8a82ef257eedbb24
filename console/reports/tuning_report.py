"""The result of `experiment tune`: whether a candidate shortens the outage, what it costs, and its config snippet."""

from __future__ import annotations

import json
import math
import statistics
from collections.abc import Sequence
from itertools import groupby
from typing import Any

from msgspec import Struct, to_builtins

from console.model.component import Role
from console.model.consistency import Verdict
from console.model.election_advice import describe_rollout, format_range
from console.model.exit_codes import ExitCode
from console.model.experiment import Status
from console.model.labeled_enum import LabeledEnum
from console.model.listed_rows import ComparisonRow
from console.model.scratch import parse_setting
from console.model.tuning import TuningCost
from console.storage.runs import StoredRun

from .run_comparison import (
    OUTAGE_FIGURE,
    TSO_STALL_FIGURE,
    WRITE_STALL_FIGURE,
    Figure,
    compare_runs,
    compare_values,
    find_obstacle,
)

_FILE_BY_SERVERS = {"tikv": "tikv.toml", "pd": "pd.toml"}


class TuningVerdict(LabeledEnum):
    """The conclusion about a candidate."""

    IMPROVED = "improved"
    NO_DIFFERENCE = "no-significant-difference", "no significant difference"
    WORSE = "worse"
    UNSAFE = "unsafe"  # it violated consistency, crashed a server, or has incompatible leases
    INCONCLUSIVE = "inconclusive"

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of the command."""
        if self is TuningVerdict.INCONCLUSIVE:
            return ExitCode.NOT_RUN
        return ExitCode.OK if self is TuningVerdict.IMPROVED else ExitCode.CHECK_FAILED


class TuningSide(Struct, frozen=True):
    """The runs of the baseline or the candidate, each with the cost measured in its lab."""

    name: str
    settings: tuple[str, ...]  # of the candidate, only those that it adds to the baseline
    runs: Sequence[StoredRun]
    costs: Sequence[TuningCost]

    @property
    def median_run(self) -> StoredRun:
        """The run with the median outage, whose throughput is shown."""
        runs = sorted(self.runs, key=lambda run: max(run.outage_s or 0.0, run.facts.get("tso_stall_s") or 0.0))
        return runs[(len(runs) - 1) // 2]

    @property
    def consistency(self) -> list[str]:
        """The verdict of each run's consistency check."""
        return [str((run.facts.get("consistency") or {}).get("verdict", Verdict.UNKNOWN.value)) for run in self.runs]


class TuningReport(Struct, frozen=True):
    """A comparison of a baseline and a candidate."""

    baseline: TuningSide
    candidate: TuningSide
    verdict: TuningVerdict
    reason: str
    speedup: float | None  # the ratio of the median outages; None unless it is an improvement
    rows: tuple[ComparisonRow, ...]
    cost_rows: tuple[ComparisonRow, ...]

    @property
    def snippet(self) -> str:
        """The candidate's settings as TOML; empty unless it is an improvement."""
        return format_snippet(self.candidate.settings) if self.verdict is TuningVerdict.IMPROVED else ""

    @property
    def rollout(self) -> list[str]:
        """How to apply the snippet to a running cluster."""
        before, after = (side.costs[0].settings for side in (self.baseline, self.candidate))
        return describe_rollout(before, after) if self.snippet else []

    def to_data(self) -> dict[str, Any]:
        """Return the report for `--json`."""
        return {
            "verdict": self.verdict.value,
            "reason": self.reason,
            "speedup": self.speedup,
            "baseline": _convert_side(self.baseline),
            "candidate": _convert_side(self.candidate),
            "comparison": to_builtins(self.rows),
            "cost": to_builtins(self.cost_rows),
            "snippet": self.snippet or None,
            "rollout": self.rollout,
        }


def build_report(baseline: TuningSide, candidate: TuningSide) -> TuningReport:
    """Compare the sides. Each must have at least one run."""
    comparison = compare_runs(baseline.runs, candidate.runs)
    rows = [row for row in comparison.rows if row.name != "experiment" and not row.is_detail]
    sides = (baseline, candidate)
    before, after = (_count_words([Verdict.find_label(each) for each in side.consistency]) for side in sides)
    rows += [ComparisonRow("consistency", before, after), *_compare_settings(sides)]
    verdict, reason, speedup = _evaluate_candidate(baseline, candidate, rows)
    return TuningReport(baseline, candidate, verdict, reason, speedup, tuple(rows), tuple(_compare_costs(sides)))


def _evaluate_candidate(
    baseline: TuningSide, candidate: TuningSide, rows: Sequence[ComparisonRow]
) -> tuple[TuningVerdict, str, float | None]:
    if danger := _find_danger(candidate):
        return TuningVerdict.UNSAFE, danger, None
    if obstacle := find_obstacle(baseline.runs, candidate.runs):
        return TuningVerdict.INCONCLUSIVE, obstacle, None
    if any(verdict != Verdict.VALID for verdict in candidate.consistency):
        return TuningVerdict.INCONCLUSIVE, "a consistency check of the candidate was inconclusive", None
    if any(run.outage_s is None for run in (*baseline.runs, *candidate.runs)):
        return TuningVerdict.INCONCLUSIVE, "the outage of a run was not measured", None
    better_by_name = {row.name: row.better for row in rows}
    figures = (OUTAGE_FIGURE, TSO_STALL_FIGURE)
    if worse := [figure.name for figure in figures if better_by_name.get(figure.name) is False]:
        return TuningVerdict.WORSE, f"the candidate is worse in {worse[0]}", None
    if better_by_name.get("status") is False:
        rejected = next(run for run in candidate.runs if run.status != Status.CONFIRMED)
        return TuningVerdict.WORSE, f"only the candidate failed the experiment: {rejected.why}", None
    for figure in (figure for figure in figures if better_by_name.get(figure.name)):
        gains = [_measure_gain(figure, baseline, candidate)]
        if figure is OUTAGE_FIGURE and better_by_name.get(WRITE_STALL_FIGURE.name):
            # Samples of one second can understate a short outage, so the smaller of the two gains is reported.
            gains.append(_measure_gain(WRITE_STALL_FIGURE, baseline, candidate))
        reason, speedup = min(gains, key=lambda gain: gain[1] or math.inf)
        return TuningVerdict.IMPROVED, reason, speedup
    return TuningVerdict.NO_DIFFERENCE, "the outages differ by no more than run-to-run noise", None


def _measure_gain(figure: Figure, baseline: TuningSide, candidate: TuningSide) -> tuple[str, float | None]:
    """Return a clause on how the median of a figure fell, and the factor; None if it fell to zero."""
    before, after = (statistics.median(figure.read(run) or 0.0 for run in side.runs) for side in (baseline, candidate))
    speedup = round(before / after, 1) if after else None
    factor = "" if speedup is None else f", {speedup:g}x shorter"
    return f"{figure.name} fell from {before:.1f}s to {after:.1f}s{factor}", speedup


def _find_danger(candidate: TuningSide) -> str:
    if Verdict.VIOLATED in candidate.consistency:
        return "the candidate violated consistency"
    if any(run.facts.get("crashes") for run in candidate.runs):
        return "a server crashed with the candidate's settings"
    if any(cost.settings.has_lease_conflict for cost in candidate.costs):
        return "one store's lease outlasts another store's election timeout, which allows stale reads"
    return ""


def _count_words(words: Sequence[str]) -> str:
    return ", ".join(f"{word} ({len(list(same))} of {len(words)})" for word, same in groupby(sorted(words)))


def _compare_settings(sides: Sequence[TuningSide]) -> list[ComparisonRow]:
    """Return the timeouts that the servers reported, which shows whether the candidate took effect."""
    elections = list[str]()
    failovers = list[str]()
    for side in sides:
        store = side.costs[0].settings.slowest_store
        pd = side.costs[0].settings.pd
        elections.append("not read" if store is None else format_range(store.min_election_s, store.max_election_s))
        failovers.append("not read" if pd is None else format_range(pd.min_failover_s, pd.max_failover_s))
    rows = [ComparisonRow("election timeout (configured)", elections[0], elections[1])]
    if failovers[0] != failovers[1]:
        rows.append(ComparisonRow("PD failover (configured)", failovers[0], failovers[1]))
    return rows


def _compare_costs(sides: Sequence[TuningSide]) -> list[ComparisonRow]:
    before, after = (
        [round(cost.idle_cpu_percent) for cost in side.costs if cost.idle_cpu_percent is not None] for side in sides
    )
    rows = [compare_values("idle CPU, all servers (100% = 1 core)", before, after, unit="%", more_is_better=False)]
    for role, seconds in dict.fromkeys((p.role, p.seconds) for side in sides for c in side.costs for p in c.pauses):
        cells = list[str]()
        for side in sides:
            pauses = [p for cost in side.costs for p in cost.pauses if (p.role, p.seconds) == (role, seconds)]
            cells.append(f"{sum(p.lost for p in pauses)} of {sum(p.leaders for p in pauses)} leaders")
        target = "PD leader" if role is Role.PD else "store"
        rows.append(ComparisonRow(f"elections after a {seconds:g}s {target} pause", cells[0], cells[1]))
    return rows


def _convert_side(side: TuningSide) -> dict[str, Any]:
    runs = [
        {
            "id": run.id,
            "status": run.status,
            "outage_s": run.outage_s,
            "tso_stall_s": run.facts.get("tso_stall_s"),
            "consistency": verdict,
            "throughput": {key: values for key, values in run.facts.get("series", {}).items() if key != "level"},
            "cost": to_builtins(cost),
        }
        for run, verdict, cost in zip(side.runs, side.consistency, side.costs, strict=True)
    ]
    return {"settings": list(side.settings), "runs": runs}


def format_snippet(settings: Sequence[str]) -> str:
    """Return settings as TOML, with a comment that names each config file. The last value of a key applies."""
    values = {(each.servers, *each.key.rpartition(".")[::2]): each.value for each in map(parse_setting, settings)}
    lines = list[str]()
    for servers, of_servers in groupby(sorted(values), key=lambda key: key[0]):
        lines += ["", f"# {_FILE_BY_SERVERS.get(servers, f'config file of {servers}')}"]
        for table, keys in groupby(of_servers, key=lambda key: key[1]):
            lines += [f"[{table}]"] if table else []
            lines += [f"{key[2]} = {json.dumps(values[key])}" for key in keys]
    return "\n".join(lines[1:])
