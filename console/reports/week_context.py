"""The parts of the weekly letter that look beyond its week: the trend, changed results, and what is still open."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from console.model.experiment import Status
from console.model.listed_rows import TrialOutcome
from console.model.text import escape_markdown_cell, format_utc
from console.model.ticket import TicketState
from console.storage import Database, diary, runs, trials
from console.storage.diary import WatchedTime
from console.storage.runs import StoredRun
from console.storage.trials import TrialResult

from .incident_list import format_length, summarize_outages
from .kept_figures import DEMO_TYPE, PeriodFigures
from .kpi import sum_watched_seconds

WEEK_S = 7 * 86400.0
TREND_WEEKS = 4
MAX_OPEN_TICKETS = 10
_WORD_BY_STATUS: dict[str, str] = {Status.CONFIRMED.value: "confirmed", Status.REJECTED.value: "rejected"}


@dataclass(frozen=True, slots=True)
class WeekContext:
    """`runs`, `watched`: of all weeks of the trend; `trials`: the newest result of each failure mode."""

    runs: Sequence[StoredRun] = ()
    watched: Sequence[WatchedTime] = ()
    trials: Sequence[TrialResult] = ()


async def load_week_context(db: Database, week: PeriodFigures, mode: str) -> WeekContext:
    """Load the context for clusters of one mode (`LIVE`, `SIMULATED`). Raises StorageError."""
    since = week.since - (TREND_WEEKS - 1) * WEEK_S
    return WeekContext(
        [r for r in await runs.list_runs(db, since, week.until) if r.mode == mode and r.type != DEMO_TYPE],
        await diary.list_watched_times(db, since, week.until, (mode,)),
        [results[-1] for results in (await trials.list_results(db, 1)).values()],
    )


def format_week_context(week: PeriodFigures, context: WeekContext) -> str:
    """Return the sections as Markdown."""
    notes = [*_list_changed_results(week, context.runs), _describe_trials(context.trials)]
    trend = [*_build_trend(week, context), "", *(f"- {escape_markdown_cell(note, 400)}" for note in notes)]
    tickets = _list_open_tickets(week) or ["none"]
    return "\n".join(["", "## Open tickets", "", *tickets, "", "## Trend", "", *trend, ""])


def _list_open_tickets(week: PeriodFigures) -> list[str]:
    unresolved = [t for t, _ in week.histories if t.state is not TicketState.RESOLVED]
    lines = [
        f"- {t.id}, {t.severity}, {t.state}, since {format_utc(t.began_wall)[:10]}: "
        + escape_markdown_cell(f"{t.component} {t.symptom}{' (from an injected fault)' if t.injection else ''}", 200)
        for t in sorted(unresolved, key=lambda t: (t.severity != "critical", t.began_wall))
    ]
    left = len(lines) - MAX_OPEN_TICKETS
    return [*lines[:MAX_OPEN_TICKETS], *([f"- and {left} more"] if left > 0 else [])]


def _build_trend(week: PeriodFigures, context: WeekContext) -> list[str]:
    rows = ["| week from | watched | runs | confirmed | incidents |", "| --- " * 5 + "|"]
    for back in range(TREND_WEEKS):
        since = week.since - back * WEEK_S
        until = min(week.until, since + WEEK_S)
        confirmed = [r.status == Status.CONFIRMED.value for r in context.runs if since <= r.began_wall < until]
        watched_s = sum_watched_seconds(context.watched, since, until)
        outages = week.list_outages_between(since, until)
        incidents = summarize_outages(outages) if watched_s or outages else "unknown"
        cells = (format_utc(since)[:10], format_length(watched_s), len(confirmed), sum(confirmed), incidents)
        rows.append(f"| {' | '.join(map(str, cells))} |")
    return rows


def _list_changed_results(week: PeriodFigures, all_runs: Sequence[StoredRun]) -> list[str]:
    """Name each experiment whose newest verdict differs from its last one before the week."""
    decided = [(r, _WORD_BY_STATUS[r.status]) for r in all_runs if r.status in _WORD_BY_STATUS]
    before = {r.experiment: word for r, word in decided if r.began_wall < week.since}
    newest = {r.experiment: word for r, word in decided}
    return [f"{name}: now {newest[name]}, before {word}" for name, word in before.items() if newest[name] != word]


def _describe_trials(results: Sequence[TrialResult]) -> str:
    if not results:
        return "The failure modes were never tested here."
    defended = sum(r.result == TrialOutcome.DEFENDED for r in results)
    failed = ", ".join(r.scenario for r in results if r.result == TrialOutcome.FAILED) or "none"
    oldest = format_utc(min(r.at_wall for r in results))[:10]
    return f"Failure modes, simulated since {oldest}: {defended} of {len(results)} defended; failed: {failed}."
