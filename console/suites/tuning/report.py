"""Builds the `experiment tune` report: the verdict, the candidate's costs and its config snippet."""

import json
from collections import Counter
from collections.abc import Sequence
from itertools import groupby
from typing import Any, NamedTuple

from msgspec import Struct, to_builtins

from console.model.checks import choose_exit_code
from console.model.component import Role
from console.model.consistency import Verdict
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.scratch import parse_setting
from console.model.servers.election_advice import (
    LEASE_KEY,
    ORDER_WARNING,
    PD_ROLLOUT,
    RESTART_WARNING,
    STALE_READ_WARNING,
    TICK_KEY,
    describe_rollout,
    format_range,
)
from console.model.session.listed_rows import ComparisonRow
from console.model.view import Mode
from console.reports.run_comparison import Metric, compare_runs, compare_values

from .result import PauseResult
from .verdict import TuningSide, TuningVerdict, evaluate_candidate

_FILE_BY_SERVERS = {"tikv": "tikv.toml", "pd": "pd.toml"}
_COMMENT_BY_KEY = {
    LEASE_KEY: "requires a restart; do not change it online",
    TICK_KEY: "not in the same rolling restart as the lease",
}


class TuningReport(Struct, frozen=True):
    baseline: TuningSide
    candidate: TuningSide
    verdict: TuningVerdict
    reason: str
    speedup: float | None  # the ratio of the median outages; None unless it is an improvement
    rows: tuple[ComparisonRow, ...]
    cost_rows: tuple[ComparisonRow, ...]
    rollback: Outcome
    metric: Metric  # the one that decided the verdict

    @property
    def exit_code(self) -> ExitCode:
        return choose_exit_code(self.verdict.status, [self.rollback])

    @property
    def is_simulated(self) -> bool:
        return any(run.mode == Mode.SIMULATED for run in (*self.baseline.runs, *self.candidate.runs))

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

    @property
    def rollout_warnings(self) -> list[str]:
        return [ORDER_WARNING, RESTART_WARNING, STALE_READ_WARNING] if set(self.rollout) - {PD_ROLLOUT} else []

    def to_data(self) -> dict[str, Any]:
        """Return the report for `--json`."""
        return {
            "verdict": self.verdict.value,
            "simulated": self.is_simulated,
            "reason": self.reason,
            "speedup": self.speedup,
            "baseline": _convert_side(self.baseline),
            "candidate": _convert_side(self.candidate),
            "comparison": to_builtins(self.rows),
            "cost": to_builtins(self.cost_rows),
            "snippet": self.snippet or None,
            "rollout": self.rollout + self.rollout_warnings,
            "rollback": self.rollback.value,
        }


def build_report(
    baseline: TuningSide, candidate: TuningSide, stop_reason: str = "", rollback: Outcome = Outcome.COMPLETE
) -> TuningReport:
    """Compare the baseline with the candidate.

    If the comparison ended before both had run, the report has no rows.
    """
    evaluation = evaluate_candidate(baseline, candidate, stop_reason)
    revert_note = "" if rollback is Outcome.COMPLETE else f"; a revert is {rollback.value}"
    sides = (baseline, candidate)
    rows = list[ComparisonRow]()
    cost_rows = list[ComparisonRow]()
    if baseline.runs and candidate.runs:
        comparison = compare_runs(baseline.runs, candidate.runs)
        rows = [row for row in comparison.rows if row.name != "experiment" and not row.is_detail]
        rows.append(ComparisonRow("consistency", describe_consistency(baseline), describe_consistency(candidate)))
        rows += _compare_settings(sides)
        cost_rows = _compare_costs(baseline, candidate)
    return TuningReport(
        baseline=baseline,
        candidate=candidate,
        verdict=evaluation.verdict,
        reason=evaluation.reason + revert_note,
        speedup=evaluation.speedup,
        rows=tuple(rows),
        cost_rows=tuple(cost_rows),
        rollback=rollback,
        metric=evaluation.metric,
    )


