"""Merges session logs, the journal, tickets and notes into one list, which has each fault and outage once.

A session log has the measurements. The journal adds the faults that no console watched, and how each fault ended.
Tickets add the outages that no log has, such as those from before session logs existed.
"""

import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from console.model.checks import CheckStatus
from console.model.fault import DETACHED_OWNER, HIDDEN_NAME, InjectionState, group_by_request
from console.model.incidents.ticket import Ticket, TicketAct, TicketEntry, TicketEvent
from console.model.results.checklist import Checklist
from console.model.results.disruption import Detection, Disruption, Effect, Note, Origin
from console.model.view import Mode
from console.reports.comparison import name_group
from console.reports.findings import DEMO_TYPE
from console.reports.kpi import History, split_history
from console.session.fault_records.attribution import CLOCK_TOLERANCE_S
from console.session.fault_records.injected_fault import InjectedFault
from console.storage.fault_times import MAX_AFTERMATH_S, FaultIndex
from console.storage.journal import PastInjection
from console.storage.runs import StoredRun
from console.util.structs import replace

MAX_NOTE_DELAY_S = 300.0  # A note on the timeline belongs to a disruption that ended at most this long before.
MAX_START_ERROR_S = 5.0


class Occurrence(NamedTuple):
    """One incident in the history of a ticket."""

    ticket: Ticket
    entries: Sequence[TicketEntry]
    is_latest: bool

    @property
    def began_wall(self) -> float:
        return self.entries[0].at_wall

    @property
    def end(self) -> TicketEntry | None:
        return next((entry for entry in self.entries if entry.what == TicketEvent.ENDED), None)

    @property
    def notes(self) -> tuple[Note, ...]:
        """What users wrote when they added a note, or acknowledged, held or resolved the ticket."""
        written = (each for each in self.entries if each.what in _WRITTEN_ENTRIES and each.text)
        return tuple(Note(each.at_wall, each.text, self.ticket.id) for each in written)


_WRITTEN_ENTRIES = (TicketAct.NOTE, "acknowledged", "held", "resolved")


def list_occurrences(histories: Iterable[History]) -> list[Occurrence]:
    occurrences = []
    for ticket, entries in histories:
        parts = split_history(entries)
        occurrences += [Occurrence(ticket, part, part is parts[-1]) for part in parts]
    return sorted(occurrences, key=lambda each: each.began_wall)


def merge_injections(
    logged: Sequence[Disruption], journal: Sequence[PastInjection], simulated_labs: set[str], now: float
) -> list[Disruption]:
    """Return one disruption for each injection request, from the session that measured it best."""
    views = defaultdict[str, list[Disruption]](list)
    for each in logged:
        for injection_id in each.injections:
            views[injection_id].append(each)
    past_by_id = {each.injection.id: each for each in journal}
    by_lab = defaultdict[str, list[PastInjection]](list)
    for past in journal:
        by_lab[past.injection.lab].append(past)

    merged = []
    for lab, injections in by_lab.items():
        for request in group_by_request(each.injection for each in injections):
            first = request[0]
            title = InjectedFault(tuple(request), {}).title
            unwatched = Disruption(
                title=title,
                round_title=first.title,
                origin=Origin.DEMO if first.title else Origin.OTHER,
                began_wall=first.began_wall,
                until_wall=first.began_wall,
                project=lab.rpartition("/")[2],
                mode=Mode.SIMULATED.value if lab in simulated_labs else Mode.LIVE.value,
                lab=lab,
                kind=first.kind,
                injections=tuple(each.id for each in request),
            )
            own_views = [view for each in request for view in views.pop(each.id, ())]
            best = replace(_choose_best(own_views or [unwatched]), params=dict(first.params))
            if best.origin is Origin.OTHER and first.owner == DETACHED_OWNER:
                best = replace(best, origin=Origin.INJECT)
            if any(view.kind == HIDDEN_NAME for view in own_views):
                is_secret = first.state.live and not first.state.stuck and now < first.expires_wall
                best = replace(best, title=title, kind=HIDDEN_NAME if is_secret else first.kind)
            merged.append(_add_revert(best, [past_by_id[each.id] for each in request], now))
    unjournaled = {group[0].injections: group for group in views.values()}
    return merged + [_choose_best(group) for group in unjournaled.values()]


