"""Facts from stored history: tickets, runs, reports and the operator's drills."""

import re
import time
from collections import Counter
from collections.abc import Sequence
from datetime import datetime, timedelta
from string.templatelib import Template

from msgspec import Struct

from console.experiments import library
from console.experiments.parser import read_document
from console.experiments.validation import check_experiment
from console.model.experiment import Experiment, Status
from console.model.incidents.diagnosis import SuggestedAction
from console.model.incidents.ticket import Ticket, TicketEvent
from console.model.session.listed_rows import FoundIn, ReportEntry
from console.model.session.session_api import UnavailableError
from console.model.view import Mode, View
from console.storage import StorageError, drill_attempts
from console.storage.audit_log.audit import read_login
from console.storage.journal import Journal
from console.storage.labs import EMBEDDED_PREFIX, KnownLab, list_labs
from console.storage.started_runs import INTERRUPTED
from console.util.finite_number import parse_int
from console.util.formatting import format_utc_minute, pluralize
from console.util.markdown import build_list, build_numbered_list, join_blocks, join_lines

from .fact import AdviceRequest, Fact
from .live_facts import describe_repair

WEEKDAY_NAMES = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
EVENING_HOUR = 18  # "last night" starts at this hour
_UNIT_HOURS = {"minute": 1 / 60, "hour": 1, "day": 24, "week": 7 * 24, "month": 30 * 24}
_NUMBERS = {"a": 1, "one": 1, "two": 2, "three": 3, "four": 4, "five": 5, "few": 3, "couple": 2}
_LENGTH_PATTERN = re.compile(
    r"\b(?:last|past|previous|within|during|in)\b(?: the)?(?: last| past)? ?(\d{1,3}|" + "|".join(_NUMBERS) + r")?"
    r"(?: of)? (minute|hour|day|week|month)s?\b"
)
_ABSENCE_PATTERN = re.compile(
    r"\b(miss(ed)?|away|asleep|slept|sleep|absent|gone home|lunch|holiday|vacation|shift|catch me up|up to date|new)\b"
)

_COMPONENT_NAME = re.compile(r"(?:[\w-]+-)?(?:tikv|pd)-?\d+")
_FAILED_RUNS = r"^\W*(?:which|what|(?:did |have )?any|list|show)\b(?!.*\bla(?:te)?st\b).*\b(?:fail(?:ed)?|rejected)\b"
_UNCONFIRMED_STATUSES = (Status.REJECTED.value, Status.FAILED.value, INTERRUPTED)
_SHOWN_TICKET_EVENTS = ("note", TicketEvent.DIAGNOSED, TicketEvent.ENDED)
MAX_SHOWN = 5
MAX_FOUND = 3  # maximum full-text search results
SLOW_ATTEMPT_S = 120
POINTS_PER_HINT = 10  # must match `HINT_PRICE` in the drills package
NOTHING_RECORDED = "nothing was recorded. Events are recorded only while a console or `chaos-console watch` is running"


class Period(Struct, frozen=True):
    """A period from `since` (Unix seconds) until now."""

    since: float
    name: str  # such as `Since yesterday`


def parse_period(text: str, now: float) -> Period | None:
    """Parse the period in a question, or return None. Phrases like "while I was away" mean the last 24 hours."""
    text = text.lower()
    local = datetime.fromtimestamp(now).astimezone()
    midnight = local.replace(hour=0, minute=0, second=0, microsecond=0)

    if match := _LENGTH_PATTERN.search(text):
        number = parse_int(match[1]) or _NUMBERS.get(match[1] or "", 1)
        name = f"last {match[2]}" if number == 1 else f"last {number} {match[2]}s"
        return Period(now - number * _UNIT_HOURS[match[2]] * 3600, f"In the {name}")
    if re.search(r"\b(night|tonight|overnight)\b", text):
        evening_start = midnight.replace(hour=EVENING_HOUR)
        if local.hour < EVENING_HOUR:
            evening_start -= timedelta(days=1)
        return Period(evening_start.timestamp(), "Since the evening")
    if "yesterday" in text:
        return Period((midnight - timedelta(days=1)).timestamp(), "Since yesterday")
    if re.search(r"\b(today|this morning|this afternoon)\b", text):
        return Period(midnight.timestamp(), "Today")
    for number, name in enumerate(WEEKDAY_NAMES):
        means_weekend = name == "saturday" and "weekend" in text
        if re.search(rf"\b{name}\b", text) or means_weekend:
            days_back = (local.weekday() - number) % 7 or 7  # today's weekday means a week ago
            return Period((midnight - timedelta(days=days_back)).timestamp(), f"Since {name.title()}")
    if "this week" in text:
        return Period((midnight - timedelta(days=local.weekday())).timestamp(), "This week")
    return Period(now - 24 * 3600, "In the last 24 hours") if _ABSENCE_PATTERN.search(text) else None