def describe_consistency(side: TuningSide) -> str:
    """Return how many runs had each consistency verdict, such as `valid (3 of 3)`."""
    counts = Counter(Verdict.find_label(verdict) for verdict in side.consistency)
    return ", ".join(f"{label} ({count} of {counts.total()})" for label, count in sorted(counts.items()))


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


def _compare_costs(baseline: TuningSide, candidate: TuningSide) -> list[ComparisonRow]:
    cpu_before = _list_idle_cpu(baseline)
    cpu_after = _list_idle_cpu(candidate)
    rows = [
        compare_values("idle CPU, all servers (100% = 1 core)", cpu_before, cpu_after, unit="%", more_is_better=False)
    ]

    pauses_before = _list_pauses(baseline)
    pauses_after = _list_pauses(candidate)
    for role, seconds in dict.fromkeys((pause.role, pause.seconds) for pause in pauses_before + pauses_after):
        target = "PD leader" if role is Role.PD else "store"
        before = _describe_lost_leaders(pauses_before, role, seconds)
        after = _describe_lost_leaders(pauses_after, role, seconds)
        rows.append(ComparisonRow(f"elections after a {seconds:g}s {target} pause", before, after))
    return rows


def _list_idle_cpu(side: TuningSide) -> list[int]:
    return [round(cost.idle_cpu_percent) for cost in side.costs if cost.idle_cpu_percent is not None]


def _list_pauses(side: TuningSide) -> list[PauseResult]:
    pauses: list[PauseResult] = []
    for cost in side.costs:
        pauses += cost.pauses
    return pauses


def _describe_lost_leaders(pauses: Sequence[PauseResult], role: Role, seconds: float) -> str:
    matching = [pause for pause in pauses if pause.role == role and pause.seconds == seconds]
    if not matching:
        return "not measured"
    lost = sum(pause.lost for pause in matching)
    total = sum(pause.leaders for pause in matching)
    return f"{lost} of {total} leaders"


def _convert_side(side: TuningSide) -> dict[str, Any]:
    runs = []
    for run, verdict, cost in zip(side.runs, side.consistency, side.costs, strict=False):
        throughput = {key: values for key, values in run.facts.get("series", {}).items() if key != "level"}
        runs.append(
            {
                "id": run.id,
                "status": run.status,
                "outage_s": run.outage_s,
                "slow_tail_s": run.facts.get("slow_tail_s"),
                "tso_stall_s": run.facts.get("tso_stall_s"),
                "consistency": verdict,
                "throughput": throughput,
                "cost": to_builtins(cost),
            }
        )
    crashes: list[str] = []  # These can come from a lab that has no finished run.
    for cost in side.costs:
        crashes += cost.crashes
    return {"settings": list(side.settings), "runs": runs, "crashes": crashes}


class _ConfigKey(NamedTuple):
    """The location of a setting. Sorting groups the keys by config file, then by TOML table."""

    servers: str
    table: str  # Empty for a top-level key.
    name: str


def format_snippet(settings: Sequence[str], *, has_steps: bool = False) -> str:
    """Return settings as TOML, with a comment that names each config file. For a repeated key, the last value wins.

    Args:
        has_steps: Rollout steps follow the snippet, so it refers to them instead of warning about each key.
    """
    note = ": final values; apply them as in the steps below" if has_steps else ""
    values = {}
    for setting in map(parse_setting, settings):
        table, _, name = setting.key.rpartition(".")
        values[_ConfigKey(setting.servers, table, name)] = setting.value

    files = []
    for servers, file_keys in groupby(sorted(values), key=lambda key: key.servers):
        file_name = _FILE_BY_SERVERS.get(servers, f"config file of {servers}")
        lines = [f"# {file_name}{note}"]
        for table, table_keys in groupby(file_keys, key=lambda key: key.table):
            if table:
                lines.append(f"[{table}]")
            for key in table_keys:
                if not has_steps and (comment := _COMMENT_BY_KEY.get(f"{table}.{key.name}")):
                    lines.append(f"# {comment}")
                lines.append(f"{key.name} = {json.dumps(values[key])}")
        files.append("\n".join(lines))
    return "\n\n".join(files)
