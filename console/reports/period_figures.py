"""Loads a period's data from the database and calculates KPIs for runs, tickets, latency, drills and usage.

Minutes affected by an injected fault are excluded from the latency KPIs.
"""

from collections import Counter
from collections.abc import Sequence
from statistics import fmean, median
from string.templatelib import Template

from msgspec import Struct

from console.model.incidents.ticket import Ticket, TicketEntry
from console.model.session.listed_rows import Kpi, KpiResult
from console.storage import Database, drill_attempts, runs, watch_log
from console.storage.audit_log.audit_rows import (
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
from console.storage.ticket_histories import count_tickets, list_histories
from console.storage.watch_log import (
    CHAT_SERVICE,
    MINUTE_S,
    PD_SERVICE,
    ClientMinute,
    ResponseTime,
    WatchedTime,
    list_answer_times,
)
from console.util.formatting import pluralize
from console.util.markdown import build_table
from console.util.structs import replace

from .findings import DEMO_TYPE, RUN_FACTS
from .kpi import UnplannedOutage, build_kpi, calculate_kpis, find_percentile, list_outages, sum_watched_seconds

TARGET_PASSED = 80.0  # percent of the attempts
TARGET_ANSWER_MS = 50.0  # p95 of the per-minute latency
TARGET_FAILED = 0.1  # percent of the requests
TARGET_MS_BY_SERVICE = {PD_SERVICE: 500.0, CHAT_SERVICE: 2000.0}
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


def count_people(since: float, until: float, logins: Sequence[LoginHour], attempts: Sequence[Attempt]) -> list[Kpi]:
    """Return the drill and user KPIs for a period in Unix seconds. Only the drill pass rate has a target."""
    active_hours = [login for login in logins if since <= login.at_wall < until]
    people = {login.login for login in active_hours}
    drill_results = [attempt.passed for attempt in attempts if since <= attempt.at_wall < until]
    pass_rate = 100 * sum(drill_results) / len(drill_results) if drill_results else None
    learning_minutes = _list_minutes_to_first_pass(since, until, attempts)
    median_minutes = median(learning_minutes) if learning_minutes else None
    repeat_results = [attempt.passed for attempt in list_repeats(attempts) if since <= attempt.at_wall < until]
    repeat_pass_rate = 100 * fmean(repeat_results) if repeat_results else None

    attempts_text = pluralize(len(drill_results), "attempt")
    learners_text = pluralize(len(learning_minutes), "learner")
    return [
        build_kpi("drills passed", pass_rate, "%", TARGET_PASSED, attempts_text, at_least=True),
        _build_unrated_kpi("time to a first passed drill", median_minutes, "min", learners_text),
        _build_unrated_kpi("drills passed again", repeat_pass_rate, "%", pluralize(len(repeat_results), "repeat")),
        _build_unrated_kpi("people on this machine", float(len(people)), "", f"{len(active_hours)}h of use"),
    ]


def _list_minutes_to_first_pass(since: float, until: float, attempts: Sequence[Attempt]) -> list[float]:
    """Return the minutes from first attempt to first pass, for each person who first passed in the period."""
    first_tries: dict[str, float] = {}
    first_passes: dict[str, float] = {}
    for attempt in attempts:
        first_tries.setdefault(attempt.who, attempt.at_wall - attempt.seconds)
        if attempt.passed:
            first_passes.setdefault(attempt.who, attempt.at_wall)
    return [
        (passed_at - first_tries[person]) / 60
        for person, passed_at in first_passes.items()
        if since <= passed_at < until
    ]


def _build_unrated_kpi(name: str, value: float | None, unit: str, sample: str) -> Kpi:
    result = KpiResult.NO_DATA if value is None else KpiResult.COUNT
    return Kpi(name=name, value=value, unit=unit, target="-", result=result, n=sample)


def select_quiet_minutes[Measurement: (ClientMinute, ResponseTime)](
    minutes: Sequence[Measurement], faults: Sequence[FaultTime]
) -> list[Measurement]:
    """Return the measurements from minutes in which no injected fault affected their lab."""
    labs = {measurement.lab for measurement in minutes if measurement.lab}
    affected: set[tuple[str, int]] = set()
    for lab in labs:
        for fault in faults:
            if fault.is_of_lab(lab):
                first_minute = int(fault.began_wall // MINUTE_S)
                last_minute = int((fault.ended_wall + MAX_AFTERMATH_S) // MINUTE_S)
                affected.update((lab, minute) for minute in range(first_minute, last_minute + 1))
    return [measurement for measurement in minutes if (measurement.lab, measurement.minute) not in affected]


def measure_service(since: float, until: float, minutes: Sequence[ClientMinute]) -> list[Kpi]:
    """Return the client latency and error rate KPIs for a period in Unix seconds."""
    period_minutes = [m for m in minutes if since <= m.at_wall < until]
    request_count = sum(m.operations + m.failed for m in period_minutes)
    failed = sum(m.failed for m in period_minutes)
    latency_p95_ms = find_percentile(sorted(m.answer_ms for m in period_minutes if m.operations), 95)
    return [
        build_kpi("answer time p95", latency_p95_ms, "ms", TARGET_ANSWER_MS, pluralize(len(period_minutes), "minute")),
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
        if since <= count.at_wall < until:
            totals[count.name] += count.number
    uses = Counter({noun: totals[action] for action, noun in _USES.items() if totals[action]})
    most_used = ", ".join(pluralize(number, noun) for noun, number in uses.most_common(2))
    forged = totals[FORGED_ACTION]
    settled = totals[CONTRADICTIONS_SETTLED]
    return [
        _build_unrated_kpi("recorded actions", float(uses.total()), "", most_used or "0 actions"),
        _build_unrated_kpi("refused requests", float(totals["refused"] + forged), "", f"{forged} forged"),
        _build_unrated_kpi("contradictions settled", float(settled), "", f"{totals[CONTRADICTIONS_FOUND]} found"),
    ]


class PeriodFigures(Struct, frozen=True):
    """The data and KPIs for a reporting period. Times are Unix seconds.

    Create it with `load_period_figures`. `demos` is the number of demos, which are not included in `runs`. `minutes`
    holds the client measurements from minutes without an injected fault. `histories` omits the resolved tickets that
    cannot affect the period, which `ticket_count` includes.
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
    ticket_count: int = 0

    @property
    def missed_targets(self) -> list[Kpi]:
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
        """Return the unplanned outages that overlap a time range, which may start `lookback_s` before the period."""
        outages = list_outages(self.histories, until, self.faults)
        return [o for o in outages if o.began < until and o.ended > since]

    def list_trends(self, parts: int) -> list[Kpi]:
        """Return the KPIs, each with its trend: its value in each of `parts` equal slices of the period."""
        step = (self.until - self.since) / parts
        slices = [self._calculate_values(self.since + n * step, self.since + (n + 1) * step) for n in range(parts)]
        kpis = []
        for kpi in self.kpis:
            course = tuple(value_by_name.get(kpi.name) for value_by_name in slices)
            kpis.append(replace(kpi, course=course))
        return kpis

    def _calculate_values(self, since: float, until: float) -> dict[str, float | None]:
        """Return each KPI's value in a slice of the period, by name."""
        slice_runs = [run for run in self.runs if since <= run.ended_wall < until]
        watched_times = [w for w in self.watched if w.began_wall < until and w.until_wall > since]
        part = replace(self, since=since, until=until, runs=slice_runs, watched=watched_times)
        return {kpi.name: kpi.value for kpi in _calculate_all_kpis(part)}


def _calculate_all_kpis(figures: PeriodFigures) -> list[Kpi]:
    since = figures.since
    until = figures.until
    kpis = calculate_kpis(
        since,
        until,
        runs=figures.runs,
        histories=figures.histories,
        watched_times=figures.watched,
        faults=figures.faults,
        ticket_count=figures.ticket_count,
    )
    kpis += measure_service(since, until, figures.minutes)
    kpis += measure_answers(since, until, figures.answers)
    kpis += count_people(since, until, figures.logins, figures.attempts)
    kpis += count_use(since, until, figures.counts)
    return kpis


async def load_period_figures(
    db: Database, since: float, until: float, mode: str, *, lookback_s: float = 0.0
) -> PeriodFigures:
    """Load a period's data and KPIs for one cluster mode (`LIVE` or `SIMULATED`). Raises `StorageError`.

    Args:
        lookback_s: Also load the outages of this many seconds before the period.
    """
    histories = await list_histories(db, since - lookback_s, until, mode)
    listed_runs = [r for r in await runs.list_run_summaries(db, since, until, facts=RUN_FACTS) if r.mode == mode]
    experiment_runs = [r for r in listed_runs if r.type != DEMO_TYPE]
    # A ticket may have begun long before the period, and a fault affects the whole minute in which it ends.
    starts = (min([ticket.began_wall, *(entry.at_wall for entry in entries)]) for ticket, entries in histories)
    faults = await list_fault_times(db, min([since - 2 * MINUTE_S, *starts]), until)
    figures = PeriodFigures(
        since=since,
        until=until,
        runs=experiment_runs,
        histories=histories,
        watched=await watch_log.list_watched_times(db, since, until, (mode,)),
        kpis=(),
        faults=faults,
        demos=len(listed_runs) - len(experiment_runs),
        logins=await list_login_hours(db, since, until),
        attempts=await drill_attempts.list_attempts(db),
        minutes=select_quiet_minutes(await watch_log.list_minutes(db, since, until, mode), faults),
        counts=await list_counts(db, since, until),
        answers=select_quiet_minutes(await list_answer_times(db, since, until, mode), faults),
        is_simulated=mode == "SIMULATED",
        ticket_count=await count_tickets(db, mode),
    )
    return replace(figures, kpis=_calculate_all_kpis(figures))


def build_kpi_table(kpis: Sequence[Kpi]) -> Template:
    rows = [(kpi.result.label, kpi.label, kpi.value_text or "-", kpi.target, kpi.n) for kpi in kpis]
    return build_table(("result", "kpi", "value", "target", "of"), rows)
