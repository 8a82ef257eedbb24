"""Builds a campaign's Markdown report and determines its overall exit code."""

from __future__ import annotations

import shlex
import statistics
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from msgspec import Struct

from console.model.campaign import CampaignSpending, CampaignState, ItemState
from console.model.exit_codes import ExitCode
from console.model.experiment import shorten_status
from console.model.run_values import BudgetPart
from console.storage import Database, campaigns, runs
from console.storage.campaigns import StoredCampaign, StoredItem
from console.storage.runs import StoredRun
from console.util.formatting import format_quantity, format_table_head, format_utc
from console.util.safe_output import escape_markdown, escape_markdown_cell

CONFIRMED_STATUS = "HYPOTHESIS_CONFIRMED"
REJECTED_STATUS = "HYPOTHESIS_REJECTED"
FAILED_STATUS = "EXPERIMENT_FAILED"
SAME_SHARE = 0.1  # medians are equal if they differ by less than this fraction, or by less than SAME_S
SAME_S = 0.5


class CampaignRecord(Struct, frozen=True):
    """A stored campaign with its items, its runs and the earlier runs used for trends."""

    campaign: StoredCampaign
    items: Sequence[StoredItem]
    runs: Mapping[str, StoredRun]  # by ID
    earlier: Sequence[StoredRun] = ()  # runs from before the campaign, oldest first

    @property
    def spent(self) -> CampaignSpending:
        """The total budget spent by all attempts."""
        return sum((i.spent for i in self.items), CampaignSpending())

    @property
    def latest(self) -> list[StoredItem]:
        """The last attempt at each item."""
        return list({i.seq: i for i in self.items}.values())

    def find_run(self, item: StoredItem) -> StoredRun | None:
        """Return the item's run, or None if it has no finished run."""
        return self.runs.get(item.run)

    @property
    def outage(self) -> str:
        """A description of the longest outage and its experiment, or an empty string if there was none."""
        hit = [(run, i.label) for i in self.items if (run := self.find_run(i)) and run.outage]
        if not hit:
            return ""
        run, label = max(hit, key=lambda pair: -1 if pair[0].outage_s is None else pair[0].outage_s)
        return f"{run.outage} ({label})"


async def load_campaign_record(db: Database, campaign: str) -> CampaignRecord | None:
    """Load a campaign by ID or ID prefix, or return None if it does not exist."""
    stored_campaign = await campaigns.find_campaign(db, campaign)
    if stored_campaign is None:
        return None
    items = await campaigns.list_items(db, stored_campaign.id)
    all_runs = await runs.list_runs(db)
    campaign_run_ids = {i.run for i in items}
    earlier_runs = [r for r in all_runs if r.began_wall < stored_campaign.began_wall]
    return CampaignRecord(stored_campaign, items, {r.id: r for r in all_runs if r.id in campaign_run_ids}, earlier_runs)


def choose_exit_code(record: CampaignRecord) -> ExitCode:
    """Return the campaign's exit code.

    In order of precedence: 4 if any rollback is incomplete, 130 if the campaign was interrupted, 6 if a run failed, 3
    if a run was refused, 1 if a hypothesis was rejected or the budget or a rule stopped the campaign, and 0 otherwise.
    """
    if any(get_exit_code(r) == ExitCode.ROLLBACK for i in record.items if (r := record.find_run(i)) is not None):
        return ExitCode.ROLLBACK
    codes = [get_exit_code(r) for i in record.latest if (r := record.find_run(i)) is not None]
    is_refused = record.campaign.reason.partition(":")[0].isupper()  # a refusal code that would block every run
    if record.campaign.state.resumable:
        return ExitCode.REFUSED if is_refused else ExitCode.INTERRUPTED
    worst_first = (ExitCode.NOT_RUN, ExitCode.REFUSED, ExitCode.CHECK_FAILED)
    is_stopped = record.campaign.state is CampaignState.STOPPED
    default = ExitCode.CHECK_FAILED if is_stopped else ExitCode.OK
    return next((code for code in worst_first if code in codes), default)


def get_exit_code(run: StoredRun) -> ExitCode:
    """Return the exit code of a stored run."""
    return ExitCode(run.journal["chaos-console"]["exit_code"])


def to_data(record: CampaignRecord) -> dict[str, Any]:
    """Return the report as a JSON-serializable dict."""
    c = record.campaign
    budget = record.campaign.budget
    return {
        "id": c.id,
        "title": c.title,
        "state": c.state.value,
        "reason": c.reason,
        "source": c.source,
        "digest": c.digest,
        "project": c.project,
        "mode": c.mode,
        "began_wall": c.began_wall,
        "ended_wall": c.ended_wall,
        "exit_code": choose_exit_code(record),
        "outage": record.outage,
        "outage_s": max((r.outage_s for r in record.runs.values() if r.outage_s is not None), default=None),
        "budget": [{"what": b.what, "spent": b.spent, "allowed": b.allowed} for b in list_spending(record)],
        "unmeasured_s": round(record.spent.blind_s, 1) if budget.slo else None,
        "items": [_build_item_data(record, i) for i in record.items],
    }


