"""Follows up on a run's result with an escalation ticket and alert, a CI script, and a report outbox.

Reports are copied to `outbox/reports/` in the data directory, where a job or a person can collect and delete them. The
run keeps its own copies.
"""

import asyncio
import logging
import shutil
from contextlib import suppress
from pathlib import Path

from console.model.exit_codes import ExitCode
from console.model.experiment import Run
from console.model.fault import Outcome
from console.model.incidents.ticket import WHOLE_CLUSTER, TicketAct
from console.storage import Database, StorageError, tickets
from console.storage.audit_log import audit
from console.util.data_folder import make_private_folder
from console.util.markdown import build_list, render_page
from console.util.safe_output import clean_line
from console.util.secrets import redact_known_secrets

LOG = logging.getLogger(__name__)
ESCALATION_ACTOR = "experiment"
REPORTS_OUTBOX = Path("outbox", "reports")  # Next to the undelivered alerts.
CI_SCRIPT = "ci.sh"
SHARED_FILES = ("report.md", "report.json", "plot.svg", CI_SCRIPT)


async def escalate_run(db: Database, lab: str, folder: Path, run: Run) -> None:
    """Escalate a run whose rollback is incomplete or whose hypothesis was rejected.

    An incomplete rollback is also written to a file, in case the database is not writable.

    Args:
        lab: The lab name under which tickets are stored.
    """
    contact = clean_line(run.experiment.on_call or "not set in the file (on_call)", 200)
    is_reverted = run.rollback is Outcome.COMPLETE
    if is_reverted:
        severity = "warning"
        finding = f"hypothesis rejected: {clean_line(run.experiment.title, 100)}"
    else:
        severity = "critical"
        finding = f"rollback {run.rollback.value}"
        await asyncio.to_thread(_write_file, folder / "escalation.md", contact, run)
    evidence = (run.why,) if is_reverted else run.reverts
    snapshot = tickets.IncidentSnapshot(
        lab=lab,
        project=run.project,
        mode=run.mode,
        component=WHOLE_CLUSTER,
        symptom=finding,
        severity=severity,
        began_wall=run.ended_wall,
        now_wall=run.ended_wall,
        evidence=[clean_line(r, 400) for r in evidence],
        diagnosis={"narrative": f"{run.experiment.title}: {run.why}", "action": f"on call: {contact}"},
        record=run.record,
    )
    try:
        row = {"id": run.id, "rollback": run.rollback, "on_call": contact, "lab": lab, "why": run.why}
        await audit.append(db, ESCALATION_ACTOR, "escalation", {**row, "severity": severity, "finding": finding})
        ticket = await tickets.record_incident(db, ESCALATION_ACTOR, snapshot)
        injection_text = f"the faults of run {run.id}" if is_reverted else ""  # A linked ticket is not an incident.
        await tickets.link_ticket(db, ESCALATION_ACTOR, ticket, injection=injection_text, run=run.id)
        with suppress(tickets.TicketError):  # The ticket is already on hold.
            await tickets.apply_act(db, ESCALATION_ACTOR, ticket, TicketAct.HOLD, f"on call: {contact}")
        # The ticket records a one-time event, so end it immediately. The next event then counts as a new occurrence.
        await tickets.record_end(db, ESCALATION_ACTOR, ticket, run.ended_wall, f"run {run.id} finished")
    except StorageError as error:
        LOG.error("failed to save the escalation of run %s: %s", run.id, error)


def _write_file(path: Path, contact: str, run: Run) -> None:
    page = render_page(
        t"# Escalation: rollback {run.rollback.value}",
        t"Run `{run.id}`. On call: {contact}.",
        build_list(t"{revert:.400}" for revert in run.reverts),
    )
    path.write_text(page, encoding="utf-8")


def build_ci_script(run: Run) -> str:
    """Return a POSIX shell script that reruns the experiment on an equivalent cluster and exits with its result."""
    codes = (
        f"{ExitCode.OK:d} confirmed, {ExitCode.CHECK_FAILED:d} rejected, {ExitCode.REFUSED:d} refused by a safety rule"
    )
    more_codes = f"{ExitCode.ROLLBACK:d} revert incomplete, {ExitCode.NOT_RUN:d} failed to run"
    return "\n".join(
        [
            "#!/bin/sh",
            f"# {clean_line(run.experiment.title, 200)}: as run {run.id}, which was {run.status.value}.",
            f"# Exit codes: {codes},",
            f"# {more_codes}.",
            "set -eu",
            "command -v chaos-console >/dev/null || { echo 'chaos-console is not installed' >&2; exit 127; }",
            f"exec {redact_known_secrets(run.rerun_command)}",
            "",
        ]
    )


def has_passed_mandatory_gates(run: Run) -> bool:
    """Return whether every mandatory gate passed. If so, the report may be shared regardless of the verdict."""
    mandatory = [g for g in run.gates if g.mandatory]
    return bool(mandatory) and all(g.passed for g in mandatory)


def copy_to_outbox(run: Run, folder: Path, outbox: Path) -> bool:
    """Copy a run's report to the outbox. Return False if its mandatory gates did not pass. Raises OSError."""
    if not has_passed_mandatory_gates(run):
        return False
    place = make_private_folder(make_private_folder(make_private_folder(outbox.parent) / outbox.name) / run.id)
    for name in SHARED_FILES:
        shutil.copyfile(folder / name, place / name)
    return True