async def describe_progress(request: AdviceRequest) -> list[Fact]:
    db = request.sources.db
    how_to_start = "`chaos-console drill run` starts the first."
    if db is None:
        return [Fact(t"No drill history found. {how_to_start}", "drills")]
    try:
        user_attempts = await drill_attempts.list_attempts(db, read_login()["user"])
    except StorageError as error:
        return [Fact(t"Failed to read your drill history: {error}.", "drills")]
    if not user_attempts:
        return [Fact(t"You have not attempted any drills yet. {how_to_start}", "drills")]

    passed = {attempt.drill for attempt in user_attempts if attempt.passed}
    failed = Counter(attempt.drill for attempt in user_attempts if not attempt.passed and attempt.drill not in passed)
    slow = [attempt for attempt in user_attempts if attempt.passed and attempt.seconds > SLOW_ATTEMPT_S]
    lines = [t"{pluralize(len(user_attempts), 'attempt')}, {pluralize(len(passed), 'drill')} passed."]
    lines += [t"- not passed yet: {name}, tried {count} times" for name, count in failed.most_common(3)]
    if any(attempt.hints for attempt in user_attempts):
        hint_count = sum(attempt.hints for attempt in user_attempts)
        lines.append(t"- hints cost you {hint_count * POINTS_PER_HINT} points so far")
    if len(slow) > 2:
        lines.append(t"- your answers are correct but slow: find the outlier column first, then the cause")
    return [Fact(join_lines(*lines), "your drills")]


def describe_method(request: AdviceRequest) -> list[Fact]:  # noqa: ARG001 - the same for every question
    """Return a general troubleshooting checklist, which is the same for every question."""
    steps = (
        "Client impact: check throughput, errors and latency. With no impact, it can wait.",
        "Outliers: compare the stores and start with the one that differs.",
        "Failure mode: refused means down, unresponsive means paused or partitioned, slow means starved or lossy.",
        "Sources: Docker, probes, PD, clients. PD detects failures last.",
        "Counterevidence: check what would prove you wrong before you act.",
    )
    return [Fact(build_numbered_list(steps), "troubleshooting method")]


async def describe_history(request: AdviceRequest) -> list[Fact]:
    """Summarize the incidents, runs and faults in the requested period, or list tickets if there is no period."""
    period = parse_period(request.question.text, time.time())
    if period is None or request.question.tickets:
        return await describe_tickets(request)
    try:
        tickets = await request.sources.tickets.list_tickets()
    except UnavailableError as error:
        return [Fact(t"Failed to read tickets: {error}.", "tickets")]
    all_runs = await _list_readable_runs(request)

    named_components = _list_named_components(request)
    period_tickets = [ticket for ticket in tickets if (ticket.over_wall or time.time()) >= period.since]
    period_runs = [run for run in all_runs if run.began_wall >= period.since]
    if named_components:
        period_tickets = [ticket for ticket in period_tickets if named_components & set(ticket.component.split(","))]
        period_runs = []  # runs are not listed by component

    injections = await _list_injected(request, period.since)
    return [_summarize_period(period, period_tickets, period_runs, injections)]


def _summarize_period(
    period: Period, tickets: Sequence[Ticket], runs: Sequence[ReportEntry], injections: Sequence[str]
) -> Fact:
    experiment_runs = [run for run in runs if not run.is_demo]
    counts_by_noun = {
        "incident": len(tickets),
        "experiment": len(experiment_runs),
        "demo": len(runs) - len(experiment_runs),
        "injected fault": len(injections),
    }
    counts = [pluralize(count, noun) for noun, count in counts_by_noun.items() if count]

    head = t"{period.name}: {', '.join(counts) or NOTHING_RECORDED}."
    items = [*map(_format_ticket, tickets[:MAX_SHOWN]), *map(_format_run, experiment_runs[:MAX_SHOWN])]
    if injections:
        items.append(t"injected: {', '.join(injections[:MAX_SHOWN])}")

    proposals = (SuggestedAction("incidents", "shows tickets with their history"),) if tickets else ()
    return Fact(join_blocks(head, build_list(items)), "tickets, runs and injections", proposals)