def _choose_best(views: Sequence[Disruption]) -> Disruption:
    """Prefer the view that saw the start, then the end, then the most apps. Only the injector knows the origin."""

    def rank(view: Disruption) -> tuple[bool, bool, int, bool, float]:
        measured_count = sum(app.effect is not Effect.UNKNOWN for app in view.apps)
        saw_start = view.detection is not Detection.UNKNOWN
        return saw_start, not view.is_ongoing, measured_count, view.effect is not Effect.UNKNOWN, view.until_wall

    best = max(views, key=rank)
    own = next((view for view in views if view.origin is not Origin.OTHER), best)
    tickets = tuple(dict.fromkeys(ticket for view in (best, *views) for ticket in view.tickets))
    best = replace(best, clock_s=own.clock_s, logged_wall=own.logged_wall)
    return replace(best, origin=own.origin, tickets=tickets)


def _add_revert(disruption: Disruption, request: Sequence[PastInjection], now: float) -> Disruption:
    began_wall = request[0].injection.began_wall if disruption.detection is Detection.UNKNOWN else disruption.began_wall
    disruption = replace(disruption, began_wall=began_wall)
    for past in request:
        injection = past.injection
        if injection.state.stuck or injection.state is InjectionState.FORGOTTEN:
            return replace(disruption, is_unreverted=True, revert=f"revert {injection.state.label}: {injection.note}")
        if not injection.state.undone:
            is_overdue = now > injection.expires_wall + MAX_AFTERMATH_S
            revert = "expired, but not reverted" if is_overdue else "still active"
            return replace(disruption, is_unreverted=is_overdue, revert=revert)
    last = max(request, key=lambda each: each.ended_wall)
    outcome = "reverted and verified" if last.reason and last.injection.state is InjectionState.REVERTED else "ended"
    if not any(each.was_applied for each in request):
        outcome = f"the injection was not confirmed; {outcome}"
    lasted_s = round(max(0.0, last.ended_wall - began_wall), 1) if disruption.lasted_s is None else disruption.lasted_s
    return replace(
        disruption,
        lasted_s=lasted_s,
        until_wall=disruption.until_wall if disruption.session else last.ended_wall,
        revert=f"{outcome} ({last.reason})" if last.reason else outcome,
    )


def merge_tickets(
    injected: Sequence[Disruption],
    observed: Sequence[Disruption],
    occurrences: Sequence[Occurrence],
    faults: FaultIndex,
) -> list[Disruption]:
    """Add the tickets' notes, drop outages that several sessions logged, and add those that none did."""
    by_ticket = defaultdict[str, list[Occurrence]](list)
    for occurrence in occurrences:
        by_ticket[occurrence.ticket.id].append(occurrence)

    def find_occurrences(disruption: Disruption) -> list[Occurrence]:
        """Return those that overlap it. An incident's start is estimated, so it can precede the injection."""
        return [
            each
            for ticket in disruption.tickets
            for each in by_ticket[ticket]
            if each.began_wall <= disruption.until_wall + 1
            and (each.end is None or each.end.at_wall >= disruption.began_wall)
        ]

    views = defaultdict[object, list[Disruption]](list)
    for each in observed:
        own = [(found.ticket.id, found.began_wall) for found in find_occurrences(each)[:1]]
        views[own[0] if own else id(each)].append(each)
    merged = [*injected, *map(_choose_best, views.values())]

    covered = set[tuple[str, float]]()
    for index, each in enumerate(merged):
        own_occurrences = find_occurrences(each)
        covered.update((found.ticket.id, found.began_wall) for found in own_occurrences)
        merged[index] = replace(each, notes=tuple(note for found in own_occurrences for note in found.notes))

    index_by_injection = {injection_id: n for n, each in enumerate(merged) for injection_id in each.injections}
    for occurrence in occurrences:
        ticket = occurrence.ticket
        if (ticket.id, occurrence.began_wall) in covered:
            continue
        outage = _convert_occurrence(occurrence)
        fault = faults.find(ticket.lab, ticket.component, occurrence.began_wall)
        if fault is not None and fault.id in index_by_injection:
            index = index_by_injection[fault.id]
            merged[index] = _add_outage(merged[index], outage)
        else:
            merged.append(outage)
    return merged


def _convert_occurrence(occurrence: Occurrence) -> Disruption:
    ticket, end = occurrence.ticket, occurrence.end
    # All occurrences have the same fault type, but the ticket keeps only the details of the latest.
    fault = str(ticket.diagnosis.get("fault") or "")
    return Disruption(
        title=f"{fault or ticket.symptom} {ticket.place if occurrence.is_latest else ticket.component}",
        origin=Origin.NONE,
        began_wall=occurrence.began_wall,
        until_wall=ticket.last_wall if end is None else end.at_wall,
        project=ticket.project,
        mode=ticket.mode,
        lab=ticket.lab,
        tickets=(ticket.id,),
        lasted_s=None if end is None else round(end.at_wall - occurrence.began_wall, 1),
        is_ongoing=end is None,
        diagnosed_fault=fault,
        cause=ticket.narrative if occurrence.is_latest else "",
        effect=Effect.AFFECTED if occurrence.is_latest and ticket.affected_apps else Effect.UNKNOWN,
        clients="" if end is None else f"according to its ticket: {end.text}",
        advice=str(ticket.diagnosis.get("action") or "") if occurrence.is_latest else "",
        notes=occurrence.notes,
    )


