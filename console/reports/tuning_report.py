"""Builds the `experiment tune` report: the verdict, the candidate's costs and its config snippet."""

from __future__ import annotations

import json
from collections.abc import Sequence
from itertools import groupby
from typing import Any

from msgspec import Struct, to_builtins

from console.model.component import Role
from console.model.consistency import Verdict
from console.model.election_advice import LEASE_KEY, TICK_KEY, describe_rollout, format_range
from console.model.listed_rows import ComparisonRow
from console.model.scratch import parse_setting

from .run_comparison import compare_runs, compare_values
from .tuning_verdict import TuningSide, TuningVerdict, evaluate_candidate

_FILE_BY_SERVERS = {"tikv": "tikv.toml", "pd": "pd.toml"}
_COMMENT_BY_KEY = {
    LEASE_KEY: "requires a restart; do not change it online",
    TICK_KEY: "not in the same rolling restart as the lease",
}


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
        if not self.snippet:
            return []
        return describe_rollout(self.baseline.costs[0].settings, self.candidate.costs[0].settings)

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
    """Compare the baseline with the candidate.

    If an unsafe candidate ended the comparison before both had run, the report has no rows.
    """
    evaluation = evaluate_candidate(baseline, candidate)
    sides = (baseline, candidate)
    rows = list[ComparisonRow]()
    cost_rows = list[ComparisonRow]()
    if baseline.runs and candidate.runs:
        comparison = compare_runs(baseline.runs, candidate.runs)
        rows = [row for row in comparison.rows if row.name != "experiment" and not row.is_detail]
        before, after = (_count_words([Verdict.find_label(each) for each in side.consistency]) for side in sides)
        rows += [ComparisonRow("consistency", before, after), *_compare_settings(sides)]
        cost_rows = _compare_costs(sides)
    return TuningReport(
        baseline=baseline,
        candidate=candidate,
        verdict=evaluation.verdict,
        reason=evaluation.reason,
        speedup=evaluation.speedup,
        rows=tuple(rows),
        cost_rows=tuple(cost_rows),
    )


def _count_words(words: Sequence[str]) -> str:
    return ", ".join(f"{word} ({len(list(same))} of {len(words)})" for word, same in groupby(sorted(words)))


def _compare_settings(sides: Sequence[TuningSide]) -> list[ComparisonRow]:
    """Compare the timeouts that the servers reported, to show whether the candidate's settings took effect."""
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
        for run, verdict, cost in zip(side.runs, side.consistency, side.costs, strict=False)
    ]
    return {"settings": list(side.settings), "runs": runs}


def format_snippet(settings: Sequence[str]) -> str:
    """Return settings as TOML, with a comment that names each config file. For a repeated key, the last value wins."""
    values = {(each.servers, *each.key.rpartition(".")[::2]): each.value for each in map(parse_setting, settings)}
    lines = list[str]()
    for servers, of_servers in groupby(sorted(values), key=lambda key: key[0]):
        lines += ["", f"# {_FILE_BY_SERVERS.get(servers, f'config file of {servers}')}"]
        for table, keys in groupby(of_servers, key=lambda key: key[1]):
            lines += [f"[{table}]"] if table else []
            for key in keys:
                if comment := _COMMENT_BY_KEY.get(f"{table}.{key[2]}"):
                    lines.append(f"# {comment}")
                lines.append(f"{key[2]} = {json.dumps(values[key])}")
    return "\n".join(lines[1:])