def _list_named_components(request: AdviceRequest) -> set[str]:
    """Return the components named in the question, including those that are not in the current view."""
    return {*request.question.components, *filter(_COMPONENT_NAME.fullmatch, request.question.words)}


async def _list_injected(request: AdviceRequest, since: float) -> list[str]:
    """List the faults injected since `since`, newest first. Returns nothing during a drill or hidden fault."""
    db = request.sources.db
    named_components = _list_named_components(request)
    if db is None or request.sources.has_secret or request.sources.in_drill:
        return []

    injections = []
    try:
        for lab in await list_labs(db):
            if _is_current_lab(lab, request.cluster_view):
                injections += await Journal(db, lab.id).list_recent()
    except StorageError:
        return []

    injections = [injection for injection in injections if injection.began_wall >= since]
    if named_components:
        injections = [injection for injection in injections if injection.component in named_components]
    injections.sort(key=lambda injection: -injection.began_wall)
    return [f"{injection.kind} on {injection.component}" for injection in injections]


def _is_current_lab(lab: KnownLab, view: View | None) -> bool:
    """Return whether a stored lab has the same project name as the view, and both are simulated or both are real.

    If there is no view, every lab matches.
    """
    if view is None:
        return True
    is_simulated = lab.id.startswith(EMBEDDED_PREFIX)
    return lab.project == view.project and is_simulated == (view.mode is Mode.SIMULATED)


async def describe_tickets(request: AdviceRequest) -> list[Fact]:
    """Describe the tickets that the question names.

    If it names none, list the tickets for the components or faults that it mentions, or else the newest tickets.
    """
    try:
        all_tickets = await request.sources.tickets.list_tickets()
    except UnavailableError as error:
        return [Fact(t"Failed to read tickets: {error}.", "tickets")]
    if request.question.tickets:
        return await _describe_named_tickets(all_tickets, request)

    subjects = {*_list_named_components(request), *request.question.faults}
    matching_tickets = [t for t in all_tickets if subjects & {*t.component.split(","), str(t.diagnosis.get("fault"))}]
    if subjects and not matching_tickets:
        return [Fact(t"There is no ticket about {', '.join(sorted(subjects))}.", "tickets")]
    listed_tickets = matching_tickets or list(all_tickets)
    if not listed_tickets:
        return [Fact(t"There are no tickets: no lasting incident has been detected on this cluster.", "tickets")]

    open_count = sum(t.is_open for t in listed_tickets)
    open_text = f"{open_count} still open" if open_count else "all have ended"
    head = t"{pluralize(len(listed_tickets), 'ticket')}; {open_text}."
    if request.question.has_match(r"\b(long(est)?|worst)\b"):
        listed_tickets.sort(key=_measure_duration, reverse=True)
        head += t" The longest is {listed_tickets[0].id}."
    elif not matching_tickets and request.question.has_match(r"\b(most|often)\b"):
        head += t" Most often: {_find_most_affected(listed_tickets)}."

    shown_tickets = listed_tickets[:MAX_SHOWN]
    rows = build_list(map(_format_ticket, shown_tickets))
    shown_ids = ", ".join(ticket.id for ticket in shown_tickets)
    proposals = (SuggestedAction("incidents", "shows tickets with their history"),)
    return [Fact(join_blocks(head, rows), f"tickets {shown_ids}", proposals)]


async def _describe_named_tickets(all_tickets: Sequence[Ticket], request: AdviceRequest) -> list[Fact]:
    named_ids = request.question.tickets
    facts = [await _describe_ticket(ticket, request) for ticket in all_tickets if ticket.id in named_ids]

    known_ids = {ticket.id for ticket in all_tickets}
    missing_ids = [ticket_id for ticket_id in named_ids if ticket_id not in known_ids]
    if missing_ids:
        facts.append(Fact(t"There is no ticket {', '.join(missing_ids)}.", "tickets"))
    return facts


def _find_most_affected(tickets: Sequence[Ticket]) -> str:
    """Return the component with the most occurrences across the tickets."""
    counts = Counter[str]()
    for ticket in tickets:
        counts[ticket.component] += ticket.count
    component, _ = counts.most_common(1)[0]
    return component


