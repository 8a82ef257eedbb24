"""Builds a campaign's Markdown report and determines its overall exit code."""

import shlex
import statistics
from collections.abc import Callable, Mapping, Sequence
from string.templatelib import Template
from typing import Any

from msgspec import Struct

from console.model.exit_codes import ExitCode
from console.model.experiment import Status, label_status
from console.model.results.campaign import CampaignSpending, CampaignState, ItemState
from console.model.results.run_values import BudgetPart
from console.storage import Database, campaigns, runs
from console.storage.campaigns import StoredCampaign, StoredItem
from console.storage.runs import StoredRun
from console.util.formatting import format_quantity, format_utc
from console.util.markdown import build_list, build_table, render_page

SAME_SHARE = 0.1  # medians are equal if they differ by less than this fraction, or by less than SAME_S
SAME_S = 0.5

_TimeReader = Callable[[StoredRun], float | None]
_TIME_READERS: tuple[tuple[str, _TimeReader], ...] = (
    ("detection", lambda run: run.detection_s),
    ("recovery", lambda run: run.recovery_s),
)


class CampaignRecord(Struct, frozen=True):
    """A stored campaign with its items, its runs and the earlier runs used for trends."""

    campaign: StoredCampaign
    items: Sequence[StoredItem]
    runs: Mapping[str, StoredRun]  # by ID
    earlier: Sequence[StoredRun] = ()  # runs from before the campaign, oldest first

    @property
    def spent(self) -> CampaignSpending:
        """The total budget spent by all attempts."""
        return sum((item.spent for item in self.items), CampaignSpending())

    @property
    def latest(self) -> list[StoredItem]:
        """The last attempt at each item."""
        # Attempts at one item share its `seq`, so each overwrites the one before.
        return list({item.seq: item for item in self.items}.values())

    def find_run(self, item: StoredItem) -> StoredRun | None:
        """Return the item's run, or None if it has no finished run."""
        return self.runs.get(item.run)

    @property
    def outage(self) -> str:
        """A description of the longest outage and its experiment, or an empty string if there was none."""
        outages = []
        for item in self.items:
            run = self.find_run(item)
            if run is not None and run.outage:
                seconds = -1 if run.outage_s is None else run.outage_s  # An unknown duration ranks last.
                outages.append((seconds, f"{run.outage} ({item.label})"))
        if not outages:
            return ""
        _, description = max(outages, key=lambda outage: outage[0])
        return description


def _list_runs(record: CampaignRecord, items: Sequence[StoredItem]) -> list[StoredRun]:
    """Return the finished runs of these items."""
    item_runs = [record.find_run(item) for item in items]
    return [run for run in item_runs if run is not None]


async def load_campaign_record(db: Database, campaign: str) -> CampaignRecord | None:
    """Load a campaign by ID or ID prefix, or return None if it does not exist."""
    stored_campaign = await campaigns.find_campaign(db, campaign)
    if stored_campaign is None:
        return None
    items = await campaigns.list_items(db, stored_campaign.id)
    own_runs = [await runs.find_run(db, item.run) for item in items if item.run]
    earlier_runs = await runs.list_run_summaries(db, until=stored_campaign.began_wall)
    return CampaignRecord(stored_campaign, items, {run.id: run for run in own_runs if run}, earlier_runs)


def choose_exit_code(record: CampaignRecord) -> ExitCode:
    """Return the campaign's exit code.

    In order of precedence: 4 if any rollback is incomplete, 130 if the campaign was interrupted, 6 if a run failed, 3
    if a run was refused, 1 if a hypothesis was rejected or the budget or a rule stopped the campaign, and 0 otherwise.
    """
    if any(get_exit_code(run) == ExitCode.ROLLBACK for run in _list_runs(record, record.items)):
        return ExitCode.ROLLBACK
    codes = [get_exit_code(run) for run in _list_runs(record, record.latest)]
    is_refused = record.campaign.reason.partition(":")[0].isupper()  # a refusal code that would block every run
    if record.campaign.state.resumable:
        return ExitCode.REFUSED if is_refused else ExitCode.INTERRUPTED
    for code in (ExitCode.NOT_RUN, ExitCode.REFUSED, ExitCode.CHECK_FAILED):
        if code in codes:
            return code
    if record.campaign.state is CampaignState.STOPPED:
        return ExitCode.CHECK_FAILED
    return ExitCode.OK


