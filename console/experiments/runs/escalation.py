"""Escalates what a run has found: a ticket on hold, and an audit row by which a watch alerts."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from pathlib import Path

from console.model.experiment import Run
from console.model.fault import Outcome
from console.model.text import clean_line
from console.model.ticket import WHOLE_CLUSTER, TicketAct
from console.storage import Database, StorageError, audit, tickets

LOG = logging.getLogger(__name__)
ESCALATION_ACTOR = "experiment"


async def escalate_run(db: Database, lab: str, folder: Path, run: Run) -> None:
    """Escalate a run whose rollback is not complete, or else whose hypothesis was rejected. `lab`: the name under
    which its tickets are stored. Such a rollback also leaves a file, in case the database cannot be written."""
    contact = clean_line(run.experiment.on_call or "nobody is named in the file (on_call)", 200)
    is_reverted = run.rollback is Outcome.COMPLETE
    if is_reverted:
        severity, finding = "warning", f"hypothesis rejected: {clean_line(run.experiment.title, 100)}"
    else:
        severity, finding = "critical", f"rollback {run.rollback.value}"
        await asyncio.to_thread(_write_file, folder / "escalation.md", contact, run)
    sighting = tickets.Sighting(
        lab=lab,
        project=run.project,
        mode=run.mode,
        component=WHOLE_CLUSTER,
        symptom=finding,
        severity=severity,
        began_wall=run.ended_wall,
        now_wall=run.ended_wall,
        evidence=[clean_line(r, 400) for r in ((run.why,) if is_reverted else run.reverts)],
        diagnosis={"narrative": f"{run.experiment.title}: {run.why}", "action": f"on call: {contact}"},
        record=run.record,
    )
    try:
        row = {"id": run.id, "rollback": run.rollback, "on_call": contact, "lab": lab, "why": run.why}
        await audit.append(db, ESCALATION_ACTOR, "escalation", {**row, "severity": severity, "finding": finding})
        ticket = await tickets.record_sighting(db, ESCALATION_ACTOR, sighting)
        planned = f"the faults of run {run.id}" if is_reverted else ""  # such a ticket counts as no incident
        await tickets.link_ticket(db, ESCALATION_ACTOR, ticket, injection=planned, run=run.id)
        with suppress(tickets.TicketError):  # the ticket is on hold already
            await tickets.apply_act(db, ESCALATION_ACTOR, ticket, TicketAct.HOLD, f"on call: {contact}")
        # The ticket is about an event, not about a lasting state: it ends at once, and the next event counts again.
        await tickets.record_end(db, ESCALATION_ACTOR, ticket, run.ended_wall, f"run {run.id} has ended")
    except StorageError as error:
        LOG.error("the escalation of run %s could not be written down: %s", run.id, error)


def _write_file(path: Path, contact: str, run: Run) -> None:
    lines = [f"# Escalation: rollback {run.rollback.value}", "", f"Run `{run.id}`. On call: {contact}.", ""]
    lines += [f"- {clean_line(r, 400)}" for r in run.reverts]
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")