def _measure_duration(ticket: Ticket) -> float:
    """Return the duration of the ticket's latest occurrence so far, in seconds."""
    return (ticket.over_wall or time.time()) - ticket.began_wall


def _format_ticket(ticket: Ticket) -> Template:
    end_text = "ongoing" if ticket.over_wall is None else f"ended after {_measure_duration(ticket):.0f}s"
    times = f"{ticket.count} times, last " if ticket.count > 1 else "once, "
    origin = ", deliberately injected" if ticket.injection else ""
    return (
        t"**{ticket.id}** {ticket.component}: {ticket.diagnosis.get('fault') or ticket.symptom}, "
        t"{times}{format_utc_minute(ticket.began_wall)} UTC, {end_text}, {ticket.state.label}{origin}"
    )


async def _describe_ticket(ticket: Ticket, request: AdviceRequest) -> Fact:
    history = await request.sources.tickets.read_history(ticket.id)
    blocks = [t"{_format_ticket(ticket)}. {_find_current_narrative(ticket, request)}"]
    if ticket.is_open and not ticket.injection and ticket.action:
        blocks.append(t"What to do: {ticket.action}")

    notes = [t"{event.label}: {event.text}" for event in history if event.what in _SHOWN_TICKET_EVENTS]
    blocks.append(build_list(notes[-MAX_SHOWN:]))

    proposals = (SuggestedAction("incidents", f"shows {ticket.id} with its evidence"),)
    return Fact(join_blocks(*blocks), f"ticket {ticket.id}", proposals)


def _find_current_narrative(ticket: Ticket, request: AdviceRequest) -> str:
    """Return the live narrative of an ongoing incident, because the stored one may be out of date."""
    view = request.cluster_view
    if view is None or request.sources.in_drill:
        return ticket.narrative
    if not ticket.narrative or ticket.over_wall is not None:
        return ticket.narrative

    for incident in view.incidents:
        if incident.ended is None and incident.component == ticket.component:
            diagnosis = view.verdicts.get(incident.id)
            return diagnosis.narrative if diagnosis else ticket.narrative
    return ticket.narrative


async def describe_runs(request: AdviceRequest) -> list[Fact]:
    """Describe the named run, or the latest run by default."""
    try:
        all_runs = await request.sources.reports.list_runs()
    except UnavailableError as error:
        return [Fact(t"Failed to read runs: {error}.", "reports")]
    if not all_runs:
        return [
            Fact(t"There are no runs yet.", "reports", (SuggestedAction("experiments", "lists available experiments"),))
        ]

    question = request.question
    if question.has_match(r"\bcompare\b|\bdifferen|\bagainst\b|\btwo (last|newest)\b"):
        return await compare_runs(request)
    for run in all_runs:
        if run.id in question.text or run.id.rpartition("-")[2] in question.words:  # the full ID or its random suffix
            return [_describe_run(run)]

    if not question.has_match(r"\bdemos?\b"):
        all_runs = tuple(run for run in all_runs if not run.is_demo) or all_runs
    if question.has_match(_FAILED_RUNS):
        return [_list_unconfirmed(all_runs)]

    matching_runs = [run for run in all_runs if _matches_question(run, request)] or list(all_runs)
    asks_for_several = question.has_match(r"\bruns\b|\bexperiments\b")
    earlier_runs = matching_runs[1:MAX_SHOWN] if asks_for_several else []
    return [_describe_run(matching_runs[0], earlier_runs)]


def _describe_run(run: ReportEntry, earlier_runs: Sequence[ReportEntry] = ()) -> Fact:
    blocks = [_format_run(run)]
    if earlier_runs:
        blocks += [t"Earlier runs:", build_list(map(_format_run, earlier_runs))]
    return Fact(join_blocks(*blocks), f"run {run.id}", (SuggestedAction("reports", "shows its report"),))


def _list_unconfirmed(all_runs: Sequence[ReportEntry]) -> Fact:
    """Return the runs that were rejected, failed or interrupted, newest first."""
    unconfirmed_runs = [r for r in all_runs if r.status in _UNCONFIRMED_STATUSES]
    head = t"{len(unconfirmed_runs)} of {pluralize(len(all_runs), 'run')} ended without a confirmed hypothesis."
    rows = build_list(map(_format_run, unconfirmed_runs[:MAX_SHOWN]))
    return Fact(join_blocks(head, rows), "runs", (SuggestedAction("reports", "shows their reports"),))