def _add_outage(fault: Disruption, outage: Disruption) -> Disruption:
    """Add the ticket of an incident that began during a fault. The first one stands in for a missing session log."""
    linked = replace(fault, tickets=(*fault.tickets, *outage.tickets), notes=(*fault.notes, *outage.notes))
    if fault.session or fault.tickets:
        is_new = outage.diagnosed_fault != fault.diagnosed_fault
        return replace(linked, side_effects=(*fault.side_effects, outage.title)) if is_new else linked
    return replace(
        linked,
        mode=outage.mode,
        diagnosed_fault=outage.diagnosed_fault,
        cause=outage.cause,
        effect=outage.effect,
        clients=outage.clients,
    )


def link_runs(
    disruptions: Iterable[Disruption], tests: Sequence[Checklist], runs: Sequence[StoredRun], starts: dict[str, float]
) -> list[Disruption]:
    """Add the test or experiment that injected each fault, with its verdict. `starts` has each session's start."""
    test_by_run = {run_id: test for test in tests for row in test.rows for run_id in row.runs}
    candidates = defaultdict[tuple[str, str], list[Checklist | StoredRun]](list)
    judges: list[Checklist | StoredRun] = [*tests, *(run for run in runs if run.type != DEMO_TYPE)]
    for judge in sorted(judges, key=lambda each: each.began_wall):
        candidates[judge.project, judge.mode].append(judge)

    def link(each: Disruption) -> Disruption:
        group = candidates[each.project, each.mode]
        at = each.logged_wall if each.origin is Origin.RUN else each.began_wall
        index = bisect_right(group, at + CLOCK_TOLERANCE_S, key=lambda candidate: candidate.began_wall)
        if not index or each.origin not in (Origin.RUN, Origin.OTHER):
            return each
        judge = group[index - 1]
        is_same_session = (
            each.origin is Origin.RUN and judge.began_wall >= starts.get(each.session, at) - MAX_START_ERROR_S
        )
        if not is_same_session and at > _find_end(judge):
            return each
        judge = test_by_run.get(judge.id, judge)
        if isinstance(judge, Checklist):
            return _add_test_result(
                replace(each, origin=Origin.RUN, run=judge.id, started_by=name_group([judge])), judge
            )
        result = f"{judge.status}: {judge.why}"
        return replace(each, origin=Origin.RUN, run=judge.id, started_by=judge.experiment, result=result)

    return [link(each) for each in disruptions]


def _find_end(judge: Checklist | StoredRun) -> float:
    if isinstance(judge, StoredRun):
        return judge.ended_wall
    return judge.began_wall + sum(row.duration_s or 0.0 for row in judge.rows) / (judge.speed or 1.0)


def _add_test_result(fault: Disruption, test: Checklist) -> Disruption:
    """A test also measures what a fault record lacks, such as a single request that hung."""
    at = -math.inf if fault.clock_s is None else fault.clock_s
    row = next(
        (each for each in test.rows if each.chart and abs(each.chart.injected_at - at) < MAX_START_ERROR_S), None
    )
    if row is None:
        return fault
    fault = replace(
        fault, result=f"{row.verdict} ({row.name}). {row.reason}", clients=row.client_impact or fault.clients
    )
    has_harmed = row.figures is not None and (
        row.status is CheckStatus.FAIL or row.figures.errors or row.figures.timeouts
    )
    return replace(fault, effect=Effect.AFFECTED, headline=fault.headline or row.clients) if has_harmed else fault


def attach_notes(disruptions: list[Disruption], notes: Iterable[tuple[str, Note]]) -> list[Note]:
    """Add each timeline note to the latest disruption of its lab, and return the others. `disruptions` is in order."""
    indexes_by_lab = defaultdict[str, list[int]](list)
    for index, each in enumerate(disruptions):
        indexes_by_lab[each.lab].append(index)
    others = []
    for lab, note in notes:
        indexes = indexes_by_lab[lab]
        count = bisect_right(indexes, note.at_wall, key=lambda index: disruptions[index].began_wall)
        if count and note.at_wall <= (latest := disruptions[indexes[count - 1]]).until_wall + MAX_NOTE_DELAY_S:
            disruptions[indexes[count - 1]] = replace(latest, notes=(*latest.notes, note))
        else:
            others.append(note)
    return others
