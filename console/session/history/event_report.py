"""Loads the report of a period or a session, and writes a session's HTML page."""

import asyncio
import math
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from console.model.incidents.ticket import Ticket, TicketState
from console.model.results.disruption import Note, SessionLog
from console.model.view import Mode
from console.reports.disruption_text import EventReport
from console.reports.findings import RUN_FACTS, list_disruption_findings, list_run_findings
from console.reports.result_page import build_event_page
from console.storage import Database, StorageError
from console.storage.audit_log.audit_rows import list_period_data
from console.storage.checklists import list_checklists
from console.storage.fault_times import FaultIndex, end_reverted_tickets, list_fault_times
from console.storage.journal import list_past_injections
from console.storage.labs import EMBEDDED_PREFIX
from console.storage.runs import list_run_summaries
from console.storage.session_logs import FOLDER, list_session_logs, unpack_session_logs
from console.storage.ticket_histories import list_histories
from console.util.data_folder import make_private_folder, refuse_link
from console.util.virtual_time import is_virtual_time
lazy from console.session.parts import SessionParts

from . import disruption_list as merging
from . import report_masking as masking

MAX_LEAD_S = 86400.0  # A test that began this long before a period can have injected a fault in it.


async def write_session_page(session: SessionParts, path: Path | None = None) -> Path:
    """Write the HTML report of a running or just finished session, by default to the data directory.

    Call it before the session closes. `chaos-console report --session ID`, with `session.log.id`, builds the same
    report later, with the notes that were added since. Raises StorageError or OSError.
    """
    db = session.db
    if db is None:
        raise StorageError("a session without a database has no report")
    await session.ticket_writer.write_tickets()
    await session.log.write(is_forced=True)
    report = await load_session_report(db, session.log.build_log())

    def write_page() -> Path:
        target = path or make_private_folder(db.path.parent / FOLDER) / f"{session.log.id}.html"
        refuse_link(target).write_text(build_event_page(report), encoding="utf-8")
        return target

    return await _run_blocking(write_page)


async def load_session_report(db: Database, log: SessionLog) -> EventReport:
    """Return the report of one session. It uses no other session's log, which could reveal masked names."""
    return await _load_report(db, log.began_wall, log.until_wall, [log], [], log)


async def load_period_report(db: Database, since: float, until: float) -> EventReport:
    """Return the report of all clusters for a period in Unix seconds. Raises StorageError."""
    await unpack_session_logs(db)
    logs, problems = await _run_blocking(lambda: list_session_logs(db.path.parent, since, until))
    return await _load_report(db, since, until, list(map(masking.unmask_apps, logs)), problems, None)


async def _run_blocking[T](work: Callable[[], T]) -> T:
    """In virtual time, the clock would run ahead while a thread works."""
    return work() if is_virtual_time() else await asyncio.to_thread(work)


async def _load_report(
    db: Database, since: float, until: float, logs: Sequence[SessionLog], problems: list[str], only: SessionLog | None
) -> EventReport:
    with suppress(StorageError):  # A read-only database is reported unchanged.
        await end_reverted_tickets(db)
    logged = [each for log in logs for each in log.disruptions if each.began_wall < until and each.until_wall >= since]
    journal = await list_past_injections(db, since, until, [name for each in logged for name in each.injections])
    histories = [
        history
        for mode in (Mode.LIVE, Mode.SIMULATED)
        for history in await list_histories(db, since, until, mode, includes_injected=True)
    ]
    notes = [
        (str(data.get("lab")), Note(at_wall, str(data.get("text"))))
        for at_wall, data in await list_period_data(db, "note", since, until + merging.MAX_NOTE_DELAY_S)
    ]
    if only is not None:
        journal = [each for each in journal if each.injection.lab == only.lab]
        linked = {ticket for each in logged for ticket in each.tickets}
        histories = [each for each in histories if each[0].id in linked or _is_recorded_in(each[0], only)]
        notes = [(lab, note) for lab, note in notes if lab == only.lab]
    occurrences = [
        each
        for each in merging.list_occurrences(histories)
        if each.began_wall < until and (each.end is None or each.end.at_wall >= since)
    ]
    first_wall = min([since, *(each.injection.began_wall for each in journal)])
    injected_rows = await list_period_data(db, "inject", first_wall - 1, until)
    simulated_labs = {str(data.get("lab")) for _, data in injected_rows if data.get("simulated")}
    simulated_labs.update(each.injection.lab for each in journal if each.injection.lab.startswith(EMBEDDED_PREFIX))

    # Later tests and runs are loaded too, because they can verify a fix.
    tests, unreadable = await _run_blocking(lambda: list_checklists(db.path.parent, since - MAX_LEAD_S, until))
    runs = await list_run_summaries(db, since - MAX_LEAD_S, math.inf, facts=RUN_FACTS)
    injected = merging.merge_injections(
        [each for each in logged if each.injections], journal, simulated_labs, time.time()
    )
    observed = [each for each in logged if not each.injections]
    merged = merging.merge_tickets(
        injected, observed, occurrences, FaultIndex(await list_fault_times(db, since, until))
    )
    merged.sort(key=lambda each: each.began_wall)
    disruptions = merging.link_runs(merged, tests, runs, {log.id: log.began_wall for log in logs})
    # A later note can still belong to a disruption, as when the console was killed before it saved its log again.
    other_notes = [note for note in merging.attach_notes(disruptions, notes) if note.at_wall < until]
    disruptions = [masking.keep_secret(each) for each in disruptions]
    if only is not None and only.is_presented:
        disruptions = [masking.mask_for_audience(each, only) for each in disruptions]
        other_notes = [masking.mask_note(note, only) for note in other_notes]

    if only is None:
        own_ids = {each.id for each in tests if since <= each.began_wall < until}
        own_ids.update(each.id for each in runs if since <= each.began_wall < until)
    else:
        own_ids = {each.run for each in disruptions}
    unresolved = {ticket.id for ticket, _ in histories if ticket.state is not TicketState.RESOLVED}
    findings = [*list_run_findings(runs, tests, own_ids), *list_disruption_findings(disruptions, unresolved)]
    return EventReport(
        since=since,
        until=until,
        session=only,
        disruptions=disruptions,
        notes=other_notes,
        findings=findings,
        tests=[each for each in tests if each.id in own_ids],
        runs=[each for each in runs if each.id in own_ids],
        problems=[*problems, *unreadable],
    )


def _is_recorded_in(ticket: Ticket, log: SessionLog) -> bool:
    return Path(ticket.record).stem == log.id