def _matches_question(run: ReportEntry, request: AdviceRequest) -> bool:
    """Return whether the question names the run, by its title or by the fault in its id."""
    by_title = request.question.has_match(rf"\b{re.escape(run.experiment)}\b")
    name = run.id.partition("-")[2].replace("-", " ")
    is_named = bool(name) and name in " ".join(request.question.words).replace("-", " ")
    return by_title or is_named or any(fault in run.id for fault in request.question.faults)


def _format_run(run: ReportEntry) -> Template:
    detection_text = "" if run.detection_s is None else f", detected after {run.detection_s:.1f}s"
    recovery_text = "" if run.recovery_s is None else f", recovered after {run.recovery_s:.1f}s"
    reason = f": {run.why}" if run.why else ""
    return (
        t"**{run.experiment}** ({format_utc_minute(run.began_wall)}): "
        t"{run.status}{detection_text}{recovery_text}{reason}"
    )


async def _list_readable_runs(request: AdviceRequest) -> tuple[ReportEntry, ...]:
    """Return all runs, or an empty tuple if they cannot be read."""
    try:
        return await request.sources.reports.list_runs()
    except UnavailableError:
        return ()


async def _build_comparison(request: AdviceRequest, first_run: ReportEntry, second_run: ReportEntry) -> list[Fact]:
    try:
        comparison = await request.sources.reports.compare(first_run.id, second_run.id)
    except UnavailableError as error:
        return [Fact(t"They cannot be compared: {error}.", "reports")]
    rows = build_list(t"{r.name}: {r.first}, then {r.second}" for r in comparison.rows if r.first != r.second)
    head = (
        t"{comparison.first.experiment} ({comparison.first.id}) and "
        t"{comparison.second.experiment} ({comparison.second.id}):"
    )
    return [Fact(join_blocks(head, rows), f"runs {comparison.first.id}, {comparison.second.id}")]


async def compare_runs(request: AdviceRequest) -> list[Fact]:
    """Compare the two named runs, or the two newest."""
    all_runs = await _list_readable_runs(request)
    if len(all_runs) < 2:
        return [Fact(t"A comparison requires two runs.", "reports")]
    named_runs = [r for r in all_runs if r.id in request.question.text]
    first_run, second_run = named_runs if len(named_runs) == 2 else all_runs[:2]
    return await _build_comparison(request, first_run, second_run)


async def search_records(request: AdviceRequest) -> list[Fact]:
    """Search tickets, notes and reports for all of the question's words. One-word questions are skipped."""
    words = request.question.words
    try:
        results = await request.sources.search.find(" ".join(words)) if len(words) > 1 else ()
    except UnavailableError:
        return []
    records = [
        hit for hit in results if hit.where not in (FoundIn.AUDIT, FoundIn.QUESTION, FoundIn.FAULT, FoundIn.SCENARIO)
    ]
    return [Fact(t"{hit.title}: {hit.snippet}", f"{hit.where.label} {hit.name}") for hit in records[:MAX_FOUND]]


async def suggest_next(request: AdviceRequest) -> list[Fact]:
    """Suggest how to fix an open incident. If there is none, suggest an experiment to run next."""
    if request.cluster_view is not None and any(i.ended is None and i.is_confirmed for i in request.view.incidents):
        return describe_repair(request)
    return await suggest_experiment(request)


async def suggest_experiment(request: AdviceRequest) -> list[Fact]:
    """Suggest the easiest library experiment that has not been run yet.

    If all have been run, suggest rerunning one whose hypothesis was rejected.
    """
    readable_runs = await _list_readable_runs(request)
    # Runs are listed newest first. Reversing them lets the latest run of each experiment overwrite the others.
    latest_by_experiment = {r.experiment: r for r in reversed(readable_runs)}
    for path in library.list_files():
        experiment = check_experiment(read_document(path))
        if isinstance(experiment, Experiment) and experiment.title not in latest_by_experiment:
            text = (
                t"Try the `{experiment.name}` experiment, which has not been run yet. It tests: {experiment.hypothesis}"
            )
            return [Fact(text, f"library: {experiment.name}", (SuggestedAction("experiments", "view and run it"),))]

    for run in latest_by_experiment.values():
        if run.status == "HYPOTHESIS_REJECTED":
            text = t"All library experiments have been run. This one was rejected and is worth rerunning"
            return [Fact(t"{text}: {_format_run(run)}", run.id)]
    return []