def _build_item_data(record: CampaignRecord, i: StoredItem) -> dict[str, Any]:
    run = record.find_run(i)
    return {
        "seq": i.seq,
        "attempt": i.attempt,
        "name": i.name,
        "axes": dict(i.axes),
        "state": i.state.value,
        "reason": i.reason,
        "run": i.run or None,
        "status": run.status if run else None,
        "rollback": run.rollback if run else None,
        "detection_s": run.detection_s if run else None,
        "recovery_s": run.recovery_s if run else None,
        "spent_s": round(i.spent.time_s, 1),
        "bad_s": round(i.spent.bad_s, 1),
        "target_s": round(i.spent.target_s, 1),
        "outage": run.outage if run else None,
        "outage_s": run.outage_s if run else None,
    }


# -- budget -----------------------------------------------------------------------------------------------------------


class BudgetSpending(Struct, frozen=True):
    """The amount spent and allowed for one part of the campaign budget."""

    what: BudgetPart
    spent: float
    allowed: float | None  # None if there is no limit
    unit: str
    how: str

    @property
    def share(self) -> str:
        """The percentage of the limit that was used, as text."""
        return "no limit" if self.allowed is None else f"{100 * self.spent / self.allowed:.0f}%"


def list_spending(record: CampaignRecord) -> list[BudgetSpending]:
    """Return the spending on time, blast radius and, if there is an SLO, error budget."""
    budget = record.campaign.budget
    spent = record.spent
    slo = record.campaign.budget.slo
    spendings = [
        BudgetSpending(BudgetPart.TIME, round(spent.time_s, 1), budget.time_s, "s", "cluster time across all runs"),
        BudgetSpending(
            BudgetPart.BLAST_RADIUS,
            round(spent.target_s, 1),
            budget.target_s,
            "target-seconds",
            ("with an active fault"),
        ),
    ]
    if slo is not None:
        slo_text = (
            f"outside the SLO; {slo.availability_percent:g}% over {slo.window_s:g}s allows {slo.allowed_s:g}s, of "
            f"which this campaign may use {budget.error_budget_percent:g}%"
        )
        spendings.append(BudgetSpending(BudgetPart.ERROR_BUDGET, round(spent.bad_s, 1), budget.bad_s, "s", slo_text))
    return spendings


# -- Markdown ---------------------------------------------------------------------------------------------------------


def build_report(record: CampaignRecord) -> str:
    """Return the campaign report as Markdown."""
    parts = (_build_head, _build_budget, _build_matrix, _build_trend, _list_not_run, _build_rerun_section)
    return "\n".join(line for part in parts for line in part(record)) + "\n"


def _build_head(record: CampaignRecord) -> list[str]:
    c = record.campaign
    statuses = [run.status for run in map(record.find_run, record.latest) if run]
    status_counts = {status: statuses.count(status) for status in (CONFIRMED_STATUS, REJECTED_STATUS)}
    failed = statuses.count(FAILED_STATUS)
    worst = [run for run in map(record.find_run, record.items) if run and run.rollback != "COMPLETE"]
    lost_count = sum(bool(i.run) and record.find_run(i) is None for i in record.items)
    complete = (
        "every rollback COMPLETE"
        if not lost_count
        else f"every rollback COMPLETE, except for {lost_count} unfinished run(s)"
    )
    rollback = complete if not worst else f"rollback {worst[0].rollback} in `{worst[0].id}`"
    unfinished_count = sum(record.find_run(i) is None for i in record.latest)
    return [
        f"# Campaign: {escape_markdown(c.title)}",
        "",
        f"**{c.state.label.upper()}**{f', {escape_markdown(c.reason)}' if c.reason else ''}. "
        f"{status_counts[CONFIRMED_STATUS]} confirmed, "
        f"{status_counts[REJECTED_STATUS]} rejected, {failed} failed, {unfinished_count} without a result, of "
        f"{len(record.latest)}; {rollback}.",
        "",
        *([f"**{escape_markdown(record.outage)}.**", ""] if record.outage else []),
        f"- Campaign: `{c.id}`, {format_utc(c.began_wall)}"
        + (f" to {format_utc(c.ended_wall)}" if c.ended_wall else ""),
        f"- File: `{escape_markdown(c.source)}`, SHA-256 `{c.digest[:16]}`",
        f"- Cluster: {c.mode} `{escape_markdown(c.project)}`",
        "",
    ]


