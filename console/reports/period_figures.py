"""Loads a period's data from the database and calculates KPIs for runs, tickets, latency, drills and usage.

Minutes affected by an injected fault are excluded from the latency KPIs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from statistics import fmean, median
from typing import TypeVar

from msgspec import Struct

from console.model.listed_rows import Kpi, KpiResult
from console.model.ticket import Ticket, TicketEntry
from console.storage import Database, drill_attempts, runs, tickets, watch_log
from console.storage.audit_rows import (
    CONTRADICTIONS_FOUND,
    CONTRADICTIONS_SETTLED,
    FORGED_ACTION,
    AuditCount,
    LoginHour,
    list_counts,
    list_login_hours,
)
from console.storage.drill_attempts import Attempt, list_repeats
from console.storage.fault_times import MAX_AFTERMATH_S, FaultTime, list_fault_times
from console.storage.runs import StoredRun
from console.storage.watch_log import (
    CHAT_SERVICE,
    MINUTE_S,
    PD_SERVICE,
    ClientMinute,
    ResponseTime,
    WatchedTime,
    list_answer_times,
)
from console.util.formatting import format_table_head, pluralize
from console.util.safe_output import escape_markdown_cell
from console.util.structs import replace

from .kpi import UnplannedOutage, build_kpi, calculate_kpis, find_percentile, list_outages, sum_watched_seconds

TARGET_PASSED = 80.0  # percent of the attempts
TARGET_ANSWER_MS = 50.0  # p95 of the per-minute latency
TARGET_FAILED = 0.1  # percent of the requests
TARGET_MS_BY_SERVICE = {PD_SERVICE: 500.0, CHAT_SERVICE: 2000.0}
Measurement = TypeVar("Measurement", ClientMinute, ResponseTime)
# User-initiated audit log actions and their display names.
_USES = {
    "session": "session",
    "inject": "injection",
    "run": "run",
    "rehearse": "rehearsal",
    "model": "model answer",
    "note": "note",
    "chat": "chat order",
    "notarised": "seal",
}
DEMO_TYPE = "demo"


def count_people(since: float, until: float, logins: Sequence[LoginHour], attempts: Sequence[Attempt]) -> list[Kpi]:
    """Return the drill and user KPIs for a period in Unix seconds. Only the drill pass rate has a target."""
    active = [login for login in logins if since <= login.at_wall < until]
    people = {login.login for login in active}
    drill_results = [a.passed for a in attempts if since <= a.at_wall < until]
    share = 100 * sum(drill_results) / len(drill_results) if drill_results else None
    first_tries: dict[str, float] = {}
    first_passes: dict[str, float] = {}
    for attempt in attempts:
        first_tries.setdefault(attempt.who, attempt.at_wall - attempt.seconds)
        if attempt.passed:
            first_passes.setdefault(attempt.who, attempt.at_wall)
    minutes = [
        (passed_at - first_tries[person]) / 60
        for person, passed_at in first_passes.items()
        if since <= passed_at < until
    ]
    learning, result = (median(minutes), KpiResult.COUNT) if minutes else (None, KpiResult.NO_DATA)
    repeats = [a.passed for a in list_repeats(attempts) if since <= a.at_wall < until]
    retention, retention_result = (100 * fmean(repeats), KpiResult.COUNT) if repeats else (None, KpiResult.NO_DATA)
    return [
        build_kpi("drills passed", share, "%", TARGET_PASSED, pluralize(len(drill_results), "attempt"), at_least=True),
        Kpi(
            "time to a first passed drill",
            value=learning,
            unit="min",
            target="-",
            result=result,
            n=pluralize(len(minutes), "learner"),
        ),
        Kpi(
            "drills passed again",
            value=retention,
            unit="%",
            target="-",
            result=retention_result,
            n=pluralize(len(repeats), "repeat"),
        ),
        Kpi(
            "people on this machine",
            value=float(len(people)),
            unit="",
            target="-",
            result=KpiResult.COUNT,
            n=f"{len(active)}h of use",
        ),
    ]


def select_quiet_minutes(minutes: Sequence[Measurement], faults: Sequence[FaultTime]) -> list[Measurement]:
    """Return the measurements from minutes in which no injected fault affected their lab."""
    busy = {
        (lab, minute)
        for lab in {m.lab for m in minutes if m.lab}
        for fault in faults
        if fault.is_of_lab(lab)
        for minute in range(
            int(fault.began_wall // MINUTE_S), int((fault.ended_wall + MAX_AFTERMATH_S) // MINUTE_S) + 1
        )
    }
    return [m for m in minutes if (m.lab, m.minute) not in busy]


def measure_service(since: float, until: float, minutes: Sequence[ClientMinute]) -> list[Kpi]:
    """Return the client latency and error rate KPIs for a period in Unix seconds."""
    period_minutes = [m for m in minutes if since <= m.at_wall < until]
    request_count = sum(m.operations + m.failed for m in period_minutes)
    failed = sum(m.failed for m in period_minutes)
    slowest = find_percentile(sorted(m.answer_ms for m in period_minutes if m.operations), 95)
    return [
        build_kpi("answer time p95", slowest, "ms", TARGET_ANSWER_MS, pluralize(len(period_minutes), "minute")),
        build_kpi(
            "failed requests",
            100 * failed / request_count if request_count else None,
            "%",
            TARGET_FAILED,
            pluralize(request_count, "request"),
        ),
    ]


def measure_answers(since: float, until: float, answers: Sequence[ResponseTime]) -> list[Kpi]:
    """Return the p99 response times of PD and chat commands for a period in Unix seconds."""
    figures = []
    for service, target_ms in TARGET_MS_BY_SERVICE.items():
        times = sorted(a.answer_ms for a in answers if a.service == service and since <= a.at_wall < until)
        sample = pluralize(len(times), "response")
        figures.append(build_kpi(f"{service} answer time p99", find_percentile(times, 99), "ms", target_ms, sample))
    return figures


def count_use(since: float, until: float, counts: Sequence[AuditCount]) -> list[Kpi]:
    """Return the usage counts from the audit log for a period in Unix seconds. They have no targets."""
    totals = Counter[str]()
    for count in counts:
        totals[count.name] += count.number if since <= count.at_wall < until else 0
    uses = Counter({noun: totals[action] for action, noun in _USES.items() if totals[action]})
    most_used = ", ".join(pluralize(number, noun) for noun, number in uses.most_common(2))
    figures = (
        ("recorded actions", uses.total(), most_used or "0 actions"),
        ("refused requests", totals["refused"] + totals[FORGED_ACTION], f"{totals[FORGED_ACTION]} forged"),
        ("contradictions settled", totals[CONTRADICTIONS_SETTLED], f"{totals[CONTRADICTIONS_FOUND]} found"),
    )
    return [
        Kpi(name=name, value=float(value), unit="", target="-", result=KpiResult.COUNT, n=sample)
        for name, value, sample in figures
    ]


class PeriodFigures(Struct, frozen=True):
    """The data and KPIs for a reporting period. Times are Unix seconds.

    Create it with `load_period_figures`. `demos` is the number of demos, which are not included in `runs`. `minutes`
    holds the client measurements from minutes without an injected fault.
    """

    since: float
    until: float
    runs: Sequence[StoredRun]
    histories: Sequence[tuple[Ticket, Sequence[TicketEntry]]]
    watched: Sequence[WatchedTime]
    kpis: Sequence[Kpi]
    faults: Sequence[FaultTime] = ()
    demos: int = 0
    logins: Sequence[LoginHour] = ()
    attempts: Sequence[Attempt] = ()
    minutes: Sequence[ClientMinute] = ()
    counts: Sequence[AuditCount] = ()
    answers: Sequence[ResponseTime] = ()
    is_simulated: bool = False

    @property
    def missed_targets(self) -> list[Kpi]:
        """The KPIs that missed their targets."""
        return [k for k in self.kpis if k.result == "FAIL"]

    @property
    def outages(self) -> list[UnplannedOutage]:
        """The unplanned outages that overlap the period."""
        return self.list_outages_between(self.since, self.until)

    @property
    def watched_s(self) -> float:
        """The seconds during which at least one console was monitoring."""
        return sum_watched_seconds(self.watched, self.since, self.until)

    def list_outages_between(self, since: float, until: float) -> list[UnplannedOutage]:
        """Return the unplanned outages that overlap a time range, which may be earlier than the period."""
        outages = list_outages(self.histories, until, self.faults)
        return [o for o in outages if o.began < until and o.ended > since]

    def list_trends(self, parts: int) -> list[Kpi]:
        """Return the KPIs with a trend, which is their value in each of `parts` equal slices of the period."""
        step = (self.until - self.since) / parts
        of_parts: list[dict[str, float | None]] = []
        for n in range(parts):
            began = self.since + n * step
            ended_at = self.since + (n + 1) * step
            step_runs = [r for r in self.runs if began <= r.ended_wall < ended_at]
            step_watched = [w for w in self.watched if w.began_wall < ended_at and w.until_wall > began]
            figures = calculate_kpis(
                began,
                ended_at,
                runs=step_runs,
                histories=self.histories,
                watched_times=step_watched,
                faults=self.faults,
            )
            figures += measure_service(began, ended_at, self.minutes)
            figures += measure_answers(began, ended_at, self.answers)
            figures += count_people(began, ended_at, self.logins, self.attempts)
            figures += count_use(began, ended_at, self.counts)
            of_parts.append({k.name: k.value for k in figures})
        return [replace(k, course=tuple(part.get(k.name) for part in of_parts)) for k in self.kpis]


async def load_period_figures(db: Database, since: float, until: float, mode: str) -> PeriodFigures:
    """Load a period's data and KPIs for one cluster mode (`LIVE` or `SIMULATED`). Raises `StorageError`."""
    mode_tickets = [t for t in await tickets.list_tickets(db, most=-1) if t.mode == mode]
    histories = [(t, await tickets.list_entries(db, t.id)) for t in mode_tickets]
    listed_runs = [r for r in await runs.list_runs(db, since, until) if r.mode == mode]
    experiment_runs = [r for r in listed_runs if r.type != DEMO_TYPE]
    watched_times = await watch_log.list_watched_times(db, since, until, (mode,))
    faults = await list_fault_times(db, until)
    logins = await list_login_hours(db, since, until)
    attempts = await drill_attempts.list_attempts(db)
    kpis = calculate_kpis(
        since, until, runs=experiment_runs, histories=histories, watched_times=watched_times, faults=faults
    )
    minutes = select_quiet_minutes(await watch_log.list_minutes(db, since, until, mode), faults)
    kpis += measure_service(since, until, minutes)
    answers = select_quiet_minutes(await list_answer_times(db, since, until, mode), faults)
    kpis += measure_answers(since, until, answers)
    kpis += count_people(since, until, logins, attempts)
    counts = await list_counts(db, since, until)
    kpis += count_use(since, until, counts)
    demos = len(listed_runs) - len(experiment_runs)
    figures = PeriodFigures(
        since=since,
        until=until,
        runs=experiment_runs,
        histories=histories,
        watched=watched_times,
        kpis=kpis,
        faults=faults,
        demos=demos,
        logins=logins,
        attempts=attempts,
        minutes=minutes,
        counts=counts,
        answers=answers,
    )
    return replace(figures, is_simulated=mode == "SIMULATED")


def format_kpi_table(rows: Sequence[Kpi]) -> str:
    """Format the KPIs as a Markdown table."""
    cells = [(r.result.label, r.label, r.value_text or "-", r.target, r.n) for r in rows]
    lines = format_table_head("result", "kpi", "value", "target", "of")
    return (
        "\n".join([*lines, *("| " + " | ".join(escape_markdown_cell(c, 100) for c in row) + " |" for row in cells)])
        + "\n"
    )