def get_exit_code(run: StoredRun) -> ExitCode:
    return ExitCode(run.journal["chaos-console"]["exit_code"])


def to_data(record: CampaignRecord) -> dict[str, Any]:
    """Return the report as a JSON-serializable dict."""
    campaign = record.campaign
    outages_s = [run.outage_s for run in record.runs.values() if run.outage_s is not None]
    budget = [{"what": part.what, "spent": part.spent, "allowed": part.allowed} for part in list_spending(record)]
    return {
        "id": campaign.id,
        "title": campaign.title,
        "state": campaign.state.value,
        "reason": campaign.reason,
        "source": campaign.source,
        "digest": campaign.digest,
        "project": campaign.project,
        "mode": campaign.mode,
        "began_wall": campaign.began_wall,
        "ended_wall": campaign.ended_wall,
        "exit_code": choose_exit_code(record),
        "outage": record.outage,
        "outage_s": max(outages_s, default=None),
        "budget": budget,
        "unmeasured_s": round(record.spent.blind_s, 1) if campaign.budget.slo else None,
        "items": [_build_item_data(record, item) for item in record.items],
    }


def _build_item_data(record: CampaignRecord, item: StoredItem) -> dict[str, Any]:
    run = record.find_run(item)
    return {
        "seq": item.seq,
        "attempt": item.attempt,
        "name": item.name,
        "axes": dict(item.axes),
        "state": item.state.value,
        "reason": item.reason,
        "run": item.run or None,
        "status": run.status if run else None,
        "rollback": run.rollback if run else None,
        "detection_s": run.detection_s if run else None,
        "recovery_s": run.recovery_s if run else None,
        "spent_s": round(item.spent.time_s, 1),
        "bad_s": round(item.spent.bad_s, 1),
        "target_s": round(item.spent.target_s, 1),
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
            "with an active fault",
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
    sections = (_build_head, _build_budget, _build_matrix, _build_trend, _list_not_run, _build_rerun_section)
    return render_page(*(*build_section(record) for build_section in sections))


def _build_head(record: CampaignRecord) -> list[Template]:
    campaign = record.campaign
    state = t"**{campaign.state.label.upper()}**"
    if campaign.reason:
        state += t", {campaign.reason}"
    period = format_utc(campaign.began_wall)
    if campaign.ended_wall:
        period += f" to {format_utc(campaign.ended_wall)}"

    details = [
        t"Campaign: `{campaign.id}`, {period}",
        t"File: `{campaign.source}`, SHA-256 `{campaign.digest[:16]}`",
        t"Cluster: {campaign.mode} `{campaign.project}`",
    ]
    return [
        t"# Campaign: {campaign.title}",
        t"{state}. {_describe_statuses(record)}; {_describe_rollbacks(record)}.",
        t"**{record.outage}.**" if record.outage else t"",
        build_list(details),
    ]


def _describe_statuses(record: CampaignRecord) -> str:
    statuses = [run.status for run in _list_runs(record, record.latest)]
    total = len(record.latest)
    return (
        f"{statuses.count(Status.CONFIRMED)} confirmed, {statuses.count(Status.REJECTED)} rejected, "
        f"{statuses.count(Status.FAILED)} failed, {total - len(statuses)} without a result, of {total}"
    )


def _describe_rollbacks(record: CampaignRecord) -> Template:
    for run in _list_runs(record, record.items):
        if run.rollback != "COMPLETE":
            return t"rollback {run.rollback} in `{run.id}`"
    unfinished_items = [item for item in record.items if item.run and record.find_run(item) is None]
    if unfinished_items:
        return t"every rollback COMPLETE, except for {len(unfinished_items)} unfinished run(s)"
    return t"every rollback COMPLETE"


def _build_budget(record: CampaignRecord) -> list[Template]:
    rows = []
    for part in list_spending(record):
        spent = format_quantity(part.spent, part.unit)
        allowed = "-" if part.allowed is None else format_quantity(part.allowed, part.unit)
        rows.append((part.what.label, spent, allowed, part.share, part.how))
    blocks = [t"## Budget", build_table(("part", "spent", "allowed", "share", "description"), rows)]
    slo = record.campaign.budget.slo
    if slo is None:
        return blocks
    limits = slo.limits
    return [
        *blocks,
        t"SLO: latency at most {limits.latency_ms:g}ms, errors at most {limits.errors_percent:g}%, coverage at least "
        t"{limits.coverage_percent:g}%, throughput at least {slo.throughput_percent:g}% of the run's baseline. "
        t"Excluded as unmeasured: {record.spent.blind_s:.0f}s.",
    ]


def _build_matrix(record: CampaignRecord) -> list[Template]:
    axes: list[str] = []
    for item in record.items:
        axes += [axis for axis in item.axes if axis not in axes]
    titles = ["experiment", *axes, "status", "rollback", "outage (s)", "detection (s)", "recovery (s)", "run"]
    return [t"## Matrix", build_table(titles, (_build_row(record, item, axes) for item in record.latest))]


def _build_row(record: CampaignRecord, item: StoredItem, axes: Sequence[str]) -> list[object]:
    run = record.find_run(item)
    values = [item.axes.get(axis, "") for axis in axes]
    if run is None:
        return [item.name, *values, item.state.label, "-", "-", "-", "-", t"`{item.run}`" if item.run else "-"]
    times = map(_format_seconds, (run.outage_s, run.detection_s, run.recovery_s))
    return [item.name, *values, label_status(run.status), run.rollback, *times, t"`{run.id}`"]


def _build_trend(record: CampaignRecord) -> list[Template]:
    """Compare with earlier runs of the same experiment and mode. Simulated and live results are not comparable."""
    latest_runs = _list_runs(record, record.latest)
    if not latest_runs:
        return [t"## Trend", t"no finished runs"]

    rows = []
    for title in dict.fromkeys(run.experiment for run in latest_runs):
        current = [run for run in latest_runs if run.experiment == title]
        earlier = [run for run in record.earlier if run.experiment == title and run.mode == record.campaign.mode]
        for name, read_time in _TIME_READERS:
            cells = _compare_times(_list_times(earlier, read_time), _list_times(current, read_time))
            rows.append((title, name, *cells))
    titles = ("experiment", "of", "earlier", "first", "last", "median", "this campaign", "trend")
    return [t"## Trend", build_table(titles, rows)]


def _list_times(stored_runs: Sequence[StoredRun], read_time: _TimeReader) -> list[float]:
    return [seconds for seconds in map(read_time, stored_runs) if seconds is not None]


def _compare_times(earlier_times: Sequence[float], latest_times: Sequence[float]) -> list[str]:
    """Return the cells of the trend table, from `earlier` to `trend`."""
    earlier_median = statistics.median(earlier_times) if earlier_times else None
    latest_median = statistics.median(latest_times) if latest_times else None
    if latest_median is None:
        trend = "not measured"
    elif earlier_median is None:
        trend = "first run"
    else:
        trend = describe_trend(earlier_median, latest_median)

    first = earlier_times[0] if earlier_times else None
    last = earlier_times[-1] if earlier_times else None
    times = [_format_seconds(seconds) for seconds in (first, last, earlier_median, latest_median)]
    return [str(len(earlier_times)), *times, trend]


def describe_trend(before: float, now: float) -> str:
    """Return `better`, `worse` or `unchanged` for two durations in seconds. Shorter is better."""
    if abs(now - before) < max(SAME_S, SAME_SHARE * before):
        return "unchanged"
    return "better" if now < before else "worse"


def _list_not_run(record: CampaignRecord) -> list[Template]:
    items = []
    for item in record.items:
        if item.state in (ItemState.SKIPPED, ItemState.PLANNED, ItemState.STOPPED, ItemState.RUNNING):
            reason = f", {item.reason}" if item.reason else ""
            items.append(t"{item.label}: {item.state.label}{reason}")
    return [t"## Skipped or Unfinished", build_list(items) if items else t"none: all runs completed"]


def _build_rerun_section(record: CampaignRecord) -> list[Template]:
    campaign = record.campaign
    commands = []
    if campaign.state.resumable:
        commands.append(t"remaining runs: `chaos-console experiment campaign resume {campaign.id}`")
    commands.append(t"all runs: `chaos-console experiment campaign run {shlex.quote(campaign.source)}`")
    return [t"## Run Again", build_list(commands)]


def _format_seconds(value: float | None) -> str:
    return "-" if value is None else f"{value:.1f}"