def _build_budget(record: CampaignRecord) -> list[str]:
    rows = [
        f"| {s.what.label} | {format_quantity(s.spent, s.unit)} | "
        f"{'-' if s.allowed is None else format_quantity(s.allowed, s.unit)} | {s.share} "
        f"| {s.how} |"
        for s in list_spending(record)
    ]
    lines = [
        "## Budget",
        "",
        *format_table_head("part", "spent", "allowed", "share", "description"),
        *rows,
        "",
    ]
    slo = record.campaign.budget.slo
    if slo is None:
        return lines
    limits = slo.limits
    return [
        *lines,
        f"SLO: latency at most {limits.latency_ms:g}ms, errors at most {limits.errors_percent:g}%, coverage at least "
        f"{limits.coverage_percent:g}%, throughput at least {slo.throughput_percent:g}% of the run's baseline. "
        f"Excluded as unmeasured: {record.spent.blind_s:.0f}s.",
        "",
    ]


def _build_matrix(record: CampaignRecord) -> list[str]:
    axes = list(dict.fromkeys(axis for i in record.items for axis in i.axes))
    head = ["experiment", *axes, "status", "rollback", "outage (s)", "detection (s)", "recovery (s)", "run"]
    rows = [_build_row(record, i, axes) for i in record.latest]
    return ["## Matrix", "", *format_table_head(*head), *rows, ""]


def _build_row(record: CampaignRecord, i: StoredItem, axes: Sequence[str]) -> str:
    run = record.find_run(i)
    values = [escape_markdown_cell(str(i.axes.get(axis, ""))) for axis in axes]
    if run is None:
        return _join_cells(
            [escape_markdown_cell(i.name), *values, i.state.label, "-", "-", "-", "-", f"`{i.run}`" if i.run else "-"]
        )
    status = shorten_status(run.status)
    times = map(_format_seconds, (run.outage_s, run.detection_s, run.recovery_s))
    return _join_cells([escape_markdown_cell(i.name), *values, status, run.rollback, *times, f"`{run.id}`"])


def _build_trend(record: CampaignRecord) -> list[str]:
    """Compare with earlier runs of the same experiment and mode. Simulated and live results are not comparable."""
    measured_runs = [r for i in record.latest if (r := record.find_run(i)) is not None]
    head = ["experiment", "of", "earlier", "first", "last", "median", "this campaign", "trend"]
    rows = []
    for title in dict.fromkeys(r.experiment for r in measured_runs):
        experiment_runs = [r for r in measured_runs if r.experiment == title]
        before = [r for r in record.earlier if r.experiment == title and r.mode == record.campaign.mode]
        for name, pick in _TIME_READERS:
            row = _compare_times(
                [v for r in before if (v := pick(r)) is not None],
                [v for r in experiment_runs if (v := pick(r)) is not None],
            )
            rows.append(_join_cells([escape_markdown_cell(title), name, *row]))
    lines = ["## Trend", "", *format_table_head(*head), *rows] if rows else ["## Trend", "", "no finished runs"]
    return [*lines, ""]


_TIME_READERS: tuple[tuple[str, Callable[[StoredRun], float | None]], ...] = (
    ("detection", lambda r: r.detection_s),
    ("recovery", lambda r: r.recovery_s),
)


def _compare_times(earlier_times: Sequence[float], latest_times: Sequence[float]) -> list[str]:
    present = _format_seconds(statistics.median(latest_times)) if latest_times else "-"
    if not earlier_times:
        return ["0", "-", "-", "-", present, "first run" if latest_times else "not measured"]
    middle = statistics.median(earlier_times)
    row = [
        str(len(earlier_times)),
        _format_seconds(earlier_times[0]),
        _format_seconds(earlier_times[-1]),
        _format_seconds(middle),
        present,
    ]
    return [*row, describe_trend(middle, statistics.median(latest_times)) if latest_times else "not measured"]


def describe_trend(before: float, now: float) -> str:
    """Return `better`, `worse` or `unchanged` for two durations in seconds. Shorter is better."""
    if abs(now - before) < max(SAME_S, SAME_SHARE * before):
        return "unchanged"
    return "better" if now < before else "worse"


def _list_not_run(record: CampaignRecord) -> list[str]:
    rows = [
        f"- {escape_markdown(i.label)}: {i.state.label}{f', {escape_markdown(i.reason)}' if i.reason else ''}"
        for i in record.items
        if i.state in (ItemState.SKIPPED, ItemState.PLANNED, ItemState.STOPPED, ItemState.RUNNING)
    ]
    return ["## Skipped or Unfinished", "", *(rows or ["none: all runs completed"]), ""]


def _build_rerun_section(record: CampaignRecord) -> list[str]:
    c = record.campaign
    resume = [f"- remaining runs: `chaos-console experiment campaign resume {c.id}`"] if c.state.resumable else []
    return [
        "## Run Again",
        "",
        *resume,
        f"- all runs: `chaos-console experiment campaign run {escape_markdown(shlex.quote(c.source))}`",
    ]


def _join_cells(cells: Sequence[object]) -> str:
    return "| " + " | ".join(str(c) for c in cells) + " |"


def _format_seconds(value: float | None) -> str:
    return "-" if value is None else f"{value:.1f}"
